//! `quorate placement` and `quorate group move`.

mod document;
mod zones;

use std::time::{Duration, Instant};

use quorate_client::placement::{Change, GetPlacementResponse, MoveReplica};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, units},
    sdk,
};

use self::document::Document;
pub(super) use self::document::{critical_zones, list};
use super::{
    member::{self, Group, Polled},
    nodes,
};
use crate::args::{MoveArgs, PlacementArgs, PlacementCommand};

const CHECK_EVERY: Duration = Duration::from_millis(500);
const REPORT_EVERY: Duration = Duration::from_secs(5);

/// Runs the command.
///
/// # Errors
/// The cluster refuses the change, group 0 has no leader, or moves are left after the wait.
pub async fn run(args: &PlacementArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let first = member::groups(global, output).await?.swap_remove(0);
    let change = match args.command {
        None => None,
        Some(PlacementCommand::Enable { replicas }) => {
            let now = first.placement().await?.map.map(|map| map.replicas);
            if now.is_none() {
                let answers = nodes::ask_all(&sdk::client(global)?).await;
                let zones = nodes::answered(&answers).map(|node| (node.node_id, &*node.zone));
                if let Some(warning) = zones::warning(&zones.collect()) {
                    output.remark(&format!("warning: {warning}"));
                }
            }
            Some(Change::Replicas(replicas.or(now).unwrap_or(3)))
        }
        Some(PlacementCommand::Pause) => Some(Change::Paused(true)),
        Some(PlacementCommand::Resume) => Some(Change::Paused(false)),
    };
    if let Some(change) = change {
        first.change_placement(change).await?;
    }
    let now = match args.wait {
        Some(timeout) => wait(&first, timeout, output, GetPlacementResponse::is_settled).await?,
        None => first.placement().await?,
    };
    let document = Document::of(&now);
    output.answer(&document, || document.text(output.color))
}

/// Reports the moves from time to time until `done` holds. Group 0 may lack a leader meanwhile.
pub(super) async fn wait(
    first: &Group,
    timeout: Duration,
    output: Output,
    done: impl Fn(&GetPlacementResponse) -> bool,
) -> Result<GetPlacementResponse, Failure> {
    let began = Instant::now();
    let mut reported = began;
    loop {
        let state = match first.poll_placement().await? {
            Polled::Answer(now) if done(&now) => return Ok(now),
            Polled::Answer(now) => Document::of(&now).summary(),
            Polled::Unavailable(why) => why,
        };
        if began.elapsed() >= timeout {
            let what = format!("not finished after {}: {state}", units::duration(timeout));
            return Err(Failure::refused(what)
                .advise("moves that are not cancelled continue; quorate placement shows what each waits for"));
        } else if reported.elapsed() >= REPORT_EVERY {
            output.remark(&state);
            reported = Instant::now();
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Runs `quorate group move`.
pub(super) async fn move_replica(
    args: &MoveArgs,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let (first, group) = (member::groups(global, output).await?.swap_remove(0), args.group);
    let change = args.from.zip(args.to).map_or(Change::Cancel(group), |(from, to)| {
        Change::MoveReplica(MoveReplica { group, from, to })
    });
    let identity = |map: &quorate_client::placement::PlacementMap| {
        map.group(group)?.moving.map(|step| (step.from, step.generation))
    };
    let begun = identity(&first.change_placement(change).await?);
    if begun.is_none() {
        output.remark(if args.to.is_some() { "nothing to move" } else { "nothing to cancel" });
    }
    let has_ended = |now: &GetPlacementResponse| {
        begun.is_none() || now.map.as_ref().and_then(identity) != begun
    };
    let ended = wait(&first, args.catch_up_timeout, output, has_ended).await?;
    let map = ended.map.clone().unwrap_or_default();
    let voters: Vec<u64> =
        map.group(group).into_iter().flat_map(|placed| placed.voters()).collect();
    let now = format!("group {group} is on nodes {}", list(&voters));
    if let Some(to) = args.to.filter(|to| !voters.contains(to)) {
        ended.obstacles.iter().for_each(|obstacle| output.remark(obstacle));
        if ended.failed_by_damage(group, to) {
            return Err(Failure::refused(format!("the move was cancelled; {now}")).advise(
                "the sender repairs itself; repeat the move when quorate status shows no unrepaired damage",
            ));
        }
        let otherwise = if map.paused { "" } else { ", or balancing has undone it" };
        return Err(Failure::refused(format!("the move was cancelled{otherwise}; {now}"))
        .advise(format!(
            "it is not repeated automatically. Check that node {to} is up, is not drained and has disk space; \
             quorate placement pause stops balancing"
        )));
    }
    if args.to.is_some() && !map.paused {
        output.note("balancing may move the replica again; quorate placement pause stops it");
    }
    output.answer(&serde_json::json!({ "group": group, "voters": voters }), || format!("{now}\n"))
}
