//! The example in `docs/locks.md`.

use std::time::{Duration, UNIX_EPOCH};

use quorate_client::{Acknowledgement, ClaimOptions, Client, CursorMode, CursorPlace, Result};
use serde_json::{Value, json};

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
        replace_dropped_claim(client, &log).await?;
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

/// Claims the lock for one lease of a holder that has lost its claim, and may still be working.
async fn replace_dropped_claim(client: &Client, log: &str) -> Result<()> {
    let cursors = client.cursors(log).await?;
    if let Some(cursor) = cursors.iter().find(|cursor| cursor.name == "lock")
        && cursor.claims.is_empty()
        && let Ok(holding) = serde_json::from_slice::<Value>(&cursor.state)
        && let Some(lease) = holding["lease_ms"].as_u64().map(Duration::from_millis)
    {
        client.claim(log, "lock", &ClaimOptions { lease, ..ClaimOptions::default() }).await?;
    }
    Ok(())
}
