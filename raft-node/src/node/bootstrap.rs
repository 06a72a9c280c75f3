//! Creates the cluster at its first start: calls the other nodes until
//! [`crate::membership::bootstrap`] can decide.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_proto::raft::v1::IdentityReason;
use quorate_state_machine::types::GroupId;
use uuid::Uuid;

use super::{Fatal, assembly::storage, groups::Groups};
use crate::{
    config::Config,
    join::startup,
    member::{Joined, Listed, NodeAddress, NodeId},
    membership::{
        bootstrap::{Answer, Step, step},
        identity::NodeIdentity,
    },
    observe::exit::ExitCode,
    peer::{
        client::{CallError, HelloAnswer, PeerClient},
        host::HostTable,
        transport::PeerAddress,
    },
    replicas::Replicas,
    runtime::{self, Task},
};

const HELLO_TIMEOUT: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(100);

/// Pause between two log lines about the nodes that this one waits for. `/readyz` is always up to
/// date.
const REMIND: Duration = Duration::from_secs(60);

/// Which nodes this one waits for, as a message; `None` once its groups have a history.
pub(super) type WaitsFor = Arc<Mutex<Option<String>>>;

/// The parts of the node that are needed here.
pub(super) struct Facts {
    /// Why this node does not create the cluster.
    pub creates: Result<(), String>,
    pub config: Arc<Config>,
    pub identity: NodeIdentity,
    pub client: Arc<PeerClient>,
    pub host: Arc<HostTable>,
    pub groups: Arc<Groups>,
    pub replicas: Arc<Replicas>,
    pub waits_for: WaitsFor,
}

impl Facts {
    fn members(&self) -> BTreeMap<NodeId, NodeAddress> {
        let address = |n: &crate::config::Node| NodeAddress {
            peer: n.peer.clone(),
            client: n.client.clone(),
        };
        self.config.nodes.iter().map(|n| (n.id, address(n))).collect()
    }

    /// The first members of group 0. Of the names, a node knows only its own.
    fn named(&self) -> BTreeMap<NodeId, Listed> {
        let me = self.identity.node_id;
        let joined = self.config.name.clone().map(|name| {
            let nonce = Uuid::from_bytes(self.identity.node_uuid);
            Joined { name, nonce, replaces: BTreeSet::new() }
        });
        let listed = |(id, address)| {
            let joined = joined.clone().filter(|_| id == me);
            (id, Listed { joined, ..Listed::from(address) })
        };
        self.members().into_iter().map(listed).collect()
    }

    /// The groups that have nothing on disk.
    fn fresh(&self) -> BTreeSet<GroupId> {
        self.groups.fresh().into_iter().collect()
    }

    fn tell_peers(&self, fresh: &BTreeSet<GroupId>) {
        self.host.set_fresh_groups(fresh.iter().map(|group| group.0));
    }

    fn set_waits_for(&self, waits_for: Option<String>) {
        *self.waits_for.lock() = waits_for;
    }

    async fn create(&self, groups: &BTreeSet<GroupId>) -> Result<(), String> {
        for &id in groups {
            let replica = self.replicas.get(id).map_err(|why| why.to_string())?;
            match id {
                GroupId(0) => replica.group().initialize(self.named()).await?,
                _ => replica.group().initialize(self.members()).await?,
            }
        }
        Ok(())
    }
}

/// Runs until this node's groups have a history. Tells peers which groups are still empty.
pub(super) async fn run(facts: Facts) -> Result<(), Fatal> {
    let configured: BTreeMap<NodeId, String> =
        facts.members().into_iter().map(|(id, address)| (id, address.peer)).collect();
    let me = facts.identity.node_id;
    let mut answers = BTreeMap::new();
    let mut logged: Option<runtime::Instant> = None;
    loop {
        let fresh = facts.fresh();
        facts.tell_peers(&fresh);
        match step(me, &fresh, &configured, &answers) {
            Step::Done => {
                let dir = facts.config.data_dir.clone();
                runtime::blocking(move || startup::note_cluster_exists(&dir))
                    .await
                    .map_err(|why| storage("the data directory", why))?;
                facts.set_waits_for(None);
                return Ok(());
            }
            Step::Create(_) if facts.creates.is_err() => {
                let why = facts.creates.as_ref().err();
                facts.set_waits_for(why.map(|why| format!("no cluster here yet: {why}")));
            }
            Step::Create(groups) => {
                // Before the first byte is written, peers must know that these groups are no longer
                // empty.
                facts.tell_peers(&fresh.difference(&groups).copied().collect());
                tracing::info!(nodes = ?configured.keys(), ?groups, "creating the cluster");
                facts.create(&groups).await.map_err(|why| {
                    Fatal::new(ExitCode::Software, format!("can't create the cluster: {why}"))
                })?;
                // The peers' answers are outdated now.
                answers.clear();
                continue;
            }
            Step::Refuse(why) => return Err(Fatal::new(ExitCode::Config, why)),
            Step::Wait(waiting) => {
                let waiting = format!("no cluster here yet: {waiting}");
                // Before the first round there are no answers to wait for.
                if !answers.is_empty() && logged.is_none_or(|at| at.elapsed() >= REMIND) {
                    tracing::info!("{waiting}");
                    logged = Some(runtime::now());
                }
                facts.set_waits_for(Some(waiting));
            }
        }
        answers = hello(&facts, me).await;
        runtime::sleep(PAUSE).await;
    }
}

/// Calls all other nodes at the same time.
async fn hello(facts: &Facts, me: NodeId) -> BTreeMap<NodeId, Answer> {
    let others = facts.members().into_iter().filter(|(id, _)| *id != me);
    let calls = others.map(|(node_id, address)| async move {
        let to = PeerAddress { node_id, address: address.peer };
        (node_id, understood(facts.client.hello(&to, HELLO_TIMEOUT).await))
    });
    runtime::join_all(calls).await.into_iter().collect()
}

fn understood(answer: Result<HelloAnswer, CallError>) -> Answer {
    match answer {
        Ok(answer) => Answer::Welcome {
            fresh: answer.fresh_groups.into_iter().map(GroupId).collect(),
            nodes: answer.nodes.into_iter().collect(),
        },
        Err(CallError::Refused { reason: IdentityReason::ReplacedDisk, message, .. }) => {
            Answer::ReplacedDisk(message)
        }
        // The rule names the node's address itself.
        Err(CallError::Refused { message, .. }) => Answer::Failed(message),
        Err(CallError::Impostor { mismatch, .. }) => Answer::Failed(mismatch.to_string()),
        Err(error) => Answer::Failed(error.to_string()),
    }
}

/// Resolves if creating the cluster has failed; never if it has succeeded.
pub(super) async fn failed(task: Task<Result<(), Fatal>>) -> Fatal {
    match task.await {
        Ok(Err(fatal)) => fatal,
        // Successful; or the runtime is shutting down, which is reported elsewhere.
        Ok(Ok(())) | Err(_) => std::future::pending().await,
    }
}
