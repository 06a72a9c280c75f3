//! Tells a slow line from a dead one, in nodes and in the SDK.
//!
//! A sender can't see its own progress, because the buffers of sockets and proxies accept megabytes
//! at once. Its pings wait behind those bytes too. But the receiver can: on a saturated line, it
//! spends most of its time waiting for the rest of a frame. While that is so, it sends *reports*:
//! empty frames of an extension type, which other implementations ignore (RFC 9113, 5.5). A line
//! that keeps up carries no reports. A node also reports while a request's answer waits for a slow
//! line to other nodes.
//!
//! Both ends note this [`Progress`], from which timeouts count. The HTTP/2 library still sends the
//! pings, but a [`Line`] decides when the other end is dead, and accepts any byte as a sign of life.

mod direction;
mod meter;
#[cfg(test)]
mod tests;

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard},
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use self::{
    direction::{Direction, REPORT},
    meter::Meter,
};

/// Progress delays no timeout by more than this. It is also the HTTP/2 library's limit for a ping.
pub const LONGEST_TRANSFER: Duration = Duration::from_secs(60 * 60);

/// Maximum bytes that are read while a write waits. The reports of ten minutes fit.
const READ_AHEAD_BYTES: usize = 16 * 1024;

/// When a slow transfer last advanced, in either direction. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Shared>>);

#[derive(Debug, Default)]
struct Shared {
    advanced: Option<Instant>,
    is_report_due: bool,
    /// The task that reads from the connection.
    reader: Option<Waker>,
}

impl Progress {
    /// How long ago that was. `None` if no transfer has been slow.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.shared().advanced.map(|at| at.elapsed())
    }

    /// Tells the other end that a slow transfer elsewhere, for which it waits, has advanced.
    pub fn report(&self) {
        let mut shared = self.shared();
        shared.is_report_due = true;
        let reader = shared.reader.take();
        drop(shared);
        if let Some(reader) = reader {
            reader.wake();
        }
    }

    /// Whether [`Self::report`] was called since the last check. Its next call wakes `reader`.
    fn take_report(&self, reader: &Waker) -> bool {
        let mut shared = self.shared();
        if shared.reader.as_ref().is_none_or(|known| !known.will_wake(reader)) {
            shared.reader = Some(reader.clone());
        }
        std::mem::take(&mut shared.is_report_due)
    }

    fn note(&self) {
        self.shared().advanced = Some(Instant::now());
    }

    fn shared(&self) -> MutexGuard<'_, Shared> {
        self.0.lock().expect("nothing panics while holding it")
    }
}

/// A connection is dead if the other end is silent for the sum of both times.
#[derive(Clone, Copy, Debug)]
pub struct Keepalive {
    /// The HTTP/2 library sends a ping after this much silence.
    pub interval: Duration,
    /// How long the other end may stay silent after the ping.
    pub timeout: Duration,
}

/// An HTTP/2 connection that reports slow transfers, and fails when the other end is dead.
pub struct Line<C> {
    connection: C,
    keepalive: Keepalive,
    progress: Progress,
    incoming: Direction,
    outgoing: Direction,
    meter: Meter,
    /// The bytes of a report that are still to be written.
    report: &'static [u8],
    /// Bytes that were read while a write waited, and that the library has not taken yet.
    ahead: Vec<u8>,
    /// Something was received, so the handshake of the connection below is over.
    is_open: bool,
    awaits_pong: bool,
    /// The last write found the connection's buffer full, so a ping could not be sent either.
    blocked: bool,
    /// Runs while a sign of life is due.
    alarm: Option<Pin<Box<Sleep>>>,
}

impl<C> Line<C> {
    /// The client's end of `connection`.
    pub fn of_client(connection: C, keepalive: Keepalive, progress: Progress) -> Self {
        Self { outgoing: Direction::FROM_CLIENT, ..Self::new(connection, keepalive, progress) }
    }

    /// The server's end of `connection`.
    pub fn of_server(connection: C, keepalive: Keepalive) -> Self {
        let line = Self::new(connection, keepalive, Progress::default());
        Self { incoming: Direction::FROM_CLIENT, ..line }
    }

    fn new(connection: C, keepalive: Keepalive, progress: Progress) -> Self {
        Self {
            connection,
            keepalive,
            progress,
            incoming: Direction::FROM_SERVER,
            outgoing: Direction::FROM_SERVER,
            meter: Meter::default(),
            report: &[],
            ahead: Vec::new(),
            is_open: false,
            awaits_pong: false,
            blocked: false,
            alarm: None,
        }
    }

    /// The connection below.
    pub fn get_ref(&self) -> &C {
        &self.connection
    }

