//! Producers whose sequences count records.

use proptest::{collection::vec, prelude::*};
use quorate_state_machine::{
    batch::{RecordRef, encode},
    command::*,
    level::FormatLevel,
    limits::{COUNTED_WINDOW, PRODUCER_TTL_MS},
    mirror::Role,
    outcome::{Accepted, Refused},
    producers::{Counting, SEQUENCES},
    types::*,
};

use crate::{
    copies::{self, Group, NOW, begin, finish, name, one},
    mirrors::{self, Runner, create_log},
};

const PRODUCER: ProducerId = ProducerId([7; 16]);

fn batch(count: u32, value: &[u8]) -> Batch {
    let records = (0..count).map(|_| RecordRef { value, ..RecordRef::default() });
    Batch::validate(encode(records), None).unwrap()
}

fn append(epoch: u32, sequence: u64, count: u32, may_resume: bool) -> Append {
    let mut append = copies::append(None, Some(sequence));
    append.parts[0].counting = Some(Counting { epoch, may_resume });
    append.parts[0].batch = batch(count, b"x");
    append
}

fn group() -> Group {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(create_log());
    group
}

#[derive(Debug, PartialEq)]
enum Got {
    New(u64),
    Again(u64),
    Gap(u64),
    Stale,
    Reused,
    Unknown,
    Fenced,
}
use Got::*;

fn got(result: Result<Accepted, Refused>) -> Got {
    match result {
        Ok(Accepted::Appended(parts)) if parts[0].deduplicated => Again(parts[0].first_offset.0),
        Ok(Accepted::Appended(parts)) => New(parts[0].first_offset.0),
        Err(Refused::SequenceGap { expected, .. }) => Gap(expected.0),
        Err(Refused::SequenceStale { .. }) => Stale,
        Err(Refused::SequenceReused { .. }) => Reused,
        Err(Refused::ProducerUnknown { .. }) => Unknown,
        Err(Refused::ProducerFenced { .. }) => Fenced,
        other => panic!("{other:?}"),
    }
}

/// Each step: epoch, sequence, records, whether it may resume, and the outcome.
#[track_caller]
fn expect<const N: usize>(group: &mut Group, steps: [(u32, u64, u32, bool, Got); N]) {
    for (n, (epoch, sequence, count, may_resume, expected)) in steps.into_iter().enumerate() {
        assert_eq!(
            got(group.run(append(epoch, sequence, count, may_resume))),
            expected,
            "step {n}"
        );
    }
}

#[test]
fn epochs_restart_and_fence() {
    expect(
        &mut group(),
        [
            (3, 2, 1, false, Unknown),
            (3, 0, 2, false, New(0)),
            (3, 3, 1, true, Gap(2)),
            (3, 2, 3, false, New(2)),
            (3, 0, 2, false, Again(0)),
            (3, 0, 1, false, Reused),
            (3, 3, 2, false, Reused),
            (2, 5, 1, false, Fenced),
            (4, 5, 1, true, Gap(0)),
            // The refusal has not raised the epoch.
            (3, 5, 1, false, New(5)),
            (4, 0, 2, false, New(6)),
            (4, 0, 2, false, Again(6)),
            (4, 5, 1, false, Gap(2)),
            (3, 5, 1, false, Fenced),
        ],
    );
}

#[test]
fn sequences_wrap_and_what_precedes_a_resumption_is_not_reported_as_appended() {
    expect(
        &mut group(),
        [
            (0, SEQUENCES - 3, 2, true, New(0)),
            (0, SEQUENCES - 5, 2, true, Gap(SEQUENCES - 1)),
            (0, SEQUENCES - 1, 3, false, New(2)),
            (0, 2, 1, false, New(5)),
            (0, SEQUENCES - 1, 3, false, Again(2)),
            (0, SEQUENCES - 3, 2, true, Again(0)),
            (0, 0, 2, false, Reused),
        ],
    );
}

#[test]
fn a_retry_with_other_bytes_is_a_repetition_and_a_refusal_leaves_no_trace() {
    let mut group = group();
    let mut early = append(5, 9, 2, true);
    early.parts[0].expected_offset = Some(Offset(1));
    assert!(matches!(group.run(early), Err(Refused::OffsetMismatch { .. })));
    assert_eq!(group.log().producers, 0);
    assert_eq!(got(group.run(append(0, 0, 2, false))), New(0));
    let mut retry = append(0, 0, 2, false);
    retry.parts[0].batch = batch(2, b"other");
    assert_eq!(got(group.run(retry)), Again(0));
}

