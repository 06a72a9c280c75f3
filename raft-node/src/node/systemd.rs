//! Reports to systemd (`sd_notify(3)`). Without its environment variables, nothing runs here.
//!
//! The watchdog kills a node only where a restart helps: when the core of a group is stuck. A core
//! without a quorum still answers. The variables stay set, because a node that rebuilds itself
//! executes this program again.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use sd_notify::NotifyState;

use super::running_node::RunningNode;
use crate::{
    api::context::Context,
    config::Config,
    disk::volume::Volume,
    membership::identity::{GROUPS_DIR, LOG_DIR},
    raft::group::Group,
    runtime::{self, Edge, Task},
};

/// Longest time that `systemctl start` is kept waiting. Most failures of a start show within it, while waiting for
/// peers and replaying a log have no limit.
const START: Duration = Duration::from_secs(5);

/// The pause between two checks, and the limit of each, are this part of the watchdog's time.
const PART: u32 = 4;

/// Set when the node has started.
type Running = Arc<OnceLock<(Arc<Config>, Arc<Context>)>>;

/// Reports until it is dropped.
pub(super) struct Systemd {
    running: Running,
    task: Task<()>,
}

impl Systemd {
    /// `None` if the node does not run under systemd.
    pub(super) async fn starting(edge: &Edge) -> Option<Self> {
        std::env::var_os("NOTIFY_SOCKET")?;
        notify(&[NotifyState::Status("starting")]).await;
        let running = Running::default();
        let watchdog = feed_watchdog(running.clone());
        let slow_start = async {
            runtime::sleep(START).await;
            notify(&[NotifyState::Ready]).await;
        };
        // Not on the first consensus thread, which a start may keep busy.
        let task = edge.spawn(async {
            tokio::join!(watchdog, slow_start);
        });
        Some(Self { running, task })
    }

    /// The node listens. From here on, its cores have to answer.
    pub(super) async fn running(&self, node: &RunningNode) {
        self.running.get_or_init(|| (node.config.clone(), node.context.clone()));
        notify(&[NotifyState::Ready, NotifyState::Status("running")]).await;
    }

    /// systemd replaces the watchdog by its time limit for stopping.
    pub(super) async fn stopping(self) {
        drop(self);
        notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]).await;
    }
}

impl Drop for Systemd {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn notify(states: &'static [NotifyState<'static>]) {
    if let Err(error) = runtime::blocking(move || sd_notify::notify(states)).await {
        tracing::warn!(%error, "can't report to systemd");
    }
}

async fn feed_watchdog(running: Running) {
    let Some(pause) = sd_notify::watchdog_enabled().map(|time| time / PART) else { return };
    loop {
        if let Some((config, context)) = running.get() {
            let groups = context.replicas.local_groups();
            let cores = groups.iter().map(|group| runs(group, pause));
            // A restart would make a loss of files final.
            if runtime::join_all(cores).await.contains(&false)
                && !context.repair.findings.has_lost_files()
                && !lacks_space(config, context).await
            {
                tracing::error!("consensus is stuck; systemd restarts this node if that persists");
                continue;
            }
        }
        notify(&[NotifyState::Watchdog]).await;
        runtime::sleep(pause).await;
    }
}

/// Whether the core answers a request, or is busy applying entries. A core that has stopped ends the node anyway.
async fn runs(group: &Group, within: Duration) -> bool {
    let applied = group.watch_applied();
    runtime::timeout(within, group.is_initialized()).await.is_ok()
        || applied.has_changed().unwrap_or(false)
}

/// Whether a core may be waiting for disk space. The reserve alone can't tell, because it may be turned off.
async fn lacks_space(config: &Config, context: &Context) -> bool {
    let file_bytes = config.log.segment_mb.max(config.state.memtable_mb) << 20;
    let dirs = [LOG_DIR, GROUPS_DIR].map(|part| config.data_dir.join(part));
    let no_file_fits = move || {
        dirs.iter().any(|dir| Volume::of(dir).is_ok_and(|volume| volume.free_bytes < file_bytes))
    };
    context.disk.reserve.is_full() || runtime::blocking(no_file_fits).await
}
