//! Admits new nodes to the cluster: `quorate-node join` calls this.
//!
//! The caller has no principal yet, so the secret of its join token is checked instead. It gets an
//! id and a certificate if this node has the authority's key, and can call it back. From then on
//! this node asks the groups' leaders to add it, first as a learner, then as a voter.
//!
//! - `by_name`: the same for nodes that have a name and addresses in their configuration.
//! - `arrivals`: brings those nodes into all groups, in the background.
//! - `entered`: a node that is being removed is not brought in again.
//! - `ids`: no id is given twice.
//! - `rebuilt`: what is special about nodes that are rebuilt.
mod arrivals;
mod by_name;
mod entered;
pub(super) mod ids;
mod rebuilt;

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{
        AddLearnerRequest, ChangeMembersRequest, JoinRequest, JoinResponse, ReserveNodeIdRequest,
        admin_service_client::AdminServiceClient,
    },
    v1::ErrorKind,
};
use quorate_tls::{
    authority::{Authority, AuthorityError, Issued, Wanted},
    identity::Identity,
    material,
};
use tokio::{net::TcpStream, sync::Mutex};
use tonic::{Code, Request};
use uuid::Uuid;

pub use self::by_name::ByName;
use self::{by_name::Rules, entered::Entered};
use super::{context::Context, errors::ApiError, members};
use crate::{
    advice,
    clock::{Clock, SystemClock},
    config::Config,
    connections::dial::Dialer,
    join::{
        NODE_DAYS,
        invitations::{Invitations, Newcomer, NotInvited},
    },
    member::{NodeAddress, NodeId, host_of},
    membership::past::PastMembers,
    peer::book::PeerBook,
    raft::group::Group,
    replicas::FIRST,
    runtime,
};

/// Timeout for connecting to the new node, or to a leader.
const CONNECT: Duration = Duration::from_secs(3);

/// Timeout for a membership change.
const CHANGE: Duration = Duration::from_secs(10);

/// Pause between attempts.
const PAUSE: Duration = Duration::from_millis(300);

/// Time between log lines about a node that has not arrived yet.
const REMIND: Duration = Duration::from_secs(60);

/// A node that is not a voter after this long is left to the operator.
const ABANDON_AFTER_MS: u64 = 24 * 3_600_000;

/// See the module.
pub struct Joining {
    context: Arc<Context>,
    past_members: Arc<PastMembers>,
    dialer: Dialer,
    invitations: Invitations,
    /// The authorities' file; the key is next to it.
    ca: Option<PathBuf>,
    /// The file with the revocation lists.
    crl: Option<PathBuf>,
    administrators: Vec<String>,
    /// A group takes one change of its members at a time.
    changing: Mutex<()>,
    /// For nodes that join by their name.
    rules: Rules,
    entered: Entered,
}

/// A node that is being added to all groups.
struct Target {
    id: NodeId,
    address: NodeAddress,
}

impl From<NotInvited> for ApiError {
    fn from(why: NotInvited) -> Self {
        match why {
            NotInvited::Io(_) => Self::internal(why.to_string()),
            _ => Self::of(
                ErrorKind::NotAuthenticated,
                format!(
                    "{why}. Create a new one on the machine that has the authority's key: \
                     quorate-node join-token"
                ),
            ),
        }
    }
}

impl From<AuthorityError> for ApiError {
    fn from(why: AuthorityError) -> Self {
        Self::invalid(format!("no certificate can be issued for this request: {why}"))
    }
}

/// Fails if nobody accepts connections at the address.
async fn call_back(address: &str) -> Result<(), ApiError> {
    let why = match runtime::timeout(CONNECT, TcpStream::connect(address)).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(why)) => why.to_string(),
        Err(_) => format!("no answer within {} s", CONNECT.as_secs()),
    };
    Err(ApiError::invalid(format!(
        "this node can't call the new one at {address} ({why}). Check its --address, and that no \
         firewall is in between; the join token is still valid"
    )))
}

impl Joining {
    /// For the node with this configuration. Continues with the nodes that have joined before the last
    /// restart.
    #[must_use]
    pub fn start(
        config: &Config,
        context: Arc<Context>,
        past_members: Arc<PastMembers>,
        book: Arc<PeerBook>,
        dialer: Dialer,
    ) -> Arc<Self> {
        let names = config.auth.administrators.iter();
        let this = Arc::new(Self {
            context,
            past_members,
            dialer,
            invitations: Invitations::of(&config.data_dir),
            ca: config.tls.ca.clone(),
            crl: config.tls.crl.clone(),
            administrators: names.map(ToString::to_string).collect(),
            changing: Mutex::default(),
            rules: Rules::new(config, book),
            entered: Entered::default(),
        });
        runtime::spawn(this.clone().bring_in());
        match this.invitations.newcomers() {
            Ok(all) => all.into_iter().filter(|newcomer| !newcomer.settled).for_each(|newcomer| {
                runtime::spawn(this.clone().add(newcomer));
            }),
            Err(error) => tracing::error!(%error, "can't read which nodes have joined"),
        }
        this
    }