#[test]
fn a_producer_counts_either_batches_or_records() {
    let mut group = group();
    assert_eq!(got(group.run(append(0, 0, 1, false))), New(0));
    for sequence in [0, 1, 2] {
        assert_eq!(got(group.run(copies::append(None, Some(sequence)))), Reused);
    }
    group.ok(EndProducer { name: name(), producer: PRODUCER, incarnation: None });
    assert_eq!(got(group.run(copies::append(None, Some(0)))), New(1));
    expect(&mut group, [(0, 1, 1, true, Reused), (1, 0, 1, false, Reused)]);
}

#[test]
fn a_producer_that_was_idle_for_two_days_continues_only_if_it_may_resume() {
    let mut group = group();
    group.pass(0);
    expect(&mut group, [(1, 0, 2, false, New(0))]);
    group.pass(2 * PRODUCER_TTL_MS);
    let later = NOW + 2 * PRODUCER_TTL_MS;
    let outcomes = [false, true, true].map(|may| got(group.run_at(append(1, 2, 1, may), later)));
    assert_eq!(outcomes, [Unknown, New(2), Again(2)]);
    assert_eq!(group.log().producers, 1);
}

#[test]
fn a_group_below_the_level_refuses_it() {
    let mut group = Group::at(FormatLevel::V0_7);
    group.ok(create_log());
    assert!(matches!(group.run(append(0, 0, 1, false)), Err(Refused::Undecodable(_))));
    let copy = LogCopy { name: LogName::new("b").unwrap(), batches: copied(), ..begin(10) };
    assert!(matches!(group.run(one(copy)), Err(Refused::Undecodable(_))));
}

/// Offsets 10 to 17, by a producer that raised its epoch and whose earlier batches were trimmed.
fn copied() -> Vec<CopiedBatch> {
    let batch = |(first, epoch, sequence)| {
        let producer = Some((PRODUCER, Sequence(sequence)));
        CopiedBatch::new(
            Offset(first),
            TimestampMs(NOW),
            None,
            producer,
            Some(epoch),
            &batch(2, b""),
        )
    };
    [(10, 1, 40), (12, 1, 42), (14, 2, 0), (16, 2, 2)].map(batch).into()
}

#[test]
fn restores_and_mirrors_keep_exactly_once() {
    let mut restored = Group::at(FormatLevel::V0_8);
    restored.ok(one(LogCopy { batches: copied(), ..begin(10) }));
    restored.ok(one(finish(18, false)));

    let mut mirrored = Group::at(FormatLevel::V0_8);
    mirrored.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let update = mirrors::update(SourceLog { start: Offset(10), ..mirrors::source() }, &[]);
    let command = Runner::start(&mut mirrored).next(LogUpdate { batches: copied(), ..update });
    mirrored.ok(command);

    for group in [&mut restored, &mut mirrored] {
        let steps =
            [(2, 0, 2, true, Again(14)), (2, 2, 2, true, Again(16)), (1, 42, 2, true, Fenced)];
        expect(group, steps);
        let (reader, log) = (group.state.reader().unwrap(), group.log());
        let stored = reader.batches(log.incarnation, Offset(10), Offset(18), 1000).unwrap();
        assert!(stored.iter().map(|batch| batch.producer_epoch).eq([1, 1, 2, 2].map(Some)));
    }
    expect(&mut restored, [(2, 4, 1, false, New(18))]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn every_earlier_batch_is_recognised_or_stale(
        first in prop_oneof![Just(0), SEQUENCES - 60..SEQUENCES],
        steps in vec((1..6_u32, any::<prop::sample::Index>()), 1..30),
    ) {
        let (mut group, mut sent, mut offset) = (group(), Vec::new(), 0);
        for (count, retry) in steps {
            let sequence = |offset| (first + offset) % SEQUENCES;
            let ahead = append(0, sequence(offset + 1), count, false);
            let expected = if offset > 0 { Gap(sequence(offset)) } else { Unknown };
            if offset > 0 || sequence(1) > 0 {
                prop_assert_eq!(got(group.run(ahead)), expected);
            }
            prop_assert_eq!(got(group.run(append(0, sequence(offset), count, true))), New(offset));
            sent.push((offset, count));
            offset += u64::from(count);

            let at = retry.index(sent.len());
            let expected = if sent.len() - at <= COUNTED_WINDOW { Again(sent[at].0) } else { Stale };
            prop_assert_eq!(got(group.run(append(0, sequence(sent[at].0), sent[at].1, true))), expected);
        }
        prop_assert_eq!(group.log().next_offset, Offset(offset));
    }
}
