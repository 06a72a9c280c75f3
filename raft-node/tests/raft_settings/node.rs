//! One node, made of the same parts as a server, on its own runtime. A crash drops that runtime and
//! everything that ran on it.

use std::{
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use quorate_raft_node::{
    log_store::{Durability, LogStore, Options},
    member::NodeId,
    observe::Metrics,
    peer::{
        book::PeerBook, client::PeerClient, endpoint::PeerEndpoint, grpc::GrpcTransport,
        host::HostTable, identity::LocalIdentity, network::NetworkFactory, options::PeerOptions,
        service, snapshot::receive::SnapshotReceiver, stats::PeerStats,
    },
    raft::{
        group::{Group, RaftHandle},
        log_storage::LogStorage,
        state_machine::{GroupState, StateMachine},
        tail_cache::TailCache,
    },
    runtime,
};
use quorate_state_machine::{
    rocks::{Compression, StoreOptions},
    types::GroupId,
};
use tokio::{
    net::TcpListener,
    runtime::{Builder, Runtime},
};

use crate::raft_settings::{
    cluster::TIMEOUT,
    disk::TestDisk,
    network::{Network, SwitchedTransport},
};

const GROUP: u32 = 0;
const CLUSTER: [u8; 16] = [7; 16];

/// Small, because every start fills a new segment.
const SEGMENT_BYTES: u64 = 256 * 1024;

/// What stays the same when a node restarts.
#[derive(Clone)]
pub struct Setup {
    pub id: NodeId,
    pub dir: PathBuf,
    pub address: SocketAddr,
    pub network: Network,
    pub raft_config: Arc<openraft::Config>,
}

/// A running node.
pub struct Node {
    pub group: Group,
    pub disk: Arc<TestDisk>,
    pub stats: Arc<PeerStats>,
    state: Weak<GroupState>,
    running: Running,
    /// Dropped after `running`: its end waits for the log's thread.
    log_store: LogStore,
    place: Setup,
}

/// The node's tasks.
struct Running {
    runtime: Option<Runtime>,
    disk: Arc<TestDisk>,
}

impl Running {
    fn end(mut self) {
        self.shut_down();
    }

    fn shut_down(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_timeout(TIMEOUT);
        }
    }
}

impl Drop for Running {
    /// At the end of a test. RocksDB must be closed before the process exits, so this waits for it,
    /// on a thread that may block.
    fn drop(&mut self) {
        self.disk.die();
        std::thread::scope(|scope| {
            scope.spawn(|| self.shut_down());
        });
    }
}

impl Node {
    /// Starts a node on the data in its directory. `listener` is already bound at the first start.
    pub async fn start(place: Setup, listener: Option<std::net::TcpListener>) -> Self {
        let runtime =
            Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
        let disk = Arc::new(TestDisk::default());
        let stats = Arc::new(PeerStats::default());
        let opened = runtime.spawn(open(place.clone(), disk.clone(), stats.clone(), listener));
        let (group, log_store) = opened.await.expect("the node starts");
        let state = Arc::downgrade(group.state());
        let running = Running { runtime: Some(runtime), disk: disk.clone() };
        Self { group, disk, stats, state, running, log_store, place }
    }

    /// The last index in the log, whether it is on the disk yet or not.
    pub fn log_end(&self) -> Option<u64> {
        self.log_store.group(GROUP).state().last.map(|(_, index)| index)
    }

    /// Crashes the node. Only what is in its files at this moment is left.
    pub async fn crash(self) {
        let Self { group, disk, log_store, state, running, place, .. } = self;
        disk.freeze();
        let crash = move || {
            // RocksDB writes its memtables when it is closed, which a crash would not do.
            let (live, left) = (place.dir.join("groups"), place.dir.join("groups-at-crash"));
            copy(&live, &left).expect("copying the state's files");
            drop(group);
            running.end();
            let stopped = Instant::now();
            while state.strong_count() > 0 {
                assert!(stopped.elapsed() < TIMEOUT, "something still holds the state");
                std::thread::yield_now();
            }
            disk.die();
            log_store.close();
            fs::remove_dir_all(&live).expect("removing the state's files");
            fs::rename(&left, &live).expect("putting the crashed state in place");
        };
        runtime::blocking(crash).await;
    }
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy(&entry.path(), &target)?;
        } else {
            fs::copy(entry.path(), target)?;
        }
    }
    Ok(())
}

/// Opens a node without services for clients and operators, and without compaction.
async fn open(
    place: Setup,
    disk: Arc<TestDisk>,
    stats: Arc<PeerStats>,
    listener: Option<std::net::TcpListener>,
) -> (Group, LogStore) {
    let Setup { id, dir, address, network, raft_config } = place;
    fs::create_dir_all(&dir).expect("the data directory");
    let book = Arc::new(PeerBook::open(&dir).expect("the peer book"));
    let options = Options {
        segment_bytes: SEGMENT_BYTES,
        spare_segments: 1,
        durability: Durability::Fdatasync,
        store_id: [id as u8; 16],
        disk,
        ..Options::default()
    };
    let (log_store, _) = LogStore::open(&dir.join("log"), options).expect("the Raft log");

    let me = LocalIdentity::new(CLUSTER, id, [id as u8; 16], 1);
    let host = Arc::new(HostTable::new(1, address.to_string(), String::new()));
    let options = PeerOptions::default();
    let transport = GrpcTransport::new(options.clone(), 1, stats.clone());
    let client = Arc::new(PeerClient::new(
        Arc::new(SwitchedTransport::new(transport, id, network)),
        me.clone(),
        book.clone(),
        host.clone(),
        options.clone(),
        stats.clone(),
    ));
    let receiver = SnapshotReceiver::new(dir.clone());
    let endpoint = PeerEndpoint::new(me, book, host.clone(), receiver, options.clone(), stats);

    let group_dir = dir.join("groups").join(GROUP.to_string());
    fs::create_dir_all(&group_dir).expect("the group's directory");
    let store_options = StoreOptions::new(1 << 20, 1 << 20, Compression::None);
    let metrics = Arc::new(Metrics::new());
    let state =
        GroupState::open(GroupId(GROUP), &group_dir, store_options, metrics, TailCache::new(0));
    let state = state.expect("the state");
    let lease = Duration::from_millis(raft_config.election_timeout_max);
    let (log, appended) = (log_store.group(GROUP), log_store.group(GROUP));
    let raft = RaftHandle::new(
        id,
        raft_config,
        NetworkFactory::new(client, GROUP, lease, move || appended.last_index()),
        LogStorage::new(log.clone()),
        StateMachine::new(state.clone()).reading(log),
    )
    .await
    .expect("the core");
    let group = Group::new(GroupId(GROUP), raft, state, lease);
    host.set_group(GroupId(GROUP).into(), Some(Arc::new(group.raft().clone())));

    let listener = match listener {
        Some(bound) => {
            bound.set_nonblocking(true).expect("a socket");
            TcpListener::from_std(bound).expect("a listener")
        }
        None => TcpListener::bind(address).await.expect("the port that it had before"),
    };
    runtime::spawn(async move {
        let served = service::serve(listener, endpoint, &options, std::future::pending()).await;
        served.expect("the peers' listener");
    });
    (group, log_store)
}
