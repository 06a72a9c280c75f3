//! The window against a model of the log, on a network that loses, delays and refuses attempts.

use std::{collections::VecDeque, time::Duration};

use kafka_protocol::ResponseError;
use quorate_client::{Appended, Batch, CountingOptions, Error, Position};
use quorate_proto::{
    refusals::Refusal as Meaning,
    v1::{ErrorKind as Kind, Stamp},
};
use rand::{Rng, SeedableRng, rngs::StdRng};
use tokio::{sync::oneshot, time::Instant};

use super::{
    beginning::Beginning,
    ids::{self, Own, Sequence},
    window::{Destination, Failed, Job, Producer, Step, Window},
};
use crate::refusal::Refusal;

const TIMEOUT: Duration = Duration::from_secs(10);
/// Issued in 1970.
const OLD_ID: i64 = 7;

type Attempt = (Batch, CountingOptions);
type Outcome = oneshot::Receiver<Result<Appended, Failed>>;

fn refused(kind: Kind) -> Error {
    let mut detail = Meaning::of(kind).detail("refused");
    detail.stamp = Some(Stamp::default());
    Error::from_detail(detail)
}

fn lost() -> Error {
    Error::from_detail(Meaning::of(Kind::Unavailable).in_doubt().detail("lost"))
}

/// Batch `n` has one record.
fn batch(n: u32) -> Batch {
    Batch::of([n.to_string()]).unwrap()
}

#[derive(Default)]
struct Log {
    batches: Vec<(Batch, Sequence)>,
    refuses: Option<Kind>,
}

impl Log {
    fn append(&mut self, (batch, options): Attempt) -> Result<Appended, Error> {
        let sequence = Sequence { epoch: options.epoch, first: options.sequence };
        let last = self.batches.last().map(|(_, last)| *last);
        if last.is_some_and(|last| last.epoch > sequence.epoch) {
            return Err(refused(Kind::ProducerFenced));
        }
        let original = self.batches.iter().position(|(_, earlier)| *earlier == sequence);
        let offset = original.unwrap_or(self.batches.len()) as u64;
        if original.is_none() {
            self.refuses.map_or(Ok(()), |kind| Err(refused(kind)))?;
            match last {
                None if sequence.first == 0 || options.may_resume => {}
                None => return Err(refused(Kind::ProducerUnknown)),
                Some(last) if last.after(1) == sequence => {}
                Some(last) if last.epoch < sequence.epoch && sequence.first == 0 => {}
                Some(_) => return Err(refused(Kind::SequenceGap)),
            }
            self.batches.push((batch, sequence));
        }
        Ok(Appended {
            first_offset: offset,
            next_offset: offset + 1,
            timestamp_ms: 0,
            deduplicated: original.is_some(),
            incarnation: 1,
            position: Position::from_bytes(Default::default()),
            stamp: None,
        })
    }

    fn offsets_of(&self, n: u32) -> Vec<u64> {
        let all = self.batches.iter().zip(0..);
        all.filter(|((stored, _), _)| *stored == batch(n)).map(|(_, offset)| offset).collect()
    }
}

struct World {
    window: Window,
    log: Log,
    now: Instant,
    unanswered: VecDeque<Attempt>,
    /// Attempts that were given up, and may still reach the log.
    late: Vec<Attempt>,
    /// For the batches that are submitted.
    is_continued: bool,
}

impl World {
    fn new(producer: Producer) -> Self {
        let (window, now) = (Window::new(producer, None), Instant::now());
        Self {
            window,
            log: Log::default(),
            now,
            unanswered: VecDeque::new(),
            late: Vec::new(),
            is_continued: false,
        }
    }

    fn submit(&mut self, n: u32) -> Outcome {
        let may_be_forgotten = matches!(self.window.producer, Producer::Client(OLD_ID));
        let beginning = Beginning { recorded: None, may_be_forgotten };
        let destination = Destination { log: "t".into(), incarnation: 1, tag: None, beginning };
        self.submit_as(n, Ok((batch(n), destination)))
    }

    /// An idempotent producer gives batch `n` the sequence `n`.
    fn submit_as(&mut self, n: u32, content: Result<(Batch, Destination), Refusal>) -> Outcome {
        let idempotent = matches!(self.window.producer, Producer::Client(_));
        let (reply, outcome) = oneshot::channel();
        self.window.push(Job {
            content,
            sequence: idempotent.then_some(Sequence { epoch: 0, first: n }),
            records: 1,
            is_continued: self.is_continued,
            deadline: self.now + TIMEOUT,
            reply,
            _memory: None,
            _turn: None,
        });
        outcome
    }

    /// Returns whether there are batches.
    fn advance(&mut self) -> bool {
        let send = |_: &_, batch, options: &_| self.unanswered.push_back((batch, *options));
        match self.window.advance(self.now, send) {
            Step::Idle => return false,
            Step::Wait => assert!(!self.unanswered.is_empty(), "nothing would end the wait"),
            Step::Retry(_) => self.now += Duration::from_millis(300),
        }
        true
    }

