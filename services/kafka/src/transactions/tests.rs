//! The transitions of a row, what the sweep does with it, and the names that stored data depends on.

use std::{collections::BTreeMap, time::Duration};

use kafka_protocol::ResponseError::{self, *};
use proptest::prelude::*;
use prost::Message;
use quorate_client::MAX_SMALL_RECORD_BYTES;
use tokio::time::Instant;

use super::{
    Connection,
    access::Title,
    admission::{self, Size},
    names,
    row::{Offset, Place, Producer, Quota, Row, Staging, State, Target, Transaction},
    sequences::{Ends, MAX_KEPT, Sequences},
    store::Seen,
    sweep::{Chore, MAX_STAGED_BYTES_PER_PRINCIPAL, Watched},
    transitions::{Init, LAST_EPOCH, MAX_PARTITIONS, Sender, StagingEnd, Via},
};
use crate::refusal::Refusal;

const OWN: Via = Via { connection: 1, held_in: None };
const INIT: Init<'static> = Init {
    principal: "billing",
    title: Title::None,
    presented: None,
    timeout_ms: 10_000,
    fresh_id: 7,
};

fn sender(row: &Row) -> Sender<'static> {
    Sender { principal: "billing", producer: row.producer.unwrap() }
}

fn error<T>(result: Result<T, Refusal>) -> Option<ResponseError> {
    result.err().map(|refusal| refusal.error)
}

fn targets(logs: impl IntoIterator<Item = String>) -> BTreeMap<String, Target> {
    logs.into_iter().map(|log| (log, Target::default())).collect()
}

fn offset(epoch: u64) -> BTreeMap<String, Offset> {
    [("in".to_owned(), Offset { offset: epoch, epoch, ..Offset::default() })].into()
}

/// What AddPartitionsToTxn does. `nonce` is for a new staging log.
fn add(row: &mut Row, from: Sender<'_>, log: &str, nonce: u64, end: u64) -> Result<(), Refusal> {
    row.open(from, 0)?;
    if row.targets.is_empty() {
        let staging = row.staging.unwrap_or(Staging { nonce, incarnation: 1 });
        row.stage_from(StagingEnd { staging, next_offset: end, stored_bytes: 0 });
    }
    row.add_targets(targets([log.to_owned()]))
}

fn open_row() -> Row {
    let mut row = Row::default();
    row.init(INIT).unwrap();
    let from = sender(&row);
    add(&mut row, from, "out", 1, 0).unwrap();
    row
}

#[test]
fn names_never_change() {
    assert_eq!(names::table(names::index_of("123456789")), "_kafka/txn/{3}");
    assert_eq!(names::staging_log(3, 0xab), "_kafka/txn/{3}/00000000000000ab");
    assert_eq!(names::key("copier"), "id/copier");
    assert_eq!(names::cursor(0xab, 12), "_progress.txn.00000000000000ab.12");
    assert!(names::cursor(u64::MAX, u64::MAX).len() <= 64);
    assert_eq!(names::tag(""), 0x2d06_8005_38d3_94c2 >> 3);
    assert_eq!(["t", "t/12"].map(names::partition_of), [("t", 0), ("t", 12)]);
}

#[test]
fn an_exhausted_epoch_is_followed_by_a_new_producer_id() {
    let last = Producer { id: 3, epoch: LAST_EPOCH };
    let mut row = Row { producer: Some(last), ..Row::default() };
    let raise = Init { presented: Some(last), ..INIT };
    assert_eq!(row.init(raise), Ok(Producer::new(7, 0)));
    assert_eq!(row.init(Init { fresh_id: 8, ..raise }), Ok(Producer::new(7, 0)), "a repetition");
    assert_eq!(row.init(INIT), Ok(Producer::new(7, 1)));
    assert_eq!(error(row.init(raise)), Some(ProducerFenced));
}

