//! From a configuration and its data directory to a running node that still needs its listeners.

use std::{os::unix::fs::MetadataExt, path::Path, sync::Arc, time::Duration};

use quorate_state_machine::store::{Compression, StoreOptions};
use tokio_util::sync::CancellationToken;

use super::{
    Fatal,
    assembly::{self, Assembly, Seams, Settings, Started, storage},
    bootstrap::{self, WaitsFor},
    compare,
    groups::Groups,
    hosting, log_space,
    neighbours::Neighbours,
    unopened::NotOpened,
    without_first::WithoutFirst,
};
use crate::{
    alarms::{Monitor, Sources, Watched},
    api::{access::AccessSettings, context::Context, read::Archive},
    budget,
    certificates::{self, Security},
    clock::SystemClock,
    config::Config,
    connections::descriptors::{self, Shares},
    disk::{reserve, volume::Volume},
    join::startup::Settled,
    listen::ReservedPorts,
    log_store::{Durability, LogStore, OpenError, Options as LogOptions},
    member::{NodeAddress, NodeId},
    membership::{
        change::Members,
        identity::{self, NodeIdentity},
        past::PastMembers,
    },
    observe::{Metrics, exit::ExitCode},
    peer::{
        book::PeerBook, client::PeerClient, endpoint::PeerEndpoint, grpc::GrpcTransport,
        host::HostTable, identity::LocalIdentity, options::PeerOptions, stats::PeerStats,
    },
    placement::PlacementSettings,
    raft::{
        compaction::Rule,
        group::{Group, Role},
        open_snapshot,
        settings::Timing,
    },
    repair::node_files::NodeFiles,
    replicas::FIRST,
    runtime::{self, Consensus, Edge},
    shutdown::Signals,
};

/// Bytes that stay free after a snapshot was received, whatever is configured: installing it takes some.
const LEAST_RESERVE: u64 = 8 << 20;

/// Most memtables of a group.
const MEMTABLES: u64 = 4;

/// Nodes that are started within this time of each other get their replicas in one plan, so none is moved twice.
const CALM: Duration = Duration::from_secs(10);

pub(super) struct RunningNode {
    pub config: Arc<Config>,
    pub identity: NodeIdentity,
    pub log_store: LogStore,
    pub book: Arc<PeerBook>,
    pub host: Arc<HostTable>,
    pub peer_options: PeerOptions,
    pub peer_client: Arc<PeerClient>,
    pub peer_endpoint: PeerEndpoint,
    pub peer_stats: Arc<PeerStats>,
    pub groups: Arc<Groups>,
    pub past_members: Arc<PastMembers>,
    pub context: Arc<Context>,
    pub metrics: Arc<Metrics>,
    pub waits_for: WaitsFor,
    pub security: Security,
    pub monitor: Arc<Monitor>,
    /// Puts lost files back.
    pub file_watch: runtime::Task<()>,
    pub started: runtime::Instant,
}

