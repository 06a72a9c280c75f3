//! Scheduled records. Every history is also applied in two batches, with the same result.

use std::collections::BTreeMap;

use proptest::{collection::vec, prelude::*, sample::select};
use prost::Message;
use quorate_state_machine::{
    attributes::Attributes,
    clock::{GRANT_MS, Stamp, Trust},
    command::*,
    keys,
    level::FormatLevel,
    limits::{MAX_OVERSIZED_SCHEDULED, MAX_RECORD_BYTES, REMOVAL_KEYS, SCHEDULE_HISTORY_MS},
    mirror::Role,
    outcome::{LogDescription, Refused},
    read::{Expiries, RowCheck},
    retention::{OnFull, Retention},
    schedule::{AT_HEADER, KEY_HEADER, Refusal},
    table::{Limits, Policy},
    topic::PARTITIONS,
    types::*,
};

use crate::{
    copies::{Group, NOW},
    mirrors,
    prost_agreement::{Header, Record, RecordBatch},
};

pub(super) const JOBS: &str = "jobs";
pub(super) const LATER: &str = "{jobs}-later";

pub(super) fn name(text: &str) -> LogName {
    LogName::new(text).unwrap()
}

pub(super) fn create(log: &str) -> CreateLog {
    CreateLog { name: name(log), ..mirrors::create_log() }
}

pub(super) fn create_schedule(log: &str) -> CreateLog {
    CreateLog { table: Some(Limits { schedule: true, ..Limits::default() }), ..create(log) }
}

fn site(retention: Option<Retention>) -> Group {
    let mut group = Group::at(FormatLevel::V0_10);
    group.agreed_ms = Some(NOW);
    group.pass(0);
    group.ok(CreateLog { retention, ..create(JOBS) });
    group.ok(create_schedule(LATER));
    group
}

fn at_most(records: u64) -> Option<Retention> {
    let max_records = Some(records);
    Some(Retention { max_records, on_full: OnFull::RefuseAppends, ..Retention::default() })
}

fn header(key: &str, value: &str) -> Header {
    Header { key: key.into(), value: value.into(), null_value: false }
}

pub(super) fn after(id: &str, delay_ms: u64) -> Record {
    Record { key: Some(id.into()), value: id.into(), ttl_ms: Some(delay_ms), ..Record::default() }
}

fn at(id: &str, ms: u64) -> Record {
    Record { ttl_ms: None, headers: vec![header(AT_HEADER, &ms.to_string())], ..after(id, 0) }
}

pub(super) fn cancel(id: &str) -> Record {
    Record { key: Some(id.into()), deleted: true, ..Record::default() }
}

pub(super) fn put(records: Vec<Record>) -> Append {
    let batch = Batch::validate(RecordBatch { records }.encode_to_vec().into(), None).unwrap();
    let part = crate::copies::append(None, None).parts.remove(0);
    Append::one(AppendPart { log: name(LATER), batch, ..part })
}

pub(super) fn log(group: &Group, log: &str) -> Option<LogDescription> {
    group.state.reader().unwrap().log(&name(log)).unwrap()
}

fn expiries(group: &Group) -> Expiries {
    let time = TimestampMs(group.agreed_ms.unwrap());
    let stamp = Stamp { time, tenure: group.tenure(), trust: Some(Trust { grant_ms: GRANT_MS }) };
    group.state.reader().unwrap().expiries(time, stamp, 10).unwrap()
}

/// Does what a leader does, and returns the number of records that each step has delivered.
pub(super) fn deliver(group: &mut Group) -> Vec<u64> {
    let mut steps = Vec::new();
    while !expiries(group).ready.is_empty() {
        let step = ExpireRows::answer(group.ok(ExpireRows { name: name(LATER) })).unwrap();
        assert_eq!(step.deletions.records(), step.delivered.map_or(0, |batch| batch.records()));
        steps.push(step.deletions.records());
        assert!(steps.len() < 100, "a leader proposes no stream of steps");
    }
    steps
}

fn delivered(group: &Group) -> Vec<Record> {
    let jobs = log(group, JOBS).unwrap();
    let reader = group.state.reader().unwrap();
    let batches =
        reader.batches(jobs.incarnation, Offset(0), jobs.next_offset, usize::MAX).unwrap();
    let decoded = batches.iter().map(|batch| RecordBatch::decode(batch.plain().unwrap()).unwrap());
    decoded.flat_map(|batch| batch.records).collect()
}

pub(super) fn values(group: &Group) -> Vec<String> {
    let value = |record: Record| String::from_utf8(record.value).unwrap().trim().to_owned();
    delivered(group).into_iter().map(value).collect()
}

