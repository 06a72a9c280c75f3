//! The calls between nodes that a restore of a group needs (docs/adr/0041): what is left of the
//! group, and whether a node has missed a restore.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use quorate_proto::{
    admin::v1::GroupRestore,
    raft::v1::{NodeReport, PlacementCall, Rehearsal, RehearsalCall},
};
use quorate_state_machine::level::FormatLevel;

use super::Placement;
use crate::{member::NodeId, membership::change::Members, peer::restores::VALID_FOR, runtime};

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
            && self.replicas.first().group().state().level() >= FormatLevel::SERVICE
    }

    /// Keeps `peer::restores` informed from now on. To be called before the replicas start.
    pub(crate) fn watch_restores(self: Arc<Self>) {
        if self.can_have_restores() {
            self.builds.restores.expire_at(runtime::now());
        }
        runtime::spawn(async move {
            loop {
                let began = runtime::now();
                if self.can_have_restores() {
                    self.check_restores().await;
                    self.builds.restores.expire_at(began + VALID_FOR);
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
        let ask_all = async {
            let members = first.group().members();
            let mut calls = Vec::new();
            for node in members.nodes.keys() {
                calls.push(self.ask_for_restores(&members, *node));
            }
            runtime::join_all(calls).await;
        };
        tokio::select! {
            biased;
            () = prove_map => {}
            _ = runtime::timeout(CHECK_WITHIN, ask_all) => {}
        }
        self.builds.restores.learn(&self.restores());
    }

    async fn ask_for_restores(&self, members: &Members, node: NodeId) {
        for _ in 0..ATTEMPTS {
            let call = PlacementCall { restores: true, ..PlacementCall::default() };
            // The peer client logs nodes that don't answer.
            if let Ok(report) = self.call(members, node, call).await {
                return self.builds.restores.learn(&report.restores);
            }
            runtime::sleep(RETRY_PAUSE).await;
        }
    }
}
