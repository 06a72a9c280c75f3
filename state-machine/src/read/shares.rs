//! Reads that concern splits and placement.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use super::Reader;
use crate::{
    command::SetPlacement,
    keys,
    outcome::Refused,
    planted,
    split::{Phase, Share, joint},
    types::LogName,
    view::{View, ViewError},
};

impl<V: View> Reader<V> {
    /// `None` until a split of the group is announced.
    #[must_use]
    pub fn share(&self) -> Option<&Share> {
        self.group.share.as_deref()
    }

    /// Whether the log with this name has not moved to another group. This view says nothing about one that has.
    #[must_use]
    pub fn owns(&self, log: &LogName) -> bool {
        self.group.owns(log.as_str()) || planted::is("read_stays_in_parent")
    }

    /// The placement map, in group 0 of a cluster with placement.
    pub fn placement(&self) -> Result<Option<Bytes>, ViewError> {
        let row = self.view.get(&keys::placement())?;
        row.map(|row| Ok(SetPlacement::of_row(&row)?.map)).transpose()
    }

    /// Why a split of this group would be refused now.
    pub fn split_obstacle(&self, force: bool) -> Result<Option<Refused>, ViewError> {
        let joint_step = self.view.get(&keys::joint_step())?.filter(|_| !force);
        joint::refusal(joint_step.as_deref(), self.group.clock.now())
    }

    /// The number of logs, without those that a split has moved away and that are not deleted here yet.
    pub fn owned_log_count(&self) -> Result<u64, ViewError> {
        let moved = match self.share().map(|share| share.phase) {
            Some(Phase::Divided | Phase::Releasing) => self.moved_logs(None, usize::MAX)?.len(),
            _ => 0,
        };
        Ok(self.log_count().saturating_sub(moved as u64))
    }

    /// Up to `limit` of the logs after `after` that are still stored here, but belong to another group.
    pub fn moved_logs(
        &self,
        after: Option<&LogName>,
        limit: usize,
    ) -> Result<Vec<LogName>, ViewError> {
        let from = after.map_or_else(|| keys::log(""), |after| keys::after_log(after.as_str()));
        let mut found = Vec::new();
        self.view.scan(&from, &keys::after_logs(""), &mut |key, _| {
            let name = keys::parse_log(key).ok().and_then(|name| LogName::new(name).ok());
            if name.as_ref().is_none_or(|name| !self.group.owns(name.as_str())) {
                found.push(name.ok_or_else(|| ViewError::corrupt("the key of a log", "no name")));
            }
            if found.len() < limit { Continue(()) } else { Break(()) }
        })?;
        found.into_iter().collect()
    }
}
