//! `quorate group split`.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::{Client, PlannedSplit, StatusResponse, placement::PlacementMap};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Align, Output, Table, progress::Progress, units},
    sdk,
};
use quorate_proto::groups::joined;
use serde::Serialize;

use super::{
    member::{self, Group},
    nodes, placement,
};
use crate::args::{GroupCommand, SplitArgs};

/// How long a split waits for a move of its group.
const MOVE_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Serialize)]
struct Row {
    group: u32,
    new_group: u32,
    kept_logs: u64,
    kept_bytes: u64,
    moved_logs: u64,
    moved_bytes: u64,
    largest_moved: Vec<String>,
}

impl From<PlannedSplit> for Row {
    fn from(split: PlannedSplit) -> Self {
        let PlannedSplit {
            group,
            new_group,
            kept_logs,
            kept_bytes,
            moved_logs,
            moved_bytes,
            largest_moved,
        } = split;
        Self { group, new_group, kept_logs, kept_bytes, moved_logs, moved_bytes, largest_moved }
    }
}

#[derive(Serialize)]
struct Document {
    dry_run: bool,
    groups_before: u32,
    /// After the splits.
    groups: u32,
    splits: Vec<Row>,
    /// The obstacles that `--force` overrides.
    separations: Vec<String>,
    /// What doesn't prevent the splits, but needs attention.
    warnings: Vec<String>,
}

/// Runs the command.
///
/// # Errors
/// The plan has an obstacle, also in a dry run. Or a split fails; those before it remain.
pub async fn run(command: &GroupCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let SplitArgs { group, until, dry_run, force } = match command {
        GroupCommand::Split(args) => args,
        GroupCommand::Move(args) => {
            return placement::move_replica(args, global, output).await;
        }
    };
    let first = member::groups(global, output).await?.swap_remove(0);
    let client = sdk::client(global)?;
    let mut plan = first.plan_splits(*until, false).await?;
    let mut separations = std::mem::take(&mut plan.obstacles);
    if !separations.is_empty() {
        plan = first.plan_splits(*until, true).await?;
        separations.retain(|obstacle| !plan.obstacles.contains(obstacle));
    }
    let answers = nodes::ask_all(&client).await;
    let small_disks = nodes::answered(&answers).filter_map(|node| small_disk(node, &plan.splits));
    let warnings = small_disks.collect();
    let document = Document {
        warnings,
        dry_run: *dry_run,
        groups_before: plan.groups,
        groups: plan.groups + plan.splits.len() as u32,
        splits: plan.splits.into_iter().map(Row::from).collect(),
        separations,
    };
    if let (Some(group), Some(next)) = (group, document.splits.first())
        && *group != next.group
    {
        let what = format!(
            "groups are split in order, and the next is group {}; nothing was split",
            next.group
        );
        let advice =
            format!("quorate group split --until {} --dry-run shows the order", 2 * plan.groups);
        return Err(Failure::refused(what).advise(advice));
    }
    if *dry_run {
        output.answer(&document, || text(&document, output.color))?;
        plan.obstacles.extend(nodes_down(&client, &document.splits).await);
    }
    check_obstacles(&plan.obstacles, if *force { &[] } else { &document.separations })?;
    for separation in &document.separations {
        output.note(&format!("accepted with --force: {separation}"));
    }
    for warning in &document.warnings {
        output.note(&format!("warning: {warning}"));
    }
    if *dry_run {
        return Ok(());
    }
    let bar = Progress::counting(output, "splits");
    for (done, split) in (1..).zip(&document.splits) {
        let parent = Group::new(split.group, client.clone(), global.timeout(), output);
        let made = async {
            wait_for_move(&first, &parent, output).await?;
            parent.split(split.new_group, *force).await
        };
        if let Err(failure) = made.await {
            let down = nodes_down(&client, std::slice::from_ref(split)).await;
            let down = down.map(|down| down + "; ").unwrap_or_default();
            let reached = counted(u64::from(plan.groups) + done - 1);
            let command = format!(
                "quorate group split --until {}{}",
                document.groups,
                if *force { " --force" } else { "" }
            );
            let advice =
                format!("{down}the cluster has at least {reached}; continue with {command}");
            return Err(failure.advise(advice));
        }
        bar.reached(done, document.splits.len() as u64);
    }
    bar.done();
    output.answer(&document, || text(&document, output.color))
}

