//! The groups that rounds leave out for a while, because their cuts meet damage without a repair.
//!
//! That is damage outside batches. A lost batch stops only its log.
//! A mirror's group that was restored in place is also left out, until its copies have caught up.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// An attempt that fails has to repeat the other groups' part of its round.
const RETRY_AFTER: Duration = Duration::from_secs(15);

/// For each such group, when it is tried again. That is `None` after its first failure, because
/// another replica may answer the next attempt.
#[derive(Default)]
pub struct Unreadable(BTreeMap<u32, Option<Instant>>);

impl Unreadable {
    /// Notes that a cut has failed, and returns whether its group is left out for the first time.
    pub fn failed(&mut self, group: u32, now: Instant) -> bool {
        let retry = self.0.contains_key(&group).then_some(now + RETRY_AFTER);
        self.0.insert(group, retry) == Some(None)
    }

    /// Forgets the groups that a round has read.
    pub fn stored_without(&mut self, missing: &[u32]) {
        self.0.retain(|group, _| missing.contains(group));
    }

    pub fn left_out(&self, now: Instant) -> Vec<u32> {
        let waiting = self.0.iter().filter(|(_, retry)| retry.is_some_and(|retry| now < retry));
        waiting.map(|(group, _)| *group).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_left_out_after_two_failures_and_tried_again_later() {
        let mut groups = Unreadable::default();
        let now = Instant::now();
        assert!(!groups.failed(2, now));
        assert!(groups.left_out(now).is_empty());
        assert!(groups.failed(2, now));
        groups.stored_without(&[2]);
        assert_eq!(groups.left_out(now), [2]);

        let later = now + RETRY_AFTER;
        assert!(groups.left_out(later).is_empty());
        assert!(!groups.failed(2, later), "it was reported already");
        assert_eq!(groups.left_out(later), [2]);
        groups.stored_without(&[]);
        assert!(groups.left_out(later).is_empty());
    }
}