#[test]
fn an_administrator_frees_an_id_without_taking_it() {
    let mut row = open_row();
    let other = Init { principal: "other", ..INIT };
    assert_eq!(error(row.clone().init(other)), Some(TransactionalIdAuthorizationFailed));
    for _ in 0..2 {
        row.init(Init { principal: "root", title: Title::Administrator, ..INIT }).unwrap();
    }
    assert_eq!(error(row.check(sender(&row))), Some(TransactionalIdAuthorizationFailed));
    row.clone().init(INIT).unwrap();
    row.init(other).unwrap();
    assert_eq!(error(row.init(INIT)), Some(TransactionalIdAuthorizationFailed));
}

#[test]
fn a_rule_with_own_takes_an_id_from_its_first_user() {
    let mut row = open_row();
    row.init(Init { principal: "other", title: Title::Owner, ..INIT }).unwrap();
    assert_eq!((row.owner.as_str(), row.state()), ("other", State::Empty));
}

#[test]
fn an_end_from_another_connection_than_the_transactions_own_has_to_be_held_in_it() {
    let mut row = open_row();
    let from = sender(&row);
    let other = |held_in| Via { connection: 2, held_in };
    let end = |row: &Row, via| error(row.clone().end(from, via, false, Some(0)));
    assert_eq!(end(&row, other(None)), None, "nothing can be late in an epoch's first transaction");
    row.end(from, OWN, false, Some(0)).unwrap();
    assert_eq!(end(&row, other(None)), None, "a repetition changes nothing");
    let first = row.transaction();
    row.open(from, 0).unwrap();
    assert_eq!(end(&row, OWN), None);
    assert_eq!(end(&row, other(None)), Some(CoordinatorLoadInProgress));
    assert_eq!(end(&row, other(Some(first))), Some(CoordinatorLoadInProgress));
    assert_eq!(end(&row, other(Some(row.transaction()))), None);
    row.trust(None);
    assert_eq!(end(&row, OWN), None, "a connection that has closed takes nothing over");
    row.trust(Some(2));
    assert_eq!(end(&row, other(None)), None);
    assert_eq!(end(&row, OWN), Some(CoordinatorLoadInProgress));
}

#[test]
fn a_commit_can_be_followed_by_an_abort_only_if_the_next_transaction_was_refused() {
    let mut row = open_row();
    let from = sender(&row);
    row.note_refusal(from);
    row.end(from, OWN, true, Some(0)).unwrap();
    row.complete(row.transaction(), &Ends::new());
    assert_eq!(error(row.clone().end(from, OWN, false, None)), Some(InvalidTxnState));
    row.note_refusal(from);
    row.end(from, OWN, false, None).unwrap();
    assert_eq!(row.state(), State::Committed);
}

#[test]
fn partitions_of_one_owner_share_its_quota_and_each_has_its_own_limits() {
    let owned = |owner, left_bytes| Target {
        quota: Some(Quota { owner, left_bytes }),
        ..Target::default()
    };
    let limited = Target { left_bytes: Some(60), left_records: Some(2), ..Target::default() };
    let cases = [
        (vec![owned(1, 100), owned(1, 90)], 50, 1, true),
        (vec![owned(1, 100), owned(1, 90)], 51, 1, false),
        (vec![owned(1, 100), owned(2, 90)], 90, 1, true),
        (vec![owned(1, 100), owned(2, 90)], 91, 1, false),
        (vec![limited, limited], 60, 2, true),
        (vec![limited], 61, 2, false),
        (vec![limited], 60, 3, false),
    ];
    for (all, bytes, records, fits) in cases {
        let all = all.into_iter().enumerate().map(|(at, it)| (at.to_string(), it)).collect();
        let checked = admission::check_all(&all, |_| Size { bytes, records }, u64::MAX);
        assert_eq!(error(checked), (!fits).then_some(PolicyViolation), "{all:?}, {bytes}");
    }
}

#[test]
fn the_offset_with_the_later_epoch_stays_whichever_arrives_last() {
    let mut row = open_row();
    let from = sender(&row);
    assert_eq!(
        error(row.clone().add_offsets(from, OWN, ("g", "m"), &offset(5))),
        Some(InvalidTxnState)
    );
    row.add_group("g").unwrap();
    for epoch in [5, 9, 7] {
        row.add_offsets(from, OWN, ("g", "m"), &offset(epoch)).unwrap();
    }
    assert_eq!(row.groups["g"].offsets, offset(9));
}

