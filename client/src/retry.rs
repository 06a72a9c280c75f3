//! Whether to try again, where, and after which pause. No I/O: time and random numbers are
//! arguments.

use std::time::Duration;

use crate::{
    backoff::Backoff,
    errors::{Effect, Error, ErrorKind},
};

/// The pauses between the attempts of a call. Each pause is a random part of a bound, which starts
/// at `initial_backoff` and doubles up to `max_backoff`. [`ClientBuilder::request_timeout`] limits
/// the whole call.
///
/// [`ClientBuilder::request_timeout`]: crate::ClientBuilder::request_timeout
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetryPolicy {
    /// The longest first pause. Default: 20 ms.
    pub initial_backoff: Duration,
    /// The longest pause. Default: 100 ms.
    pub max_backoff: Duration,
}

impl Default for RetryPolicy {
    fn default() -> Self {
        Self {
            // About a round trip and an fsync. After a shorter pause, nothing would have changed.
            initial_backoff: Duration::from_millis(20),
            // An election takes a few of these. Longer pauses would prolong the outage.
            max_backoff: Duration::from_millis(100),
        }
    }
}

/// Whether a call may take effect twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safety {
    /// Twice has the same result as once: reads, changes such as trimming, appends with a producer
    /// sequence.
    Repeatable,
    /// The call may be repeated only if it had no effect.
    Once,
}

/// Where to try again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The same node.
    Same,
    /// The leader that the error names.
    Leader,
    /// Another node, because this one can't be reached or can't help.
    Next,
}

/// What to do about a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Try again there after this pause.
    Retry(Target, Duration),
    /// Return the error to the caller.
    GiveUp,
}

/// Decides which hints to a leader are followed without a pause: those with a later term than all
/// before. There is at most one for each election. So the client goes to a new leader at once, but
/// pauses between nodes that only refer to each other.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Hints {
    term: u64,
}

impl Hints {
    /// Remembers that a leader of this term is known.
    pub(crate) fn saw(&mut self, term: u64) {
        self.term = self.term.max(term);
    }

    /// Whether the error names a later leader than all before. Remembers its term.
    pub(crate) fn is_new_leader(&mut self, error: &Error) -> bool {
        let Some(hint) = error.leader() else { return false };
        let new_leader = hint.term > self.term;
        self.saw(hint.term);
        new_leader
    }
}

impl RetryPolicy {
    /// Decides what to do about `error`, the result of attempt number `attempt` (from 0), if `left`
    /// remains until the call's deadline. `new_leader`: the error names a leader that was not known.
    /// `random`: a random number from 0 to 1.
    #[must_use]
    pub fn decide(
        &self,
        attempt: u32,
        new_leader: bool,
        error: &Error,
        safety: Safety,
        left: Duration,
        random: f64,
    ) -> Decision {
        let safe = safety == Safety::Repeatable || error.effect() == Effect::None;
        if !error.is_retryable() || error.effect() == Effect::Applied || !safe {
            return Decision::GiveUp;
        }
        let target = target(error);
        let pause = match target {
            // No pause before the first redirect to a leader, nor before one to a new leader.
            // Further redirects mean that the nodes don't know the leader yet.
            Target::Leader if attempt == 0 || new_leader => Duration::ZERO,
            _ => self.backoff(attempt, random),
        };
        let pause = pause.max(error.retry_after());
        if pause >= left {
            return Decision::GiveUp;
        }
        Decision::Retry(target, pause)
    }

    /// Returns the pause after attempt number `attempt`: a random part of a bound that doubles with
    /// each attempt, so that callers that failed together do not return together ("full jitter",
    /// Brooker, "Exponential Backoff And Jitter"). `random`: a random number from 0 to 1.
    #[must_use]
    pub fn backoff(&self, attempt: u32, random: f64) -> Duration {
        let bound = Backoff::new(self.initial_backoff, self.max_backoff).doubled(attempt);
        bound.mul_f64(random.clamp(0.0, 1.0))
    }
}

/// Whether a call that may take `timeout` should end with `error` after `spent`. A wrong address
/// rarely recovers in the last moment, and an attempt that is cut short has an unknown effect.
pub(crate) fn ends_at_wrong_cluster(error: &Error, spent: Duration, timeout: Duration) -> bool {
    let last_moment = (timeout / 4).min(Duration::from_secs(1));
    error.is_wrong_cluster() && spent >= timeout - last_moment
}

