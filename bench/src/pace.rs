//! The pace of an open loop: requests are sent at a fixed rate, whether or not earlier ones were
//! answered.

use std::time::{Duration, Instant};

/// When the generator is late, let other tasks run after this many requests.
const IN_A_ROW: u64 = 64;

/// Schedules requests.
#[derive(Debug)]
pub struct Pace {
    began: Instant,
    per_second: f64,
    due: u64,
}

impl Pace {
    /// A schedule that starts now.
    #[must_use]
    pub fn new(per_second: f64) -> Self {
        assert!(per_second > 0.0, "the rate is positive");
        Self { began: Instant::now(), per_second, due: 0 }
    }

    /// Waits until the next request is due, and returns that time. Latency counts from then, even if the
    /// generator is late because it got no processor time.
    pub async fn next(&mut self) -> Instant {
        let due = self.began + Duration::from_secs_f64(self.due as f64 / self.per_second);
        if due > Instant::now() {
            tokio::time::sleep_until(due.into()).await;
        } else if self.due.is_multiple_of(IN_A_ROW) {
            tokio::task::yield_now().await;
        }
        // After the wait: if this future is dropped, the request is still due.
        self.due += 1;
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn late_requests_are_caught_up() {
        let mut pace = Pace::new(1000.0);
        let began = pace.began;
        std::thread::sleep(Duration::from_millis(50));
        for n in 0..40 {
            assert_eq!(pace.next().await, began + Duration::from_millis(n));
        }
        for _ in 0..40 {
            let due = pace.next().await;
            assert!(Instant::now() >= due, "it was early");
        }
        assert!(began.elapsed() >= Duration::from_millis(79));
    }
}
