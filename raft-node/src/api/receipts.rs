//! Receipts: the voters that have an acknowledged entry on disk. They are always a quorum.
//!
//! Only a leader counts copies, and it forgets them when it hands over. So a node that has handed
//! over since the entry was committed takes the count from its successor's status.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{GroupStatus, StatusRequest, admin_service_client::AdminServiceClient},
    v1::ErrorKind,
};
use quorate_state_machine::types::{GroupId, LogIndex};
use tonic::Request;

use super::{
    append::copies,
    context::{Context, Deadline},
    errors::ApiError,
};
use crate::{member::NodeId, raft::group::Role, runtime};

/// The pause between checks on the leader, whose count may follow the commit by a moment.
const CHECK_EVERY: Duration = Duration::from_millis(1);

/// The pause between questions to the other nodes, and the time for their answers.
const ASK_EVERY: Duration = Duration::from_millis(20);
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// A leader's count of the copies of its Raft log.
#[derive(Default)]
struct Count {
    /// Up to where each voter has committed entries on disk.
    voters: BTreeMap<NodeId, LogIndex>,
    /// The voters are those before and after an exchange, so half of them can be a quorum.
    changing: bool,
}

impl Count {
    /// This node's count, for entries that it has applied. `None` unless it leads.
    fn own(context: &Context, group: GroupId) -> Option<Self> {
        let replica = context.replicas.get(group).ok()?;
        let members = replica.group().members();
        let voters = members.nodes.iter().filter(|(_, member)| member.voter);
        let voters = voters.map(|(id, member)| (*id, member.matched.unwrap_or_default())).collect();
        let leads = replica.group().role() == Role::Leader;
        leads.then_some(Self { voters, changing: members.changing })
    }

    /// Past its commit index, another leader's log may hold different entries.
    fn reported(status: &GroupStatus) -> Self {
        let matched = |id: NodeId| {
            let progress = status.progress.iter().find(|progress| progress.node_id == id);
            LogIndex(progress.map_or(0, |progress| progress.matched_index).min(status.commit_index))
        };
        Self {
            voters: status.voters.iter().map(|id| (*id, matched(*id))).collect(),
            changing: status.members.as_ref().is_some_and(|members| members.changing),
        }
    }

    /// The voters that have the entry at `index`, if they are a quorum.
    fn receipt(&self, index: LogIndex) -> Option<Vec<NodeId>> {
        let found = self.voters.iter().filter(|(_, matched)| **matched >= index);
        let found: Vec<NodeId> = found.map(|(id, _)| *id).collect();
        (2 * found.len() + usize::from(self.changing) > self.voters.len()).then_some(found)
    }
}

/// The count that each group's leader has reported last. The appends that a hand-over catches take
/// turns at it, so that one question serves them all.
#[derive(Default)]
pub struct Receipts(Mutex<BTreeMap<GroupId, Arc<tokio::sync::Mutex<Count>>>>);

/// The receipt for the entry at `index`, which this node has applied.
///
/// # Errors
/// No leader has counted a quorum before the deadline. The effect is APPLIED.
pub(super) async fn durable_on(
    context: &Context,
    group: GroupId,
    index: LogIndex,
    deadline: Deadline,
) -> Result<Vec<NodeId>, ApiError> {
    let counted = async {
        loop {
            let receipt = match Count::own(context, group) {
                Some(count) => count.receipt(index),
                None => Box::pin(from_successor(context, group, index)).await,
            };
            match receipt {
                Some(receipt) => return receipt,
                None => runtime::sleep(CHECK_EVERY).await,
            }
        }
    };
    runtime::timeout(deadline.left(), counted).await.map_err(|_| {
        copies::unconfirmed(ErrorKind::Deadline, "no leader named the voters for a receipt in time")
    })
}

/// `None`: this node leads again.
async fn from_successor(context: &Context, group: GroupId, index: LogIndex) -> Option<Vec<NodeId>> {
    let last = context.receipts.0.lock().entry(group).or_default().clone();
    let mut last = last.lock().await;
    while last.receipt(index).is_none() && Count::own(context, group).is_none() {
        let others = other_replicas(context, group);
        let mut asked: FuturesUnordered<_> =
            others.iter().map(|address| ask(context, address, group)).collect();
        while let Some(answer) = asked.next().await {
            if let Some(count) = answer.filter(|count| count.receipt(index).is_some()) {
                *last = count;
                return last.receipt(index);
            }
        }
        runtime::sleep(ASK_EVERY).await;
    }
    last.receipt(index)
}

/// The client addresses of the nodes that may lead. This node's replica may have moved away.
fn other_replicas(context: &Context, group: GroupId) -> Vec<String> {
    if !context.relay.is_enabled() {
        return Vec::new();
    }
    let Ok(replica) = context.replicas.get(group) else {
        let holders = context.replicas.holders(group);
        return holders.into_iter().map(|node| node.client_address).collect();
    };
    let members = replica.group().members().nodes.into_iter();
    let others = members.filter(|(id, _)| *id != context.node_id);
    others.map(|(_, member)| member.address.client).collect()
}

async fn ask(context: &Context, address: &str, group: GroupId) -> Option<Count> {
    let connection = context.relay.connect(address).ok()?;
    let mut request = Request::new(StatusRequest {});
    request.set_timeout(ANSWER_WITHIN);
    context.access.sign(context, &mut request);
    let answer = AdminServiceClient::new((*connection).clone()).status(request).await;
    let answer = answer.inspect_err(|why| tracing::debug!(address, %why, "no count for a receipt"));
    let status = answer.ok()?.into_inner();
    let found = status.groups.iter().find(|found| found.group == group.0)?;
    (status.cluster_id == context.cluster[..]).then(|| Count::reported(found))
}
