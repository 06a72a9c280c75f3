//! Fills the gaps in this replica's rows from a peer that is damaged elsewhere.
//!
//! Rows change, so both views must be at the same entry. A copy of this state is advanced to the
//! peer's entry for that. If apply can't get there, only the rows of tables are taken, because their
//! digests prove whether the result is right.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    keys::{self, DELETION, ROW, ROW_BY_OFFSET},
    memory::Memory,
    read::{Reader, RowCheck},
    store::{ReadView, Store},
    types::{Incarnation, LogPoint},
    view::{Write, Writes},
};

use super::{Repair, RepairError, replacement::NewState, sources::Sources};
use crate::{
    peer::rows::RemoteView,
    raft::{
        generations,
        inspection::{PAGE_BYTES, intact_rows},
        log_storage::RaftLog,
        replay,
        state_machine::GroupState,
    },
    runtime,
};

/// How long this replica may take to reach the peer's entry.
const CATCH_UP: Duration = Duration::from_secs(1);

/// The peer closes a view that stays idle.
const KEEP_ALIVE: Duration = Duration::from_secs(1);

/// A new state with all rows but the batches.
pub(super) async fn other_rows(
    sources: &mut Sources<'_>,
    state: &GroupState,
    log: &impl RaftLog,
) -> Result<NewState, RepairError> {
    let repair = sources.repair;
    for peer in &mut sources.peers {
        let node = peer.address.node_id;
        let open = RemoteView::open(repair.client.clone(), peer.address.clone(), sources.group);
        match async { patch(repair, state, log, peer.view.insert(open.await?)).await }.await {
            Ok(new) => {
                sources.used.insert(format!("node {node}"));
                return Ok(new);
            }
            Err(error) => tracing::info!(node, %error, "a replica can't fill the gaps"),
        }
    }
    Err(RepairError::NoState)
}

async fn patch(
    repair: &Repair,
    state: &GroupState,
    log: &impl RaftLog,
    peer: &mut RemoteView,
) -> Result<NewState, RepairError> {
    let dir = Arc::new(generations::scratch(state.dir()));
    let copy = runtime::in_place(|| {
        state.store().checkpoint(dir.path())?;
        Store::open(dir.path(), &repair.store.clone().without_compactions())
    })?
    .guarded(dir);
    let theirs = applied_by(peer).await?;
    // Only entries that were applied here are known to be committed ones.
    let reached = async { state.watch_applied().wait_for(|at| *at >= theirs).await.is_ok() };
    if runtime::timeout(CATCH_UP, reached).await == Ok(true)
        && let Err(error) = replay::apply(&copy, log, theirs.index.0 + 1, &mut |_| {}).await
    {
        tracing::info!(%error, "the damaged state can't be advanced");
    }
    let is_same_entry = copy.applied() == Some(theirs);
    let new = NewState::empty(repair, state.dir())?;
    merge(&new, &copy.view()?, peer, is_same_entry).await?;
    if !is_same_entry {
        runtime::in_place(|| check_tables(&new.store.view()?))?;
    }
    Ok(new)
}

/// The last entry in the peer's view, which the first request chooses.
pub(super) async fn applied_by(peer: &mut RemoteView) -> Result<LogPoint, RepairError> {
    let rows = peer.other_rows(keys::group().to_vec(), false).await?;
    let mut first = Memory::new();
    first.write(Writes(
        rows.into_iter().take(1).map(|row| Write::Put(row.key, row.value)).collect(),
    ));
    Reader::new(first)?.applied().ok_or(RepairError::NoState)
}

async fn merge(
    new: &NewState,
    own: &ReadView,
    peer: &mut RemoteView,
    is_same_entry: bool,
) -> Result<(), RepairError> {
    let mut from = Vec::new();
    let mut asked = runtime::now();
    loop {
        let rows = match runtime::in_place(|| intact_rows(own, &from, PAGE_BYTES)) {
            Err(error) if error.is_damage() => {
                let mut rows = peer.other_rows(from.clone(), false).await?;
                let end_of_gap = runtime::in_place(|| {
                    rows.iter().position(|row| own.other_rows(&row.next_key(), 0).is_ok())
                });
                rows.truncate(end_of_gap.map_or(rows.len(), |last| last + 1));
                let is_within_tables = rows.last().is_some_and(|last| is_checked(&from, &last.key));
                if !is_same_entry && !is_within_tables {
                    return Err(RepairError::NoState);
                }
                rows
            }
            rows => rows?,
        };
        let Some(last) = rows.last() else { return Ok(()) };
        from = last.next_key();
        new.import(&rows).await?;
        if asked.elapsed() >= KEEP_ALIVE {
            peer.other_rows(vec![u8::MAX], false).await?;
            asked = runtime::now();
        }
    }
}

/// Whether [`check_tables`] verifies all rows between these two keys.
fn is_checked(first: &[u8], last: &[u8]) -> bool {
    matches!(
        (first, last),
        ([ROW | ROW_BY_OFFSET, ..], [ROW | ROW_BY_OFFSET, ..]) | ([DELETION, ..], [DELETION, ..])
    )
}

/// Compares the rows of every table with its digest.
fn check_tables(view: &ReadView) -> Result<(), RepairError> {
    let mut next = Incarnation(0);
    while let Some(records) = view.next_log(next)? {
        let name = view.name_of(records.log)?.ok_or(RepairError::NoState)?;
        let log = view.log(&name)?.ok_or(RepairError::Splitting)?;
        let mut check = RowCheck::default();
        while view.check_rows(&log, &mut check)? {}
        next = Incarnation(records.log.0 + 1);
    }
    Ok(())
}
