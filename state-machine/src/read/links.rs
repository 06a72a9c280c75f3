//! A group's links, and the rows that belong to them.

use std::ops::ControlFlow::{Break, Continue};

use super::Reader;
use crate::{
    keys,
    mirror::{Fork, Link, LinkKey, Moment, loss},
    types::LogName,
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
            if !fork.as_ref().is_ok_and(|(name, _)| !link.covers(name) || !self.group.owns(name)) {
                forks.push(fork);
            }
            if forks.len() < limit { Continue(()) } else { Break(()) }
        })?;
        forks.into_iter().collect::<Result<_, _>>().map_err(ViewError::damaged("a fork's row"))
    }
}
