//! Rounds: a cut of every available group, stored in a chain.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_archive::{Committed, Draft, Error, Outcome, Writer, format::Header, planted};
use quorate_client::{Client, ErrorKind};
use quorate_kit::{
    exit::Failure,
    output::{json_text, progress::Progress, units},
    sdk,
    service::Site,
};
use quorate_proto::{copy::v1::Open, v1::LogInfo};
use serde::Serialize;
use tokio::time::MissedTickBehavior;

use super::{
    archiver::Archiver,
    exports::Exports,
    forks::Forks,
    left_out::{damaged, note_missing, note_unreadable},
    metrics, principals,
    problem::{Problem, warn},
    shortfalls::Duty,
    timing::MINUTE,
    topics,
    unreadable::Unreadable,
};
use crate::gaps::{self, Gap};

/// How often a long round says how far it is, for logs, which have no progress bar.
const NOTE_EVERY: Duration = Duration::from_secs(30);

/// A completed round, as `--output json` prints it.
#[derive(Debug, Serialize)]
pub struct Round {
    pub chain: u64,
    /// The chain's last round: an idle one gets no number.
    pub round: u64,
    pub stored: bool,
    bytes: u64,
    records: u64,
    logs: usize,
    new_gaps: usize,
    complete_until_ms: u64,
    /// The groups of which this round has left some or all logs as they were.
    missing_groups: Vec<u32>,
    /// The logs that it has left because of batches without an intact copy.
    unreadable_logs: Vec<String>,
}

/// Writes the chains that are due for rounds. Returns only after a fatal problem.
pub async fn write_chains(archiver: &Archiver) -> Failure {
    let mut changes = archiver.chains.subscribe();
    let mut running = BTreeSet::new();
    let mut writers = FuturesUnordered::new();
    loop {
        changes.mark_unchanged();
        let written = archiver.written();
        for chain in written.into_iter().filter(|chain| running.insert(*chain)) {
            writers.push(async move { write_chain(archiver, chain).await.map(|()| chain) });
        }
        tokio::select! {
            Some(ended) = writers.next() => match ended {
                Ok(chain) => _ = running.remove(&chain),
                Err(failure) => return failure,
            },
            _ = changes.changed() => {}
        }
    }
}

/// Adds rounds to a chain until it is replaced.
async fn write_chain(archiver: &Archiver, chain: u64) -> Result<(), Failure> {
    archiver.service.wait_for_credentials(&archiver.global, Site::Own).await;
    let mut rounds = Rounds::new(archiver, chain)?;
    let mut trouble = archiver.trouble("store a round");
    let mut schedule = tokio::time::interval(archiver.timing.every);
    schedule.set_missed_tick_behavior(MissedTickBehavior::Skip);
    schedule.tick().await;
    let mut has_lost = false;
    while archiver.written().contains(&chain) {
        let taken = rounds.take().await;
        let unmounted = taken.as_ref().err().filter(|it| matches!(it, Problem::Unmounted(_)));
        Duty::Disk.note(&archiver.service, &archiver.args, unmounted);
        match taken {
            Ok(round) => {
                trouble.succeeded();
                archiver.service.progress();
                if round.is_none() && !std::mem::replace(&mut has_lost, true) {
                    warn(archiver.output, "another archiver writes to this archive too");
                }
                schedule.tick().await;
            }
            Err(problem) if problem.is_fatal(&archiver.args) => return Err(problem.into()),
            Err(Problem::Store(Error::Damaged(damage))) => {
                if let Err(problem) = archiver.condemn(&damage).await {
                    trouble.failed(problem);
                }
                trouble.pause().await;
            }
            Err(problem) => trouble.back_off(problem).await,
        }
    }
    Ok(())
}