    /// Runs without faults until all batches are answered.
    fn settle(&mut self) {
        while self.advance() {
            if let Some(attempt) = self.unanswered.pop_front() {
                self.window.answer(self.log.append(attempt));
            }
        }
    }

    fn outcome(&mut self, mut outcome: Outcome) -> Result<u64, Failed> {
        self.settle();
        outcome.try_recv().unwrap().map(|appended| appended.first_offset)
    }

    fn send(&mut self, n: u32) -> Result<u64, ResponseError> {
        let outcome = self.submit(n);
        self.outcome(outcome).map_err(|failed| failed.refusal.error)
    }

    fn stumble(&mut self, random: &mut StdRng) {
        self.advance();
        if !self.late.is_empty() && random.random_ratio(1, 4) {
            let late = self.late.swap_remove(random.random_range(0..self.late.len()));
            let _nobody_listens = self.log.append(late);
        }
        match random.random_range(0..40) {
            0 => self.now += TIMEOUT / 2,
            1 => self.log.refuses = Some(Kind::LogFull),
            2..8 => self.log.refuses = None,
            _ => {}
        }
        let Some(attempt) = self.unanswered.pop_front() else { return };
        self.window.answer(match random.random_range(0..12) {
            0 => Err(refused(Kind::ResourceExhausted)),
            1 => self.log.append(attempt).and(Err(lost())),
            2 => {
                self.late.push(attempt);
                Err(lost())
            }
            _ => self.log.append(attempt),
        });
    }
}

#[test]
fn an_idempotent_producer_gets_only_offsets_and_retriable_errors() {
    const BATCHES: u32 = 30;
    let mut failures = 0;
    for seed in 0..300 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world =
            World::new(Producer::Client(if seed % 2 == 0 { OLD_ID } else { ids::issue() }));
        let (mut acknowledged, mut next, mut failed) = (0, 0, false);
        let mut in_flight = VecDeque::new();
        while acknowledged < BATCHES {
            // The client may send another batch before it has read an error.
            if !failed && in_flight.len() < 5 && next < BATCHES && random.random() {
                in_flight.push_back((next, world.submit(next)));
                next += 1;
            }
            world.stumble(&mut random);
            if let Some((n, outcome)) = in_flight.front_mut().filter(|_| random.random())
                && let Ok(outcome) = outcome.try_recv()
            {
                match outcome {
                    Ok(appended) => {
                        assert_eq!(appended.first_offset, u64::from(*n), "seed {seed}");
                        acknowledged = *n + 1;
                    }
                    Err(Failed { refusal, .. }) => {
                        assert!(refusal.error.is_retriable(), "seed {seed}: {refusal:?}");
                        (failed, failures) = (true, failures + 1);
                    }
                }
                in_flight.pop_front();
            }
            if in_flight.is_empty() {
                (next, failed) = (acknowledged, false);
            }
        }
        assert!(
            world.log.batches.iter().map(|(stored, _)| stored.clone()).eq((0..BATCHES).map(batch))
        );
    }
    assert!(failures > 300, "{failures}");
}

#[test]
fn batches_without_an_id_keep_their_order_and_a_definite_failure_never_appears() {
    let (mut definite, mut appended_in_doubt) = (0, 0);
    for seed in 0..1000 {
        let mut random = StdRng::seed_from_u64(seed);
        let mut world = World::new(Producer::Own(Own::new()));
        let mut outcomes = Vec::new();
        for n in 0..40 {
            outcomes.push(world.submit(n));
            (0..random.random_range(0..6)).for_each(|_| world.stumble(&mut random));
        }
        world.log.refuses = None;
        world.settle();
        for late in std::mem::take(&mut world.late) {
            let _nobody_listens = world.log.append(late);
        }
        let mut in_order = Vec::new();
        for (mut outcome, n) in outcomes.into_iter().zip(0..) {
            let offsets = world.log.offsets_of(n);
            match outcome.try_recv().unwrap().map_err(|failed| failed.refusal.error) {
                Ok(appended) => assert_eq!(offsets, [appended.first_offset], "seed {seed}"),
                Err(ResponseError::RequestTimedOut) => {
                    assert!(offsets.len() <= 1, "seed {seed}");
                    appended_in_doubt += offsets.len();
                }
                Err(code) => {
                    assert_eq!(
                        (code, offsets.len()),
                        (ResponseError::PolicyViolation, 0),
                        "seed {seed}"
                    );
                    definite += 1;
                }
            }
            in_order.extend(offsets);
        }
        assert!(in_order.is_sorted(), "seed {seed}");
    }
    assert!(definite > 50 && appended_in_doubt > 50, "{definite}, {appended_in_doubt}");
}

