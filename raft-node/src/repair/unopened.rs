//! Gets a new state for a replica that can't start: its state can't be opened, or lacks an entry that
//! is damaged in its Raft log. The votes are intact in both cases, so the node keeps its id.
//!
//! The node runs meanwhile, because the repairs of other nodes may need its other replicas.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use quorate_state_machine::{
    read::LogRange,
    store::{ReadView, Store},
    types::{GroupId, LogIndex},
};

use super::{
    Repair, RepairError,
    findings::Subject,
    replacement::{Needs, NewState},
    sources::Sources,
};
use crate::{
    backoff::Backoff,
    disk::full::is_disk_full,
    member::NodeId,
    raft::{
        generations, inspection,
        log_storage::RaftLog,
        replay,
        state_machine::{GroupState, snapshot_index_in},
    },
    replicas::FIRST,
    runtime,
};

/// The pauses between attempts. They stay short, because the group lacks a voter meanwhile.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

/// This node's own storage counts as broken when it has failed this many attempts in a row.
const LOCAL_FAILURES: u32 = 5;

const OUT_OF_SERVICE: &str = "The replica is out of service, and its files are kept";

const NEEDS_MAJORITY: &str = "Its repair needs a majority of the group, so start the nodes that \
    are down. If that majority is lost, see the manual, \"Recovery\"";

const NEEDS_STORAGE: &str = "This node's storage keeps failing, so check the disk. If the repair \
    still fails, stop this node and run `quorate-node rebuild`";

/// The files that can't be opened may have the only copy of the batch, so only an operator may drop them.
fn lost_batch_advice(me: NodeId) -> String {
    format!(
        "Start the nodes that are down, and set `archive.url` if there is an archive. If no other \
         copy is left, stop this node, and save its data directory, which may still have the \
         records. Then give up only that batch, as the group's other nodes advise, adding \
         `--lost-node {me}` to `quorate log give-up`, and start this node again"
    )
}

/// A replica that needs a new state before it can start.
pub struct Unopened {
    pub group: GroupId,
    pub dir: PathBuf,
    /// Its present state, if that can be opened.
    pub own: Option<Arc<ReadView>>,
    /// The last entry of its Raft log that can't be read.
    pub damaged_entry: Option<LogIndex>,
    /// The node rebuilds itself if the repair is given up. Otherwise an exit would only stop its other groups.
    pub exit_rebuilds: bool,
}

impl Unopened {
    /// Whether its state opens for reading.
    async fn is_readable(&self) -> bool {
        let dir = self.dir.clone();
        let open = move || Ok::<_, RepairError>(inspection::view_in(&generations::current(&dir)?)?);
        let opened = runtime::blocking(open).await;
        opened.inspect_err(|error| tracing::debug!(%error, "the state can't be read")).is_ok()
    }
}

/// Why waiting would not lead to a repair.
#[derive(Debug, thiserror::Error)]
pub enum Unrepairable {
    #[error(
        "It can't be repaired, because this node knows no other node, and {0}. No data was \
         dropped. Restore the logs from an archive; `quorate-node salvage` serves the groups that \
         are intact. If the cluster does have other nodes, run `quorate-node rebuild`"
    )]
    Alone(RepairError),
    #[error(
        "It can't be repaired, because this node's storage keeps failing: {0}. No data was \
         dropped. Check the disk, and start this node again. If that fails too, run \
         `quorate-node rebuild`"
    )]
    Storage(RepairError),
}

fn is_local_failure(error: &RepairError) -> bool {
    match error {
        RepairError::Io(error) => !is_disk_full(error),
        RepairError::Store(error) => !error.is_disk_full(),
        RepairError::View(error) => error.is_damage(),
        _ => false,
    }
}

impl Repair {
    /// Replaces the state in a replica's directory, however long it takes until other copies are
    /// available. Returns the names of the sources. Safe to cancel.
    ///
    /// # Errors
    /// [`Unrepairable`]. The present state is kept.
    pub async fn replace_unopened(
        &self,
        replica: Unopened,
        log: &impl RaftLog,
    ) -> Result<String, Unrepairable> {
        let subject = Subject::State(replica.group);
        let mut backoff = BACKOFF;
        let mut local_failures = 0;
        // Read errors may pass, and an operator may put a missing file back.
        let may_recover = replica.damaged_entry.is_none() && !replica.is_readable().await;
        loop {
            let began = runtime::now();
            let error = match self.attempt(&replica, log).await {
                Ok(sources) => return Ok(sources),
                Err(error) => error,
            };
            local_failures = if is_local_failure(&error) { local_failures + 1 } else { 0 };
            if self.peers(replica.group).is_empty() {
                return Err(Unrepairable::Alone(error));
            } else if local_failures == LOCAL_FAILURES && replica.exit_rebuilds {
                return Err(Unrepairable::Storage(error));
            }
            let advice = match error {
                RepairError::NoCopy(_) => lost_batch_advice(self.client.me().node_id),
                _ if local_failures >= LOCAL_FAILURES => NEEDS_STORAGE.to_owned(),
                _ => NEEDS_MAJORITY.to_owned(),
            };
            tracing::error!(%error, "can't repair {subject} yet. {OUT_OF_SERVICE}. {advice}");
            self.findings
                .blocked(&subject, format!("{}. {OUT_OF_SERVICE}. {advice}", error.summary()));
            // An attempt that copies a large state before it fails must not keep the disk busy.
            let has_copied = !matches!(error, RepairError::NoState);
            let rest = if has_copied { began.elapsed() * 4 } else { Duration::ZERO };
            runtime::sleep(backoff.next_pause().max(rest)).await;
            if may_recover && replica.is_readable().await {
                return Ok("its own files, which can be read again".to_owned());
            }
        }
    }