impl RunningNode {
    /// `None` if a signal has stopped the node while it waited for the repair of group 0.
    pub(super) async fn open(
        settled: Settled,
        edge: Edge,
        ports: &ReservedPorts,
        signals: &mut Signals,
    ) -> Result<Option<Self>, Fatal> {
        let Settled { config, security, place, .. } = settled;
        let config = Arc::new(config);
        let started = runtime::now();
        let identity = {
            let config = config.clone();
            runtime::blocking(move || identity::open(&config))
                .await
                .map_err(|e| Fatal::new(e.exit_code(), e.to_string()))?
        };
        crate::disk::private::keep(&config.data_dir);
        compare::refuse_what_differed(&config.data_dir)?;
        let log_store = open_log(&config, &identity).await?;
        let files =
            runtime::in_place(|| NodeFiles::keep(&config.data_dir, &identity, config.groups));
        let files = files.map_err(|e| storage("the data directory", e))?;
        open_snapshot::allow_descriptors(
            Shares::of(descriptors::raise(), budgeted_groups(&config)).snapshots,
        );
        let security = match security {
            Some(security) => security,
            None => certificates::open(&config)?,
        };
        let wanted = config.disk.reserve_bytes();
        let peer_options = PeerOptions {
            dialer: security.dialer.clone(),
            security: security.peers.clone(),
            snapshot_reserve_bytes: Volume::of(&config.data_dir)
                .map_or(wanted, |volume| reserve::bytes_on(&volume, wanted))
                .max(LEAST_RESERVE),
            move_bytes_per_s: config.placement.move_mb_per_s << 20,
            ..PeerOptions::default()
        };
        let peer_stats = Arc::new(PeerStats::default());
        let transport =
            GrpcTransport::new(peer_options.clone(), budgeted_groups(&config), peer_stats.clone());
        let consensus = Consensus::start(config.consensus_threads()).map_err(|e| {
            let why = format!("can't start the threads for consensus: {e}. Lower raft.threads");
            Fatal::new(ExitCode::Software, why)
        })?;
        let seams = Seams {
            transport: Arc::new(transport),
            peer_stats: peer_stats.clone(),
            clock: Arc::new(SystemClock),
            archive: archive(&config, &identity, &edge),
            consensus,
            edge: edge.clone(),
            log_of: Box::new({
                let store = log_store.clone();
                move |id| store.group(id.0)
            }),
            handler: |handler| handler,
        };
        let settings = settings(&config, &identity, &log_store, peer_options.clone());
        let reserve = settings.reserve.clone();
        runtime::spawn(log_space::run(log_store.space(), reserve.clone()));
        runtime::spawn(reserve.keep(config.data_dir.clone(), config.disk.reserve_bytes()));
        let mut base = assembly::prepare(settings, seams, false)?;
        base.parts.auto_replace = config.membership.auto_replace;
        let file_watch = edge.spawn(base.repair.clone().watch_files(files, log_store.clone()));
        let is_open = CancellationToken::new();
        let _on_return = is_open.clone().drop_guard();
        let replicas = match base.parts.open(FIRST.into()).await {
            Ok(first) => Started { first, others: Vec::new() },
            Err(NotOpened::Failed(fatal)) => return Err(fatal),
            Err(NotOpened::Damaged(damaged)) => {
                let node = WithoutFirst { base: &base, config: &config, log_store: &log_store };
                node.listen(ports, &security, &is_open)?;
                let Some(replicas) = node.run(*damaged, signals).await? else { return Ok(None) };
                replicas
            }
        };
        let Assembly { book, past_members, host, peer_client, peer_endpoint, groups, context } =
            assembly::complete(base, replicas, None).await?;
        host.set_addresses({
            let (config, context) = (config.clone(), Arc::downgrade(&context));
            // Without a context the node is stopping.
            move |node| {
                let Some(context) = context.upgrade() else { return Vec::new() };
                peer_addresses(&config, &context.replicas.local_groups(), node)
            }
        });
        let rebuilt_ms = place.as_ref().and_then(|place| place.rebuilt_by_itself_ms);
        if let Some(place) = place {
            let past = past_members.clone();
            let noted = runtime::blocking(move || past.note(&place.past_members)).await;
            noted.map_err(|e| storage("the list of past members", e))?;
        }
        let monitor = watch(&config, &log_store, &context, &security, rebuilt_ms);
        Ok(Some(Self {
            config,
            identity,
            log_store,
            book,
            host,
            peer_options,
            peer_client,
            peer_endpoint,
            peer_stats,
            groups,
            past_members,
            metrics: context.metrics.clone(),
            context,
            waits_for: WaitsFor::default(),
            security,
            monitor,
            file_watch,
            started,
        }))
    }

    pub(super) fn neighbours(&self) -> Neighbours {
        Neighbours {
            config: self.config.clone(),
            identity: self.identity.clone(),
            client: self.peer_client.clone(),
            book: self.book.clone(),
            replicas: self.context.replicas.clone(),
            monitor: self.monitor.clone(),
            reserve: self.context.disk.reserve.clone(),
            context: self.context.clone(),
        }
    }

    pub(super) fn bootstrap_facts(&self, creates: Result<(), String>) -> bootstrap::Facts {
        bootstrap::Facts {
            creates,
            config: self.config.clone(),
            identity: self.identity.clone(),
            client: self.peer_client.clone(),
            host: self.host.clone(),
            groups: self.groups.clone(),
            replicas: self.context.replicas.clone(),
            waits_for: self.waits_for.clone(),
        }
    }
}

