//! Changes the members of one group after the other, where group 0 can't record the change.
//!
//! A group stays changed when a later one fails or the command is interrupted. Run again, the command
//! continues from there.

use std::time::{Duration, Instant};

use quorate_client::{Error, ErrorKind};
use quorate_kit::exit::Failure;

use super::{Group, Wanted, groups::Leader};

/// A removal fails when this many successive leaders were among the nodes to be removed.
const MAX_HAND_OVERS: usize = 10;

/// A change of the members.
struct Change {
    /// The node that gets a vote.
    promote: Option<u64>,
    /// The nodes that are removed.
    remove: Vec<u64>,
}

pub(super) async fn run(wanted: &Wanted, groups: &[Group]) -> Result<(), Failure> {
    if let Some(new) = &wanted.add {
        for group in groups {
            group.add_learner(new.node_id, &new.peer_address, &new.client_address).await?;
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

impl Leader {
    /// The most advanced voter that is not `removed`. `None` leaves the choice to the leader, if
    /// only it is removed.
    fn successor(&self, removed: &[u64]) -> Option<u64> {
        let stays = |id: &u64| {
            let votes = self.members.nodes.iter().any(|one| one.node_id == *id && one.voter);
            votes && !removed.contains(id)
        };
        let staying = self.matched.iter().filter(|(id, _)| stays(id));
        let (best, _) = staying.max_by_key(|(_, matched)| *matched)?;
        (removed.len() > 1).then_some(*best)
    }
}

impl Group {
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
            let (promote, remove) = (change.promote.as_slice(), change.remove.as_slice());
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
