//! The Kafka gateways, for the status page.
//!
//! A gateway holds a claim on the cursor of `_kafka/brokers` that is named after its id. The cursor's state is its address.

use quorate_proto::{admin::v1::KafkaGateway, services::KEPT_FOR};
use quorate_state_machine::read::CursorDescription;
use serde::Deserialize;

/// What a node reads of the state of a gateway's second cursor, `options-ID`.
#[derive(Deserialize)]
struct Published {
    /// The gateway was shut down on purpose.
    #[serde(default)]
    stopped: bool,
}

/// The gateways in the `cursors` of their log, except those that were shut down on purpose, or have been down for
/// long. The live gateways delete the cursors of those, but none may be left to do that.
///
/// `idle_ms` is the time since the group's last entry. Only entries advance the clock of leases, and
/// none may follow the last gateway's exit.
pub(super) fn gateways(cursors: &[CursorDescription], idle_ms: u64) -> Vec<KafkaGateway> {
    // A lease that another gateway has ended has no time, but it was over before that gateway's.
    let last_lease_end = cursors.iter().filter_map(lease_end).max();
    let is_recent = |found: &&CursorDescription| {
        let end = lease_end(found).or(last_lease_end);
        let now = found.now.saturating_add(idle_ms);
        end.is_some_and(|end| now.saturating_sub(end) < KEPT_FOR.as_millis() as u64)
    };
    let all = cursors.iter().filter(is_recent).filter_map(|found| gateway(found, idle_ms));
    all.filter(|gateway| gateway.up || !was_stopped(gateway, cursors)).collect()
}

fn lease_end(found: &CursorDescription) -> Option<u64> {
    found.cursor.claims.iter().map(|claim| claim.expires_ms).max()
}

fn was_stopped(gateway: &KafkaGateway, cursors: &[CursorDescription]) -> bool {
    let name = format!("options-{}", gateway.id);
    let Some(found) = cursors.iter().find(|found| found.name.as_str() == name) else {
        return false;
    };
    serde_json::from_slice::<Published>(&found.cursor.state).is_ok_and(|state| state.stopped)
}

fn gateway(found: &CursorDescription, idle_ms: u64) -> Option<KafkaGateway> {
    let now = found.now.saturating_add(idle_ms);
    Some(KafkaGateway {
        id: found.name.as_str().parse().ok()?,
        address: str::from_utf8(&found.cursor.state).ok()?.to_owned(),
        up: found.cursor.claims.iter().any(|claim| claim.expires_ms > now),
    })
}