fn watch(
    config: &Config,
    log: &LogStore,
    context: &Arc<Context>,
    security: &Security,
    rebuilt_ms: Option<u64>,
) -> Arc<Monitor> {
    let election_max = Duration::from_millis(config.raft.election_max_ms);
    let (security, reads, drained) = (security.clone(), context.clone(), context.clone());
    Monitor::watch(Sources {
        groups: Box::new({
            let replicas = context.replicas.clone();
            move || {
                let local = replicas.local().into_iter();
                local
                    .map(|r| Watched { group: r.group().clone(), contact: r.contact.clone() })
                    .collect()
            }
        }),
        stamps: Box::new({
            let replicas = context.replicas.clone();
            move || {
                let mut led = replicas.local();
                led.retain(|replica| replica.group().role() == Role::Leader);
                led.iter().map(|replica| (replica.group().clone(), replica.stamps.now())).collect()
            }
        }),
        group_of: Box::new({
            let replicas = context.replicas.clone();
            move |log| {
                let group = quorate_state_machine::types::GroupId(replicas.layout().group_of(log));
                replicas.running_one(group).map(|replica| replica.group().clone())
            }
        }),
        first: context.replicas.first().group().clone(),
        placement_trouble: Box::new({
            let placement = context.placement.clone();
            move || placement.trouble()
        }),
        critical_zones: Box::new({
            let placement = context.placement.clone();
            move || placement.critical_zones()
        }),
        links: Box::new({
            let context = context.clone();
            move || match crate::api::links::statuses(&context) {
                Ok(rows) => {
                    let mut links = crate::alarms::links::summarize(&rows);
                    for link in &mut links {
                        link.reported_lag_ms = context.contacts.reported_lag_ms(&link.name);
                    }
                    links
                }
                Err(error) => {
                    tracing::error!(?error, "can't read the links");
                    Vec::new()
                }
            }
        }),
        services: Box::new({
            let context = context.clone();
            move || context.services.statuses(runtime::now())
        }),
        metrics: context.metrics.clone(),
        log: log.clone(),
        data_dir: config.data_dir.clone(),
        reserve: context.disk.reserve.clone(),
        disks: context.disk.builds.disks.clone(),
        fitness: context.disk.builds.fitness.clone(),
        clock: context.clock.clone(),
        refused_files: Box::new({
            let security = security.clone();
            move || security.refused_files()
        }),
        credentials: Box::new({
            let context = context.clone();
            let port = security.clients.clone();
            move || {
                for certificate in port.take_expired() {
                    context.access.note_expired(&certificate);
                }
                context.access.expiring()
            }
        }),
        login_trouble: Box::new({
            let context = context.clone();
            move || context.access.login_trouble(&context)
        }),
        certificate_left: Box::new(move || security.certificate_left()),
        worst_age: Box::new(move || {
            let local = reads.replicas.local().into_iter();
            local.filter_map(|replica| replica.reader.freshness().worst_age()).max()
        }),
        is_drained: Box::new(move || drained.drained.until_ms().is_some()),
        rebuilt_ms,
        damage: Box::new({
            let repair = context.repair.clone();
            let me = context.node_id;
            move || repair.findings.alarms(me)
        }),
        max_contact_age: election_max * 2,
        election_min: Duration::from_millis(config.raft.election_min_ms),
    })
}

/// The addresses of a node in the members lists, or in the configuration while there is no list.
pub(super) fn peer_addresses(config: &Config, groups: &[Group], node: NodeId) -> Vec<String> {
    let lists: Vec<Members> = groups.iter().map(Group::members).collect();
    if lists.iter().all(|list| list.nodes.is_empty()) {
        let configured = config.nodes.iter().filter(|listed| listed.id == node);
        return configured.map(|listed| listed.peer.clone()).collect();
    }
    let listed = lists.iter().filter_map(|list| list.nodes.get(&node));
    listed.map(|member| member.address.peer.clone()).collect()
}

/// The archive that the settings name. The node does not wait for it.
pub(super) fn archive(
    config: &Config,
    identity: &NodeIdentity,
    edge: &Edge,
) -> Option<Arc<dyn Archive>> {
    let archive = crate::api::read::StoredArchive::new(&config.archive, identity.cluster_id)?;
    let archive = Arc::new(archive);
    let cold = archive.clone();
    edge.spawn(async move { cold.warm_up().await });
    Some(archive)
}

pub(super) fn settings(
    config: &Config,
    identity: &NodeIdentity,
    log: &LogStore,
    peer_options: PeerOptions,
) -> Settings {
    let me = LocalIdentity::new(
        identity.cluster_id,
        identity.node_id,
        identity.node_uuid,
        config.groups,
    );
    Settings {
        me: me.started(identity.start),
        address: NodeAddress {
            peer: config.advertise_peer().to_owned(),
            client: config.advertise_client().to_owned(),
        },
        zone: config.zone.clone().unwrap_or_default(),
        first_members: config.nodes.iter().map(|node| node.id).collect(),
        data_dir: config.data_dir.clone(),
        timing: Timing {
            heartbeat_ms: config.raft.heartbeat_ms,
            election_min_ms: config.raft.election_min_ms,
            election_max_ms: config.raft.election_max_ms,
        },
        compaction: Rule {
            retain_bytes: budget::share(config.log.retain_bytes(), budgeted_groups(config)),
            flush_interval: Duration::from_secs(config.state.flush_interval_s),
        },
        store: store_options(config, log),
        tail_cache_bytes: config.reads.cache_bytes() as usize,
        inflight_bytes: config.limits.inflight_bytes() as usize,
        pack_batches: config.state.pack_batches,
        max_clock_jump: Duration::from_secs(config.state.max_clock_jump_s),
        read_floor: config.reads.floor(),
        hold_format_levels: config.upgrade.hold,
        peer_options,
        access: AccessSettings {
            administrators: config.auth.administrators.clone(),
            max_rules_age: Duration::from_secs(config.auth.max_rules_age_s),
            plaintext: config.listen.plaintext == crate::config::Plaintext::Allow,
            issuers: config.auth.issuers.clone(),
        },
        reserve: Arc::default(),
        placement: PlacementSettings {
            replace_after: Duration::from_secs(config.membership.replace_after_s),
            calm: CALM,
            max_disk_percent: config.placement.max_disk_percent,
            disk: Some(config.data_dir.join(identity::GROUPS_DIR)),
        },
        relays: true,
        release_interval: crate::write::splits::CHECK_EVERY,
    }
}

