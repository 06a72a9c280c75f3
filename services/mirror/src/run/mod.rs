//! One runner's turn at a link, from `StartRun` until it stops or is superseded.
//!
//! Each source group has a lane, which copies cuts, and each target node a prover. They share only [`Progress`], so a
//! group without a quorum or a dead node delays nobody else.
//! A run leaves out the target's groups that have no quorum, and ends when one of them returns.

mod contact;
mod feeders;
mod growth;
mod lane;
mod omissions;
mod past;
mod problem;
mod prover;
mod restriction;
mod surplus;
mod ties;
mod writer;

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    time::Duration,
};

use futures::{
    FutureExt,
    future::{BoxFuture, select_all},
};
use quorate_client::{
    Backoff,
    copy::{
        Change, ChangeLinkResponse, Confirm, KnownLog, LinkKey, LinkNotice, LinkStatus,
        ProvenGroup, RunnerStatus, StartRun,
    },
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

pub(crate) use self::writer::Writer;
use self::{growth::Growth, past::Past, problem::Problem};
use crate::{
    Error, Event, Mirror, Observation, Result,
    packer::known_log,
    site::{Site, is_copy, is_sealed},
};

/// The limits of `RunnerStatus`.
const NAME_BYTES: usize = 255;
const PROBLEM_BYTES: usize = 1024;

pub(crate) struct Run<'a> {
    mirror: &'a Mirror,
    source: &'a Site,
    target: &'a Site,
    runner: &'a str,
    key: LinkKey,
    /// The link's patterns that the target refuses this runner, and those that it can copy.
    refused: Vec<String>,
    patterns: Vec<String>,
    term: u64,
    runs: Runs,
    past: Past,
    progress: watch::Sender<Progress>,
    /// The run ends before it copies a part of a topic, except of these. `None`: it never does.
    pub partial_topics: Option<BTreeSet<String>>,
}

/// For each group of the target, its number for this run and the entry that granted it.
pub(crate) type Runs = BTreeMap<u32, ProvenGroup>;

struct Progress {
    lanes: Vec<LaneProgress>,
    /// The lanes' last completed cuts are in the target as of these entries.
    groups: Vec<ProvenGroup>,
    max_loss_ms: u64,
    /// When the last call was made in which a node of the target knew of no later run.
    target_answered: Option<Instant>,
    /// What the target can't take before it is upgraded.
    outdated_target: Option<String>,
    /// As in `ProveResponse`.
    source_token_expires_ms: u64,
    target_token_expires_ms: u64,
}

#[derive(Clone, Default)]
struct LaneProgress {
    copied: Option<Copied>,
    behind_records: Option<u64>,
    /// Which cursors wait for a missing group of the target, and why.
    held_cursors: Option<String>,
    /// Since when the lane has been failing, and its last error.
    problem: Option<(Instant, String)>,
}

/// A cut that the target has completely.
#[derive(Clone, Copy)]
struct Copied {
    requested: Instant,
    age_ms: Option<u64>,
    epoch_floor: u64,
    confirm: Option<Confirm>,
}

impl Progress {
    /// When the oldest of the lanes' last completed cuts was requested. `None` until each has one.
    fn copied_until(&self) -> Option<Instant> {
        self.lanes.iter().map(|lane| Some(lane.copied?.requested)).min()?
    }

    fn behind_records(&self) -> Option<u64> {
        self.lanes.iter().map(|lane| lane.behind_records).sum()
    }

    /// The oldest failure of a lane, with the groups of all lanes that fail.
    fn problem(&self) -> Option<(Instant, Problem)> {
        let (since, error) = self.lanes.iter().filter_map(|lane| lane.problem.as_ref()).min()?;
        let failing = (0..).zip(&self.lanes).filter(|(_, lane)| lane.problem.is_some());
        Some((*since, Problem::of_source(failing.map(|(group, _)| group).collect(), error)))
    }
}

/// Pauses between attempts: short at first, and never so long that they prolong an outage much.
pub(crate) const BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_millis(1600));

/// Waits until it is time for the next attempt.
pub(crate) async fn back_off(backoff: &mut Backoff) {
    sleep(backoff.next_pause(rand::random())).await;
}

/// Between half of `bound` and all of it, so that runners that began together drift apart.
pub(crate) fn jittered(bound: Duration) -> Duration {
    bound.mul_f64(rand::random_range(0.5..1.0))
}