fn check_obstacles(obstacles: &[String], separations: &[String]) -> Result<(), Failure> {
    let all = [obstacles, separations].concat();
    if all.is_empty() {
        return Ok(());
    }
    let failure = Failure::refused(format!("nothing was split: {}", all.join("; ")));
    Err(match separations {
        [] => failure,
        _ => failure.advise(
            "use logs with a common {tag}, such as jobs and {jobs}-failed. With --force, atomic \
             steps and workers that use separated logs fail, and a split can't be undone",
        ),
    })
}

/// A warning if these splits give a node more groups than its disk has space for Raft logs.
fn small_disk(node: &StatusResponse, splits: &[PlannedSplit]) -> Option<String> {
    let disk = node.disk.as_ref().filter(|disk| disk.total_bytes > 0)?;
    let mut groups: BTreeSet<u32> = node.groups.iter().map(|group| group.group).collect();
    for split in splits {
        // A new group begins on the nodes of its parent.
        if groups.contains(&split.group) {
            groups.insert(split.new_group);
        }
    }
    let budget = disk.log_budget_per_group_bytes.saturating_mul(groups.len() as u64);
    let gains_groups = groups.len() > node.groups.len();
    (gains_groups && budget > disk.total_bytes).then(|| {
        format!(
            "with {} groups, the Raft log of node {} may take {}, but its disk has only {} in all. \
             Enlarge the disk, or lower log.retain_mb and restart the node; a full disk stops appends",
            groups.len(),
            node.node_id,
            units::bytes(budget),
            units::bytes(disk.total_bytes)
        )
    })
}

fn counted(groups: u64) -> String {
    format!("{groups} {}", if groups == 1 { "group" } else { "groups" })
}

/// Names the nodes that these splits need, and that are down.
async fn nodes_down(client: &Client, splits: &[Row]) -> Option<String> {
    let answers = nodes::ask_all(client).await;
    let mut groups = joined(nodes::answered(&answers));
    groups.retain(|group| splits.iter().any(|split| split.group == group.number));
    let down: BTreeSet<u64> = groups.into_iter().flat_map(|group| group.down).collect();
    let down: Vec<String> = down.iter().map(|node| format!("node {node} is down")).collect();
    (!down.is_empty()).then(|| down.join(", "))
}

/// A child would inherit the incomplete replica, and get a copy that nobody needs.
async fn wait_for_move(first: &Group, parent: &Group, output: Output) -> Result<(), Failure> {
    let moving = |map: Option<&PlacementMap>| map?.group(parent.number)?.moving;
    if moving(parent.leader().await?.placement.as_ref()).is_some() {
        output.remark(&format!("group {} is split when its move has ended", parent.number));
        placement::wait(first, MOVE_TIMEOUT, output, |now| moving(now.map.as_ref()).is_none())
            .await?;
    }
    Ok(())
}

fn text(document: &Document, color: bool) -> String {
    let Document { dry_run, groups_before, groups, splits, .. } = document;
    if splits.is_empty() {
        return format!("nothing to split: the cluster has {}\n", counted((*groups).into()));
    }
    let mut table = Table::new(&[
        ("GROUP", Align::Right),
        ("KEEPS LOGS", Align::Right),
        ("SIZE", Align::Right),
        ("NEW GROUP", Align::Right),
        ("GETS LOGS", Align::Right),
        ("SIZE", Align::Right),
        ("LARGEST", Align::Left),
    ]);
    for split in splits {
        table.row(vec![
            split.group.into(),
            units::grouped(split.kept_logs).into(),
            units::bytes(split.kept_bytes).into(),
            split.new_group.into(),
            units::grouped(split.moved_logs).into(),
            units::bytes(split.moved_bytes).into(),
            split.largest_moved.join(", ").into(),
        ]);
    }
    let verb = if *dry_run { "would have" } else { "has" };
    format!(
        "{}the cluster {verb} {groups} groups instead of {groups_before}\n",
        table.render(color)
    )
}

#[cfg(test)]
mod tests {
    use quorate_client::{DiskStatus, GroupStatus};

    use super::*;

    #[test]
    fn only_the_children_of_its_own_groups_count_against_the_disk_of_a_node() {
        let disk =
            DiskStatus { total_bytes: 25, log_budget_per_group_bytes: 10, ..Default::default() };
        let node = StatusResponse {
            groups: vec![GroupStatus { group: 1, ..Default::default() }],
            disk: Some(disk),
            ..Default::default()
        };
        let splits = [(0, 2), (1, 3), (2, 6), (3, 7)].map(|(group, new_group)| PlannedSplit {
            group,
            new_group,
            ..Default::default()
        });
        assert_eq!(small_disk(&node, &splits[..3]), None);
        let warning = small_disk(&node, &splits).expect("three groups need 30 bytes");
        assert!(warning.starts_with("with 3 groups, "), "{warning}");
    }
}