/// The number of groups that share the node's budgets at its start.
pub(super) fn budgeted_groups(config: &Config) -> u32 {
    hosting::groups_on_disk(&config.data_dir, config.groups)
}

/// Bytes of log that a node writes at peak load between two purge checks.
const BETWEEN_CHECKS: u64 = 256 << 20;

/// Segments that one purge frees: a snapshot is taken after half of the retention, and the log that
/// it covers is purged at once, with what was written since the rule was last checked. Never more
/// than the retention itself: a node that keeps little log has little disk space for it.
fn given_back_at_once(log: crate::config::Log) -> usize {
    let retained = log.retain_bytes();
    let bytes = (retained / 2).saturating_add(BETWEEN_CHECKS).min(retained);
    usize::try_from(bytes / log.segment_bytes()).unwrap_or(usize::MAX)
}

pub(super) async fn open_log(config: &Config, identity: &NodeIdentity) -> Result<LogStore, Fatal> {
    let options = LogOptions {
        segment_bytes: config.log.segment_bytes(),
        kept_segments: given_back_at_once(config.log),
        retain_bytes: config.log.retain_bytes(),
        cache_bytes: config.log.cache_bytes(),
        durability: match config.log.durability {
            crate::config::Durability::Auto => Durability::Auto,
            crate::config::Durability::Direct => Durability::Direct,
            crate::config::Durability::Fdatasync => Durability::Fdatasync,
        },
        store_id: identity.store_id(),
        accepts_damaged_entries: true,
        end_marker: Some(config.data_dir.join(identity::LOG_BEGUN)),
        ..LogOptions::default()
    };
    let dir = config.data_dir.join(identity::LOG_DIR);
    let opened = runtime::blocking(move || LogStore::open(&dir, options)).await;
    let (log_store, report) = opened.map_err(|e| {
        let is_damaged = matches!(e, OpenError::Corrupt { .. });
        storage("the Raft log can't be opened", e).proven_if(is_damaged)
    })?;
    tracing::info!(%report, "Raft log recovered");
    let data_dir = config.data_dir.clone();
    runtime::blocking(move || identity::note_log(&data_dir))
        .await
        .map_err(|e| storage("the data directory", e))?;
    Ok(log_store)
}

fn store_options(config: &Config, log: &LogStore) -> StoreOptions {
    // What is kept free on a small disk has to hold the memtables, or nothing could be deleted when it is full.
    let volume = Volume::of(&config.data_dir.join(identity::GROUPS_DIR));
    let fits = volume.map_or(u64::MAX, |volume| reserve::bytes_on(&volume, u64::MAX) / MEMTABLES);
    let groups = budgeted_groups(config);
    let options = StoreOptions::new(
        config.state.memtable_bytes().min(fits.max(1 << 20)) as usize,
        config.state.block_cache_bytes() as usize,
        match config.state.compression {
            crate::config::Compression::None => Compression::None,
            crate::config::Compression::Lz4 => Compression::Lz4,
            crate::config::Compression::Zstd => Compression::Zstd,
        },
    );
    // What the log found out about its file system also holds for the state, if they share it.
    let device = |dir: &Path| std::fs::metadata(dir).map(|found| found.dev()).ok();
    let log_on = device(&config.data_dir.join(identity::LOG_DIR));
    let first = config.data_dir.join(identity::group_dir(0));
    let state_on = first.ancestors().find_map(device);
    options.set_share(budget::fraction(groups));
    let is_direct = log.is_direct() && log_on == state_on;
    options.open_files(budget::STATE_FILES as i32).direct(is_direct).waiting(runtime::DISK_WAITS)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Log;

    #[test]
    fn purged_files_are_kept_for_one_purge_and_within_the_retention() {
        let kept = |segment_mb, retain_mb| {
            given_back_at_once(Log { segment_mb, retain_mb, ..Log::default() })
        };
        assert_eq!([kept(64, 512), kept(64, 2048), kept(64, 128), kept(16, 16)], [8, 20, 2, 1]);
    }
}
