//! Compaction: what a reader by offset finds below the start of a table's log.
//!
//! Such a reader takes rows up to the log's start and records from there on, while trims move that
//! boundary. Two rules keep it right (`docs/kafka/compaction.md`):
//!
//! - A deletion is remembered for `keep_deletions_ms` after it has left the log. Until it leaves, a
//!   reader can still get an older value of its key.
//! - In a topic, a replaced row stays until its successor has left the log. So a record that is
//!   still in the log hides nothing.
//!
//! The modules:
//!
//! - `policy`: a topic's cleanup policy; `state`: how far the background work has got.
//! - `replaced`: the replaced rows; `page`: reading them together with the current rows.
//! - `backlog`: records that have no rows yet, after a change of the policy.
//! - `schedule`: when work is due; `sweep`: removing rows in bounded steps.
//! - `moves`: converting rows to another layout.
//! - `rewind`: the rows of a mirror's copy that is cut or refilled.
//! - `commands`: changing the policy, and the step that the leader proposes.

pub(crate) mod backlog;
pub(crate) mod commands;
pub(crate) mod moves;
pub(crate) mod page;
mod policy;
pub(crate) mod replaced;
pub(crate) mod rewind;
pub(crate) mod schedule;
mod state;
mod sweep;

pub use self::policy::{Cleanup, Policy};
pub(crate) use self::state::Compaction;
use super::Table;
use crate::{
    apply::Session,
    attributes::{self, Attributes},
    level::FormatLevel,
    types::Offset,
    values::LogMeta,
    view::{View, ViewError},
};

/// A table with one of these attributes is a partition of a compacted topic. That is all that
/// distinguishes the topics of version 0.8.0 from other tables.
const TOPIC_ATTRIBUTES: [&str; 2] = ["kafka.compacts", "kafka.partition_of"];

/// Puts a table under these rules, if the group's level has them. It precedes every change of the
/// table's rows or of its log's start. The caller stores the log.
pub(crate) fn adopt<V: View>(session: &Session<'_, V>, log: &mut LogMeta) -> Result<(), ViewError> {
    let may_change = log.table.as_ref().is_some_and(|table| !table.is_topic());
    if may_change && session.has(FormatLevel::V0_9) {
        let found = attributes::load(session, log)?;
        adopt_with(session, log, found.as_ref().map(|found| &found.attributes));
    }
    Ok(())
}

/// The same for a log that is about to get these attributes.
pub(crate) fn adopt_with<V>(
    session: &Session<'_, V>,
    log: &mut LogMeta,
    attributes: Option<&Attributes>,
) {
    let Some(table) = log.table.as_deref_mut() else { return };
    if !session.has(FormatLevel::V0_9) {
        return;
    }
    let has = |name: &str| attributes.is_some_and(|all| all.entries().contains_key(name));
    let is_topic = table.limits.cleanup.is_some() || TOPIC_ATTRIBUTES.into_iter().any(has);
    let first_offset = table.first_offset();
    table.compaction.get_or_insert_with(|| Compaction {
        // Lower levels forget deletions that are still in the log.
        backlog: log.start_offset.max(first_offset)..log.next_offset,
        lacks_only_deletions: log.start_offset < log.next_offset,
        cleared_to: first_offset,
        ..Compaction::default()
    });
    if is_topic && !table.limits.schedule {
        make_topic(session, table);
    }
}

fn make_topic<V>(session: &Session<'_, V>, table: &mut Table) {
    if !table.is_topic() {
        table.state_mut().is_topic = true;
        moves::begin(session, table);
    }
}

/// Gives an adopted table a policy, or makes an ordinary log a table with that policy. The caller
/// stores the log.
pub(crate) fn set_cleanup<V>(session: &Session<'_, V>, log: &mut LogMeta, cleanup: Cleanup) {
    let table = log.table.get_or_insert_with(|| {
        let backlog = log.start_offset..log.next_offset;
        let state = Compaction { backlog, ..Compaction::default() };
        let mut table = Table { compaction: Some(state), ..Table::default() };
        table.limits.cleanup = Some(Cleanup { first_offset: log.start_offset, ..cleanup });
        Box::new(table)
    });
    table.limits.cleanup = Some(Cleanup { first_offset: table.first_offset(), ..cleanup });
    make_topic(session, table);
    let state = table.state_mut();
    if cleanup.policy == Policy::Delete {
        if state.backlog.is_empty() || state.lacks_only_deletions {
            state.backlog.start = log.next_offset;
        }
        state.backlog.end = log.next_offset;
        state.lacks_only_deletions = false;
    }
    table.delete_before(cleanup.first_offset);
}

/// Prepares a trim that makes the log begin at `start`. The caller stores the log.
pub(crate) fn before_trim<V: View>(
    session: &Session<'_, V>,
    log: &mut LogMeta,
    start: Offset,
) -> Result<(), ViewError> {
    adopt(session, log)?;
    let Some(table) = log.table.as_deref_mut() else { return Ok(()) };
    let Some(state) = &mut table.compaction else { return Ok(()) };
    state.backlog.start = state.backlog.start.max(start);
    // The source of a mirror may have trimmed these records under an earlier policy.
    if start > log.start_offset.max(state.source_start) && !table.compacts() {
        table.delete_before(start);
    }
    Ok(())
}
