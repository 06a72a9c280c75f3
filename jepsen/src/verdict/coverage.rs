//! What a run covered: which faults had an effect, how clients fared, and how soon appends succeeded
//! again. A run that covered too little is not a pass.

use std::collections::BTreeMap;

use quorate_jepsen_core::{
    history::History,
    ids::Moment,
    op::{Answer, Append, Call},
    table::Query,
};
use serde::Serialize;

use super::{
    sides::Sides,
    timeline::{self, Mark},
};
use crate::{nemesis::fault::Kind, workload::PARTITIONS, world::topology::Service};

/// A run with fewer acknowledged appends proves nothing.
const ENOUGH: usize = 50;

/// The runner samples the nodes five times a second, whether they answer or not. After a longer silence than this,
/// the runner itself was stalled, for example by its disk.
const STALL_NS: u64 = 2_000_000_000;

/// A leader that is out of reach for longer is replaced, even on a slow machine.
const LONG_ENOUGH_NS: u64 = 4_000_000_000;

/// What one kind of faults did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Done {
    /// How often it was installed.
    pub times: usize,
    /// How often an effect of it was seen.
    pub effective: usize,
    /// How often it hit the leader.
    pub leaders: usize,
    /// How often it hit followers only.
    pub followers: usize,
}

/// What the clients of a table did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Table {
    /// Acknowledged appends with key conditions.
    pub conditions_held: usize,
    /// Appends refused because of a key condition.
    pub conditions_failed: usize,
    /// Answered gets.
    pub gets: usize,
    /// Answered scans.
    pub scans: usize,
    /// Maps of followers that were checked.
    pub maps: usize,
}

impl Table {
    /// `None` for a run without a table.
    fn of(history: &History) -> Option<Self> {
        let mut table = None;
        for op in &history.ops {
            let appended = matches!(op.answer, Answer::Appended { .. });
            let shown = usize::from(op.answer.shown_end().is_some());
            match &op.call {
                Call::Append(Append { keyed: Some(keyed), .. }) => {
                    let held = appended && !keyed.conditions.is_empty();
                    table.get_or_insert_with(Self::default).conditions_held += usize::from(held);
                }
                Call::Rows { query, .. } => {
                    let table = table.get_or_insert_with(Self::default);
                    match query {
                        Query::Get(_) => table.gets += shown,
                        Query::Scan(_) => table.scans += shown,
                        Query::Follow(_) => table.maps += shown,
                    }
                }
                _ => {}
            }
        }
        Some(Self { conditions_failed: history.mismatches.len(), ..table? })
    }

    /// Each count with its name.
    pub(super) fn counts(self) -> [(usize, &'static str); 5] {
        [
            (self.conditions_held, "appends whose key conditions held"),
            (self.conditions_failed, "key mismatches"),
            (self.gets, "gets"),
            (self.scans, "scans"),
            (self.maps, "maps of followers"),
        ]
    }
}

/// What happened in a run with a Kafka client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Kafka {
    pub gateways_killed: usize,
    pub gateways_paused: usize,
    /// Appends that were waiting for their answer when some gateway was killed.
    pub open_at_kills: usize,
    /// Appends that definitely failed.
    pub refused: usize,
    /// Answered reads up to the end of a partition.
    pub reads: usize,
    /// How often a member of the group took over a partition from another one, at a committed offset.
    pub takeovers: usize,
}

