//! Sends the small writes of a connection together, in nodes and in the SDK.
//!
//! The HTTP/2 library (h2) copies small pieces into a buffer, and writes larger ones directly if
//! the connection supports vectored writes. The limit is then 256 bytes. The answer to a read of
//! one small record is slightly larger, so each would cost a system call of its own: a quarter of
//! the time that linearizable reads take. If the connection does not support vectored writes, h2
//! copies pieces up to 1 KiB, and answers that are ready at the same time are sent together.
//!
//! But then h2 writes the header and the payload of larger frames separately. So small writes are
//! copied here and sent with the next one, which saves that system call.
//!
//! h2 flushes when it has nothing more to send, so no data is left here. An error in sending a
//! copied piece is reported by the next write or flush.
//!
//! Each call has a task that wakes the connection's task, which then runs before the other calls. So a
//! flush first lets the tasks that are ready run. It never waits for a timer.
//!
//! Most gRPC clients accept frames of only 16 KiB, and h2 flushes after each. So a flush after a full frame
//! sends nothing and only wakes the task: h2 continues with the next frame, or flushes again when it is polled.

use std::{
    io::{self, IoSlice},
    ops::RangeInclusive,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Smaller writes are copied. Larger ones are sent directly, together with what was copied before.
const COPIED_BYTES: usize = 2 * 1024;

/// Maximum bytes that wait for a flush.
const STAGE_BYTES: usize = 16 * 1024;

/// The default limit of a frame's payload (RFC 9113, 4.2). h2 writes the beginning together with the header.
const FULL_FRAME: RangeInclusive<usize> = (16 * 1024 - COPIED_BYTES)..=16 * 1024;

/// Maximum bytes that wait once there is a full frame among them.
const BULK_BYTES: usize = 256 * 1024;

/// Maximum turns that other tasks get before a flush. It ends earlier if a turn adds nothing.
const TURNS: u8 = 4;

/// A connection whose small writes go out with its next flush.
pub struct Coalesced<C> {
    connection: C,
    /// Copied bytes.
    staged: Vec<u8>,
    /// The number of bytes of `staged` that are sent.
    written: usize,
    /// Turns that the current flush has given.
    turns: u8,
    /// Something was copied since the last turn.
    grew: bool,
    /// The last write was a full frame.
    continues: bool,
    /// [`STAGE_BYTES`] or [`BULK_BYTES`].
    limit: usize,
}

impl<C> Coalesced<C> {
    /// On top of `connection`.
    pub fn new(connection: C) -> Self {
        let (staged, written, turns, grew, continues) = Default::default();
        Self { connection, staged, written, turns, grew, continues, limit: STAGE_BYTES }
    }

    /// The connection below.
    pub fn get_ref(&self) -> &C {
        &self.connection
    }
}

impl<C: AsyncWrite + Unpin> Coalesced<C> {
    /// Sends all copied bytes.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.staged.len() {
            let rest = &self.staged[self.written..];
            let count = ready!(Pin::new(&mut self.connection).poll_write(cx, rest))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.written += count;
        }
        self.staged.clear();
        self.written = 0;
        Poll::Ready(Ok(()))
    }

    /// Copies or sends `bytes`, and returns how many.
    fn poll_take(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.continues = FULL_FRAME.contains(&bytes.len());
        if self.continues {
            self.limit = BULK_BYTES;
            self.staged.reserve_exact(BULK_BYTES.saturating_sub(self.staged.len()));
        }
        if bytes.len() < COPIED_BYTES || self.continues {
            if self.staged.len() + bytes.len() > self.limit {
                ready!(self.poll_send(cx))?;
            }
            self.staged.extend_from_slice(bytes);
            self.grew = true;
            return Poll::Ready(Ok(bytes.len()));
        }
        loop {
            let staged = &self.staged[self.written..];
            let (before, both) = (staged.len(), [IoSlice::new(staged), IoSlice::new(bytes)]);
            let count = ready!(Pin::new(&mut self.connection).poll_write_vectored(cx, &both))?;
            if count == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            if count > before {
                self.staged.clear();
                self.written = 0;
                return Poll::Ready(Ok(count - before));
            }
            self.written += count;
        }
    }
}

