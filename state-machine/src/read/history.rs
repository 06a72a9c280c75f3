//! The points that a group has passed, and what its links know about the pasts of their sources.

use std::ops::ControlFlow::Continue;

use super::Reader;
use crate::{
    history::{HistoryPoint, mark_at},
    limits::MAX_LANES,
    mirror::{
        Following, Link, LinkKey,
        recovery::{self, AwaitedCopy},
    },
    outcome::LogDescription,
    types::TimestampMs,
    view::{View, ViewError},
};

impl<V: View> Reader<V> {
    /// The last entry of this view.
    pub fn history_point(&self) -> Result<HistoryPoint, ViewError> {
        let at = self.applied().unwrap_or_default();
        Ok(HistoryPoint { at, mark: mark_at(&self.view, at.index)? })
    }

    /// Whether this view follows from the one that had `point`.
    pub fn has_passed(&self, HistoryPoint { at, mark }: HistoryPoint) -> Result<bool, ViewError> {
        Ok(self.term_at(at.index)? == Some(at.term)
            && (mark == 0 || mark_at(&self.view, at.index)? == mark))
    }

    /// For each group of the link's source, the latest point from which this group has changes.
    pub fn source_history(&self, link: &Link) -> Result<Vec<(u32, HistoryPoint)>, ViewError> {
        let key = |lane| recovery::history_key(link.key.id, lane);
        let mut points = Vec::new();
        self.view.scan(&key(0), &key(MAX_LANES), &mut |_, row| {
            points.extend(recovery::read_history(link, row).transpose());
            Continue(())
        })?;
        points.into_iter().collect()
    }

    /// Whether the link's peer is known to have gone back in time.
    pub fn has_diverged(&self, link: &Link) -> Result<bool, ViewError> {
        Ok(self.view.get(&recovery::diverged_key(link.key.id))?.is_some())
    }

    /// If this source waits for its mirror to catch up, the time from which that needs attention.
    pub fn awaited_copy(&self, link: &LinkKey) -> Result<Option<TimestampMs>, ViewError> {
        let row = self.view.get(&AwaitedCopy::key(link.id))?;
        Ok(AwaitedCopy::decode(row.as_deref())?.map(|wait| wait.due))
    }

    /// `log` is a description from this view.
    pub fn following(&self, log: &LogDescription) -> Result<Following, ViewError> {
        Ok(self.stored_log(log.incarnation)?.map(|log| log.following).unwrap_or_default())
    }
}
