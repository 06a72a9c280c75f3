//! Up to where two sites have the same records: by their lineages, and checked by their batches.

use std::{collections::BTreeMap, ops::Range};

use futures::future::{try_join, try_join_all};
use quorate_client::{
    LogInfo,
    copy::{Fork, LogProbe, Open, ProbedLog},
};
use quorate_proto::v1::StoredBatch;

use crate::{Result, site::Site};

/// Compares two plain batches, except for their sent sizes: a copy that an older release has handled lacks them.
pub(crate) fn is_same_batch(one: &StoredBatch, other: &StoredBatch) -> bool {
    *one == StoredBatch { sent_bytes: one.sent_bytes, ..other.clone() }
}

pub(crate) type Logs = BTreeMap<String, LogInfo>;

impl Site {
    /// Returns the answers in the same order.
    pub async fn probe(
        &self,
        patterns: &[String],
        probes: Vec<LogProbe>,
    ) -> Result<Vec<ProbedLog>> {
        let mut answers = vec![ProbedLog::default(); probes.len()];
        let mut places = BTreeMap::<u32, Vec<usize>>::new();
        for (place, probe) in probes.iter().enumerate() {
            places.entry(self.layout.group_of(&probe.name)).or_default().push(place);
        }
        let mut calls = Vec::new();
        for (group, places) in &places {
            let own = places.iter().map(|place| probes[*place].clone()).collect();
            calls.push(self.probe_group(*group, patterns, own));
        }
        let groups = try_join_all(calls).await?;
        for (places, own) in places.values().zip(groups) {
            places.iter().zip(own).for_each(|(place, answer)| answers[*place] = answer);
        }
        Ok(answers)
    }

    async fn probe_group(
        &self,
        group: u32,
        patterns: &[String],
        probes: Vec<LogProbe>,
    ) -> Result<Vec<ProbedLog>> {
        let open = Open { group, patterns: patterns.to_vec(), ..Open::default() };
        let mut export = self.client.export(open, Vec::new()).await?;
        if export.opened().groups > self.groups {
            return Err(crate::Error::Split);
        }
        Ok(export.probe(&probes).await?)
    }
}

/// Where `new` leaves `old` according to their lineages. An export cuts `old` there.
pub(crate) fn fork_between(old: &LogInfo, new: &LogInfo) -> Option<Fork> {
    let is_related = old.incarnation == new.incarnation || old.created_ms == new.created_ms;
    Some(Fork {
        log: old.name.clone(),
        incarnation: old.incarnation,
        next_offset: new.line().agrees_until(old.line()).filter(|_| is_related)?,
        promoted_incarnation: new.incarnation,
    })
}

/// The logs of a link at a site that gives way, and at the one that writes.
pub(crate) struct Comparison<'a> {
    pub old: &'a Site,
    pub new: &'a Site,
    pub old_logs: Logs,
    pub new_logs: Logs,
}

/// A binary search for the first batch that differs. Batches have their times, so no later one is
/// equal again.
struct Search {
    /// Its place among the forks.
    fork: usize,
    /// The offsets that both sites have, and that may be equal or not.
    undecided: Range<u64>,
    /// The result unless a later batch is found to be equal.
    agreed: u64,
}

impl Comparison<'_> {
    /// Lowers the forks below which the sites differ, because one has gone back in time. Returns those.
    /// Records that can't be compared count as equal, unless their log `is_suspect`.
    pub async fn lower(
        &self,
        forks: &mut [Fork],
        is_suspect: impl Fn(&Fork) -> bool,
    ) -> Result<Vec<Fork>> {
        let mut searches = Vec::new();
        for (place, fork) in forks.iter().enumerate() {
            searches.extend(self.begin(place, fork, is_suspect(fork)));
        }
        let patterns = &self.old.rows[0].patterns;
        let mut is_first = true;
        let mut lowered = Vec::new();
        loop {
            for search in searches.iter().filter(|search| search.undecided.is_empty()) {
                let fork = &mut forks[search.fork];
                if search.agreed < fork.next_offset.min(self.old_logs[&fork.log].next_offset) {
                    fork.next_offset = search.agreed;
                    lowered.push(fork.clone());
                }
            }
            searches.retain(|search| !search.undecided.is_empty());
            if searches.is_empty() {
                return Ok(lowered);
            }
            // The last batches are nearly always equal, and then one round is enough.
            let offset = |search: &Search| {
                let Range { start, end } = search.undecided;
                if is_first { end - 1 } else { start.midpoint(end) }
            };
            let probe = |search: &Search| LogProbe {
                name: forks[search.fork].log.clone(),
                offset: Some(offset(search)),
                keys_from: None,
            };
            let probes: Vec<_> = searches.iter().map(probe).collect();
            let (at_old, at_new) = try_join(
                self.old.probe(patterns, probes.clone()),
                self.new.probe(patterns, probes),
            )
            .await?;
            for (search, (old, new)) in searches.iter_mut().zip(at_old.into_iter().zip(at_new)) {
                let equal_to = match old.batch.zip(new.batch) {
                    Some((old, new)) => {
                        is_same_batch(&old, &new).then_some(old.first_offset + u64::from(old.count))
                    }
                    None => (is_first && !is_suspect(&forks[search.fork]))
                        .then_some(search.undecided.end),
                };
                match equal_to {
                    Some(end) => {
                        search.agreed = end;
                        search.undecided.start = end;
                    }
                    None => search.undecided.end = offset(search),
                }
            }
            is_first = false;
        }
    }

    /// `None`: there is nothing to compare.
    fn begin(&self, place: usize, fork: &Fork, is_suspect: bool) -> Option<Search> {
        let old = self.old_logs.get(&fork.log).filter(|log| log.incarnation == fork.incarnation)?;
        let new = self
            .new_logs
            .get(&fork.log)
            .filter(|log| log.incarnation == fork.promoted_incarnation)?;
        if (old.next_offset, old.last_timestamp_ms) == (new.next_offset, new.last_timestamp_ms) {
            return None;
        }
        let end = fork.next_offset.min(old.next_offset).min(new.next_offset);
        let undecided = old.start_offset.max(new.start_offset)..end;
        let agreed = match old.table {
            _ if undecided.is_empty() && !is_suspect && old.created_ms == new.created_ms => end,
            // The rows of trimmed records may differ too.
            Some(_) => 0,
            None => old.start_offset.min(end),
        };
        Some(Search { fork: place, undecided, agreed })
    }
}
