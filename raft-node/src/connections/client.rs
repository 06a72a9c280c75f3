//! A client's connection that merges small frames ([`super::merge`]) and small writes
//! ([`quorate_tls::net::coalesce`]), and survives a slow line ([`quorate_tls::net::line`]).

use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures::task::AtomicWaker;
use quorate_tls::net::{
    coalesce::Coalesced,
    line::{Keepalive, Line, Progress},
};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::{OwnedSemaphorePermit, Semaphore},
};
use tonic::transport::server::Connected;

use super::{merge::MergedReads, secure::Peer};

/// Pings on clients' connections, so that dead ones are closed.
pub const CLIENT_KEEPALIVE: Keepalive =
    Keepalive { interval: Duration::from_secs(20), timeout: Duration::from_secs(10) };

/// Counts the streams of a connection whose requests the node isn't currently reading. While there
/// are any, small frames are delayed a little, so that they can be merged.
#[derive(Clone, Debug, Default)]
pub struct Backlog(Arc<AtomicUsize>);

impl Backlog {
    /// Whether there is such a stream.
    pub(super) fn is_there(&self) -> bool {
        self.0.load(Ordering::Relaxed) > 0
    }

    /// One more.
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// One less.
    pub(crate) fn remove(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Limits the shared tails of a connection, which HTTP/2 doesn't count as streams.
#[derive(Clone, Debug)]
pub struct TailSlots(Arc<Semaphore>);

impl TailSlots {
    pub(crate) fn take(&self) -> Option<OwnedSemaphorePermit> {
        self.0.clone().try_acquire_owned().ok()
    }
}

impl Default for TailSlots {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(quorate_proto::MAX_SHARED_TAILS)))
    }
}

/// Closes a connection from another task.
#[derive(Clone, Debug, Default)]
pub struct Closer(Arc<Closing>);

#[derive(Debug, Default)]
struct Closing {
    is_closed: AtomicBool,
    /// The task that drives the connection.
    task: AtomicWaker,
}

impl Closer {
    /// Returns whether it was still open.
    pub(crate) fn close(&self) -> bool {
        let was_closed = self.0.is_closed.swap(true, Ordering::AcqRel);
        self.0.task.wake();
        !was_closed
    }

    fn check(&self, cx: &Context<'_>) -> io::Result<()> {
        self.0.task.register(cx.waker());
        if self.0.is_closed.load(Ordering::Acquire) {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

pub struct ClientConnection<C> {
    closer: Closer,
    tail_slots: TailSlots,
    connection: Coalesced<Line<C>>,
    pub(super) reads: MergedReads,
}

impl<C> ClientConnection<C> {
    /// On top of `connection`.
    #[must_use]
    pub fn new(connection: C) -> Self {
        let line = Line::of_server(connection, CLIENT_KEEPALIVE);
        Self {
            closer: Closer::default(),
            tail_slots: TailSlots::default(),
            connection: Coalesced::new(line),
            reads: MergedReads::default(),
        }
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for ClientConnection<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.closer.check(cx)?;
        let this = &mut *self;
        this.reads.poll_read(&mut this.connection, cx, buffer)
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncWrite for ClientConnection<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.closer.check(cx)?;
        Pin::new(&mut self.connection).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.closer.check(cx)?;
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }

    /// Makes HTTP/2 copy small writes into its buffer (see [`quorate_tls::net::coalesce`]).
    fn is_write_vectored(&self) -> bool {
        false
    }
}

/// What a request can learn about its connection.
#[derive(Clone, Debug, Default)]
pub struct ClientInfo {
    /// The connection's streams register here while they aren't being read.
    pub backlog: Backlog,
    /// Who is at the other end.
    pub peer: Peer,
    /// When a slow transfer last advanced.
    pub progress: Progress,
    /// For the tails of its `TailMany` streams.
    pub tail_slots: TailSlots,
    pub closer: Closer,
}

impl<C: Connected<ConnectInfo = Peer>> Connected for ClientConnection<C> {
    type ConnectInfo = ClientInfo;

    fn connect_info(&self) -> ClientInfo {
        ClientInfo {
            closer: self.closer.clone(),
            tail_slots: self.tail_slots.clone(),
            backlog: self.reads.backlog.clone(),
            progress: self.connection.get_ref().progress().clone(),
            peer: self.connection.get_ref().get_ref().connect_info(),
        }
    }
}
