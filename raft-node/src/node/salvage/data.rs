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
    types::{AccessRevision, GroupId},
};

use super::Progress;
use crate::{
    config::Config,
    disk::volume,
    log_store::{FrozenLog, GroupLog, OpenError},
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
    /// The other groups, each with the cause.
    pub damaged: BTreeMap<GroupId, String>,
    /// Why the Raft log can't be read. The states are then served as they were last flushed.
    pub log_damage: Option<String>,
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
        progress: Progress<'_>,
    ) -> Result<Self, Fatal> {
        let log_dir = config.data_dir.join(identity::LOG_DIR);
        let written =
            FrozenLog::written(&log_dir).and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let written_ms = written.map_or(u64::MAX, |since| since.as_millis() as u64);
        progress("reading the Raft log");
        let segment_bytes = config.log.segment_bytes();
        let log = runtime::blocking(move || FrozenLog::open(&log_dir, store_id, segment_bytes));
        let (log, log_damage) = match log.await {
            Ok(log) => (log, None),
            Err(error) => (FrozenLog::empty(), Some(damage(error)?)),
        };
        let (mut this, metrics) =
            (Self { log_damage, ..Self::default() }, Arc::new(Metrics::new()));
        for id in (0..config.groups).map(GroupId) {
            let dirs = [&*config.data_dir, scratch].map(|dir| dir.join(identity::group_dir(id.0)));
            let [original, copy] = &dirs;
            let replayed = group(id, (original, copy), options, &log.group(id.0), progress).await;
            let opened = replayed.and_then(|salvaged| {
                let recent = TailCache::new(0);
                Ok((
                    GroupState::open(id, copy, options.clone(), metrics.clone(), recent)?,
                    salvaged,
                ))
            });
            match opened {
                Ok((state, mut salvaged)) => {
                    // A later timestamp is from a leader whose clock was ahead.
                    salvaged.committed_ms = salvaged.committed_ms.min(written_ms);
                    this.states.insert(id, state);
                    this.salvaged.insert(id, salvaged);
                }
                Err(error) if volume::reports_full_disk(&error.to_string()) => {
                    return Err(storage(&format!("group {id}"), error));
                }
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

    /// Whether the cluster has had principals, or the damage may hide that.
    pub(super) fn may_have_principals(&self) -> bool {
        let revision = self.states.get(&FIRST).map(|state| state.access_revision());
        self.log_damage.is_some() || revision != Some(AccessRevision(0))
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
    log: &GroupLog,
    progress: Progress<'_>,
) -> io::Result<Salvaged> {
    progress(&format!("group {id}: applying the Raft log to a copy of the state"));
    let dir = generations::shadow(original, copy)?;
    let store = Store::open(&dir, options).map_err(io::Error::other)?;
    let mut reported = runtime::now();
    let salvaged = replay::whole_log(&store, log, |applied, last| {
        if reported.elapsed() >= PROGRESS_EVERY {
            progress(&format!("group {id}: entry {applied} of {last}"));
            reported = runtime::now();
        }
    });
    salvaged.await
}
