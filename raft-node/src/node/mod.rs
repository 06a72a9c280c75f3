//! Builds a node, runs it, and stops it in order.
//!
//! - `running_node`: opens the node's files, in order: identity and lock, Raft log, states.
//! - `assembly`: joins the parts of a node; the simulation of whole clusters uses it as well.
//! - `arrival`: logs how far a new node is on its way into the cluster.
//! - `bootstrap`: creates the cluster at its first start.
//! - `certificates`: TLS at all ports.
//! - `joining`: finds the place of a node that has a name and no id.
//! - `introduction`: answers callers while there is no place.
//! - `rebuild`: gives up the node's data, and gets a new place.
//! - `compare`: compares this replica with the others, and stops it if it differs.
//! - `leader_zones`: moves leaderships into the zones that the cluster prefers.
//! - `listen`: reserves the node's addresses, and waits for them if necessary.
//! - `neighbours`: keeps in touch with the other nodes, also when they move.
//! - `other_nodes`: calls their services for operators.
//! - `overview`: asks all nodes how they are, for the status page.
//! - `room`: ends the node when its disk is full.
//! - `serve`: the listeners.
//! - `stop`: the shutdown: refuse, drain, hand leaderships over, stop the cores, flush, close.
//! - `systemd`: reports the start and the stop, and feeds the watchdog.
//! - `vitals`, `readiness`, `metrics`: the state of the node, for probes and scrapes.
mod arrival;
pub mod assembly;
mod bootstrap;
mod certificates;
mod compare;
mod introduction;
mod joining;
mod leader_zones;
mod listen;
mod metrics;
mod neighbours;
mod other_nodes;
mod overview;
mod readiness;
pub mod rebuild;
mod room;
mod running_node;
mod serve;
mod stop;
mod systemd;
mod vitals;

use quorate_proto::raft::v1::IdentityReason;

use self::{listen::Places, running_node::RunningNode, systemd::Systemd};
use crate::{
    api::{access, drain},
    config::Config,
    connections::descriptors,
    membership::start,
    observe::exit::ExitCode,
    peer::refusals::Refusal,
    raft::group::Stopped,
    runtime::{self, Edge},
    shutdown::Signals,
};

/// Why a node has ended. The message is its last log line.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Fatal {
    /// Exit code of the process.
    pub code: ExitCode,
    /// What has happened, and what to do.
    pub message: String,
    /// It is certain that the data of this node is wrong: a majority has another state, or a checksum says so.
    proven: bool,
    /// The process has to start anew at once, with the same arguments.
    pub start_again: bool,
}

impl Fatal {
    fn new(code: ExitCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), proven: false, start_again: false }
    }

    /// The same, if the data of this node is certainly wrong.
    fn proven_if(self, proven: bool) -> Self {
        Self { proven, ..self }
    }
}

/// Runs a node until a signal stops it or it can't continue.
///
/// # Errors
/// [`Fatal`] if it can't continue.
pub async fn run(config: Config, edge: Edge) -> Result<(), Fatal> {
    let (data_dir, auto_replace) = (config.data_dir.clone(), config.membership.auto_replace);
    let ended = live(config, edge).await.map_err(|fatal| room::explained(fatal, &data_dir));
    ended.map_err(|fatal| match auto_replace && fatal.proven {
        true => rebuild::automatic::prepare(fatal, &data_dir),
        false => fatal,
    })
}

async fn live(config: Config, edge: Edge) -> Result<(), Fatal> {
    // Before any file is opened.
    descriptors::raise();
    // Signals first, so that one during the start is not lost.
    let no_signals = |e: std::io::Error| {
        Fatal::new(ExitCode::Software, format!("can't install the signal handlers: {e}"))
    };
    let mut signals = Signals::listen().map_err(no_signals)?;
    let systemd = Systemd::starting(&edge).await;
    let start = async {
        if config.membership.auto_replace {
            rebuild::automatic::run(&config).await?;
        }
        let settled = joining::settle(config).await?;
        let places = Places::reserve(&settled.config.listen, listen::PATIENCE).await?;
        Ok::<_, Fatal>((settled, places))
    };
    let (settled, places) = tokio::select! {
        signal = signals.first() => {
            tracing::info!(signal = signal.map_err(no_signals)?, "stopped before it had started");
            return Ok(());
        }
        started = start => started?,
    };
    let creates = settled.creates.clone();
    let parts = RunningNode::open(settled, edge.clone()).await?;
    rebuild::automatic::forget(&parts.config.data_dir);
    let config = parts.config.clone();
    let servers = serve::start(&parts, &edge, places).await?;
    tracing::info!(
        node = config.node_id,
        client = %config.listen.client,
        peer = %config.listen.peer,
        http = %config.listen.http,
        groups = config.groups,
        durability = parts.log_store.durability(),
        "serving"
    );
    if let Some(systemd) = &systemd {
        systemd.running(&parts).await;
    }
    runtime::spawn(access::report_open_ports(parts.context.clone(), config.listen.is_local()));
    let dialer = parts.peer_options.dialer.clone();
    runtime::spawn(drain::report_back(parts.context.clone(), dialer.clone()));
    runtime::spawn(access::grant::fulfil(parts.context.clone(), config.data_dir.clone(), dialer));
    if parts.groups.iter().any(|group| assembly::is_fresh(&group.log)) {
        let groups = parts.groups.iter().map(|parts| parts.group.clone()).collect();
        runtime::spawn(arrival::report(config.node_id, groups));
    }
    let bootstrap = runtime::spawn(bootstrap::run(parts.bootstrap_facts(creates)));
    let neighbours = runtime::spawn(parts.neighbours().run());
    let leaders =
        runtime::spawn(leader_zones::run(parts.context.clone(), parts.peer_client.clone()));
    let ended = tokio::select! {
        signal = signals.first() => signal.map_err(no_signals),
        fatal = watch(&parts) => Err(fatal),
        fatal = servers.failed() => Err(fatal),
        fatal = bootstrap::failed(bootstrap) => Err(fatal),
    };
    neighbours.abort();
    leaders.abort();
    // A failed log stops everything that needs it: report the cause, not the consequence.
    let ended = ended.map_err(|fatal| match parts.log_store.failed().borrow().as_deref() {
        Some(why) if fatal.code != ExitCode::Config => log_failed(why),
        _ => fatal,
    });
    // After an error nothing is drained: what is durable stays so, and nothing else can be trusted.
    tracing::info!(signal = ended?, "stopping");
    if let Some(systemd) = systemd {
        systemd.stopping().await;
    }
    stop::in_order(parts, servers).await;
    Ok(())
}

