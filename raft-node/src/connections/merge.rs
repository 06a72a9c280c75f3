//! Merges small HTTP/2 frames from a client, so that many of them don't end its connection.
//!
//! Most gRPC clients send each message in a frame of its own. The HTTP/2 library (h2) limits the
//! small frames that it has to hold until they are read: each DATA frame below 256 bytes takes the
//! difference from a budget of half the connection's window. When the budget is used up, h2 closes
//! the connection with all its streams (`too_many_data_frames`). About 40,000 small appends are
//! enough, long before flow control, which counts bytes, slows the client down.
//!
//! The boundaries of DATA frames have no meaning. So small ones that arrive together are merged
//! here, each stream separately, in the buffer that they were read into. While a stream waits to be
//! read ([`Backlog`]) and its client sends little at a time, there is a pause between reads, so
//! that there are frames to merge.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use quorate_tls::net::frames::{DATA, END_STREAM, HEADER_BYTES, Header, Position};
use tokio::io::{AsyncRead, ReadBuf};

use super::client::Backlog;
use crate::runtime::{self, Alarm};

/// Larger frames are not merged.
const SMALL_BYTES: usize = 1024;

/// The largest frame that every receiver accepts (RFC 9113, 4.2).
const MERGED_BYTES: usize = 16 * 1024;

/// Small frames that are accepted without a pause while a stream waits to be read: a quarter of the
/// budget. So a short wait has no effect.
const BEFORE_PAUSE: usize = 8 * 1024;

/// The pause after a small read, once that allowance is used up.
const PAUSE: Duration = Duration::from_millis(5);

/// A read of fewer bytes is small.
const SMALL_READ_BYTES: usize = 2 * 1024;

/// A complete small DATA frame.
#[derive(Clone, Copy)]
struct Small {
    stream: u32,
    /// It ends the stream.
    last: bool,
    /// Where its payload begins and ends.
    from: usize,
    to: usize,
}

/// Merges frames.
struct Merger {
    position: Position,
    /// The current run of small frames.
    run: Vec<Small>,
    scratch: Vec<u8>,
    /// Small frames that were passed on, merged or not.
    small: usize,
}

impl Default for Merger {
    fn default() -> Self {
        Self { position: Position::START, run: Vec::new(), scratch: Vec::new(), small: 0 }
    }
}

impl Merger {
    /// Merges the frames in `bytes`, and returns the new length. It is 0 only if there were no
    /// bytes, as that would mean the end of the connection.
    fn merge(&mut self, bytes: &mut [u8]) -> usize {
        let mut next = self.up_to_a_frame(bytes);
        if next == bytes.len() {
            return next;
        }
        // The length of the result so far, and the beginning of the current run.
        let (mut done, mut begun) = (next, next);
        self.run.clear();
        while let Some(header) = Header::read(&bytes[next..]) {
            let Header { payload_bytes: length, kind, flags, stream } = header;
            let (from, to) = (next + HEADER_BYTES, next + HEADER_BYTES + length);
            let small = kind == DATA && flags & !END_STREAM == 0 && length <= SMALL_BYTES;
            if small && to <= bytes.len() {
                self.run.push(Small { stream, last: flags == END_STREAM, from, to });
                next = to;
                continue;
            }
            self.small += usize::from(small);
            // Any other frame stays after those before it.
            done = self.end_run(bytes, begun..next, done);
            let end = to.min(bytes.len());
            bytes.copy_within(next..end, done);
            done += end - next;
            (next, begun) = (end, end);
            if to > end {
                self.position = Position::Payload(to - end);
                return done;
            }
        }
        done = self.end_run(bytes, begun..next, done);
        // An incomplete header.
        let rest = bytes.len() - next;
        bytes.copy_within(next.., done);
        self.position.advance(&bytes[done..done + rest]);
        done + rest
    }

    /// Skips the rest of a frame that began earlier, and returns where the next one begins.
    fn up_to_a_frame(&mut self, bytes: &[u8]) -> usize {
        let mut next = 0;
        while next < bytes.len() && self.position != Position::FRAME {
            next += self.position.advance(&bytes[next..]).0;
        }
        next
    }

