//! Expiry and deletion by prefix. Every history is also applied in two batches, with the same result.

use std::collections::BTreeMap;

use proptest::{collection::vec, option, prelude::*, sample::select};
use prost::Message;
use quorate_state_machine::{
    clock::Stamp,
    command::*,
    edit::Edit,
    keys,
    level::FormatLevel,
    limits::REMOVAL_KEYS,
    mirror::Role,
    outcome::{Accepted, Refused, RemovedRows},
    table::{ANY_ROW, Lifetimes, Limits, Row, Rows},
    types::*,
};

use crate::{
    copies::{Group, NOW, name},
    mirrors::{self, Runner},
    prost_agreement::{Record, RecordBatch},
    tables::{create, restore, rows, summary, trim, write},
};

fn limits(default_ttl_ms: Option<u64>) -> Limits {
    Limits { default_ttl_ms, ..Limits::default() }
}

fn group() -> Group {
    let mut group = Group::at(FormatLevel::V0_9);
    group.pass(0);
    group
}

fn table(default_ttl_ms: Option<u64>) -> Group {
    let mut group = group();
    group.ok(create(Some(limits(default_ttl_ms))));
    group
}

fn record(key: &str, ttl_ms: Option<u64>) -> Record {
    Record { key: Some(key.into()), ttl_ms, ..Record::default() }
}

fn batch(records: Vec<Record>) -> Batch {
    Batch::validate(RecordBatch { records }.encode_to_vec().into(), None).unwrap()
}

fn put(records: Vec<Record>) -> Append {
    let part = crate::copies::append(None, None).parts.remove(0);
    Append::one(AppendPart { batch: batch(records), ..part })
}

fn delete(prefix: &'static str) -> DeleteRows {
    DeleteRows {
        name: name(),
        prefix: prefix.into(),
        from_key: "".into(),
        before: None,
        incarnation: None,
        writer_epoch: None,
    }
}

fn removed(accepted: Accepted) -> RemovedRows {
    DeleteRows::answer(accepted).expect("it is a removal")
}

fn is_due(group: &Group, wall: u64) -> bool {
    let stamp = Stamp { time: TimestampMs(wall), tenure: None, trust: None };
    !group.state.reader().unwrap().expiries(stamp.time, stamp, 10).unwrap().ready.is_empty()
}

/// Does what a leader does, and returns the number of rows that each step has deleted.
fn expire(group: &mut Group, wall: u64) -> Vec<u64> {
    let mut steps = Vec::new();
    let mut has_more = is_due(group, wall);
    while has_more {
        let step = removed(group.run_at(ExpireRows { name: name() }, wall).unwrap());
        steps.push(step.deletions.records());
        has_more = step.has_more;
    }
    steps
}

