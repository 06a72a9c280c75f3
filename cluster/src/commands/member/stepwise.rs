//! Makes a change of members with several requests, where group 0 can't record it as one entry.
//!
//! A step stays in effect when a later one fails or the command is interrupted. Run again, the command
//! continues from there.

use std::time::{Duration, Instant};

use quorate_client::{
    Error, ErrorKind, Member,
    placement::{self, NodeDuty, PlacementMap, SetDuty},
};
use quorate_kit::exit::Failure;
use quorate_proto::admin::v1::NewMember;

use super::{Group, Wanted, groups::Leader, is_in};

/// A removal fails when this many successive leaders were among the nodes to be removed.
const MAX_HAND_OVERS: usize = 10;

/// A change of the members.
struct Change {
    /// The node that gets a vote.
    promote: Option<u64>,
    /// The nodes that are removed.
    remove: Vec<u64>,
}

/// Without placement: changes one group after the other.
pub(super) async fn change_groups(wanted: &Wanted, groups: &[Group]) -> Result<(), Failure> {
    if let Some(new) = &wanted.add {
        for group in groups {
            group.add_learner(new).await?;
        }
    }
    let promote = wanted.add.as_ref().filter(|new| !new.read_replica).map(|new| new.node_id);
    let change = Change { promote, remove: wanted.remove.clone() };
    let in_order: Vec<&Group> = match change.remove.is_empty() {
        true => groups.iter().collect(),
        false => in_order_of_removal(groups).collect(),
    };
    for group in in_order {
        if let Some(new) = &wanted.add {
            group.wait_until_caught_up(new.node_id, wanted.within).await?;
        }
        if promote.is_some() || !change.remove.is_empty() {
            group.change(&change, wanted.within).await?;
        }
    }
    Ok(())
}

/// A node leaves a group only after the groups that were split from it, which have higher numbers.
/// If it has missed a split, it can get its replica of the new group only as a member of the old one,
/// and the new group may need its vote.
fn in_order_of_removal(groups: &[Group]) -> impl Iterator<Item = &Group> {
    assert!(groups.is_sorted_by_key(|group| group.number), "groups are listed by number");
    groups.iter().rev()
}

/// With placement: adds the new node to group 0, and sets one duty after the other.
pub(super) async fn change_duties(wanted: &Wanted, first: &Group) -> Result<(), Failure> {
    if let Some(new) = &wanted.add {
        add_with_duty(first, new).await?;
        first.wait_until_caught_up(new.node_id, wanted.within).await?;
    }
    let leader = first.leader().await?;
    if let Some(map) = &leader.placement {
        check_enough_remain(&wanted.remove, &leader.members.nodes, map)?;
    }
    first.set_duty(&wanted.remove, NodeDuty::Leave).await
}

async fn add_with_duty(first: &Group, new: &NewMember) -> Result<(), Failure> {
    let id = new.node_id;
    let duty = if new.read_replica { NodeDuty::Read } else { NodeDuty::Store };
    // A new read replica must not get a vote in between, and a member keeps its duty if the
    // addresses are not its own.
    let is_new = !is_in(id)(&first.leader().await?.members.nodes);
    if is_new {
        first.set_duty(&[id], duty).await?;
    }
    if let Err(failure) = first.add_learner(new).await {
        // Otherwise a node that gets this id later would become a read replica.
        if is_new && !is_in(id)(&first.leader().await?.members.nodes) {
            first.set_duty(&[id], NodeDuty::Store).await?;
        }
        return Err(failure);
    }
    first.set_duty(&[id], duty).await
}

/// The cluster checks one node at a time, so it might accept only the first of several.
fn check_enough_remain(ids: &[u64], members: &[Member], map: &PlacementMap) -> Result<(), Failure> {
    let all = members.iter().map(|member| member.node_id);
    let stores: Vec<u64> = all.filter(|id| map.duty(*id) == NodeDuty::Store).collect();
    let left = stores.iter().filter(|id| !ids.contains(id)).count();
    if ids.len() == 1 || left >= stores.len().min(map.replicas as usize) {
        return Ok(());
    }
    let what = format!(
        "each group has {} replicas, and the nodes left for them would be {left}; nothing was changed",
        map.replicas
    );
    Err(Failure::refused(what).advise("add nodes first"))
}

impl Leader {
    /// The most advanced voter that is not `removed`. `None` leaves the choice to the leader, if
    /// only it is removed.
    fn successor(&self, removed: &[u64]) -> Option<u64> {
        let staying =
            self.members.nodes.iter().filter(|one| one.voter && !removed.contains(&one.node_id));
        let best = staying.max_by_key(|one| self.matched.get(&one.node_id))?;
        (removed.len() > 1).then_some(best.node_id)
    }
}

impl Group {
    /// Adds a node as a learner, unless it is a member.
    async fn add_learner(&self, new: &NewMember) -> Result<(), Failure> {
        let NewMember { node_id, peer_address, client_address, .. } = new;
        let add = async |leader: &Leader| {
            leader.admin.add_learner(self.number, *node_id, peer_address, client_address).await
        };
        self.ask_leader(add).await.map(drop)
    }

    /// Gives nodes a duty; for group 0. The requests follow each other without a pause, so
    /// that the cluster plans for all of them together.
    async fn set_duty(&self, nodes: &[u64], duty: NodeDuty) -> Result<(), Failure> {
        let mark = async |leader: &Leader| {
            for node_id in nodes.iter().copied() {
                let request = SetDuty { node_id, duty: duty.into() };
                leader.admin.change_placement(placement::Change::Duty(request)).await?;
            }
            Ok(())
        };
        self.ask_leader(mark).await
    }

    /// Makes the change. If the leader is to be removed, another node takes over first.
    /// `verify_within` limits the wait for the remaining replicas to verify their data.
    async fn change(&self, change: &Change, verify_within: Duration) -> Result<(), Failure> {
        let began = Instant::now();
        let change = async |leader: &Leader| {
            if change.remove.contains(&leader.id) {
                leader.admin.transfer_leader(self.number, leader.successor(&change.remove)).await?;
                // The next leader makes the change.
                return Ok(false);
            }
            let promote = change.promote.as_slice();
            let remove = change.remove.as_slice();
            let only_if = Some(leader.members.log_index);
            loop {
                match leader.admin.change_members(self.number, promote, remove, only_if).await {
                    Err(error) if is_verifying(&error) && began.elapsed() < verify_within => {
                        self.output.remark(&format!(
                            "group {}: the other replicas are being verified",
                            self.number
                        ));
                        tokio::time::sleep(error.retry_after()).await;
                    }
                    changed => return changed.map(|_| true),
                }
            }
        };
        for _ in 0..MAX_HAND_OVERS {
            if self.ask_leader(&change).await? {
                return Ok(());
            }
        }
        let what = format!("group {}: no node that would remain takes over as leader", self.number);
        Err(Failure::refused(what).advise("quorate status shows whether they are up"))
    }
}

/// Whether a removal only has to wait for the remaining replicas to read their data back.
fn is_verifying(error: &Error) -> bool {
    error.kind() == ErrorKind::Invalid && !error.retry_after().is_zero()
}
