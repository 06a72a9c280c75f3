//! The state of a cursor, and what a change has removed from it.

use quorate_client::{Client, CursorInfo, CursorMode, Error, ErrorKind};
use serde_json::{Value, json};

use crate::output::units;

/// With the field names of `--output json`.
pub fn document(cursor: &CursorInfo) -> Value {
    let claim = |claim: &quorate_client::CursorClaim| {
        json!({
            "claim": claim.claim,
            "worker": claim.worker,
            "lease_left_ms": claim.lease_left_ms,
        })
    };
    json!({
        "name": cursor.name,
        "mode": mode(cursor),
        "offset": cursor.offset,
        "behind_records": cursor.behind_records,
        "jobs": cursor.jobs.map(|jobs| json!({
            "ready": jobs.ready,
            "running": jobs.running,
            "delayed": jobs.delayed,
            "full": jobs.full,
        })),
        "behind_bytes": cursor.behind_bytes,
        "oldest_ms": cursor.oldest_ms,
        "missed_records": cursor.missed_records,
        "dead_letters": cursor.dead_letters,
        "dead_letter_log": Some(&cursor.dead_letter_log).filter(|log| !log.is_empty()),
        "claims": cursor.claims.iter().map(claim).collect::<Vec<_>>(),
        "state_hex": units::hex(&cursor.state),
        "hold": cursor.hold.as_ref().map(|hold| json!({
            "max_bytes": hold.max_bytes,
            "max_age_ms": hold.max_age_ms,
        })),
    })
}

pub fn mode(cursor: &CursorInfo) -> &'static str {
    match CursorMode::of(cursor) {
        CursorMode::Ordered => "ordered",
        CursorMode::Shared => "shared",
    }
}

/// The cursor, if it exists.
///
/// # Errors
/// The cluster refuses it.
pub async fn find(client: &Client, log: &str, cursor: &str) -> Result<Option<CursorInfo>, Error> {
    match client.cursor(log, cursor).await {
        Err(error) if error.kind() == ErrorKind::CursorNotFound => Ok(None),
        found => found.map(Some),
    }
}
