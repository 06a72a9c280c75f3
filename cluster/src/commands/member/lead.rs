//! `quorate member lead`. It works through any node, because the leader may be out of the clients' reach.

use std::time::{Duration, Instant};

use quorate_client::{Client, Endpoint, Error};
use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};
use quorate_proto::groups::joined;

use super::{CHECK_EVERY, groups::may_change};
use crate::{
    args::LeadArgs,
    commands::nodes::{self, NodeAnswer, answered},
};

/// Runs the command.
///
/// # Errors
/// The node can't lead one of the groups. It keeps those that it got before.
pub(super) async fn run(args: &LeadArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let mut answers = nodes::ask_all_briefly(&client).await;
    let groups = chosen_groups(args, &answers)?;
    for group in &groups {
        hand_over(&client, &mut answers, *group, args.id, global.timeout()).await?;
    }
    if let Some(why) = why_leaders_may_move(args.id, &answers) {
        output.note(why);
    }
    output.answer(&serde_json::json!({ "node": args.id, "groups": groups }), || {
        let list: Vec<String> = groups.iter().map(u32::to_string).collect();
        let noun = if list.len() == 1 { "group" } else { "groups" };
        format!("node {} now leads {noun} {}\n", args.id, list.join(", "))
    })
}

/// The group that was named, or all that the node can lead.
fn chosen_groups(args: &LeadArgs, answers: &[NodeAnswer]) -> Result<Vec<u32>, Failure> {
    let all = nodes::groups(answers);
    let Some(last) = all.last() else { return Err(nodes::no_answer(answers)) };
    match args.group {
        Some(only) if all.contains(&only) => Ok(vec![only]),
        Some(only) => {
            Err(Failure::usage(format!("there is no group {only}; the last one is {last}")))
        }
        None if nodes::placement(answers).is_none() => Ok(all),
        None => {
            let mut groups = joined(answered(answers));
            groups.retain(|group| group.voters.contains(&args.id));
            if groups.is_empty() {
                return Err(Failure::refused(format!(
                    "node {} is not a voter of any group",
                    args.id
                )));
            }
            Ok(groups.iter().map(|group| group.number).collect())
        }
    }
}

/// Where to send the request for a group.
struct Route<'a> {
    leader: u64,
    /// The node at `endpoint`.
    through: u64,
    endpoint: &'a Endpoint,
}

/// The latest leader if it has answered, or else a replica that knows it.
fn route(answers: &[NodeAnswer], group: u32) -> Option<Route<'_>> {
    let routes = answers.iter().filter_map(|answer| {
        let status = answer.status.as_ref().ok()?;
        let leader =
            status.groups.iter().find(|replica| replica.group == group)?.leader.as_ref()?;
        let route =
            Route { leader: leader.node_id, through: status.node_id, endpoint: &answer.endpoint };
        Some((leader.term, route))
    });
    routes
        .max_by_key(|(term, route)| (*term, route.through == route.leader))
        .map(|(_, route)| route)
}

async fn hand_over(
    client: &Client,
    answers: &mut Vec<NodeAnswer>,
    group: u32,
    to: u64,
    timeout: Duration,
) -> Result<(), Failure> {
    let end = Instant::now() + timeout;
    let refused = |error: Error| Failure::from(error).at(format!("group {group}"));
    loop {
        let failure = match route(answers, group) {
            Some(route) if route.leader == to && route.through == to => return Ok(()),
            Some(route) => {
                match client.admin(route.endpoint).transfer_leader(group, Some(to)).await {
                    Ok(Some(leader)) if leader.node_id != to => {
                        let what =
                            format!("group {group}: node {} was elected instead", leader.node_id);
                        let advice =
                            format!("check that node {to} is up, then run this command again");
                        return Err(Failure::refused(what).advise(advice));
                    }
                    Ok(_) => return Ok(()),
                    Err(error) if may_change(&error) => refused(error),
                    Err(error) => return Err(refused(error)),
                }
            }
            None => Failure::refused(format!("group {group} has no leader"))
                .advise("quorate status shows which nodes are up; a majority is needed"),
        };
        if Instant::now() >= end {
            return Err(failure);
        }
        tokio::time::sleep(CHECK_EVERY).await;
        *answers = nodes::ask_all_briefly(client).await;
    }
}

/// What may take the leaderships away from `node` again, although it stays healthy.
fn why_leaders_may_move(node: u64, answers: &[NodeAnswer]) -> Option<&'static str> {
    let zone = answered(answers).find(|status| status.node_id == node).map(|own| &own.zone);
    // Only group 0 has the preferred zones.
    let groups = answered(answers).flat_map(|status| &status.groups);
    let members = groups.filter_map(|group| group.members.as_ref());
    let preferred: Vec<&String> = members.flat_map(|members| &members.leaders_in).collect();
    if !preferred.is_empty() && zone.is_some_and(|zone| !preferred.contains(&zone)) {
        return Some(
            "the node is outside the preferred zones, so it hands over to any voter there within \
             seconds; quorate leaders shows the zones",
        );
    }
    let is_balanced = nodes::placement(answers).is_some_and(|map| !map.paused);
    is_balanced.then_some("balancing may move the leaders again; quorate placement pause stops it")
}
