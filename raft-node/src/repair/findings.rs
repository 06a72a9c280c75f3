//! The damage that this node has found, and what became of it.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use quorate_proto::admin::v1::{DamageReport, ScrubStatus};
use quorate_state_machine::{read::LogRange, types::GroupId};
use serde::{Deserialize, Serialize};

use crate::{
    alarms::{alarm::AlarmKind, rules::About},
    clock::Clock,
    member::NodeId,
    observe::metrics::{Name, Scrape},
};

/// How many repairs are remembered, and how many open findings a status lists.
const LISTED: usize = 50;

/// How long the alarm stays raised after a repair.
const DAY_MS: u64 = 86_400_000;

/// What is damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    Batches(GroupId, LogRange),
    /// Anything else in a group's state.
    State(GroupId),
    /// A snapshot that this other node has sent.
    Snapshot(GroupId, NodeId),
    RaftLog,
    /// Files that were deleted or replaced: of a replica, of the Raft log, or any others.
    GroupFiles(GroupId),
    LogFiles,
    NodeFiles,
    /// Whatever keeps the scrub from completing its pass.
    Unscrubbed,
}

impl Subject {
    #[must_use]
    pub fn group(&self) -> Option<GroupId> {
        match self {
            Self::Batches(group, _)
            | Self::State(group)
            | Self::Snapshot(group, _)
            | Self::GroupFiles(group) => Some(*group),
            Self::RaftLog | Self::LogFiles | Self::NodeFiles | Self::Unscrubbed => None,
        }
    }

    fn is_lost_file(&self) -> bool {
        matches!(self, Self::GroupFiles(_) | Self::LogFiles | Self::NodeFiles)
    }

