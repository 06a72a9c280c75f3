//! What every node does for placement: it reports, takes the steps of the groups that it leads, and tells the other
//! nodes which those are.

use std::{sync::Arc, time::Duration};

use quorate_proto::raft::v1::{GroupReport, MoveStep, NodeReport, PlacementCall, ReplicaReport};
use quorate_state_machine::{
    command::SplitStep,
    planted,
    split::Phase,
    types::{GroupId, LogIndex},
};

use super::Placement;
use crate::{
    disk::volume,
    hand_over::{self, Cause},
    member::{Listed, NodeId, Placed},
    membership::change::Change,
    peer::{client::PeerClient, transport::PeerAddress},
    raft::group::{Group, Role},
    repair::remaining,
    replicas::{FIRST, Replica},
    runtime,
    write::{admission::Admission, splits},
};

/// A group that takes longer is left out, so that the report of the others arrives in time.
const CONFIRM_WITHIN: Duration = Duration::from_millis(600);

/// A longer verification shows as the move's obstacle, and a later step gets its result.
pub(super) const VERIFY_WITHIN: Duration = Duration::from_millis(500);

const HELLO_WITHIN: Duration = Duration::from_secs(1);

/// Elections within this time share their Hellos.
const ANNOUNCE_PAUSE: Duration = Duration::from_millis(50);

/// Waits until this leader has applied everything that was committed before the call. `None`: it can't confirm that.
pub(super) async fn confirm(group: &Group) -> Option<()> {
    let confirmed = async {
        let point = group.read_index(CONFIRM_WITHIN).await.ok()?;
        group.wait_applied(point.index).await.then_some(())
    };
    runtime::timeout(CONFIRM_WITHIN, confirmed).await.ok()?
}

async fn report_of(group: Group) -> Option<GroupReport> {
    confirm(&group).await?;
    // Members that were applied before they were read can't be from an entry that is truncated later.
    let applied = group.vitals().applied_index;
    let members = group.members();
    let replicas = members.nodes.iter().map(|(node, member)| ReplicaReport {
        node_id: *node,
        generation: Placed::generation(member.placed),
        voter: member.voter,
        matched_index: member.matched.unwrap_or_default().0,
        answers: *node == group.node_id()
            || member.heard.is_some_and(|age| age <= group.leader_lease()),
    });
    Some(GroupReport {
        group: group.id.0,
        members_index: members.log_index.0,
        changing: members.changing || members.log_index > applied,
        replicas: replicas.collect(),
        commit_index: applied.0,
        access_revision: group.state().access_revision().0,
        bytes: group.store().approximate_disk_bytes(),
        latest_child: latest_child(&group),
    })
}

/// The group that this group's latest split has added, or 0.
pub(super) fn latest_child(group: &Group) -> u32 {
    group.state().share().and_then(|share| share.latest_child()).map_or(0, |child| child.0)
}

/// A change with at most one node of each kind; 0 is none.
pub(super) fn change(promote: NodeId, remove: NodeId, members: LogIndex) -> Change {
    let set = |node: NodeId| (node != 0).then_some(node).into_iter().collect();
    Change { promote: set(promote), remove: set(remove), if_log_index: Some(members) }
}

/// Keeps a division away from a change of voters: the child would count on a voter that never applies it.
///
/// An announced split gives way, because it may be waiting for the dead member that this move replaces.
pub(super) async fn exclude_split(replica: &Replica, admission: &Admission) -> anyhow::Result<()> {
    let share = || replica.group().state().share();
    if let Some(share) = share()
        && let Phase::Announced(index) = share.phase
    {
        splits::propose(&replica.proposer, admission, &share, SplitStep::Withdraw(index)).await;
    }
    let is_splitting =
        share().is_some_and(|share| matches!(share.phase, Phase::Announced(_) | Phase::Divided));
    anyhow::ensure!(!is_splitting, "the group is being split");
    Ok(())
}

async fn take(
    peers: Arc<PeerClient>,
    first: Group,
    replica: Arc<Replica>,
    admission: Admission,
    step: MoveStep,
) -> anyhow::Result<()> {
    let group = replica.group();
    if step.hand_over_to != 0 {
        if step.promote != 0 {
            // Only this leader has kept the entries after the new replica's snapshot. With a
            // hand-over before that replica could be promoted, the copy would begin again.
            group.plan_change(&change(step.promote, 0, LogIndex(step.members_index))).await?;
        }
        hand_over::run(&peers, group, Cause::Planned, Some(step.hand_over_to)).await?;
        return Ok(());
    }
    let plan =
        group.plan_change(&change(step.promote, step.remove, LogIndex(step.members_index))).await?;
    let Some(ReplicaReport { node_id, generation, voter, .. }) = step.add else {
        if step.promote != 0 || step.remove != 0 {
            exclude_split(&replica, &admission).await?;
        }
        group.change_members(plan).await?;
        crate::crash_point!("move.exchanged");
        return Ok(());
    };
    let Some(member) = first.members().nodes.remove(&node_id) else {
        anyhow::bail!("the group's leader does not know node {node_id} yet")
    };
    group.compact().await.map_err(anyhow::Error::msg)?;
    let listed =
        Listed { placed: Some(Placed { generation, as_voter: voter }), ..member.address.into() };
    group.change_and_add(plan, node_id, listed).await?;
    crate::crash_point!("move.added");
    Ok(())
}

