//! The records up to `--at` that were archived after the restored round.
//!
//! Batches have dates, but the changes of cursors have none, so those stay as in the round.

use std::collections::BTreeMap;

use futures::StreamExt;
use quorate_archive::{Error, Point, planted};
use quorate_proto::route::LOCK_PREFIX;

use super::{
    RestoreArgs,
    archived::{Archived, planned, round_of, span, take_cursors},
    names,
    parts::{self, Kind, Part},
    plan::Log,
};
use crate::groups;

impl Archived {
    /// Adds the records up to `exact_ms`, and clears that time if there are none.
    pub(super) async fn add_later_records(
        &mut self,
        args: &RestoreArgs,
        logs: &mut BTreeMap<String, Log>,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        if planted::is("cursors_from_later_round")
            && let Some(next) = self.after(self.point()).await?
        {
            take_cursors(&next, logs);
        }
        let Some(at_ms) = self.exact_ms.take() else { return Ok(()) };
        let later = self.rounds_until(at_ms).await?;
        let Some(last) = later.last() else { return Ok(()) };
        // A run that continues this one must not need a round that is written meanwhile.
        let until_ms = at_ms.min(last.header().cuts_requested_ms().saturating_sub(1));
        let mut extended = logs.clone();
        let mut omissions = Vec::new();
        for next in &later {
            if let Some(name) = self.add_batches(next, until_ms, args, &mut extended).await? {
                notes.push(format!(
                    "the restore ends with this round, because the cluster's clock was late: later \
                     records of {name} are dated before the round, so they may be from after --at"
                ));
                return Ok(());
            }
            omissions.extend(omitted(next, &extended));
        }
        omissions.sort();
        omissions.dedup();
        notes.extend(omissions);
        let end = |log: &Log| (log.info.incarnation, log.offsets.end);
        if logs.values().map(end).ne(extended.values().map(end)) {
            *logs = extended;
            self.exact_ms = Some(until_ms);
            self.points.extend(later.into_iter().map(|point| (round_of(&point), point)));
        }
        Ok(())
    }

    /// The rounds after the restored one, up to the first that was requested after `at_ms`. A round
    /// that was in progress at that time lacks what was appended since its request.
    async fn rounds_until(&self, at_ms: u64) -> Result<Vec<Point>, Error> {
        let mut rounds: Vec<Point> = Vec::new();
        loop {
            let last = rounds.last().unwrap_or(self.point());
            if last.header().cuts_requested_ms() > at_ms {
                return Ok(rounds);
            }
            let Some(next) = self.after(last).await? else { return Ok(rounds) };
            rounds.push(next);
        }
    }

    /// The next round, which may begin another chain.
    async fn after(&self, point: &Point) -> Result<Option<Point>, Error> {
        if let Some(next) = self.archive.next_point(point).await? {
            return Ok(Some(next));
        }
        let mut complete = self.chains.iter().filter(|chain| chain.last_round > 0);
        match complete.find(|chain| chain.number > point.header().chain) {
            Some(chain) => self.archive.point(chain.number, 1).await.map(Some),
            None => Ok(None),
        }
    }

    /// Adds the batches of the round `next` with timestamps up to `until_ms`. The parts of an atomic
    /// append have one timestamp, and may be in a log that this round has created.
    ///
    /// It stops at a log whose dates are too early to tell, and returns its name.
    async fn add_batches(
        &self,
        next: &Point,
        until_ms: u64,
        args: &RestoreArgs,
        logs: &mut BTreeMap<String, Log>,
    ) -> Result<Option<String>, Error> {
        let mut spans = Vec::new();
        for later in next.logs().filter(|log| args.takes(&log.info)) {
            let name = &later.info.name;
            let same = |log: &Log| log.info.incarnation == later.info.incarnation;
            // A restored log has its original's date of creation, so it may have come after `until_ms`.
            let is_successor = |log: &Log| !same(log) && later.info.lineage.is_empty();
            if logs.get(name).is_none_or(is_successor) && later.info.created_ms <= until_ms {
                let offsets = later.contiguous_from..later.contiguous_from;
                // The rows that the round has stored are those of its end.
                let lacks_rows = later.info.table.is_some();
                let empty = Log {
                    offsets,
                    cursors: Vec::new(),
                    parts: Vec::new(),
                    bytes: 0,
                    lacks_rows,
                    ..planned(next, later)
                };
                logs.insert(name.clone(), empty);
            }
            if let Some(log) = logs.get(name).filter(|log| same(log))
                && log.offsets.end < later.info.next_offset
            {
                spans.push(span(log, log.offsets.end..later.info.next_offset));
            }
        }
        let mut blocks = self.archive.batches(next, spans);
        while let Some(block) = blocks.next().await {
            let block = block?;
            let Some(log) = logs.get_mut(&*block.log) else { continue };
            let first = block.batches.iter().find(|batch| batch.first_offset >= log.offsets.end);
            if first.is_some_and(|batch| self.is_misdated(&log.info, batch.timestamp_ms)) {
                return Ok(Some(log.info.name.clone()));
            }
            for batch in block.batches {
                // After a later batch or a gap, none follows without a hole.
                if batch.timestamp_ms > until_ms || batch.first_offset > log.offsets.end {
                    break;
                }
                let end = batch.first_offset + u64::from(batch.count);
                let added = span(log, log.offsets.end..end);
                log.parts.push(Part::new(Kind::Records, round_of(next), added));
                parts::join(&mut log.parts);
                log.offsets.end = end;
                log.bytes += batch.batch.len() as u64;
                log.info.writer_epoch = log.info.writer_epoch.max(batch.writer_epoch);
            }
        }
        Ok(None)
    }

    /// Whether a batch that the restored round lacks is dated well before that round. Mirrors and restores
    /// bring old batches, so their dates prove nothing.
    fn is_misdated(&self, log: &quorate_proto::v1::LogInfo, date_ms: u64) -> bool {
        let header = self.point().header();
        let earlier = self.point().log(&log.name);
        let is_new = earlier.is_none_or(|earlier| earlier.info.incarnation != log.incarnation);
        let is_copied = !log.mirror.is_empty() || (is_new && !log.lineage.is_empty());
        !is_copied && date_ms.saturating_add(quorate_proto::time::WRONG_MS) < header.requested_ms
    }
}

/// Notes about the logs whose latest records the round `next` can't supply.
fn omitted(next: &Point, logs: &BTreeMap<String, Log>) -> Vec<String> {
    let mut notes = Vec::new();
    for missing in next.header().lacking() {
        let what = match &missing.unreadable_logs[..] {
            [] => format!("group {}, which was unavailable", missing.group),
            logs => format!("the damaged {}", groups::name_logs(logs)),
        };
        notes.push(format!("the archive may lack the last records before --at of {what}"));
    }
    let cut_short = logs.values().filter(|log| {
        let later = next.log(&log.info.name);
        let later = later.filter(|later| later.info.incarnation == log.info.incarnation);
        let is_idle_lock = log.info.name.starts_with(LOCK_PREFIX) && log.offsets.end == 0;
        later.map_or(!is_idle_lock, |later| later.contiguous_from > log.offsets.end)
    });
    let cut_short: Vec<&String> = cut_short.map(|log| &log.info.name).collect();
    if !cut_short.is_empty() {
        notes.push(format!(
            "the archive may lack the last records before --at of {}: the log was deleted, or they \
             were trimmed, before they were archived. Atomic appends that include them are restored \
             in part",
            names::some_of(&cut_short)
        ));
    }
    notes
}
