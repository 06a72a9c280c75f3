//! Nodes that join by their name. The leader of group 0 decides (`crate::join::newcomer`) and adds
//! the new node to group 0 before it answers: a change of the members can't be made by two leaders,
//! so no id is given twice. In the same step the node that it replaces leaves. From then on the
//! members list of group 0 says what remains to be done, and the controller does it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{
        JoinByNameRequest, JoinByNameResponse, NodePlace, join_by_name_response::Answer as Wire,
        join_service_client::JoinServiceClient, join_service_server::JoinService,
    },
    v1::ErrorKind,
};
use quorate_state_machine::types::Term;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use super::{CHECK_EVERY, CONNECT, Joining, ids};
use crate::{
    api::{context::Deadline, errors::ApiError, goals, members},
    config::{Config, is_name},
    join::{
        by_name::{Asked, ask, nonce_of},
        founder::Answer,
        newcomer::{Decision, Newcomer, NotYet, Witness, decide},
    },
    member::{Goal, Joined, NodeAddress, NodeId},
    membership::change::{Change, Member, Members},
    peer::book::PeerBook,
    raft::group::{Group, Role},
    runtime,
};

/// The rules for nodes that join by name.
pub(super) struct Rules {
    replace_after: Duration,
    /// Whether new nodes must present certificates.
    has_certificates: bool,
    /// Whether there are principals, by the configuration.
    has_administrators: bool,
    /// Which nodes have ever run.
    book: Arc<PeerBook>,
    /// Members that have not answered the leader of this term yet, and since when that is known.
    unheard: Mutex<BTreeMap<NodeId, (Term, runtime::Instant)>>,
    /// One decision at a time.
    deciding: tokio::sync::Mutex<()>,
}

impl Rules {
    pub(super) fn new(config: &Config, book: Arc<PeerBook>) -> Self {
        Self {
            replace_after: Duration::from_secs(config.membership.replace_after_s),
            has_certificates: config.tls.certificate.is_some(),
            has_administrators: !config.auth.administrators.is_empty(),
            book,
            unheard: Mutex::default(),
            deciding: tokio::sync::Mutex::default(),
        }
    }

    fn has_run(&self, node: NodeId, group: &Group) -> bool {
        node == group.node_id() || self.book.known(node).is_some()
    }
}

pub struct ByName(pub Arc<Joining>);

#[tonic::async_trait]
impl JoinService for ByName {
    async fn join_by_name(
        &self,
        request: Request<JoinByNameRequest>,
    ) -> Result<Response<JoinByNameResponse>, Status> {
        let deadline = Deadline::of(request.metadata());
        self.0.by_name(request.into_inner(), deadline).await.map(Response::new)
    }
}

pub(super) fn not_now(why: impl Into<String>) -> ApiError {
    ApiError::of(ErrorKind::Unavailable, why)
}

impl From<NotYet> for ApiError {
    fn from(why: NotYet) -> Self {
        not_now(why.to_string())
    }
}

pub(super) fn newcomer(request: JoinByNameRequest) -> Result<Newcomer, ApiError> {
    if !is_name(&request.name) {
        return Err(ApiError::invalid(format!("{:?} can't be the name of a node", request.name)));
    }
    let nonce = Uuid::from_slice(&request.nonce);
    let nonce = nonce.map_err(|_| ApiError::invalid("the nonce must have 16 bytes"))?;
    members::check_address("the peer address", &request.peer_address)?;
    members::check_address("the client address", &request.client_address)?;
    let address = NodeAddress { peer: request.peer_address, client: request.client_address };
    let old = (request.rebuild && request.old_node_id > 0).then_some(request.old_node_id);
    if !request.certificate_request.is_empty() && nonce != nonce_of(&request.certificate_request) {
        // The new node is called back and returns the nonce, which proves that the certificate is
        // for its key.
        return Err(ApiError::invalid(
            "the nonce does not belong to the request for a certificate",
        ));
    }
    Ok(Newcomer { name: request.name, nonce, address, rebuild: request.rebuild, old })
}

impl Joining {
    async fn by_name(
        &self,
        request: JoinByNameRequest,
        deadline: Deadline,
    ) -> Result<JoinByNameResponse, Status> {
        if request.passed_on || request.certificate_request.is_empty() {
            return self.place(request, deadline).await;
        }
        self.certified_place(request, deadline).await
    }