/// The writing end of a chain.
pub struct Rounds<'a> {
    archiver: &'a Archiver,
    chain: u64,
    /// Has its own connections: batches that wait for the store would block other calls.
    client: Client,
    /// Both are opened when they are needed, and again after a failure.
    writer: Option<Writer>,
    exports: Option<Exports>,
    /// When the store was last told how current the chain is.
    last_write: Option<Instant>,
    unreadable: Unreadable,
    principals: principals::Reader<'a>,
    /// What the exports leave out because an interrupted first copy has stored it.
    resumed_bytes: u64,
    /// False once the cluster has turned out not to continue those records.
    may_resume: bool,
}

impl<'a> Rounds<'a> {
    pub fn new(archiver: &'a Archiver, chain: u64) -> Result<Self, Failure> {
        let client = sdk::listening_client(&archiver.global, |_| {})?;
        Ok(Self {
            archiver,
            chain,
            client,
            writer: None,
            exports: None,
            last_write: None,
            unreadable: Unreadable::default(),
            principals: principals::Reader::new(archiver),
            resumed_bytes: 0,
            may_resume: true,
        })
    }

    /// Takes a round. Returns `None` if another archiver has committed it first.
    pub async fn take(&mut self) -> Result<Option<Round>, Problem> {
        // An idle round may not touch the store.
        self.archiver.archive.check_mounted().await?;
        let began = Instant::now();
        loop {
            let left_out = self.unreadable.left_out(began);
            match self.take_without(&left_out).await {
                Err(Problem::Unreadable(group, error)) if !left_out.contains(&group) => {
                    if self.unreadable.failed(group, Instant::now()) {
                        let why = Failure::from(error);
                        warn(self.archiver.output, &format!("can't archive group {group}: {why}"));
                    }
                }
                Err(problem) if self.resumed_bytes > 0 && is_mismatch(&problem) => {
                    self.may_resume = false;
                    self.resumed_bytes = 0;
                    self.writer = None;
                }
                result => return result,
            }
        }
    }

