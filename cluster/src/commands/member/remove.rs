//! `quorate member remove`.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_client::{Member, placement::GetPlacementResponse};
use quorate_kit::{exit::Failure, options::Global, output::Output};
use quorate_proto::zones::CriticalZones;

use super::{Group, Wanted, groups, is_in, members, no_such_member};
use crate::{
    args::RemoveArgs,
    commands::placement::{critical_zones, list, wait},
};

pub(super) async fn run(args: &RemoveArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let ids = Vec::from_iter(BTreeSet::from_iter(args.ids.iter().copied()));
    let mut groups = groups(global, output).await?;
    let is_placed = groups[0].leader().await?.placement.is_some();
    if is_placed {
        groups.truncate(1);
    }
    // A node may be missing from some groups, if an earlier run was interrupted.
    let members = members(&groups).await?;
    if let Some(unknown) = ids.iter().find(|id| !members.iter().any(is_in(**id))) {
        return Err(no_such_member(*unknown, &members));
    }
    groups[0].warn_of_damage().await;
    let wanted = Wanted { add: None, remove: ids.clone(), within: args.catch_up_timeout };
    let zones = if is_placed {
        wanted.hand_to_placement(&groups[0]).await?;
        wait_until_left(&groups[0], &ids, wanted.within, output).await?
    } else {
        let zones = zones_without(&groups, &members, &ids)?;
        groups = wanted.carry_out(&groups).await?;
        zones
    };
    let numbers: Vec<u32> = groups.iter().map(|group| group.number).collect();
    let document = serde_json::json!({
        "node": args.ids[0],
        "nodes": ids,
        "groups": numbers,
        "critical_zones": zones.groups,
    });
    output.answer(&document, || {
        let mut text = format!("{} removed", subject(&ids));
        if !is_placed {
            let noun = if numbers.len() == 1 { "group" } else { "groups" };
            text += &format!(" from {noun} {}", list(&numbers));
        }
        for sentence in zones.sentences() {
            text += &format!("\nwarning: {sentence}");
        }
        text + "\n"
    })
}

/// "node 3 was", "nodes 3, 6 were".
fn subject(ids: &[u64]) -> String {
    match ids {
        [id] => format!("node {id} was"),
        _ => format!("nodes {} were", list(ids)),
    }
}

/// With placement: waits until the nodes have handed their replicas on, and have left.
pub(super) async fn wait_until_left(
    first: &Group,
    ids: &[u64],
    timeout: Duration,
    output: Output,
) -> Result<CriticalZones, Failure> {
    let planned = wait(first, timeout, output, |_| true).await?;
    // At this point the operator can still take the removal back.
    for sentence in critical_zones(&planned, &planned.moves).sentences() {
        output.remark(&format!("after this removal: {sentence}"));
    }
    let mut waiting = planned.moves.iter().filter(|status| !status.started);
    let has_to_move = waiting.any(|one| one.moving.is_some_and(|step| ids.contains(&step.from)));
    if has_to_move && planned.map.is_some_and(|map| map.paused) {
        // Success would tell a script that the machines can be switched off.
        let what = format!(
            "{} marked for removal, but no replica moves while placement is paused",
            subject(ids)
        );
        return Err(Failure::unknown(what)
            .advise("keep all nodes running; quorate placement resume completes the removal"));
    }
    let have_left =
        |now: &GetPlacementResponse| now.nodes.iter().all(|node| !ids.contains(&node.node_id));
    let now = wait(first, timeout, output, have_left).await?;
    Ok(critical_zones(&now, &now.moves))
}

/// Without placement: the zones that are critical once the nodes have left. Fails if no voter stays.
fn zones_without(
    groups: &[Group],
    members: &[Vec<Member>],
    ids: &[u64],
) -> Result<CriticalZones, Failure> {
    let mut voters: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    for (group, members) in groups.iter().zip(members) {
        let staying = members.iter().filter(|one| one.voter && !ids.contains(&one.node_id));
        voters.insert(group.number, staying.map(|member| member.node_id).collect());
    }
    if voters.values().any(Vec::is_empty) {
        return Err(Failure::refused("no other voter would be left; nothing was changed")
            .advise("add a node first"));
    }
    let zones = members[0].iter().map(|member| (member.node_id, member.zone.clone())).collect();
    Ok(CriticalZones::of(&zones, &voters))
}
