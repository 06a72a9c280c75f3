//! The logs of one round of an archive, and the records that `--exact` and `--all-history` add.

use std::{collections::BTreeMap, ops::Range};

use futures::StreamExt;
use quorate_archive::{Archive, Chain, Error, Point, Span, planted};
use quorate_kit::exit::Failure;

use super::{
    RestoreArgs,
    label::Label,
    names,
    plan::{self, Log},
    point::{self, explained},
};
use crate::{
    groups,
    store_args::{failure, printable},
};

/// A chain and one of its rounds. Later ones have later records.
pub(super) type Round = (u64, u64);

pub(super) struct Archived {
    pub archive: Archive,
    chains: Vec<Chain>,
    /// The round that is restored.
    pub round: Round,
    /// That round, and the others that records are read from.
    pub points: BTreeMap<Round, Point>,
    /// The next round's batches up to this time are included.
    pub exact_ms: Option<u64>,
    /// `--at`, unless an earlier run has chosen the round.
    pub at_ms: Option<u64>,
}

fn round_of(point: &Point) -> Round {
    (point.header().chain, point.header().round)
}

pub(super) fn span(log: &Log, offsets: Range<u64>) -> Span {
    let (from_offset, to_offset) = (offsets.start, offsets.end);
    Span { log: log.info.name.clone(), incarnation: log.info.incarnation, from_offset, to_offset }
}