impl Placement {
    /// Answers a call from the leader of group 0.
    pub async fn answer(&self, call: PlacementCall) -> NodeReport {
        if let Some(storage) = call.storage {
            self.storage.note(storage);
            return NodeReport::default();
        }
        if call.restores {
            return NodeReport { restores: self.restores(), ..NodeReport::default() };
        }
        if let Some(call) = call.rehearsal {
            return self.answer_rehearsal(call).await;
        }
        if let Some(silences) = call.silences {
            *self.silences.lock() = Some((runtime::now(), silences));
        }
        for copy in &call.copies {
            self.endpoint.set_snapshot_due(copy.group, copy.due_percent);
        }
        if let Some(step) = call.goal_step {
            return self.answer_goal_step(step).await;
        }
        let Some(step) = call.step else { return self.report().await };
        let taken = async {
            anyhow::ensure!(step.group != FIRST.0, "group 0 is not moved");
            let replica = self.replicas.get(GroupId(step.group))?;
            let first = self.replicas.first().group().clone();
            self.verify_remaining(replica.group(), step).await?;
            // In a task, so that a caller that goes away leaves nothing half done.
            runtime::spawn(take(self.client.clone(), first, replica, self.admission.clone(), step))
                .await?
        };
        NodeReport {
            refused: taken.await.err().map(|why| why.to_string()).unwrap_or_default(),
            ..NodeReport::default()
        }
    }

    /// Holds back a step that drops a voter or a read replica without a successor.
    async fn verify_remaining(&self, group: &Group, step: MoveStep) -> anyhow::Result<()> {
        if planted::is("move_without_verification") {
            return Ok(());
        }
        let members = group.members();
        let Some(leaving) = members.nodes.get(&step.remove) else { return Ok(()) };
        let was_arriving = !leaving.voter && leaving.placed.is_some_and(|placed| placed.as_voter);
        if step.promote == 0 && leaving.has_data() && !was_arriving {
            let voters = remaining::voters(&members, &[step.remove].into());
            self.repair.verify_remaining(group.id, voters, VERIFY_WITHIN).await?;
        }
        Ok(())
    }

    async fn report(&self) -> NodeReport {
        let dir = self.settings.disk.clone();
        let usage = self.builds.disks.ask(move || dir.as_deref().map(volume::usage).transpose());
        // A node that refuses to report counts as down.
        let Some(usage) = usage.await else {
            return NodeReport {
                refused: "its disk is stalled".to_owned(),
                ..NodeReport::default()
            };
        };
        let mut led = self.replicas.local_groups();
        led.retain(|group| group.role() == Role::Leader);
        let led =
            runtime::join_all(led.into_iter().map(report_of)).await.into_iter().flatten().collect();
        let storage_full = self.reserve.is_full() || usage.is_err();
        let (disk_used_bytes, disk_total_bytes) = usage.ok().flatten().unwrap_or_default();
        let (build, durable) = (self.builds.mine(), self.durable.lock().clone());
        let leaving = durable
            .iter()
            .flat_map(|map| &map.groups)
            .filter(|group| group.is_leaving(self.client.me().node_id));
        NodeReport {
            zone: build.zone,
            drained: build.drained,
            storage_full,
            disk_used_bytes,
            disk_total_bytes,
            max_disk_percent: self.settings.max_disk_percent,
            led,
            leaving: leaving.map(|group| group.group).collect(),
            snapshots: self.endpoint.snapshots(),
            disk_reserve_bytes: self.client.options().snapshot_reserve_bytes,
            copies: self.client.copies(),
            silences: self.known_silences(),
            joining: self.joining.lock().iter().copied().collect(),
            ..NodeReport::default()
        }
    }

    /// Notes each leader of a local group. Ends with its core.
    pub async fn follow_leaders(self: Arc<Self>, group: Group) {
        let mut leaders = group.leaders();
        while let Some((term, node)) = leaders.next().await {
            self.builds.leaders.note(group.id, (term, node));
            if node == group.node_id() {
                self.elected.notify_one();
            }
        }
    }

    /// Sends a Hello to all nodes whenever this one was elected. Never ends.
    pub async fn announce(self: Arc<Self>) {
        loop {
            self.elected.notified().await;
            if self.replicas.placement().is_none() {
                continue;
            }
            let mut others = self.replicas.first().group().members().nodes;
            others.remove(&self.client.me().node_id);
            for (node_id, member) in others {
                let client = self.client.clone();
                runtime::spawn(async move {
                    let to = client.route(&PeerAddress { node_id, address: member.address.peer });
                    if let Err(error) = client.hello(&to, HELLO_WITHIN).await {
                        tracing::debug!(node_id, %error, "it learns of this leader with the next Hello");
                    }
                });
            }
            runtime::sleep(ANNOUNCE_PAUSE).await;
        }
    }
}
