//! A deadline that survives a stall of the whole machine.

use std::time::Duration;

use tokio::time::Instant;

/// The deadline of a polling loop. A gap between two checks counts for at most a quarter of the timeout: if this process
/// could not run, neither could the servers that it waits for.
#[derive(Debug)]
pub struct Deadline {
    timeout: Duration,
    waited: Duration,
    checked: Instant,
}

impl Deadline {
    #[must_use]
    pub fn after(timeout: Duration) -> Self {
        Self { timeout, waited: Duration::ZERO, checked: Instant::now() }
    }

    pub fn has_passed(&mut self) -> bool {
        self.has_passed_at(Instant::now())
    }

    fn has_passed_at(&mut self, now: Instant) -> bool {
        self.waited += (now - self.checked).min(self.timeout / 4);
        self.checked = now;
        self.waited >= self.timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first of these seconds at which a deadline of one minute has passed.
    fn passes_at(mut checks: impl Iterator<Item = u64>) -> Option<u64> {
        let mut deadline = Deadline::after(Duration::from_secs(60));
        let start = deadline.checked;
        checks.find(|second| deadline.has_passed_at(start + Duration::from_secs(*second)))
    }

    #[test]
    fn a_stall_counts_for_a_quarter_of_the_timeout() {
        assert_eq!(passes_at(1..200), Some(60));
        assert_eq!(passes_at(85..200), Some(130));
        assert_eq!(passes_at((100..1000).step_by(100)), Some(400));
    }
}
