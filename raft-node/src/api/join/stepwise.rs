//! Completes joins below format level 15, where group 0 can't record goals. Clusters with placement
//! don't need it.
//!
//! The node that accepted a token asks each group's leader to add the new node. For a join by name, the
//! leader of group 0 does so, and has the replaced node removed. If that leader is the new node itself,
//! the other groups' leaders add it.
//!
//! - `entered`: a node that is being removed is not brought in again.
//! - `upgrade`: joins that are in progress when the level rises.

mod entered;
mod upgrade;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use quorate_proto::admin::v1::{ChangeMembersRequest, TransferLeaderRequest};

pub(super) use self::entered::Entered;
use self::upgrade::Upgrade;
use super::{CHECK_EVERY, Joining, REMIND, Target, by_name::Seen};
use crate::{
    api::goals,
    join::newcomer::{Witness, is_arriving},
    member::NodeId,
    membership::change::Members,
    raft::group::{Group, Role},
    replicas::FIRST,
    runtime::{self, Instant},
};

impl Joining {
    /// Brings the nodes that have joined by their names into all groups, wherever group 0 is led.
    /// Runs until the node stops, or placement is enabled.
    pub(super) async fn bring_in(self: Arc<Self>) {
        let mut logged = BTreeMap::new();
        let mut upgrade = Upgrade::default();
        loop {
            runtime::next_beat(CHECK_EVERY).await;
            if self.context.stop.is_cancelled() || self.context.replicas.placement().is_some() {
                return;
            }
            let first = self.first_group();
            if first.members().nodes.values().all(|member| member.joined.is_none()) {
                continue;
            }
            let groups: Vec<Members> = self.groups().map(|group| group.members()).collect();
            if goals::are_recorded(&self.context) {
                let nodes = groups[0].nodes.keys().copied();
                upgrade.exclude(nodes.filter(|node| self.has_left_a_group(*node)));
                upgrade.record_goals(first, &groups).await;
                continue;
            }
            upgrade.note(&groups);
            self.note_entered();
            match first.role() {
                Role::Leader => self.bring_in_all(&groups, &mut logged).await,
                _ => self.bring_in_first_leader().await,
            }
        }
    }

    /// `logged`: when the last line about each node was written.
    async fn bring_in_all(&self, groups: &[Members], logged: &mut BTreeMap<NodeId, Instant>) {
        let witness = Seen { joining: self, group: self.first_group(), members: &groups[0] };
        for (node, member) in &groups[0].nodes {
            let Some(joined) = &member.joined else { continue };
            if !is_arriving(groups, *node, joined) {
                continue;
            }
            let target = Target { id: *node, address: member.address.clone() };
            let Err(why) = self.next_steps(&target, &joined.replaces).await else { continue };
            let noted = logged.entry(*node).or_insert_with(runtime::now);
            if noted.elapsed() >= REMIND {
                let name = &joined.name;
                let silent_s = witness.silence(*node).as_secs();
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

    /// Takes the next steps for a node that has presented a token. Succeeds once it votes everywhere.
    pub(super) async fn add_stepwise(&self, target: &Target) -> Result<(), String> {
        let mut result =
            self.context.replicas.all_groups().map(drop).map_err(|why| why.to_string());
        for group in self.groups() {
            match self.next_step(&group, target).await {
                Ok(true) => {}
                Ok(false) => result = result.and(Err("it was just changed".to_owned())),
                Err(why) => result = Err(format!("group {}: {why}", group.id)),
            }
        }
        result
            .inspect(|()| tracing::info!(node = target.id, "the new node is a voter in all groups"))
    }

    /// Whether an operator has removed a node while its steps were being taken.
    pub(super) fn was_removed_again(&self, node: NodeId) -> bool {
        self.entered.contains(node, FIRST) && self.first_group().has_member(node) == Some(false)
    }

    /// Whether an operator has begun to remove a new node, one group after the other.
    pub(super) fn has_left_a_group(&self, node: NodeId) -> bool {
        self.groups().any(|group| {
            self.entered.contains(node, group.id) && !group.members().nodes.contains_key(&node)
        })
    }

    /// Every node keeps track, because it may be the next leader while a node is being removed.
    fn note_entered(&self) {
        let members = self.first_group().members().nodes;
        for (node, _) in members.iter().filter(|(_, member)| member.joined.is_some()) {
            self.groups().for_each(|group| self.entered.note(*node, &group));
        }
    }

    /// Adds the leader of group 0 to the groups that this node leads, if it is a new node. It can't
    /// add itself, because only a group's members know the group's leader.
    async fn bring_in_first_leader(&self) {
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
        for group in &self.context.replicas.local_groups() {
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

    /// Asks the group's leader for what comes next. True if the node is a voter already.
    async fn next_step(&self, group: &Group, newcomer: &Target) -> Result<bool, String> {
        let _changing = self.changing.lock().await;
        self.entered.note(newcomer.id, group);
        let members = group.members();
        let member = members.nodes.get(&newcomer.id);
        if member.is_none() && self.entered.contains(newcomer.id, group.id) {
            return Err("it was removed from this group".to_owned());
        }
        // After a restart, the members list can be ahead of the applied format level.
        if self.first_group().members().goal(newcomer.id).is_some() {
            return Err("the leader of group 0 takes its steps".to_owned());
        }
        if member.is_some_and(|member| member.voter) && !members.changing {
            return Ok(true);
        }
        let mut leader = self.leader_of(group)?;
        let answer = match member {
            None => leader.add_learner(self.signed(newcomer.as_learner(group.id.0))).await,
            Some(_) => {
                let promote = vec![newcomer.id];
                let request =
                    ChangeMembersRequest { group: group.id.0, promote, ..Default::default() };
                leader.change_members(self.signed(request)).await
            }
        };
        answer.map(|_| false).map_err(|status| status.message().to_owned())
    }

    /// Removes a replaced node from another group.
    async fn remove(&self, group: &Group, old: NodeId) -> Result<(), String> {
        let leader = group.leader().ok_or("it has no leader")?;
        let mut client = self.leader_of(group)?;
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
