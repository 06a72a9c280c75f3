//! Tables. Every history is also applied in two batches, with the same result.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, Rule},
    batch::{RecordRef, encode},
    command::*,
    copy::INCARNATIONS,
    keys,
    level::FormatLevel,
    mirror::Role,
    outcome::{Accepted, Refused},
    read::RowCheck,
    retention::{OnFull, Retention},
    table::{KeyCondition, Lifetimes, Limits, Row, Rows},
    types::*,
    view::{ViewError, Write, Writes},
};

use crate::{
    copies::{Group, NOW, entry, name},
    mirrors::{self, Runner},
};

/// A key, and its value; `None` deletes it.
pub(super) type Change<'a> = (&'a str, Option<&'a str>);

fn batch(changes: &[Change<'_>]) -> Batch {
    let records = changes.iter().map(|(key, value)| RecordRef {
        key: Some(key.as_bytes()),
        value: value.unwrap_or_default().as_bytes(),
        deleted: value.is_none(),
        ..RecordRef::default()
    });
    Batch::validate(encode(records), None).unwrap()
}

pub(super) fn write(changes: &[Change<'_>], conditions: &[(&str, Option<u64>)]) -> Append {
    let keys = conditions.iter().map(|(key, offset)| KeyCondition {
        key: Bytes::copy_from_slice(key.as_bytes()),
        offset: offset.map(Offset),
    });
    Append::one(AppendPart {
        log: name(),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        counting: None,
        keys: Some(keys.collect()),
        batch: batch(changes),
        sole_partition: false,
    })
}

pub(super) fn create(table: Option<Limits>) -> CreateLog {
    CreateLog {
        name: name(),
        if_absent: true,
        read_level: None,
        retention: None,
        table,
        attributes: None,
        inherited: Inherited::NOTHING,
    }
}

fn group() -> Group {
    let mut group = Group::new();
    group.ok(RaiseLevel { level: FormatLevel::V0_8, version: "0.8.0".to_owned() });
    group
}

fn table(limits: Limits) -> Group {
    let mut group = group();
    group.ok(create(Some(limits)));
    group
}

pub(super) fn trim(before: u64) -> TrimLog {
    TrimLog { name: name(), before: Offset(before), incarnation: None }
}

fn check(group: &Group) -> Result<(), ViewError> {
    let (reader, log, mut check) = (group.state.reader()?, group.log(), RowCheck::default());
    while reader.check_rows(&log, &mut check)? {}
    Ok(())
}

/// All rows by offset, deletions included. Every way of reading them must agree.
pub(super) fn rows(group: &Group) -> Vec<Row> {
    let (reader, log) = (group.state.reader().unwrap(), group.log());
    let (mut by_key, mut next) = (Vec::new(), Some(Vec::new()));
    while let Some(from) = next {
        let page = reader.rows(&log, (&from, None), (2, 1000), Lifetimes::default()).unwrap();
        by_key.extend(page.rows);
        next = page.next;
    }
    assert!(by_key.is_sorted_by(|a, b| a.key < b.key));
    by_key.sort_by_key(|row| row.offset);
    let all = reader.rows_by_offset(&log, (Offset(0), log.next_offset), (1000, 1 << 20)).unwrap();
    assert!(all.iter().all(|row| reader.row(&log, &row.key).unwrap().as_ref() == Some(row)));
    let live = || all.iter().filter(|row| !row.deleted);
    assert_eq!(live().cloned().collect::<Vec<_>>(), by_key);
    let (table, bytes) = (log.table.unwrap(), live().map(|row| row.record.len() as u64).sum());
    assert_eq!((table.keys, table.bytes), (live().count() as u64, bytes));
    check(group).unwrap();
    all
}

/// Such as `a@3 -b@4`.
pub(super) fn summary(group: &Group) -> String {
    let show = |row: Row| {
        let sign = if row.deleted { "-" } else { "" };
        format!("{sign}{}@{}", String::from_utf8_lossy(&row.key), row.offset)
    };
    rows(group).into_iter().map(show).collect::<Vec<_>>().join(" ")
}

#[derive(Clone, Debug)]
enum Step {
    Write(Vec<Change<'static>>, Vec<(&'static str, Option<u64>)>),
    Trim,
    Recreate,
    Wait(u64),
}

fn a_step() -> impl Strategy<Value = Step> {
    let key = || prop::sample::select(&["", "a", "ab", "b", "c"][..]);
    let change = (key(), option::weighted(0.7, prop::sample::select(&["", "1", "22"][..])));
    let conditions = vec((key(), option::of(0..6_u64)), 0..2);
    prop_oneof![
        12 => (vec(change, 1..4), conditions).prop_map(|(changes, conditions)| Step::Write(changes, conditions)),
        2 => Just(Step::Trim),
        1 => Just(Step::Recreate),
        3 => (0..30_u64).prop_map(Step::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn a_table_is_the_fold_of_its_log(steps in vec(a_step(), 0..25)) {
        let limits = Limits { keep_deletions_ms: 20, ..Limits::default() };
        let mut group = table(limits);
        // For each key: its offset, its record, and the time of a deletion.
        let mut model: BTreeMap<&str, (u64, Bytes, Option<u64>)> = BTreeMap::new();
        let mut elapsed = 0;
        group.pass(0);
        for step in steps {
            match step {
                Step::Write(changes, conditions) => {
                    let live = |key| model.get(key).filter(|row| row.2.is_none()).map(|row| row.0);
                    let holds = conditions.iter().all(|(key, offset)| live(key) == *offset);
                    let next = group.log().next_offset.0;
                    let done = group.run_at(write(&changes, &conditions), NOW + elapsed);
                    prop_assert_eq!(done.is_ok(), holds, "{:?}", done);
                    for (change, offset) in changes.iter().zip(next..).filter(|_| holds) {
                        let (record, deleted) = (batch(&[*change]).body.as_plain().unwrap().slice(2..), change.1.is_none());
                        model.insert(change.0, (offset, record, deleted.then_some(elapsed)));
                    }
                    model.retain(|_, row| !holds || row.2.is_none_or(|at| elapsed < at + 20));
                }
                Step::Trim => drop(group.run_at(trim(group.log().next_offset.0), NOW + elapsed).unwrap()),
                Step::Recreate => {
                    group.run_at(DeleteLog { name: name(), incarnation: None }, NOW + elapsed).unwrap();
                    let left = group.state.rows().filter(|(key, _)| key[0] >= keys::ROW);
                    prop_assert_eq!(left.count(), 0);
                    group.run_at(create(Some(limits)), NOW + elapsed).unwrap();
                    model.clear();
                }
                Step::Wait(ms) => {
                    group.pass(ms);
                    elapsed += ms;
                }
            }
            let mut expected: Vec<_> = model.values().map(|row| (row.0, row.1.clone())).collect();
            expected.sort();
            let found: Vec<_> = rows(&group).into_iter().map(|row| (row.offset.0, row.record)).collect();
            prop_assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_damaged_command_is_an_outcome(which in 0..4_usize, at: prop::sample::Index, flip in 1..=255_u8) {
        let mut group = table(Limits::default());
        let limits = SetTableLimits { name: name(), limits: Limits::default(), incarnation: None };
        let commands: [Command; 4] = [
            write(&[("a", Some("1")), ("b", None)], &[("a", None)]).into(),
            create(Some(Limits::default())).into(),
            limits.into(),
            restore(LogName::new("b").unwrap(), true).into(),
        ];
        let mut bytes = entry(&commands[which]).to_vec();
        // The entry's frame and the command's kind stay.
        let content = &mut bytes[16..];
        content[at.index(content.len())] ^= flip;
        let _outcome = group.run_bytes(bytes.into());
        rows(&group);
    }
}

#[test]
fn a_failed_condition_changes_no_log_and_a_retry_gets_its_first_answer() {
    let mut group = table(Limits::default());
    let other = LogName::new("b").unwrap();
    group.ok(CreateLog { name: other.clone(), ..create(Some(Limits::default())) });
    let mut first = write(&[("k", Some("1"))], &[("k", None)]);
    first.parts[0].producer = Some((ProducerId([1; 16]), Sequence(0)));
    group.ok(first.clone());
    let Accepted::Appended(again) = group.ok(first) else { panic!("an append") };
    assert!(again[0].deduplicated);

    let mut both = write(&[("k", Some("2"))], &[("k", Some(0))]);
    both.parts.push(AppendPart { log: other.clone(), ..both.parts[0].clone() });
    let mismatch = Refused::KeyMismatch {
        log: other,
        key: "k".into(),
        expected: Some(Offset(0)),
        actual: None,
    };
    assert_eq!(group.run(both), Err(mismatch));
    assert_eq!((summary(&group).as_str(), group.log().next_offset.0), ("k@0", 1));
}

#[test]
fn only_a_table_takes_conditions_and_only_records_with_keys() {
    let mut group = group();
    group.ok(create(None));
    assert_eq!(group.run(write(&[("k", None)], &[])), Err(Refused::NoTable(name())));
    assert!(matches!(group.run(create(Some(Limits::default()))), Err(Refused::LogExists(_))));

    let mut group = table(Limits::default());
    let keyless = group.run(crate::copies::append(None, None));
    assert_eq!(keyless, Err(Refused::BadKey { log: name(), record: 0, key_bytes: None }));
    let long = "k".repeat(4097);
    let refused = group.run(write(&[(&long[1..], None), (&long, None)], &[]));
    assert_eq!(refused, Err(Refused::BadKey { log: name(), record: 1, key_bytes: Some(4097) }));
}

#[test]
fn a_full_table_takes_whatever_does_not_make_it_grow() {
    let mut group = table(Limits { max_bytes: Some(12), ..Limits::default() });
    group.ok(write(&[("a", Some("1")), ("b", Some("1"))], &[]));
    for change in [("c", Some("1")), ("a", Some("22"))] {
        assert!(matches!(
            group.run(write(&[change], &[])),
            Err(Refused::TableFull { max: 12, .. })
        ));
    }
    let limits = Limits { max_bytes: Some(1), ..Limits::default() };
    group.ok(SetTableLimits { name: name(), limits, incarnation: None });
    group.ok(write(&[("a", Some("2")), ("b", None), ("c", Some("1"))], &[]));
    assert_eq!(summary(&group), "a@2 -b@3 c@4");
}

#[test]
fn an_idle_table_is_deleted_only_without_rows() {
    let mut group = table(Limits::default());
    let retention = Some(Retention { delete_idle_ms: Some(10), ..Retention::default() });
    group.ok(SetRetention { name: name(), retention, incarnation: None });
    group.pass(0);
    for (value, later, stays) in [(Some("1"), 100, true), (None, 200, false)] {
        group.ok(write(&[("k", value)], &[]));
        group.ok(trim(group.log().next_offset.0));
        group.pass(100);
        let retain = Retain { name: name(), incarnation: group.log().incarnation };
        group.run_at(retain, NOW + later).unwrap();
        assert_eq!(group.state.reader().unwrap().log(&name()).unwrap().is_some(), stays);
    }
}

#[test]
fn rows_count_against_the_quota_and_conditions_need_read() {
    let mut group = group();
    let who = |name| PrincipalName::new(name).unwrap();
    let principal = |name, actions: &[Action], stored_bytes| {
        let rules = vec![Rule { actions: actions.iter().copied().collect(), logs: Logs::All }];
        let quotas = Quotas { stored_bytes, ..Quotas::default() };
        (who(name), Some(Principal { rules, quotas, ..Principal::default() }))
    };
    let changes = vec![
        principal("root", &[Action::Admin], None),
        principal("app", &[Action::Create, Action::Append, Action::Trim], Some(100)),
    ];
    let (expected, node_secret, revision, audit) = (AccessRevision(0), [1; 32], None, None);
    group.ok(AccessChange { expected, revision, enforced: true, node_secret, audit, changes });
    let app = |command: Command| Command::As { principal: who("app"), command: Box::new(command) };
    group.ok(app(create(Some(Limits::default())).into()));
    let denied = group.run(app(write(&[("k", None)], &[("k", None)]).into()));
    assert!(matches!(denied, Err(Refused::NotAllowed { action: Action::Read, .. })), "{denied:?}");

    let value = "v".repeat(40);
    group.ok(app(write(&[("a", Some(&value))], &[]).into()));
    group.ok(app(trim(1).into()));
    let more = || app(write(&[("b", Some(&value))], &[]).into());
    assert!(matches!(group.run(more()), Err(Refused::NoRoom { stored_bytes: 45, .. })));
    group.ok(app(write(&[("a", None)], &[]).into()));
    group.ok(more());

    // At the quota, a row that is smaller than its deletion.
    group.ok(app(trim(3).into()));
    group.ok(app(write(&[("c", Some(&"v".repeat(17))), ("e", Some(""))], &[]).into()));
    group.ok(app(write(&[("e", None)], &[]).into()));
    let again = group.run(app(write(&[("e", None)], &[]).into()));
    assert!(matches!(again, Err(Refused::NoRoom { .. })), "{again:?}");
}

#[test]
fn a_changed_or_missing_row_is_found() {
    let mut group = table(Limits::default());
    group.ok(write(&[("a", Some("1")), ("b", Some("2"))], &[]));
    let of = group.log().incarnation;
    for key in [keys::row(of, b"a"), keys::row_by_offset(of, Offset(1))] {
        let stored = group.state.rows().find(|(at, _)| **at == *key).unwrap().1.clone();
        let mut changed = stored.to_vec();
        *changed.iter_mut().rfind(|byte| b"1b".contains(byte)).unwrap() = b'9';
        for damage in [Write::Put(key.clone(), changed.into()), Write::Delete(key.clone())] {
            group.state.write(Writes(vec![damage]));
            assert!(matches!(check(&group), Err(ViewError::Corrupt { .. })));
        }
        group.state.write(Writes(vec![Write::Put(key, stored)]));
        check(&group).unwrap();
    }
}

#[test]
fn the_space_of_a_deleted_table_comes_back_also_after_a_restart() {
    use quorate_state_machine::rocks::{Store, StoreOptions};

    use crate::stream::{delete, entry};

    for (value_bytes, restart) in [(500, false), (500, true), (50_000, false), (50_000, true)] {
        let dir = tempfile::tempdir().unwrap();
        let open = || Store::open(dir.path(), &StoreOptions::default()).unwrap();
        let mut store = open();
        let raise = RaiseLevel { level: FormatLevel::V0_8, version: "0.8.0".to_owned() };
        store.apply(&[entry(1, 1, &[raise.into()])]).unwrap();
        store.apply(&[entry(2, 2, &[create(Some(Limits::default())).into()])]).unwrap();
        let value = "v".repeat(value_bytes);
        for index in 3..50 {
            let keys: Vec<_> = (0..100_000 / value_bytes).map(|n| format!("{index}-{n}")).collect();
            let changes: Vec<_> = keys.iter().map(|key| (&**key, Some(&*value))).collect();
            store.apply(&[entry(index, index, &[write(&changes, &[]).into()])]).unwrap();
        }
        store.flush().unwrap();
        while store.reclaim_all(u64::MAX, false).unwrap() {}
        let full = store.approximate_disk_bytes();
        store.apply(&[entry(50, 50, &[delete("a")])]).unwrap();
        store.flush().unwrap();
        if restart {
            drop(store);
            store = open();
        }
        while store.reclaim_all(u64::MAX, false).unwrap() {}
        let left = store.approximate_disk_bytes();
        assert!(full > 9_000_000 && left < full / 10, "{value_bytes}: {left} of {full}");
    }
}

fn row(offset: u64, change: Change<'_>) -> Row {
    Row::new(Offset(offset), TimestampMs(1), batch(&[change]).body.as_plain().unwrap().slice(2..))
        .unwrap()
}

fn copied(first: u64, changes: &[Change<'_>]) -> CopiedBatch {
    CopiedBatch::new(Offset(first), TimestampMs(NOW), None, None, None, &batch(changes))
}

/// A whole restore of a log that begins at 5, in the middle of a batch.
pub(super) fn restore(name: LogName, complete: bool) -> CopyLogs {
    let (label, start, created) = ("restore".into(), Offset(5), TimestampMs(1));
    let table = Some(Limits::default());
    let rows = vec![
        row(3, ("a", None)),
        row(1, ("a", Some("1"))),
        row(2, ("b", Some("1"))),
        row(4, ("c", Some("1"))),
    ];
    let (next, epoch_floor) = (Offset(6), WriterEpoch(0));
    let log = LogCopy {
        name,
        incarnation: Incarnation(INCARNATIONS.start),
        begin: Some(BeginCopy {
            label,
            start,
            created,
            read_level: None,
            owner: None,
            table,
            attributes: None,
            trimmed_on_request: None,
            replaces_empty: None,
        }),
        rows: Rows { reset: false, rows, complete },
        batches: vec![copied(4, &[("c", Some("1")), ("b", Some("2"))])],
        cursors: Vec::new(),
        finish: Some(FinishCopy {
            next,
            epoch_floor,
            fenced: false,
            next_claim: 1,
            retention: None,
            lineage: Default::default(),
        }),
    };
    CopyLogs { logs: vec![log] }
}

#[test]
fn a_restored_table_has_the_rows_of_trimmed_records_and_may_be_sent_again() {
    let mut group = group();
    assert!(matches!(group.run(restore(name(), false)), Err(Refused::BadCopy { .. })));
    let mut unfinished = restore(name(), false);
    (unfinished.logs[0].finish, unfinished.logs[0].rows.reset) = (None, true);
    for command in [unfinished.clone(), unfinished, restore(name(), true), restore(name(), true)] {
        group.ok(command);
        assert_eq!(summary(&group), "-a@3 c@4 b@5");
    }
    group.ok(write(&[("c", None)], &[("c", Some(4)), ("a", None)]));
}

#[test]
fn a_mirror_that_skips_records_is_incomplete_until_it_has_the_rows() {
    let mut group = group();
    group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let mut runner = Runner::start(&mut group);
    let mut update = |start, rows, batches| {
        let source =
            SourceLog { start: Offset(start), table: Some(Limits::default()), ..mirrors::source() };
        runner.next(LogUpdate { rows, batches, ..mirrors::update(source, &[]) })
    };
    let state = |group: &Group| (summary(group), group.log().table.unwrap().incomplete);
    group.ok(update(0, Rows::default(), vec![copied(0, &[("gone", Some("1")), ("a", Some("1"))])]));
    assert_eq!(state(&group), ("gone@0 a@1".to_owned(), false));
    group.ok(update(9, Rows::default(), Vec::new()));
    assert_eq!(state(&group), (String::new(), true));
    let open = mirrors::change(LinkChange::Open { term: 2, epoch_floor: WriterEpoch(0) });
    assert!(matches!(group.run(open.clone()), Err(Refused::LinkState { .. })));
    let rows = Rows { reset: true, rows: vec![row(1, ("a", Some("1")))], complete: true };
    group.ok(update(9, rows, vec![copied(9, &[("b", Some("1"))])]));
    assert_eq!(state(&group), ("a@1 b@9".to_owned(), false));
    group.ok(open);
}

#[test]
fn no_other_site_continues_a_table_that_was_promoted_without_all_rows() {
    let mut group = group();
    group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let source =
        SourceLog { start: Offset(9), table: Some(Limits::default()), ..mirrors::source() };
    let update = Runner::start(&mut group).next(mirrors::update(source, &[]));
    group.ok(update);
    group.ok(mirrors::change(LinkChange::Promote { term: 2 }));
    assert_eq!(group.state.reader().unwrap().fork(&name()).unwrap(), None);
    group.ok(write(&[("a", Some("1"))], &[]));
}

#[test]
fn a_full_log_accepts_only_deletions_that_remove_rows() {
    let on_full = OnFull::RefuseAppends;
    let retention = Some(Retention { max_records: Some(2), on_full, ..Retention::default() });
    let mut group = group();
    group.ok(CreateLog { retention, ..create(Some(Limits::default())) });
    group.ok(write(&[("a", Some("1")), ("b", Some("2"))], &[]));
    let is_refused = |group: &mut Group, changes: &[Change<'_>]| {
        matches!(group.run(write(changes, &[])), Err(Refused::LogFull { .. }))
    };
    assert!(is_refused(&mut group, &[("a", None)]), "replicas of earlier releases refuse it");
    group.ok(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
    assert!(is_refused(&mut group, &[("a", None), ("c", Some("3"))]));
    assert!(is_refused(&mut group, &[("a", Some("3")), ("a", None)]));
    group.ok(write(&[("a", None), ("c", None)], &[]));
    assert!(is_refused(&mut group, &[("a", None)]), "the log would grow without a bound");
    assert_eq!(summary(&group), "b@1 -a@2 -c@3");
}

#[test]
fn a_part_without_records_guards_an_append_but_not_its_retry() {
    let mut group = table(Limits::default());
    let data = LogName::new("b").unwrap();
    group.ok(CreateLog { name: data.clone(), ..create(None) });
    group.ok(write(&[("lock", Some("me"))], &[]));
    let guarded = |sequence, offset| {
        let mut append = write(&[("unused", None)], &[("lock", Some(offset))]);
        append.parts[0].batch = Batch::empty();
        let records = crate::copies::append(None, Some(sequence)).parts.remove(0);
        append.parts.push(AppendPart { log: data.clone(), ..records });
        append
    };
    assert!(matches!(group.run(guarded(0, 0)), Err(Refused::Undecodable(_))));
    group.ok(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
    let Accepted::Appended(parts) = group.ok(guarded(0, 0)) else { panic!("an append") };
    assert_eq!((parts[0].records(), parts[1].records(), group.log().next_offset.0), (0, 2, 1));

    group.ok(write(&[("lock", Some("other"))], &[]));
    let Accepted::Appended(again) = group.ok(guarded(0, 0)) else { panic!("an append") };
    assert!(again[1].deduplicated);
    assert!(matches!(group.run(guarded(1, 0)), Err(Refused::KeyMismatch { .. })));
    group.ok(guarded(1, u64::MAX));
    group.ok(write(&[("lock", None)], &[]));
    assert!(matches!(group.run(guarded(2, u64::MAX)), Err(Refused::KeyMismatch { .. })));

    let alone = Append::one(guarded(2, 0).parts.remove(0));
    assert!(matches!(group.run(alone), Err(Refused::Undecodable(_))));
}
