//! The example in `docs/applications/locks.md`.

use std::time::{Duration, UNIX_EPOCH};

use quorate_client::{Acknowledgement, ClaimOptions, Client, CursorMode, CursorPlace, Result};
use serde_json::json;

pub async fn with_lock(
    client: &Client,
    name: &str,
    mut step: impl AsyncFnMut(u64) -> Result<bool>,
) -> Result<()> {
    let log = format!("_locks/{name}");
    let incarnation = Some(client.create_log(&log, true).await?.log.incarnation);
    let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
    let options = ClaimOptions { create, ..ClaimOptions::default() };
    let claim = loop {
        match client.claim(&log, "lock", &options).await?.claim {
            Some(claim) => break claim,
            None => tokio::time::sleep(Duration::from_millis(250)).await,
        }
    };
    let now_ms = UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    let token = client.fence(&log, Some(now_ms + claim), incarnation).await?.writer_epoch;
    let mut held = Acknowledgement { log, claim, incarnation, ..Default::default() };
    held.cursor = "lock".into();
    held.lease = Some(options.lease);
    let holding = json!({"token": token, "lease_ms": options.lease.as_millis() as u64});
    held.state = Some(holding.to_string().into());
    while !held.release {
        client.acknowledge(&held).await?;
        held.release = !step(token).await?;
    }
    held.state = Some("".into());
    client.acknowledge(&held).await.map(drop)
}
