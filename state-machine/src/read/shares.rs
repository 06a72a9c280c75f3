//! Reads that concern splits and placement.

use std::{
    collections::BTreeMap,
    ops::ControlFlow::{Break, Continue},
};

use bytes::Bytes;

use super::Reader;
use crate::{
    access::{PrincipalName, storage},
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

    /// What principals store in the other groups, as far as this group has been told.
    pub fn stored_elsewhere(&self) -> Result<BTreeMap<PrincipalName, u64>, ViewError> {
        let prefix = keys::stored_elsewhere("");
        let mut found = Vec::new();
        self.view.scan(&prefix, &keys::after_stored_elsewhere(), &mut |key, row| {
            let name = std::str::from_utf8(&key[prefix.len()..]).ok();
            found.push(match name.and_then(|name| PrincipalName::new(name).ok()) {
                Some(owner) => storage::decode(row).map(|bytes| (owner, bytes)),
                None => Err(ViewError::corrupt("what a principal stores elsewhere", "no name")),
            });
            Continue(())
        })?;
        found.into_iter().collect()
    }

    /// Why apply would refuse a split of this group now. The leader also checks [`Self::ties`].
    pub fn split_obstacle(&self, force: bool) -> Result<Option<Refused>, ViewError> {
        let joint_step = self.view.get(&keys::joint_step())?.filter(|_| !force);
        joint::refusal(joint_step.as_deref(), &self.group)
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