    async fn attempt(&self, replica: &Unopened, log: &impl RaftLog) -> Result<String, RepairError> {
        let Unopened { group, dir, own, damaged_entry, .. } = replica;
        let mut sources = Sources::new(self, *group, None);
        sources.own.clone_from(own);
        let new = make(&mut sources, dir, log, *damaged_entry).await?.close()?;
        runtime::in_place(|| {
            generations::switch_to(dir, &generations::adopt_state(dir, new.path())?)
        })?;
        Ok(sources.take_used())
    }

    /// Builds a snapshot of `state`, and purges the log up to the `damaged` entry, which the state
    /// has.
    ///
    /// # Errors
    /// The disk's.
    pub async fn settle_at_start(
        state: &Arc<GroupState>,
        log: &impl RaftLog,
        damaged: Option<LogIndex>,
    ) -> io::Result<()> {
        let source = state.clone();
        runtime::blocking(move || source.snapshot_at_start()).await?;
        let Some(index) = damaged else { return Ok(()) };
        let view = state.store().view().map_err(io::Error::other)?;
        let term = view.term_at(index).map_err(io::Error::other)?;
        let term =
            term.ok_or_else(|| io::Error::other(format!("the state lacks entry {index}")))?;
        if log.outline(index.0, index.0 + 1).iter().any(|entry| entry.term != term.0) {
            // That entry was never committed, and so neither were the later ones.
            log.truncate_after(Some(index.0)).await?;
        }
        log.purge(term.0, index.0).await
    }
}

async fn make(
    sources: &mut Sources<'_>,
    dir: &Path,
    log: &impl RaftLog,
    damaged_entry: Option<LogIndex>,
) -> Result<NewState, RepairError> {
    let snapshot = runtime::in_place(|| snapshot_index_in(dir))?;
    // How far the state was is unknown, and it must not go back.
    let needs = Needs { index: snapshot.max(damaged_entry.unwrap_or_default()), current: true };
    let logged = log.state();
    let last = LogIndex(logged.last.map_or(0, |(_, index)| index));
    let is_whole = logged.purged.is_none() && damaged_entry.is_none();
    let has_all = is_whole && logged.committed == logged.last && last >= needs.index;
    let new = match NewState::copy(sources, dir, needs).await {
        Err(error @ (RepairError::NoCopy(_) | RepairError::NoState)) if has_all => {
            let new = NewState::empty(sources.repair, dir)?;
            new.replay(log, last).await?;
            // After a crash the log may end before the lost state. An older placement map would
            // bring deleted replicas back.
            if sources.group == FIRST && new.store.view()?.share().is_some() {
                return Err(error);
            }
            sources.used = ["the Raft log".to_owned()].into();
            new
        }
        Err(RepairError::NoCopy(lost)) => {
            match earlier_state_with(&lost, sources.repair, dir, log).await {
                Ok(earlier) => sources.earlier = Some(earlier),
                Err(error) => {
                    tracing::info!(%error, "this node's snapshot and Raft log can't supply {lost}");
                    return Err(RepairError::NoCopy(lost));
                }
            }
            NewState::copy(sources, dir, needs).await?
        }
        copied => copied?,
    };
    new.check_division(sources.own.as_ref().and_then(|own| own.share()))?;
    Ok(new)
}

/// The state that results from the replica's snapshot and committed entries, if it has the first `lost` record.
async fn earlier_state_with(
    lost: &LogRange,
    repair: &Repair,
    dir: &Path,
    log: &impl RaftLog,
) -> Result<ReadView, RepairError> {
    let logged = log.state();
    let scratch = Arc::new(generations::scratch(dir));
    if logged.purged.is_some() {
        let newest = runtime::in_place(|| generations::newest_snapshot(dir))?;
        let (_, snapshot) = newest.ok_or(RepairError::NoState)?;
        runtime::in_place(|| generations::duplicate(snapshot.path(), scratch.path()))?;
    }
    let options = repair.store.clone().without_compactions();
    let store = runtime::in_place(|| Store::open(scratch.path(), &options))?.guarded(scratch);
    let end = logged.committed.map_or(0, |(_, index)| index + 1);
    if let Err(error) = replay::apply(&store, log, end, &mut |_| {}).await {
        tracing::info!(%error, "the Raft log can be applied only in part");
    }
    let view = store.view()?;
    let row = runtime::in_place(|| view.row_at(lost.log, lost.offsets.start))?;
    row.map(|_| view).ok_or_else(|| RepairError::NoCopy(lost.clone()))
}