#[test]
fn offsets_are_held_after_an_abort_even_on_the_connection_that_has_sent_the_last_ones() {
    let mut row = open_row();
    let from = sender(&row);
    row.add_group("g").unwrap();
    row.add_offsets(from, OWN, ("g", "m"), &offset(1)).unwrap();
    row.end(from, OWN, false, Some(0)).unwrap();
    row.open(from, 0).unwrap();
    row.add_group("g").unwrap();
    let late = row.add_offsets(from, OWN, ("g", "m"), &offset(2));
    assert_eq!(error(late), Some(CoordinatorLoadInProgress));
}

#[test]
fn the_largest_transaction_fits_into_a_record() {
    let mut row = open_row();
    let from = sender(&row);
    let long = (1..MAX_PARTITIONS).map(|index| format!("{}/{index}", "t".repeat(249)));
    row.add_targets(targets(long)).unwrap();
    let one_more = row.clone().add_targets(targets(["more".to_owned()]));
    assert_eq!(error(one_more), Some(PolicyViolation));

    row.add_group("g").unwrap();
    let metadata = Offset { metadata: vec![0; 4096].into(), ..Offset::default() };
    for index in 0.. {
        let mut larger = row.clone();
        let offsets = [(format!("in/{index}"), metadata.clone())].into();
        match error(larger.add_offsets(from, OWN, ("g", "m"), &offsets)) {
            None => row = larger,
            Some(refused) => {
                assert_eq!(refused, InvalidCommitOffsetSize);
                break;
            }
        }
    }
    row.end(from, OWN, true, Some(9)).unwrap();
    let ends: Ends = row.targets.keys().map(|log| (names::tag(log), i32::MAX)).collect();
    row.sequences.advance(&ends.keys().copied().collect(), &ends);
    assert!(row.encoded_len() + 2 * names::MAX_ID_BYTES < MAX_SMALL_RECORD_BYTES);
}

/// Commits a transaction whose batches for this log end at the sequence `end`.
fn commit(row: &mut Row, log: &str, end: i32) {
    let from = sender(row);
    add(row, from, log, 1, 0).unwrap();
    row.end(from, OWN, true, Some(0)).unwrap();
    row.complete(row.transaction(), &[(names::tag(log), end)].into());
}

#[test]
fn a_row_has_the_exact_beginning_of_a_partition_or_none() {
    let recorded =
        |row: &Row| ["out", "unused"].map(|log| row.beginning(names::tag(log), 0).recorded);
    let mut row = open_row();
    let from = sender(&row);
    assert_eq!(recorded(&row), [Some(0), Some(0)]);
    commit(&mut row, "out", 5);
    row.retire_idle_staging(row.transaction());
    assert_eq!(recorded(&row), [Some(5), Some(0)]);

    add(&mut row, from, "out", 2, 0).unwrap();
    let is_forgotten_after =
        |hours: i64| row.beginning(names::tag("out"), hours * 3_600_000).may_be_forgotten;
    assert_eq!([23, 24].map(is_forgotten_after), [false, true]);
    row.end(from, OWN, false, Some(1)).unwrap();
    assert_eq!(
        recorded(&row),
        [None, Some(0)],
        "nobody reads the batches of an aborted transaction"
    );

    row.sequences = Sequences::default();
    assert_eq!(recorded(&row), [None, None], "a gateway of 0.9.0 has written the row");
    commit(&mut row, "out", 9);
    assert_eq!(recorded(&row), [Some(9), None]);

    row.init(INIT).unwrap();
    assert_eq!(recorded(&row), [Some(0), Some(0)]);
    commit(&mut row, "out", 1);
    (0..MAX_KEPT).for_each(|index| commit(&mut row, &format!("t/{index}"), 1));
    assert_eq!(recorded(&row), [None, None], "the row doesn't grow with every partition");
}

#[test]
fn predicted_offsets_count_only_the_current_transaction() {
    let connection = Connection::default();
    let count =
        |number, tag| connection.count_staged(Transaction { producer_id: 7, number }, tag, 2);
    assert_eq!([count(1, 10), count(1, 10), count(1, 11), count(2, 10)], [0, 2, 0, 0]);
}

