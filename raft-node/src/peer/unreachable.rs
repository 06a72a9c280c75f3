//! Decides when to log that a peer does not answer: once, then as a reminder, and when it is back.
//! Otherwise every failed call would be a line.

use std::time::Duration;

use parking_lot::Mutex;

use crate::runtime::{self, Instant};

/// Shorter outages are not logged: a pause of either machine, a lost heartbeat.
const WORTH_A_LINE: Duration = Duration::from_secs(1);

/// After this long without a call, an outage counts from the next failure: a follower calls the
/// others only to ask for votes, so nothing is known of the time in between.
const NOT_CALLED: Duration = Duration::from_secs(5);

/// The time between two reminders.
const REMIND: Duration = Duration::from_secs(60);

/// How long calls to a peer have been failing.
#[derive(Debug, Default)]
pub(super) struct UnreachableSince(Mutex<Option<Unanswered>>);

#[derive(Clone, Copy, Debug)]
struct Unanswered {
    since: Instant,
    /// The last call that failed.
    last: Instant,
    /// When it was last logged.
    logged: Option<Instant>,
}

impl UnreachableSince {
    /// To be called when a call has failed. Returns how long the peer has not answered, if that is
    /// to be logged now.
    pub fn failed(&self) -> Option<Duration> {
        let now = runtime::now();
        let mut current = self.0.lock();
        let new = Unanswered { since: now, last: now, logged: None };
        let unanswered = current.get_or_insert(new);
        if now.duration_since(unanswered.last) > NOT_CALLED {
            *unanswered = new;
        }
        unanswered.last = now;
        let lasted = now.duration_since(unanswered.since);
        let due = match unanswered.logged {
            None => lasted >= WORTH_A_LINE,
            Some(logged) => now.duration_since(logged) >= REMIND,
        };
        due.then(|| {
            unanswered.logged = Some(now);
            lasted
        })
    }

    /// Whether the last call failed.
    pub fn lasts(&self) -> bool {
        self.0.lock().is_some()
    }

    /// To be called when the peer has answered. Returns how long it had not, if that was logged.
    pub fn answered(&self) -> Option<Duration> {
        let ended = self.0.lock().take()?;
        let now = runtime::now();
        // If it was not called for a while, it is unknown when it came back.
        let until = if now.duration_since(ended.last) > NOT_CALLED { ended.last } else { now };
        ended.logged.map(|_| until.duration_since(ended.since))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn for_seconds(silence: &UnreachableSince, seconds: u64) -> Vec<u64> {
        let mut lines = Vec::new();
        for _ in 0..seconds * 10 {
            lines.extend(silence.failed().map(|lasted| lasted.as_secs()));
            runtime::sleep(Duration::from_millis(100)).await;
        }
        lines
    }

    #[tokio::test(start_paused = true)]
    async fn a_silence_is_mentioned_once_and_then_every_minute() {
        let silence = UnreachableSince::default();
        assert_eq!(for_seconds(&silence, 130).await, [1, 61, 121]);
        assert_eq!(silence.answered(), Some(Duration::from_secs(130)));
        assert_eq!(silence.answered(), None, "it is over");
    }

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_nobody_called_was_not_silent() {
        let silence = UnreachableSince::default();
        assert_eq!(silence.failed(), None);
        runtime::sleep(NOT_CALLED * 2).await;
        assert_eq!(silence.failed(), None, "two votes that failed are no silence of ten seconds");
        assert_eq!(for_seconds(&silence, 3).await, [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_without_calls_is_no_silence() {
        let silence = UnreachableSince::default();
        assert_eq!(for_seconds(&silence, 2).await, [1]);
        runtime::sleep(Duration::from_secs(60)).await;
        let silent = silence.answered().expect("it was mentioned");
        assert!(silent < Duration::from_secs(3), "{silent:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn what_was_too_short_to_mention_ends_without_a_word() {
        let silence = UnreachableSince::default();
        for _ in 0..3 {
            silence.failed();
            assert!(silence.lasts());
            runtime::sleep(WORTH_A_LINE * 9 / 10).await;
            assert_eq!(silence.failed(), None);
            assert_eq!(silence.answered(), None);
            assert!(!silence.lasts());
        }
        assert_eq!(for_seconds(&silence, 2).await, [1], "counted from its own beginning");
    }
}