    fn groups(&self) -> impl Iterator<Item = Group> + use<> {
        self.context.replicas.local_groups().into_iter()
    }

    /// The authority, and the text of its file.
    fn authority(&self) -> Result<(Authority, String), ApiError> {
        let unavailable = |why: String| ApiError::of(ErrorKind::Unavailable, why);
        let ca = self.ca.as_ref().ok_or_else(|| {
            unavailable("this node has no certificates (tls.ca), so no node can join here".into())
        })?;
        let key = ca.with_extension("key");
        let read = |file: &PathBuf| {
            material::text(file).map_err(|why| {
                unavailable(format!(
                    "this node can't read {} ({why}). Put the authority's key there while nodes \
                     are joining",
                    file.display()
                ))
            })
        };
        let issued = Issued { certificate: read(ca)?, key: read(&key)? };
        let authority = Authority::open(&issued).map_err(|why| {
            let (ca, key) = (ca.display(), key.display());
            unavailable(format!("this node can't issue certificates with {ca} and {key}: {why}"))
        })?;
        Ok((authority, issued.certificate))
    }

    /// Answers a new node.
    ///
    /// # Errors
    /// Its secret is not accepted, it can't be called back, or there is no authority here.
    pub(super) async fn join(
        self: &Arc<Self>,
        request: JoinRequest,
    ) -> Result<JoinResponse, ApiError> {
        let now_ms = SystemClock.wall_ms();
        let address = NodeAddress { peer: request.peer_address, client: request.client_address };
        let (this, secret, at) = (self.clone(), request.secret.clone(), address.clone());
        let lowest =
            runtime::blocking(move || this.invitations.check((&secret, now_ms), &at)).await?;
        members::check_address("the peer address", &address.peer)?;
        members::check_address("the client address", &address.client)?;
        for (id, member) in self.groups().flat_map(|group| group.members().nodes) {
            for taken in [&member.address.peer, &member.address.client] {
                if [&address.peer, &address.client].contains(&taken) {
                    return Err(ApiError::invalid(format!(
                        "node {id} of the cluster has the address {taken} already. If this machine was that \
                         node and has lost its files, run `quorate member remove {id}` as this cluster's \
                         administrator, and join again. Otherwise it needs its own (--address, --base-port)"
                    )));
                }
            }
        }
        call_back(&address.peer).await?;
        call_back(&address.client).await?;
        // Before an id is taken.
        let (this, csr, at) = (self.clone(), request.certificate_request.clone(), address.clone());
        let (issuer, authority, revoked) = runtime::blocking(move || {
            let (issuer, text) = this.authority()?;
            let revoked = this.crl.as_deref().map(material::text).transpose();
            let revoked = revoked.map_err(|why| {
                by_name::not_now(format!("this node can't read its tls.crl: {why}"))
            })?;
            this.certify(&issuer, &csr, &at, lowest).map(|_| (issuer, text, revoked))
        })
        .await?;
        let id = self.reserve_id(lowest).await?;
        let certificate = self.certify(&issuer, &request.certificate_request, &address, id)?;
        let (this, secret) = (self.clone(), request.secret);
        let newcomer =
            runtime::blocking(move || this.invitations.welcome((&secret, now_ms), address, id))
                .await?;
        tracing::info!(node = newcomer.id, address = %newcomer.address, "a new node joins");
        let nodes = self.context.replicas.first().group().members();
        let response = JoinResponse {
            cluster_id: self.context.cluster.to_vec().into(),
            node_id: newcomer.id,
            certificate,
            authority,
            groups: self.context.replicas.layout().initial(),
            nodes: members::wire(&self.context, nodes).nodes,
            administrators: self.administrators.clone(),
            revoked: revoked.unwrap_or_default(),
        };
        runtime::spawn(self.clone().add(newcomer));
        Ok(response)
    }

    /// An id from `at_least` on that no other node gets.
    async fn reserve_id(&self, at_least: NodeId) -> Result<NodeId, ApiError> {
        let _one = self.changing.lock().await;
        let request = ReserveNodeIdRequest { at_least };
        let Some(mut leader) = members::first_leader(&self.context, &self.dialer)? else {
            let reserved = ids::reserve(&self.context, &self.past_members, request).await;
            return reserved.map(|id| id.node_id).map_err(|why| by_name::not_now(why.0.message));
        };
        match leader.reserve_node_id(self.signed(request)).await {
            Ok(reserved) => Ok(reserved.into_inner().node_id),
            // A leader of 0.7.0 or before records none.
            Err(status) if status.code() == Code::Unimplemented => {
                let members = self.context.replicas.first().group().members();
                Ok(ids::next(&self.context, &self.past_members, &members).max(at_least))
            }
            Err(status) => Err(by_name::not_now(status.message())),
        }
    }

