//! Alarms about nodes that are unfit to lead, and about leaders that commit nothing.

use quorate_state_machine::types::{GroupId, LogIndex};

use super::{alarm::AlarmKind, rules::About};
use crate::{
    fitness::{Fault, Reports},
    member::NodeId,
    raft::group::GroupVitals,
};

/// Every node reports on all voters of its groups, because an unfit one may be out of the
/// operator's reach.
pub(super) fn unfit(reports: &Reports, group: GroupId, voters: &[NodeId]) -> Vec<(About, String)> {
    let alarm = |node: &NodeId| {
        let fault = reports.verdict(*node, group, voters)?.fault;
        let text = format!("Node {node} is unfit to lead: {fault}.");
        // A stalled disk has its own alarm.
        (fault != Fault::Disk).then_some(((AlarmKind::NodeUnfit, Some(*node), None), text))
    };
    voters.iter().filter_map(alarm).collect()
}

/// For a group that this node leads. `committed` is its commit index at the previous check.
pub(super) fn stalled_commits(
    group: GroupId,
    vitals: &GroupVitals,
    committed: LogIndex,
) -> Option<(About, String)> {
    if vitals.commit_index > committed || vitals.last_log_index <= committed {
        return None;
    }
    let leader = vitals.leader.as_ref()?.id;
    let lacks = |voter: &&NodeId| vitals.matched.get(*voter).is_none_or(|at| *at <= committed);
    let lacking: Vec<String> =
        vitals.voters.iter().filter(lacks).map(|voter| format!("node {voter}")).collect();
    let text = format!(
        "Group {group} commits nothing: the entries of node {leader} are not stored on {}.",
        lacking.join(" or ")
    );
    Some(((AlarmKind::CommitsStalled, None, Some(group)), text))
}
