//! The operators' RPCs that change the members of one group. `goals` has those for all groups.

use std::time::Duration;

use quorate_proto::{
    admin::v1::{
        AddLearnerRequest, ChangeMembersRequest, Member, Members, MembersResponse,
        PreferLeadersRequest, StatusRequest, admin_service_client::AdminServiceClient,
    },
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::types::LogIndex;
use tonic::{Request, Status, transport::Channel};

use super::{
    admin::Admin,
    cluster_check,
    context::{Context, Deadline},
    errors::ApiError,
};
use crate::{
    config::is_zone,
    connections::dial::Dialer,
    member::{Goal, NodeAddress, NodeId},
    membership::change::{self, Refusal},
    peer::{client::CallError, transport::PeerAddress},
    raft::{group::Role, members::ChangeFailure},
    repair::remaining::{self, Unverified},
    runtime,
};

/// Longest accepted address: the longest host name (RFC 1035, 2.3.4), a colon and a port.
const MAX_ADDRESS: usize = 253 + 6;

/// How long a new node may take to answer before it is added.
const MEET_WITHIN: Duration = Duration::from_secs(2);

/// Tells a caller that it only has to wait for a verification.
const VERIFYING_RETRY_MS: u64 = 200;

impl From<ChangeFailure> for ApiError {
    fn from(failure: ChangeFailure) -> Self {
        match failure {
            ChangeFailure::NotLeader(leader) => Self::not_leader(leader, Effect::None),
            ChangeFailure::Refused(why) => {
                let mut error = Self::invalid(why.to_string());
                // The only invalid requests that become valid with time.
                error.0.retryable =
                    matches!(why, Refusal::Lagging { .. } | Refusal::NoQuorum { .. });
                error
            }
            ChangeFailure::NotNow(why) => Self::of(
                ErrorKind::Unavailable,
                format!("the members can't be changed right now ({why}). Try again in a moment"),
            ),
            ChangeFailure::Unknown(why) => Self::of_write(
                ErrorKind::Unavailable,
                Effect::Unknown,
                format!(
                    "the change of members was started, but this node does not know whether it \
                     took effect ({why}). Check with `quorate member list`. It is safe to request \
                     the same change again, which completes it"
                ),
            ),
        }
    }
}

impl From<Unverified> for ApiError {
    fn from(why: Unverified) -> Self {
        let mut error = Self::invalid(why.to_string());
        error.0.retryable = true;
        if why.is_pending() {
            error.0.retry_after_ms = VERIFYING_RETRY_MS;
        }
        error
    }
}

/// The members on the wire.
pub(super) fn wire(context: &Context, members: change::Members) -> Members {
    let nodes = members.nodes.into_iter().map(|(node_id, member)| Member {
        node_id,
        peer_address: member.address.peer,
        client_address: member.address.client,
        voter: member.voter,
        name: member.joined.map(|joined| joined.name).unwrap_or_default(),
        zone: context.zone_of(node_id),
    });
    Members {
        log_index: members.log_index.0,
        changing: members.changing,
        nodes: nodes.collect(),
        leaders_in: members.leaders_in,
    }
}

/// Changes the members list of group 0, on its leader. `edit` is asked again if the list has changed meanwhile.
pub(super) async fn amend<T, F>(
    context: &Context,
    edit: impl Fn(change::Members) -> F,
) -> Result<(change::Members, T), ApiError>
where
    F: Future<Output = Result<(change::Members, T), ApiError>>,
{
    const PAUSE: Duration = Duration::from_millis(20);
    let (group, began) = (context.replicas.first().group(), runtime::now());
    loop {
        let standing = group.standing();
        if standing.role != Role::Leader {
            return Err(ApiError::not_leader(standing.leader, Effect::None));
        }
        let members = group.members();
        let failure = match members.changing {
            true => ChangeFailure::NotNow("another change is in progress".to_owned()),
            false => {
                let (amended, result) = edit(members).await?;
                match group.amend(amended).await {
                    Ok(members) => return Ok((members, result)),
                    Err(failure) => failure,
                }
            }
        };
        let passes = matches!(
            failure,
            ChangeFailure::NotNow(_) | ChangeFailure::Refused(Refusal::Outdated { .. })
        );
        if !passes || began.elapsed() > MEET_WITHIN {
            return Err(failure.into());
        }
        runtime::sleep(PAUSE).await;
    }
}

/// The leader of group 0, for a call that this node makes; `None`: it is this node.
pub(super) fn first_leader(
    context: &Context,
    dialer: &Dialer,
) -> Result<Option<AdminServiceClient<Channel>>, ApiError> {
    let unavailable = |why: String| ApiError::of(ErrorKind::Unavailable, why);
    let leader = context.replicas.first().group().leader();
    let leader = leader.ok_or_else(|| unavailable("group 0 has no leader right now".to_owned()))?;
    if leader.id == context.node_id {
        return Ok(None);
    }
    let channel = dialer.channel(&leader.client_address, MEET_WITHIN);
    Ok(Some(AdminServiceClient::new(channel.map_err(|why| unavailable(why.to_string()))?)))
}

pub(super) fn check_address(what: &str, address: &str) -> Result<(), ApiError> {
    let port = address.rsplit_once(':').filter(|(host, _)| !host.is_empty());
    let port = port.and_then(|(_, port)| port.parse::<u16>().ok()).filter(|port| *port > 0);
    if port.is_none() || address.len() > MAX_ADDRESS || address.contains(char::is_whitespace) {
        return Err(ApiError::invalid(format!("{what} {address:?} is not of the form HOST:PORT")));
    }
    Ok(())
}

/// Checks the id and the addresses of a node that is to be added.
pub(super) fn new_node(id: NodeId, peer: String, client: String) -> Result<NodeAddress, ApiError> {
    if id == 0 {
        return Err(ApiError::invalid("node_id is 0, but node ids start at 1"));
    }
    check_address("the peer address", &peer)?;
    check_address("the client address", &client)?;
    Ok(NodeAddress { peer, client })
}

/// The id of the node that serves clients at `address`.
async fn answering(context: &Context, dialer: &Dialer, address: &str) -> Result<NodeId, Status> {
    let channel = dialer
        .channel(address, MEET_WITHIN)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let mut request = Request::new(StatusRequest {});
    request.set_timeout(MEET_WITHIN);
    cluster_check::mark(context, &mut request);
    Ok(AdminServiceClient::new(channel).status(request).await?.into_inner().node_id)
}

impl Admin {
    pub(super) async fn add_learner(
        &self,
        request: AddLearnerRequest,
        deadline: Deadline,
    ) -> Result<MembersResponse, ApiError> {
        if request.group > 0 {
            super::placement::check_disabled(&self.context)?;
        }
        let group = self.group(request.group)?;
        let address = new_node(request.node_id, request.peer_address, request.client_address)?;
        let change = async {
            if group.expects(request.node_id, &address, self.was_removed(request.node_id))? {
                self.meet(request.node_id, &address).await?;
            }
            self.withdraw_goals(&[request.node_id].into(), Goal::is_departure, deadline).await?;
            tracing::info!(
                group = group.id.0,
                node = request.node_id,
                %address,
                "adding a learner"
            );
            Ok(group.add_learner(request.node_id, address).await?)
        };
        let members = deadline.run(change, Effect::Unknown).await?;
        Ok(MembersResponse { members: Some(wire(&self.context, members)) })
    }

    /// Whether this node was a member. A node that is still joining is in some of the groups.
    pub(super) fn was_removed(&self, node: NodeId) -> bool {
        let mut groups = self.context.replicas.local_groups().into_iter().map(|g| g.members());
        self.past_members.was_member(node) && !groups.any(|group| group.nodes.contains_key(&node))
    }

    /// Calls a new node before it is added, so that a mistyped address is refused at once and the
    /// group gets no member that nobody can reach.
    pub(super) async fn meet(&self, node: NodeId, at: &NodeAddress) -> Result<(), ChangeFailure> {
        let to = PeerAddress { node_id: node, address: at.peer.clone() };
        let why = match self.peers.hello(&to, MEET_WITHIN).await {
            Ok(answer) if answer.address.client == at.client => return Ok(()),
            // The address may be another name for the same node.
            Ok(answer) => {
                match answering(&self.context, &self.peers.options().dialer, &at.client).await {
                    Ok(found) if found == node => return Ok(()),
                    Ok(found) => format!("node {found} serves clients at {}", at.client),
                    Err(status) => format!(
                        "no node serves clients at {} ({}); the node itself reports the address {}",
                        at.client,
                        status.message(),
                        answer.address.client
                    ),
                }
            }
            Err(CallError::Transport(error)) => format!("no node answers at {} ({error})", at.peer),
            Err(CallError::Refused { message, .. }) => {
                format!("the node at {} refused: {message}", at.peer)
            }
            Err(other) => other.to_string(),
        };
        let at = Box::new(at.clone());
        Err(ChangeFailure::Refused(Refusal::Absent { node, at, why }))
    }

    pub(super) async fn change_members(
        &self,
        request: ChangeMembersRequest,
        deadline: Deadline,
    ) -> Result<MembersResponse, ApiError> {
        super::placement::check_disabled(&self.context)?;
        let group = self.group(request.group)?;
        let change = change::Change {
            promote: request.promote.into_iter().collect(),
            remove: request.remove.into_iter().collect(),
            if_log_index: request.if_log_index.map(LogIndex),
        };
        tracing::info!(
            group = group.id.0,
            promote = ?change.promote,
            remove = ?change.remove,
            "changing the members"
        );
        let plan = async {
            let plan = group.plan_change(&change).await?;
            let members = group.members();
            if !members.drops_a_copy(&change, &self.context.replicas.first().group().members()) {
                return Ok(plan);
            }
            let voters = remaining::voters(&members, &change.remove);
            self.context.repair.verify_remaining(group.id, voters, deadline.left() / 2).await?;
            // A voter may have failed meanwhile.
            Ok(group.plan_change(&change).await?)
        };
        let plan = deadline.run(plan, Effect::None).await?;
        // A node that leaves group 0 takes its goal along.
        if request.group > 0 {
            self.withdraw_goals(&change.remove, Goal::is_arrival, deadline).await?;
        }
        let change = async { Ok(group.change_members(plan).await?) };
        let members = deadline.run(change, Effect::Unknown).await?;
        Ok(MembersResponse { members: Some(wire(&self.context, members)) })
    }
}

/// Zones that a preference may name.
const MAX_ZONES: usize = 16;

fn check_zones(zones: &[String]) -> Result<(), ApiError> {
    if zones.len() > MAX_ZONES {
        let message =
            format!("{} zones are given, and at most {MAX_ZONES} are allowed", zones.len());
        return Err(ApiError::invalid(message).limited_by("zones", MAX_ZONES as u64));
    }
    for (at, zone) in zones.iter().enumerate() {
        if !is_zone(zone) {
            return Err(ApiError::invalid(format!("{zone:?} can't be the name of a zone")));
        }
        if zones[..at].contains(zone) {
            return Err(ApiError::invalid(format!("{zone} is given twice")));
        }
    }
    Ok(())
}

impl Admin {
    /// The preference is in the members list of group 0.
    pub(super) async fn prefer_leaders(
        &self,
        PreferLeadersRequest { zones }: PreferLeadersRequest,
        deadline: Deadline,
    ) -> Result<MembersResponse, ApiError> {
        check_zones(&zones)?;
        let context = &self.context;
        let group = context.replicas.first().group();
        let change = async { Ok(group.prefer_leaders_in(&zones).await?) };
        let members = deadline.run(change, Effect::Unknown).await?;
        tracing::info!(?zones, "the zones for leaders were set");
        Ok(MembersResponse { members: Some(wire(context, members)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_host_and_port() {
        for good in ["10.0.0.1:7201", "db-1.example:80", "[::1]:7201"] {
            assert!(check_address("it", good).is_ok(), "{good}");
        }
        let long = format!("{}:1", "a".repeat(300));
        for bad in ["", "host", ":7201", "host:", "host:0", "host:70000", "a b:1", &long] {
            assert!(check_address("it", bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_preference_names_each_zone_once() {
        let check = |zones: &[&str]| {
            check_zones(&zones.iter().map(|zone| (*zone).to_owned()).collect::<Vec<_>>())
        };
        assert!(check(&[]).is_ok() && check(&["eu-1", "eu-2"]).is_ok());
        let many: Vec<String> = (0..=MAX_ZONES).map(|n| format!("z{n}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        for bad in [&["eu-1", "eu-2", "eu-1"][..], &["eu 1"], &[""], &many] {
            assert!(check(bad).is_err(), "{bad:?}");
        }
    }
}
