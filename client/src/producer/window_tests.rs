use std::sync::Arc;

use proptest::prelude::*;
use quorate_proto::{refusals::Refusal, v1 as wire};
use tokio::sync::{Semaphore, oneshot::Receiver};

use super::*;
use crate::position::Position;

type Ticket = Receiver<Result<Appended>>;

struct Bench {
    window: Window,
    bytes: Arc<Semaphore>,
}

impl Bench {
    fn new(target_bytes: usize) -> Self {
        Self { window: Window::new(0, 32, target_bytes), bytes: Arc::new(Semaphore::new(1 << 20)) }
    }

    fn submit(&mut self, values: &[&'static str], exact: bool) -> Ticket {
        self.submit_with(values, exact, None)
    }

    fn submit_with(
        &mut self,
        values: &[&'static str],
        exact: bool,
        receipt: Option<oneshot::Sender<Receipt>>,
    ) -> Ticket {
        let (answer, ticket) = oneshot::channel();
        let bytes = self.bytes.clone().try_acquire_many_owned(10).unwrap();
        self.window.submit(Submission {
            batch: Batch::of(values.iter().copied()).unwrap(),
            exact,
            at: crate::runtime::now(),
            caller: Caller { answer, receipt, _bytes: bytes },
        });
        ticket
    }

    fn sent(&mut self) -> Vec<(u64, u32)> {
        let mut sent = Vec::new();
        self.window.pack();
        self.window
            .send(Moment::now(), |sequence, batch, _| sent.push((sequence, batch.record_count())));
        sent
    }
}

fn appended(first: u64, next: u64) -> Appended {
    Appended {
        first_offset: first,
        next_offset: next,
        timestamp_ms: 1,
        deduplicated: false,
        incarnation: 1,
        position: Position::from_bytes(Default::default()),
        stamp: None,
    }
}

fn refusal(kind: wire::ErrorKind, retryable: bool, effect: wire::Effect) -> Error {
    Error::from_detail(wire::ErrorDetail {
        kind: kind.into(),
        retryable,
        effect: effect.into(),
        stamp: Some(wire::Stamp::default()),
        ..Default::default()
    })
}

fn offsets(ticket: &mut Ticket) -> (u64, u64) {
    let appended = ticket.try_recv().unwrap().unwrap();
    (appended.first_offset, appended.next_offset)
}

fn effect(ticket: &mut Ticket) -> Effect {
    ticket.try_recv().unwrap().unwrap_err().effect()
}

#[test]
fn records_that_wait_are_packed_and_each_caller_gets_its_own_offsets() {
    let mut bench = Bench::new(1000);
    let mut early: Vec<_> = (0..EAGER_BATCHES)
        .map(|_| {
            let ticket = bench.submit(&["x"], false);
            assert_eq!(bench.sent().len(), 1, "the first few are sent at once");
            ticket
        })
        .collect();
    let mut a = bench.submit(&["a"], false);
    let mut b = bench.submit(&["b", "c"], false);
    assert_eq!(bench.sent(), [], "the others wait");
    bench.window.acknowledge(0, &appended(10, 11), &[]).unwrap();
    assert_eq!(offsets(&mut early[0]), (10, 11));
    assert_eq!(bench.sent(), [(4, 3)]);
    for tag in 1..4 {
        bench.window.acknowledge(tag, &appended(10 + tag, 11 + tag), &[]).unwrap();
    }
    bench.window.acknowledge(4, &appended(20, 23), &[]).unwrap();
    assert_eq!((offsets(&mut a), offsets(&mut b)), ((20, 21), (21, 23)));
    assert!(bench.window.is_empty());
    assert_eq!(bench.window.acknowledged(), 5);
    assert_eq!(bench.bytes.available_permits(), 1 << 20, "all bytes are returned");
}

#[test]
fn only_a_batch_with_a_caller_that_wants_a_receipt_asks_for_one() {
    let mut bench = Bench::new(1000);
    let (sender, mut receipt) = oneshot::channel();
    let _others = [bench.submit(&["a"], true), bench.submit(&["b"], false)];
    let mut ticket = bench.submit_with(&["c"], false, Some(sender));
    bench.window.pack();
    for connection in ["first", "second"] {
        bench.window.disconnected(true);
        let mut asked = Vec::new();
        bench.window.send(Moment::now(), |_, _, receipt| asked.push(receipt));
        assert_eq!(asked, [false, true], "on the {connection} connection");
    }
    bench.window.acknowledge(0, &appended(0, 1), &[]).unwrap();
    bench.window.acknowledge(1, &appended(1, 3), &[1, 3]).unwrap();
    assert_eq!(offsets(&mut ticket), (2, 3));
    assert_eq!(receipt.try_recv().unwrap().durable_on, [1, 3]);
}

#[test]
fn exact_batches_are_never_packed() {
    let mut bench = Bench::new(1000);
    let _tickets = [
        bench.submit(&["a"], true),
        bench.submit(&["b"], false),
        bench.submit(&["c"], false),
        bench.submit(&["d"], true),
        bench.submit(&["e"], true),
    ];
    assert_eq!(bench.sent(), [(0, 1), (1, 2), (2, 1), (3, 1)]);
}

#[test]
fn a_reconnect_resends_everything_in_order_with_the_same_numbers() {
    let mut bench = Bench::new(1);
    let mut tickets: Vec<_> = (0..6).map(|_| bench.submit(&["a", "b"], true)).collect();
    assert_eq!(bench.sent(), (0..6).map(|n| (n, 2)).collect::<Vec<_>>());
    bench.window.acknowledge(0, &appended(0, 2), &[]).unwrap();
    bench.window.disconnected(true);
    assert_eq!(bench.sent(), (1..6).map(|n| (n, 2)).collect::<Vec<_>>());
    assert_eq!(bench.sent(), []);
    for n in 1..6 {
        bench.window.acknowledge(n, &appended(n * 2, n * 2 + 2), &[]).unwrap();
    }
    for (n, ticket) in (0..).zip(&mut tickets) {
        assert_eq!(offsets(ticket), (n * 2, n * 2 + 2));
    }
}

#[test]
fn answers_that_do_not_match_are_rejected() {
    let mut bench = Bench::new(1000);
    let mut ticket = bench.submit(&["a", "b"], true);
    assert!(bench.window.acknowledge(0, &appended(0, 2), &[]).is_err(), "nothing was sent");
    bench.sent();
    assert!(bench.window.acknowledge(1, &appended(0, 2), &[]).is_err(), "another batch");
    assert!(bench.window.acknowledge(0, &appended(0, 3), &[]).is_err(), "another count");
    assert!(bench.window.acknowledge(0, &appended(u64::MAX, 1), &[]).is_err());
    assert!(ticket.try_recv().is_err(), "still unanswered");
    bench.window.acknowledge(0, &appended(0, 2), &[]).unwrap();
}

#[test]
fn what_a_refusal_means_for_later_batches() {
    use Effect::{None, Unknown};
    use wire::{Effect as E, ErrorKind as K};
    // What happened to the first batch before, whether its connection was lost, and its refusal =>
    // the effects for the first batch, for one sent after it, and for one that was never sent.
    let table: [(&str, bool, Error, [Effect; 3]); 5] = [
        ("first attempt", false, refusal(K::LogRecreated, false, E::None), [None, None, None]),
        ("after a cut", true, refusal(K::LogRecreated, false, E::None), [Unknown, Unknown, None]),
        ("fenced after a cut", true, refusal(K::Fenced, false, E::None), [None, None, None]),
        (
            "unknown",
            false,
            refusal(K::ProducerUnknown, false, E::Unknown),
            [Unknown, Unknown, None],
        ),
        ("reused", false, refusal(K::SequenceReused, false, E::None), [None, None, None]),
    ];
    for (what, cut, error, expected) in table {
        let mut bench = Bench::new(1000);
        let mut tickets = vec![bench.submit(&["a"], true), bench.submit(&["b"], true)];
        bench.sent();
        if cut {
            bench.window.disconnected(true);
            bench.sent();
        }
        tickets.push(bench.submit(&["c"], true));
        let (done, mut flushed) = oneshot::channel();
        bench.window.flush(done);
        let Verdict::Fatal(error) = bench.window.refuse(0, error) else { panic!("{what}") };
        bench.window.fail(&error);
        let effects: Vec<_> = tickets.iter_mut().map(effect).collect();
        assert_eq!(effects, expected, "{what}");
        assert!(flushed.try_recv().unwrap().is_err());
        assert_eq!(bench.bytes.available_permits(), 1 << 20);
    }
}

#[test]
fn a_deadline_knows_what_was_never_sent_or_always_refused() {
    let late = || Error::deadline(Effect::None, "late");
    // Never sent.
    let mut bench = Bench::new(1000);
    let mut ticket = bench.submit(&["a"], true);
    bench.window.pack();
    bench.window.fail(&late());
    assert_eq!(effect(&mut ticket), Effect::None);
    // Sent, no answer.
    let mut ticket = bench.submit(&["a"], true);
    bench.sent();
    bench.window.fail(&late());
    assert_eq!(effect(&mut ticket), Effect::Unknown);
    // Sent, and refused without effect.
    let mut ticket = bench.submit(&["a"], true);
    let busy = refusal(wire::ErrorKind::ResourceExhausted, true, wire::Effect::None);
    let [(sequence, _)] = bench.sent()[..] else { panic!("one batch") };
    assert!(matches!(bench.window.refuse(sequence, busy), Verdict::Resend(_)));
    bench.window.disconnected(true);
    bench.window.fail(&late());
    assert_eq!(effect(&mut ticket), Effect::None);
    // Sent on a connection that could not be made.
    let mut ticket = bench.submit(&["a"], true);
    bench.sent();
    bench.window.disconnected(false);
    bench.window.fail(&late());
    assert_eq!(effect(&mut ticket), Effect::None);
}

#[test]
fn a_stale_batch_is_answered_and_the_others_go_on() {
    let mut bench = Bench::new(1000);
    let mut stale = bench.submit(&["a"], true);
    let mut next = bench.submit(&["b"], true);
    bench.sent();
    let error = refusal(wire::ErrorKind::SequenceStale, false, wire::Effect::Applied);
    assert!(matches!(bench.window.refuse(0, error), Verdict::Answered));
    assert_eq!(effect(&mut stale), Effect::Applied);
    bench.window.acknowledge(1, &appended(5, 6), &[]).unwrap();
    assert_eq!(offsets(&mut next), (5, 6));
}

#[test]
fn a_forgotten_producer_may_begin_again_unless_something_is_in_doubt() {
    let unknown = |next_offset| {
        let meaning = Refusal::of(wire::ErrorKind::ProducerUnknown).detail("forgotten");
        Error::from_detail(wire::ErrorDetail { next_offset: Some(next_offset), ..meaning })
    };
    let mut bench = Bench::new(1000);
    let mut answered = bench.submit(&["a"], true);
    bench.sent();
    bench.window.acknowledge(0, &appended(0, 1), &[]).unwrap();
    offsets(&mut answered);
    let mut tickets = [bench.submit(&["b"], true), bench.submit(&["c"], true)];
    assert_eq!(bench.sent(), [(1, 1), (2, 1)]);
    assert!(matches!(bench.window.refuse(1, unknown(5)), Verdict::Forgotten(_)));
    bench.window.renumber();
    assert_eq!(bench.sent(), [(0, 1), (1, 1)]);
    bench.window.acknowledge(0, &appended(7, 8), &[]).unwrap();
    assert_eq!(offsets(&mut tickets[0]), (7, 8));
    // If the log has grown, the other batch may be in it, under its old sequence.
    bench.window.disconnected(true);
    bench.sent();
    assert!(matches!(bench.window.refuse(1, unknown(8)), Verdict::Forgotten(_)));
    bench.sent();
    let Verdict::Fatal(error) = bench.window.refuse(1, unknown(9)) else { panic!("in doubt") };
    bench.window.fail(&error);
    assert_eq!(effect(&mut tickets[1]), Effect::Unknown);
    // Sequence 0 is accepted from unknown producers, so this refusal is an error.
    let mut bench = Bench::new(1000);
    let _ticket = bench.submit(&["a"], true);
    bench.sent();
    assert!(matches!(bench.window.refuse(0, unknown(0)), Verdict::Fatal(_)));
}

#[test]
fn a_producer_may_end_when_its_first_batch_can_not_come_again() {
    let mut bench = Bench::new(1000);
    assert!(!bench.window.may_end(), "the log does not know the producer");
    let _first = bench.submit(&["a"], true);
    bench.sent();
    assert!(!bench.window.may_end(), "it waits for an answer");
    bench.window.acknowledge(0, &appended(0, 1), &[]).unwrap();
    assert!(bench.window.may_end());
    // A late copy of any other batch would be refused.
    let _second = bench.submit(&["b"], true);
    bench.sent();
    bench.window.disconnected(true);
    bench.sent();
    bench.window.acknowledge(1, &appended(1, 2), &[]).unwrap();
    assert!(bench.window.may_end());
    // A late copy of the first batch would be appended again.
    bench.window.renumber();
    let _first = bench.submit(&["c"], true);
    bench.sent();
    bench.window.disconnected(true);
    bench.sent();
    bench.window.acknowledge(0, &appended(2, 3), &[]).unwrap();
    assert!(!bench.window.may_end());
}

#[test]
fn doubt_begins_with_the_first_copy() {
    let mut bench = Bench::new(1000);
    let mut ticket = bench.submit(&["a"], true);
    bench.sent();
    assert!(bench.window.in_doubt_since().is_none(), "an answer is on its way");
    bench.window.disconnected(true);
    let since = bench.window.in_doubt_since().expect("it may have been delivered");
    bench.sent();
    bench.window.disconnected(false);
    let still = bench.window.in_doubt_since().expect("another copy changes nothing");
    assert_eq!(since.until(&still), Duration::ZERO);
    bench.sent();
    bench.window.acknowledge(0, &appended(0, 1), &[]).unwrap();
    offsets(&mut ticket);
    assert!(bench.window.in_doubt_since().is_none());
}

#[test]
fn a_flush_waits_for_exactly_what_was_before_it() {
    let mut bench = Bench::new(1000);
    let (done, mut nothing) = oneshot::channel();
    bench.window.flush(done);
    assert!(nothing.try_recv().unwrap().is_ok());
    let _a = bench.submit(&["a"], true);
    let (done, mut first) = oneshot::channel();
    bench.window.flush(done);
    let _b = bench.submit(&["b"], true);
    bench.sent();
    assert!(first.try_recv().is_err());
    bench.window.acknowledge(0, &appended(0, 1), &[]).unwrap();
    assert!(first.try_recv().unwrap().is_ok());
}

#[test]
fn silence_is_waited_for_longer_each_time() {
    let waits: Vec<_> = (0..6).map(|n| answer_timeout(n).as_secs()).collect();
    assert_eq!(waits, [3, 6, 12, 24, 30, 30]);
    assert_eq!(answer_timeout(u32::MAX).as_secs(), 30);
}

#[derive(Clone, Debug)]
enum Step {
    Submit(u8, bool),
    Send,
    Acknowledge,
    Disconnect,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (1..5_u8, any::<bool>()).prop_map(|(n, exact)| Step::Submit(n, exact)),
        3 => Just(Step::Send),
        3 => Just(Step::Acknowledge),
        1 => Just(Step::Disconnect),
    ]
}

proptest! {
    /// Whatever happens, records are sent in the order in which they were submitted, each sequence
    /// always has the same bytes, and the number of batches in flight stays within its limit.
    #[test]
    fn numbers_keep_their_bytes(steps in prop::collection::vec(step(), 1..200)) {
        let mut bench = Bench::new(40);
        let mut tickets = Vec::new();
        let mut numbered: Vec<Batch> = Vec::new();
        let (mut submitted, mut outstanding) = (Vec::new(), VecDeque::new());
        let mut count = 0_usize;
        for step in steps {
            match step {
                Step::Submit(n, exact) => {
                    let values: Vec<String> = (0..n).map(|n| format!("{count}.{n}")).collect();
                    count += 1;
                    submitted.extend(values.clone());
                    let (answer, ticket) = oneshot::channel();
                    let bytes = bench.bytes.clone().try_acquire_owned().unwrap();
                    bench.window.submit(Submission {
                        batch: Batch::of(values).unwrap(), exact, at: crate::runtime::now(),
                        caller: Caller { answer, receipt: None, _bytes: bytes },
                    });
                    tickets.push(ticket);
                }
                Step::Send => {
                    bench.window.pack();
                    bench.window.send(Moment::now(), |sequence, batch, _| {
                        match numbered.get(sequence as usize) {
                            Some(known) => assert_eq!(known, batch),
                            None => {
                                assert_eq!(sequence as usize, numbered.len());
                                numbered.push(batch.clone());
                            }
                        }
                        outstanding.push_back(sequence);
                    });
                    prop_assert!(outstanding.len() <= 32);
                }
                Step::Acknowledge => {
                    if let Some(sequence) = outstanding.pop_front() {
                        let records = u64::from(numbered[sequence as usize].record_count());
                        let first = numbered[..sequence as usize].iter()
                            .map(|b| u64::from(b.record_count())).sum();
                        let done = bench.window.acknowledge(sequence, &appended(first, first + records), &[]);
                        prop_assert!(done.is_ok());
                    }
                }
                Step::Disconnect => {
                    bench.window.disconnected(true);
                    outstanding.clear();
                }
            }
        }
        let went_out: Vec<String> = numbered.iter()
            .flat_map(|batch| crate::batch::Records::of(batch.bytes().clone()))
            .map(|record| String::from_utf8(record.unwrap().value.to_vec()).unwrap())
            .collect();
        prop_assert_eq!(&went_out[..], &submitted[..went_out.len()]);
        // The offsets of the answered tickets have no gaps.
        let mut next = 0;
        for ticket in &mut tickets {
            let Ok(answer) = ticket.try_recv() else { break };
            let answer = answer.unwrap();
            prop_assert_eq!(answer.first_offset, next);
            next = answer.next_offset;
        }
    }
}
