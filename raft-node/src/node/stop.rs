//! The shutdown of a node, in order.

use std::time::Duration;

use super::{Fatal, running_node::RunningNode, serve::Servers};
use crate::{
    api::context::{LAST_APPENDS, LAST_READS},
    hand_over,
    raft::group::Group,
    repair::lost_files::PUT_BACK_WITHIN,
    runtime,
    shutdown::Phases,
};

/// Appends that were admitted are answered within this time, or their effect is unknown.
const DRAIN: Duration = LAST_APPENDS;

/// Timeout for handing over the leadership of all groups.
const HAND_OVER: Duration = Duration::from_secs(2);

/// Timeout for clients' calls and streams to end.
const CLOSE_CLIENTS: Duration = Duration::from_secs(3);

const _: () = assert!(
    LAST_READS.as_millis() < CLOSE_CLIENTS.as_millis(),
    "streams end before their connections are closed"
);

/// Timeout for the cores, and then for the peers.
const CLOSE_PEERS: Duration = Duration::from_secs(3);

/// Timeout for flushing the states.
const FLUSH: Duration = Duration::from_secs(20);

const POLL: Duration = Duration::from_millis(5);

/// Puts lost files back before a failure ends the node. They may be its cause, and the exit would make
/// their loss final.
pub(super) async fn after_failure(parts: &RunningNode, fatal: Fatal) -> Fatal {
    let repair = &parts.context.repair;
    let put_back = async {
        if repair.has_lost_files().await {
            tracing::error!(%fatal, "this node exits when its files are back");
            parts.context.stop.cancel();
            repair.until_files_are_back().await;
        }
    };
    if runtime::timeout(PUT_BACK_WITHIN, put_back).await.is_err() {
        tracing::error!("this node exits although a start may miss some of its files");
    }
    fatal
}

pub(super) async fn in_order(parts: RunningNode, servers: Servers) {
    // From here on new appends are refused with effect NONE, streams end, and the node is not
    // ready.
    parts.context.stop.cancel();
    let Servers { stop_clients, clients, stop_peers, peers, stop_http, .. } = servers;
    let running =
        parts.context.replicas.running().into_iter().map(|replica| replica.group().clone());
    let (admission, groups) = (&parts.context.admission, &running.collect::<Vec<_>>());
    Phases::new()
        .then("drain", DRAIN, || async {
            while admission.in_flight_bytes() + parts.context.relay.writes.in_flight_bytes() > 0 {
                runtime::sleep(POLL).await;
            }
        })
        .then("hand over", HAND_OVER, || async {
            let all = groups.iter().map(|group| hand_over::before_stop(&parts.peer_client, group));
            runtime::join_all(all).await;
        })
        .then("put files back", PUT_BACK_WITHIN, || parts.context.repair.until_files_are_back())
        .then("close clients", CLOSE_CLIENTS, || async move {
            stop_clients.cancel();
            // No error to handle: a panic aborts the process.
            let _ = clients.await;
        })
        .then("stop groups", CLOSE_PEERS, || async {
            runtime::join_all(groups.iter().map(Group::shutdown)).await;
        })
        .then("close peers", CLOSE_PEERS, || async move {
            stop_peers.cancel();
            let _ = peers.await;
        })
        .then("flush", FLUSH, || async {
            for group in groups {
                let store = group.store();
                if let Err(error) = runtime::blocking(move || store.flush()).await {
                    tracing::error!(%error, "the last flush failed; nothing is lost");
                }
            }
        })
        .run()
        .await;
    parts.file_watch.abort();
    parts.log_store.close();
    stop_http.cancel();
    tracing::info!("stopped");
}
