//! Applies the whole log of a stopped node to a copy of its state, and finds out which part of the result is certain.

use std::io;

use quorate_proto::copy::v1::{Salvaged, Unconfirmed, UnconfirmedRemoval, Voters};
use quorate_state_machine::{
    apply::ApplyItem,
    command::RaiseLevel,
    entry::{EntryBuilder, EntryView},
    level::FormatLevel,
    store::{ReadView, Store},
    types::{LogIndex, LogPoint, TimestampMs},
    view::ViewError,
};

use super::{
    log_storage::{KIND_NORMAL, MAX_APPEND_BYTES, RaftLog, decode},
    seals,
    state_machine::{adopt, apply_item},
    types::alias::StoredMembership,
};
use crate::log_store::Point;

/// Logs that are compared at a time.
const PAGE: usize = 1024;

/// Makes a private copy of a state ready to be read: [`all_entries`], and then [`raise_to_floor`].
///
/// # Errors
/// As those.
pub async fn whole_log(
    store: &Store,
    log: &impl RaftLog,
    divided_at: Option<LogIndex>,
    progress: impl FnMut(LogIndex, LogIndex),
) -> io::Result<Salvaged> {
    let salvaged = all_entries(store, log, divided_at, progress).await?;
    raise_to_floor(store)?;
    Ok(salvaged)
}

/// The command that raises a group to a level that this build supports.
pub(crate) fn raise_to(level: FormatLevel) -> RaiseLevel {
    let version = level.version().expect("only known levels are supported here");
    RaiseLevel { level, version: version.to_owned() }
}

/// Does for a private copy what a group below the floor does with a majority (`write::floor`). The
/// raise takes the next log index, so no entry of the group may be applied after it.
///
/// # Errors
/// The state can't be read or written.
pub fn raise_to_floor(store: &Store) -> io::Result<()> {
    let view = store.view().map_err(io::Error::other)?;
    // A state without any entry stays recognizable as one that was never received.
    let Some(last) = view.applied().filter(|_| view.level() < FormatLevel::FLOOR) else {
        return Ok(());
    };
    let mut entry = EntryBuilder::new();
    entry.push(&raise_to(FormatLevel::FLOOR).into());
    let raise = ApplyItem {
        at: LogPoint { index: LogIndex(last.index.0 + 1), ..last },
        // The group's own time ages nothing.
        payload: Some(entry.finish(view.clock().unwrap_or(view.log_time()))),
        membership: None,
    };
    let outcomes = crate::runtime::in_place(|| store.apply(&[raise])).map_err(io::Error::other)?;
    for outcome in outcomes.into_iter().flatten() {
        outcome.result.map_err(|why| io::Error::other(why.to_string()))?;
    }
    store.flush().map(drop).map_err(io::Error::other)
}

/// Applies all entries of `log` that `store` lacks, committed or not, and flushes it. `progress` gets the last index
/// applied, and the last index of the log.
///
/// With `divided_at`, it stops after that entry, and the result is the state of the child that the entry has added.
///
/// # Errors
/// The log or the state can't be read, there is a gap between them, or the disk is full.
pub async fn all_entries(
    store: &Store,
    log: &impl RaftLog,
    divided_at: Option<LogIndex>,
    mut progress: impl FnMut(LogIndex, LogIndex),
) -> io::Result<Salvaged> {
    let after = |point: Option<Point>| point.map_or(0, |(_, index)| index + 1);
    let continues = continues(log, store.applied()).await?;
    let (committed_end, end) = match continues {
        true => (after(seals::committed(log).await?), after(log.state().last)),
        false => (0, 0),
    };
    let mut progress = |applied| progress(applied, LogIndex(end - 1));
    let mut apply_before = async |end: u64| {
        let Some(last) = divided_at else { return apply(store, log, end, &mut progress).await };
        apply(store, log, end.min(last.0 + 1), &mut progress).await?;
        if store.applied().is_some_and(|at| at.index == last) { adopt(store) } else { Ok(()) }
    };
    apply_before(committed_end).await?;
    let certain = store.view().map_err(io::Error::other)?;
    apply_before(end).await?;
    store.flush().map_err(io::Error::other)?;

    let committed = certain.applied().unwrap_or_default().index;
    let in_log = divided_at.map_or(committed, |last| last.min(committed));
    let proposed = if continues { proposed_at(log, in_log).await? } else { None };
    // The highest timestamp may be from a leader whose clock was far ahead. The group's clock doesn't follow such a jump.
    let by_state = certain.log_time().min(certain.clock().unwrap_or(TimestampMs(u64::MAX)));
    let all = store.view().map_err(io::Error::other)?;
    Ok(Salvaged {
        voters: voters(store)?,
        committed_index: committed.0,
        committed_ms: proposed.unwrap_or(by_state).0,
        unconfirmed: unconfirmed(&certain, &all).map_err(io::Error::other)?,
        removals: removals(&certain, &all).map_err(io::Error::other)?,
        ..Salvaged::default()
    })
}