#[test]
fn the_sweep_times_a_transaction_from_when_it_first_saw_it() {
    let start = Instant::now();
    let at = |seconds| start + Duration::from_secs(seconds);
    let watch = |row: &Row, earlier, seconds| {
        Watched::of(
            Seen { row: row.clone(), version: Some(0), has_moved: false },
            earlier,
            at(seconds),
        )
    };
    let mut row = open_row();
    let from = sender(&row);
    let watched = watch(&row, None, 0);
    add(&mut row, from, "more", 1, 0).unwrap();
    let watched = watch(&row, watched, 9).unwrap();
    assert_eq!([9, 10].map(|now| watched.due(at(now), 0)), [None, Some(Chore::Expire)]);
    let too_much = MAX_STAGED_BYTES_PER_PRINCIPAL + 1;
    assert_eq!(watched.due(at(9), too_much), Some(Chore::StopStaging));

    row.end(from, OWN, true, Some(5)).unwrap();
    let watched = watch(&row, Some(watched), 20).unwrap();
    assert_eq!([20, 21].map(|now| watched.due(at(now), too_much)), [None, Some(Chore::Finish)]);

    row.complete(row.transaction(), &Ends::new());
    let mut next = row.clone();
    next.open(from, 0).unwrap();
    let busy = watch(&next, Some(watched), 30).unwrap();
    assert_eq!([30, 31].map(|now| busy.due(at(now), 0)), [None, Some(Chore::CleanUp)]);

    row.leftovers.clear();
    let idle = watch(&row, None, 40).unwrap();
    assert_eq!([939, 940].map(|now| idle.due(at(now), 0)), [None, Some(Chore::RetireStaging)]);
    row.retire_idle_staging(row.transaction());
    row.forget_leftovers(&row.leftovers.clone());
    assert!(watch(&row, Some(idle), 950).is_none());
}

/// Each `age` says how many epochs or transactions the event is behind.
#[derive(Clone, Debug)]
enum Event {
    Init { presented_age: Option<i32> },
    AddPartition { age: i32, log: u8 },
    AddOffset { age: i32 },
    End { age: i32, commit: bool, connection: u64, is_repeated: bool, has_staging: bool },
    Complete { age: u64 },
    Abort { age: u64 },
    Retire { age: u64 },
    CleanUp,
    Move,
}

fn event() -> impl Strategy<Value = Event> {
    let epochs = || prop_oneof![6 => Just(0), 1 => 1..3];
    let numbers = || prop_oneof![3 => Just(0), 1 => 1..3_u64];
    let end = (epochs(), any::<bool>(), 1..3_u64, any::<bool>(), prop::bool::weighted(0.9));
    prop_oneof![
        2 => prop::option::of(epochs()).prop_map(|presented_age| Event::Init { presented_age }),
        6 => (epochs(), 0..3_u8).prop_map(|(age, log)| Event::AddPartition { age, log }),
        3 => epochs().prop_map(|age| Event::AddOffset { age }),
        8 => end.prop_map(|(age, commit, connection, is_repeated, has_staging)| {
            Event::End { age, commit, connection, is_repeated, has_staging }
        }),
        4 => numbers().prop_map(|age| Event::Complete { age }),
        1 => numbers().prop_map(|age| Event::Abort { age }),
        1 => numbers().prop_map(|age| Event::Retire { age }),
        1 => Just(Event::CleanUp),
        1 => Just(Event::Move),
    ]
}

