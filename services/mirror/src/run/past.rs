//! What a run checks before it lets the source change a copy.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use quorate_client::{
    ErrorKind, LogInfo,
    copy::{Change, ChangeLinkResponse, HistoryPoint, KnownLog, LogProbe, Open},
};
use tokio::{sync::Mutex, time::Instant};

use super::Run;
use crate::{Error, Result, packer::common_end};

/// How long a group that doesn't answer delays the others. Its own lane checks it in any case.
const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Past {
    /// The target can cut and refill its copies, and can record that they have diverged.
    pub follows_forks: bool,
    /// For each group of the source, the latest point from which the target may have changes.
    points: Mutex<BTreeMap<u32, HistoryPoint>>,
    /// When the last check of all groups began.
    checked: Mutex<Option<Instant>>,
}

impl Past {
    /// From the target's answers to `StartRun`.
    pub fn new(answers: &[ChangeLinkResponse]) -> Self {
        let mut points: Vec<_> = answers.iter().flat_map(|answer| &answer.history).collect();
        points.sort_by_key(|point| point.log_index);
        let mut latest = BTreeMap::new();
        latest.extend(points.into_iter().map(|point| (point.group, *point)));
        Self {
            follows_forks: answers.iter().all(|answer| answer.follows_forks),
            points: Mutex::new(latest),
            checked: Mutex::new(None),
        }
    }

    pub async fn point(&self, group: u32) -> Option<HistoryPoint> {
        self.points.lock().await.get(&group).copied()
    }

    pub async fn advance(&self, point: HistoryPoint) {
        self.points.lock().await.insert(point.group, point);
    }
}

impl Run<'_> {
    /// Fails if any group of the source has gone back in time. A group that has lost nothing can't
    /// tell, and its applications may act on the wrong past. Lanes that open together share a check.
    pub(super) async fn check_past(&self, patterns: &[String]) -> Result<()> {
        let asked = Instant::now();
        let mut checked = self.past.checked.lock().await;
        if self.source.groups == 1 || *checked >= Some(asked) {
            return Ok(());
        }
        let began = Instant::now();
        let client = self.source.client.with_timeout(CHECK_TIMEOUT);
        let mut exports = Vec::new();
        for group in 0..self.source.groups {
            let history = self.past.point(group).await;
            if history.is_some() && !self.source.missing_groups.contains(&group) {
                let open = Open { group, patterns: patterns.to_vec(), history, ..Open::default() };
                exports.push(client.export(open, Vec::new()));
            }
        }
        let mut errors = join_all(exports).await.into_iter().filter_map(Result::err);
        if let Some(error) = errors.find(|error| error.kind() == ErrorKind::BadPosition) {
            return Err(error.into());
        }
        *checked = Some(began);
        Ok(())
    }

    /// Stops the link at the target, so that it stays stopped whatever the source does next.
    pub(super) async fn record_divergence(&self) -> Result<()> {
        let mut calls = Vec::new();
        for ours in self.runs.values() {
            let change = Change::Diverged(ours.run);
            calls.push(self.target.client.change_link(ours.group, &self.key, change));
        }
        join_all(calls)
            .await
            .into_iter()
            .try_for_each(|answer| answer.map(drop).map_err(Error::from))
    }

    /// Adds what lets an export send only some rows of a table: how far an earlier copy has got, or
    /// the keys that were written past a fork. `known` is sorted, and `originals` are the source's.
    pub(super) async fn describe_tables(
        &self,
        known: &mut [KnownLog],
        originals: &[LogInfo],
    ) -> Result<()> {
        let mut probes = Vec::new();
        let mut tables = Vec::new();
        for original in originals {
            let group = self.target.layout.group_of(&original.name);
            if self.past.follows_forks
                && original.table.is_some()
                && !self.target.missing_groups.contains(&group)
                && let Ok(place) = known.binary_search_by(|log| log.name.cmp(&original.name))
            {
                let copy = &known[place];
                let keys_from = common_end(copy, original).filter(|end| *end < copy.next_offset);
                if copy.lacks_rows || keys_from.is_some() {
                    probes.push(LogProbe { name: copy.name.clone(), offset: None, keys_from });
                    tables.push((place, original));
                }
            }
        }
        let answers = self.target.probe(&self.patterns, probes).await?;
        for ((place, original), answer) in tables.into_iter().zip(answers) {
            // Under another policy, the copy may lack the rows of other keys too.
            let cleanup = |log: &LogInfo| Some(log.table?.limits?.cleanup);
            let is_alike = answer.info.as_ref().and_then(cleanup) == cleanup(original);
            known[place].keys = answer.keys.filter(|_| is_alike);
            known[place].rows_copied = answer.rows_copied;
        }
        Ok(())
    }
}
