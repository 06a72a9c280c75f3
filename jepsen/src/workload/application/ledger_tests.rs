//! Breaks each rule of the application, next to the closest case that keeps it.

use quorate_jepsen_core::ids::Moment;

use super::{
    ledger::Ledger,
    seen::{Change, Contents, Entry, Id, Place, Rows, Seen, Stream, apply},
};

/// Later than all other observations of a test.
const LATE: Moment = Moment(100);

fn place(offset: u64) -> Place {
    Place { partition: 0, offset }
}

fn entry(id: Id, offset: u64) -> Entry {
    Entry { key: "k".into(), value: Some(id.to_string()), place: place(offset) }
}

fn log(ids: &[Id]) -> Vec<Entry> {
    ids.iter().zip(0..).map(|(id, offset)| entry(*id, offset)).collect()
}

fn sent(stream: Stream, id: Id) -> Seen {
    Seen::Sent { stream, id, change: Change { key: "k".into(), value: Some(id.to_string()) } }
}

fn acknowledged(id: Id, offset: u64) -> Seen {
    Seen::Acknowledged { id, place: place(offset) }
}

/// The writes 0 and 1, which are acknowledged at the moments 1 and 3.
fn two(stream: Stream) -> Vec<Seen> {
    vec![sent(stream, 0), acknowledged(0, 0), sent(stream, 1), acknowledged(1, 1)]
}

fn fork(since: u64) -> Seen {
    Seen::Fork { since: Moment(since) }
}

fn read(contents: Contents) -> Seen {
    Seen::Contents { began: LATE, contents }
}

fn orders(ids: &[Id]) -> Seen {
    read(Contents { orders: log(ids), ..Contents::default() })
}

fn received(id: Id, expected: u64) -> Seen {
    Seen::Received { first: place(id), expected, values: vec![id.to_string()] }
}

fn queue(outcomes: &[Id]) -> Contents {
    let outcomes = outcomes.iter().map(Id::to_string).collect();
    Contents { jobs: log(&[0, 1]), outcomes, ..Contents::default() }
}

fn row(stream: Stream, id: Option<Id>) -> Seen {
    let mut rows = Rows::new();
    apply(&mut rows, id.map(|id| entry(id, id)));
    Seen::Rows { stream, began: LATE, rows }
}

/// The name of the first finding, or "valid". The n-th observation is made at moment n.
fn ruling(before: &[Seen], then: &[Seen]) -> &'static str {
    let mut ledger = Ledger::default();
    let mut all = before.iter().chain(then).zip(0..);
    all.find_map(|(seen, at)| ledger.add(Moment(at), seen).err()).map_or("valid", |it| it.name)
}

#[test]
fn what_was_acknowledged_or_read_stays() {
    let before = two(Stream::Orders);
    assert_eq!(ruling(&before, &[orders(&[0, 1])]), "valid");
    assert_eq!(ruling(&before, &[orders(&[0])]), "app-lost");
    assert_eq!(ruling(&before[..3], &[orders(&[0])]), "valid");
    assert_eq!(ruling(&before[..3], &[received(1, 1), orders(&[0])]), "app-lost");
    assert_eq!(ruling(&two(Stream::Jobs), &[read(Contents::default())]), "app-lost");
}

#[test]
fn a_fork_loses_only_what_it_announces_and_only_once() {
    let before = two(Stream::Orders);
    assert_eq!(ruling(&before, &[fork(3), orders(&[0])]), "valid");
    assert_eq!(ruling(&before, &[fork(4), orders(&[0])]), "app-lost");
    assert_eq!(ruling(&before, &[fork(3), orders(&[0, 1]), orders(&[0])]), "app-lost");
}

#[test]
fn retention_deletes_only_what_is_old_enough() {
    let expiry = |before| Seen::Expiry { before: Moment(before) };
    let before = two(Stream::Orders);
    assert_eq!(ruling(&before, &[expiry(3), orders(&[])]), "valid");
    assert_eq!(ruling(&before, &[expiry(2), orders(&[])]), "app-lost");

    let before = [two(Stream::Jobs), vec![Seen::Finished("0".into())]].concat();
    assert_eq!(ruling(&before, &[expiry(1), read(queue(&[]))]), "valid");
    assert_eq!(ruling(&before, &[expiry(0), read(queue(&[]))]), "app-lost");
    let without_first_job = || read(Contents { jobs: vec![entry(1, 1)], ..queue(&[0]) });
    assert_eq!(ruling(&before, &[expiry(1), without_first_job()]), "valid");
    assert_eq!(ruling(&before, &[expiry(3), read(queue(&[2]))]), "app-phantom");

    let before = two(Stream::Accounts);
    assert_eq!(ruling(&before, &[expiry(3), row(Stream::Accounts, None)]), "app-lost");
}

