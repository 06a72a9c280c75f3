//! Changes of members in a cluster with placement. They concern group 0, and the cluster moves the other groups.

use quorate_client::placement::GetPlacementResponse;
use quorate_kit::{exit::Failure, options::Global, output::Output};

use super::{
    Group, Wanted, addition, check_waiting, no_such_member, remove::wait_until_left, voter,
};
use crate::{args::MemberCommand, commands::placement::wait};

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
            addition(args).hand_to_placement(first).await?;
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
            let old = args.old;
            let timeout = args.catch_up_timeout;
            let removal = Wanted { add: None, remove: vec![old], within: timeout };
            let new = match (args.new, &args.peer, &args.client) {
                (Some(new), ..) if new == old => {
                    return Err(Failure::usage("a node can't replace itself"));
                }
                (Some(new), Some(peer), Some(client)) => {
                    // An earlier run may have done everything.
                    member(new).or_else(|_| member(old))?;
                    let replacement = Wanted { add: Some(voter(new, peer, client)), ..removal };
                    replacement.hand_to_placement(first).await?;
                    wait_until_left(first, &[old], timeout, output).await?;
                    new
                }
                _ => {
                    check_waiting(&member(old)?.client_address, global).await?;
                    removal.hand_to_placement(first).await?;
                    wait_until_left(first, &[old], timeout, output).await?;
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
