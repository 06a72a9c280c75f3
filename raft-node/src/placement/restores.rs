//! The calls between nodes that a restore of a group needs (docs/adr/0041): what is left of the
//! group, and whether a node has missed a restore.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::{
    admin::v1::GroupRestore,
    raft::v1::{NodeReport, PlacementCall, Rehearsal, RehearsalCall},
};

use super::{Placement, survey::REPORT_WITHIN};
use crate::{
    member::NodeId,
    peer::{book::PeerBook, client::PeerClient, restores::VALID_FOR, transport::PeerAddress},
    runtime::{self, Task},
};

const CHECK_EVERY: Duration = Duration::from_secs(2);
const POLL: Duration = Duration::from_millis(10);

/// A map with a proof of this age needs no calls. The renewals of the lease supply such proofs.
const MAP_AGE: Duration = Duration::from_secs(1);

/// After a pause, the first call may only find that its connection was closed.
const ATTEMPTS: u32 = 2;
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// A check ends in time for the next one, however the other nodes fail.
const CHECK_WITHIN: Duration = Duration::from_secs(3);
const _: () = assert!(3 * CHECK_WITHIN.as_secs() <= VALID_FOR.as_secs());

/// Answers a [`RehearsalCall`]; `None` if the replica does not run.
pub(crate) type Rehearse =
    Box<dyn Fn(RehearsalCall) -> BoxFuture<'static, Option<Rehearsal>> + Send + Sync>;

impl Placement {
    /// Asks a node what a restore would get from its replica; `None` if that does not run.
    pub(crate) async fn rehearse_at(
        &self,
        node: NodeId,
        call: RehearsalCall,
    ) -> Result<Option<Rehearsal>, String> {
        let members = self.replicas.first().group().members();
        let call = PlacementCall { rehearsal: Some(call), ..PlacementCall::default() };
        Ok(self.call(&members, node, call).await?.rehearsal)
    }

    pub(super) async fn answer_rehearsal(&self, call: RehearsalCall) -> NodeReport {
        let mut report = NodeReport::default();
        match self.rehearse.get() {
            Some(rehearse) => report.rehearsal = rehearse(call).await,
            None => report.refused = "the node is starting".to_owned(),
        }
        report
    }

    /// The restores in this node's map.
    pub(super) fn restores(&self) -> Vec<GroupRestore> {
        self.replicas.placement().map(|map| map.restores.clone()).unwrap_or_default()
    }

    fn can_have_restores(&self) -> bool {
        self.replicas.placement().is_some()
    }

    /// Keeps `peer::restores` informed from now on. To be called before the replicas start.
    pub(crate) fn watch_restores(self: Arc<Self>) {
        if self.can_have_restores() {
            self.builds.restores.require_checks();
        }
        runtime::spawn(async move {
            loop {
                let began = runtime::now();
                if self.can_have_restores() {
                    self.check_restores().await;
                    self.builds.restores.checked(began);
                } else {
                    self.builds.restores.need_no_check();
                }
                runtime::sleep(CHECK_EVERY.saturating_sub(began.elapsed())).await;
            }
        });
    }

    /// Groups have to serve without group 0. So unless the map is proven to be current, the maps of
    /// the nodes that answer must do.
    async fn check_restores(&self) {
        let first = self.replicas.first();
        // A core publishes its members a moment after its start.
        while first.group().members().nodes.is_empty() {
            runtime::sleep(POLL).await;
        }
        let prove_map = async {
            while !first.reader.freshness().catch_up(MAP_AGE, CHECK_WITHIN).await {
                runtime::sleep(RETRY_PAUSE).await;
            }
        };
        let members = first.group().members().nodes.into_iter();
        let nodes = members.map(|(node_id, it)| PeerAddress { node_id, address: it.address.peer });
        tokio::select! {
            biased;
            () = prove_map => {}
            () = ask_all(&self.client, nodes.collect()) => {}
        }
        self.builds.restores.learn(&self.restores());
    }
}

/// Keeps `peer::restores` informed on a node that has no map, because its replica of group 0 waits
/// for a repair. To be called before the other replicas start.
pub(crate) fn watch_without_map(client: Arc<PeerClient>, book: Arc<PeerBook>) -> Task<()> {
    client.builds().restores.require_checks();
    runtime::spawn(async move {
        loop {
            let began = runtime::now();
            let met = book.starts().all().into_iter();
            let nodes = met.map(|(node_id, it)| PeerAddress { node_id, address: it.address.peer });
            ask_all(&client, nodes.collect()).await;
            client.builds().restores.checked(began);
            runtime::sleep(CHECK_EVERY.saturating_sub(began.elapsed())).await;
        }
    })
}

/// Learns the restores in the maps of those `nodes` that answer in time.
async fn ask_all(client: &PeerClient, mut nodes: Vec<PeerAddress>) {
    nodes.retain(|node| node.node_id != client.me().node_id);
    let calls: Vec<_> = nodes.iter().map(|node| ask(client, node)).collect();
    // Silence is accepted.
    let _late = runtime::timeout(CHECK_WITHIN, runtime::join_all(calls)).await;
}

async fn ask(client: &PeerClient, node: &PeerAddress) {
    for _ in 0..ATTEMPTS {
        let call = PlacementCall { restores: true, ..PlacementCall::default() };
        // The peer client logs nodes that don't answer.
        if let Ok(report) = client.placement(node, call, REPORT_WITHIN).await
            && report.refused.is_empty()
        {
            return client.builds().restores.learn(&report.restores);
        }
        runtime::sleep(RETRY_PAUSE).await;
    }
}
