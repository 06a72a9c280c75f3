//! The seam to the async runtime: tasks, time and random numbers. No other module of this crate
//! uses a clock, so a simulation only has to replace these functions.

use std::{
    future::Future,
    time::{Duration, SystemTime},
};

use futures::future::BoxFuture;
pub use tokio::time::Instant;

/// Starts a task in the background.
pub fn spawn<F: Future<Output = ()> + Send + 'static>(future: F) {
    spawn_boxed(Box::pin(future));
}

/// Tokio's code for a task is compiled for each type of future, so all tasks have the same type.
fn spawn_boxed(future: BoxFuture<'static, ()>) {
    drop(tokio::spawn(future));
}

/// Sleeps.
pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Sleeps until `when`.
pub async fn sleep_until(when: Instant) {
    tokio::time::sleep_until(when).await;
}

/// Lets the other tasks that are ready run first.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

/// Like [`yield_now`], but only if this task has been running for a while.
pub async fn cooperate() {
    tokio::task::coop::consume_budget().await;
}

/// Waits for `future`, but not longer than `limit`. `None` if the limit came first.
pub async fn timeout<F: Future>(limit: Duration, future: F) -> Option<F::Output> {
    tokio::time::timeout(limit, future).await.ok()
}

/// Waits for `future`, but not beyond `deadline`. `None` if the deadline came first.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Option<F::Output> {
    tokio::time::timeout_at(deadline, future).await.ok()
}

/// The result of `future` if it is ready, else `None`. Not subject to Tokio's cooperative budget,
/// with which a future that is ready can seem not to be.
pub fn at_once<F: Future>(future: F) -> Option<F::Output> {
    use futures::FutureExt;
    tokio::task::unconstrained(future).now_or_never()
}

/// Monotonic time.
pub fn now() -> Instant {
    Instant::now()
}

/// A moment on two clocks, because monotonic time stands still while a machine is suspended, and
/// the wall clock can be set back. For times that must not be measured too short, where too long
/// does no harm.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    at: Instant,
    wall: SystemTime,
}

impl Moment {
    pub fn now() -> Self {
        Self { at: now(), wall: SystemTime::now() }
    }

    /// On the monotonic clock.
    pub fn instant(&self) -> Instant {
        self.at
    }

    /// On the wall clock, in milliseconds since 1970.
    pub fn unix_ms(&self) -> u64 {
        self.wall.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_millis() as u64
    }

    /// The time between two moments: the longer one of the two clocks.
    pub fn until(&self, later: &Self) -> Duration {
        let wall = later.wall.duration_since(self.wall).unwrap_or_default();
        later.at.saturating_duration_since(self.at).max(wall)
    }
}

/// A random number from 0 to 1.
pub fn random() -> f64 {
    rand::random()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_that_slept_did_not_stop_time() {
        let began = Moment::now();
        let hour = Duration::from_secs(3600);
        let slept = Moment { wall: began.wall + hour, ..began };
        let set_back = Moment { at: began.at + hour, wall: began.wall - hour };
        assert_eq!((began.until(&slept), began.until(&set_back)), (hour, hour));
        assert_eq!(slept.until(&began), Duration::ZERO);
    }
}
