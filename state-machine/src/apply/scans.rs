//! Ranges of rows during apply, with the changes of the batch so far.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow::{Break, Continue},
};

use bytes::Bytes;

use super::session::Session;
use crate::{
    attributes,
    keys::{self, Key},
    mirror::{LinkKey, site_local::is_site_local},
    schedule, topic,
    types::LogName,
    values::LogMeta,
    view::{View, ViewError},
};

impl<V: View> Session<'_, V> {
    /// All rows of a range, in a table that is not kept decoded.
    pub(crate) fn scan(&self, from: &Key, to: &Key) -> Result<BTreeMap<Key, Bytes>, ViewError> {
        let mut rows = BTreeMap::new();
        self.view.scan(from, to, &mut |key, row| {
            rows.insert(Key::from_slice(key), Bytes::copy_from_slice(row));
            Continue(())
        })?;
        for (key, row) in self.rows.range(from.clone()..to.clone()) {
            match row {
                Some(row) => rows.insert(key.clone(), row.clone()),
                None => rows.remove(key),
            };
        }
        Ok(rows)
    }

    /// The first `limit` keys of such a range.
    pub(crate) fn first_keys(
        &self,
        from: &Key,
        to: &Key,
        limit: usize,
    ) -> Result<Vec<Key>, ViewError> {
        let mut keys = Vec::new();
        self.view.scan(from, to, &mut |key, _| {
            if !self.rows.contains_key(key) {
                keys.push(Key::from_slice(key));
            }
            if keys.len() < limit { Continue(()) } else { Break(()) }
        })?;
        let written = self.rows.range(from.clone()..to.clone()).filter(|(_, row)| row.is_some());
        keys.extend(written.take(limit).map(|(key, _)| key.clone()));
        keys.sort_unstable();
        keys.truncate(limit);
        Ok(keys)
    }

    /// The names of the group's logs with these prefixes, and any others that the batch has used.
    pub(crate) fn names_around<'p>(
        &self,
        prefixes: impl Iterator<Item = &'p str>,
    ) -> Result<BTreeSet<LogName>, ViewError> {
        let mut names: BTreeSet<LogName> = self.loaded_logs().cloned().collect();
        for prefix in prefixes {
            for key in self.scan(&keys::log(prefix), &keys::after_logs(prefix))?.keys() {
                let name = keys::parse_log(key).ok().and_then(|name| LogName::new(name).ok());
                names
                    .insert(name.ok_or_else(|| ViewError::corrupt("the key of a log", "no name"))?);
            }
        }
        names.retain(|name| self.group.owns(name.as_str()));
        Ok(names)
    }

    /// The logs of a link, sorted by name. A schedule belongs to the links of its target.
    pub(crate) fn logs_of(&mut self, link: &LinkKey) -> Result<Vec<(LogName, LogMeta)>, ViewError> {
        let mut prefixes = Vec::new();
        for pattern in &link.patterns {
            let prefix = pattern.trim_end_matches('*').trim_end_matches(topic::SUFFIX);
            prefixes.extend([prefix.to_owned(), format!("{{{prefix}")]);
        }
        let mut names = self.names_around(prefixes.iter().map(String::as_str))?;
        let level = self.group.level;
        let mut logs = Vec::new();
        names.retain(|name| link.may_include(name.as_str(), level));
        for name in names {
            let Some(log) = self.log(name.as_str())?.cloned() else { continue };
            let is_copy = log.mirroring.copy.as_ref().is_some_and(|copy| copy.link == link.name);
            let target = schedule::target_of(name.as_str()).filter(|_| log.is_schedule());
            let mut belongs = false;
            for selected in [name.as_str()].into_iter().chain(target) {
                belongs |= link.covers(selected)
                    && !is_site_local(level, selected)
                    && (is_copy || link.reserves(selected) || self.is_partition(selected)?);
            }
            if belongs {
                logs.push((name, log));
            }
        }
        Ok(logs)
    }

    fn is_partition(&mut self, name: &str) -> Result<bool, ViewError> {
        let log = self.log(name)?.cloned();
        log.map_or(Ok(false), |log| attributes::is_partition(self, &log))
    }
}
