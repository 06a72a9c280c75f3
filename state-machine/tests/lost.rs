//! Giving lost records up. Every history is also applied in other batches, with the same result.

use quorate_state_machine::{
    command::*,
    entry::EntryView,
    keys::BatchKey,
    level::FormatLevel,
    lost::Placeholders,
    memory::Memory,
    outcome::{Accepted, Refused},
    read::{Fingerprint, Holding, Loss},
    table::{Limits, Policy},
    types::*,
    view::{View, Write, Writes},
};

use crate::{
    copies::{Group, append, name},
    mirrors::create_log,
    tables,
};

/// A log with four batches of two records.
fn filled(level: FormatLevel) -> Group {
    let mut group = Group::at(level);
    group.ok(create_log());
    for sequence in 0..4 {
        group.ok(append(None, Some(sequence)));
    }
    group
}

fn key(group: &Group, offset: u64) -> BatchKey {
    group.state.reader().unwrap().key_at(group.log().incarnation, Offset(offset)).unwrap().unwrap()
}

fn give_up(first: u64, key: BatchKey) -> GiveUpRecords {
    let placeholders = Placeholders { shown: key.incarnation, first_offset: Offset(first), key };
    GiveUpRecords { name: name(), placeholders, compact_before: None }
}

fn trim(before: u64) -> TrimLog {
    TrimLog { name: name(), before: Offset(before), incarnation: None }
}

/// Another replica, in which the batch with this key has a wrong bit.
fn damaged(group: &Group, key: BatchKey) -> Memory {
    let mut row = group.state.get(&key.key()).unwrap().unwrap().to_vec();
    *row.last_mut().unwrap() ^= 1;
    let mut state = group.state.clone();
    state.write(Writes(vec![Write::Put(key.key(), row.into())]));
    state
}

#[test]
fn only_the_lost_batch_changes_and_replicas_agree_whatever_their_damage() {
    let mut group = filled(FormatLevel::V0_10);
    let before = group.log();
    let key = key(&group, 2);
    let mut other = damaged(&group, key);
    group.ok(give_up(2, key));
    other.apply(&group.items[group.items.len() - 1..]).unwrap();
    assert!(other.rows().eq(group.state.rows()));
    assert_eq!(group.log(), before);

    let batches = other.reader().unwrap().batches(key.incarnation, Offset(0), Offset(8), 1000);
    let given_up: Vec<_> = batches.unwrap().iter().map(|batch| batch.is_given_up()).collect();
    assert_eq!(given_up, [false, true, false, false]);
    let Accepted::Appended(retry) = group.ok(append(None, Some(1))) else { panic!("an append") };
    assert!(retry[0].deduplicated && retry[0].first_offset == Offset(2));
}

#[test]
fn a_state_says_exactly_what_it_lacks() {
    let group = filled(FormatLevel::V0_10);
    let intact = |offset| Holding::Intact(key(&group, offset));
    let key = key(&group, 2);
    let other = damaged(&group, key);
    let lost = |begins_batch| Holding::Lost(Loss { key, has_key: true, begins_batch });
    for (offset, expected) in
        [(1, intact(1)), (2, lost(true)), (3, lost(false)), (4, intact(4)), (8, Holding::Absent)]
    {
        assert_eq!(other.reader().unwrap().holding(key.incarnation, Offset(offset)), Ok(expected));
    }
}

#[test]
fn a_damaged_batch_is_recognised_in_its_entry() {
    let group = filled(FormatLevel::V0_10);
    let key = key(&group, 2);
    let wanted = damaged(&group, key).reader().unwrap().fingerprint(&key).unwrap();
    let mut found = Vec::new();
    for payload in group.items.iter().flat_map(|item| &item.payload) {
        EntryView::parse(payload).unwrap().visit_batches(&mut |_, row| {
            found.extend((Fingerprint::of(row) == wanted).then(|| row.clone()));
        });
    }
    assert_eq!(found, [group.state.get(&key.key()).unwrap().unwrap()]);
}

/// Batches a millisecond apart. The one at offset 6 is sent twice.
fn spread_over_time() -> Group {
    let mut group = Group::at(FormatLevel::V0_10);
    group.agreed_ms = Some(crate::copies::NOW);
    group.pass(5);
    group.ok(create_log());
    for sequence in [0, 1, 2, 3, 3, 4, 5, 6] {
        group.pass(1);
        group.ok(append(None, Some(sequence)));
    }
    group
}

/// Whether the entries that `is_readable` accepts restore the batches at these offsets.
fn fills_gap(group: &Group, offsets: &[u64], is_readable: impl Fn(usize) -> bool) -> bool {
    let keys: Vec<_> = offsets.iter().map(|offset| key(group, *offset)).collect();
    let mut state = group.state.clone();
    state.write(Writes(keys.iter().map(|key| Write::Put(key.key(), vec![0; 9].into())).collect()));
    let last = keys.last().unwrap();
    let gap = state.reader().unwrap().gap_at(last.incarnation, last.last_offset);
    let mut gap = gap.unwrap().unwrap();
    for (number, item) in group.items.iter().enumerate() {
        match is_readable(number) {
            true => gap.add_entry(
                item.at.term,
                &EntryView::parse(item.payload.as_ref().unwrap()).unwrap(),
            ),
            false => gap.miss_entry(),
        }
    }
    let Some(rows) = gap.rows() else { return false };
    state.write(Writes(rows.into_iter().map(|row| Write::Put(row.key, row.value)).collect()));
    assert!(state.rows().eq(group.state.rows()), "{offsets:?}");
    true
}

