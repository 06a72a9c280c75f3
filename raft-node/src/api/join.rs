//! Admits new nodes to the cluster: `quorate-node join` calls this.
//!
//! The caller has no principal yet, so the secret of its join token is checked instead. It gets an
//! id and a certificate if this node has the authority's key, and can call it back. From then on
//! this node waits for it to start, and then has it recorded in group 0. The controller
//! (`crate::placement`) brings it into the other groups.
//!
//! - `by_name`: the same for nodes that have a name and addresses in their configuration.
//! - `ids`: no id is given twice.
//! - `rebuilt`: what is special about nodes that are rebuilt.
//! - `services`: certificates for the services on a node's machine.
mod by_name;
pub(super) mod ids;
mod rebuilt;
mod services;

use std::{collections::BTreeSet, path::PathBuf, sync::Arc, time::Duration};

use quorate_proto::{
    admin::v1::{
        AddLearnerRequest, JoinRequest, JoinResponse, NewMember, ReserveNodeIdRequest,
        SetMemberGoalsRequest, admin_service_client::AdminServiceClient,
    },
    v1::ErrorKind,
};
use quorate_tls::{
    authority::{Authority, AuthorityError, Issued, Wanted},
    identity::Identity,
    material,
};
use tokio::{net::TcpStream, sync::Mutex};
use tonic::{Request, transport::Channel};
use uuid::Uuid;

pub use self::by_name::ByName;
use self::by_name::Rules;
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

/// Time between checks of the members list.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Time between log lines about a node that has not arrived yet.
const REMIND: Duration = Duration::from_secs(60);

/// A node that could not be added for this long is left to the operator.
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
}

/// A node that is being added to all groups.
struct Target {
    id: NodeId,
    address: NodeAddress,
}

impl Target {
    fn as_learner(&self) -> AddLearnerRequest {
        AddLearnerRequest {
            group: FIRST.0,
            node_id: self.id,
            peer_address: self.address.peer.clone(),
            client_address: self.address.client.clone(),
        }
    }
}

impl From<NotInvited> for ApiError {
    fn from(why: NotInvited) -> Self {
        match why {
            NotInvited::Io(_) => Self::internal(why.to_string()),
            _ => Self::of(
                ErrorKind::NotAuthenticated,
                format!(
                    "{why}. Create a new one on the machine that has the authority's key: \
                     quorate-node join-token, with the same --services if you name any"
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
        });
        runtime::spawn(this.clone().time_silences());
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
        if request.peer_address.is_empty() && !request.services.is_empty() {
            return self.serve_member(request).await;
        }
        let now_ms = SystemClock.wall_ms();
        let address = NodeAddress {
            peer: request.peer_address.clone(),
            client: request.client_address.clone(),
        };
        let (this, secret, at) = (self.clone(), request.secret.clone(), address.clone());
        let lowest =
            runtime::blocking(move || this.invitations.check((&secret, now_ms), &at)).await?;
        members::check_address("the peer address", &address.peer)?;
        members::check_address("the client address", &address.client)?;
        for (id, member) in self.groups().flat_map(|group| group.members().nodes) {
            for taken in [&member.address.peer, &member.address.client] {
                if [&address.peer, &address.client].contains(&taken) {
                    let remove =
                        advice::command(advice::Destructive::MemberRemove, &id.to_string());
                    return Err(ApiError::invalid(format!(
                        "node {id} of the cluster has the address {taken} already. If this machine was that \
                         node and has lost its files, run `{remove}` as this cluster's \
                         administrator, and join again. Otherwise it needs its own (--address, --base-port)"
                    )));
                }
            }
        }
        call_back(&address.peer).await?;
        call_back(&address.client).await?;
        // Before an id is taken.
        let this = self.clone();
        let asked = request.clone();
        let at = address.clone();
        let (issuer, authority, revoked, services) = runtime::blocking(move || {
            let (issuer, text) = this.authority()?;
            let revoked = this.crl.as_deref().map(material::text).transpose();
            let revoked = revoked.map_err(|why| {
                by_name::not_now(format!("this node can't read its tls.crl: {why}"))
            })?;
            let services = this.certify_services(&issuer, &asked)?;
            let certified = this.certify(&issuer, &asked.certificate_request, &at, lowest);
            certified.map(|_| (issuer, text, revoked, services))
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
            services,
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

    /// Adds a node that has presented a token.
    async fn add(self: Arc<Self>, newcomer: Newcomer) {
        let node = newcomer.id;
        self.context.placement.joining.lock().insert(node);
        self.clone().keep_asking(newcomer).await;
        self.context.placement.joining.lock().remove(&node);
    }

    /// Asks for a new node to be added until that has succeeded, or the node is abandoned.
    async fn keep_asking(self: Arc<Self>, newcomer: Newcomer) {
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
            let asked = self.ask_to_add(&target).await;
            let given_up =
                SystemClock.wall_ms().saturating_sub(newcomer.since_ms) > ABANDON_AFTER_MS;
            match asked {
                Ok(()) => tracing::info!(node, "the new node is a member"),
                Err(why) if given_up => tracing::error!(
                    node,
                    "the new node is still not a voter in all groups after a day, so it won't be \
                     added automatically ({why}); add it with {}",
                    advice::qualify("`quorate member add`")
                ),
                Err(why) => {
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

    /// Succeeds when nothing is left for this node to do.
    async fn ask_to_add(&self, target: &Target) -> Result<(), String> {
        let _changing = self.changing.lock().await;
        let mut leader = self.leader_of(self.first_group())?;
        let answer = if self.context.replicas.placement().is_some() {
            leader.add_learner(self.signed(target.as_learner())).await
        } else {
            let new = NewMember {
                node_id: target.id,
                peer_address: target.address.peer.clone(),
                client_address: target.address.client.clone(),
                read_replica: false,
                // An earlier attempt may have succeeded, and an operator may be removing the node.
                keep_goal: true,
            };
            let request = SetMemberGoalsRequest { add: Some(new), ..Default::default() };
            leader.set_member_goals(self.signed(request)).await
        };
        answer.map(drop).map_err(|status| status.message().to_owned())
    }

    fn leader_of(&self, group: &Group) -> Result<AdminServiceClient<Channel>, String> {
        let leader = group.leader().ok_or_else(|| format!("group {} has no leader", group.id))?;
        let channel = self.dialer.channel(&leader.client_address, CONNECT);
        Ok(AdminServiceClient::new(channel.map_err(|why| why.to_string())?))
    }

    fn signed<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.set_timeout(CHANGE);
        self.context.access.sign(&self.context, &mut request);
        request
    }
}
