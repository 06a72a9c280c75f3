//! Puts a `cleanup.policy` into effect that was set before the cluster could carry it out.

use std::{collections::HashSet, time::Duration};

use parking_lot::Mutex;
use quorate_client::topic::{Change, Topic};

use crate::call::Call;

/// The least time between two attempts for a topic.
const RETRY_AFTER: Duration = Duration::from_secs(15);

/// The topics with a current or recent attempt.
#[derive(Default)]
pub(crate) struct Upgrades(Mutex<HashSet<String>>);

/// Begins an attempt if a topic that a client uses needs one. It acts as the gateway's principal,
/// because the client has asked for no change.
pub(super) fn consider(call: &Call, topic: &Topic) {
    if !topic.awaits_policy() || topic.applying || topic.is_retention_off() {
        return;
    }
    let gateway = call.gateway.clone();
    let name = topic.name().to_owned();
    if !gateway.upgrades.0.lock().insert(name.clone()) {
        return;
    }
    tokio::spawn(async move {
        let topics = gateway.own.topics();
        let unchanged = Change::default();
        loop {
            let failure = topics.configure(&name, &unchanged).await.err();
            if let Some(error) = &failure {
                gateway.report(&format!(
                    "the cleanup.policy of topic {name} is not in effect yet: {error}. Set it \
                     again with `quorate topic configure`"
                ));
            }
            tokio::time::sleep(RETRY_AFTER).await;
            if !failure.is_some_and(|error| error.is_outage()) {
                break;
            }
        }
        gateway.upgrades.0.lock().remove(&name);
    });
}
