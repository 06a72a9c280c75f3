//! Repairs what would keep a replica from starting: a state that can't be opened, and a damaged
//! entry in its Raft log. The votes are intact in both cases, so the node keeps its id.

use std::{io, path::Path, sync::Arc, time::Duration};

use quorate_state_machine::{
    store::ReadView,
    types::{GroupId, LogIndex},
};

use super::{
    Repair, RepairError,
    findings::Subject,
    replacement::{Needs, NewState},
    sources::Sources,
};
use crate::{
    raft::{
        generations,
        log_storage::RaftLog,
        state_machine::{GroupState, snapshot_index_in},
    },
    replicas::FIRST,
    runtime,
};

/// How long a start keeps trying. The other nodes may be starting too.
const TIMEOUT: Duration = Duration::from_secs(10);

const PAUSE: Duration = Duration::from_millis(500);

impl Repair {
    /// Replaces the state in a replica's directory by one that has at least the entry `index`.
    /// `own` shows the present state, if that can be opened.
    ///
    /// # Errors
    /// [`RepairError`]. The present state stays in use.
    pub async fn replace_at_start(
        &self,
        group: GroupId,
        dir: &Path,
        log: &impl RaftLog,
        own: Option<ReadView>,
        index: LogIndex,
    ) -> Result<(), RepairError> {
        // How far the state was is unknown, and it must not go back.
        let needs = Needs { index: index.max(snapshot_index_in(dir)?), current: true };
        let own = own.map(Arc::new);
        let began = runtime::now();
        let (new, used) = loop {
            let mut sources = Sources { own: own.clone(), ..Sources::new(self, group, None) };
            match make(&mut sources, dir, log, needs).await {
                Ok(new) => break (new, sources.take_used()),
                Err(error) if began.elapsed() >= TIMEOUT || sources.peers.is_empty() => {
                    return Err(error);
                }
                Err(error) => tracing::warn!(group = group.0, %error, "can't repair the state yet"),
            }
            runtime::sleep(PAUSE).await;
        };
        let closed = new.close()?;
        generations::switch_to(dir, &generations::adopt_state(dir, closed.path())?)?;
        self.findings
            .repaired(&Subject::State(group), &format!("the state was rebuilt from {used}"));
        Ok(())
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
    needs: Needs,
) -> Result<NewState, RepairError> {
    let logged = log.state();
    let last = LogIndex(logged.last.map_or(0, |(_, index)| index));
    let has_all = logged.purged.is_none() && logged.committed == logged.last && last >= needs.index;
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
        copied => copied?,
    };
    new.check_division(sources.own.as_ref().and_then(|own| own.share()))?;
    Ok(new)
}
