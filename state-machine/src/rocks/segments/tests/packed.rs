//! Packed batches in segments.

use super::*;
use crate::{
    batch::{Packed, Packing},
    entry::EntryView,
};

const PACKED: usize = 2 << 10;

/// A store never unpacks, so any bytes will do.
fn packed(seed: u8) -> Command {
    let Command::Append(mut parts) = append("a", seed.into(), LARGE) else { unreachable!() };
    let batch = parts[0].batch.clone();
    let plain_bytes = batch.body.plain_len() as u32;
    parts[0].batch = batch
        .packed_as(Packed::new(Packing::Zstd, vec![seed; PACKED].into(), plain_bytes))
        .sent_as(Some(3000));
    Command::Append(parts)
}

#[test]
fn small_packed_batches_stay_in_their_segment_and_count_with_their_stored_size() {
    let mut node = Node::new();
    let mut group = node.group("g");
    let raise = RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() };
    node.run(&mut group, &[raise.into()]);
    node.run(&mut group, &(0..10).map(packed).collect::<Vec<_>>());
    assert_eq!(group.store.segment_bytes().unwrap()[&1], 10 * PACKED as u64);
    group.assert_whole();

    node.run(&mut group, &[trim("a", 7)]);
    assert_eq!(group.store.segment_bytes().unwrap()[&1], 3 * PACKED as u64);
    node.roll();
    group.reclaim_all();
    assert!(group.segments().is_empty(), "the rest is copied");
    group.assert_whole();
}

#[test]
fn an_entry_is_bulk_with_one_large_batch_or_enough_small_ones() {
    let is_bulk = |command: Command, times: usize| {
        let mut entry = EntryBuilder::new();
        (0..times).for_each(|_| entry.push(&command));
        EntryView::parse(&entry.finish(TimestampMs(1))).unwrap().is_bulk()
    };
    assert!(is_bulk(append("a", 0, LARGE), 1) && is_bulk(packed(0), 8));
    assert!(is_bulk(append("a", 0, 15 << 10), 2) && !is_bulk(append("a", 0, 15 << 10), 1));
    assert!(!is_bulk(append("a", 0, 500), 100) && !is_bulk(packed(0), 7));
}