    /// A certificate for a node that is called at `address`.
    fn certify(
        &self,
        authority: &Authority,
        request: &str,
        address: &NodeAddress,
        id: NodeId,
    ) -> Result<String, ApiError> {
        let identity = Identity::Node { cluster: Uuid::from_bytes(self.context.cluster), id };
        let addresses = BTreeSet::from([host_of(&address.peer), host_of(&address.client)]);
        let addresses = addresses.into_iter().collect();
        let wanted = Wanted { identity, addresses, days: NODE_DAYS };
        Ok(authority.sign(request, &wanted)?)
    }

    /// Adds a new node to all groups, and promotes it to a voter in each.
    async fn add(self: Arc<Self>, newcomer: Newcomer) {
        let node = newcomer.id;
        self.context.placement.joining.lock().insert(node);
        self.clone().repeat_steps(newcomer).await;
        self.context.placement.joining.lock().remove(&node);
    }

    /// Takes the steps for a new node until it has arrived, or is abandoned.
    async fn repeat_steps(self: Arc<Self>, newcomer: Newcomer) {
        let node = newcomer.id;
        let target = Target { id: node, address: newcomer.address.clone() };
        let mut logged = runtime::now();
        while !self.context.stop.is_cancelled() {
            let this = self.clone();
            let all = runtime::blocking(move || this.invitations.newcomers()).await;
            if all.is_ok_and(|all| all.iter().any(|other| other.id == node && other.settled)) {
                tracing::info!(node, "the new node has joined again, with another id");
                return;
            }
            let is_placed = self.context.replicas.placement().is_some();
            let mut missing = self
                .context
                .replicas
                .all_groups()
                .err()
                .filter(|_| !is_placed)
                .map(|why| why.to_string());
            for group in self.groups().filter(|group| !is_placed || group.id == FIRST) {
                match self.next_step(&group, &target).await {
                    Ok(true) => {}
                    Ok(false) => missing = missing.or(Some("it was just changed".to_owned())),
                    Err(why) => missing = Some(format!("group {}: {why}", group.id)),
                }
            }
            let given_up =
                SystemClock.wall_ms().saturating_sub(newcomer.since_ms) > ABANDON_AFTER_MS;
            let is_removed = self.entered.contains(node, FIRST)
                && self.first_group().has_member(node) == Some(false);
            match missing {
                _ if is_removed => tracing::info!(node, "the new node was removed again"),
                None if is_placed => tracing::info!(node, "the new node is a member"),
                None => tracing::info!(node, "the new node is a voter in all groups"),
                Some(why) if given_up => tracing::error!(
                    node,
                    "the new node is still not a voter in all groups after a day, so it won't be \
                     added automatically ({why}); add it with {}",
                    advice::qualify("`quorate member add`")
                ),
                Some(why) => {
                    if logged.elapsed() >= REMIND {
                        tracing::warn!(
                            node,
                            "the new node is not yet a voter in all groups: {why}"
                        );
                        logged = runtime::now();
                    }
                    runtime::sleep(PAUSE).await;
                    continue;
                }
            }
            let this = self.clone();
            if let Err(error) = runtime::blocking(move || this.invitations.settle(node)).await {
                tracing::warn!(node, %error, "can't record that the node has joined");
            }
            return;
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
        // Placement gives it its replicas and votes.
        let is_placed = self.context.replicas.placement().is_some()
            && group.has_member(newcomer.id) == Some(true);
        if is_placed || member.is_some_and(|member| member.voter) && !members.changing {
            return Ok(true);
        }
        let leader = group.leader().ok_or("it has no leader")?.client_address;
        let channel = self.dialer.channel(&leader, CONNECT).map_err(|why| why.to_string())?;
        let mut leader = AdminServiceClient::new(channel);
        let answer = match member {
            None => {
                let request = AddLearnerRequest {
                    group: group.id.0,
                    node_id: newcomer.id,
                    peer_address: newcomer.address.peer.clone(),
                    client_address: newcomer.address.client.clone(),
                };
                leader.add_learner(self.signed(request)).await
            }
            Some(_) => {
                let promote = vec![newcomer.id];
                let request =
                    ChangeMembersRequest { group: group.id.0, promote, ..Default::default() };
                leader.change_members(self.signed(request)).await
            }
        };
        answer.map(|_| false).map_err(|status| status.message().to_owned())
    }

    fn signed<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(CHANGE);
        self.context.access.sign(&self.context, &mut request);
        request
    }
}
