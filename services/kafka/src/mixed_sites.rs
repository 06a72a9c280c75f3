//! Warns if only some gateways of a Kafka cluster were given both sites. At a switch, those move and
//! the others stay, so that clients get two clusters with the same topics and groups.
//!
//! A gateway with several sites has a cursor on [`LOG`] that is named after its id.

use std::{collections::BTreeSet, convert::Infallible, time::Duration};

use quorate_client::{CursorMode, CursorPlace, Error, ErrorKind};
use quorate_proto::reserved::TWO_SITES_LOG as LOG;
use tokio::time::sleep;

use crate::{call::Gateway, sites::SITE_TIMEOUT};

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// A gateway that has just arrived needs a check of its own to set its cursor right.
const CHECKS_BEFORE_WARNING: u32 = 3;

/// Runs at one home, until it is dropped.
pub(crate) async fn watch(gateway: &Gateway) -> Infallible {
    let mut last = Vec::new();
    let mut checks: u32 = 0;
    loop {
        // The lease reports an outage of the site, and the next check repeats everything.
        if let Ok(staying) = staying_brokers(gateway).await {
            checks = if staying == last { checks.saturating_add(1) } else { 1 };
            if checks == CHECKS_BEFORE_WARNING && !staying.is_empty() {
                gateway.report(&format!(
                    "warning: only some gateways know both sites, so a switch would divide this \
                     Kafka cluster. Restart these with --other-site: {}",
                    staying.join(", ")
                ));
            }
            last = staying;
        }
        sleep(CHECK_EVERY).await;
    }
}

/// Records whether this gateway follows a switch. Returns the brokers that don't, if any other does.
async fn staying_brokers(gateway: &Gateway) -> Result<Vec<String>, Error> {
    let client = gateway.sites.client(gateway.sites.home()).with_timeout(SITE_TIMEOUT);
    let cursors = match client.cursors(LOG).await {
        Err(error) if error.kind() == ErrorKind::LogNotFound => Vec::new(),
        listed => listed?,
    };
    let mut following: BTreeSet<i32> =
        cursors.iter().filter_map(|cursor| cursor.name.parse().ok()).collect();
    let own_id = gateway.brokers.own_id();
    let own_cursor = own_id.to_string();
    let follows = gateway.sites.are_several();
    if follows && following.insert(own_id) {
        client.create_log(LOG, true).await?;
        let place = Some(CursorPlace::Oldest);
        client.set_cursor(LOG, &own_cursor, CursorMode::Ordered, place, None).await?;
    } else if !follows && following.remove(&own_id) {
        client.delete_cursor(LOG, &own_cursor).await?;
    }
    let live = gateway.brokers.live();
    if live.iter().all(|broker| !following.contains(&broker.id)) {
        return Ok(Vec::new());
    }
    let staying = live.iter().filter(|broker| !following.contains(&broker.id));
    Ok(staying.map(|it| format!("broker {} at {}:{}", it.id, it.host, it.port)).collect())
}