/// Whether the log has the history of the state. It may end earlier, because an entry can be applied before it is on
/// this disk. After a crash during the install of a snapshot, it may also have entries that were never committed in
/// place of the state's.
async fn continues(log: &impl RaftLog, applied: Option<LogPoint>) -> io::Result<bool> {
    let applied = applied.map(|at| (at.term.0, at.index.0));
    let purged = log.state().purged;
    match (applied, purged) {
        (_, Some((_, purged))) if applied.is_none_or(|(_, applied)| applied < purged) => {
            Err(io::Error::other(format!(
                "the state lacks entries up to {purged}, which the Raft log has purged: it was \
                 lost, or is an older copy"
            )))
        }
        (Some((term, index)), _) if applied != purged => {
            let entry = log.read(index, index + 1, u64::MAX).await?;
            Ok(entry.first().is_some_and(|entry| entry.term == term))
        }
        _ => Ok(true),
    }
}

/// Applies the entries before `end`.
pub(crate) async fn apply(
    store: &Store,
    log: &impl RaftLog,
    end: u64,
    progress: &mut impl FnMut(LogIndex),
) -> io::Result<()> {
    loop {
        let next = store.applied().map_or(0, |at| at.index.0 + 1);
        if next >= end {
            return Ok(());
        }
        let entries = log.read(next, end, MAX_APPEND_BYTES).await?;
        if entries.first().is_none_or(|entry| entry.index != next) {
            return Err(io::Error::other(format!("the Raft log lacks entry {next}")));
        }
        let items = entries.into_iter().map(|entry| apply_item(&decode(entry)?));
        let items = items.collect::<io::Result<Vec<_>>>()?;
        // On a full disk this fails, where a write would wait for space.
        if store.may_stall() {
            store.flush().map_err(io::Error::other)?;
        }
        crate::runtime::in_place(|| store.apply(&items)).map_err(io::Error::other)?;
        progress(LogIndex(next + items.len() as u64 - 1));
    }
}

/// The timestamp of the last entry up to `committed` that has one; `None` if that entry is purged.
///
/// A leader stamps an entry before it appends it, and every later entry of the committed history is appended to a log
/// that has this one. So nothing after `committed` was acknowledged before that time. Uncommitted entries prove no such
/// thing: another leader may have replaced them.
async fn proposed_at(log: &impl RaftLog, committed: LogIndex) -> io::Result<Option<TimestampMs>> {
    for index in (log.state().first_index()..=committed.0).rev() {
        let entries = log.read(index, index + 1, u64::MAX).await?;
        let normal = entries.first().filter(|entry| entry.kind == KIND_NORMAL);
        if let Some(Ok(entry)) = normal.map(|entry| EntryView::parse(&entry.payload)) {
            return Ok(Some(entry.timestamp()));
        }
    }
    Ok(None)
}

fn voters(store: &Store) -> io::Result<Vec<Voters>> {
    let Some(blob) = store.raft_meta().map_err(io::Error::other)? else { return Ok(Vec::new()) };
    let stored: StoredMembership = serde_json::from_slice(&blob)?;
    let sets = stored.membership().get_joint_config().iter();
    Ok(sets.map(|ids| Voters { ids: ids.iter().copied().collect() }).collect())
}

/// The logs that are new or longer in `all`.
fn unconfirmed(certain: &ReadView, all: &ReadView) -> Result<Vec<Unconfirmed>, ViewError> {
    let (mut found, mut after) = (Vec::new(), None::<String>);
    if certain.applied() == all.applied() {
        return Ok(found);
    }
    loop {
        let logs = all.list("", after.as_deref(), PAGE)?;
        let Some(last) = logs.last() else { return Ok(found) };
        after = Some(last.name.as_str().to_owned());
        for log in logs {
            let known = certain.log(&log.name)?.filter(|old| old.incarnation == log.incarnation);
            let end = known.map(|old| old.next_offset);
            if end != Some(log.next_offset) {
                let from_offset = end.unwrap_or(log.start_offset).0;
                found.push(Unconfirmed { log: log.name.as_str().to_owned(), from_offset });
            }
        }
    }
}

/// The logs that are trimmed further or deleted in `all`.
fn removals(certain: &ReadView, all: &ReadView) -> Result<Vec<UnconfirmedRemoval>, ViewError> {
    let mut found = Vec::new();
    let mut after = None::<String>;
    if certain.applied() == all.applied() {
        return Ok(found);
    }
    loop {
        let logs = certain.list("", after.as_deref(), PAGE)?;
        let Some(last) = logs.last() else { return Ok(found) };
        after = Some(last.name.as_str().to_owned());
        for log in logs {
            let later = all.log(&log.name)?.filter(|later| later.incarnation == log.incarnation);
            let start = later.map(|later| later.start_offset);
            if start != Some(log.start_offset) {
                found.push(UnconfirmedRemoval {
                    log: log.name.as_str().to_owned(),
                    from_offset: log.start_offset.0,
                    to_offset: start.unwrap_or(log.next_offset).0,
                    deleted: start.is_none(),
                });
            }
        }
    }
}

#[cfg(test)]
#[path = "replay_tests.rs"]
pub(crate) mod tests;
