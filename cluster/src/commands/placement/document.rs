//! What `quorate placement` prints.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::placement::{GetPlacementResponse, MoveStatus, NodeDuty};
use quorate_kit::output::{Align, Cell, Style, Table, units};
use quorate_proto::zones::CriticalZones;
use serde::Serialize;

/// The text leaves out further moves that wait. JSON has all.
const WAITING_SHOWN: usize = 20;

/// With more groups, the text has no picture of them.
const GROUPS_SHOWN: usize = 65;

#[derive(Serialize)]
pub(super) struct Document {
    enabled: bool,
    paused: bool,
    replicas: Option<u32>,
    nodes: Vec<Node>,
    groups: Vec<Group>,
    moves: Vec<Move>,
    /// Moves that were given up, and disks that no move can relieve.
    obstacles: Vec<String>,
    /// The groups that the loss of each zone would stop.
    critical_zones: BTreeMap<String, Vec<u32>>,
    #[serde(skip)]
    zone_warnings: Vec<String>,
}

#[derive(Serialize)]
struct Node {
    node: u64,
    zone: String,
    duty: &'static str,
    silent_ms: Option<u64>,
    drained: bool,
    /// Without group 0.
    groups: Vec<u32>,
    disk_used_bytes: u64,
    disk_total_bytes: u64,
}

#[derive(Serialize)]
struct Group {
    group: u32,
    leader: Option<u64>,
    voters: Vec<u64>,
    bytes: u64,
}

#[derive(Serialize)]
struct Move {
    group: u32,
    from: Option<u64>,
    to: Option<u64>,
    reason: &'static str,
    state: &'static str,
    copied_bytes: u64,
    total_bytes: u64,
    obstacle: Option<String>,
}

fn node_id(id: u64) -> Option<u64> {
    (id != 0).then_some(id)
}

/// The zones that groups depend on once these `moves` are done.
pub(in crate::commands) fn critical_zones(
    now: &GetPlacementResponse,
    moves: &[MoveStatus],
) -> CriticalZones {
    let nodes = now.map.iter().flat_map(|map| &map.nodes);
    let zones = nodes.map(|node| (node.node_id, node.zone.clone())).collect();
    let mut voters: BTreeMap<u32, Vec<u64>> =
        now.groups.iter().map(|group| (group.group, group.voters.clone())).collect();
    for status in moves {
        let Some(step) = status.moving.filter(|step| !step.cancelled) else { continue };
        let voters = voters.entry(status.group).or_default();
        voters.retain(|voter| ![step.from, step.to].contains(voter));
        voters.extend(step.adds_voter().then_some(step.to));
    }
    CriticalZones::of(&zones, &voters)
}