/// The end of a node that a peer refuses to work with.
fn refused_by_a_peer(config: &Config, refusal: &Refusal) -> Fatal {
    let Refusal { address, reason, message } = refusal;
    if *reason == IdentityReason::CopiedDisk
        && let Err(error) = start::bar(&config.data_dir, message)
    {
        tracing::error!(%error, "can't mark the copied disk; never start this node again");
    }
    let why = match reason {
        IdentityReason::Removed => message.clone(),
        _ => format!("node at {address} refuses this node: {message}"),
    };
    Fatal::new(ExitCode::Config, why)
}

/// What an operator should do about failed storage.
const CHECK_THE_DISK: &str = ". Check the disk, then start this node again: everything it has \
    acknowledged is on its disk or on a quorum of the others";

fn log_failed(why: &str) -> Fatal {
    Fatal::new(
        ExitCode::Io,
        format!(
            "the Raft log could not be written ({why}). The node stops at once, because it is \
             unknown what the disk holds now{CHECK_THE_DISK}"
        ),
    )
}

/// The end of a node after the core of a group has stopped.
fn group_stopped(group: impl std::fmt::Display, stopped: &Stopped) -> Fatal {
    match stopped {
        Stopped::Storage(why) => Fatal::new(
            ExitCode::Io,
            format!("the storage of group {group} failed: {why}{CHECK_THE_DISK}"),
        ),
        Stopped::Other(why) => {
            Fatal::new(ExitCode::Software, format!("group {group} stopped: {why}"))
        }
    }
}

/// Resolves when something that the node needs has failed.
async fn watch(parts: &RunningNode) -> Fatal {
    let mut failed = parts.log_store.failed();
    let log = async {
        match failed.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            Err(_) => "its thread has ended".to_owned(),
        }
    };
    let mut refusals = parts.peer_client.refusals().subscribe();
    let refused = async {
        let all = refusals.wait_for(|all| all.values().any(|r| r.must_stop())).await;
        let refusal = all.ok().and_then(|all| all.values().find(|r| r.must_stop()).cloned());
        match refusal {
            Some(refusal) => refusal,
            // Not reached: the sender outlives this future.
            _ => std::future::pending().await,
        }
    };
    let groups = parts.groups.iter().map(|g| Box::pin(g.group.stopped()));
    let stopped = futures::future::select_all(groups);
    let different = {
        let groups = parts.groups.iter().map(|parts| parts.group.clone()).collect();
        compare::until_different(
            parts.config.clone(),
            parts.context.clone(),
            parts.peer_options.dialer.clone(),
            groups,
        )
    };
    let stuck = room::until_stuck(parts.groups.iter().map(|g| g.group.clone()).collect());
    tokio::select! {
        biased;
        why = log => log_failed(&why),
        refusal = refused => refused_by_a_peer(&parts.config, &refusal),
        fatal = different => fatal,
        (why, group, _) = stopped => {
            if let Some(newer) = parts.groups[group].group.state().newer() {
                return Fatal::new(ExitCode::Config, newer);
            }
            group_stopped(group, &why)
        }
        fatal = stuck => fatal,
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::{LogIndex, Term};

    use crate::raft::group::{GroupVitals, Leader, Role};

    /// Of node 1, which leads a group of three.
    pub(super) fn vitals() -> GroupVitals {
        GroupVitals {
            role: Role::Leader,
            term: Term(7),
            leader: Some(Leader {
                id: 1,
                client_address: "127.0.0.1:7101".to_owned(),
                term: Term(7),
            }),
            last_log_index: LogIndex(50),
            commit_index: LogIndex(40),
            applied_index: LogIndex(39),
            purged_index: LogIndex(10),
            snapshot_index: LogIndex(20),
            quorum_ack_age: Some(std::time::Duration::from_millis(25)),
            matched: [(2, LogIndex(40)), (3, LogIndex(30))].into(),
            voters: vec![1, 2, 3],
            learners: vec![],
            stopped: None,
        }
    }
}