/// Where a retry of `error` has the best chance.
#[must_use]
pub fn target(error: &Error) -> Target {
    match error.kind() {
        _ if error.leader().is_some() => Target::Leader,
        // The node works, but has to wait. Another one could not accept its writes.
        ErrorKind::ResourceExhausted | ErrorKind::MirrorBehind | ErrorKind::ReadOnly => {
            Target::Same
        }
        _ => Target::Next,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_proto::v1::{self as wire, ErrorKind as K};

    use super::*;

    const LEFT: Duration = Duration::from_secs(5);

    fn error(kind: K, retryable: bool, effect: wire::Effect, hint: bool, after_ms: u64) -> Error {
        Error::from_detail(wire::ErrorDetail {
            kind: kind.into(),
            retryable,
            effect: effect.into(),
            leader: hint.then(|| wire::LeaderHint {
                node_id: 1,
                address: "http://l".to_owned(),
                term: 1,
                ..Default::default()
            }),
            retry_after_ms: after_ms,
            ..Default::default()
        })
    }

    #[test]
    fn table() {
        use Decision::{GiveUp, Retry};
        use Safety::{Once, Repeatable};
        use Target::{Leader, Next, Same};
        use wire::Effect::{Applied, None, Unknown};
        let ms = Duration::from_millis;
        let table = [
            // A hint is followed at once, the first time.
            (K::NotLeader, true, None, true, 0, 0, Once, Retry(Leader, ms(0))),
            (K::NotLeader, true, None, true, 0, 1, Once, Retry(Leader, ms(40))),
            // No hint: the next node, after the pause that the node asks for.
            (K::NotLeader, true, None, false, 50, 0, Once, Retry(Next, ms(50))),
            // A lost write is not repeated unless that is safe.
            (K::NotLeader, true, Unknown, true, 0, 0, Once, GiveUp),
            (K::NotLeader, true, Unknown, true, 0, 0, Repeatable, Retry(Leader, ms(0))),
            (K::Unavailable, true, Unknown, false, 0, 0, Once, GiveUp),
            (K::Unavailable, true, Unknown, false, 0, 0, Repeatable, Retry(Next, ms(20))),
            (K::Deadline, true, Unknown, false, 0, 0, Once, GiveUp),
            // Overload: the same node, after the pause that it asks for.
            (K::ResourceExhausted, true, None, false, 30, 0, Once, Retry(Same, ms(30))),
            (K::ResourceExhausted, true, None, false, 30, 2, Once, Retry(Same, ms(80))),
            (K::MirrorBehind, true, None, false, 250, 0, Once, Retry(Same, ms(250))),
            // Pauses grow up to their bound.
            (K::ResourceExhausted, true, None, false, 30, 9, Once, Retry(Same, ms(100))),
            // Final answers.
            (K::Fenced, false, None, false, 0, 0, Repeatable, GiveUp),
            (K::TooManyProducers, false, None, false, 0, 0, Repeatable, GiveUp),
            (K::SequenceStale, true, Applied, false, 0, 0, Repeatable, GiveUp),
            // No time left for the pause.
            (K::ShuttingDown, true, None, false, 5000, 0, Once, GiveUp),
        ];
        let policy = RetryPolicy::default();
        for (kind, retryable, effect, hint, after, attempt, safety, expected) in table {
            let error = error(kind, retryable, effect, hint, after);
            let decided = policy.decide(attempt, false, &error, safety, LEFT, 1.0);
            assert_eq!(decided, expected, "{kind:?} attempt {attempt} {safety:?}");
        }
    }

    proptest! {
        #[test]
        fn pauses_stay_within_their_bound(attempt in 0..100_u32, random in 0.0..1.0_f64) {
            let policy = RetryPolicy::default();
            let pause = policy.backoff(attempt, random);
            prop_assert!(pause <= policy.max_backoff);
            prop_assert!(pause <= policy.initial_backoff.saturating_mul(1 << attempt.min(20)));
            prop_assert!(policy.backoff(attempt, 0.0).is_zero());
        }

        /// The rule that everything else rests on.
        #[test]
        fn never_twice_after_unknown_or_applied(
            kind in 1..26_i32, retryable: bool, effect in 0..4_i32, attempt in 0..50_u32,
            random in 0.0..1.0_f64,
        ) {
            let error = Error::from_detail(wire::ErrorDetail {
                kind, retryable, effect, ..Default::default()
            });
            let decided = RetryPolicy::default().decide(attempt, false, &error, Safety::Once, LEFT, random);
            if error.effect() != Effect::None || !retryable {
                prop_assert_eq!(decided, Decision::GiveUp);
            }
        }
    }

    #[test]
    fn a_hint_is_news_once_a_term() {
        let hint = |term| {
            let leader = wire::LeaderHint {
                node_id: 1,
                address: "http://l".to_owned(),
                term,
                ..Default::default()
            };
            Error::from_detail(wire::ErrorDetail {
                kind: K::NotLeader.into(),
                leader: Some(leader),
                ..Default::default()
            })
        };
        let mut hints = Hints::default();
        hints.saw(3);
        let new_leader: Vec<bool> =
            [3, 4, 4, 2, 6, 5].into_iter().map(|term| hints.is_new_leader(&hint(term))).collect();
        assert_eq!(new_leader, [false, true, false, false, true, false]);
        assert!(!hints.is_new_leader(&error(K::Unavailable, true, wire::Effect::None, false, 0)));
    }
}