#[test]
fn an_old_producer_resumes_but_not_after_a_failed_batch() {
    let mut world = World::new(Producer::Client(OLD_ID));
    let unknown_topic = Refusal::new(ResponseError::UnknownTopicOrPartition, "");
    drop(world.submit_as(500, Err(unknown_topic)));
    assert_eq!(world.send(501), Err(ResponseError::UnknownTopicOrPartition));
    assert_eq!((world.send(500), world.send(501)), (Ok(0), Ok(1)));

    let mut world = World::new(Producer::Client(OLD_ID));
    drop(world.submit_as(500, Err(Refusal::new(ResponseError::MessageTooLarge, ""))));
    assert_eq!(world.send(501), Err(ResponseError::UnknownProducerId));
}

#[test]
fn a_forgotten_producer_resumes_only_with_the_batch_that_it_repeats_first() {
    let repeat = Err(ResponseError::RequestTimedOut);
    let mut world = World::new(Producer::Client(OLD_ID));
    assert_eq!(world.send(501), repeat, "its predecessor has gone to another gateway");
    assert_eq!([500, 501].map(|n| world.send(n)), [repeat, repeat]);
    assert_eq!([500, 501].map(|n| world.send(n)), [Ok(0), Ok(1)]);

    let mut world = World::new(Producer::Client(OLD_ID));
    assert_eq!([500, 501].map(|n| world.send(n)), [repeat, repeat]);
    assert_eq!([501, 501].map(|n| world.send(n)), [Err(ResponseError::UnknownProducerId); 2]);
}

#[test]
fn a_young_producer_is_told_to_start_again_only_when_it_insists() {
    let mut world = World::new(Producer::Client(ids::issue()));
    for forgotten in [false, true] {
        let outcome = world.submit(3);
        let failed = world.outcome(outcome).unwrap_err();
        assert_eq!(
            (failed.refusal.error, failed.forgotten),
            (ResponseError::UnknownProducerId, forgotten)
        );
    }
}

#[test]
fn a_gap_waits_for_a_batch_in_another_gateway() {
    let mut world = World::new(Producer::Client(ids::issue()));
    let second = world.submit(1);
    world.advance();
    let attempt = world.unanswered.pop_front().unwrap();
    let first = (batch(0), CountingOptions { sequence: 0, ..attempt.1 });
    world.window.answer(world.log.append(attempt));
    world.advance();
    world.advance();
    let attempt = world.unanswered.pop_front().unwrap();
    world.window.answer(world.log.append(attempt));
    world.log.append(first).unwrap();
    assert_eq!(world.outcome(second), Ok(1));
}

#[test]
fn a_client_that_gives_up_on_a_batch_learns_of_the_gap() {
    let mut world = World::new(Producer::Client(ids::issue()));
    assert_eq!(world.send(0), Ok(0));
    world.log.refuses = Some(Kind::StorageFull);
    assert_eq!(world.send(1), Err(ResponseError::KafkaStorageError));
    world.log.refuses = None;
    assert_eq!(world.send(2), Err(ResponseError::KafkaStorageError));
    assert_eq!(world.send(2), Err(ResponseError::OutOfOrderSequenceNumber));
}

#[test]
fn only_a_fence_is_definite_after_a_lost_answer() {
    for (kind, expected) in [
        (Kind::Fenced, ResponseError::PolicyViolation),
        (Kind::NotAllowed, ResponseError::RequestTimedOut),
        (Kind::LogRecreated, ResponseError::RequestTimedOut),
    ] {
        let mut world = World::new(Producer::Client(ids::issue()));
        let outcome = world.submit(0);
        world.advance();
        world.unanswered.clear();
        world.window.answer(Err(lost()));
        world.log.refuses = Some(kind);
        assert_eq!(world.outcome(outcome).unwrap_err().refusal.error, expected, "{kind:?}");
    }
}

#[test]
fn ids_are_positive_and_age_after_a_day() {
    let (id, hour) = (ids::issue(), 1 << 43);
    assert!(id > 0 && !ids::is_old(id - 22 * hour) && ids::is_old(id - 24 * hour));
    assert_eq!(&ids::stored(0x0102).0, b"kafka\0\0\0\0\0\0\0\0\0\x01\x02");
}

#[test]
fn no_piece_is_appended_after_a_refused_piece_of_its_batch() {
    for producer in [Producer::Own(Own::new()), Producer::Client(ids::issue())] {
        let mut world = World::new(producer);
        let mut outcomes = Vec::new();
        for (n, is_continued) in [(0, true), (1, true), (2, false)] {
            world.is_continued = is_continued;
            outcomes.push(world.submit(n));
        }
        world.advance();
        world.unanswered.pop_front();
        world.window.answer(Err(refused(Kind::Invalid)));
        while let Some(attempt) = world.unanswered.pop_front() {
            world.window.answer(world.log.append(attempt));
        }
        for outcome in outcomes {
            assert!(world.outcome(outcome).is_err());
        }
        assert!(world.log.batches.is_empty());
    }
}