/// Gives each command in `text` a placeholder for its profile.
pub(crate) fn with_profile(placeholder: &str, text: &str) -> String {
    quorate_kit::target::Target::placeholder(placeholder).qualify(text)
}

fn shortened(text: &str, bytes: usize) -> String {
    let end = (0..=bytes.min(text.len())).rev().find(|end| text.is_char_boundary(*end));
    text[..end.unwrap_or_default()].to_owned()
}

/// Takes the run in every group of a copy, so that earlier runners can write nothing more.
pub(crate) async fn start_run(target: &Site) -> Result<Runs> {
    runs_in(target, target.change(Change::StartRun(StartRun {}), |_| true).await?)
}

fn runs_in(target: &Site, answers: Vec<ChangeLinkResponse>) -> Result<Runs> {
    let mut runs = Runs::new();
    for answer in answers {
        let current = answer.link.filter(|row| is_copy(row) && row.term == target.term());
        let LinkStatus { group, run, .. } = current.ok_or(Error::Superseded)?;
        runs.insert(group, ProvenGroup { group, run, log_index: answer.log_index });
    }
    Ok(runs)
}

impl<'a> Run<'a> {
    pub async fn start(
        mirror: &'a Mirror,
        source: &'a Site,
        target: &'a Site,
        runner: &'a str,
    ) -> Result<Self> {
        let refused = target.refused_patterns();
        let patterns = restriction::without(&source.key().patterns, &refused);
        if patterns.is_empty() {
            target.check_permissions()?;
        }
        let answers = target.change(Change::StartRun(StartRun {}), |_| true).await?;
        if answers.iter().flat_map(|answer| &answer.link).any(|row| row.diverged) {
            return Err(Error::Diverged(target.name.clone()));
        }
        let past = Past::new(&answers);
        let runs = runs_in(target, answers)?;
        if refused.is_empty() && source.rows.iter().any(|row| is_sealed(row, target.term())) {
            target.notify(LinkNotice::Switching, |_| true).await?;
        }
        let progress = watch::Sender::new(Progress {
            lanes: vec![LaneProgress::default(); source.groups as usize],
            groups: runs.values().copied().collect(),
            max_loss_ms: target.rows[0].max_loss_ms,
            target_answered: None,
            outdated_target: None,
            source_token_expires_ms: 0,
            target_token_expires_ms: 0,
        });
        let (key, term) = (target.key(), target.term());
        Ok(Self {
            mirror,
            source,
            target,
            runner,
            key,
            refused,
            patterns,
            term,
            runs,
            past,
            progress,
            partial_topics: None,
        })
    }

    /// Copies and proves, until the target fails or the link changes. Outages of the source don't end it.
    pub async fn work(&self) -> Error {
        let Err(error) = select_all([
            self.copy().boxed(),
            self.prove().boxed(),
            self.keep_contact().boxed(),
            self.report().boxed(),
        ])
        .await
        .0;
        if !error.shows_divergence() {
            return error;
        }
        self.mirror.emit(Event::Problem(error.to_string()));
        self.record_divergence()
            .await
            .err()
            .unwrap_or_else(|| Error::Diverged(self.key.name.clone()))
    }

    async fn copy(&self) -> Result<Infallible> {
        // After StartRun, so no earlier runner can add to this view.
        let listing = self.target.list_matching(&self.patterns).await?;
        self.advance(listing.ends.iter().map(|end| end.log_index), |_| {});
        let growth = Growth::new(self, listing.logs.values());
        let mut known: Vec<Vec<KnownLog>> = vec![Vec::new(); self.source.groups as usize];
        for (name, log) in listing.logs {
            known[self.source.layout.group_of(&name) as usize].push(known_log(&log));
        }
        let mut loops: Vec<BoxFuture<'_, Result<Infallible>>> = Vec::new();
        for (group, known) in (0..self.source.groups).zip(known) {
            loops.push(self.lane(group, known, growth.clone()).boxed());
            loops.push(self.confirm(group).boxed());
        }
        for group in &self.target.missing_groups {
            loops.push(self.await_return(*group).boxed());
        }
        select_all(loops).await.0
    }

