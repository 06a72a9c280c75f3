//! Which entries the consensus thread tries to apply itself.
//!
//! Handing entries to another thread and back takes longer than applying a few. But heartbeats use this
//! thread too, so it applies only what takes little processor time, and only from memory.

use quorate_state_machine::{apply::ApplyItem, entry::EntryView};

/// The retention of this many logs is about a millisecond of work.
const FEW_LOGS: usize = 32;

/// From this many bytes on, checksums and digests take longer than the change of threads.
const MANY_BYTES: usize = 256 << 10;

/// Whether the entries are small, and have only appends and the retention of a few logs.
pub(super) fn is_quick(items: &[ApplyItem]) -> bool {
    let entries = items.iter().filter_map(|item| item.payload.as_ref());
    if entries.clone().map(|entry| entry.len()).sum::<usize>() >= MANY_BYTES {
        return false;
    }
    let retains = entries.map(|entry| EntryView::parse(entry).ok()?.retains_among_appends());
    matches!(retains.sum(), Some(0..=FEW_LOGS))
}
