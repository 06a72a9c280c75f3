//! Asks all nodes about themselves and the groups that they lead.

use std::{collections::BTreeMap, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::raft::v1::{CopyReport, GroupReport, NodeReport, PlacementCall};

use super::Placement;
use crate::{member::NodeId, membership::change::Members, peer::transport::PeerAddress, runtime};

pub(super) const REPORT_WITHIN: Duration = Duration::from_secs(1);

/// A step that takes longer continues, and a later report shows its result.
const STEP_WITHIN: Duration = Duration::from_secs(3);

/// A rehearsal flushes a state, and applies the rest of its Raft log.
const REHEARSAL_WITHIN: Duration = Duration::from_secs(60);

/// The answers.
#[derive(Debug, Default)]
pub struct Survey {
    /// Without their groups.
    pub nodes: BTreeMap<NodeId, NodeReport>,
    /// Each with its leader. A report reflects everything that was committed before the survey began.
    pub groups: BTreeMap<u32, (NodeId, GroupReport)>,
}

impl Survey {
    /// What a group's leader reports about its snapshot for a node.
    pub(super) fn copy(&self, group: u32, to: NodeId) -> Option<&CopyReport> {
        let (leader, _) = self.groups.get(&group)?;
        self.nodes.get(leader)?.copies.iter().find(|copy| copy.group == group && copy.to == to)
    }

    /// The number of groups: the `known` ones, and the children that the reports name.
    pub(super) fn group_count(&self, known: u32) -> u32 {
        self.groups.values().map(|(_, group)| group.latest_child + 1).fold(known, u32::max)
    }

    /// Whether it has the first `known` groups, and all that those know of.
    #[must_use]
    pub fn has_all_groups(&self, known: u32) -> bool {
        (0..self.group_count(known)).all(|group| self.groups.contains_key(&group))
    }
}

impl Placement {
    pub(super) async fn call(
        &self,
        members: &Members,
        node_id: NodeId,
        call: PlacementCall,
    ) -> Result<NodeReport, String> {
        let is_step = call.step.is_some() || call.goal_step.is_some();
        let timeout = match call.rehearsal {
            Some(_) => REHEARSAL_WITHIN,
            None if is_step => STEP_WITHIN,
            None => REPORT_WITHIN,
        };
        let report = if node_id == self.client.me().node_id {
            runtime::timeout(timeout, self.answer(call)).await.map_err(|_| "the step takes long")?
        } else {
            let member = members.nodes.get(&node_id).ok_or("its leader is not a member")?;
            let to = PeerAddress { node_id, address: member.address.peer.clone() };
            self.client
                .placement(&to, call, timeout)
                .await
                .map_err(|why| format!("node {node_id}: {why}"))?
        };
        if report.refused.is_empty() { Ok(report) } else { Err(report.refused) }
    }

    /// Collects reports until they are `enough`, or all nodes have answered or failed.
    pub async fn survey(&self, enough: impl Fn(&Survey) -> bool) -> Survey {
        let members = &self.replicas.first().group().members();
        self.survey_with(members, |_| PlacementCall::default(), enough).await
    }

    /// Collects reports like [`Self::survey`], and sends each of the `members` the `call` for it.
    pub(super) async fn survey_with(
        &self,
        members: &Members,
        call: impl Fn(NodeId) -> PlacementCall,
        enough: impl Fn(&Survey) -> bool,
    ) -> Survey {
        let mut survey = Survey::default();
        let ask = |node: NodeId| {
            let answer = self.call(members, node, call(node));
            async move { (node, answer.await) }
        };
        let mut answers: FuturesUnordered<_> = members.nodes.keys().copied().map(ask).collect();
        while !enough(&survey)
            && let Some((node, answer)) = answers.next().await
        {
            // The peer client logs nodes that don't answer.
            let Ok(mut report) = answer else { continue };
            if let Some(map) = self.replicas.placement() {
                report.led.retain(|led| {
                    !led.replicas.iter().any(|one| map.has_superseded(led.group, one.generation))
                });
            }
            survey.groups.extend(report.led.drain(..).map(|group| (group.group, (node, group))));
            survey.nodes.insert(node, report);
        }
        survey
    }
}
