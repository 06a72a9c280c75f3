//! Ordered cursors among the compacted records of a table.
//!
//! Below the log's start, offsets have gaps. A worker that reads the rows there says so in its claim, and misses only
//! what is below [`Scene::rows_from`]. Any other worker passes over the rows, and is told that it has missed them.

use super::{Ask, Claimed, Cursor, Mode, Scene, Start, is_consumer};
use crate::{level::FormatLevel, types::Offset, values::LogMeta};

impl Ask {
    /// Whether the worker gets compacted records from a cursor of this mode.
    pub(super) fn takes_compacted(&self, mode: Mode) -> bool {
        self.compacted && mode == Mode::Ordered
    }

    /// Whether its answer leaves out records that compaction has kept. `is_new`: it has created the cursor.
    pub(super) fn skips_compacted(&self, log: &LogMeta, claimed: &Claimed, is_new: bool) -> bool {
        let begins_at_oldest = is_new && matches!(self.create, Some((_, Start::Oldest)));
        let has_passed_rows = claimed.missed.is_some_and(|missed| missed.span.to > log.rows_from());
        log.is_compacted()
            && !self.takes_compacted(claimed.mode)
            && (begins_at_oldest || has_passed_rows)
    }
}

impl Scene {
    /// The first record that a worker can read.
    pub(super) fn oldest(&self, takes_compacted: bool) -> Offset {
        if takes_compacted { self.rows_from } else { self.start }
    }
}

impl Cursor {
    /// Whether compacted records count as this cursor's work. `is_compacted`: its log is a compacted partition.
    pub(crate) fn covers_compacted(
        &self,
        name: &str,
        is_compacted: bool,
        level: FormatLevel,
    ) -> bool {
        level >= FormatLevel::V0_10
            && self.mode == Mode::Ordered
            && is_consumer(name)
            && (is_compacted || self.takes_compacted)
    }

    /// Whether no record is known to be between the position of an ordered cursor and `offset`.
    pub(super) fn may_be_first(&self, offset: Offset, scene: Scene) -> bool {
        offset <= self.position || self.takes_compacted && offset <= scene.start
    }
}
