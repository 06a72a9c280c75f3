//! Rounds in which some groups have no complete cut, because they were unavailable or damaged.

use quorate_proto::{copy::v1::CutEnd, route::Layout, v1::LogInfo};

use crate::format::{Header, MissingGroup};

impl Header {
    /// The missing groups that may have logs of the archive.
    pub fn lacking(&self) -> impl Iterator<Item = &MissingGroup> {
        self.missing.iter().filter(|missing| !missing.unselected)
    }

    /// When this round's cuts were requested.
    #[must_use]
    pub fn cuts_requested_ms(&self) -> u64 {
        self.requested_ms.max(self.others_requested_ms)
    }

    /// The chain has everything that this group acknowledged before this time. `None`: it has no
    /// cut of the group.
    #[must_use]
    pub fn current_ms_of(&self, group: u32) -> Option<u64> {
        match self.missing.iter().find(|missing| missing.group == group) {
            Some(missing) => Some(missing.current_ms).filter(|ms| *ms > 0),
            None => (self.round > 0).then(|| self.cuts_requested_ms()),
        }
    }

    /// Whether the chain has had a cut that would have included this log.
    pub(crate) fn has_cut_of(&self, log: &LogInfo) -> bool {
        let lacks_only_others = |missing: &MissingGroup| {
            let logs = &missing.unreadable_logs;
            missing.group == log.group && !logs.is_empty() && !logs.contains(&log.name)
        };
        self.current_ms_of(log.group).is_some() || self.missing.iter().any(lacks_only_others)
    }

    /// The group that had the logs of `group` in this round. The history of a group that was added
    /// later begins with that of its parent.
    #[must_use]
    pub fn ancestor(&self, layout: Layout, mut group: u32) -> u32 {
        while group >= layout.initial().max(self.positions.len() as u32) {
            group = layout.with_groups(group).next_to_split();
        }
        group
    }

    /// The position of a group in the next round, if that has no cut of it.
    pub(crate) fn kept_position(&self, layout: Layout, group: u32) -> CutEnd {
        self.positions.get(self.ancestor(layout, group) as usize).copied().unwrap_or_default()
    }
}
