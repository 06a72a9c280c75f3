//! Which versions of each key remain. No I/O.
//!
//! Each log is applied in order, but the logs interleave freely, so a write can arrive before a version that it
//! replaces. Each key therefore remembers the offset below which it is replaced in each log. That offset is a maximum
//! over all writes, which doesn't depend on their order.
//!
//! After a restore or a promotion, a context that names an ancestor of a log counts up to the fork.
//! Past it, the same offsets belong to other records.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_proto::{
    lineage::Line,
    v1::{Ancestor, LogInfo},
};

use super::{
    context::{CONTEXT_HEADER, Context},
    seen::Sibling,
};
use crate::{
    errors::{Error, Result},
    stored::ReadRecord,
};

/// A saved view is this line, a [`Saved`], and the CRC32C of both.
const MAGIC: &[u8] = b"quorate view 1\n";

#[derive(Clone, Debug, PartialEq)]
pub(super) struct State {
    pub name: String,
    /// By site. A log is absent until it has been found.
    pub logs: BTreeMap<String, Progress>,
    /// The lanes are sorted by site and incarnation.
    keys: BTreeMap<Bytes, Vec<Lane>>,
    /// By site, for the logs that have forked.
    lineages: BTreeMap<String, Lineage>,
}

#[derive(Clone, PartialEq, Message)]
struct Lineage {
    #[prost(message, repeated, tag = "1")]
    ancestors: Vec<Ancestor>,
}

impl Lineage {
    fn fork_from(&self, incarnation: u64) -> Option<u64> {
        let ancestor = self.ancestors.iter().find(|ancestor| ancestor.incarnation == incarnation);
        ancestor.map(|ancestor| ancestor.next_offset)
    }
}

/// What a log is to the one that the view has followed under its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Continues,
    /// It has not followed the latest fork yet.
    Outdated,
    /// The view may include records that it lacks.
    LostRecords,
    Unrelated,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Progress {
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    #[prost(uint64, tag = "2")]
    pub next_offset: u64,
}

/// One key in one log. Contexts that name an unrelated incarnation get a lane of their own, and so replace nothing.
#[derive(Clone, PartialEq, Message)]
struct Lane {
    #[prost(string, tag = "1")]
    site: String,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    #[prost(uint64, tag = "3")]
    replaced_below: u64,
    /// Sorted by offset.
    #[prost(message, repeated, tag = "4")]
    versions: Vec<Version>,
}

#[derive(Clone, PartialEq, Message)]
struct Version {
    #[prost(uint64, tag = "1")]
    offset: u64,
    #[prost(uint64, tag = "2")]
    timestamp_ms: u64,
    #[prost(bytes = "bytes", optional, tag = "3")]
    value: Option<Bytes>,
    /// Empty unless it was a draft.
    #[prost(bytes = "vec", tag = "4")]
    draft_id: Vec<u8>,
}

#[derive(Message)]
struct Saved {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(btree_map = "string, message", tag = "2")]
    logs: BTreeMap<String, Progress>,
    #[prost(message, repeated, tag = "3")]
    keys: Vec<SavedKey>,
    #[prost(btree_map = "string, message", tag = "4")]
    lineages: BTreeMap<String, Lineage>,
}

#[derive(Message)]
struct SavedKey {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(message, repeated, tag = "2")]
    lanes: Vec<Lane>,
}

fn lane<'a>(lanes: &'a mut Vec<Lane>, site: &str, incarnation: u64) -> &'a mut Lane {
    let found = lanes.binary_search_by(|l| (&*l.site, l.incarnation).cmp(&(site, incarnation)));
    let at = found.unwrap_or_else(|at| {
        lanes.insert(at, Lane { site: site.to_owned(), incarnation, ..Lane::default() });
        at
    });
    &mut lanes[at]
}

impl Lane {
    fn replace_below(&mut self, offset: u64) {
        self.replaced_below = self.replaced_below.max(offset);
        let replaced = self.versions.partition_point(|v| v.offset < self.replaced_below);
        self.versions.drain(..replaced);
    }
}