    async fn take_without(&mut self, left_out: &[u32]) -> Result<Option<Round>, Problem> {
        let archiver = self.archiver;
        let began = Instant::now();
        if self.writer.is_none() {
            let writer = Writer::open(&archiver.archive, self.chain).await?;
            if !topics::unselected(&archiver.args.logs, writer.point()).is_empty() {
                archiver.start_over().await;
            }
            archiver.reached(self.chain, writer.point());
            move_holds(archiver, self.chain, writer.point().logs().map(|log| &log.info));
            self.writer = Some(writer);
        }
        let writer = self.writer.as_mut().expect("opened above");
        let mut exports = match self.exports.take() {
            Some(exports) => exports,
            None => {
                if self.may_resume {
                    self.resumed_bytes = writer.resume().await?;
                }
                open_exports(archiver, &self.client, writer, self.resumed_bytes).await?
            }
        };
        exports.include_returned(&archiver.archive)?;
        exports.leave_out(left_out);
        let missing = exports.missing();
        let mut missing_groups = missing.selected_by(&archiver.args.logs);

        let is_full_copy = writer.point().header().round == 0;
        let has_predecessor = archiver.written().len() > 1;
        if is_full_copy && has_predecessor && !missing_groups.is_empty() {
            self.exports = Some(exports);
            return Err(Problem::Missing(missing_groups));
        }
        let is_first = self.last_write.is_none();
        let progress = match is_first {
            true => Progress::bytes(
                archiver.output,
                is_full_copy.then_some(archiver.bytes_at_start.saturating_sub(self.resumed_bytes)),
            ),
            false => Progress::none(),
        };
        let mut requested = (Instant::now(), archiver.clock.now().earliest_ms);
        writer.set_groups(exports.cluster().groups);
        let forks = Forks::pending(writer.point(), &exports);
        let mut draft = writer.begin(requested.1);
        draft.skip(missing.layout, &missing.groups).await?;
        self.principals.add_to(&mut draft, &missing, is_full_copy).await?;
        let unreadable = fill(archiver, self.chain, &mut draft, &mut exports, &progress).await?;
        let unreadable_logs: Vec<String> = unreadable.values().flatten().cloned().collect();
        // The predecessor may have the lost batches, and continues only until this chain has a round.
        if is_full_copy && has_predecessor && !unreadable.is_empty() {
            warn(archiver.output, &damaged(&unreadable_logs).what);
            return Err(Problem::Missing(unreadable.into_keys().collect()));
        }
        for (group, logs) in &unreadable {
            draft.leave_out(missing.layout, *group, logs.clone()).await?;
        }
        // Rounded up: the round has nothing from after this time.
        let committed = match draft.commit(archiver.clock.now().latest_ms).await? {
            Outcome::Committed(mut committed) => {
                if committed.needs_new_chain {
                    archiver.outgrown_chain.set(archiver.outgrown_chain.get().max(self.chain));
                }
                committed.gaps.retain(|gap| !gap.is_intended());
                Some(committed)
            }
            Outcome::Idle => None,
            Outcome::Lost => {
                self.writer = None;
                return Ok(None);
            }
        };
        progress.done();
        self.unreadable.stored_without(&missing.groups);
        self.exports = (std::mem::take(&mut self.resumed_bytes) == 0).then_some(exports);
        if planted::is("exposure_from_upload") {
            requested = (Instant::now(), archiver.clock.now().earliest_ms);
        }

        // The writer's own heartbeat, once a minute, is too rare for a short limit.
        let every = archiver.timing.report;
        let is_due = self.last_write.is_none_or(|at| every < MINUTE && at.elapsed() >= every);
        if committed.is_none() && is_due {
            writer.heartbeat().await?;
        }
        if committed.is_some() || is_due {
            self.last_write = Some(requested.0);
        }
        let point = writer.point();
        archiver.reached(self.chain, point);
        let is_complete = missing_groups.is_empty() && unreadable.is_empty();
        if is_complete {
            archiver.partial_topics.replace(topics::partial(&archiver.args.logs, point));
            archiver.exposure.set(archiver.exposure.get().after_round(requested.0));
        }
        forks.report(archiver, point);
        note_missing(archiver, &missing_groups, is_first);
        note_unreadable(archiver, &unreadable_logs);
        missing_groups.extend(unreadable.into_keys());
        missing_groups.sort_unstable();
        archiver.lacking_groups.replace(missing_groups.clone());
        let changed = committed.iter().flat_map(|committed| &committed.changed_logs);
        let changed = changed.filter_map(|name| point.log(name)).map(|log| &log.info);
        move_holds(archiver, self.chain, changed);

        let round = Round {
            chain: self.chain,
            round: point.header().round,
            stored: committed.is_some(),
            bytes: committed.as_ref().map_or(0, |committed| committed.raw_bytes),
            records: committed.as_ref().map_or(0, |committed| committed.records),
            logs: point.logs().len(),
            new_gaps: committed.as_ref().map_or(0, |committed| committed.gaps.len()),
            complete_until_ms: if is_complete { requested.1 } else { point.header().requested_ms },
            missing_groups,
            unreadable_logs,
        };
        metrics::count_round(&archiver.service, committed.as_ref(), began.elapsed());
        announce(archiver, &round, committed.as_ref(), is_first)?;
        Ok(Some(round))
    }
}

async fn open_exports(
    archiver: &Archiver,
    client: &Client,
    writer: &Writer,
    resumed_bytes: u64,
) -> Result<Exports, Problem> {
    let open = Open {
        patterns: archiver.args.logs.clone(),
        excluded: archiver.args.exclude.clone(),
        follows_forks: resumed_bytes == 0,
        skips_unreadable: true,
        ..Open::default()
    };
    let known = |group, layout| writer.known(group, layout);
    let last = Header { history: writer.history(), ..writer.point().header().clone() };
    let exports = Exports::open(client, open, &last, known).await?;
    if resumed_bytes > 0 {
        let bytes = units::bytes(resumed_bytes);
        archiver.output.note(&format!("Resuming the full copy after {bytes}."));
    }
    Ok(exports)
}

/// Whether a cut doesn't fit what the archive has.
fn is_mismatch(problem: &Problem) -> bool {
    match problem {
        Problem::Cluster(error) => error.kind() == ErrorKind::BadPosition,
        other => matches!(other, Problem::Store(Error::BadCut { .. } | Error::Rewound { .. })),
    }
}