#[derive(Clone, Debug)]
enum Step {
    /// A negative delay makes a date in the past.
    Schedule {
        id: &'static str,
        delay_ms: i64,
        as_date: bool,
        is_large: bool,
    },
    Cancel(&'static str),
    Limit(u64),
    TrimHistory,
    Deliver,
    Wait(u64),
}

fn a_step() -> impl Strategy<Value = Step> {
    let id = || select(&["a", "b", "c", "d"][..]);
    let row = (id(), select(&[-5_i64, 0, 1, 10, 30][..]), any::<bool>(), any::<bool>());
    prop_oneof![
        8 => row.prop_map(|(id, delay_ms, as_date, is_large)| {
            Step::Schedule { id, delay_ms, as_date, is_large }
        }),
        2 => id().prop_map(Step::Cancel),
        2 => (1..12_u64).prop_map(Step::Limit),
        1 => Just(Step::TrimHistory),
        5 => Just(Step::Deliver),
        5 => select(&[1, 9, 20][..]).prop_map(Step::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn each_record_is_delivered_once_in_the_order_of_the_deadlines(steps in vec(a_step(), 0..40)) {
        let mut group = site(None);
        group.most_splits = 6;
        // By id, the due time and the number of the step, which is also the value.
        let mut waiting = BTreeMap::<&str, (u64, usize)>::new();
        let mut expected = Vec::new();
        let mut limit = u64::MAX;
        for (number, step) in steps.into_iter().enumerate() {
            let now = group.agreed_ms.unwrap();
            match step {
                Step::Schedule { id, delay_ms, as_date, is_large } => {
                    let date = now.saturating_add_signed(delay_ms);
                    let due = date.max(now);
                    let row = if as_date { at(id, date) } else { after(id, due - now) };
                    let width = if is_large { 5000 } else { 1 };
                    let value = format!("{number:width$}").into();
                    group.ok(put(vec![Record { value, ..row }]));
                    waiting.insert(id, (due, number));
                }
                Step::Cancel(id) => {
                    group.ok(put(vec![cancel(id)]));
                    waiting.remove(id);
                }
                Step::Limit(records) => {
                    limit = records;
                    let retention = at_most(records);
                    group.ok(SetRetention { name: name(JOBS), retention, incarnation: None });
                }
                Step::TrimHistory => {
                    let before = log(&group, LATER).unwrap().next_offset;
                    group.ok(TrimLog { name: name(LATER), before, incarnation: None });
                }
                Step::Wait(ms) => group.pass(ms),
                Step::Deliver => {
                    deliver(&mut group);
                    while let Some((&id, &(due, number))) = waiting.iter().min_by_key(|(_, row)| **row)
                        && due <= now
                        && (expected.len() as u64) < limit
                    {
                        waiting.remove(id);
                        expected.push(number.to_string());
                    }
                    let is_blocked = waiting.values().any(|(due, _)| *due <= now);
                    prop_assert_eq!(expiries(&group).blocked.len(), usize::from(is_blocked));
                }
            }
            prop_assert_eq!(&values(&group), &expected);
            let schedule = log(&group, LATER).unwrap();
            prop_assert_eq!(schedule.table.as_ref().unwrap().keys, waiting.len() as u64);
            let listed = group.state.rows().filter(|(key, _)| key[0] == keys::ROW_BY_DEADLINE);
            prop_assert_eq!(listed.count(), waiting.len());
            let mut check = RowCheck::default();
            while group.state.reader().unwrap().check_rows(&schedule, &mut check).unwrap() {}
        }
    }
}

#[test]
fn the_log_gets_the_record_unchanged() {
    let null = Header { null_value: true, ..header("null", "") };
    let record = Record {
        key: Some("own".into()),
        value: "value".into(),
        headers: vec![header("a", "1"), null, header("a", "2")],
        timestamp_ms: Some(-7),
        ..Record::default()
    };
    let mut row = Record { key: Some("id".into()), ..record.clone() };
    row.headers.insert(1, header(KEY_HEADER, "own"));
    row.headers.push(header(AT_HEADER, "0"));
    let mut group = site(None);
    group.ok(put(vec![row, after("keyless", 0)]));
    deliver(&mut group);
    let keyless = Record { value: "keyless".into(), ..Record::default() };
    assert_eq!(delivered(&group), [record, keyless]);
}

#[test]
fn what_came_due_during_an_outage_is_delivered_right_after_it() {
    const DAY: u64 = 86_400_000;
    let mut group = site(None);
    group.ok(put(vec![after("delay", DAY), at("date", NOW + 2 * DAY), after("later", 4 * DAY)]));
    group.elect();
    group.agreed_ms = Some(NOW + 3 * DAY);
    deliver(&mut group);
    assert_eq!(values(&group), ["delay", "date"]);
}

#[test]
fn a_step_fits_into_one_batch() {
    let mut group = site(None);
    group.most_splits = 2;
    group.ok(put((0..REMOVAL_KEYS + 5).map(|n| after(&n.to_string(), 0)).collect()));
    assert_eq!(deliver(&mut group), [REMOVAL_KEYS as u64, 5]);
    let large = |id| Record { value: vec![0; 400 << 10], ..after(id, 0) };
    group.ok(put(["a", "b", "c"].map(large).into()));
    assert_eq!(deliver(&mut group), [2, 1]);
}

#[test]
fn a_fenced_log_keeps_its_rows_and_they_can_be_cancelled() {
    let mut group = site(None);
    group.ok(put(vec![after("a", 0)]));
    group.ok(Fence { name: name(JOBS), min_epoch: None, incarnation: None });
    let fenced = Refused::from(Refusal::FencedTarget(name(JOBS)));
    assert_eq!(deliver(&mut group), []);
    assert_eq!(expiries(&group).blocked, [(name(LATER), fenced.clone())]);
    assert_eq!(group.run(ExpireRows { name: name(LATER) }), Err(fenced.clone()));
    assert_eq!(group.run(put(vec![after("b", 0)])), Err(fenced));
    group.ok(put(vec![cancel("a")]));
    assert_eq!(deliver(&mut group), [0]);
}

#[test]
fn a_log_that_becomes_compacted_gets_the_records_that_were_waiting() {
    let mut group = site(None);
    let keyed = Record { headers: vec![header(KEY_HEADER, "k")], ..after("keyed", 0) };
    group.ok(put(vec![keyed, after("keyless", 0)]));
    group.ok(compact(JOBS));
    deliver(&mut group);
    assert_eq!(values(&group), ["keyed", "keyless"]);
    assert_eq!(log(&group, JOBS).unwrap().table.unwrap().keys, 1);
    assert_eq!(group.run(put(vec![after("b", 0)])), Err(Refusal::TableTarget(name(JOBS)).into()));
}

#[test]
fn the_largest_record_is_delivered_in_a_step_of_its_own() {
    let mut group = site(None);
    group.most_splits = 1;
    let value = vec![7; MAX_RECORD_BYTES - 1];
    for record in [after("a", 0), Record { value: value.clone(), ..after("b", 0) }, after("c", 0)] {
        group.ok(put(vec![record]));
    }
    assert_eq!(deliver(&mut group), [1, 1, 1]);
    assert!(delivered(&group)[1].value == value);
}

fn limit_bytes(group: &mut Group, max_bytes: u64) {
    let max_bytes = Some(max_bytes);
    let limits = Retention { max_bytes, on_full: OnFull::RefuseAppends, ..Retention::default() };
    group.ok(SetRetention { name: name(JOBS), retention: Some(limits), incarnation: None });
}

/// Its value is its id, padded to 200 bytes.
fn wide(id: &str, delay_ms: u64) -> Record {
    Record { value: format!("{id:200}").into(), ..after(id, delay_ms) }
}

#[test]
fn a_record_that_exceeds_the_whole_limit_of_its_log_is_not_scheduled() {
    let mut group = site(None);
    limit_bytes(&mut group, 100);
    let refused = group.run(put(vec![after("small", 0), wide("large", 0)])).unwrap_err();
    assert!(matches!(&refused, Refused::LogFull { log, .. } if *log == name(JOBS)), "{refused}");
    assert!(refused.never_fits());
    assert_eq!(log(&group, LATER).unwrap().next_offset, Offset(0));
    // They are delivered one by one, so only the size of each counts.
    group.ok(put((0..50).map(|n| after(&n.to_string(), 0)).collect()));
}

#[test]
fn a_record_that_has_become_too_large_waits_and_lets_the_others_pass() {
    let mut group = site(None);
    group.ok(put(vec![after("a", 0), wide("large", 0), after("b", 0), after("c", 10)]));
    limit_bytes(&mut group, 100);
    assert_eq!(deliver(&mut group), [2]);
    let blocked = expiries(&group).blocked;
    assert!(matches!(&blocked[..], [(_, refused)] if refused.never_fits()), "{blocked:?}");
    group.pass(10);
    assert_eq!(deliver(&mut group), [1]);
    limit_bytes(&mut group, 1000);
    assert_eq!(deliver(&mut group), [1]);
    assert_eq!(values(&group), ["a", "b", "c", "large"]);
    assert_eq!(expiries(&group).blocked, []);
}

#[test]
fn a_step_passes_a_bounded_number_of_records_that_are_too_large() {
    let mut group = site(None);
    group.most_splits = 1;
    group.ok(put((0..=MAX_OVERSIZED_SCHEDULED).map(|n| wide(&n.to_string(), 0)).collect()));
    group.ok(put(vec![after("small", 0)]));
    limit_bytes(&mut group, 100);
    assert_eq!(deliver(&mut group), []);
    group.ok(put(vec![cancel("7")]));
    assert_eq!(deliver(&mut group), [1]);
    assert_eq!(log(&group, LATER).unwrap().table.unwrap().keys, MAX_OVERSIZED_SCHEDULED as u64);
}

fn compact(log: &str) -> SetCleanup {
    SetCleanup {
        name: name(log),
        policy: Policy::Compact,
        retention: None,
        keep_deletions_ms: 0,
        incarnation: None,
    }
}

#[test]
fn no_setting_of_a_schedule_loses_a_record_and_its_history_ends() {
    let mut group = site(None);
    group.ok(put(vec![after("a", 3 * SCHEDULE_HISTORY_MS)]));
    let limits = |limits| SetTableLimits { name: name(LATER), limits, incarnation: None };
    let refusal = Err(Refusal::Setting(name(LATER)).into());
    assert_eq!(group.run(compact(LATER)), refusal);
    assert_eq!(group.run(limits(Limits { default_ttl_ms: Some(1), ..Limits::default() })), refusal);
    let attributes = Attributes::new([(PARTITIONS.to_owned(), "2".to_owned())].into()).unwrap();
    let grow =
        SetAttributes { name: name(LATER), attributes, incarnation: None, expected_version: None };
    assert_eq!(group.run(grow), refusal);
    group.ok(limits(Limits::default()));
    group.ok(SetRetention { name: name(LATER), retention: None, incarnation: None });
    group.pass(2 * SCHEDULE_HISTORY_MS);
    group.ok(Retain { name: name(LATER), incarnation: log(&group, LATER).unwrap().incarnation });
    assert_eq!(log(&group, LATER).unwrap().start_offset, Offset(1));
    group.pass(SCHEDULE_HISTORY_MS);
    deliver(&mut group);
    assert_eq!(values(&group), ["a"]);
}

#[test]
fn a_row_needs_exactly_one_valid_time() {
    let mut group = site(None);
    let with = |headers| Record { headers, ttl_ms: None, ..after("a", 0) };
    for wrong in [
        with(vec![]),
        with(vec![header(AT_HEADER, "soon")]),
        with(vec![header(AT_HEADER, "+1")]),
        with(vec![header(AT_HEADER, "1"), header(AT_HEADER, "2")]),
        with(vec![header(AT_HEADER, "1"), header(KEY_HEADER, ""), header(KEY_HEADER, "")]),
        Record { ttl_ms: Some(1), ..at("a", 1) },
    ] {
        let answer = group.run(put(vec![after("right", 1), wrong]));
        assert!(matches!(answer, Err(Refused::Schedule(Refusal::Record { record: 1, .. }))));
    }
}

#[test]
fn an_idle_log_stays_while_records_wait_and_then_takes_its_schedule_with_it() {
    let mut group = site(Some(Retention { delete_idle_ms: Some(1000), ..Retention::default() }));
    let retain = Retain { name: name(JOBS), incarnation: log(&group, JOBS).unwrap().incarnation };
    group.ok(put(vec![after("a", 10_000)]));
    group.pass(1000);
    group.ok(retain.clone());
    let due = group.state.reader().unwrap().due(None, TimestampMs(NOW + 1999), 10).unwrap();
    assert_eq!(due, []);
    group.ok(put(vec![cancel("a")]));
    group.pass(1000);
    group.ok(retain);
    assert_eq!((log(&group, JOBS), log(&group, LATER)), (None, None));
}

fn change_link(change: LinkChange) -> ChangeLink {
    let mut command = mirrors::change(change);
    command.key.patterns = vec![JOBS.into()];
    command
}

#[test]
fn a_link_seals_and_opens_the_schedule_of_its_log_and_the_copy_delivers_nothing() {
    let mut group = site(None);
    group.ok(change_link(mirrors::create(Role::Source, 0)));
    group.ok(put(vec![after("a", 0)]));
    group.ok(change_link(LinkChange::Seal { term: 2 }));
    assert_eq!((deliver(&mut group), expiries(&group).blocked), (vec![], vec![]));
    for command in [Command::from(ExpireRows { name: name(LATER) }), put(vec![cancel("a")]).into()]
    {
        assert!(matches!(group.run(command), Err(Refused::Mirrored { .. })));
    }
    group.ok(change_link(LinkChange::Promote { term: 3 }));
    assert_eq!(deliver(&mut group), [1]);
}

#[test]
fn a_links_bound_on_loss_stops_scheduling_and_delivery() {
    let mut group = site(None);
    group.ok(change_link(mirrors::create(Role::Source, 100)));
    group.ok(put(vec![after("a", 150)]));
    group.pass(200);
    assert_eq!(deliver(&mut group), []);
    for command in [Command::from(ExpireRows { name: name(LATER) }), put(vec![cancel("a")]).into()]
    {
        assert!(matches!(group.run(command), Err(Refused::MirrorBehind { .. })));
    }
}
