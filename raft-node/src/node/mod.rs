//! Builds a node, runs it, and stops it in order.
//!
//! - `running_node`: opens the node's files, in order: identity and lock, Raft log, states.
//! - `assembly`: wires together the parts of a node; the simulation of whole clusters uses it as well.
//! - `groups`: starts and stops its groups; `hosting`: which of them should run here.
//! - `parts`: builds a replica; `open_state`: opens its state; `proposing`: starts the tasks of its leadership.
//! - `unopened`: the replicas that wait for a repair; `without_first`: the node while that of group 0 waits.
//! - `bootstrap`: creates the cluster at its first start; `arrival`: logs the progress of a new node.
//! - `rebuild`: discards the node's data, and gets a new place.
//! - `salvage`: serves the data of a stopped node whose cluster has lost its majority.
//! - `compare`: compares this replica with the others, and stops it if it differs.
//! - `damage`: starts the scrub, and takes the steps of a repair that need a group's core.
//! - `dead_leaders`: starts elections at once when a leader's process is gone.
//! - `leader_zones`: moves leaderships into the zones that the cluster prefers.
//! - `neighbours`: keeps in touch with the other nodes, also when they move.
//! - `other_nodes`: calls their services for operators.
//! - `overview`: collects the state of all nodes, for the status page.
//! - `serve`: the listeners.
//! - `service`: checks whether the node is fit to lead, and hands its groups over if not.
//! - `silent_services`: asks the other nodes about services that have stopped reporting here.
//! - `stalled`: detects a disk that hangs.
//! - `log_space`: tells the Raft log and the reserve about each other.
//! - `stop`: the shutdown: refuse, drain, hand leaderships over, stop the cores, flush, close.
//! - `systemd`: reports the start and the stop, and feeds the watchdog.
//! - `vitals`, `readiness`, `metrics`: the state of the node, for probes and scrapes.
mod arrival;
pub mod assembly;
mod bootstrap;
mod clocks;
mod compare;
mod damage;
mod dead_leaders;
pub mod groups;
mod hosting;
mod leader_zones;
mod log_space;
mod metrics;
mod missing_groups;
mod neighbours;
mod open_state;
mod other_nodes;
mod overview;
mod parts;
mod proposing;
mod readiness;
pub mod rebuild;
mod rehearsal;
mod restoring;
mod running_node;
pub mod salvage;
mod serve;
mod service;
mod shares;
mod silent_services;
mod stalled;
mod stop;
mod systemd;
mod unopened;
mod vitals;
mod without_first;

use std::path::Path;

use quorate_proto::{raft::v1::IdentityReason, v1::ErrorKind};

use self::{running_node::RunningNode, systemd::Systemd};
use crate::{
    api::{access, drain, errors::ApiError},
    config::Config,
    connections::descriptors,
    disk::full,
    join::startup,
    listen::{self, ReservedPorts},
    log_store::LogStore,
    membership::start,
    observe::exit::{ExitCode, Fatal},
    peer::{client::PeerClient, refusals::Refusal},
    raft::group::Stopped,
    runtime::{self, Edge},
    shutdown::Signals,
};

/// Runs a node until a signal stops it or it can't continue.
///
/// # Errors
/// [`Fatal`] if it can't continue.
pub async fn run(config: Config, edge: Edge) -> Result<(), Fatal> {
    let (data_dir, auto_replace) = (config.data_dir.clone(), config.membership.auto_replace);
    let ended = live(config, edge).await.map_err(|fatal| explain_full_disk(fatal, &data_dir));
    ended.map_err(|fatal| match auto_replace && fatal.proven {
        true => rebuild::automatic::prepare(fatal, &data_dir),
        false => fatal,
    })
}