    /// Gives a place, or asks the leader for one.
    pub(super) async fn place(
        &self,
        request: JoinByNameRequest,
        deadline: Deadline,
    ) -> Result<JoinByNameResponse, Status> {
        let group = self.first_group();
        if group.role() != Role::Leader {
            let leader = group.leader().filter(|_| !request.passed_on);
            let leader = leader.ok_or_else(|| {
                not_now("the cluster has no leader right now; a majority of its nodes has to run")
            })?;
            let channel = self.dialer.channel(&leader.client_address, CONNECT);
            let channel = channel.map_err(|why| not_now(why.to_string()))?;
            let mut request = Request::new(JoinByNameRequest { passed_on: true, ..request });
            request.set_timeout(deadline.left());
            crate::api::cluster_check::mark(&self.context, &mut request);
            let answer = JoinServiceClient::new(channel).join_by_name(request).await?;
            return Ok(answer.into_inner());
        }
        if !request.cluster_id.is_empty() && request.cluster_id != self.context.cluster[..] {
            let cluster = Uuid::from_bytes(self.context.cluster);
            let why = format!("this is cluster {cluster}, and cluster_id names a different one");
            return Err(ApiError::invalid(why).into());
        }
        let newcomer = newcomer(request)?;
        self.check_open()?;
        self.call_newcomer(&newcomer).await?;
        let node = self.give_id(&newcomer).await?;
        let nodes = members::wire(&self.context, group.members()).nodes;
        // Without the members: a new node that knows them before it has their list would consider
        // them removed.
        let past_members = self.past_members.all().difference(&self.members()).copied().collect();
        let place = NodePlace {
            cluster_id: self.context.cluster.to_vec().into(),
            node_id: node,
            groups: self.context.replicas.layout().initial(),
            nodes,
            past_members,
            ..NodePlace::default()
        };
        Ok(JoinByNameResponse { answer: Some(Wire::Place(place)) })
    }

    /// On the leader of group 0, notes since when members are silent. Runs until the node stops.
    pub(super) async fn time_silences(self: Arc<Self>) {
        while !self.context.stop.is_cancelled() {
            runtime::next_beat(CHECK_EVERY).await;
            let group = self.first_group();
            if group.role() == Role::Leader {
                let members = group.members();
                let witness = Seen { joining: &self, group, members: &members };
                for node in members.nodes.keys() {
                    witness.silence(*node);
                }
            }
        }
    }

    pub(super) fn first_group(&self) -> &Group {
        self.context.replicas.first().group()
    }

    /// A cluster that requires authentication needs certificates to authenticate new nodes.
    fn check_open(&self) -> Result<(), ApiError> {
        let rules = &self.rules;
        let is_closed =
            rules.has_administrators || self.context.access.is_enforced(&self.context)?;
        if !is_closed || rules.has_certificates {
            return Ok(());
        }
        Err(ApiError::of(
            ErrorKind::NotAuthenticated,
            "this cluster has principals, but its nodes have no certificates (tls.certificate) \
             with which to authenticate a new one: add the node with `quorate member add`",
        ))
    }

    /// Calls the new node back at both addresses. With certificates, it must present one that is
    /// valid for the address and names no node: one that does belongs to that node's id. The
    /// exception is the id that it is replacing.
    async fn call_newcomer(&self, newcomer: &Newcomer) -> Result<(), ApiError> {
        /// No node has it.
        const NONE: NodeId = 0;
        let named = newcomer.old.unwrap_or(NONE);
        for address in [&newcomer.address.peer, &newcomer.address.client] {
            let connector = self.dialer.connector(Some(named));
            let asked = ask(&self.dialer, connector, address, JoinByNameRequest::default()).await;
            let why = match asked {
                Asked::Other(Answer::Waiting(there))
                    if (&there.name, there.nonce) == (&newcomer.name, newcomer.nonce) =>
                {
                    continue;
                }
                Asked::Other(Answer::NoPlace(why)) => why,
                _ => "another node answers there".to_owned(),
            };
            let advice = match (self.rules.has_certificates, newcomer.old) {
                (true, None) => {
                    ". Its certificate must be valid for this address, and must not name a node id"
                }
                (true, Some(_)) => ". It must present the certificate of the node that it replaces",
                (false, _) => "",
            };
            return Err(not_now(format!(
                "the leader can't call {} back at {address}: {why}{advice}",
                newcomer.name
            )));
        }
        Ok(())
    }

    /// The members of all groups.
    fn members(&self) -> BTreeSet<NodeId> {
        self.groups().flat_map(|group| group.members().nodes.into_keys()).collect()
    }