#[test]
fn work_is_done_before_it_expires() {
    let left = |all: &[&[Seen]], contents| {
        let mut ledger = Ledger::default();
        for (seen, at) in all.concat().iter().zip(0..) {
            ledger.add(Moment(at), seen).unwrap();
        }
        ledger.add(LATE, &Seen::Expiry { before: Moment(1) }).unwrap();
        ledger.check_drained(&contents).err().map(|it| it.name)
    };
    let orders = two(Stream::Orders);
    assert_eq!(left(&[&orders, &[received(0, 0)]], Contents::default()), None);
    assert_eq!(left(&[&orders], Contents::default()), Some("app-skipped"));
    let jobs = two(Stream::Jobs);
    assert_eq!(left(&[&jobs, &[Seen::Finished("0".into())]], queue(&[1])), None);
    assert_eq!(left(&[&jobs], queue(&[1])), Some("app-job-dropped"));
}

#[test]
fn each_record_was_written_and_is_stored_once() {
    let before = two(Stream::Orders);
    assert_eq!(ruling(&before, &[orders(&[0, 1, 1])]), "app-duplicate");
    assert_eq!(ruling(&before, &[orders(&[0, 1, 2])]), "app-phantom");
    assert_eq!(ruling(&two(Stream::Jobs), &[orders(&[0])]), "app-phantom");
    let orders = vec![Entry { key: "other".into(), ..entry(0, 0) }];
    assert_eq!(ruling(&before, &[read(Contents { orders, ..Contents::default() })]), "app-phantom");
}

#[test]
fn the_acknowledged_records_of_a_key_are_in_order_in_one_partition() {
    let before = [sent(Stream::Orders, 0), sent(Stream::Orders, 1), acknowledged(1, 0)];
    assert_eq!(ruling(&before, &[orders(&[1, 0])]), "valid");
    assert_eq!(ruling(&before, &[acknowledged(0, 1), orders(&[1, 0])]), "app-key-order");
    let elsewhere = Entry { place: Place { partition: 1, offset: 0 }, ..entry(0, 0) };
    let contents = Contents { orders: vec![entry(1, 0), elsewhere], ..Contents::default() };
    assert_eq!(ruling(&before, &[read(contents)]), "app-key-order");
}

#[test]
fn a_member_continues_where_it_should() {
    let before = two(Stream::Orders);
    assert_eq!(ruling(&before, &[received(1, 1)]), "valid");
    assert_eq!(ruling(&before, &[received(1, 0)]), "app-skipped");
    assert_eq!(ruling(&before, &[received(0, 1)]), "app-commit-lost");
}

#[test]
fn an_offset_is_between_the_last_commit_and_the_first_order_that_is_not_received() {
    let before = [two(Stream::Orders), vec![received(0, 0), Seen::Committed(place(1))]].concat();
    let at = |offset| {
        read(Contents { committed: vec![offset], orders: log(&[0, 1]), ..Contents::default() })
    };
    assert_eq!(ruling(&before, &[at(1)]), "valid");
    assert_eq!(ruling(&before, &[at(0)]), "app-commit-lost");
    assert_eq!(ruling(&before, &[fork(5), at(0)]), "valid");
    assert_eq!(ruling(&before, &[at(2)]), "app-skipped");
    assert_eq!(ruling(&before, &[received(1, 1), at(2)]), "valid");
    assert_eq!(ruling(&before, &[received(1, 1), at(3)]), "app-skipped");
}

#[test]
fn a_key_shows_its_last_write() {
    for stream in Stream::KEYED {
        let mut before = two(stream);
        assert_eq!(ruling(&before, &[row(stream, Some(1))]), "valid");
        assert_eq!(ruling(&before, &[row(stream, Some(0))]), "app-stale-value");
        assert_eq!(ruling(&before, &[fork(3), row(stream, Some(0))]), "valid");
        assert_eq!(ruling(&before, &[row(stream, None)]), "app-lost");
        before.push(Seen::Sent { stream, id: 2, change: Change { key: "k".into(), value: None } });
        assert_eq!(ruling(&before, &[row(stream, Some(1)), row(stream, None)]), "valid");
        before.push(acknowledged(2, 2));
        assert_eq!(ruling(&before, &[row(stream, Some(1))]), "app-tombstone-missed");
    }
}

#[test]
fn a_job_has_one_outcome_and_keeps_it() {
    let before = [two(Stream::Jobs), vec![Seen::Finished("0".into())]].concat();
    assert_eq!(ruling(&before, &[read(queue(&[0]))]), "valid");
    assert_eq!(ruling(&before, &[read(queue(&[0, 0]))]), "app-job-repeated");
    assert_eq!(ruling(&before, &[read(queue(&[0, 2]))]), "app-phantom");
    assert_eq!(ruling(&before, &[read(queue(&[]))]), "app-lost");
    assert_eq!(ruling(&before, &[fork(4), read(queue(&[]))]), "valid");
}

#[test]
fn in_the_end_no_order_and_no_job_is_left() {
    let left = |contents| Ledger::default().check_drained(&contents).err().map(|it| it.name);
    assert_eq!(left(queue(&[1, 0])), None);
    assert_eq!(left(queue(&[1])), Some("app-job-dropped"));
    assert_eq!(left(Contents { orders: log(&[0]), ..Contents::default() }), Some("app-skipped"));
}
