//! Members from before a promotion or a restore must not commit past the fork.
//!
//! Not all clients know leader epochs, and some commit an outdated one. So a group notes the epoch
//! in which it uses each partition, and dismisses its members when that has risen.

use std::time::Duration;

use super::group::Group;

/// A partition, and its current leader epoch.
#[derive(Clone, Copy, Debug)]
pub struct Used<'a> {
    pub topic: &'a str,
    pub index: i32,
    pub epoch: i32,
}

impl Group {
    /// The epoch in which the group last used the partition.
    pub fn epoch_of(&self, used: Used<'_>) -> Option<i32> {
        self.epochs.get(used.topic)?.by_partition.get(&used.index).copied()
    }

    pub fn dismiss_if_forked(&mut self, partitions: &[Used<'_>], now: Duration) {
        if partitions.iter().any(|used| self.epoch_of(*used).is_some_and(|old| old < used.epoch)) {
            self.dismiss_members(now);
        }
    }

    /// Epochs never fall here, because a lower one may come from a stale cache.
    pub fn note_epochs(&mut self, partitions: &[Used<'_>]) {
        for used in partitions {
            let is_listed = self.topics.get(used.topic).is_some_and(|count| used.index < *count);
            if is_listed && self.epoch_of(*used) < Some(used.epoch) {
                let topic = self.epochs.entry(used.topic.to_owned()).or_default();
                topic.by_partition.insert(used.index, used.epoch);
                self.changed = true;
            }
        }
    }
}
