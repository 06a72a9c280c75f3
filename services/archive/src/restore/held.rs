//! A cluster that replaces a lost one gets its settings, which may still have `upgrade.hold`. It then stays at the
//! first format level, although it has no data that an earlier release would have to read.

use futures::future::select_ok;
use quorate_client::{Admin, Client};
use quorate_kit::{exit::Failure, output::Output};
use quorate_proto::admin::v1::GroupStatus;

/// The format level of a new group.
const FIRST_LEVEL: u32 = 1;

fn holds_nothing(group: &GroupStatus) -> bool {
    let is_by_choice = group.held_back_by.iter().any(|member| member.hold);
    group.level == FIRST_LEVEL && group.logs == 0 && is_by_choice
}

/// Raises the format level of a cluster without logs that only the setting holds back. Returns whether it has.
pub(super) async fn release(client: &Client, output: Output) -> Result<bool, Failure> {
    let Some(leaders) = leaders_if_empty(client).await else { return Ok(false) };
    for (group, leader) in leaders {
        let raised = leader.raise_level(group).await;
        raised.map_err(|error| Failure::from(error).at("the target cluster"))?;
    }
    output.remark(
        "the target cluster has upgrade.hold, but no logs to keep for an earlier release, so its \
         format level was raised. Remove that setting",
    );
    Ok(true)
}

/// The groups and their leaders. `None` also if that can't be found out: the caller has a refusal to report then.
async fn leaders_if_empty(client: &Client) -> Option<Vec<(u32, Admin)>> {
    let nodes = client.endpoints();
    let asked = nodes.iter().map(|node| Box::pin(async move { client.admin(node).status().await }));
    let (status, _others) = select_ok(asked).await.ok()?;
    // A node that is joining has no groups yet.
    if status.groups.is_empty() || !status.groups.iter().all(holds_nothing) {
        return None;
    }
    let mut leaders = Vec::new();
    for group in &status.groups {
        let leader = client.admin(&client.node_at(&group.leader.as_ref()?.address).ok()?);
        // A follower may not have applied the creation of a log.
        let current = leader.status().await.ok()?;
        current.groups.iter().find(|own| own.group == group.group && holds_nothing(own))?;
        leaders.push((group.group, leader));
    }
    Some(leaders)
}