/// Without vectored writes, which makes h2 put small things into its buffer.
impl<C: AsyncWrite + Unpin> AsyncWrite for Coalesced<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_take(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if std::mem::take(&mut self.continues) {
            cx.waker().wake_by_ref();
            return Poll::Ready(Ok(()));
        }
        if std::mem::take(&mut self.grew) && !self.staged.is_empty() && self.turns < TURNS {
            self.turns += 1;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        ready!(self.poll_send(cx))?;
        self.turns = 0;
        if std::mem::replace(&mut self.limit, STAGE_BYTES) > STAGE_BYTES {
            self.staged = Vec::new();
        }
        Pin::new(&mut self.connection).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_send(cx))?;
        Pin::new(&mut self.connection).poll_shutdown(cx)
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Coalesced<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    /// Takes a few bytes at a time and counts how often it is asked.
    #[derive(Default)]
    struct Slow {
        taken: Vec<u8>,
        writes: usize,
        at_once: usize,
        /// Is not ready every other time.
        stutters: bool,
        busy: bool,
    }

    impl AsyncWrite for Slow {
        fn poll_write(
            mut self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.busy = self.stutters && !self.busy;
            if self.busy {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let count = bytes.len().min(self.at_once);
            self.taken.extend_from_slice(&bytes[..count]);
            self.writes += 1;
            Poll::Ready(Ok(count))
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            cx: &mut Context<'_>,
            pieces: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let all: Vec<u8> = pieces.iter().flat_map(|piece| piece.iter().copied()).collect();
            self.poll_write(cx, &all)
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn numbers(count: usize) -> Vec<u8> {
        (0..count).map(|n| (n % 251) as u8).collect()
    }

    #[tokio::test]
    async fn small_writes_go_out_with_one_call() {
        let mut client = Coalesced::new(Slow { at_once: usize::MAX, ..Slow::default() });
        for piece in numbers(4000).chunks(1000) {
            client.write_all(piece).await.unwrap();
        }
        assert_eq!(client.connection.writes, 0, "not before the flush");
        assert!(!client.is_write_vectored(), "or h2 would write small things by themselves");
        client.flush().await.unwrap();
        assert_eq!((client.connection.writes, &client.connection.taken), (1, &numbers(4000)));
    }

    #[test]
    fn a_flush_gives_turns_while_they_add_something_but_only_a_few() {
        let mut client = Coalesced::new(Slow { at_once: usize::MAX, ..Slow::default() });
        let cx = &mut Context::from_waker(std::task::Waker::noop());
        for turn in 0..=TURNS + 1 {
            assert!(client.poll_take(cx, b"x").is_ready());
            assert_eq!(Pin::new(&mut client).poll_flush(cx).is_ready(), turn == TURNS);
        }
        assert!(Pin::new(&mut client).poll_flush(cx).is_ready(), "that turn added nothing");
        assert_eq!(client.connection.writes, 2);
        assert_eq!(client.connection.taken.len(), usize::from(TURNS) + 2);
    }

    #[tokio::test]
    async fn a_large_write_takes_along_what_waits() {
        let mut client = Coalesced::new(Slow { at_once: usize::MAX, ..Slow::default() });
        let all = numbers(9 + 100_000);
        client.write_all(&all[..9]).await.unwrap();
        client.write_all(&all[9..]).await.unwrap();
        assert!(client.connection.writes == 1 && client.connection.taken == all);
        client.flush().await.unwrap();
        assert_eq!(client.connection.writes, 1, "nothing was left");
    }

    #[tokio::test]
    async fn full_frames_share_a_call_and_the_second_flush_sends_the_rest() {
        let mut client = Coalesced::new(Slow { at_once: usize::MAX, ..Slow::default() });
        let all = numbers(BULK_BYTES * 3 / 2);
        for frame in all.chunks(*FULL_FRAME.end()) {
            client.write_all(frame).await.unwrap();
            client.flush().await.unwrap();
        }
        assert_eq!(client.connection.writes, 1);
        client.flush().await.unwrap();
        assert!(client.connection.writes == 2 && client.connection.taken == all);
        assert_eq!(client.staged.capacity(), 0, "an idle connection keeps no large buffer");
    }

    #[tokio::test]
    async fn every_byte_in_order_whatever_the_connection_takes() {
        let small = [1, 300, COPIED_BYTES - 1, COPIED_BYTES, 9, COPIED_BYTES + 1, 3 * STAGE_BYTES];
        let many = [COPIED_BYTES - 1; 2 * STAGE_BYTES / COPIED_BYTES];
        let sizes = [&small[..], &many[..], &[STAGE_BYTES, 77]].concat();
        let all = numbers(sizes.iter().sum());
        for (at_once, stutters) in [(usize::MAX, false), (1000, false), (7, true), (5000, true)] {
            let slow = Slow { at_once, stutters, ..Slow::default() };
            let mut client = Coalesced::new(slow);
            let mut rest = &all[..];
            for &size in &sizes {
                client.write_all(&rest[..size]).await.unwrap();
                rest = &rest[size..];
            }
            client.shutdown().await.unwrap();
            assert!(client.connection.taken == all, "{at_once} at once");
        }
    }

    #[tokio::test]
    async fn a_connection_that_takes_nothing_is_an_error() {
        let mut client = Coalesced::new(Slow::default());
        client.write_all(b"x").await.unwrap();
        assert_eq!(client.flush().await.unwrap_err().kind(), io::ErrorKind::WriteZero);
        let large = client.write(&numbers(COPIED_BYTES)).await;
        assert_eq!(large.unwrap_err().kind(), io::ErrorKind::WriteZero);
    }

    #[tokio::test]
    async fn reads_pass_through() {
        let (ours, mut theirs) = tokio::io::duplex(64);
        let mut client = Coalesced::new(ours);
        theirs.write_all(b"asked").await.unwrap();
        let mut asked = [0; 5];
        client.read_exact(&mut asked).await.unwrap();
        assert_eq!(&asked, b"asked");
    }
}