    /// Writes the frames of the run, which are at `from`, to `done`, and returns where the result
    /// ends. A stream's frames are merged in order; the order of streams does not matter.
    fn end_run(&mut self, bytes: &mut [u8], from: std::ops::Range<usize>, done: usize) -> usize {
        if self.run.len() < 2 {
            self.small += self.run.len();
            self.run.clear();
            bytes.copy_within(from.clone(), done);
            return done + from.len();
        }
        self.run.sort_by_key(|frame| frame.stream);
        self.scratch.clear();
        let mut frames = self.run.drain(..).peekable();
        while let Some(first) = frames.next() {
            let header = self.scratch.len();
            self.scratch.extend_from_slice(&[0; HEADER_BYTES]);
            self.scratch.extend_from_slice(&bytes[first.from..first.to]);
            let (mut length, mut last) = (first.to - first.from, first.last);
            while let Some(more) = frames.next_if(|more| {
                let fits = length + more.to - more.from <= MERGED_BYTES;
                more.stream == first.stream && !last && fits
            }) {
                self.scratch.extend_from_slice(&bytes[more.from..more.to]);
                length += more.to - more.from;
                last = more.last;
            }
            let flags = if last { END_STREAM } else { 0 };
            let merged = Header { payload_bytes: length, kind: DATA, flags, stream: first.stream };
            self.scratch[header..header + HEADER_BYTES].copy_from_slice(&merged.to_bytes());
            self.small += 1;
        }
        drop(frames);
        let end = done + self.scratch.len();
        bytes[done..end].copy_from_slice(&self.scratch);
        end
    }
}

/// The reads of a connection, with small frames merged.
#[derive(Default)]
pub(super) struct MergedReads {
    merger: Merger,
    pub backlog: Backlog,
    /// Nothing is read before this time.
    pause: Option<runtime::Instant>,
    alarm: Alarm,
}

