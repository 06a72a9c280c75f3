//! Which logs of groups this gateway serves: taking them over, and giving them up.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
use kafka_protocol::ResponseError::NotCoordinator;
use quorate_client::ErrorKind;
use tokio::{
    sync::{Mutex, watch},
    time::{sleep, timeout},
};

use super::{
    Answer,
    access::User,
    coordinator::Coordinator,
    expiry, handover,
    names::{self, LOGS},
    unrecorded::Searches,
};
use crate::{
    brokers,
    call::{Call, Gateway},
};

/// Kafka's default for `group.consumer.session.timeout.ms`.
const DEFAULT_SESSION_TIMEOUT: Duration = Duration::from_secs(45);
const TICK: Duration = Duration::from_millis(200);
/// How soon a coordinator that only gets heartbeats notices that it was fenced.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(2);
/// How long a request waits for its log to be loaded.
const LOAD_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before a log is fenced again. Two gateways that both believe they own it take turns at this pace.
const REST: Duration = Duration::from_secs(1);
/// Between the attempts of a request that waits for the gateway's move to another site.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(100);

#[derive(Clone, Default)]
enum Status {
    /// Requests wait, if the log belongs to this gateway.
    #[default]
    Unloaded,
    Serving(Arc<Coordinator>),
    /// Requests are refused at once. After a pause, the gateway's sockets hold commits that their senders gave up on
    /// long ago. If these waited for the next coordinator, they would get its epochs and overwrite newer offsets.
    Resting,
}

#[derive(Default)]
struct Slot {
    status: watch::Sender<Status>,
    arrivals: Mutex<()>,
}

pub(crate) struct Groups {
    slots: [Slot; LOGS],
    pub(super) searches: Searches,
    /// For members of KIP-848. Classic members choose their own, and a group can have its own.
    pub session_timeout: Duration,
}

impl Groups {
    pub fn new(session_timeout: Option<Duration>) -> Self {
        Self {
            slots: Default::default(),
            searches: Searches::default(),
            session_timeout: session_timeout.unwrap_or(DEFAULT_SESSION_TIMEOUT),
        }
    }

    /// Closes all coordinators after [`run`] was dropped. Requests wait for the next ones.
    pub fn unload(&self) {
        for slot in &self.slots {
            if let Status::Serving(coordinator) = slot.status.send_replace(Status::Unloaded) {
                coordinator.close();
            }
        }
    }
}

pub(crate) fn may_see_name(call: &Call, group: &str) -> bool {
    user(call).may_see_name(group)
}

pub(super) fn owns(gateway: &Gateway, index: usize) -> bool {
    gateway.brokers.may_coordinate() && is_assigned(gateway, index)
}

/// Whether the log belongs to this gateway as soon as it has its lease.
fn is_assigned(gateway: &Gateway, index: usize) -> bool {
    let live = gateway.brokers.live();
    brokers::owner(&live, &names::log_name(index)).id == gateway.brokers.own_id()
}

/// For a request to leave that has found no coordinator. Most clients send it only once, and its member would keep
/// its partitions for a whole session. So while the gateway moves to another site, this pauses and returns `true`.
pub(super) async fn should_retry_leave(call: &Call, group: &str) -> bool {
    let gateway = &call.gateway;
    if !is_assigned(gateway, names::hash(group) % LOGS) {
        return false;
    }
    if gateway.sites.is_settling() {
        sleep(RETRY_AFTER).await;
        return true;
    }
    gateway.service.remind(&format!(
        "a member could not leave the group \"{group:.200}\", which has no coordinator at the moment. \
         Unless it tries again, its partitions wait until its session expires"
    ));
    false
}