#[derive(Clone, Debug)]
enum Step {
    Put(Vec<(&'static str, Option<u64>)>),
    Delete(&'static str),
    DeletePrefix(&'static str),
    SetDefault(Option<u64>),
    Expire,
    Trim,
    Recreate,
    Wait(u64),
}

fn a_step() -> impl Strategy<Value = Step> {
    let key = || select(&["", "a", "ab", "b", "c"][..]);
    let ttl = || option::of(select(&[0, 1, 10, 20, 40, u64::MAX][..]));
    prop_oneof![
        8 => vec((key(), ttl()), 1..4).prop_map(Step::Put),
        1 => key().prop_map(Step::Delete),
        1 => key().prop_map(Step::DeletePrefix),
        3 => ttl().prop_map(Step::SetDefault),
        6 => Just(Step::Expire),
        1 => Just(Step::Trim),
        1 => Just(Step::Recreate),
        6 => select(&[1, 9, 10, 20][..]).prop_map(Step::Wait),
    ]
}

/// A row of the model.
struct Written {
    at: u64,
    ttl_ms: Option<u64>,
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn exactly_the_expired_or_selected_rows_get_a_deletion(
        steps in vec(a_step(), 0..30),
        upgrade_at in 0..20_usize,
    ) {
        let mut default = 20;
        let mut group = table(Some(default));
        let mut model = BTreeMap::new();
        let mut now = NOW;
        for (number, step) in steps.into_iter().enumerate() {
            if number == upgrade_at {
                let upgrade = RaiseLevel { level: FormatLevel::V0_10, version: "0.10.0".to_owned() };
                group.run_at(upgrade, now).unwrap();
            }
            let keys_and_end = model.len() as u64 + group.log().next_offset.0;
            let removes = matches!(step, Step::Expire | Step::DeletePrefix(_));
            match step {
                Step::Put(puts) => {
                    let records = puts.iter().map(|(key, ttl_ms)| record(key, *ttl_ms));
                    group.run_at(put(records.collect()), now).unwrap();
                    for (key, ttl_ms) in puts {
                        model.insert(key, Written { at: now, ttl_ms });
                    }
                }
                Step::Delete(key) => {
                    group.run_at(write(&[(key, None)], &[]), now).unwrap();
                    model.remove(key);
                }
                Step::DeletePrefix(prefix) => {
                    group.run_at(delete(prefix), now).unwrap();
                    model.retain(|key, _| !key.starts_with(prefix));
                }
                Step::SetDefault(ms) => {
                    let set = SetTableLimits { name: name(), limits: limits(ms), incarnation: None };
                    group.run_at(set, now).unwrap();
                    default = ms.unwrap_or(default);
                }
                Step::Expire => {
                    expire(&mut group, now);
                    prop_assert!(!is_due(&group, now));
                    model.retain(|_, row| match row.ttl_ms.unwrap_or(default) {
                        0 => true,
                        ttl_ms => now - row.at < ttl_ms,
                    });
                }
                Step::Trim => drop(group.run_at(trim(group.log().next_offset.0), now).unwrap()),
                Step::Recreate => {
                    group.run_at(DeleteLog { name: name(), incarnation: None }, now).unwrap();
                    prop_assert!(group.state.rows().all(|(key, _)| key[0] < keys::ROW));
                    group.run_at(create(Some(limits(None))), now).unwrap();
                    default = 0;
                    model.clear();
                }
                Step::Wait(ms) => {
                    group.pass(ms);
                    now += ms;
                }
            }
            let live = rows(&group).into_iter().filter(|row| !row.deleted);
            let mut found: Vec<_> = live.map(|row| row.key).collect();
            found.sort();
            prop_assert_eq!(found, model.keys().copied().collect::<Vec<_>>());
            let log = group.log();
            prop_assert!(!removes || model.len() as u64 + log.next_offset.0 == keys_and_end);
            let own = || model.values().filter_map(|row| row.ttl_ms);
            prop_assert_eq!(log.table.unwrap().expiry.keys_with_ttl, own().count() as u64);
            let listed = group.state.rows().filter(|(key, _)| key[0] == keys::ROW_BY_DEADLINE);
            prop_assert_eq!(listed.count(), own().filter(|ms| *ms > 0).count());
        }
    }
}

#[test]
fn many_rows_expire_in_bounded_steps() {
    for (ttl_ms, key_bytes, count, steps) in
        [(None, 4, 1500, [1000, 500]), (Some(5), 4, 1500, [1000, 500]), (None, 4096, 40, [32, 8])]
    {
        let mut group = table(Some(10));
        group.ok(put((0..count).map(|n| record(&format!("{n:key_bytes$}"), ttl_ms)).collect()));
        group.pass(10);
        assert_eq!(expire(&mut group, NOW + 10), steps);
    }
}

#[test]
fn a_wall_clock_that_is_ahead_shortens_no_life() {
    let far = NOW + 1_000_000_000;
    let mut group = table(Some(10_000));
    group.ok(put(vec![
        record("own", Some(10_000)),
        record("renewed", Some(10_000)),
        record("default", None),
    ]));
    group.pass(9900);
    assert_eq!(expire(&mut group, far), [0]);
    group.run_at(put(vec![record("renewed", Some(10_000))]), far).unwrap();
    group.pass(200);
    expire(&mut group, far);
    assert_eq!(summary(&group), "renewed@3 -own@4 -default@5");
}

const HOUR: u64 = 3_600_000;

/// A table in a group whose nodes agree on the time. Its rows have the offsets 0 to 3.
fn sessions(level: FormatLevel) -> Group {
    let mut group = Group::at(level);
    group.agreed_ms = Some(NOW);
    group.pass(0);
    group.ok(create(Some(limits(Some(HOUR)))));
    group.ok(put(vec![
        record("default", None),
        record("long", Some(100 * HOUR)),
        record("never", Some(0)),
        record("own", Some(2 * HOUR)),
    ]));
    group
}

fn be_down_for(group: &mut Group, ms: u64) {
    group.agreed_ms = group.agreed_ms.map(|agreed| agreed + ms);
    group.elect();
    group.ok(MarkDigest);
}

/// The keys that a scan shows at the group's clock. Both directions and all conditions must agree.
fn visible(group: &mut Group) -> Vec<String> {
    let reader = group.state.reader().unwrap();
    let log = group.log();
    let lifetimes =
        Lifetimes::at(reader.clock().unwrap(), log.table.as_ref().unwrap(), reader.level());
    let shown = reader.rows(&log, (&[], None), (10, 1000), lifetimes).unwrap().rows;
    let reversed = reader.rows_in_reverse(&log, (&[], None), (10, 1000), lifetimes).unwrap().rows;
    assert!(shown.iter().eq(reversed.iter().rev()));
    drop(reader);
    for stored in rows(group).into_iter().filter(|row| !row.deleted) {
        let key = std::str::from_utf8(&stored.key).unwrap();
        let exists = shown.contains(&stored);
        for (expected, holds) in
            [(None, !exists), (Some(ANY_ROW.0), exists), (Some(stored.offset.0), exists)]
        {
            let result = group.run(write(&[("unused", None)], &[(key, expected)]));
            match holds {
                true => assert!(result.is_ok(), "{key} {expected:?}: {result:?}"),
                false => assert!(
                    matches!(result, Err(Refused::KeyMismatch { actual, .. }) if actual.is_some() == exists),
                    "{key} {expected:?}: {result:?}"
                ),
            }
        }
    }
    shown.iter().map(|row| String::from_utf8(row.key.to_vec()).unwrap()).collect()
}

#[test]
fn a_row_is_absent_from_the_millisecond_of_its_expiry_and_can_be_written_again() {
    let mut group = sessions(FormatLevel::V0_11);
    group.pass(HOUR - 1);
    group.ok(MarkDigest);
    assert_eq!(visible(&mut group), ["default", "long", "never", "own"]);
    group.pass(1);
    group.ok(MarkDigest);
    assert_eq!(visible(&mut group), ["long", "never", "own"]);

    group.ok(write(&[("default", Some("again"))], &[("default", None)]));
    assert_eq!(expire(&mut group, NOW + HOUR).iter().sum::<u64>(), 0);
    assert_eq!(visible(&mut group), ["default", "long", "never", "own"]);
    assert_eq!(group.log().table.unwrap().keys, 4);
}

#[test]
fn an_outage_hides_expired_rows_from_level_16_on_and_deletes_none() {
    for (level, expected) in [
        (FormatLevel::V0_10, &["default", "long", "never", "own"][..]),
        (FormatLevel::V0_11, &["long", "never"]),
    ] {
        let mut group = sessions(level);
        be_down_for(&mut group, 60 * HOUR);
        assert_eq!(expire(&mut group, NOW + 60 * HOUR), [0]);
        assert_eq!(visible(&mut group), expected, "level {level}");
        assert_eq!(group.log().table.unwrap().keys, 4);
    }
}

#[test]
fn expired_rows_are_absent_while_their_deletion_is_off() {
    let mut group = sessions(FormatLevel::V0_11);
    group.ok(SetExpiry { name: name(), on: false, incarnation: None });
    group.pass(3 * HOUR);
    group.ok(ExpireRows { name: name() });
    assert_eq!(visible(&mut group), ["long", "never"]);
    assert_eq!(group.log().table.unwrap().keys, 4);
}

fn change_ttl(default_ttl_ms: Edit) -> ChangeTableLimits {
    ChangeTableLimits {
        name: name(),
        max_bytes: Edit::Keep,
        keep_deletions_ms: Edit::Keep,
        default_ttl_ms,
        is_whole: false,
        incarnation: None,
        revive: false,
    }
}

#[test]
fn a_longer_default_deletes_the_rows_that_have_expired_and_extends_the_others() {
    for longer in [Edit::Set(50 * HOUR), Edit::Unset] {
        let mut group = sessions(FormatLevel::V0_11);
        group.pass(HOUR / 2);
        group.ok(put(vec![record("young", None)]));
        group.pass(HOUR / 2);
        group.ok(change_ttl(longer));
        assert_eq!(summary(&group), "long@1 never@2 own@3 young@4 -default@5");
        group.pass(2 * HOUR);
        group.ok(MarkDigest);
        assert_eq!(visible(&mut group), ["long", "never", "young"]);
    }
}

#[test]
fn a_longer_default_is_refused_while_it_would_bring_back_rows_that_it_cannot_delete() {
    let revives = Err(Refused::RevivesRows(name()));
    let mut crowded = sessions(FormatLevel::V0_11);
    crowded.ok(put((0..REMOVAL_KEYS).map(|key| record(&key.to_string(), None)).collect()));
    crowded.pass(HOUR);
    assert_eq!(crowded.run(change_ttl(Edit::Unset)), revives);
    expire(&mut crowded, NOW + HOUR);
    crowded.ok(change_ttl(Edit::Unset));

    let mut group = sessions(FormatLevel::V0_11);
    be_down_for(&mut group, 60 * HOUR);
    assert_eq!(group.run(change_ttl(Edit::Set(70 * HOUR))), revives);
    group.ok(change_ttl(Edit::Set(HOUR - 1)));
    assert_eq!(visible(&mut group), ["long", "never"]);
    // So an operator saves the rows that a wrong clock hides.
    group.ok(ChangeTableLimits { revive: true, ..change_ttl(Edit::Set(70 * HOUR)) });
    assert_eq!(visible(&mut group), ["default", "long", "never"]);
}

#[test]
fn with_expiry_off_a_longer_default_neither_deletes_nor_revives_rows() {
    let mut group = sessions(FormatLevel::V0_11);
    group.ok(SetExpiry { name: name(), on: false, incarnation: None });
    group.ok(change_ttl(Edit::Set(HOUR + 1)));
    group.pass(HOUR + 1);
    assert_eq!(group.run(change_ttl(Edit::Unset)), Err(Refused::RevivesRows(name())));
    assert_eq!(group.log().table.unwrap().keys, 4);
}

#[test]
fn a_scan_knows_whether_a_row_can_have_expired_since_the_last_entry() {
    let may_expire_by = |group: &Group, until| {
        group.state.reader().unwrap().may_expire_by(&group.log(), TimestampMs(until)).unwrap()
    };
    let mut group = sessions(FormatLevel::V0_11);
    assert!(!may_expire_by(&group, NOW + HOUR - 1));
    assert!(may_expire_by(&group, NOW + HOUR));

    // The outage postpones the deletion, but not the time from which the row is absent.
    be_down_for(&mut group, HOUR / 2);
    group.ok(SetTableLimits { name: name(), limits: limits(Some(HOUR + 1)), incarnation: None });
    assert_eq!(expire(&mut group, NOW + HOUR / 2), [0]);
    assert!(!is_due(&group, NOW + HOUR + 1));
    assert!(may_expire_by(&group, NOW + HOUR + 1));

    group.ok(SetTableLimits { name: name(), limits: limits(Some(0)), incarnation: None });
    assert!(!may_expire_by(&group, NOW + 2 * HOUR - 1));
    assert!(may_expire_by(&group, NOW + 2 * HOUR));
}

#[test]
fn a_waiting_record_of_a_schedule_is_never_hidden() {
    let mut table = sessions(FormatLevel::V0_11).log().table.unwrap();
    let encoded = record("id", Some(1)).encode_to_vec().into();
    let overdue = Row::new(Offset(0), TimestampMs(NOW), encoded).unwrap();
    for is_schedule in [false, true] {
        table.limits.schedule = is_schedule;
        let lifetimes = Lifetimes::at(TimestampMs(NOW + HOUR), &table, FormatLevel::V0_11);
        assert_eq!(lifetimes.hides(&overdue), !is_schedule);
    }
}

#[test]
fn a_time_to_live_needs_a_table_and_the_level() {
    let mut plain = group();
    plain.ok(create(None));
    let expiring = || put(vec![record("k", Some(1))]);
    assert_eq!(plain.run(expiring()), Err(Refused::TtlWithoutTable(name())));

    let mut old = Group::at(FormatLevel::V0_8);
    assert!(matches!(old.run(create(Some(limits(Some(1))))), Err(Refused::Undecodable(_))));
    old.ok(create(Some(limits(None))));
    assert!(matches!(old.run(expiring()), Err(Refused::Undecodable(_))));
}

#[test]
fn a_mirror_expires_nothing_until_it_is_promoted() {
    let mut group = group();
    group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let row = |offset, record: Record| {
        Row::new(Offset(offset), TimestampMs(NOW), record.encode_to_vec().into()).unwrap()
    };
    let rows = vec![row(1, record("a", Some(10))), row(2, record("b", None))];
    let later = batch(vec![record("c", Some(30)), record("d", Some(0))]);
    let source = SourceLog { start: Offset(5), table: Some(limits(Some(20))), ..mirrors::source() };
    let update = Runner::start(&mut group).next(LogUpdate {
        rows: Rows { reset: true, rows, complete: true },
        batches: vec![CopiedBatch::new(Offset(5), TimestampMs(NOW), None, None, None, &later)],
        ..mirrors::update(source, &[])
    });
    group.ok(update);
    group.pass(25);
    assert!(!is_due(&group, NOW + 25));
    let forced = group.run_at(ExpireRows { name: name() }, NOW + 25);
    assert!(matches!(forced, Err(Refused::Mirrored { .. })), "{forced:?}");

    group.ok(mirrors::change(LinkChange::Promote { term: 2 }));
    assert_eq!(expire(&mut group, NOW + 25), [2]);
    group.pass(5);
    expire(&mut group, NOW + 30);
    assert_eq!(summary(&group), "d@6 -a@7 -b@8 -c@9");
}

#[test]
fn restored_rows_keep_their_deadlines_and_expire_once_the_restore_is_finished() {
    let mut group = group();
    let mut whole = restore(name(), true);
    whole.logs[0].begin.as_mut().unwrap().table = Some(limits(Some(20)));
    let mut unfinished = whole.clone();
    unfinished.logs[0].finish = None;
    group.ok(unfinished);
    assert!(!is_due(&group, NOW));
    group.ok(whole);
    expire(&mut group, NOW);
    assert_eq!(summary(&group), "-a@3 b@5 -c@6");
}

#[test]
fn a_deletion_by_prefix_takes_steps_spares_later_writes_and_obeys_a_fence() {
    let mut group = table(None);
    group.ok(put((0..REMOVAL_KEYS + 5).map(|n| record(&format!("a{n}"), None)).collect()));
    let mut command = DeleteRows { before: Some(group.log().next_offset), ..delete("a") };
    let first = removed(group.ok(command.clone()));
    assert_eq!(first.deletions.records(), REMOVAL_KEYS as u64);
    group.ok(put(vec![record("a0", None)]));
    assert_eq!(removed(group.ok(command.clone())).deletions.records(), 0);

    group.ok(Fence { name: name(), min_epoch: None, incarnation: None });
    command.from_key = first.next_key.unwrap();
    assert!(matches!(group.run(command.clone()), Err(Refused::Fenced { .. })));
    command.writer_epoch = group.log().writer_epoch;
    let last = removed(group.ok(command));
    assert_eq!((last.deletions.records(), last.next_key), (5, None));
    assert_eq!(group.log().table.unwrap().keys, 1);
}