    /// Ends the run when a missing group of the target answers, so that the next run includes it.
    async fn await_return(&self, group: u32) -> Result<Infallible> {
        let mut backoff = BACKOFF;
        loop {
            match self.target.list_group(group, &self.patterns).await {
                Ok(_) => return Err(Error::GroupReturned),
                Err(Error::Client(error)) if error.is_retryable() => back_off(&mut backoff).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Why not everything is being copied.
    fn problem(&self, progress: &Progress) -> Option<Problem> {
        if let Some(refusal) = &progress.outdated_target {
            return Some(Problem::of_outdated_copy(refusal));
        }
        let of_source = progress.problem().map(|(_, problem)| problem);
        if !self.refused.is_empty() {
            return Some(Problem::of_permission(&self.refused, of_source));
        }
        let missing = &self.target.missing_groups;
        let held = progress.lanes.iter().find_map(|lane| lane.held_cursors.as_deref());
        of_source.or_else(|| (!missing.is_empty()).then(|| Problem::of_copy(missing, held)))
    }

    /// Raises the target's entries in one step with the change that depends on them.
    fn advance(&self, indexes: impl Iterator<Item = u64>, change: impl FnOnce(&mut Progress)) {
        self.progress.send_modify(|progress| {
            for (group, index) in progress.groups.iter_mut().zip(indexes) {
                group.log_index = group.log_index.max(index);
            }
            change(progress);
        });
    }

    /// Turns progress into events.
    async fn report(&self) -> Result<Infallible> {
        let (mut reported, mut told_behind) = (None, Instant::now());
        loop {
            sleep(self.mirror.timing.interval * 2).await;
            let (event, behind) = {
                let progress = self.progress.borrow();
                let behind = progress.behind_records();
                let age = progress.copied_until().map(|until| until.elapsed());
                self.mirror.observe(Observation::Lag { records: behind, age });
                let event = match self.problem(&progress) {
                    Some(problem) => Some(Event::Problem(problem.text)),
                    None => progress
                        .copied_until()
                        .and(behind)
                        .filter(|n| *n == 0)
                        .map(|_| Event::CaughtUp),
                };
                (event, behind.filter(|records| *records > 0))
            };
            // An outage has many different messages. The nodes have the latest one.
            if let Some(event) = event
                && reported.replace(event == Event::CaughtUp) != Some(event == Event::CaughtUp)
            {
                self.mirror.emit(event);
            }
            if let Some(records) = behind
                && told_behind.elapsed() >= Duration::from_secs(1)
            {
                told_behind = Instant::now();
                self.mirror.emit(Event::Behind { records });
            }
        }
    }

    fn runner_status(&self, progress: &Progress) -> RunnerStatus {
        // A switch takes over the run before it seals, so only a later run finds the source sealed.
        let sealed = self.source.rows.iter().any(|row| is_sealed(row, self.term));
        let interrupted = || sealed.then(Problem::interrupted_switch);
        let problem = self.problem(progress).or_else(interrupted).unwrap_or_default();
        let expiries = [progress.source_token_expires_ms, progress.target_token_expires_ms];
        RunnerStatus {
            name: shortened(self.runner, NAME_BYTES),
            behind_records: progress.behind_records(),
            problem: shortened(&problem.text, PROBLEM_BYTES),
            cause: problem.cause.into(),
            groups: problem.groups,
            silent_ms: 0,
            format_level: quorate_client::copy::FORMAT_LEVEL,
            token_expires_ms: expiries.into_iter().filter(|ms| *ms > 0).min().unwrap_or(0),
        }
    }

    /// Waits until everything that the source has acknowledged so far is copied. Returns the highest epoch floor.
    pub async fn catch_up(&self) -> Result<u64> {
        let (now, timeout) = (Instant::now(), self.source.client.timeout());
        let mut changes = self.progress.subscribe();
        loop {
            {
                let progress = changes.borrow_and_update();
                if progress.copied_until() > Some(now) {
                    let cuts = progress.lanes.iter().filter_map(|lane| lane.copied);
                    return Ok(cuts.map(|cut| cut.epoch_floor).max().unwrap_or_default());
                }
                if let Some((since, problem)) = progress.problem()
                    && since.elapsed() > timeout
                {
                    return Err(Error::Stuck(problem.text));
                }
            }
            changes.changed().await.expect("the run has the sender");
        }
    }

    /// Fails if these rows of the target show a later term or run, or a new group. A lagging node shows earlier ones.
    pub fn check(&self, rows: &[LinkStatus]) -> Result<()> {
        let later = |row: &LinkStatus| {
            let ours = self.runs.get(&row.group).map(|ours| (self.term, ours.run));
            let is_left_out = self.target.missing_groups.contains(&row.group);
            !is_left_out && row.id == self.key.id && Some((row.term, row.run)) > ours
        };
        if rows.iter().any(later) { Err(Error::Superseded) } else { Ok(()) }
    }
}
