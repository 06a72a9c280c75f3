//! Reads the node's Raft log, and applies it to a copy of each group's state.

use std::{
    collections::BTreeMap,
    io,
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use quorate_proto::copy::v1::Salvaged;
use quorate_state_machine::{
    store::{Store, StoreOptions},
    types::{AccessRevision, GroupId, LogIndex},
};

use super::Progress;
use crate::{
    api::salvage::is_elsewhere,
    config::Config,
    disk::full::is_disk_full,
    layout::KnownLayout,
    log_store::{FrozenLog, GroupLog, OpenError, check_end},
    member::ReplicaId,
    membership::identity,
    node::assembly::storage,
    observe::{
        Metrics,
        exit::{ExitCode, Fatal},
    },
    raft::{generations, replay, state_machine::GroupState, tail_cache::TailCache},
    replicas::FIRST,
    runtime,
};

/// Time between lines about one group.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// What could be read.
#[derive(Default)]
pub(super) struct Data {
    pub states: BTreeMap<GroupId, Arc<GroupState>>,
    /// For the same groups.
    pub salvaged: BTreeMap<GroupId, Salvaged>,
    /// The groups that placement has left to other nodes.
    pub absent: Vec<GroupId>,
    /// The other groups, each with the cause.
    pub damaged: BTreeMap<GroupId, String>,
    /// Why the Raft log can't be read. The states are then served as they were last flushed.
    pub log_damage: Option<String>,
    /// Whether the Raft log lacks its newest segments. The others are still applied.
    pub lacks_log_end: bool,
}

impl Data {
    /// Puts the copies into `scratch`.
    ///
    /// # Errors
    /// No group can be read, or the disk is full.
    pub(super) async fn read(
        config: &Config,
        store_id: [u8; 16],
        (scratch, options): (&Path, &StoreOptions),
        before_restore: bool,
        progress: Progress<'_>,
    ) -> Result<Self, Fatal> {
        let log_dir = config.data_dir.join(identity::LOG_DIR);
        let written =
            FrozenLog::written(&log_dir).and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let written_ms = written.map_or(u64::MAX, |since| since.as_millis() as u64);
        progress("reading the Raft log");
        let segment_bytes = config.log.segment_bytes();
        let marker = config.data_dir.join(identity::LOG_BEGUN);
        let end = runtime::in_place(|| check_end(&log_dir, &marker));
        let lacks_log_end = matches!(end, Err(OpenError::Corrupt { .. }));
        let log = runtime::blocking(move || FrozenLog::open(&log_dir, store_id, segment_bytes));
        let (log, log_damage) = match log.await {
            Ok(log) => (log, None),
            Err(error) => (FrozenLog::empty(), Some(damage(error)?)),
        };
        let (mut this, metrics) =
            (Self { log_damage, lacks_log_end, ..Self::default() }, Arc::new(Metrics::new()));
        let on_disk = identity::replicas_on_disk(&config.data_dir);
        let on_disk = on_disk.map_err(|e| storage("the data directory", e))?;
        // The Raft log of a group is that of its latest generation, which is listed last.
        let latest: BTreeMap<_, _> =
            on_disk.iter().map(|replica| (replica.group, *replica)).collect();
        let no_log = FrozenLog::empty();
        let layout = KnownLayout::new(config.groups);
        let exists =
            |id: &GroupId| id.0 < layout.get().groups() || latest.range(id..).next().is_some();
        for id in (0..).map(GroupId).take_while(exists) {
            let map = this.states.get(&FIRST).and_then(|first| first.placement());
            let (mut source, divided_at) = this.source_of(id, &layout, &latest);
            let mut placed = map.as_ref().and_then(|map| map.group(id.0));
            let mut log = &log;
            let is_set_aside = |replica: &&ReplicaId| {
                replica.group == id
                    && map.as_ref().is_some_and(|map| map.has_superseded(id.0, replica.generation))
                    && generations::has_state(
                        &config.data_dir.join(identity::replica_dir(**replica)),
                    )
            };
            if before_restore && let Some(old) = on_disk.iter().rfind(is_set_aside) {
                // A later replica has taken the Raft log over.
                if *old != source {
                    log = &no_log;
                }
                source = *old;
                placed = None;
            }
            let original = config.data_dir.join(identity::replica_dir(source));
            let copy = scratch.join(identity::group_dir(id.0));
            let entries = (&log.group(source.group.0), divided_at);
            // A replica that the map has dropped may be half deleted.
            let is_dropped = placed.is_some_and(|placed| {
                placed.generation_on(config.node_id) != Some(source.generation)
            });
            let replayed = match is_dropped {
                true => Err(io::Error::other("its directory is missing")),
                false => group(id, (&original, &copy), options, entries, progress).await,
            };
            let opened = replayed.and_then(|salvaged| {
                let recent = TailCache::new(0);
                let state = GroupState::open(id, &copy, options.clone(), metrics.clone(), recent)?;
                match state.share().filter(|share| share.group == id) {
                    Some(share) => {
                        layout.learn(&share);
                        state
                            .placement()
                            .inspect(|map| layout.extend(map.group_count(), share.heir));
                    }
                    None if id.0 < config.groups && state.store().applied().is_some() => {}
                    None => return Err(io::Error::other("this node had not received it yet")),
                }
                Ok((state, salvaged))
            });
            match opened {
                Ok((state, mut salvaged)) => {
                    // A later timestamp is from a leader whose clock was ahead.
                    salvaged.committed_ms = salvaged.committed_ms.min(written_ms);
                    this.states.insert(id, state);
                    this.salvaged.insert(id, salvaged);
                }
                Err(error) if is_disk_full(&error) => {
                    return Err(storage(&format!("group {id}"), error));
                }
                Err(_) if is_elsewhere(map.as_deref(), id, config.node_id) => this.absent.push(id),
                Err(error) => drop(this.damaged.insert(id, error.to_string())),
            }
        }
        match this.damaged.first_key_value() {
            Some((id, why)) if this.states.is_empty() => {
                Err(storage(&format!("nothing can be salvaged; group {id}"), why))
            }
            _ => Ok(this),
        }
    }

    /// The replica whose files have the data of group `id`. That is its parent if the node stopped before it had applied
    /// the split, and then the entry that divides the parent is given too.
    fn source_of(
        &self,
        id: GroupId,
        layout: &KnownLayout,
        on_disk: &BTreeMap<GroupId, ReplicaId>,
    ) -> (ReplicaId, Option<LogIndex>) {
        let parent = layout.parent_of(id).and_then(|(parent, _)| self.states.get(&parent)?.share());
        let replica_of = |group| on_disk.get(&group).copied().unwrap_or(ReplicaId::from(group));
        match parent.filter(|share| !on_disk.contains_key(&id) && share.latest_child() == Some(id))
        {
            Some(share) => (replica_of(share.group), Some(share.divided_at)),
            None => (replica_of(id), None),
        }
    }

    /// Whether the cluster has had principals, or the damage may hide that.
    pub(super) fn may_have_principals(&self) -> bool {
        let revision = self.states.get(&FIRST).map(|state| state.access_revision());
        self.log_damage.is_some() || self.lacks_log_end || revision != Some(AccessRevision(0))
    }
}

/// What is wrong with the log.
///
/// # Errors
/// The log may be intact, and the operator can correct the cause.
fn damage(error: OpenError) -> Result<String, Fatal> {
    use io::ErrorKind::{InvalidData, PermissionDenied};
    match &error {
        // Without the advice to rebuild the node, which needs a majority.
        OpenError::Corrupt { path, at, why } => {
            Ok(format!("{} is damaged at byte {at}: {why}", path.display()))
        }
        OpenError::Io { source, .. }
            if ![InvalidData, PermissionDenied].contains(&source.kind()) =>
        {
            Ok(error.to_string())
        }
        _ => Err(Fatal::new(ExitCode::Config, format!("the Raft log can't be read: {error}"))),
    }
}

async fn group(
    id: GroupId,
    (original, copy): (&Path, &Path),
    options: &StoreOptions,
    (log, divided_at): (&GroupLog, Option<LogIndex>),
    progress: Progress<'_>,
) -> io::Result<Salvaged> {
    progress(&format!("group {id}: applying the Raft log to a copy of the state"));
    let dir = generations::shadow(original, copy)?;
    let store = Store::open(&dir, options).map_err(io::Error::other)?;
    let mut reported = runtime::now();
    let salvaged = replay::whole_log(&store, log, divided_at, |applied, last| {
        if reported.elapsed() >= PROGRESS_EVERY {
            progress(&format!("group {id}: entry {applied} of {last}"));
            reported = runtime::now();
        }
    });
    salvaged.await
}