    /// The node with the damage, unless it is this one.
    fn other_node(&self) -> Option<NodeId> {
        match self {
            Self::Snapshot(_, sender) => Some(*sender),
            _ => None,
        }
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Batches(group, range) => write!(f, "{range} in group {group}"),
            Self::State(group) => write!(f, "the state of group {group}"),
            Self::Snapshot(group, node) => write!(f, "node {node}'s snapshot of group {group}"),
            Self::RaftLog => f.write_str("the Raft log"),
            Self::GroupFiles(group) => write!(f, "the files of group {group}"),
            Self::LogFiles => f.write_str("the files of the Raft log"),
            Self::NodeFiles => f.write_str("the files of the data directory"),
            Self::Unscrubbed => f.write_str("the data that the scrub can't read"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Finding {
    subject: Subject,
    found_ms: u64,
    repaired_ms: Option<u64>,
    /// How it was repaired, or why it is not repaired yet.
    outcome: String,
}

/// The part of the findings that survives a restart. Lists begin with the oldest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct History {
    last_pass_ms: Option<u64>,
    open: Vec<Finding>,
    repaired: Vec<Finding>,
}

/// Counted since the start of the process.
#[derive(Default)]
struct Totals {
    checked_bytes: u64,
    passes: u64,
    found: u64,
    /// The findings that were about lost files.
    losses: u64,
    repaired: u64,
}

/// One per node.
pub struct Findings {
    clock: Arc<dyn Clock>,
    history: Mutex<History>,
    totals: Mutex<Totals>,
}

impl Findings {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, history: Mutex::default(), totals: Mutex::default() }
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// Records damage, unless it is known. `why` goes only into the node's log.
    pub fn found(&self, subject: &Subject, why: &dyn fmt::Display) {
        let mut history = self.history.lock();
        if history.open.iter().all(|known| known.subject != *subject) {
            tracing::error!(%why, "found damage in {subject}");
            history.open.push(Finding {
                subject: subject.clone(),
                found_ms: self.now_ms(),
                repaired_ms: None,
                outcome: "it is looking for an intact copy".to_owned(),
            });
            let mut totals = self.totals.lock();
            totals.found += 1;
            totals.losses += u64::from(subject.is_lost_file());
        }
    }

    /// Records why damage is not repaired yet.
    pub fn blocked(&self, subject: &Subject, why: String) {
        let mut history = self.history.lock();
        if let Some(finding) = history.open.iter_mut().find(|known| known.subject == *subject) {
            finding.outcome = why;
        }
    }

    /// Records a repair, if the damage is known.
    pub fn repaired(&self, subject: &Subject, how: &str) {
        let mut history = self.history.lock();
        let Some(at) = history.open.iter().position(|known| known.subject == *subject) else {
            return;
        };
        tracing::warn!("repaired {subject}: {how}");
        let finding = history.open.remove(at);
        let repaired_ms = Some(self.now_ms());
        history.repaired.push(Finding { repaired_ms, outcome: how.to_owned(), ..finding });
        let excess = history.repaired.len().saturating_sub(LISTED);
        history.repaired.drain(..excess);
        self.totals.lock().repaired += 1;
    }

    /// The damage that is not repaired yet.
    #[must_use]
    pub fn open(&self) -> Vec<Subject> {
        self.history.lock().open.iter().map(|finding| finding.subject.clone()).collect()
    }

    /// Whether a start would miss a file, as of the last check.
    #[must_use]
    pub fn has_lost_files(&self) -> bool {
        self.history.lock().open.iter().any(|open| open.subject.is_lost_file())
    }

    /// How often this process has found files lost.
    pub(super) fn losses(&self) -> u64 {
        self.totals.lock().losses
    }

    /// Damage with which this node might not start again, and what its repair waits for.
    #[must_use]
    pub fn obstacle_to_restart(&self) -> Option<String> {
        let history = self.history.lock();
        let is_harmless =
            |subject: &Subject| matches!(subject, Subject::Batches(..) | Subject::Snapshot(..));
        let open = history.open.iter().find(|open| !is_harmless(&open.subject))?;
        Some(format!("there is damage in {}: {}", open.subject, open.outcome))
    }

    /// What the repair of this node's state of a group waits for, if it is known to be damaged.
    pub(super) fn obstacle(&self, group: GroupId) -> Option<String> {
        let history = self.history.lock();
        let mut own = history.open.iter().filter(|open| open.subject.other_node().is_none());
        let concerns =
            |subject: &Subject| subject.group().map_or(subject.is_lost_file(), |of| of == group);
        own.rfind(|open| concerns(&open.subject)).map(|open| open.outcome.clone())
    }

    pub(super) fn checked(&self, bytes: u64) {
        self.totals.lock().checked_bytes += bytes;
    }

    pub(super) fn pass_completed(&self) {
        self.history.lock().last_pass_ms = Some(self.now_ms());
        self.totals.lock().passes += 1;
    }

    pub(super) fn history(&self) -> History {
        self.history.lock().clone()
    }

    /// Adds what an earlier process has recorded. Returns what it left unrepaired.
    pub(super) fn restore(&self, earlier: History) -> Vec<Subject> {
        let mut history = self.history.lock();
        history.last_pass_ms = earlier.last_pass_ms;
        history.repaired.splice(..0, earlier.repaired);
        earlier.open.into_iter().map(|finding| finding.subject).collect()
    }

    #[must_use]
    pub fn status(&self) -> ScrubStatus {
        let history = self.history.lock();
        let listed = history.repaired.iter().chain(history.open.iter().take(LISTED));
        let report = |finding: &Finding| DamageReport {
            found_ms: finding.found_ms,
            group: finding.subject.group().map(|group| group.0),
            what: finding.subject.to_string(),
            repaired_ms: finding.repaired_ms,
            outcome: finding.outcome.clone(),
        };
        let mut damage: Vec<_> = listed.map(report).collect();
        damage.sort_by_key(|report| report.found_ms);
        ScrubStatus { last_pass_ms: history.last_pass_ms, damage }
    }

    /// The alarms that apply. Of several about one node and group, the last one counts.
    #[must_use]
    pub fn alarms(&self, me: NodeId) -> Vec<(About, String)> {
        let history = self.history.lock();
        let since_ms = self.now_ms().saturating_sub(DAY_MS);
        let recent = history.repaired.iter().filter(|done| done.repaired_ms > Some(since_ms));
        // The sender of a snapshot reports its own repairs, and an alarm from here would hide them.
        let recent = recent.filter(|done| done.subject.other_node().is_none());
        let alarm = |Finding { subject, repaired_ms, outcome, .. }: &Finding| match repaired_ms {
            Some(_) => (
                (AlarmKind::DamageRepaired, None, None),
                format!("Node {me} found damage in {subject}: {outcome}."),
            ),
            None => (
                (AlarmKind::DataDamaged, subject.other_node().or(Some(me)), subject.group()),
                format!(
                    "Node {me} found damage in {subject}, which is not repaired yet: {outcome}."
                ),
            ),
        };
        recent.chain(&history.open).map(alarm).collect()
    }

    pub fn collect(&self, scrape: &mut Scrape) {
        let history = self.history.lock();
        scrape.set(Name::ScrubLastPass, &[], history.last_pass_ms.unwrap_or(0) as f64 / 1000.0);
        scrape.set(Name::DamageUnrepaired, &[], history.open.len() as u64);
        let totals = self.totals.lock();
        scrape.set(Name::ScrubChecked, &[], totals.checked_bytes);
        scrape.set(Name::ScrubPasses, &[], totals.passes);
        scrape.set(Name::DamageFound, &[], totals.found);
        scrape.set(Name::DamageRepaired, &[], totals.repaired);
    }
}