impl Kafka {
    /// `None` for a run without a Kafka client.
    fn of(history: &History, marks: &[Mark]) -> Option<Self> {
        history.ops.iter().find(|op| PARTITIONS.contains(&op.call.log()))?;
        let times = |kind: Kind| -> Vec<Moment> {
            timeline::faults(marks)
                .filter(|fault| fault.kind == kind && fault.what.contains(Service::Kafka.name()))
                .map(|fault| fault.from)
                .collect()
        };
        let kills = times(Kind::KillService);
        let gateways_killed = kills.len();
        let gateways_paused = times(Kind::PauseService).len();
        let mut kafka = Self { gateways_killed, gateways_paused, ..Self::default() };
        let mut members = BTreeMap::new();
        for op in &history.ops {
            match (&op.call, &op.answer) {
                (Call::Append(_), answer) => {
                    let open = |at: &Moment| op.invoked < *at && op.returned > Some(*at);
                    kafka.open_at_kills += usize::from(kills.iter().any(open));
                    kafka.refused += usize::from(matches!(answer, Answer::Refused { .. }));
                }
                (Call::Read { linearizable: true, .. }, Answer::Read { .. }) => kafka.reads += 1,
                (Call::Read { log, from, .. }, Answer::Read { .. }) => {
                    let other = members.insert(log, op.process).is_some_and(|it| it != op.process);
                    kafka.takeovers += usize::from(other && from.0 > 0);
                }
                _ => {}
            }
        }
        Some(kafka)
    }

    /// Each count with its name.
    pub(super) fn counts(self) -> [(usize, &'static str); 6] {
        [
            (self.gateways_killed, "kills of gateways"),
            (self.gateways_paused, "pauses of gateways"),
            (self.open_at_kills, "appends in flight at a kill"),
            (self.refused, "refused appends"),
            (self.reads, "reads to the end"),
            (self.takeovers, "takeovers at a committed offset"),
        ]
    }
}

/// What a run covered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Coverage {
    /// By kind of fault.
    pub faults: BTreeMap<Kind, Done>,
    /// How often a new leader was seen, or the same one in a new term.
    pub leader_changes: usize,
    /// Acknowledged appends.
    pub ok: usize,
    /// Operations with an unknown outcome.
    pub open: usize,
    /// Operations refused because of a lower writer epoch.
    pub fenced: usize,
    /// Reads refused because the replica was too stale.
    pub too_stale: usize,
    /// Claims of workers that got records.
    pub claims: usize,
    /// Acknowledgements refused because another worker had taken over.
    pub claims_lost: usize,
    /// How often a reader or a worker was told that records are gone.
    pub came_late: usize,
    /// Milliseconds from the end of each fault to the next acknowledged append; `None` if there was none.
    /// Without the time in which the runner was stalled, and so sent nothing.
    pub resumed_ms: Vec<Option<u64>>,
    /// The longest time without an acknowledged append, in milliseconds.
    pub longest_gap_ms: u64,
    /// How nodes answered reads while they were cut off from the majority.
    pub sides: Sides,
    /// Only for a run with a table.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<Table>,
    /// Only for a run with a Kafka client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kafka: Option<Kafka>,
}

/// All of it except `sides`.
pub(super) fn of(history: &History, marks: &[Mark]) -> Coverage {
    let table = Table::of(history);
    let kafka = Kafka::of(history, marks);
    let mut coverage = Coverage { table, kafka, ..Coverage::default() };
    for fault in timeline::faults(marks) {
        let done = coverage.faults.entry(fault.kind).or_default();
        done.times += 1;
        done.effective += usize::from(fault.count > 0);
        if fault.hit_leader {
            done.leaders += 1;
        } else if !fault.kind.is_neighbour() {
            done.followers += 1;
        }
    }
    coverage.leader_changes = timeline::leaders(marks).len().saturating_sub(1);
    let mut acknowledged = Vec::new();
    for op in &history.ops {
        match (&op.call, &op.answer) {
            (Call::Append(_), Answer::Appended { .. }) => {
                coverage.ok += 1;
                acknowledged.extend(op.returned);
            }
            (_, Answer::Refused { kind, .. } | Answer::Unknown { kind })
                if kind == "CLAIM_LOST" =>
            {
                coverage.claims_lost += 1;
            }
            (_, Answer::Claimed(grant)) => {
                coverage.claims += usize::from(grant.claim.is_some());
                coverage.came_late += usize::from(grant.missed.is_some());
            }
            (Call::Read { .. }, Answer::Trimmed { .. }) => coverage.came_late += 1,
            (Call::Read { .. } | Call::Rows { .. }, Answer::Unknown { .. }) => {}
            (_, Answer::Unknown { .. }) => coverage.open += 1,
            (_, Answer::Refused { kind, .. }) if kind == "FENCED" => coverage.fenced += 1,
            (_, Answer::Refused { kind, .. }) if kind == "TOO_STALE" => coverage.too_stale += 1,
            _ => {}
        }
    }
    acknowledged.sort_unstable();
    let gaps = acknowledged.windows(2).map(|pair| pair[1].0 - pair[0].0);
    coverage.longest_gap_ms = gaps.max().unwrap_or_default() / 1_000_000;
    coverage.resumed_ms = timeline::faults(marks)
        .map(|fault| {
            let next = acknowledged.partition_point(|at| *at < fault.to);
            acknowledged.get(next).map(|at| running_ns(marks, fault.to, *at) / 1_000_000)
        })
        .collect();
    coverage
}

