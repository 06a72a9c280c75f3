//! A group's links, and the rows that belong to them.

use std::ops::ControlFlow::{Break, Continue};

use super::Reader;
use crate::{
    keys,
    mirror::{
        Contact, Fork, Link, LinkKey, Moment, Notice, ReplacedCursor, conflicts, contact, ended,
        loss, notes, runner, suspension,
    },
    types::{LogName, TimestampMs},
    view::{View, ViewError},
};

impl<V: View> Reader<V> {
    /// Sorted by name.
    pub fn links(&self) -> Result<Vec<Link>, ViewError> {
        if self.group.links == 0 {
            return Ok(Vec::new());
        }
        let row = self.view.get(&keys::links())?.unwrap_or_default();
        Link::decode_all(&row).map_err(ViewError::damaged("the row about links"))
    }

    /// The last links that were deleted, as they were then, the latest first. One may have come back since.
    pub fn ended_links(&self) -> Result<Vec<Link>, ViewError> {
        ended::decode(self.view.get(&ended::key())?.as_deref())
    }

    /// The last of this copy's own cursors that the source's have replaced, oldest first.
    pub fn replaced_cursors(&self, link: &LinkKey) -> Result<Vec<ReplacedCursor>, ViewError> {
        conflicts::decode(self.view.get(&conflicts::key(link.id))?.as_deref())
    }

    /// The moment of the last entry.
    #[must_use]
    pub fn moment(&self) -> Moment {
        Moment::of(&self.group)
    }

    /// The age of the oldest append that the link's mirror may lack. `None` if there is none, or no bound on loss.
    pub fn unconfirmed_ms(&self, link: &LinkKey) -> Result<Option<u64>, ViewError> {
        let row = self.view.get(&loss::key(link.id))?;
        Ok(loss::decode(row.as_deref())?.map(|(since, _)| self.moment().ms_since(since)))
    }

    /// The bound on loss that applies once the link's mirror has caught up, or 0.
    pub fn suspended_max_loss_ms(&self, link: &LinkKey) -> Result<u64, ViewError> {
        suspension::decode(self.view.get(&suspension::key(link.id))?.as_deref())
    }

    /// The last contact with the link's mirror that an entry has recorded.
    pub fn contact(&self, link: &LinkKey) -> Result<Option<Contact>, ViewError> {
        contact::decode(self.view.get(&contact::key(link.id))?.as_deref())
    }

    /// Whether this principal is known to have started the link's last run.
    pub fn is_runner(&self, link: &LinkKey, principal: &str) -> Result<bool, ViewError> {
        let last = self.view.get(&runner::key(link.id))?;
        Ok(last.is_some_and(|last| last[..] == runner::row(principal)[..]))
    }

    /// What this copy was told about the other site.
    pub fn notice(&self, link: &LinkKey) -> Result<Notice, ViewError> {
        notes::notice(&self.view, link.id)
    }

    /// When the link last skipped records that had expired at its source.
    pub fn last_skip(&self, link: &LinkKey) -> Result<Option<Moment>, ViewError> {
        notes::last_skip(&self.view, link.id)
    }

    /// The age of a moment at the wall-clock time `wall`. The group's clocks move only with entries.
    #[must_use]
    pub fn age_at(&self, moment: Moment, wall: TimestampMs) -> u64 {
        let idle_ms = wall.0.saturating_sub(self.group.log_time.0);
        self.moment().ms_since(moment).saturating_add(idle_ms)
    }

    /// The log of this name as of its last forced promotion.
    pub fn fork(&self, name: &LogName) -> Result<Option<Fork>, ViewError> {
        let row = self.view.get(&keys::fork(name.as_str()))?;
        row.as_deref().map(Fork::decode).transpose().map_err(ViewError::damaged("a fork's row"))
    }

    /// Up to `limit` forks of a link whose names sort after `after`, in order.
    pub fn forks(
        &self,
        link: &LinkKey,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(String, Fork)>, ViewError> {
        let (mut from, mut forks) = (keys::fork(after), Vec::new());
        from.push(0);
        self.view.scan(&from, &keys::after_forks(), &mut |key, row| {
            let fork =
                keys::parse_fork(key).and_then(|name| Ok((name.to_owned(), Fork::decode(row)?)));
            let is_own =
                |name: &str| link.may_include(name, self.group.level) && self.group.owns(name);
            if !fork.as_ref().is_ok_and(|(name, _)| !is_own(name)) {
                forks.push(fork);
            }
            if forks.len() < limit { Continue(()) } else { Break(()) }
        })?;
        forks.into_iter().collect::<Result<_, _>>().map_err(ViewError::damaged("a fork's row"))
    }
}