pub(in crate::commands) fn list(numbers: &[impl ToString]) -> String {
    numbers.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl Move {
    fn of(status: &MoveStatus) -> Self {
        let step = status.moving.unwrap_or_default();
        Self {
            group: status.group,
            from: node_id(step.from),
            to: node_id(step.to),
            reason: step.reason().label(),
            state: match (status.started, step.cancelled) {
                (false, _) => "waiting",
                (true, false) => "running",
                (true, true) => "cancelled",
            },
            copied_bytes: status.copied_bytes,
            total_bytes: status.total_bytes,
            obstacle: Some(status.obstacle.clone()).filter(|why| !why.is_empty()),
        }
    }

    fn progress(&self) -> String {
        match (self.state, self.total_bytes) {
            ("running", 1..) => {
                format!("{} of {}", units::bytes(self.copied_bytes), units::bytes(self.total_bytes))
            }
            (state, _) => state.to_owned(),
        }
    }
}

impl Document {
    pub(super) fn of(now: &GetPlacementResponse) -> Self {
        let map = now.map.clone().unwrap_or_default();
        let nodes = now.nodes.iter().map(|node| Node {
            node: node.node_id,
            zone: map
                .nodes
                .iter()
                .find(|placed| placed.node_id == node.node_id)
                .map(|placed| placed.zone.clone())
                .unwrap_or_default(),
            duty: match map.duty(node.node_id) {
                NodeDuty::Store => "store",
                NodeDuty::Read => "read-replica",
                NodeDuty::Leave => "leaving",
            },
            silent_ms: node.silent_ms,
            drained: node.drained,
            groups: map
                .groups
                .iter()
                .filter(|group| group.replica_on(node.node_id).is_some())
                .map(|group| group.group)
                .collect(),
            disk_used_bytes: node.disk_used_bytes,
            disk_total_bytes: node.disk_total_bytes,
        });
        let groups = now.groups.iter().map(|group| Group {
            group: group.group,
            leader: node_id(group.leader),
            voters: group.voters.clone(),
            bytes: group.bytes,
        });
        let zones = critical_zones(now, &[]);
        Self {
            enabled: now.map.is_some(),
            paused: map.paused,
            replicas: now.map.as_ref().map(|map| map.replicas),
            nodes: nodes.collect(),
            groups: groups.collect(),
            moves: now.moves.iter().map(Move::of).collect(),
            obstacles: now.obstacles.clone(),
            zone_warnings: zones.sentences(),
            critical_zones: zones.groups,
        }
    }

    /// One line about what is left to do.
    pub(super) fn summary(&self) -> String {
        let leaderless: Vec<u32> = self
            .groups
            .iter()
            .filter(|group| group.leader.is_none())
            .map(|group| group.group)
            .collect();
        // Group 0 copies nothing, so its obstacles say least.
        let first = self.moves.iter().find(|step| step.group != 0).or(self.moves.first());
        let mut line = match first {
            None if self.obstacles.is_empty() => "no moves".to_owned(),
            None => format!("obstacles: {}", self.obstacles.len()),
            Some(first) => {
                let state = first.obstacle.clone().unwrap_or_else(|| first.progress());
                format!("moves left: {} (group {}: {state})", self.moves.len(), first.group)
            }
        };
        if !leaderless.is_empty() {
            line += &format!("; groups without a leader: {}", list(&leaderless));
        }
        line
    }

    pub(super) fn text(&self, color: bool) -> String {
        let Some(replicas) = self.replicas else {
            return "every node has every group; quorate placement enable changes that\n"
                .to_owned();
        };
        let (groups, paused) = (self.groups.len() - 1, if self.paused { "; paused" } else { "" });
        let noun = if groups == 1 { "group" } else { "groups" };
        let head = format!(
            "{groups} {noun} with logs, each on {replicas} of {} nodes{paused}",
            self.nodes.len()
        );
        let warnings = self.obstacles.iter().chain(&self.zone_warnings);
        let warnings: String = warnings.map(|text| format!("warning: {text}\n")).collect();
        format!(
            "{head}\n\n{}\n{}{warnings}{}\n",
            self.nodes_table(color),
            self.moves_table(color),
            self.summary()
        )
    }

    /// A character for each group, in blocks of ten.
    fn picture(&self, node: &Node) -> String {
        let sign = |group: &Group| match () {
            () if group.leader == Some(node.node) => 'L',
            () if group.voters.contains(&node.node) => 'v',
            () if group.group == 0 || node.groups.contains(&group.group) => 'r',
            () => '.',
        };
        self.groups
            .chunks(10)
            .map(|block| block.iter().map(sign).collect::<String>())
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn nodes_table(&self, color: bool) -> String {
        let has_picture = self.groups.len() <= GROUPS_SHOWN;
        let mut table = Table::new(&[
            ("NODE", Align::Right),
            ("ZONE", Align::Left),
            ("STATE", Align::Left),
            ("GROUPS", Align::Right),
            ("LEADS", Align::Right),
            ("DISK", Align::Right),
            (if has_picture { "EACH GROUP" } else { "" }, Align::Left),
        ]);
        for node in &self.nodes {
            let duty =
                if node.duty == "store" { String::new() } else { format!(", {}", node.duty) };
            let state = match node.silent_ms {
                Some(ms) => Cell::styled(
                    format!("down for {}{duty}", units::duration(Duration::from_millis(ms))),
                    Style::Bad,
                ),
                None => format!("{}{duty}", if node.drained { "drained" } else { "up" }).into(),
            };
            let leads =
                self.groups.iter().skip(1).filter(|group| group.leader == Some(node.node)).count();
            let disk = node.disk_used_bytes.checked_div(node.disk_total_bytes / 100);
            table.row(vec![
                node.node.into(),
                if node.zone.is_empty() { "-".into() } else { (&node.zone).into() },
                state,
                (node.groups.len() as u64).into(),
                (leads as u64).into(),
                disk.map_or_else(|| "-".to_owned(), |percent| format!("{percent} %")).into(),
                if has_picture { self.picture(node).into() } else { "".into() },
            ]);
        }
        table.render(color)
            + if has_picture {
                "from group 0 on: L leader, v voter, r replica without a vote\n"
            } else {
                ""
            }
    }

    fn moves_table(&self, color: bool) -> String {
        let mut table = Table::new(&[
            ("GROUP", Align::Right),
            ("FROM", Align::Right),
            ("TO", Align::Right),
            ("REASON", Align::Left),
            ("PROGRESS", Align::Left),
            ("OBSTACLE", Align::Left),
        ]);
        let shown =
            self.moves.iter().filter(|step| step.state != "waiting").count() + WAITING_SHOWN;
        let node = |id: Option<u64>| id.map_or_else(|| Cell::from("-"), Cell::from);
        for step in self.moves.iter().take(shown) {
            let obstacle = step.obstacle.as_deref().unwrap_or("-");
            table.row(vec![
                step.group.into(),
                node(step.from),
                node(step.to),
                step.reason.into(),
                step.progress().into(),
                obstacle.into(),
            ]);
        }
        match self.moves.len().saturating_sub(shown) {
            _ if table.is_empty() => String::new(),
            0 => table.render(color),
            more => format!("{}and {more} more, which --output json lists\n", table.render(color)),
        }
    }
}