impl MergedReads {
    pub fn poll_read<C: AsyncRead + Unpin>(
        &mut self,
        connection: &mut C,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if let Some(until) = self.pause {
            ready!(self.alarm.poll_until(until, cx));
            self.pause = None;
        }
        let before = buffer.filled().len();
        ready!(Pin::new(connection).poll_read(cx, buffer))?;
        let read = buffer.filled().len() - before;
        let left = self.merger.merge(&mut buffer.filled_mut()[before..]);
        buffer.set_filled(before + left);
        if !self.backlog.is_there() {
            self.merger.small = 0;
        } else if self.merger.small > BEFORE_PAUSE && (1..SMALL_READ_BYTES).contains(&read) {
            self.pause = Some(runtime::now() + PAUSE);
        }
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use quorate_tls::net::frames::PREFACE;

    use super::*;
    use crate::connections::client::ClientConnection;

    #[derive(Clone, Debug, PartialEq)]
    struct Frame {
        kind: u8,
        flags: u8,
        stream: u32,
        payload: Vec<u8>,
    }

    fn on_wire(frames: &[Frame]) -> Vec<u8> {
        let mut wire = PREFACE.to_vec();
        for Frame { kind, flags, stream, payload } in frames {
            wire.extend_from_slice(&(payload.len() as u32).to_be_bytes()[1..]);
            wire.extend_from_slice(&[*kind, *flags]);
            wire.extend_from_slice(&stream.to_be_bytes());
            wire.extend_from_slice(payload);
        }
        wire
    }

    fn parsed(wire: &[u8]) -> Vec<Frame> {
        let mut rest = wire.strip_prefix(PREFACE).expect("the preface is as it was");
        let mut frames = Vec::new();
        while !rest.is_empty() {
            let Header { payload_bytes, kind, flags, stream } = Header::read(rest).unwrap();
            let (payload, after) = rest[HEADER_BYTES..].split_at(payload_bytes);
            frames.push(Frame { kind, flags, stream, payload: payload.to_vec() });
            rest = after;
        }
        frames
    }

    /// What a receiver sees of each stream: all frames in order, with consecutive DATA joined.
    fn meaning(frames: &[Frame]) -> BTreeMap<u32, Vec<Frame>> {
        let mut streams: BTreeMap<u32, Vec<Frame>> = BTreeMap::new();
        for frame in frames {
            let so_far = streams.entry(frame.stream).or_default();
            match so_far.last_mut() {
                Some(last) if (last.kind, last.flags, frame.kind) == (DATA, 0, DATA) => {
                    last.payload.extend_from_slice(&frame.payload);
                    last.flags = frame.flags;
                }
                _ => so_far.push(frame.clone()),
            }
        }
        streams
    }

    /// The result when `wire` is read in pieces of these sizes, and the number of small frames in
    /// it.
    fn merged(wire: &[u8], pieces: &[usize]) -> (Vec<u8>, usize) {
        let (mut merger, mut out, mut rest) = (Merger::default(), Vec::new(), wire.to_vec());
        for size in pieces.iter().cycle() {
            if rest.is_empty() {
                break;
            }
            let after = rest.split_off((*size).min(rest.len()));
            let left = merger.merge(&mut rest);
            assert!(left > 0, "it would look like the end of the connection");
            out.extend_from_slice(&rest[..left]);
            rest = after;
        }
        (out, merger.small)
    }

    fn frame() -> impl Strategy<Value = Frame> {
        // Mostly DATA; also HEADERS, a control frame and padding.
        let kind = prop_oneof![8 => Just((0, 0)), 1 => Just((0, 1)), 1 => Just((0, 8)),
            1 => Just((1, 4)), 1 => Just((8, 0))];
        let length = prop_oneof![8 => 0..60usize, 1 => 1000..1050usize, 1 => 5000..20_000usize];
        (kind, 0..4u32, length, any::<u8>()).prop_map(|((kind, flags), stream, length, first)| {
            let payload = (0..length).map(|n| first.wrapping_add(n as u8)).collect();
            Frame { kind, flags, stream, payload }
        })
    }

    proptest! {
        #[test]
        fn merging_changes_no_stream(
            frames in prop::collection::vec(frame(), 0..200),
            pieces in prop::collection::vec(prop_oneof![1..40usize, 1..20_000usize], 1..20),
        ) {
            let (out, _) = merged(&on_wire(&frames), &pieces);
            let out = parsed(&out);
            prop_assert_eq!(meaning(&out), meaning(&frames));
            prop_assert!(out.len() <= frames.len());
        }
    }

    #[test]
    fn many_small_frames_become_few() {
        let frame = |n: u32| Frame { kind: DATA, flags: 0, stream: n % 3, payload: vec![7; 22] };
        let wire = on_wire(&(0..60_000).map(frame).collect::<Vec<_>>());
        let (out, small) = merged(&wire, &[8192]);
        assert!(small < 1500, "{small} of 60,000");
        assert_eq!(out.len(), wire.len() - (60_000 - parsed(&out).len()) * HEADER_BYTES);
        // Another protocol is not changed.
        let other = b"GET / HTTP/1.1\r\nHost: somewhere else\r\n\r\n".repeat(9);
        assert_eq!(merged(&other, &[7]).0, other);
    }

    #[tokio::test(start_paused = true)]
    async fn small_reads_are_delayed_while_a_stream_waits() {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let (mut client, server) = tokio::io::duplex(1 << 20);
        let mut merged = ClientConnection::new(server);
        let frame = Frame { kind: DATA, flags: 0, stream: 1, payload: vec![7; 22] };
        let wire = on_wire(&[frame]).split_off(PREFACE.len());
        client.write_all(PREFACE).await.unwrap();
        let mut buffer = vec![0; 64 * 1024];
        assert_eq!(merged.read(&mut buffer).await.unwrap(), PREFACE.len());
        let one_by_one = async |client: &mut tokio::io::DuplexStream,
                                merged: &mut ClientConnection<_>| {
            let (began, mut buffer) = (runtime::now(), [0; 100]);
            for _ in 0..=BEFORE_PAUSE {
                client.write_all(&wire).await.unwrap();
                assert_eq!(merged.read(&mut buffer).await.unwrap(), wire.len());
            }
            began.elapsed()
        };
        assert_eq!(one_by_one(&mut client, &mut merged).await, Duration::ZERO, "no stream waits");
        merged.reads.backlog.add();
        merged.reads.merger.small = 0;
        assert_eq!(one_by_one(&mut client, &mut merged).await, Duration::ZERO, "only for a moment");
        let (began, pause) = (runtime::now(), PAUSE / 2);
        let write = async {
            for _ in 0..2 {
                client.write_all(&wire).await.unwrap();
                runtime::sleep(pause).await;
            }
        };
        let (read, ()) = tokio::join!(merged.read(&mut buffer), write);
        assert_eq!(read.unwrap(), HEADER_BYTES + 2 * 22, "two as one");
        assert!(began.elapsed() >= PAUSE);
    }
}
