//! The logs of one round of an archive.

use std::{collections::BTreeMap, ops::Range};

use quorate_archive::{Archive, Chain, Damage, Error, Point, Salvaged, Span};
use quorate_kit::exit::Failure;

use super::{
    RestoreArgs,
    label::Label,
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
    /// The batches of later rounds up to this time are included.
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

pub(super) fn span(log: &Log, offsets: Range<u64>) -> Span {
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
            None => at_ms,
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
        let mut logs = self.logs_of_round(args);
        match self.add_later_records(args, &mut logs, notes).await {
            Ok(()) => Ok(logs),
            // The times of lost batches are unknown, so only the round's end is a consistent point.
            // A run that continues another has no `at_ms`, and may have written past that point.
            Err(Error::Damaged(damage)) if args.skip_damaged && self.at_ms.is_some() => {
                notes.push(printable(&format!(
                    "the restore ends with this round, because {} of a later one is damaged ({}). A \
                     later --at restores that round's intact records",
                    damage.object, damage.problem
                )));
                Ok(self.logs_of_round(args))
            }
            Err(error) => explained(&self.archive, Err(error)).await.map_err(|failure| {
                let (chain, round) = self.round;
                failure.advise(format!(
                    "--round {chain}:{round} restores the last round before --at, without the later \
                     records"
                ))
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
pub(super) fn planned(point: &Point, log: &quorate_archive::Log) -> Log {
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
pub(super) fn take_cursors(later: &Point, logs: &mut BTreeMap<String, Log>) {
    for (name, log) in logs {
        let Some(later) = later.log(name) else { continue };
        log.cursors = later.cursors.values().cloned().collect();
        for cursor in &mut log.cursors {
            cursor.offset = cursor.offset.min(log.offsets.end);
            cursor.delivered.retain(|span| span.to_offset <= log.offsets.end);
        }
    }
}
