//! The groups as wholes: their problems, and with placement a grid of their replicas.

use std::collections::{BTreeMap, BTreeSet};

pub(in crate::commands) use quorate_proto::groups::name_groups;
use quorate_proto::groups::{Group, ReplicaState, joined};
use serde::Serialize;

use crate::commands::nodes::{self, NodeAnswer, answered};

/// A grid with this many groups fits 80 columns.
const WIDEST_GRID: usize = 68;

/// Groups between two gaps of the grid.
const BLOCK: usize = 10;

const LEGEND: &str = "L leader, v voter, r replica without a vote, + arriving, - leaving, X down\n";

/// A group in JSON.
#[derive(Serialize)]
pub(super) struct GroupSummary {
    group: u32,
    leader_id: Option<u64>,
    voters: Vec<u64>,
    learners: Vec<u64>,
    /// The members whose replicas have not answered.
    down: Vec<u64>,
    moving: Option<MoveView>,
}

#[derive(Serialize)]
struct MoveView {
    from: Option<u64>,
    to: Option<u64>,
    reason: &'static str,
    cancelled: bool,
}

pub(super) fn summaries(answers: &[NodeAnswer]) -> Vec<GroupSummary> {
    let summary = |Group { number, leader, voters, learners, down, moving, .. }| {
        let moving = moving.map(|moving| {
            let [from, to] = [moving.from, moving.to].map(|id| (id != 0).then_some(id));
            MoveView { from, to, reason: moving.reason().label(), cancelled: moving.cancelled }
        });
        GroupSummary { group: number, leader_id: leader, voters, learners, down, moving }
    };
    joined(answered(answers)).into_iter().map(summary).collect()
}

/// A line for each kind of problem.
pub(super) fn problems(answers: &[NodeAnswer]) -> Vec<String> {
    let is_placed = nodes::placement(answers).is_some();
    let mut found: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for group in joined(answered(answers)) {
        let live = group.live_voters();
        // Without placement, it goes without saying that a silent node is missing from every group.
        let is_news =
            is_placed || answered(answers).any(|status| group.down.contains(&status.node_id));
        let problem = match group.leader {
            None if is_placed && (group.reports.is_empty() || group.lacks_majority()) => {
                outage(&group)
            }
            None => "no leader among the nodes that answered".to_owned(),
            Some(_) if is_news && live < group.wanted_voters => {
                format!("only {live} of {} voters up", group.wanted_voters)
            }
            Some(_) => continue,
        };
        found.entry(problem).or_default().push(group.number);
    }
    let lines = found.into_iter().map(|(problem, groups)| {
        let verb = if groups.len() == 1 { "has" } else { "have" };
        format!("{} {verb} {problem}", name_groups(groups))
    });
    lines.collect()
}

/// Why a placed group can't have a leader, and what that stops.
fn outage(group: &Group<'_>) -> String {
    let what = if group.reports.is_empty() { "no replica that answered" } else { "no majority" };
    let down = group.voters.iter().filter(|voter| group.down.contains(voter));
    let down: Vec<String> = down.map(u64::to_string).collect();
    let effect = match group.number {
        0 => "members, principals and placement can't change",
        _ => "the logs there are unavailable",
    };
    format!("{what} (voters down: {}), so {effect}", down.join(", "))
}

/// The grid and the moves. Empty without placement.
pub(super) fn text(answers: &[NodeAnswer]) -> String {
    let Some(map) = nodes::placement(answers) else { return String::new() };
    let groups = joined(answered(answers));
    let nodes: BTreeSet<u64> = groups.iter().flat_map(Group::members).collect();
    let width = if groups.len() <= WIDEST_GRID { WIDEST_GRID } else { WIDEST_GRID / BLOCK * BLOCK };
    let grids: Vec<String> = groups.chunks(width).map(|groups| grid(groups, &nodes)).collect();
    let moves: String = groups.iter().filter_map(move_line).collect();
    let paused =
        if map.paused { "placement is paused, so lost replicas are not rebuilt\n" } else { "" };
    format!("{}{LEGEND}{moves}{paused}\n", grids.join("\n"))
}

fn grid(groups: &[Group<'_>], nodes: &BTreeSet<u64>) -> String {
    let numbers = groups.chunks(BLOCK).map(|block| {
        let title = match block {
            [first, .., last] if first.number == 0 => format!("GROUPS 0-{}", last.number),
            [first, .., last] => format!("{}-{}", first.number, last.number),
            _ => block[0].number.to_string(),
        };
        format!("{title:BLOCK$}")
    });
    let mut text = format!("NODE  {}\n", numbers.collect::<Vec<_>>().join(" ").trim_end());
    for node in nodes {
        let sign = |group: &Group<'_>| match group.state_of(*node) {
            Some(ReplicaState::Leader) => 'L',
            Some(ReplicaState::Voter) => 'v',
            Some(ReplicaState::Learner) => 'r',
            Some(ReplicaState::Arriving) => '+',
            Some(ReplicaState::Leaving) => '-',
            Some(ReplicaState::Down) => 'X',
            None => '.',
        };
        let blocks: Vec<String> =
            groups.chunks(BLOCK).map(|block| block.iter().map(sign).collect()).collect();
        text += &format!("{node:4}  {}\n", blocks.join(" "));
    }
    text
}

fn move_line(group: &Group<'_>) -> Option<String> {
    let moving = group.moving?;
    let what = match (moving.from, moving.to) {
        (0, to) => format!("gets a replica on node {to}"),
        (from, 0) => format!("leaves node {from}"),
        (from, to) => format!("moves from node {from} to node {to}"),
    };
    let why = if moving.cancelled { "cancelled" } else { moving.reason().label() };
    Some(format!("group {} {what} ({why})\n", group.number))
}