    /// When a slow transfer last advanced on it.
    pub fn progress(&self) -> &Progress {
        &self.progress
    }

    fn longest_silence(&self) -> Duration {
        self.keepalive.interval + self.keepalive.timeout
    }

    /// Fails if a sign of life is overdue. Otherwise the task is woken when it would be.
    fn check_alive(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if !self.awaits_pong && !self.blocked {
            return Ok(());
        }
        let silence = self.longest_silence();
        let alarm = self.alarm.get_or_insert_with(|| Box::pin(sleep(silence)));
        match alarm.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::Error::new(io::ErrorKind::TimedOut, "keep-alive timed out")),
            Poll::Pending => Ok(()),
        }
    }

    fn received(&mut self, bytes: &[u8]) {
        self.is_open = true;
        self.alarm = None;
        let seen = self.incoming.advance(bytes);
        self.awaits_pong &= !seen.pong;
        let is_slow = self.meter.received(bytes.len());
        if is_slow || seen.report {
            self.progress.note();
        }
        if is_slow && self.report.is_empty() {
            self.report = &REPORT;
        }
    }

    fn sent(&mut self, bytes: &[u8]) {
        if self.outgoing.advance(bytes).ping && !self.awaits_pong {
            self.awaits_pong = true;
            // The library doesn't count reports, so it also pings an end that was not silent.
            let is_slow = self.progress.age().is_some_and(|age| age < self.keepalive.interval);
            let timeout = if is_slow { self.longest_silence() } else { self.keepalive.timeout };
            self.alarm = Some(Box::pin(sleep(timeout)));
        }
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> Line<C> {
    /// The HTTP/2 library stops reading while it can't write, which is when reports matter most.
    fn read_ahead(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        let mut space = [0; 4096];
        while self.is_open && self.ahead.len() < READ_AHEAD_BYTES {
            let mut buffer = ReadBuf::new(&mut space);
            let read = Pin::new(&mut self.connection).poll_read(cx, &mut buffer)?;
            if read.is_pending() || buffer.filled().is_empty() {
                break;
            }
            self.received(buffer.filled());
            self.ahead.extend_from_slice(buffer.filled());
            // The library may be waiting for these bytes.
            cx.waker().wake_by_ref();
        }
        Ok(())
    }

    /// Passes on the result of a write or a flush. One that had to wait is a sign of life.
    fn watch<T>(&mut self, cx: &mut Context<'_>, poll: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if poll.is_pending() {
            self.blocked = true;
            self.read_ahead(cx)?;
            self.check_alive(cx)?;
        } else if std::mem::take(&mut self.blocked) {
            self.alarm = None;
        }
        poll
    }

    /// Writes the report that is due, unless that would interrupt a frame.
    fn poll_report(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.report.is_empty() && self.outgoing.allows_report() {
            let written = Pin::new(&mut self.connection).poll_write(cx, self.report);
            let count = ready!(self.watch(cx, written))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.report = &self.report[count..];
        }
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncRead for Line<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.ahead.is_empty() {
            let count = self.ahead.len().min(buffer.remaining());
            buffer.put_slice(&self.ahead[..count]);
            self.ahead = self.ahead.split_off(count);
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        if Pin::new(&mut self.connection).poll_read(cx, buffer)?.is_ready() {
            self.received(&buffer.filled()[before..]);
            return Poll::Ready(Ok(()));
        }
        if self.incoming.is_within_frame() {
            self.meter.waits();
        }
        if self.progress.take_report(cx.waker()) && self.report.is_empty() {
            self.report = &REPORT;
        }
        if !self.report.is_empty() && self.outgoing.allows_report() {
            // If the buffer is full, the task is woken to try again.
            let _flushed = self.as_mut().poll_flush(cx)?;
        }
        self.check_alive(cx)?;
        Poll::Pending
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Line<C> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_report(cx))?;
        let written = Pin::new(&mut this.connection).poll_write(cx, bytes);
        let count = ready!(this.watch(cx, written))?;
        this.sent(&bytes[..count]);
        this.check_alive(cx)?;
        Poll::Ready(Ok(count))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_report(cx))?;
        let written = Pin::new(&mut this.connection).poll_write_vectored(cx, pieces);
        let count = ready!(this.watch(cx, written))?;
        let mut left = count;
        for piece in pieces {
            let taken = left.min(piece.len());
            this.sent(&piece[..taken]);
            left -= taken;
        }
        this.check_alive(cx)?;
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        ready!(this.poll_report(cx))?;
        let flushed = Pin::new(&mut this.connection).poll_flush(cx);
        ready!(this.watch(cx, flushed))?;
        Poll::Ready(this.check_alive(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}
