//! What is special about a node that is rebuilt (`crate::node::rebuild`): its operator is about to
//! discard its data, so every group must have a majority without it; and its certificate may name
//! its old id. The check of the groups also applies to a node that is replaced after a silence.

use std::{collections::BTreeSet, time::Duration};

use quorate_proto::{
    admin::v1::{
        GroupStatus, JoinByNameRequest, JoinByNameResponse, StatusRequest,
        admin_service_client::AdminServiceClient, join_by_name_response::Answer,
    },
    v1::ErrorKind,
};
use quorate_state_machine::types::{GroupId, LogIndex};
use tonic::Status;

use super::{
    CONNECT, Joining, PAUSE,
    by_name::{newcomer, not_now},
};
use crate::{
    api::{context::Deadline, errors::ApiError},
    member::NodeId,
    membership::{
        caught_up,
        change::{Change, Leading, Members},
    },
    peer::transport::PeerAddress,
    repair::remaining,
    runtime,
};

/// How long one request waits for the other replicas to verify their data.
const VERIFY_WITHIN: Duration = Duration::from_secs(3);

impl Joining {
    /// A place, with a certificate for its id.
    pub(super) async fn certified_place(
        &self,
        request: JoinByNameRequest,
        deadline: Deadline,
    ) -> Result<JoinByNameResponse, Status> {
        // Before anything is changed: without the authority's key the new id would be of no use.
        let (authority, text) = self.authority()?;
        let address = newcomer(request.clone())?.address;
        let certificate_request = request.certificate_request.clone();
        let mut answer = self.place(request, deadline).await?;
        if let Some(Answer::Place(place)) = &mut answer.answer {
            place.certificate =
                self.certify(&authority, &certificate_request, &address, place.node_id)?;
            place.authority = text;
        }
        Ok(answer)
    }

    /// Has the groups of the nodes `old` verify their other copies. `groups` are the members of
    /// each group, or with placement those of group 0.
    pub(super) async fn verify_without(
        &self,
        old: &BTreeSet<NodeId>,
        groups: &[Members],
    ) -> Result<(), ApiError> {
        let verify =
            |id, voters| self.context.repair.verify_remaining(GroupId(id), voters, VERIFY_WITHIN);
        let mut checks = Vec::new();
        for (id, members) in (0..).zip(groups) {
            checks.push(verify(id, remaining::voters(members, old)));
        }
        for placed in &self.context.replicas.placement().unwrap_or_default().groups {
            if old.iter().any(|node| placed.replica_on(*node).is_some()) {
                let staying = placed.voters().filter(|id| !old.contains(id));
                let voters = staying.filter_map(|node_id| {
                    let address = groups[0].nodes.get(&node_id)?.address.peer.clone();
                    Some(PeerAddress { node_id, address })
                });
                checks.push(verify(placed.group, voters.collect()));
            }
        }
        let refusals = runtime::join_all(checks).await.into_iter().filter_map(Result::err);
        // Damage is reported without a wait for the other groups.
        let worst = refusals.min_by_key(remaining::Unverified::is_pending);
        let Some(why) = worst else { return Ok(()) };
        // It keeps `retry_after_ms`, by which the caller knows that it only has to wait.
        let mut error = ApiError::from(why);
        error.0.set_kind(ErrorKind::Unavailable);
        Err(error)
    }

    /// Checks for each other group what the change of group 0 checks itself: that it has a majority
    /// without `old`. Its leader knows the replicas' progress, and this node knows which are alive
    /// (`heard`).
    pub(super) async fn go_on_without(&self, old: NodeId, heard: &Members) -> Result<(), ApiError> {
        if self.context.replicas.placement().is_some() {
            return self.context.placement.can_lose(old).await.map_err(|why| {
                not_now(format!(
                    "{why}, so the data of node {old} may be needed, and it is not replaced yet. \
                     Start the nodes that are down, with the disks that they had"
                ))
            });
        }
        for group in &self.context.replicas.all_groups()?[1..] {
            let no_leader = || not_now(format!("group {} has no leader right now", group.id));
            let leader = group.leader().filter(|leader| leader.id != old).ok_or_else(no_leader)?;
            let channel = self.dialer.channel(&leader.client_address, CONNECT);
            let channel = channel.map_err(|why| not_now(why.to_string()))?;
            let mut leader_of_group = AdminServiceClient::new(channel);
            let (began, mut committed) = (runtime::now(), None);
            loop {
                let status = leader_of_group.status(self.signed(StatusRequest {})).await;
                let status = status.map_err(|why| not_now(why.message()))?.into_inner();
                let status = status.groups.into_iter().find(|status| status.group == group.id.0);
                let status = status.filter(|status| !status.progress.is_empty());
                let status = status.ok_or_else(no_leader)?;
                let members = as_its_leader_knows(group.members(), &status, group.node_id(), heard);
                let change = Change { remove: [old].into(), ..Change::default() };
                let committed = *committed.get_or_insert(LogIndex(status.commit_index));
                let leading =
                    Leading { me: leader.id, committed, max_silence: group.leader_lease() };
                match members.check(&change, leading) {
                    Ok(_) => break,
                    Err(_) if began.elapsed() < caught_up::WITHIN => runtime::sleep(PAUSE).await,
                    Err(why) => return Err(not_now(format!("group {}: {why}", group.id))),
                }
            }
        }
        Ok(())
    }
}

/// The members of a group with what its leader's status says about their logs. This node (`own`)
/// knows from group 0 which members are alive (`heard`).
fn as_its_leader_knows(
    mut members: Members,
    status: &GroupStatus,
    own: NodeId,
    heard: &Members,
) -> Members {
    for (id, member) in &mut members.nodes {
        let progress = status.progress.iter().find(|progress| progress.node_id == *id);
        member.matched = progress.map(|progress| LogIndex(progress.matched_index));
        member.heard = match *id == own {
            true => Some(Duration::ZERO),
            false => heard.nodes.get(id).and_then(|member| member.heard),
        };
    }
    members
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::ReplicaProgress;

    use super::*;
    use crate::{member::NodeAddress, membership::change::Member};

    /// Whether a group of nodes 1, 2 and 3 can go on without node 3. Node 1 leads group 0, node 2 this one.
    fn goes_on(matched_by_1: Option<u64>) -> bool {
        let members = |heard: Option<Duration>| {
            let member = |id| {
                let address = NodeAddress::default();
                (id, Member { address, voter: true, heard, ..Member::default() })
            };
            Members { nodes: (1..=3).map(member).collect(), ..Members::default() }
        };
        let last = 1_000_000;
        let progress = [(1, matched_by_1), (2, Some(last))];
        let progress = progress.into_iter().filter_map(|(node_id, matched)| {
            Some(ReplicaProgress { node_id, matched_index: matched? })
        });
        let status = GroupStatus { progress: progress.collect(), ..GroupStatus::default() };
        let members =
            as_its_leader_knows(members(None), &status, 1, &members(Some(Duration::ZERO)));
        let leading =
            Leading { me: 2, committed: LogIndex(last), max_silence: Duration::from_secs(1) };
        members.check(&Change { remove: [3].into(), ..Change::default() }, leading).is_ok()
    }

    #[test]
    fn no_group_loses_its_majority_to_a_rebuild() {
        assert!(goes_on(Some(1_000_000)));
        assert!(!goes_on(Some(5)), "the other replica lags");
        assert!(!goes_on(None), "the other replica has nothing");
    }
}