#[test]
fn batches_without_headers_are_found_between_their_neighbours_unless_that_is_uncertain() {
    let group = spread_over_time();
    for offsets in [&[0][..], &[2], &[2, 4], &[0, 2, 4], &[10], &[12], &[10, 12]] {
        assert!(fills_gap(&group, offsets, |_| true), "{offsets:?}");
    }
    for next_to_the_repeat in [6, 8] {
        assert!(!fills_gap(&group, &[next_to_the_repeat], |_| true));
    }
    // The entries up to number 2 create the log, and number 3 has its first batch.
    for (unreadable, is_filled) in
        [(1, true), (2, false), (3, false), (4, false), (6, false), (7, true)]
    {
        assert_eq!(
            fills_gap(&group, &[2], |number| number != unreadable),
            is_filled,
            "{unreadable}"
        );
    }
}

#[test]
fn trims_pass_through_placeholders_for_several_batches() {
    let mut group = filled(FormatLevel::V0_10);
    let merged = BatchKey { last_offset: Offset(5), ..key(&group, 6) };
    for _repeated in 0..2 {
        group.ok(give_up(2, merged));
    }
    group.ok(trim(3));
    assert_eq!(key(&group, 3), merged);
    assert!(matches!(group.run(give_up(2, merged)), Err(Refused::NotGivenUp { .. })));
    group.ok(trim(6));
    assert_eq!(key(&group, 0).last_offset, Offset(7));
}

#[test]
fn a_lower_level_refuses_it() {
    let mut group = filled(FormatLevel::V0_9);
    let command = give_up(2, key(&group, 2));
    assert!(matches!(group.run(command), Err(Refused::Undecodable(_))));
}

/// A table, or a topic with this policy. Its second batch has the offsets 2 to 4.
fn table(policy: Option<Policy>) -> Group {
    let mut group = Group::at(FormatLevel::V0_10);
    group.ok(tables::create(Some(Limits::default())));
    if let Some(policy) = policy {
        group.ok(set_policy(policy));
    }
    group.ok(tables::write(&[("a", Some("1")), ("b", Some("1"))], &[]));
    group.ok(tables::write(&[("a", Some("2")), ("b", None), ("c", Some("2"))], &[]));
    group
}

fn set_policy(policy: Policy) -> SetCleanup {
    SetCleanup { name: name(), policy, retention: None, keep_deletions_ms: 1000, incarnation: None }
}

#[test]
fn a_batch_is_made_again_from_rows_only_if_they_have_all_its_records() {
    for policy in [None, Some(Policy::Compact)] {
        let mut group = table(policy);
        let key = key(&group, 2);
        let stored = group.state.get(&key.key()).unwrap();
        let from_rows = |group: &Group| {
            let state = damaged(group, key);
            let reader = state.reader().unwrap();
            let print = reader.fingerprint(&key).unwrap().unwrap();
            reader.batch_from_rows(&key, &print).unwrap().map(|row| row.value)
        };
        assert_eq!(from_rows(&group), stored);
        // Only a topic keeps replaced rows.
        group.ok(tables::write(&[("a", Some("3"))], &[]));
        assert_eq!(from_rows(&group), policy.and(stored));
    }
}

fn compacting(group: &Group, first: u64, before: u64) -> GiveUpRecords {
    GiveUpRecords { compact_before: Some(Offset(before)), ..give_up(first, key(group, first)) }
}

#[test]
fn a_table_keeps_all_rows_and_shows_no_placeholder() {
    let deleting = Policy::CompactAndDelete { max_age_ms: None, max_bytes: None };
    for policy in [None, Some(Policy::Compact), Some(deleting)] {
        let mut group = table(policy);
        group.ok(tables::write(&[("d", Some("3"))], &[]));
        for command in
            [give_up(2, key(&group, 2)), compacting(&group, 2, 4), compacting(&group, 2, 7)]
        {
            assert!(matches!(group.run(command), Err(Refused::NotGivenUp { .. })));
        }
        let mut other = damaged(&group, key(&group, 2));
        group.ok(compacting(&group, 2, 5));
        other.apply(&group.items[group.items.len() - 1..]).unwrap();
        assert!(other.rows().eq(group.state.rows()));

        let log = group.log();
        assert_eq!(log.start_offset, Offset(5));
        let all = (Offset(0), log.next_offset);
        let rows = other.reader().unwrap().rows_by_offset(&log, all, (10, 1000)).unwrap();
        assert_eq!(Vec::from_iter(rows.iter().map(|row| row.offset.0)), [2, 3, 4, 5]);
    }
}

#[test]
fn intact_records_without_rows_are_not_compacted() {
    let mut group = filled(FormatLevel::V0_10);
    let command = compacting(&group, 2, 4);
    assert!(matches!(group.run(command.clone()), Err(Refused::NotGivenUp { .. })));
    for policy in [Policy::Delete, Policy::Compact] {
        group.ok(set_policy(policy));
        assert!(matches!(group.run(command.clone()), Err(Refused::NotGivenUp { .. })));
    }
}
