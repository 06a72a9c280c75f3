//! Finds damaged data on this node, and repairs it from other copies (docs/adr/0028).
//!
//! - `scrub`: reads everything back in the background.
//! - `lost_files`: checks that a restart would find all files; `node_files`: those outside the log and the groups.
//! - `preload`: loads tables' rows into the page cache, from which the scrub evicts them.
//! - `findings`: what was found and repaired, for alarms, metrics and the status.
//! - `repairer`: a replica's task, which takes reports of damage and replaces batches.
//! - `replacement`: makes a whole new state, if replacing batches is not enough.
//! - `patching`: combines the rows of two replicas that are both damaged.
//! - `sources`: gets intact batches from this replica, its peers or the archive.
//! - `recovery`: finds intact batches in this node's Raft log, snapshot and cache.
//! - `copies`: asks all members whether they have a record; `loss`: decides whether it may be given up.
//! - `remaining`: verifies the replicas that remain, before another one is dropped.
//! - `reads`: serves a reader that has met damage.
//! - `unopened`: has `replacement` make the state for a replica that can't start without a new one.
//!
//! A repair is local. It changes neither the members, nor a vote, nor what any replica has applied.
//! Nothing is dropped before its replacement is complete, verified and durable.

mod copies;
pub mod findings;
pub mod loss;
pub(crate) mod lost_files;
pub mod node_files;
mod patching;
pub mod preload;
mod reads;
mod recovery;
pub mod remaining;
mod repairer;
mod replacement;
pub mod scrub;
mod sources;
pub mod unopened;

use std::{
    io,
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use quorate_proto::v1 as wire;
use quorate_state_machine::{
    outcome::LogDescription,
    read::LogRange,
    store::{ReadView, StoreError, StoreOptions},
    types::{GroupId, Offset},
    view::ViewError,
};
use tokio::sync::Semaphore;

use self::findings::Findings;
use crate::{
    clock::Clock,
    peer::{
        book::PeerBook,
        client::{CallError, PeerClient},
        host::HostTable,
        transport::PeerAddress,
    },
    replicas::Replicas,
    runtime::Edge,
};

/// How long a peer's request for a current view waits for the proof.
const PROOF_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns archived batches of a log, the first of which holds the offset; none if there are none.
pub type ReadArchive = Box<
    dyn Fn(LogDescription, Offset) -> BoxFuture<'static, Result<Vec<wire::StoredBatch>, String>>
        + Send
        + Sync,
>;

/// Why an attempt at a repair has failed. Nothing was dropped, and the attempt may be repeated.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("no replica that answers, and no archive, has an intact copy of {0}")]
    NoCopy(LogRange),
    #[error("no replica that answers has an intact state that is recent enough")]
    NoState,
    #[error("a new state needs {0} bytes of free disk space; free some, or enlarge the disk")]
    NoSpace(u64),
    #[error("the group is being split")]
    Splitting,
    #[error("the archive can't be used: {0}")]
    Archive(String),
    #[error(transparent)]
    Peer(#[from] CallError),
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl RepairError {
    /// The reason for the status page, which must not show the names of logs.
    fn summary(&self) -> String {
        match self {
            Self::NoCopy(_) | Self::NoState | Self::NoSpace(_) | Self::Splitting => {
                self.to_string()
            }
            _ => "the last attempt has failed; the node's log has the reason".to_owned(),
        }
    }
}

/// What all repairs of a node share.
pub struct Repair {
    pub findings: Findings,
    client: Arc<PeerClient>,
    book: Arc<PeerBook>,
    archive: Option<ReadArchive>,
    store: StoreOptions,
    /// Not set while group 0 starts.
    replicas: OnceLock<Weak<Replicas>>,
    /// Bounds the reads that fetch batches from elsewhere.
    read_slots: Semaphore,
    checks: remaining::Checks,
    /// Not set while the node starts, and in a simulation.
    files: OnceLock<Arc<lost_files::Watched>>,
    edge: Edge,
}

impl Repair {
    #[must_use]
    pub fn new(
        client: Arc<PeerClient>,
        book: Arc<PeerBook>,
        archive: Option<ReadArchive>,
        store: StoreOptions,
        clock: Arc<dyn Clock>,
        edge: Edge,
    ) -> Self {
        Self {
            findings: Findings::new(clock),
            client,
            book,
            archive,
            store,
            replicas: OnceLock::new(),
            read_slots: Semaphore::new(reads::SLOTS),
            checks: remaining::Checks::default(),
            files: OnceLock::new(),
            edge,
        }
    }

    /// Lets peers read the states of these replicas.
    pub fn serve(self: &Arc<Self>, host: &HostTable, replicas: &Arc<Replicas>) {
        let replicas = self.replicas.get_or_init(|| Arc::downgrade(replicas)).clone();
        host.set_views(Box::new(move |group, current| {
            view(replicas.clone(), group, current).boxed()
        }));
        let repair = Arc::downgrade(self);
        host.set_verifier(Box::new(move |group| {
            let repair = repair.upgrade();
            async move { repair.ok_or("the node is stopping")?.verify_own(group).await }.boxed()
        }));
        let repair = Arc::downgrade(self);
        host.set_copies(Box::new(move |group, asked, question| {
            let repair = repair.upgrade().ok_or("the node is stopping");
            async move { repair?.copies(group, asked, question).await }.boxed()
        }));
    }

    /// The other members of a group. Before its replica runs, all nodes that this one has met.
    fn peers(&self, group: GroupId) -> Vec<PeerAddress> {
        let replicas = self.replicas.get().and_then(Weak::upgrade);
        let mut peers = Vec::new();
        if let Some(replica) = replicas.and_then(|replicas| replicas.running_one(group)) {
            for (node_id, member) in replica.group().members().nodes {
                peers.push(PeerAddress { node_id, address: member.address.peer });
            }
        } else {
            for (node_id, met) in self.book.starts().all() {
                peers.push(PeerAddress { node_id, address: met.address.peer });
            }
        }
        peers.retain(|peer| peer.node_id != self.client.me().node_id);
        peers
    }
}

async fn view(replicas: Weak<Replicas>, group: GroupId, current: bool) -> Result<ReadView, String> {
    let replica = replicas.upgrade().and_then(|replicas| replicas.running_one(group));
    let replica = replica.ok_or_else(|| format!("group {group} is not running here"))?;
    if current && !replica.reader.freshness().catch_up(Duration::ZERO, PROOF_TIMEOUT).await {
        return Err(format!("this replica of group {group} can't prove that it is current"));
    }
    replica.group().view().map_err(|error| error.to_string())
}
