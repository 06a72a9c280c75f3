//! How long a message may have waited in buffers on this machine before it was read. The age in a
//! header applies to the moment when the node wrote it. The time after that has to be added, and
//! the node's clock can't measure it.
//!
//! If a stream has nothing to read, no message is waiting. But a single poll does not prove that:
//! after a process was stopped or its runtime was blocked, the stream seems empty until the socket has been read. So a
//! poll counts only if the next one follows in time.

use std::time::Duration;

use crate::runtime::{self, Moment};

/// How often a waiting reader polls its stream.
pub(crate) const LOOK_EVERY: Duration = Duration::from_millis(50);

/// If there is more time than this between two polls, something has delayed this process.
const IN_TIME: Duration = Duration::from_millis(150);

/// The polls of one stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    /// No message was waiting at this moment.
    since: Moment,
    last_look: Moment,
}

impl Arrival {
    /// For a stream that was requested at `requested_at`.
    pub(crate) fn new(requested_at: Moment) -> Self {
        Self { since: requested_at, last_look: requested_at }
    }

    /// There was nothing to read.
    pub(crate) fn nothing(&mut self) {
        let now = Moment::now();
        if self.last_look.until(&now) <= IN_TIME {
            self.since = self.last_look;
        }
        self.last_look = now;
    }

    /// The next message arrived after this moment.
    pub(crate) fn since(&self) -> Moment {
        self.since
    }
}

/// The next item of `stream`, or `None` after `limit`. Cancel safe.
pub(crate) async fn next<S>(
    stream: &mut S,
    arrival: &mut Arrival,
    limit: Duration,
) -> Option<Option<S::Item>>
where
    S: futures::Stream + Unpin,
{
    use futures::StreamExt;
    let deadline = runtime::now() + limit;
    loop {
        if let Some(item) = runtime::at_once(stream.next()) {
            return Some(item);
        }
        arrival.nothing();
        let left = deadline.saturating_duration_since(runtime::now());
        if left.is_zero() {
            return None;
        }
        if let Some(item) = runtime::timeout(left.min(LOOK_EVERY), stream.next()).await {
            return Some(item);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn wait(ms: u64) {
        runtime::sleep(Duration::from_millis(ms)).await;
    }

    fn age_ms(arrival: &Arrival) -> u128 {
        // The wall clock counts, too, and is not paused, so the limits are far apart.
        arrival.since().until(&Moment::now()).as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn regular_looks_limit_the_waiting_time() {
        let mut arrival = Arrival::new(Moment::now());
        for _ in 0..10 {
            wait(50).await;
            arrival.nothing();
        }
        let age = age_ms(&arrival);
        assert!((50..2_000).contains(&age), "{age}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_look_after_a_pause_proves_nothing_by_itself() {
        let mut arrival = Arrival::new(Moment::now());
        wait(50).await;
        arrival.nothing();
        wait(8_000).await;
        assert!(age_ms(&arrival) >= 8_000, "a busy reader");
        arrival.nothing();
        assert!(age_ms(&arrival) >= 8_000, "the socket may not have been read yet");
        wait(8_000).await;
        arrival.nothing();
        assert!(age_ms(&arrival) >= 16_000, "nor was it before the next pause");
        wait(50).await;
        arrival.nothing();
        let age = age_ms(&arrival);
        assert!((50..2_000).contains(&age), "{age}");
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_ends_at_its_limit() {
        let mut arrival = Arrival::new(Moment::now());
        let mut nothing = futures::stream::pending::<()>();
        let began = runtime::now();
        assert!(next(&mut nothing, &mut arrival, Duration::from_millis(9_990)).await.is_none());
        assert_eq!(began.elapsed(), Duration::from_millis(9_990));
        assert!(age_ms(&arrival) < 2_000, "the stream was checked all the time");
    }
}