/// `step` rises with each event, and stands for the staging log's end and for new names.
fn apply(row: &mut Row, event: &Event, step: u64) -> Result<(), Refusal> {
    let current = row.producer.unwrap();
    let last = row.transaction();
    let producer = |age: i32| Producer { epoch: current.epoch - age, ..current };
    let from = |age| Sender { principal: "billing", producer: producer(age) };
    let transaction = |age| Transaction { number: last.number.wrapping_sub(age), ..last };
    match *event {
        Event::Init { presented_age } => {
            row.init(Init { presented: presented_age.map(producer), ..INIT })?;
        }
        Event::AddPartition { age, log } => add(row, from(age), &format!("t/{log}"), step, step)?,
        Event::AddOffset { age } => {
            row.open(from(age), 0)?;
            row.add_group("g")?;
            let via = Via { held_in: Some(row.transaction()), ..OWN };
            row.add_offsets(from(age), via, ("g", "m"), &offset(step))?;
        }
        Event::End { age, commit, connection, is_repeated, has_staging } => {
            let via = Via { connection, held_in: is_repeated.then_some(last) };
            let staged_to = (has_staging && !row.targets.is_empty()).then_some(step);
            row.end(from(age), via, commit, staged_to)?;
        }
        Event::Complete { age } => row.complete(transaction(age), &Ends::new()),
        Event::Abort { age } => row.abort(transaction(age)),
        Event::Retire { age } => row.retire_idle_staging(transaction(age)),
        Event::CleanUp => row.forget_leftovers(&row.leftovers.clone()),
        Event::Move => row.arrive_at(Place { incarnation: step, term: 1 }),
    }
    Ok(())
}

fn check_step(before: &Row, event: &Event, after: &Row) {
    let epoch = |row: &Row| row.producer.unwrap().epoch;
    assert!(epoch(after) >= epoch(before) && after.number >= before.number);
    if let Event::AddPartition { age, .. } | Event::AddOffset { age } | Event::End { age, .. } =
        event
    {
        assert_eq!(*age, 0, "a fenced producer is refused");
    }
    match (before.state(), after.state()) {
        (State::Committing, State::Committing) => {
            let decision = |row: &Row| {
                let range = row.staged_from..row.staged_to;
                (row.number, row.staging, range, row.targets.clone(), row.groups.clone())
            };
            assert_eq!(decision(before), decision(after), "a decision is final");
        }
        (State::Committing, state) => {
            assert!(matches!((event, state), (Event::Complete { age: 0 }, State::Committed)));
            let cursors = after.leftovers.iter().filter(|it| it.number == before.number);
            let logs = cursors.flat_map(|leftover| &leftover.logs);
            assert!(logs.eq(before.targets.keys()), "each cursor will be deleted");
        }
        (_, State::Committing) => {
            assert!(matches!(event, Event::End { commit: true, .. }), "only its producer commits");
            assert_eq!((before.state(), before.number), (State::Open, after.number));
        }
        (State::Open, State::Open) => assert_eq!(epoch(before), epoch(after)),
        (State::Open, _) if !matches!(event, Event::End { commit: false, .. }) => {
            assert!(
                epoch(after) > epoch(before),
                "a producer can't continue an aborted transaction"
            );
        }
        _ => {}
    }
    if !after.is_unfinished() {
        assert!(after.targets.is_empty() && after.groups.is_empty());
    }
    if let Some(old) = before.staging.filter(|old| after.staging != Some(*old)) {
        let is_deleted =
            after.leftovers.iter().any(|it| it.nonce == old.nonce && it.trim_to.is_none());
        assert!(is_deleted, "no staging log is forgotten");
    }
    if let Some(staging) = after.staging.filter(|_| !after.targets.is_empty()) {
        let own = after.leftovers.iter().filter(|leftover| leftover.nonce == staging.nonce);
        let mut trims = own.map(|leftover| leftover.trim_to);
        let is_before = |trim: Option<u64>| trim.is_some_and(|to| to <= after.staged_from);
        assert!(trims.all(is_before), "no leftover covers the unfinished transaction");
    }
}

proptest! {
    #[test]
    fn a_decision_is_final_and_nothing_is_left_behind(events in prop::collection::vec(event(), 1..60)) {
        let mut row = Row::default();
        row.init(INIT).unwrap();
        for (event, step) in events.iter().zip(1..) {
            let mut changed = row.clone();
            if apply(&mut changed, event, step).is_ok() {
                check_step(&row, event, &changed);
                prop_assert_eq!(&Row::decode(&changed.encode_to_vec()[..]).unwrap(), &changed);
                row = changed;
            }
        }
    }
}