/// Adds a cut of every available group to the draft. Returns the incomplete logs, by group.
async fn fill(
    archiver: &Archiver,
    chain: u64,
    draft: &mut Draft<'_>,
    exports: &mut Exports,
    progress: &Progress,
) -> Result<BTreeMap<u32, Vec<String>>, Problem> {
    let mut unreadable = BTreeMap::new();
    let began = Instant::now();
    let mut noted = began;
    let mut records = 0;
    let mut cut = exports.cut(false);
    while let Some((group, response)) = cut.next().await.transpose()? {
        if archiver.is_outgrown(&response.changes) {
            archiver.start_over().await;
        }
        if planted::is("hold_before_commit") {
            let logs = response.changes.iter().filter_map(|c| c.state.as_ref()?.info.as_ref());
            move_holds(archiver, chain, logs);
        }
        let batches = response.changes.iter().flat_map(|change| &change.batches);
        records += batches.map(|batch| u64::from(batch.count)).sum::<u64>();
        if !response.unreadable.is_empty() {
            unreadable
                .insert(group, response.unreadable.iter().map(|log| log.name.clone()).collect());
        }
        draft.add(group, response).await?;
        progress.at(draft.raw_bytes(), records);
        // Only a long round counts before it is committed, so a commit that keeps failing doesn't.
        if began.elapsed() >= NOTE_EVERY {
            archiver.service.progress();
        }
        if noted.elapsed() >= NOTE_EVERY {
            noted = Instant::now();
            let bytes = units::bytes(draft.raw_bytes());
            progress.note(archiver.output, &format!("Chain {chain}: copied {bytes} so far."));
        }
    }
    Ok(unreadable)
}

/// Lets retention trim these logs up to their ends. Only the newest chain does: while it makes its
/// full copy, it still needs the records that its predecessor stores.
fn move_holds<'a>(archiver: &Archiver, chain: u64, logs: impl Iterator<Item = &'a LogInfo>) {
    if archiver.chains.borrow().last().is_some_and(|newest| newest.number == chain) {
        let mut holds = archiver.holds.borrow_mut();
        logs.for_each(|log| holds.archived(log));
        archiver.holds_changed.notify_one();
    }
}

/// Programs get every round. People get the first of each chain, and the gaps.
fn announce(
    archiver: &Archiver,
    round: &Round,
    committed: Option<&Committed>,
    is_first: bool,
) -> Result<(), Failure> {
    let output = archiver.output;
    let gaps = committed.map_or(&[][..], |committed| &committed.gaps[..]);
    for gap in gaps.iter().take(gaps::SHOWN) {
        warn(output, &format!("gap in the archive: {}", Gap::new(gap, 0)));
    }
    if !gaps.is_empty() {
        let status = archiver.args.store.command("status", &archiver.archive);
        warn(output, &format!("new gaps: {}; {status} lists them", gaps.len()));
    }
    if output.is_json() {
        return output.print(&(json_text(round, false) + "\n"));
    }
    if !is_first {
        return Ok(());
    }
    let what = match committed {
        Some(committed) => format!(
            "Stored {} ({}) of {} as round {} of chain {}",
            counted(round.records, "record"),
            units::bytes(round.bytes),
            counted(committed.changed_logs.len() as u64, "log"),
            round.round,
            round.chain
        ),
        None => format!("Nothing has changed since round {} of chain {}", round.round, round.chain),
    };
    if !round.missing_groups.is_empty() {
        return output.print(&format!("{what}.\n"));
    }
    let (location, time) = (archiver.archive.location(), units::timestamp(round.complete_until_ms));
    output.print(&format!("{what}.\n{location} is current as of {time}.\n"))
}

/// A number with its noun.
pub fn counted(number: u64, noun: &str) -> String {
    format!("{} {noun}{}", units::grouped(number), if number == 1 { "" } else { "s" })
}
