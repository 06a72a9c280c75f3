//! The logs of one round of an archive, and the records that `--exact` adds.

use std::{collections::BTreeMap, ops::Range};

use futures::StreamExt;
use quorate_archive::{Archive, Chain, Damage, Error, Point, Salvaged, Span, planted};
use quorate_kit::exit::Failure;
use quorate_proto::route::LOCK_PREFIX;

use super::{
    RestoreArgs,
    label::Label,
    names,
    parts::{self, Kind, Part},
    plan::{self, Log, Stage},
    point::{self, explained},
    target::Target,
};
use crate::{
    groups,
    store_args::{failure, printable},
};

/// A chain and one of its rounds. Later ones have later records.
pub(super) type Round = (u64, u64);

pub(super) struct Archived {
    pub archive: Archive,
    pub chains: Vec<Chain>,
    /// The round that is restored.
    pub round: Round,
    /// That round, and the others that records are read from.
    pub points: BTreeMap<Round, Point>,
    /// The next round's batches up to this time are included.
    pub exact_ms: Option<u64>,
    /// `--at`, unless an earlier run has chosen the round.
    pub at_ms: Option<u64>,
    /// The rounds whose changes `round` lacks, because they have no intact copy.
    pub lost_rounds: Vec<Damage>,
    /// The same for the other `points`.
    pub lost_elsewhere: Vec<Damage>,
    /// The damaged data objects that a check has found.
    pub damage: Vec<Damage>,
}

pub(super) fn round_of(point: &Point) -> Round {
    (point.header().chain, point.header().round)
}

/// The parts that supply a table's rows below an offset.
pub(super) fn row_parts(round: Round, table: &quorate_archive::Log, to_offset: u64) -> Vec<Part> {
    let [stored, records] = table.row_spans(to_offset);
    let mut parts = vec![
        Part::new(Kind::StoredRows, round, stored),
        Part::new(Kind::RowRecords, round, records),
    ];
    parts::join(&mut parts);
    parts
}

fn span(log: &Log, offsets: Range<u64>) -> Span {
    let (from_offset, to_offset) = (offsets.start, offsets.end);
    Span { log: log.info.name.clone(), incarnation: log.info.incarnation, from_offset, to_offset }
}

impl Archived {
    /// Loads the round that `args` ask for, or that an `earlier` run has begun to restore.
    pub async fn open(
        archive: Archive,
        args: &RestoreArgs,
        target: &Target,
        earlier: Option<&Label>,
        notes: &mut Vec<String>,
    ) -> Result<Self, Failure> {
        let chains = archive.chains().await.map_err(failure)?;
        let at_ms = args.at_ms().filter(|_| earlier.is_none());
        let exact_ms = match earlier {
            None => at_ms.filter(|_| args.exact),
            Some(label) => Some(label.exact_ms).filter(|ms| *ms > 0),
        };
        let Salvaged { point, lost: lost_rounds } = match (earlier, args.round) {
            (None, None) => match args.group.zip(target.emptied_in_term) {
                Some((group, term)) if at_ms.is_none() => {
                    point::before_restore(&archive, group, term).await?
                }
                _ => point::at(&archive, &chains, at_ms).await?,
            },
            (None, Some(number)) => point::numbered(&archive, &chains, number).await?,
            (Some(label), _) => match archive.salvage(label.chain, label.round).await {
                Err(gone @ Error::NoSuchRound { .. }) => {
                    return Err(plan::cannot_continue(failure(gone)));
                }
                loaded => explained(&archive, loaded).await?,
            },
        };
        notes.extend(lost_rounds.iter().map(describe_lost));
        if archive.manifest().id.is_empty() {
            notes.push("archive.json is damaged or missing, which affects no record".to_owned());
        }
        if let Some(time) = args.at.as_ref().and_then(|at| at.moment.interpreted_as.as_ref()) {
            notes.push(format!("--at is taken as {time}"));
        }
        for missing in point.header().lacking() {
            notes.push(format!("in this round of the archive, {}", groups::describe(missing)));
        }
        let round = round_of(&point);
        let points = [(round, point)].into();
        Ok(Self {
            archive,
            chains,
            round,
            points,
            exact_ms,
            at_ms,
            lost_rounds,
            lost_elsewhere: Vec::new(),
            damage: Vec::new(),
        })
    }

    /// Whether one of the loaded chains is known to have damage.
    pub fn is_suspect(&self) -> bool {
        let is_loaded = |chain: &Chain| self.points.keys().any(|round| round.0 == chain.number);
        !self.lost_rounds.is_empty()
            || !self.lost_elsewhere.is_empty()
            || self.chains.iter().any(|chain| chain.damaged.is_some() && is_loaded(chain))
    }

    pub fn point(&self) -> &Point {
        &self.points[&self.round]
    }

    fn chain(&self) -> Option<&Chain> {
        self.chains.iter().find(|chain| chain.number == self.round.0)
    }

