//! Log output that never blocks a node or a service, or fills its disk.
//!
//! A write to stderr waits while its reader hangs, as a container's log driver does when its server
//! is down. So a server puts its lines into a bounded `queue`, and a separate thread writes them.
//! Commands start no queue, and write directly.
//!
//! `repeats` decides which lines are left out, and `events` applies that to all of `tracing`.

mod events;
mod queue;
mod repeats;

use std::{
    io::{self, Write},
    sync::{Arc, OnceLock},
};

use self::queue::Queue;
pub use self::{
    events::{Limits, WithoutRepeats},
    repeats::{REMIND_EVERY, Rate, Repeats, Verdict},
};

static STDERR: OnceLock<Arc<Queue>> = OnceLock::new();
static STDOUT: OnceLock<Arc<Queue>> = OnceLock::new();

/// An output of this process. Each write must consist of whole lines, because it may be dropped.
#[derive(Clone, Copy, Debug)]
pub enum Stream {
    /// The log.
    Stderr,
    /// The events that a service prints for programs.
    Stdout,
}

impl Stream {
    /// Makes later writes return at once. The process must call [`flush`] before it exits.
    ///
    /// # Errors
    /// The thread can't be started.
    pub fn start_queue(self) -> io::Result<()> {
        if self.queue().get().is_none() {
            let queue = Queue::start(move |lines| self.write_directly(lines))?;
            self.queue().get_or_init(|| queue);
        }
        Ok(())
    }

    /// Writes `text` and a newline. If that fails, there is nowhere left to report it.
    pub fn line(mut self, text: &str) {
        let _ = self.write_all(format!("{text}\n").as_bytes());
    }

    fn queue(self) -> &'static OnceLock<Arc<Queue>> {
        match self {
            Self::Stderr => &STDERR,
            Self::Stdout => &STDOUT,
        }
    }

    fn write_directly(self, lines: &[u8]) -> io::Result<()> {
        match self {
            Self::Stderr => io::stderr().write_all(lines),
            Self::Stdout => {
                let mut stdout = io::stdout().lock();
                stdout.write_all(lines)?;
                stdout.flush()
            }
        }
    }
}

impl Write for Stream {
    /// With a queue, an error is that of an earlier write.
    fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        match self.queue().get() {
            Some(queue) => queue.push(lines)?,
            None => self.write_directly(lines)?,
        }
        Ok(lines.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn queues() -> impl Iterator<Item = &'static Arc<Queue>> {
    [&STDOUT, &STDERR].into_iter().filter_map(OnceLock::get)
}

/// Waits until the queued lines are written, but at most two seconds for each stream.
pub fn flush() {
    queues().for_each(|queue| queue.flush());
}

/// The number of lines that were lost, because their reader was too slow or had gone.
#[must_use]
pub fn dropped_lines() -> u64 {
    queues().map(|queue| queue.dropped()).sum()
}
