//! Which logs have garbage in RocksDB's files, and when trimmed batches are worth a compaction.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
};

use crate::{
    keys::{self, BATCH, CHUNK, DELETION, EXPIRY, Key, OF_INCARNATION_BYTES, PRODUCER, ROW},
    store::Load,
    types::Incarnation,
    view::Write,
};

/// Less garbage than this is not worth a compaction, bytes.
pub(super) const LITTLE: u64 = 1 << 20;

/// Deleting trimmed batches may rewrite all others. So under load it waits until they are this part of the store.
const WORTH_DELETING_BUSY: u64 = 4;

/// The same in an idle store.
const WORTH_DELETING_IDLE: u64 = 64;

/// What apply has left to the task that frees space. None of it is stored, because the logs' rows show what is unused.
#[derive(Debug, Default)]
pub(super) struct Garbage {
    /// The logs that were trimmed since the last bulk deletion, each with the plain bytes that it keeps.
    trimmed: BTreeMap<Incarnation, u64>,
    /// The plain bytes of their trimmed batches.
    trimmed_bytes: u64,
    /// The table and the incarnation of rows that were deleted or replaced, other than by a trim.
    rewritten: BTreeSet<Key>,
    /// No garbage is missing here. Not so after a start or a failure.
    is_complete: bool,
    /// The next round deletes the trimmed batches, however few they are.
    is_expedited: bool,
}

/// The work of one round.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Round {
    /// The logs whose trimmed batches are to be deleted.
    pub trimmed: Vec<Incarnation>,
    /// Prefixes of keys to compact.
    pub rewritten: BTreeSet<Key>,
    /// Any log may have garbage, including those that were deleted.
    pub has_all_logs: bool,
}

impl Garbage {
    /// Follows a write that has succeeded.
    pub(super) fn follow(&mut self, write: &Write) {
        match write {
            Write::Trim(trim) => {
                self.trimmed.insert(trim.log, trim.kept_bytes);
                self.trimmed_bytes = self.trimmed_bytes.saturating_add(trim.bytes);
            }
            Write::DeleteRange(from, _) => self.add_rewritten(from),
            Write::Put(..) | Write::Delete(_) => {}
        }
    }

    /// Notes a log's rows in the table of `key`. Ignores all but batches, producers and tables' rows, because the rest is small.
    pub(super) fn add_rewritten(&mut self, key: &[u8]) {
        if let Some(prefix @ [BATCH | PRODUCER | CHUNK | EXPIRY | ROW..=DELETION, ..]) =
            key.get(..OF_INCARNATION_BYTES)
        {
            self.rewritten.insert(Key::from_slice(prefix));
        }
    }

    /// Whether batches of this log were deleted or replaced since the current round began.
    pub(super) fn was_rewritten(&self, log: Incarnation) -> bool {
        self.rewritten.contains(&keys::of_incarnation(BATCH, log))
    }

    /// Leaves a log of the current round to a later one.
    pub(super) fn postpone(&mut self, log: Incarnation) {
        self.trimmed.entry(log).or_default();
    }

    /// A round has failed, so its garbage has to be found again.
    pub(super) fn lost(&mut self) {
        self.is_complete = false;
        self.is_expedited = true;
    }

    pub(super) fn expedite(&mut self) {
        self.is_expedited = true;
    }

    pub(super) fn trimmed_bytes(&self) -> u64 {
        self.trimmed_bytes
    }

    /// Begins a round in a store whose files have `file_bytes`.
    pub(super) fn take(&mut self, load: Load, file_bytes: u64) -> Round {
        if !self.is_due(load, file_bytes) {
            return Round { rewritten: mem::take(&mut self.rewritten), ..Round::default() };
        }
        let all = mem::replace(self, Self { is_complete: true, ..Self::default() });
        Round {
            trimmed: all.trimmed.into_keys().collect(),
            rewritten: all.rewritten,
            has_all_logs: !all.is_complete,
        }
    }

    fn is_due(&self, load: Load, file_bytes: u64) -> bool {
        let part = match load {
            Load::Busy => WORTH_DELETING_BUSY,
            Load::Idle if self.is_complete => WORTH_DELETING_IDLE,
            Load::Idle | Load::DiskFull => return true,
        };
        // Plain bytes overstate compressed batches, so they are also compared with plain bytes.
        let kept_bytes = self.trimmed.values().sum::<u64>();
        self.is_expedited || self.trimmed_bytes >= LITTLE.max(file_bytes.max(kept_bytes) / part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{types::Offset, view::TrimmedBatches};

    const MIB: u64 = 1 << 20;

    fn trimmed(bytes: u64, kept_bytes: u64) -> Garbage {
        let mut garbage = Garbage { is_complete: true, ..Garbage::default() };
        garbage.follow(&Write::Trim(TrimmedBatches {
            log: Incarnation(1),
            offsets: Offset(0)..Offset(1),
            bytes,
            kept_bytes,
            may_stay: true,
        }));
        garbage
    }

    #[test]
    fn trimmed_batches_wait_until_they_are_worth_a_compaction() {
        // Trimmed bytes, kept bytes and the size of the files; whether that is due when busy, idle and full.
        for (bytes, kept_bytes, file_bytes, expected) in [
            (MIB - 1, 0, 0, [false, false, true]),
            (MIB, 0, 65 * MIB, [false, false, true]),
            (MIB, 0, 64 * MIB, [false, true, true]),
            (MIB, 5 * MIB, 2 * MIB, [false, true, true]),
            (MIB, 4 * MIB, 4 * MIB, [true, true, true]),
        ] {
            let is_due =
                |load| !trimmed(bytes, kept_bytes).take(load, file_bytes).trimmed.is_empty();
            assert_eq!([Load::Busy, Load::Idle, Load::DiskFull].map(is_due), expected);
        }
    }

    #[test]
    fn expediting_affects_one_round() {
        let mut garbage = trimmed(1, MIB);
        garbage.expedite();
        assert_eq!(garbage.take(Load::Busy, MIB).trimmed, [Incarnation(1)]);
        garbage.postpone(Incarnation(1));
        assert_eq!(garbage.take(Load::Busy, MIB), Round::default());
    }

    #[test]
    fn all_logs_are_checked_once_after_a_start_and_after_a_failure() {
        let mut garbage = Garbage::default();
        let rounds = [Load::Busy, Load::Idle, Load::Idle];
        assert_eq!(rounds.map(|load| garbage.take(load, 0).has_all_logs), [false, true, false]);
        garbage.lost();
        assert_eq!(rounds.map(|load| garbage.take(load, 0).has_all_logs), [true, false, false]);
    }
}