    /// Whether the archive has nothing more current.
    pub fn is_newest(&self) -> bool {
        let newest = self.chains.iter().rfind(|chain| chain.last_round > 0);
        newest.is_some_and(|chain| (chain.number, chain.last_round) <= self.round)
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
        let known_notes = notes.len();
        let mut logs = self.logs_of_round(args);
        match self.add_next_round(args, &mut logs, notes).await {
            Ok(()) => Ok(logs),
            // The times of lost batches are unknown, so only the round's end is a consistent point.
            // A run that continues another has no `at_ms`, and may have written past that point.
            Err(Error::Damaged(damage)) if args.skip_damaged && self.at_ms.is_some() => {
                self.exact_ms = None;
                notes.truncate(known_notes);
                notes.push(printable(&format!(
                    "--exact adds nothing, because {} of the next round is damaged ({}). A later \
                     --at restores that round's intact records",
                    damage.object, damage.problem
                )));
                Ok(self.logs_of_round(args))
            }
            Err(error) => explained(&self.archive, Err(error)).await.map_err(|failure| {
                failure.advise("without --exact, the restore doesn't need this round")
            }),
        }
    }

    fn logs_of_round(&self, args: &RestoreArgs) -> BTreeMap<String, Log> {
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
        logs
    }

    /// Adds what `--exact` takes from the next round.
    async fn add_next_round(
        &mut self,
        args: &RestoreArgs,
        logs: &mut BTreeMap<String, Log>,
        notes: &mut Vec<String>,
    ) -> Result<(), Error> {
        let planted = planted::is("cursors_from_later_round");
        if self.exact_ms.is_none() && !planted {
            return Ok(());
        }
        let Some(next) = self.archive.next_point(self.point()).await? else {
            // A run that continues this one must not add a round that is written meanwhile.
            self.exact_ms = None;
            return Ok(());
        };
        if planted {
            take_cursors(&next, logs);
        }
        if let Some(until_ms) = self.exact_ms {
            for missing in next.header().lacking() {
                let group = missing.group;
                let what = match &missing.unreadable_logs[..] {
                    [] => format!("group {group}, which was unavailable"),
                    logs => format!("the damaged {}", groups::name_logs(logs)),
                };
                notes.push(format!("--exact adds nothing to {what}"));
            }
            let mut extended = logs.clone();
            if let Some(name) = self.add_batches(&next, until_ms, args, &mut extended).await? {
                notes.push(format!(
                    "--exact adds nothing, because the cluster's clock was late: records of {name} \
                     from after this round are dated before it, so they may be from after --at"
                ));
                self.exact_ms = None;
                return Ok(());
            }
            *logs = extended;
            let cut_short = logs.values().filter(|log| {
                let later = next.log(&log.info.name);
                let later = later.filter(|later| later.info.incarnation == log.info.incarnation);
                let is_idle_lock = log.info.name.starts_with(LOCK_PREFIX) && log.offsets.end == 0;
                later.map_or(!is_idle_lock, |later| later.contiguous_from > log.offsets.end)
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
        Ok(())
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
            if !logs.get(name).is_some_and(same) && later.info.created_ms <= until_ms {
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

    /// Adds the rows of a table to its parts, and removes what an earlier run has written.
    pub fn settle_parts(&self, log: &mut Log) {
        let next_offset = match log.stage {
            Stage::New => log.offsets.start,
            Stage::Begun { next_offset, .. } => next_offset,
            Stage::Finished => u64::MAX,
        };
        log.parts = log.parts.iter().map(|part| part.within(next_offset..u64::MAX)).collect();
        let table = self.point().log(&log.info.name);
        let table = table.filter(|it| !log.salvaged && it.info.incarnation == log.info.incarnation);
        // All rows take effect before the first batch is sent, so a copy with a record has its rows.
        if let Some(table) = table.filter(|_| log.needs_rows() && next_offset == log.offsets.start)
        {
            log.parts.splice(..0, row_parts(self.round, table, next_offset));
        }
        parts::join(&mut log.parts);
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

/// What it means that a round is lost.
pub(super) fn describe_lost(round: &Damage) -> String {
    printable(&format!(
        "the round {} is lost ({}). Logs, tables and cursors that no later round has changed are as \
         they were before it, or missing if it created them",
        round.object, round.problem
    ))
}

/// A copy of `log` as it is at `point`.
fn planned(point: &Point, log: &quorate_archive::Log) -> Log {
    let position = point.header().positions.get(log.info.group as usize);
    let copy = Log::new(log.info.clone());
    Log {
        owner: log.owner.clone(),
        next_claim: log.next_claim,
        epoch_floor: position.map_or(0, |position| position.epoch_floor),
        trimmed_on_request: log.trimmed_on_request,
        lacks_rows: log.lacks_rows(),
        cursors: log.cursors.values().cloned().collect(),
        parts: vec![Part::new(Kind::Records, round_of(point), span(&copy, copy.offsets.clone()))],
        ..copy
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
