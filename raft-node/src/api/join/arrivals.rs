//! The background loop that completes joins by name. The leader of group 0 adds each new node to
//! the other groups, and removes the node that it replaces. It works from the members list alone,
//! so the next leader can continue. If that is the new node itself, the other groups' leaders add it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_proto::admin::v1::{
    ChangeMembersRequest, TransferLeaderRequest, admin_service_client::AdminServiceClient,
};

use super::{CONNECT, Joining, REMIND, Target, by_name::Seen};
use crate::{
    join::newcomer::{Witness, is_arriving},
    member::NodeId,
    membership::change::Members,
    raft::group::{Group, Role},
    runtime,
};

/// Time between checks of the members list.
const CHECK_EVERY: Duration = Duration::from_millis(500);

impl Joining {
    /// Brings the nodes that have joined by their names into all groups, wherever group 0 is led.
    /// Runs until the node stops.
    pub(super) async fn bring_in(self: Arc<Self>) {
        // When a line about a node was written last.
        let mut logged = BTreeMap::new();
        while !self.context.stop.is_cancelled() {
            runtime::sleep(CHECK_EVERY).await;
            self.note_entered();
            let group = self.first_group();
            if group.role() != Role::Leader {
                self.bring_in_first_leader().await;
                continue;
            }
            let groups: Vec<Members> = self.groups().map(|group| group.members()).collect();
            let witness = Seen { joining: &self, group, members: &groups[0] };
            for (node, member) in &groups[0].nodes {
                // Notes since when it is silent.
                let silence = witness.silence(*node);
                let Some(joined) = &member.joined else { continue };
                if self.context.replicas.placement().is_some()
                    || !is_arriving(&groups, *node, joined)
                {
                    continue;
                }
                let target = Target { id: *node, address: member.address.clone() };
                if let Err(why) = self.next_steps(&target, &joined.replaces).await {
                    let noted = logged.entry(*node).or_insert_with(runtime::now);
                    if noted.elapsed() >= REMIND {
                        let name = &joined.name;
                        let silent_s = silence.as_secs();
                        tracing::warn!(
                            node,
                            name,
                            silent_s,
                            "the new node is not yet a voter in all groups: {why}"
                        );
                        *noted = runtime::now();
                    }
                }
            }
        }
    }

    /// Every node keeps track, because it may be the next leader while a node is being removed.
    fn note_entered(&self) {
        if self.context.replicas.placement().is_some() {
            return;
        }
        let members = self.first_group().members().nodes;
        for (node, _) in members.iter().filter(|(_, member)| member.joined.is_some()) {
            self.groups().for_each(|group| self.entered.note(*node, &group));
        }
    }

    /// Adds the leader of group 0 to the groups that this node leads, if it is a new node. It can't
    /// add itself, because only a group's members know the group's leader.
    async fn bring_in_first_leader(&self) {
        if self.context.replicas.placement().is_some() {
            return;
        }
        let first = self.first_group();
        let Some(leader) = first.leader() else { return };
        let Some(member) = first.members().nodes.remove(&leader.id) else { return };
        let Some(joined) = member.joined else { return };
        let target = Target { id: leader.id, address: member.address };
        for group in self.groups().filter(|group| group.role() == Role::Leader) {
            if group.members().nodes.contains_key(&target.id) {
                continue;
            }
            if let Err(why) = self.step_in(&group, &target, &joined.replaces).await {
                // The new node itself warns if this takes long.
                tracing::debug!(node = target.id, group = %group.id, "can't add the new node: {why}");
            }
        }
    }

    async fn next_steps(&self, target: &Target, replaces: &BTreeSet<NodeId>) -> Result<(), String> {
        let mut missing = Ok(());
        for group in &self.context.replicas.all_groups().map_err(|why| why.to_string())? {
            if let Err(why) = self.step_in(group, target, replaces).await {
                missing = Err(format!("group {}: {why}", group.id));
            }
        }
        missing
    }

    /// Takes the next step in one group.
    async fn step_in(
        &self,
        group: &Group,
        target: &Target,
        replaces: &BTreeSet<NodeId>,
    ) -> Result<(), String> {
        let members = group.members();
        match replaces.iter().find(|old| members.nodes.contains_key(old)) {
            // At once: the new node may have the same addresses.
            Some(old) => self.remove(group, *old).await,
            None if !self.rules.has_run(target.id, group) => Err("it has not started".into()),
            None => self.next_step(group, target).await.map(drop),
        }
    }

    /// Removes a replaced node from another group.
    async fn remove(&self, group: &Group, old: NodeId) -> Result<(), String> {
        let leader = group.leader().ok_or("it has no leader")?;
        let channel = self.dialer.channel(&leader.client_address, CONNECT);
        let mut client = AdminServiceClient::new(channel.map_err(|why| why.to_string())?);
        let group = group.id.0;
        let answer = if leader.id == old {
            // Only group 0 has lost it.
            let request = TransferLeaderRequest { group, to: 0 };
            client.transfer_leader(self.signed(request)).await.map(drop)
        } else {
            let request = ChangeMembersRequest { group, remove: vec![old], ..Default::default() };
            client.change_members(self.signed(request)).await.map(drop)
        };
        answer.map_err(|status| status.message().to_owned())
    }
}
