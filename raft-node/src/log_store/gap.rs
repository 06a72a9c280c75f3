//! Gets recovery past a part of the log that can't be replayed.
//!
//! The next segment's header has each group's vote and last entry, so only the content of entries is
//! lost. Those entries stay in the log as unreadable ones. A replica starts only when its state has
//! them, so it forgets nothing that it has acknowledged.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
};

use super::{
    frame::{BATCH_HEADER, BLOCK, BatchHeader, Kind, parse_frame},
    segment::Segment,
    table::Table,
};

/// Locates the entries after the last damage in `segment`. `tables` are as of the next segment,
/// which begins with the batch `next_batch`. Of several frames for one index, the last one counts.
pub(super) fn locate_last_entries(
    tables: &mut BTreeMap<u32, Table>,
    segment: &Arc<Segment>,
    bytes: &[u8],
    mut next_batch: u64,
) {
    let mut bodies = Vec::new();
    for at in (BLOCK..bytes.len()).step_by(BLOCK).rev() {
        let Some(header) = BatchHeader::parse(&bytes[at..], segment.salt) else { continue };
        let body = at + BATCH_HEADER..at + BATCH_HEADER + header.length as usize;
        if header.number + 1 == next_batch
            && bytes.get(body.clone()).map(crc32c::crc32c) == Some(header.crc)
        {
            next_batch = header.number;
            bodies.push(body);
        }
    }
    for mut body in bodies.into_iter().rev() {
        while let Ok((frame, payload, length)) = parse_frame(&bytes[body.clone()]) {
            let table = tables.get_mut(&frame.group).filter(|_| frame.kind == Kind::Entry);
            if let Some(slot) = table.and_then(|table| table.slot_mut(frame.index)) {
                slot.term = frame.term;
                slot.kind = frame.entry_kind;
                slot.length = payload.len() as u32;
                slot.segment = Some(segment.clone());
                slot.at = body.start as u32;
                segment.add_entry(frame.group, frame.index);
            }
            body.start += length;
        }
    }
}

/// Gives the entries that were not found a place in `segment`, at which reads fail.
pub(super) fn mark_unreadable(group: u32, table: &mut Table, segment: &Arc<Segment>) {
    let is_lost = |index: &u64| table.slot(*index).is_some_and(|slot| slot.segment.is_none());
    let Some(lost) = (table.first()..table.end()).rfind(is_lost) else { return };
    // The start compares the term of the last unreadable entry with the state, so that has to be
    // an entry whose term is known.
    let next = table.slot(lost + 1).map(|next| (next.term, lost + 1));
    let (term, last) = next.or(table.state.last).expect("a log with an entry has a last one");
    for index in table.first()..=last {
        let slot = table.slot_mut(index).expect("the entries of a group have no gap");
        slot.term = term;
        slot.length = 0;
        slot.segment = Some(segment.clone());
        slot.at = BLOCK as u32;
    }
    segment.add_entry(group, last);
    segment.damaged.store(true, Ordering::Release);
}
