//! Changes of members in a cluster with placement. They concern group 0, and the cluster moves the other groups.

use std::time::Duration;

use quorate_client::placement::{Change, GetPlacementResponse, NodeDuty, SetDuty};
use quorate_kit::{exit::Failure, options::Global, output::Output};

use super::{Group, check_waiting, no_such_member, remove::hand_on};
use crate::{args::MemberCommand, commands::placement::wait};

async fn set_duty(first: &Group, node_id: u64, duty: NodeDuty) -> Result<(), Failure> {
    first.change_placement(Change::Duty(SetDuty { node_id, duty: duty.into() })).await.map(drop)
}

async fn add(
    first: &Group,
    (id, duty): (u64, NodeDuty),
    (peer, client): (&str, &str),
    timeout: Duration,
) -> Result<(), Failure> {
    // A new read replica must not get a vote in between, and a member keeps its duty if the addresses are not its own.
    let is_new = first.leader().await?.members.nodes.iter().all(|member| member.node_id != id);
    if is_new {
        set_duty(first, id, duty).await?;
    }
    if let Err(failure) = first.add_learner(id, peer, client).await {
        // Otherwise a node that gets this id later would become a read replica.
        if is_new && first.leader().await?.members.nodes.iter().all(|member| member.node_id != id) {
            set_duty(first, id, NodeDuty::Store).await?;
        }
        return Err(failure);
    }
    set_duty(first, id, duty).await?;
    first.wait_until_caught_up(id, timeout).await
}

/// Runs `add` or `replace`.
pub(super) async fn run(
    command: &MemberCommand,
    first: &Group,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let leader = first.leader().await?;
    let members = [leader.members.nodes];
    let member = |id| {
        members[0]
            .iter()
            .find(|member| member.node_id == id)
            .ok_or_else(|| no_such_member(id, &members))
    };
    let (node, what) = match command {
        MemberCommand::Add(args) => {
            let duty = if args.learner { NodeDuty::Read } else { NodeDuty::Store };
            add(
                first,
                (args.id, duty),
                (&args.node.peer, &args.node.client),
                args.node.catch_up_timeout,
            )
            .await?;
            (
                args.id,
                "is now a member; quorate placement shows the replicas that it gets".to_owned(),
            )
        }
        _ if leader.placement.is_some_and(|map| map.paused) => {
            return Err(Failure::refused(
                "placement is paused, so no node can hand its replicas on; nothing was changed",
            )
            .advise("quorate placement resume ends the pause"));
        }
        MemberCommand::Replace(args) => {
            let (old, timeout) = (args.old, args.catch_up_timeout);
            let new = match (args.new, &args.peer, &args.client) {
                (Some(new), ..) if new == old => {
                    return Err(Failure::usage("a node can't replace itself"));
                }
                (Some(new), Some(peer), Some(client)) => {
                    // An earlier run may have done everything.
                    member(new).or_else(|_| member(old))?;
                    add(first, (new, NodeDuty::Store), (peer, client), timeout).await?;
                    hand_on(first, &[old], timeout, output).await?;
                    new
                }
                _ => {
                    check_waiting(&member(old)?.client_address, global).await?;
                    hand_on(first, &[old], timeout, output).await?;
                    let newcomer = |now: &GetPlacementResponse| {
                        now.nodes.iter().map(|node| node.node_id).find(|id| member(*id).is_err())
                    };
                    let now = wait(first, timeout, output, |now| {
                        newcomer(now).is_some() && now.moves.is_empty()
                    })
                    .await?;
                    newcomer(&now).expect("the wait has ended")
                }
            };
            (new, format!("replaced node {old}"))
        }
        MemberCommand::Remove(_)
        | MemberCommand::List(_)
        | MemberCommand::Lead(_)
        | MemberCommand::Drain(_) => {
            unreachable!("they add no node")
        }
    };
    output.answer(&serde_json::json!({ "node": node, "groups": [0] }), || {
        format!("node {node} {what}\n")
    })
}
