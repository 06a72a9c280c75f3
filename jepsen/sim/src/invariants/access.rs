//! A revocation that was committed holds for every later entry, whichever node forwarded it (G12). So no append
//! is acknowledged that a principal began after its revocation was answered, and a group's log has no
//! record of a principal after the entry that revokes it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_jepsen_core::{
    history::History,
    ids::{Offset, OpId, RecordId},
    op::{Answer, Call, Op},
};
use quorate_state_machine::{access::Action, store::ReadView, view::ViewError};

use super::Violation;
use crate::{
    cluster,
    workload::principals::{Change, WRITERS},
    world::HostId,
};

/// An append was acknowledged that began after its principal's revocation was answered.
pub const ACKNOWLEDGED: &str = "revoked-acknowledged";
/// A record lies after the entry that revoked its principal.
pub const IN_THE_LOG: &str = "revoked-in-the-log";

/// A version of the table of principals in one group.
#[derive(Clone, Debug)]
struct Version {
    /// The first and the last log index at which a replica was seen with it. All entries after the first
    /// one were authorized by it, up to the last one.
    indexes: (u64, u64),
    may_append: BTreeSet<&'static str>,
}

/// Follows the tables of principals of all groups.
#[derive(Debug, Default)]
pub struct Access {
    /// By group and revision.
    versions: BTreeMap<(u32, u64), Version>,
    /// The last applied index of each replica.
    last: BTreeMap<(HostId, u32), u64>,
}

/// The log index of a state, its revision of the table, and the writers that may append.
fn read(view: &ReadView) -> Result<(u64, u64, BTreeSet<&'static str>), ViewError> {
    let index = view.applied().map_or(0, |point| point.index.0);
    let (meta, principals) = view.principals()?;
    let may = |writer: &&'static str| {
        let named = principals.iter().find(|(name, _)| name.as_str() == *writer);
        named.is_some_and(|(_, principal)| principal.may(Action::Append, Some("any")))
    };
    Ok((index, meta.revision.0, WRITERS.into_iter().filter(may).collect()))
}

impl Access {
    /// Notes the table of each replica that has applied something since the last tick.
    pub fn look(&mut self) {
        for id in cluster::in_service() {
            let Some(node) = cluster::node(id) else { continue };
            for group in &node.groups() {
                let number = group.id.0;
                let applied = group.watch_applied().borrow().index.0;
                if group.state().access_revision().0 == 0
                    || self.last.insert((id, number), applied) == Some(applied)
                {
                    continue;
                }
                // A replica that can't be read is a violation of its own.
                let Ok((index, revision, may_append)) = group.view().and_then(|view| read(&view))
                else {
                    continue;
                };
                // In group 0, a revision is the log index of its entry.
                let first = if number == 0 { revision } else { index };
                let version = self
                    .versions
                    .entry((number, revision))
                    .or_insert(Version { indexes: (first, index), may_append });
                version.indexes.0 = version.indexes.0.min(first);
                version.indexes.1 = version.indexes.1.max(index);
            }
        }
    }

    /// Checks the appends that were made on behalf of `writers`.
    pub fn check(
        &self,
        history: &History,
        writers: &BTreeMap<OpId, &'static str>,
        changes: &[Change],
        found: &mut Vec<Violation>,
    ) {
        let places = Places::of(history);
        for op in &history.ops {
            let (Some(writer), Call::Append(append)) = (writers.get(&op.id), &op.call) else {
                continue;
            };
            if acknowledged_in_spite_of(op, writer, changes) {
                let what = format!("op {} of {writer}, answered with {:?}", op.id, op.answer);
                found.push(Violation::new(ACKNOWLEDGED, what));
            }
            let Some((group, from, to)) = places.find(op, &append.log, &append.records) else {
                continue;
            };
            let revoked = self.versions.iter().find(|((number, _), version)| {
                let (first, last) = version.indexes;
                *number == group
                    && first < from
                    && to <= last
                    && !version.may_append.contains(writer)
            });
            if let Some(((_, revision), _)) = revoked {
                let what = format!(
                    "op {} of {writer} is in group {group} between indexes {from} and {to}, after \
                     revision {revision} revoked it",
                    op.id
                );
                found.push(Violation::new(IN_THE_LOG, what));
            }
        }
    }
}

/// Whether an append was acknowledged although it began after a revocation was answered, and ended before
/// anything else was asked for.
fn acknowledged_in_spite_of(op: &Op, writer: &str, changes: &[Change]) -> bool {
    let (Answer::Appended { .. }, Some(returned)) = (&op.answer, op.returned) else { return false };
    let last = changes.iter().rfind(|change| change.writer == writer && change.asked < returned);
    last.is_some_and(|change| {
        !change.may_append && change.answered.is_some_and(|answered| answered < op.invoked)
    })
}

/// Where in the groups' logs the batches of a history are, as far as that is known.
struct Places<'a> {
    /// The group and log index of acknowledged batches, by log and first offset.
    known: BTreeMap<&'a str, BTreeMap<Offset, (u32, u64)>>,
    /// The offsets of stored records, by log.
    stored: BTreeMap<(&'a str, RecordId), Offset>,
}

impl<'a> Places<'a> {
    fn of(history: &'a History) -> Self {
        let mut this = Self { known: BTreeMap::new(), stored: BTreeMap::new() };
        for op in &history.ops {
            if let Answer::Appended {
                first_offset, deduplicated: false, stamp: Some(stamp), ..
            } = &op.answer
            {
                let log = this.known.entry(op.call.log()).or_default();
                log.insert(*first_offset, (stamp.group, stamp.log_index));
            }
        }
        for replica in &history.replicas {
            for batch in &replica.batches {
                let offsets = (batch.first_offset.0..).map(Offset);
                for (offset, record) in offsets.zip(&batch.records) {
                    if let Some(record) = record {
                        this.stored.insert((&replica.log, *record), offset);
                    }
                }
            }
        }
        this
    }

    /// The group of a batch, and the log indexes between which its entry lies. A batch whose answer was
    /// lost lies between its neighbours that were acknowledged.
    fn find(&self, op: &Op, log: &str, records: &[RecordId]) -> Option<(u32, u64, u64)> {
        if let Answer::Appended { stamp: Some(stamp), .. } = &op.answer {
            return Some((stamp.group, stamp.log_index, stamp.log_index));
        }
        let offset = self.stored.get(&(log, *records.first()?))?;
        let known = self.known.get(log)?;
        let (_, (group, from)) = known.range(..offset).next_back()?;
        let (_, (later_group, to)) = known.range(offset..).next()?;
        // After a split in between, the batch may be in either group.
        (group == later_group).then_some((*group, *from, *to))
    }
}
