//! An accepted connection, which is closed if no request arrives on it.

use std::{
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use quorate_tls::net::frames::Position;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, mpsc},
};
use tonic::transport::server::Connected;

use super::report::{Report, What};
use crate::runtime::{self, Alarm};

/// How long a client may take for its first bytes: the preface of HTTP/2, or the beginning of a
/// request.
pub(super) const FIRST_BYTES: Duration = Duration::from_secs(10);

/// How long it may take for its first request. Longer, because some clients connect in advance.
pub(super) const FIRST_REQUEST: Duration = Duration::from_secs(60);

/// The protocol of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/1.1, with one request on each connection.
    Http1,
    /// HTTP/2, for gRPC.
    Http2,
}

/// The state of a connection without a request.
struct Idle {
    protocol: Protocol,
    position: Position,
    since: runtime::Instant,
    alarm: Alarm,
    /// Gets a message if another connection needs the slot.
    close: mpsc::Receiver<()>,
    from: SocketAddr,
    report: Arc<Report>,
}

impl Idle {
    /// Ready when the connection has to be closed: it was idle for too long, or its slot is needed.
    fn poll_close(&mut self, waker: &mut Context<'_>) -> Poll<()> {
        let timeout = match self.position {
            Position::Preface(_) => FIRST_BYTES,
            _ => FIRST_REQUEST,
        };
        let late = self.alarm.poll_until(self.since + timeout, waker).is_ready();
        if late || self.close.poll_recv(waker) == Poll::Ready(Some(())) {
            self.report.closed(What::Idle, self.from);
            return Poll::Ready(());
        }
        Poll::Pending
    }

    /// Whether a request begins in these bytes.
    fn has_request(&mut self, bytes: &[u8]) -> bool {
        match self.protocol {
            Protocol::Http1 => !bytes.is_empty(),
            Protocol::Http2 => self.position.reaches_request(bytes),
        }
    }
}

/// When the connection has to be closed, reads report end of file, as if the client had closed it.
pub struct IncomingConnection<C> {
    connection: C,
    /// It has to be closed.
    over: bool,
    /// Dropped before `idle`, which tells the acceptor that there is a free slot.
    _place: OwnedSemaphorePermit,
    /// `None` after the first request.
    idle: Option<Box<Idle>>,
}

impl<C> IncomingConnection<C> {
    /// A message on the returned channel closes the connection if it is still idle. The channel
    /// closes with the first request.
    pub(super) fn new(
        (connection, from): (C, SocketAddr),
        protocol: Protocol,
        place: OwnedSemaphorePermit,
        report: Arc<Report>,
    ) -> (Self, mpsc::Sender<()>) {
        let (close_it, close) = mpsc::channel(1);
        let idle = Idle {
            protocol,
            position: Position::START,
            since: runtime::now(),
            alarm: Alarm::default(),
            close,
            from,
            report,
        };
        (Self { connection, over: false, _place: place, idle: Some(Box::new(idle)) }, close_it)
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for IncomingConnection<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        waker: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let Some(idle) = &mut this.idle else {
            return Pin::new(&mut this.connection).poll_read(waker, buffer);
        };
        let before = buffer.filled().len();
        if !this.over {
            // A request counts even if it arrives at the last moment.
            if let Poll::Ready(read) = Pin::new(&mut this.connection).poll_read(waker, buffer) {
                if read.is_ok() && idle.has_request(&buffer.filled()[before..]) {
                    this.idle = None;
                }
                return Poll::Ready(read);
            }
            ready!(idle.poll_close(waker));
            this.over = true;
        }
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for IncomingConnection<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        waker: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(waker, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        waker: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write_vectored(waker, pieces)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, waker: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(waker)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, waker: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(waker)
    }
}

impl<C: Connected> Connected for IncomingConnection<C> {
    type ConnectInfo = C::ConnectInfo;

    fn connect_info(&self) -> Self::ConnectInfo {
        self.connection.connect_info()
    }
}
