//! Tells a group's history from another one with the same terms and indexes.
//!
//! A group that is started from old copies of its disks elects a leader before it writes, perhaps in
//! a term that it has used already. So each term gets a *mark* with its first command: a hash of the
//! group's digest and of the leader's time.

use bytes::Bytes;

use crate::{
    apply::Session,
    codec::{Input, Malformed, Output, put_varint},
    digest, keys,
    types::{LogIndex, LogPoint, Term, TimestampMs},
    view::{View, ViewError},
};

/// An entry that a group has applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPoint {
    pub at: LogPoint,
    /// The last mark up to that entry; 0 if there is none.
    pub mark: u64,
}

impl HistoryPoint {
    pub(crate) fn encode(&self, out: &mut impl Output) {
        for number in [self.at.term.0, self.at.index.0, self.mark] {
            put_varint(out, number);
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let at = LogPoint { term: Term(input.varint()?), index: LogIndex(input.varint()?) };
        Ok(Self { at, mark: input.varint()? })
    }
}

/// Marks the term of the entry that is being applied.
pub(crate) fn mark_term<V: View>(session: &mut Session<'_, V>, timestamp: TimestampMs) {
    let index = LogIndex(session.group.applied.map_or(0, |last| last.index.0 + 1));
    let hash =
        digest::of_bytes(&[&session.group.digest.0[..], &timestamp.0.to_le_bytes()].concat());
    session.set_row(keys::term_mark(index), Some(Bytes::copy_from_slice(&hash.0[..8])));
}

/// [`HistoryPoint::mark`] of an applied entry.
pub(crate) fn mark_at(view: &impl View, index: LogIndex) -> Result<u64, ViewError> {
    let to = keys::term_mark(LogIndex(index.0.saturating_add(1)));
    let Some(key) = view.last_key(&keys::term_mark(LogIndex(0)), &to)? else { return Ok(0) };
    let row = view.get(&key)?.unwrap_or_default();
    Input(&row).u64().map_err(ViewError::damaged("the mark of a term"))
}
