//! What is special about a node that is rebuilt (`crate::node::rebuild`): its operator is about to
//! discard its data, so every group must have a majority without it; and its certificate may name
//! its old id. The check of the groups also applies to a node that is replaced after a silence.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use quorate_proto::{
    admin::v1::{JoinByNameRequest, JoinByNameResponse, join_by_name_response::Answer},
    raft::v1::GroupReport,
    v1::ErrorKind,
};
use quorate_state_machine::types::{GroupId, LogIndex};
use tonic::Status;

use super::{
    Joining, PAUSE,
    by_name::{newcomer, not_now},
};
use crate::{
    api::{context::Deadline, errors::ApiError},
    member::NodeId,
    membership::{
        caught_up,
        change::{Change, Leading, Member, Members},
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
    /// without `old`. The leaders are asked, so this node needs no replica of those groups.
    ///
    /// `first` are the members of group 0. Returns those of all groups, or with placement only `first`.
    pub(super) async fn go_on_without(
        &self,
        old: NodeId,
        first: &Members,
    ) -> Result<Vec<Members>, ApiError> {
        if self.context.replicas.placement().is_some() {
            self.context.placement.can_lose(old).await.map_err(|why| {
                not_now(format!(
                    "{why}, so the data of node {old} may be needed, and it is not replaced yet. \
                     Start the nodes that are down, with the disks that they had"
                ))
            })?;
            return Ok(vec![first.clone()]);
        }
        let began = runtime::now();
        let mut committed = BTreeMap::new();
        loop {
            match self.ask_leaders(old, first, &mut committed).await {
                Err(_) if began.elapsed() < caught_up::WITHIN => runtime::sleep(PAUSE).await,
                answer => return answer,
            }
        }
    }

    /// One round of [`Self::go_on_without`]. `committed` keeps each group's first reported commit index.
    async fn ask_leaders(
        &self,
        old: NodeId,
        first: &Members,
        committed: &mut BTreeMap<u32, LogIndex>,
    ) -> Result<Vec<Members>, ApiError> {
        let count = self.context.replicas.group_count();
        let survey = self.context.placement.survey(|survey| survey.has_all_groups(count)).await;
        let mut groups = vec![first.clone()];
        for id in 1..count {
            let led = survey.groups.get(&id).filter(|(leader, _)| *leader != old);
            let Some((leader, report)) = led else {
                return Err(not_now(format!("group {id} has no leader right now")));
            };
            let members = reported_members(report, first);
            let committed = *committed.entry(id).or_insert(LogIndex(report.commit_index));
            let leading = Leading { me: *leader, committed, max_silence: Duration::ZERO };
            let change = Change { remove: [old].into(), ..Change::default() };
            members.check(&change, leading).map_err(|why| not_now(format!("group {id}: {why}")))?;
            groups.push(members);
        }
        Ok(groups)
    }
}

/// The members of a group as its leader reports them, with their addresses from group 0.
fn reported_members(report: &GroupReport, first: &Members) -> Members {
    let mut members = Members::default();
    for replica in &report.replicas {
        let listed = first.nodes.get(&replica.node_id);
        let member = Member {
            address: listed.map(|listed| listed.address.clone()).unwrap_or_default(),
            voter: replica.voter,
            matched: (replica.matched_index > 0).then_some(LogIndex(replica.matched_index)),
            heard: replica.answers.then_some(Duration::ZERO),
            ..Member::default()
        };
        members.nodes.insert(replica.node_id, member);
    }
    members
}

#[cfg(test)]
mod tests {
    use quorate_proto::raft::v1::ReplicaReport;

    use super::*;

    const LAST: u64 = 1_000_000;

    fn voter(node_id: NodeId) -> ReplicaReport {
        ReplicaReport {
            node_id,
            voter: true,
            matched_index: LAST,
            answers: true,
            ..ReplicaReport::default()
        }
    }

    /// Whether the leader, node 2, and the `other` replica can go on without node 3.
    fn goes_on(other: ReplicaReport) -> bool {
        let report =
            GroupReport { replicas: vec![other, voter(2), voter(3)], ..GroupReport::default() };
        let members = reported_members(&report, &Members::default());
        let leading = Leading { me: 2, committed: LogIndex(LAST), max_silence: Duration::ZERO };
        members.check(&Change { remove: [3].into(), ..Change::default() }, leading).is_ok()
    }

    #[test]
    fn no_group_loses_its_majority_to_a_rebuild() {
        assert!(goes_on(voter(1)));
        assert!(!goes_on(ReplicaReport { matched_index: 5, ..voter(1) }), "it lags");
        assert!(!goes_on(ReplicaReport { matched_index: 0, ..voter(1) }), "it has nothing");
        assert!(!goes_on(ReplicaReport { answers: false, ..voter(1) }), "it waits for a repair");
    }
}
