//! A node while its replica of group 0 waits for a repair.
//!
//! Group 0 has the principals and the placement map, so such a node can't know who may read what. The
//! services for clients are not built yet, and `ports` refuses every call. The other replicas vote
//! and store entries, so that their groups keep their majorities, but leave the leadership to others.

mod ports;

use std::{convert::Infallible, sync::Arc, time::Duration};

use super::{
    Fatal,
    assembly::{Base, Started, storage},
    neighbours, no_signals,
    running_node::peer_addresses,
    unopened::Damaged,
    watch_log_and_peers,
};
use crate::{
    config::Config,
    hand_over::{self, Cause},
    log_store::LogStore,
    member::ReplicaId,
    membership::identity::{replica_dir, replicas_on_disk},
    peer::client::PeerClient,
    placement::restores,
    raft::{
        generations,
        group::{Group, Role},
    },
    replicas::{FIRST, Replica},
    runtime,
    shutdown::Signals,
};

const CHECK_EVERY: Duration = Duration::from_millis(250);

/// Election timeouts that the other voters get to elect a leader among themselves.
const HEAD_START: u32 = 3;

pub(super) struct WithoutFirst<'a> {
    pub base: &'a Base,
    pub config: &'a Arc<Config>,
    pub log_store: &'a LogStore,
}

impl WithoutFirst<'_> {
    /// Runs the other replicas until that of group 0 runs too. `None` after a signal.
    pub(super) async fn run(
        &self,
        damaged: Damaged,
        signals: &mut Signals,
    ) -> Result<Option<Started>, Fatal> {
        let parts = &self.base.parts;
        // Leaders hand nothing to a drained node.
        parts.host.builds().set_drained(true);
        let repairing = parts.begin_repair(damaged);
        let checks = restores::watch_without_map(parts.peer_client.clone(), self.base.book.clone());
        let others = self.open_others().await?;
        let groups: Vec<Group> = others.iter().map(|replica| replica.group().clone()).collect();
        let config = self.config.clone();
        parts.host.set_addresses(move |node| peer_addresses(&config, &groups, node));
        tracing::warn!(replicas = others.len(), "serving only peers until group 0 is repaired");

        let sources = tokio::select! {
            biased;
            fatal = watch_log_and_peers(self.config, self.log_store, &parts.peer_client) => {
                return Err(fatal);
            }
            fatal = parts.failure() => return Err(fatal),
            signal = signals.first() => {
                // No client waits, and what the replicas have confirmed is in the Raft log.
                let signal = signal.map_err(no_signals)?;
                tracing::info!(signal, "stopped before group 0 was repaired");
                return Ok(None);
            }
            sources = repairing.done() => sources?,
            never = self.maintain(&others) => match never {},
        };
        let first = parts.open_repaired(FIRST.into(), &sources).await?;
        // The complete node makes its own checks.
        checks.abort();
        others.iter().for_each(|replica| replica.group().stand_for_election(true));
        parts.host.builds().set_drained(false);
        Ok(Some(Started { first, others }))
    }

    /// Keeps leaderships away, and makes backups of this disk outdated, as any node that votes does.
    async fn maintain(&self, others: &[Arc<Replica>]) -> Infallible {
        let peers = &self.base.parts.peer_client;
        let standing_back: Vec<_> =
            others.iter().map(|replica| stand_back(peers, replica)).collect();
        let renewing = async {
            loop {
                runtime::sleep(neighbours::RENEW).await;
                neighbours::renew_start(self.config, &self.base.parts.peer_client).await;
            }
        };
        futures::future::join(renewing, runtime::join_all(standing_back)).await.0
    }

    async fn open_others(&self) -> Result<Vec<Arc<Replica>>, Fatal> {
        let data_dir = &self.config.data_dir;
        let mut found = replicas_on_disk(data_dir).map_err(|e| storage("the data directory", e))?;
        found.retain(|replica| generations::has_state(&data_dir.join(replica_dir(*replica))));
        let has_vote =
            |replica: &ReplicaId| self.log_store.group(replica.group.0).state().vote.is_some();
        let mut opened = Vec::new();
        for id in safe_to_start(&found, has_vote) {
            match self.base.parts.open(id).await.map_err(Fatal::from) {
                Ok(replica) => {
                    replica.group().stand_for_election(false);
                    opened.push(replica);
                }
                // It may be half deleted. If the node should have it, it is opened again later.
                Err(why) => tracing::warn!(group = id.group.0, %why, "a replica waits for group 0"),
            }
        }
        Ok(opened)
    }
}

/// The replicas among those `found`, which are in order, that may run without the placement map.
///
/// A dropped replica that still has its votes is as harmless as one on a node that has not heard of
/// the move. One whose Raft log was cleared must never start again, and of two generations it is
/// unknown which one the log belongs to.
fn safe_to_start(found: &[ReplicaId], has_vote: impl Fn(&ReplicaId) -> bool) -> Vec<ReplicaId> {
    let by_group = found.chunk_by(|a, b| a.group == b.group);
    let single = by_group.filter(|generations| generations.len() == 1).flatten().copied();
    single.filter(|replica| replica.group != FIRST && has_vote(replica)).collect()
}

/// Leaves the leadership to the others. If this replica has the longest log, only it can be elected,
/// so it then leads until another voter has caught up.
async fn stand_back(peers: &PeerClient, replica: &Replica) {
    let group = replica.group();
    let began = runtime::now();
    loop {
        let silence = replica.contact.age().unwrap_or_else(|| began.elapsed());
        group.stand_for_election(silence > group.leader_lease() * HEAD_START);
        if group.role() == Role::Leader
            && let Err(why) = hand_over::run(peers, group, Cause::Planned, None).await
        {
            tracing::warn!(group = group.id.0, "no voter has taken the leadership over yet: {why}");
        }
        runtime::sleep(CHECK_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::GroupId;

    use super::*;

    #[test]
    fn a_replica_that_may_have_lost_its_votes_waits_for_the_map() {
        let replica = |(group, generation)| ReplicaId { group: GroupId(group), generation };
        let found = [(0, 0), (1, 0), (2, 0), (2, 7), (3, 0), (4, 9)].map(replica);
        let started = safe_to_start(&found, |replica| replica.group != GroupId(3));
        assert_eq!(started, [(1, 0), (4, 9)].map(replica));
    }
}
