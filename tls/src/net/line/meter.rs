//! Decides whether the line is what a receiver waits for. It reads the clock only around a wait for
//! the rest of a frame.

use std::time::Duration;

use tokio::time::Instant;

/// The time between two verdicts. Several fit into the timeout of an attempt.
const PERIOD: Duration = Duration::from_millis(400);

/// A line that carries this much in a period empties a connection's window within a second.
const FAST_BYTES: usize = 8 * 1024 * 1024;

#[derive(Default)]
pub(super) struct Meter {
    waiting_since: Option<Instant>,
    period: Option<Period>,
}

struct Period {
    began: Instant,
    waited: Duration,
    bytes: usize,
}

impl Meter {
    /// The rest of a frame has not arrived yet.
    pub fn waits(&mut self) {
        self.waiting_since.get_or_insert_with(Instant::now);
    }

    /// Counts received bytes. Returns true at the end of a period that was mostly spent waiting.
    pub fn received(&mut self, bytes: usize) -> bool {
        if let Some(period) = &mut self.period {
            period.bytes = period.bytes.saturating_add(bytes);
        }
        let Some(since) = self.waiting_since.take() else { return false };
        let current = self.period.take().filter(|period| since < period.began + 2 * PERIOD);
        let mut period = current.unwrap_or(Period { began: since, waited: Duration::ZERO, bytes });
        let now = Instant::now();
        period.waited += now - since;
        let length = now - period.began;
        if length < PERIOD {
            self.period = Some(period);
            return false;
        }
        period.waited >= length / 2 && period.bytes < FAST_BYTES
    }
}
