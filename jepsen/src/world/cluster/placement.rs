//! Enables placement, and waits until the replicas are where they belong.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail};
use quorate_jepsen_core::ids::Node;
use quorate_proto::admin::v1::{GetPlacementResponse, MoveReason, MoveReplica, MoveStatus};

use super::{Cluster, REPLICAS};
use crate::wait::until_slowly;

/// A node receives one replica at a time, and a failed move is retried only after a pause.
const SETTLED_WITHIN: Duration = Duration::from_secs(180);

impl Cluster {
    /// Enables placement, which moves the logs of group 0 to a new group.
    pub async fn enable_placement(&self) -> Result<()> {
        let heir = self.view().await.groups();
        self.run(&format!("placement enable --replicas {REPLICAS}")).await?;
        self.state.lock().heir = heir;
        self.settle_placement().await
    }

    /// What the leader of group 0 reports about replicas and moves.
    pub async fn placement(&self) -> Result<GetPlacementResponse> {
        self.api(self.view().await.leader(0)?.node)?.placement().await
    }

    /// Waits until no replica has to move. Balancing would begin only ten seconds after the last
    /// change, so this requests the moves that it has planned.
    pub async fn settle_placement(&self) -> Result<()> {
        let is_settled = async || {
            let mut leader = self.api(self.view().await.leader(0)?.node)?;
            let placement = leader.placement().await?;
            if placement.is_settled() {
                return Ok(());
            }
            for request in next_balancing(&placement.moves) {
                leader.move_replica(request).await?;
            }
            bail!("the moves are {:?}, and the groups {:?}", placement.moves, placement.groups)
        };
        until_slowly("waiting for placement", SETTLED_WITHIN, is_settled).await
    }

    /// The other members in a node's zone. Only they can take over its replicas.
    #[must_use]
    pub fn neighbours(&self, node: Node) -> Vec<Node> {
        let mut others = self.nodes();
        others.retain(|other| *other != node && self.zone(*other) == self.zone(node));
        others
    }
}

/// The waiting moves for balance that share neither a group nor a target with an earlier move.
fn next_balancing(moves: &[MoveStatus]) -> Vec<MoveReplica> {
    let mut groups = BTreeSet::new();
    let mut targets = BTreeSet::new();
    let mut requests = Vec::new();
    for status in moves.iter().filter(|status| status.group > 0) {
        let Some(step) = status.moving else { continue };
        let is_next = groups.insert(status.group) && targets.insert(step.to);
        if is_next && !status.started && step.reason() == MoveReason::Balance {
            requests.push(MoveReplica { group: status.group, from: step.from, to: step.to });
        }
    }
    requests
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::Move;

    use super::*;

    #[test]
    fn only_balancing_is_requested_and_it_overtakes_no_other_move() {
        let status = |group, to, reason: MoveReason, started| MoveStatus {
            group,
            moving: Some(Move { from: 1, to, reason: reason.into(), ..Move::default() }),
            started,
            ..MoveStatus::default()
        };
        let moves = [
            status(1, 4, MoveReason::Balance, true),
            status(2, 5, MoveReason::Repair, false),
            status(1, 6, MoveReason::Balance, false),
            status(3, 4, MoveReason::Balance, false),
            status(4, 7, MoveReason::Balance, false),
        ];
        assert_eq!(next_balancing(&moves), [MoveReplica { group: 4, from: 1, to: 7 }]);
    }
}