impl Archived {
    /// Loads the round that `args` ask for, or that an `earlier` run has begun to restore.
    pub async fn open(
        archive: Archive,
        args: &RestoreArgs,
        earlier: Option<&Label>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Failure> {
        let chains = archive.chains().await.map_err(failure)?;
        let at_ms = args.at_ms().filter(|_| earlier.is_none());
        let (point, exact_ms) = match earlier {
            None => (point::at(&archive, &chains, at_ms).await?, at_ms.filter(|_| args.exact)),
            Some(label) => match archive.point(label.chain, label.round).await {
                Err(gone @ Error::NoSuchRound { .. }) => {
                    return Err(plan::cannot_continue(failure(gone)));
                }
                loaded => {
                    (explained(&archive, loaded).await?, Some(label.exact_ms).filter(|ms| *ms > 0))
                }
            },
        };
        if let Some(time) = args.at.as_ref().and_then(|at| at.moment.interpreted_as.as_ref()) {
            notes.push(format!("--at is taken as {time}"));
        }
        for missing in point.header().lacking() {
            notes.push(format!("in this round of the archive, {}", groups::describe(missing)));
        }
        let round = round_of(&point);
        let this =
            Self { archive, chains, round, points: [(round, point)].into(), exact_ms, at_ms };
        if let Some(damage) = this.chain().and_then(|chain| chain.damaged.as_ref()) {
            let damage = printable(damage);
            notes.push(format!("this chain has damage, which may stop the restore: {damage}"));
        }
        Ok(this)
    }

    pub fn point(&self) -> &Point {
        &self.points[&self.round]
    }

    fn chain(&self) -> Option<&Chain> {
        self.chains.iter().find(|chain| chain.number == self.round.0)
    }

    /// Whether the archive has nothing more current.
    pub fn is_newest(&self) -> bool {
        let completed_ms = self.point().header().completed_ms;
        self.chain().is_some_and(|chain| chain.last_round <= self.round.1)
            && self.chains.iter().all(|chain| chain.last_ms <= completed_ms)
    }

    /// Everything that was acknowledged before this time is in the round.
    pub fn complete_until_ms(&self) -> u64 {
        let idle = self.chain().filter(|chain| chain.last_round == self.round.1);
        self.point().header().requested_ms.max(idle.map_or(0, |chain| chain.current_ms))
    }

    /// The logs that `args` select, by name.
    pub async fn logs(
        &mut self,
        args: &RestoreArgs,
        notes: &mut Vec<String>,
    ) -> Result<BTreeMap<String, Log>, Failure> {
        let point = self.point();
        let selected = point.logs().filter(|log| args.takes(&log.info));
        let mut logs: BTreeMap<String, Log> =
            selected.map(|log| (log.info.name.clone(), planned(point, log))).collect();
        for gap in point.gaps() {
            let log = logs.get_mut(&gap.log).filter(|log| log.info.incarnation == gap.incarnation);
            if let Some(log) = log {
                log.gaps.push(gap.from_offset..gap.to_offset);
            }
        }
        let planted = planted::is("cursors_from_later_round");
        if self.exact_ms.is_none() && !planted {
            return Ok(logs);
        }
        let Some(next) = explained(&self.archive, self.archive.next_point(point).await).await?
        else {
            // A run that continues this one must not add a round that is written meanwhile.
            self.exact_ms = None;
            return Ok(logs);
        };
        if planted {
            take_cursors(&next, &mut logs);
        }
        if let Some(until_ms) = self.exact_ms {
            for missing in next.header().lacking() {
                let group = missing.group;
                notes.push(format!("--exact adds nothing to group {group}, which was unavailable"));
            }
            self.add_batches(&next, until_ms, args, &mut logs).await?;
            let cut_short = logs.values().filter(|log| {
                let later = next.log(&log.info.name);
                let later = later.filter(|later| later.info.incarnation == log.info.incarnation);
                later.is_none_or(|later| later.contiguous_from > log.offsets.end)
            });
            let cut_short: Vec<&String> = cut_short.map(|log| &log.info.name).collect();
            if !cut_short.is_empty() {
                notes.push(format!(
                    "--exact adds nothing to {}: the log was deleted, or its next records were trimmed, \
                     before they were archived. Atomic appends after the round may be restored in part",
                    names::some_of(&cut_short)
                ));
            }
            self.points.insert(round_of(&next), next);
        }
        Ok(logs)
    }

    /// Adds the batches of the round `next` with timestamps up to `until_ms`. The parts of an atomic
    /// append have one timestamp, and may be in a log that this round has created.
    async fn add_batches(
        &self,
        next: &Point,
        until_ms: u64,
        args: &RestoreArgs,
        logs: &mut BTreeMap<String, Log>,
    ) -> Result<(), Failure> {
        let mut spans = Vec::new();
        for later in next.logs().filter(|log| args.takes(&log.info)) {
            let name = &later.info.name;
            let same = |log: &Log| log.info.incarnation == later.info.incarnation;
            if !logs.get(name).is_some_and(same) && later.info.created_ms <= until_ms {
                let offsets = later.contiguous_from..later.contiguous_from;
                let (cursors, spans) = (Vec::new(), BTreeMap::new());
                // The rows that the round has stored are those of its end.
                let lacks_rows = later.info.table.is_some();
                let empty =
                    Log { offsets, cursors, spans, bytes: 0, lacks_rows, ..planned(next, later) };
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
            let block = explained(&self.archive, block).await?;
            let Some(log) = logs.get_mut(&*block.log) else { continue };
            for batch in block.batches {
                // After a later batch or a gap, none follows without a hole.
                if batch.timestamp_ms > until_ms || batch.first_offset > log.offsets.end {
                    break;
                }
                let end = batch.first_offset + u64::from(batch.count);
                log.spans.entry(round_of(next)).or_insert(log.offsets.end..end).end = end;
                log.offsets.end = end;
                log.bytes += batch.batch.len() as u64;
                log.info.writer_epoch = log.info.writer_epoch.max(batch.writer_epoch);
            }
        }
        Ok(())
    }

    /// Moves the start of each log back as far as this chain, and then older ones, have every record.
    pub async fn add_history(
        &mut self,
        logs: &mut [Log],
        notes: &mut Vec<String>,
    ) -> Result<(), Failure> {
        self.add_older(self.point(), logs).await?;
        let older = self.chains.iter().rev().filter(|chain| chain.number < self.round.0);
        for chain in older.filter(|chain| chain.last_round > 0) {
            if logs.iter().all(|log| log.offsets.start == 0) {
                break;
            }
            if chain.damaged.is_some() {
                notes.push(format!("chain {} has damage, and supplies no records", chain.number));
                continue;
            }
            let point = self.archive.point(chain.number, chain.last_round).await;
            let point = explained(&self.archive, point).await?;
            if self.add_older(&point, logs).await? {
                self.points.insert(round_of(&point), point);
            }
        }
        let revived = logs.iter().filter(|log| log.offsets.start < log.trimmed_on_request);
        let revived: Vec<&String> = revived.map(|log| &log.name).collect();
        if !revived.is_empty() {
            let names = names::some_of(&revived);
            notes
                .push(format!("this brings back records that were trimmed on request, in {names}"));
        }
        Ok(())
    }

    /// Adds the records that `point` has right before each log's start. Returns whether there were any.
    async fn add_older(&self, point: &Point, logs: &mut [Log]) -> Result<bool, Failure> {
        let mut added: BTreeMap<String, (&mut Log, Range<u64>)> = BTreeMap::new();
        for log in logs {
            let Some(older) = point.log(&log.info.name) else { continue };
            let offsets = older.contiguous_from..log.offsets.start;
            let adjacent = !offsets.is_empty() && offsets.end <= older.info.next_offset;
            if adjacent && older.info.incarnation == log.info.incarnation {
                log.spans.entry(round_of(point)).or_insert(offsets.clone()).start = offsets.start;
                log.offsets.start = offsets.start;
                added.insert(log.info.name.clone(), (log, offsets));
            }
        }
        let spans = added.values().map(|(log, offsets)| span(log, offsets.clone())).collect();
        let mut periods = self.archive.blocks(point, spans);
        while let Some(blocks) = periods.next().await {
            for located in explained(&self.archive, blocks).await? {
                let Some((log, offsets)) = added.get_mut(&*located.log) else { continue };
                let block = located.block;
                let (first, next) = (block.first_offset, block.next_offset);
                let inside = next.min(offsets.end).saturating_sub(first.max(offsets.start));
                log.bytes +=
                    u64::from(block.raw_bytes) * inside / next.saturating_sub(first).max(1);
            }
        }
        Ok(!added.is_empty())
    }

    /// Where the partitions may be that this round doesn't supply. `topic` is the original name.
    pub async fn whereabouts(&self, topic: &str, missing: &[u32]) -> String {
        point::whereabouts(&self.archive, &self.chains, self.point(), topic, missing).await
    }

    /// The failure for a pattern that matches no log.
    pub async fn missing(&self, pattern: &str) -> Failure {
        point::missing(&self.archive, &self.chains, self.point(), pattern).await
    }
}

/// A copy of `log` as it is at `point`.
fn planned(point: &Point, log: &quorate_archive::Log) -> Log {
    let position = point.header().positions.get(log.info.group as usize);
    Log {
        owner: log.owner.clone(),
        next_claim: log.next_claim,
        epoch_floor: position.map_or(0, |position| position.epoch_floor),
        trimmed_on_request: log.trimmed_on_request,
        lacks_rows: log.lacks_rows(),
        cursors: log.cursors.values().cloned().collect(),
        spans: [(round_of(point), log.info.start_offset..log.info.next_offset)].into(),
        ..Log::new(log.info.clone())
    }
}

/// The planted fault: cursors have passed records whose results are not restored.
fn take_cursors(later: &Point, logs: &mut BTreeMap<String, Log>) {
    for (name, log) in logs {
        let Some(later) = later.log(name) else { continue };
        log.cursors = later.cursors.values().cloned().collect();
        for cursor in &mut log.cursors {
            cursor.offset = cursor.offset.min(log.offsets.end);
            cursor.delivered.retain(|span| span.to_offset <= log.offsets.end);
        }
    }
}