    async fn give_id(&self, newcomer: &Newcomer) -> Result<NodeId, ApiError> {
        let _one = self.rules.deciding.lock().await;
        let group = self.first_group();
        let mut groups: Vec<Members> = match self.context.replicas.placement() {
            // Only a replacement depends on the other groups, and it asks their leaders.
            None => self.groups().map(|group| group.members()).collect(),
            Some(_) => {
                // Few nodes have a vote in group 0, so one has arrived as soon as it runs.
                let mut first = group.members();
                first
                    .nodes
                    .iter_mut()
                    .for_each(|(id, member)| member.voter |= self.rules.has_run(*id, group));
                vec![first]
            }
        };
        let first = groups[0].clone();
        let witness = Seen { joining: self, group, members: &first };
        let instead_of = match decide(newcomer, &groups, &witness, self.rules.replace_after)? {
            Decision::Same(node) if group.has_member(node) == Some(true) => return Ok(node),
            Decision::Same(_) => return Err(not_now("the node is being added; ask again")),
            Decision::New { instead_of } => instead_of,
        };
        let mut replaces: BTreeSet<NodeId> = instead_of.into_iter().collect();
        let old = instead_of.and_then(|old| groups[0].nodes.get(&old)?.joined.as_ref());
        replaces.extend(old.into_iter().flat_map(|old| &old.replaces));
        if let Some(old) = newcomer.old.filter(|old| !replaces.contains(old)) {
            // It was called with the certificate of a node that has nothing to do with this place.
            let why = format!(
                "node {old} is no longer a member of the cluster. Add this machine as a new node, \
                 with an empty data directory"
            );
            return Err(not_now(why));
        }
        if let Some(old) = instead_of {
            // Its goal would be lost, and its removal would seem complete.
            if goals::are_recorded(&self.context)
                && groups[0].goal(old).is_some_and(Goal::is_departure)
            {
                return Err(not_now(format!(
                    "node {old} is being removed, and no node takes its place before it has left. \
                     `quorate member list` shows what the removal waits for"
                )));
            }
            groups = self.go_on_without(old, &first).await?;
        }
        let node = ids::next(&self.context, &self.past_members, &groups[0]);
        // A node that was interrupted before its first start is still known by the one that it was.
        if instead_of.is_none_or(|old| witness.has_run(old)) {
            replaces.retain(|old| groups.iter().any(|group| group.nodes.contains_key(old)));
        }
        let change = Change {
            remove: instead_of.into_iter().collect(),
            if_log_index: Some(groups[0].log_index),
            ..Change::default()
        };
        let mut plan = group.plan_change(&change).await?;
        if newcomer.rebuild && !replaces.is_empty() {
            self.verify_without(&replaces, &groups).await?;
            // A voter may have failed meanwhile.
            plan = group.plan_change(&change).await?;
        }
        let joined = Joined { name: newcomer.name.clone(), nonce: newcomer.nonce, replaces };
        let (address, joined) = (newcomer.address.clone(), Some(joined));
        let goal = goals::are_recorded(&self.context).then_some(Goal::Vote);
        let listed = groups[0].listed(Member { address, joined, goal, ..Member::default() });
        group.change_and_add(plan, node, listed).await?;
        self.context.placement.wake.notify_one();
        let (name, address) = (&newcomer.name, &newcomer.address);
        match instead_of {
            Some(old) => {
                tracing::info!(node, name, %address, "a new node takes the place of node {old}")
            }
            None => tracing::info!(node, name, %address, "a new node joins"),
        }
        Ok(node)
    }
}

/// What this node, the leader of group 0, has seen of the members.
struct Seen<'a> {
    joining: &'a Joining,
    group: &'a Group,
    members: &'a Members,
}

impl Witness for Seen<'_> {
    fn silence(&self, node: NodeId) -> Duration {
        let mut unheard = self.joining.rules.unheard.lock();
        if node == self.group.node_id() {
            return Duration::ZERO;
        }
        if let Some(heard) = self.members.nodes.get(&node).and_then(|member| member.heard) {
            unheard.remove(&node);
            return heard;
        }
        // It may have answered the leader before this one.
        let term = self.group.vitals().term;
        let since = unheard.entry(node).or_insert_with(|| (term, runtime::now()));
        if since.0 != term {
            *since = (term, runtime::now());
        }
        since.1.elapsed().max(self.joining.context.placement.silence_of(node))
    }

    fn has_run(&self, node: NodeId) -> bool {
        self.joining.rules.has_run(node, self.group)
    }
}