/// How long the runner was not stalled between two moments.
fn running_ns(marks: &[Mark], from: Moment, to: Moment) -> u64 {
    let samples: Vec<u64> = marks
        .iter()
        .filter_map(|mark| if let Mark::Sample { at, .. } = mark { Some(at.0) } else { None })
        .collect();
    let stalls = samples.windows(2).filter(|pair| pair[1] - pair[0] > STALL_NS);
    let stalled: u64 =
        stalls.map(|pair| pair[1].min(to.0).saturating_sub(pair[0].max(from.0))).sum();
    to.0 - from.0 - stalled
}

/// What a run should have covered and did not (P16).
pub(super) fn gaps(coverage: &Coverage, marks: &[Mark]) -> Vec<String> {
    let mut gaps = Vec::new();
    if coverage.claims > 0 && coverage.claims_lost + coverage.came_late == 0 {
        gaps.push("no worker lost its claim, and none came too late for a record".to_owned());
    }
    for (count, what) in coverage.table.into_iter().flat_map(Table::counts) {
        if count == 0 {
            gaps.push(format!("the table had no {what}"));
        }
    }
    for (count, what) in coverage.kafka.into_iter().flat_map(Kafka::counts) {
        if count == 0 {
            gaps.push(format!("the Kafka clients had no {what}"));
        }
    }
    if coverage.ok < ENOUGH {
        gaps.push(format!("only {} appends were acknowledged", coverage.ok));
    }
    for (kind, done) in &coverage.faults {
        if done.effective == 0 {
            gaps.push(format!("{kind} was injected {} times and never did anything", done.times));
        }
    }
    let lost_leader = timeline::faults(marks).any(|fault| {
        fault.hit_leader
            && fault.group.is_none()
            && matches!(fault.kind, Kind::Kill | Kind::Pause | Kind::KillAll | Kind::PowerAll)
            && fault.to.0 - fault.from.0 > LONG_ENOUGH_NS
    });
    if lost_leader && coverage.leader_changes == 0 {
        gaps.push("the leader was out of reach, but no new leader was seen".to_owned());
    }
    // A Kafka client retries until it has an answer.
    if lost_leader && coverage.open == 0 && coverage.kafka.is_none() {
        gaps.push("the leader was out of reach, but no operation lost its answer".to_owned());
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stalled_runner_excuses_a_slow_recovery() {
        const SECOND: u64 = 1_000_000_000;
        let running = |samples: Vec<u64>| {
            let sample = |second| Mark::Sample { at: Moment(second * SECOND), nodes: Vec::new() };
            let marks: Vec<_> = samples.into_iter().map(sample).collect();
            running_ns(&marks, Moment(10 * SECOND), Moment(50 * SECOND)) / SECOND
        };
        assert_eq!(running((0..60).collect()), 40, "silent nodes are no stall");
        assert_eq!(running((0..=12).chain(47..60).collect()), 5);
        assert_eq!(running([0].into_iter().chain(15..=50).chain([90]).collect()), 35);
    }
}
