//! The lines that wait for one output, and the thread that writes them.
//!
//! A full queue drops its oldest lines, because the newest ones say why a process exits.

use std::{collections::VecDeque, io, sync::Arc, thread, time::Duration};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// About 20,000 lines: several for each group of the largest cluster.
const MAX_BYTES: usize = 4 << 20;

/// What a reader still gets if it is too slow for the whole backlog of a process that exits.
const LAST_BYTES: usize = 4 << 10;

/// How long a flush waits for the backlog, and then again for the last lines.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Queue {
    /// Never locked during a write.
    state: Mutex<State>,
    pushed: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    is_writing: bool,
    dropped: u64,
    /// The last failure of a write, until a caller gets it.
    error: Option<io::Error>,
}

impl State {
    /// The newest line stays, however long it is.
    fn trim_to(&mut self, max_bytes: usize) {
        while self.bytes > max_bytes && self.lines.len() > 1 {
            self.pop();
            self.dropped += 1;
        }
    }

    fn pop(&mut self) -> Option<Vec<u8>> {
        let line = self.lines.pop_front()?;
        self.bytes -= line.len();
        Some(line)
    }
}

impl Queue {
    pub fn start(
        write: impl FnMut(&[u8]) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Arc<Self>> {
        let queue = Arc::new(Self::default());
        let shared = queue.clone();
        thread::Builder::new().name("log-output".to_owned()).spawn(move || shared.drain(write))?;
        Ok(queue)
    }

    /// Queues the line in any case. An error is that of an earlier line.
    pub fn push(&self, line: &[u8]) -> io::Result<()> {
        let line = line.to_vec();
        let mut state = self.state.lock();
        state.bytes += line.len();
        state.lines.push_back(line);
        state.trim_to(MAX_BYTES);
        self.pushed.notify_one();
        state.error.take().map_or(Ok(()), Err)
    }

    pub fn dropped(&self) -> u64 {
        self.state.lock().dropped
    }

    pub fn flush(&self) {
        let is_busy = |state: &mut State| state.is_writing || !state.lines.is_empty();
        let mut state = self.state.lock();
        self.written.wait_while_for(&mut state, is_busy, FLUSH_TIMEOUT);
        state.trim_to(LAST_BYTES);
        self.written.wait_while_for(&mut state, is_busy, FLUSH_TIMEOUT);
    }

    /// Each line has a write of its own, so that processes with a common pipe don't mix their lines.
    fn drain(&self, mut write: impl FnMut(&[u8]) -> io::Result<()>) {
        let mut reported = 0;
        let mut state = self.state.lock();
        loop {
            let Some(line) = state.pop() else {
                state.is_writing = false;
                self.written.notify_all();
                self.pushed.wait(&mut state);
                continue;
            };
            state.is_writing = true;
            if let Err(error) = MutexGuard::unlocked(&mut state, || write(&line)) {
                state.dropped += 1;
                state.error = Some(error);
            } else if state.lines.is_empty() && state.dropped > reported {
                let lines = state.dropped - reported;
                reported = state.dropped;
                MutexGuard::unlocked(&mut state, || {
                    tracing::warn!(lines, "lines were dropped, because they were not read in time");
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    const LINE_BYTES: usize = 1024;

    fn line(number: usize) -> Vec<u8> {
        format!("{number:LINE_BYTES$}").into_bytes()
    }

    /// A queue whose thread is stuck in writing line 0, until the test receives it.
    fn blocked() -> (Arc<Queue>, mpsc::Receiver<Vec<u8>>) {
        let (output, reader) = mpsc::sync_channel(0);
        let write = move |line: &[u8]| output.send(line.to_vec()).map_err(io::Error::other);
        let queue = Queue::start(write).unwrap();
        queue.push(&line(0)).unwrap();
        while !queue.state.lock().is_writing {
            thread::yield_now();
        }
        (queue, reader)
    }

    #[test]
    fn a_reader_that_hangs_loses_the_oldest_lines_and_blocks_nobody() {
        let (queue, reader) = blocked();
        let last = MAX_BYTES / LINE_BYTES + 10;
        (1..=last).for_each(|number| queue.push(&line(number)).unwrap());
        assert_eq!(queue.dropped(), 10);
        for number in [0].into_iter().chain(11..=last) {
            assert_eq!(reader.recv().unwrap(), line(number));
        }
    }

    #[test]
    fn a_flush_ends_without_a_reader_and_puts_the_last_lines_first() {
        let (queue, reader) = blocked();
        (1..=100).for_each(|number| queue.push(&line(number)).unwrap());
        queue.flush();
        assert_eq!(reader.iter().take(5).collect::<Vec<_>>(), [0, 97, 98, 99, 100].map(line));
    }

    #[test]
    fn a_failed_write_is_counted_and_reported_to_the_next_caller() {
        let (queue, reader) = blocked();
        drop(reader);
        queue.flush();
        assert_eq!(queue.dropped(), 1);
        assert!(queue.push(&line(1)).is_err());
    }
}
