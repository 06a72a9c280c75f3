//! Splits groups and places them, as the command line does.

use std::time::Duration;

use quorate_client::{
    Admin, Client, Error,
    placement::{Change, GetPlacementResponse},
};
use quorate_kit::exit::Failure;
use quorate_local::until;

const TIMEOUT: Duration = Duration::from_secs(120);
const MOVES_TIMEOUT: Duration = Duration::from_secs(3600);
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Repeats a call until a node accepts it.
pub async fn ask<T>(
    client: &Client,
    call: impl AsyncFn(Admin) -> Result<T, Error>,
) -> Result<T, Failure> {
    let each = async || {
        let mut refusals = Vec::new();
        for node in client.endpoints() {
            match call(client.admin(&node)).await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    if let Some(leader) =
                        error.leader().and_then(|leader| client.node_at(&leader.address).ok())
                        && let Ok(answer) = call(client.admin(&leader)).await
                    {
                        return Ok(answer);
                    }
                    refusals.push(error.to_string());
                }
            }
        }
        Err(refusals.join("; "))
    };
    until(TIMEOUT, each).await.map_err(|why| Failure::refused(why.to_string()))
}

pub async fn split(client: &Client, new_group: u32) -> Result<(), Failure> {
    ask(client, async |admin| admin.split_group(new_group, false).await).await
}

/// Gives a cluster of one group this many, each on three nodes.
pub async fn place(client: &Client, groups: u32) -> Result<GetPlacementResponse, Failure> {
    ask(client, async |admin| admin.change_placement(Change::Replicas(3)).await).await?;
    settled(client).await?;
    for new_group in 2..=groups {
        split(client, new_group).await?;
    }
    settled(client).await
}

/// Waits until no move is left.
pub async fn settled(client: &Client) -> Result<GetPlacementResponse, Failure> {
    let began = std::time::Instant::now();
    loop {
        let now = ask(client, async |admin| admin.placement().await).await?;
        if now.is_settled() && now.nodes.iter().all(|node| node.silent_ms.is_none()) {
            return Ok(now);
        } else if began.elapsed() > MOVES_TIMEOUT {
            return Err(Failure::refused(format!("the moves don't end: {:?}", now.moves.first())));
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}