impl State {
    pub fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            logs: BTreeMap::new(),
            keys: BTreeMap::new(),
            lineages: BTreeMap::new(),
        }
    }

    /// Records that a site's log exists.
    pub fn found(&mut self, site: &str, incarnation: u64) {
        self.logs.entry(site.to_owned()).or_insert(Progress { incarnation, next_offset: 0 });
    }

    /// Makes `log` the site's log if it continues the known one, and otherwise changes nothing.
    pub fn adopt(&mut self, site: &str, log: &LogInfo) -> Relation {
        self.found(site, log.incarnation);
        let known = self.logs[site];
        let before = self.lineages.get(site).cloned().unwrap_or_default();
        let lineage = Lineage { ancestors: log.lineage.clone() };
        if known.incarnation != log.incarnation {
            let line = Line { incarnation: known.incarnation, ancestors: &before.ancestors };
            if line.agrees_until(log.line()).is_none() {
                return Relation::Unrelated;
            }
            if before.ancestors.last().is_some_and(|last| last.fork_number > log.fork_number()) {
                return Relation::Outdated;
            }
            if lineage.fork_from(known.incarnation).is_none_or(|fork| fork < known.next_offset) {
                return Relation::LostRecords;
            }
        }
        if lineage != before && !lineage.ancestors.is_empty() {
            self.logs.insert(site.to_owned(), Progress { incarnation: log.incarnation, ..known });
            self.join_lanes(site, log.incarnation, &lineage);
            self.lineages.insert(site.to_owned(), lineage);
        }
        Relation::Continues
    }

    /// Moves what is known about the ancestors of a log into its own lanes.
    fn join_lanes(&mut self, site: &str, incarnation: u64, lineage: &Lineage) {
        for lanes in self.keys.values_mut() {
            for ancestor in &lineage.ancestors {
                let is_its = |l: &Lane| l.site == site && l.incarnation == ancestor.incarnation;
                let Some(at) = lanes.iter().position(is_its) else { continue };
                let old = lanes.remove(at);
                let own = lane(lanes, site, incarnation);
                // Only the lane of the followed incarnation has versions, so they stay sorted.
                own.versions.extend(old.versions);
                own.replace_below(old.replaced_below.min(ancestor.next_offset));
            }
        }
    }

    /// Applies the next record of a site's log.
    pub fn apply(&mut self, site: &str, read: &ReadRecord, deleted: bool) {
        let ReadRecord { offset, timestamp_ms, ref record } = *read;
        let log = self.logs.get_mut(site).expect("a log is found before its records arrive");
        assert_eq!(offset, log.next_offset, "each log is applied in order and without gaps");
        log.next_offset += 1;
        let log = *log;
        let Some(key) = &record.key else { return };
        let header = record.headers.iter().find(|(name, _)| name == CONTEXT_HEADER);
        let context = header.and_then(|(_, text)| Context::parse(text)).unwrap_or_default();
        // Keys and values are copied, because a slice would keep its whole batch in memory.
        let lanes = self.keys.entry(Bytes::copy_from_slice(key)).or_default();
        for (other, &(incarnation, last)) in &context.seen {
            // No writer can have seen its own write, or a later one of the same log.
            let limit = if other == site { offset } else { u64::MAX };
            let below = last.saturating_add(1).min(limit);
            match self.lineages.get(other).and_then(|lineage| lineage.fork_from(incarnation)) {
                Some(fork) => {
                    lane(lanes, other, self.logs[other].incarnation).replace_below(below.min(fork))
                }
                None => lane(lanes, other, incarnation).replace_below(below),
            }
        }
        let own = lane(lanes, site, log.incarnation);
        if let Some(revised) = context.after {
            own.versions.retain(|version| version.draft_id != revised.0);
        }
        if offset >= own.replaced_below {
            let value = (!deleted).then(|| Bytes::copy_from_slice(&record.value));
            let draft_id = context.id.map(|id| id.0.to_vec()).unwrap_or_default();
            own.versions.push(Version { offset, timestamp_ms, value, draft_id });
        }
    }

    /// The versions of a key, oldest first, and the context of a write that replaces them.
    pub fn get(&self, key: &[u8]) -> (Vec<Sibling>, Context) {
        let (mut siblings, mut context) = (Vec::new(), Context::default());
        for Lane { site, incarnation, replaced_below, versions } in
            self.keys.get(key).into_iter().flatten()
        {
            if self.logs.get(site).is_none_or(|log| log.incarnation != *incarnation) {
                continue;
            }
            let last = versions.last().map(|v| v.offset).or(replaced_below.checked_sub(1));
            context.seen.extend(last.map(|last| (site.clone(), (*incarnation, last))));
            siblings.extend(versions.iter().map(|version| Sibling {
                site: site.clone(),
                offset: version.offset,
                timestamp_ms: version.timestamp_ms,
                value: version.value.clone(),
            }));
        }
        // The sort is stable, so site and offset break ties.
        siblings.sort_by_key(|sibling| sibling.timestamp_ms);
        (siblings, context)
    }

    /// The keys of which some version is not a deletion.
    pub fn keys(&self) -> Vec<Bytes> {
        let has_value = |lane: &Lane| lane.versions.iter().any(|version| version.value.is_some());
        let present = self.keys.iter().filter(|(_, lanes)| lanes.iter().any(has_value));
        present.map(|(key, _)| key.clone()).collect()
    }

    pub fn save(self) -> Bytes {
        let keys = self.keys.into_iter().map(|(key, lanes)| SavedKey { key, lanes }).collect();
        let mut bytes = MAGIC.to_vec();
        let saved = Saved { name: self.name, logs: self.logs, keys, lineages: self.lineages };
        saved.encode(&mut bytes).expect("a vector grows as needed");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes.into()
    }

    pub fn resume(bytes: &[u8]) -> Result<Self> {
        let intact = bytes.split_last_chunk::<4>().and_then(|(content, crc)| {
            content.strip_prefix(MAGIC).filter(|_| crc32c::crc32c(content).to_le_bytes() == *crc)
        });
        let saved = intact.and_then(|content| Saved::decode(content).ok()).ok_or_else(|| {
            Error::invalid(
                "the saved view is damaged or has an unknown format; open the view without it",
            )
        })?;
        let keys = saved.keys.into_iter().map(|saved| (saved.key, saved.lanes)).collect();
        Ok(Self { name: saved.name, logs: saved.logs, keys, lineages: saved.lineages })
    }
}
