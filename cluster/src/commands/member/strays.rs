//! Removes a node that group 0 doesn't list, and that therefore can't get a goal.
//!
//! Stored data can have one: releases up to 0.7.0 removed a node from group 0 first, and could be
//! interrupted. A program that calls `ChangeMembers` itself can leave one behind too.

use std::time::{Duration, Instant};

use quorate_client::{Error, ErrorKind};
use quorate_kit::exit::Failure;

use super::{Group, groups::Leader, is_in};

/// Removes the node from the groups that have it. `within` limits the wait in each group.
pub(super) async fn remove(node: u64, groups: &[Group], within: Duration) -> Result<(), Failure> {
    // A node that has missed a split gets its replica of the new group only as a member of the old
    // one, and the new group may need its vote. So it leaves the higher numbers first.
    for group in groups.iter().rev() {
        let end = Instant::now() + within;
        while let Some(pause) = group.ask_leader(async |at| step(node, group, at).await).await? {
            if Instant::now() >= end {
                let what = format!("group {}: node {node} is not removed yet", group.number);
                return Err(Failure::refused(what).advise("run this command again"));
            }
            tokio::time::sleep(pause).await;
        }
    }
    Ok(())
}

/// Returns the pause before the next step, or `None` if the node has left the group.
async fn step(node: u64, group: &Group, leader: &Leader) -> Result<Option<Duration>, Error> {
    if !is_in(node)(&leader.members.nodes) {
        return Ok(None);
    }
    if leader.id == node {
        leader.admin.transfer_leader(group.number, None).await?;
        return Ok(Some(Duration::ZERO));
    }
    let only_if = Some(leader.members.log_index);
    match leader.admin.change_members(group.number, &[], &[node], only_if).await {
        // The remaining replicas read their data back first.
        Err(error) if error.kind() == ErrorKind::Invalid && !error.retry_after().is_zero() => {
            Ok(Some(error.retry_after()))
        }
        changed => changed.map(|_| None),
    }
}