async fn live(config: Config, edge: Edge) -> Result<(), Fatal> {
    // Before any file is opened.
    descriptors::raise();
    // Signals first, so that one during the start is not lost.
    let mut signals = Signals::listen().map_err(no_signals)?;
    let systemd = Systemd::starting(&edge).await;
    let start = async {
        if config.membership.auto_replace {
            rebuild::automatic::run(&config).await?;
        }
        let settled = startup::settle(config, not_joined).await?;
        let ports = ReservedPorts::reserve(&settled.config.listen, listen::BIND_TIMEOUT).await?;
        Ok::<_, Fatal>((settled, ports))
    };
    let (settled, ports) = tokio::select! {
        signal = signals.first() => {
            tracing::info!(signal = signal.map_err(no_signals)?, "stopped before it had started");
            return Ok(());
        }
        started = start => started?,
    };
    let creates = settled.creates.clone();
    let opened = RunningNode::open(settled, edge.clone(), &ports, &mut signals).await?;
    let Some(parts) = opened else { return Ok(()) };
    rebuild::automatic::forget(&parts.config.data_dir);
    let config = parts.config.clone();
    access::keep_keys_current(&parts.context, &config.data_dir);
    runtime::spawn(access::refuse_revoked_nodes(
        parts.context.clone(),
        parts.security.dialer.clone(),
    ));
    let servers = serve::start(&parts, &edge, ports).await?;
    tracing::info!(
        node = config.node_id,
        client = %config.listen.client,
        peer = %config.listen.peer,
        http = %config.listen.http,
        groups = parts.context.replicas.group_count(),
        consensus_threads = config.consensus_threads(),
        durability = parts.log_store.durability(),
        "serving"
    );
    if let Some(systemd) = &systemd {
        systemd.running(&parts).await;
    }
    runtime::spawn(access::report_open_ports(parts.context.clone(), config.listen.is_local()));
    let dialer = parts.peer_options.dialer.clone();
    runtime::spawn(drain::report_back(parts.context.clone()));
    runtime::spawn(access::grant::fulfil(parts.context.clone(), config.data_dir.clone(), dialer));
    if !parts.groups.fresh().is_empty() {
        let replicas = parts.context.replicas.clone();
        runtime::spawn(arrival::report(config.node_id, replicas));
    }
    let bootstrap = runtime::spawn(bootstrap::run(parts.bootstrap_facts(creates)));
    let neighbours = runtime::spawn(parts.neighbours().run());
    let leaders =
        runtime::spawn(leader_zones::run(parts.context.clone(), parts.peer_client.clone()));
    let checks = service::Checks::new(
        parts.context.clone(),
        parts.peer_client.clone(),
        parts.security.clone(),
        edge.clone(),
    );
    runtime::spawn(checks.run());
    let repairs = damage::start(&parts, &edge);
    let ended = tokio::select! {
        signal = signals.first() => signal.map_err(no_signals),
        fatal = watch(&parts) => Err(fatal),
        fatal = servers.failed() => Err(fatal),
        fatal = bootstrap::failed(bootstrap) => Err(fatal),
    };
    neighbours.abort();
    leaders.abort();
    repairs.iter().for_each(runtime::Task::abort);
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

fn no_signals(error: std::io::Error) -> Fatal {
    Fatal::new(ExitCode::Software, format!("can't install the signal handlers: {error}"))
}

/// The fatal error of a node that a peer refuses to work with.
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

/// The fatal error after the core of a group has stopped.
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

/// Resolves when no replica may continue: the Raft log has failed, or a peer has refused this node.
async fn watch_log_and_peers(config: &Config, log_store: &LogStore, peers: &PeerClient) -> Fatal {
    let mut failed = log_store.failed();
    let log = async {
        match failed.wait_for(Option::is_some).await {
            Ok(why) => why.clone().unwrap_or_default(),
            Err(_) => "its thread has exited".to_owned(),
        }
    };
    let mut refusals = peers.refusals().subscribe();
    let refused = async {
        let all = refusals.wait_for(|all| all.values().any(|r| r.must_stop())).await;
        let refusal = all.ok().and_then(|all| all.values().find(|r| r.must_stop()).cloned());
        match refusal {
            Some(refusal) => refusal,
            // Not reached: the sender outlives this future.
            _ => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        why = log => log_failed(&why),
        refusal = refused => refused_by_a_peer(config, &refusal),
    }
}

/// Resolves when something that the node needs has failed.
async fn watch(parts: &RunningNode) -> Fatal {
    let dialer = parts.peer_options.dialer.clone();
    let different = compare::until_different(parts.config.clone(), parts.context.clone(), dialer);
    let stuck = stalled::until_unwritable(&parts.context.replicas);
    tokio::select! {
        biased;
        fatal = watch_log_and_peers(&parts.config, &parts.log_store, &parts.peer_client) => fatal,
        fatal = different => fatal,
        fatal = parts.groups.failed() => stop::after_failure(parts, fatal).await,
        fatal = stuck => stop::after_failure(parts, fatal).await,
    }
}

/// The answer to clients while this node has no place in a cluster.
fn not_joined() -> tonic::Status {
    ApiError::of(ErrorKind::Unavailable, "this node has not joined its cluster yet").into_status()
}

/// Adds the operator's next steps if a full disk caused the exit.
fn explain_full_disk(fatal: Fatal, data_dir: &Path) -> Fatal {
    // A configuration error may quote a peer's message about its own disk.
    if fatal.code == ExitCode::Config {
        return fatal;
    }
    match full::explain(fatal.message.trim_end_matches(CHECK_THE_DISK), data_dir) {
        Some(message) => Fatal::new(ExitCode::Io, message),
        None => fatal,
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::{LogIndex, Term};

    use super::{ExitCode, Fatal, Stopped, explain_full_disk, group_stopped};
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

    #[test]
    fn a_full_disk_is_explained_whatever_noticed_it() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path();
        for (code, what) in [
            // From consensus, the log and the identity.
            (
                ExitCode::Software,
                "group 0 stopped: when Write None: IO error: No space left on device",
            ),
            (
                ExitCode::Io,
                "the Raft log could not be written: No space left on device (os error 28)",
            ),
            (ExitCode::Io, "identity.json: Disk quota exceeded (os error 122)"),
        ] {
            let end = explain_full_disk(Fatal::new(code, what), data);
            assert_eq!(end.code, ExitCode::Io, "{what}");
            let volume = crate::disk::volume::Volume::of(data).unwrap().mount_point;
            for part in
                [what, "Make it (or its quota) larger", &format!("at {} has", volume.display())]
            {
                assert!(end.message.contains(part), "{part}: {}", end.message);
            }
        }
        for (code, what) in [
            (ExitCode::Software, "group 0 stopped: panicked"),
            (ExitCode::Config, "node 2 refuses this node: its disk has No space left on device"),
        ] {
            let end = explain_full_disk(Fatal::new(code, what), data);
            assert_eq!((end.code, end.message.as_str()), (code, what));
        }
    }

    #[test]
    fn failed_storage_needs_a_check_before_the_next_start() {
        let storage = "when Write Apply: IO error: No space left on device".to_owned();
        let end = group_stopped(0, &Stopped::Storage(storage));
        assert_eq!(end.code, ExitCode::Io);
        assert!(end.message.contains("Check the disk"), "{}", end.message);
        let dir = tempfile::tempdir().unwrap();
        let end = explain_full_disk(end, dir.path());
        assert!(
            !end.message.contains("Check the disk"),
            "only one piece of advice: {}",
            end.message
        );
        assert_eq!(group_stopped(0, &Stopped::Other("panicked".into())).code, ExitCode::Software);
    }
}
