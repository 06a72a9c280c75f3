//! Asks all nodes for their status at the same time.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{
    Admin, Client, Endpoint, Error, ErrorKind, StatusResponse, placement::PlacementMap,
};
use quorate_kit::exit::Failure;
use quorate_proto::{groups::joined, v1 as wire};

/// A running node answers at once; the others must not delay a command for long.
const BRIEF_TIMEOUT: Duration = Duration::from_secs(3);

/// A node's answer.
pub struct NodeAnswer {
    /// The address that was asked.
    pub endpoint: Endpoint,
    /// Its status, or why there is none.
    pub status: Result<StatusResponse, Error>,
}

/// The statuses of the nodes that answered.
pub fn answered(answers: &[NodeAnswer]) -> impl Iterator<Item = &StatusResponse> + Clone {
    answers.iter().filter_map(|answer| answer.status.as_ref().ok())
}

/// The newest placement map that these nodes have; `None` without placement.
pub fn placement(answers: &[NodeAnswer]) -> Option<&PlacementMap> {
    answered(answers).filter_map(|status| status.placement.as_ref()).max_by_key(|map| map.revision)
}

/// The numbers of the groups that these nodes know of, in order.
pub fn groups(answers: &[NodeAnswer]) -> Vec<u32> {
    joined(answered(answers)).iter().map(|group| group.number).collect()
}

/// The failure if one of these nodes is too old for this command. Such a node is up, and may lead.
pub fn too_old(answers: &[NodeAnswer]) -> Option<Failure> {
    let mut errors = answers.iter().filter_map(|answer| answer.status.as_ref().err());
    errors.find(|error| error.kind() == ErrorKind::Unsupported).cloned().map(Failure::from)
}

/// The failure when none of these nodes answered.
pub fn no_answer(answers: &[NodeAnswer]) -> Failure {
    if let Some(failure) = too_old(answers) {
        return failure;
    }
    let mut errors = answers.iter().filter_map(|answer| answer.status.as_ref().err());
    if let Some(refusal) = errors.clone().find(|error| is_refusal(error)) {
        return refusal.clone().into();
    }
    let error = errors.next();
    Failure::refused("no node answered")
        .because(error)
        .advise("quorate status shows why; check the addresses in --endpoints")
}

/// Advice for addresses that don't answer although every member has: they are those of former nodes.
pub fn stale_endpoints(answers: &[NodeAnswer]) -> Option<&'static str> {
    let groups = answered(answers).flat_map(|status| &status.groups);
    let mut members =
        groups.flat_map(|group| group.voters.iter().chain(&group.learners)).peekable();
    let is_complete = members.peek().is_some()
        && members.all(|id| answered(answers).any(|status| status.node_id == *id));
    (is_complete && answers.iter().any(|answer| answer.status.is_err()))
        .then_some("all members answered; remove the other addresses from --endpoints")
}

/// Whether the node answered, but does not show its status to this caller.
pub fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NotAuthenticated | ErrorKind::NotAllowed)
}

/// Strangers get only what nodes need to recognise each other.
fn complete(status: StatusResponse) -> Result<StatusResponse, Error> {
    if !status.client_address.is_empty() {
        return Ok(status);
    }
    let message = format!("node {} shows its status only to authenticated callers", status.node_id);
    let kind = wire::ErrorKind::NotAuthenticated.into();
    let effect = wire::Effect::None.into();
    Err(Error::from_detail(wire::ErrorDetail { kind, effect, message, ..Default::default() }))
}

/// Asks the given endpoints and all other members that they know. Ordered by node id; nodes that don't
/// answer are last.
pub async fn ask_all(client: &Client) -> Vec<NodeAnswer> {
    let given = client.endpoints();
    let mut answers = ask(client, &given).await;
    // With one endpoint, the user still wants to see the whole cluster.
    let named = answered(&answers).flat_map(|s| &s.groups);
    let named = named.filter_map(|g| g.members.as_ref()).flat_map(|members| &members.nodes);
    let mut more: Vec<Endpoint> =
        named.filter_map(|member| client.node_at(&member.client_address).ok()).collect();
    more.sort();
    more.dedup();
    let is_at = |e: &Endpoint, address: &str| client.node_at(address).is_ok_and(|at| at == *e);
    let known =
        |e: &Endpoint| given.contains(e) || answered(&answers).any(|s| is_at(e, &s.client_address));
    more.retain(|e| !known(e));
    answers.extend(ask(client, &more).await);
    answers.sort_by_key(|a| a.status.as_ref().map_or(u64::MAX, |s| s.node_id));
    // The same node may have two addresses (localhost, 127.0.0.1).
    answers.dedup_by(|a, b| match (&a.status, &b.status) {
        (Ok(a), Ok(b)) => a.node_id == b.node_id,
        _ => false,
    });
    answers
}

/// Like [`ask_all`], for commands that can do without some of the nodes.
pub async fn ask_all_briefly(client: &Client) -> Vec<NodeAnswer> {
    ask_all(&client.clone().with_timeout(client.timeout().min(BRIEF_TIMEOUT))).await
}

async fn ask(client: &Client, endpoints: &[Endpoint]) -> Vec<NodeAnswer> {
    let asked = endpoints.iter().map(|endpoint| async move {
        let status = client.admin(endpoint).status().await.and_then(complete);
        NodeAnswer { endpoint: endpoint.clone(), status }
    });
    join_all(asked).await
}

/// A node that answered.
#[derive(Clone)]
pub struct Node {
    pub id: u64,
    /// Its admin API.
    pub admin: Admin,
}

/// The nodes that answered.
pub fn answering(client: &Client, answers: &[NodeAnswer]) -> Vec<Node> {
    let answered = answers.iter().filter_map(|a| Some((a.status.as_ref().ok()?, &a.endpoint)));
    answered.map(|(s, e)| Node { id: s.node_id, admin: client.admin(e) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(kind: wire::ErrorKind, message: &str) -> NodeAnswer {
        let detail =
            wire::ErrorDetail { kind: kind.into(), message: message.into(), ..Default::default() };
        let endpoint = Endpoint::new("127.0.0.1:7101").unwrap();
        NodeAnswer { endpoint, status: Err(Error::from_detail(detail)) }
    }

    #[test]
    fn a_node_that_is_too_old_is_not_reported_as_down() {
        let down = || failed(wire::ErrorKind::Unavailable, "down");
        assert!(too_old(&[down()]).is_none());
        let failure = no_answer(&[down(), failed(wire::ErrorKind::Unsupported, "upgrade first")]);
        assert!(failure.what.ends_with("upgrade first"), "{}", failure.what);
    }
}