/// The coordinator of a log. `None`: the log belongs to another gateway.
pub(super) async fn of_log(gateway: &Gateway, index: usize) -> Option<Answer<Arc<Coordinator>>> {
    if !owns(gateway, index) {
        return None;
    }
    let mut status = gateway.groups.slots[index].status.subscribe();
    let loaded = status.wait_for(|status| !matches!(status, Status::Unloaded));
    let status = timeout(LOAD_TIMEOUT, loaded).await.ok().and_then(Result::ok);
    Some(match status.as_deref() {
        Some(Status::Serving(coordinator)) => Ok(coordinator.clone()),
        _ => Err(NotCoordinator),
    })
}

pub(super) async fn coordinator(call: &Call, group: &str) -> Answer<Arc<Coordinator>> {
    of_log(&call.gateway, names::hash(group) % LOGS).await.unwrap_or(Err(NotCoordinator))
}

/// The coordinator and an epoch for a commit. Epochs are in the order of arrival, also while the log is loading.
pub(super) async fn for_commit(call: &Call, group: &str) -> Answer<(Arc<Coordinator>, u64)> {
    let in_turn = async {
        let _turn = call.gateway.groups.slots[names::hash(group) % LOGS].arrivals.lock().await;
        let coordinator = coordinator(call, group).await?;
        coordinator.next_commit_epoch().map(|epoch| (coordinator, epoch))
    };
    timeout(LOAD_TIMEOUT, in_turn).await.unwrap_or(Err(NotCoordinator))
}

pub(super) fn user(call: &Call) -> User<'_> {
    let caller = &call.caller;
    User {
        principal: &caller.principal,
        administrator: caller.administrator,
        rights: &caller.rights,
        exclusive: &call.gateway.exclusive,
        tenant: caller.tenant.name(),
        quota_bytes: caller.tenant.shard_bytes(),
    }
}

pub(crate) async fn run(gateway: Arc<Gateway>) {
    let logs = (0..LOGS).map(|index| keep_serving(&gateway, index));
    join_all(logs).await;
}

async fn keep_serving(gateway: &Gateway, index: usize) {
    let status = &gateway.groups.slots[index].status;
    loop {
        while !owns(gateway, index) {
            sleep(TICK).await;
        }
        if let Err(error) = serve(gateway, index).await
            && error.kind() != ErrorKind::Fenced
        {
            let log = names::log_name(index);
            gateway.report(&format!("can't coordinate the groups of {log}; retrying: {error}"));
        }
        if let Status::Serving(coordinator) = status.send_replace(Status::Resting) {
            coordinator.close();
        }
        // Counts only time in which the gateway runs, and could refuse old requests.
        for _ in 0..REST.as_millis() / TICK.as_millis() {
            sleep(TICK).await;
        }
        status.send_replace(Status::Unloaded);
    }
}

async fn serve(gateway: &Gateway, index: usize) -> quorate_client::Result<()> {
    let log = names::log_name(index);
    let home = gateway.sites.home();
    let (journal, loaded) = handover::take_over(gateway, home, index).await?;
    let log_bytes = loaded.log_bytes;
    let coordinator = Arc::new(Coordinator::new(journal, loaded));
    gateway.groups.slots[index].status.send_replace(Status::Serving(coordinator.clone()));
    let ticks = async {
        while owns(gateway, index) && coordinator.tick().is_ok() {
            sleep(TICK).await;
        }
    };
    let confirmations = async {
        loop {
            sleep(CONFIRM_INTERVAL).await;
            // If it was fenced, the coordinator has closed, and the next tick ends the tenure.
            if let Err(error) = coordinator.close_if_fenced().await {
                gateway.report(&format!("can't check who coordinates {log}: {error}"));
                // Without a lease, only this check shows that the groups have no other coordinator.
                if !gateway.brokers.has_lease() {
                    coordinator.close();
                }
            }
        }
    };
    tokio::select! {
        ended = coordinator.keep_storing(log_bytes) => ended,
        () = ticks => Ok(()),
        never = confirmations => never,
        never = handover::keep_standbys(gateway, home, index, &coordinator) => match never {},
        never = expiry::keep_expiring(gateway, &coordinator) => match never {},
    }
}
