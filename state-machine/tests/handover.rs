//! Claims, producers and holds on a mirror's copies, and after the mirror has become the source.

use quorate_state_machine::{
    command::*,
    cursor::{Ack, Claimed, Cursor, LAGGING_STATE, Mode, Span, Start},
    level::FormatLevel,
    mirror::{Handover, Role},
    outcome::{Accepted, Refused},
    producers::{Counting, Search},
    retention::Retention,
    types::*,
};

use crate::{
    copies::{Group, NOW, append, claim, id, queue},
    mirrors::{Runner, change, create, create_log, source, update},
};

const LEASE_MS: u64 = 60_000;
const OPEN: LinkChange = LinkChange::Open { term: 2, epoch_floor: WriterEpoch(0) };
const PROMOTE: LinkChange = LinkChange::Promote { term: 2 };

fn origin() -> Group {
    let mut group = Group::at(FormatLevel::V0_9);
    group.most_splits = 8;
    group.pass(0);
    group.ok(create_log());
    group
}

/// Its clock of leases is far from that of the origin.
fn mirror() -> (Group, Runner) {
    let mut group = Group::at(FormatLevel::V0_9);
    group.pass(0);
    group.ok(change(create(Role::Copy, 0)));
    group.pass(100 * LEASE_MS);
    let runner = Runner::start(&mut group);
    (group, runner)
}

fn claimed(group: &mut Group, mode: Mode, attempt: u8) -> Claimed {
    let mut claim = claim("c");
    claim.ask.attempt = [attempt; 16];
    claim.ask.lease_ms = LEASE_MS;
    claim.ask.create = Some((mode, Start::Oldest));
    let Accepted::Claimed(_, claimed) = group.ok(claim) else { panic!("a claim") };
    *claimed
}

fn both_records() -> Vec<Span> {
    vec![Span { from: Offset(0), to: Offset(2) }]
}

/// A mirror of a log with two records, after `how` has made it the source.
fn taken_over(origin: &Group, how: LinkChange) -> Group {
    let reader = origin.state.reader().unwrap();
    let exported = reader.exported(&origin.log()).unwrap();
    let lease_clock_ms = reader.moment().led_ms;
    let handover = Handover { lease_clock_ms, leases: exported.leases, ..Handover::default() };
    let mut update = update(SourceLog { handover, ..source() }, &[0]);
    for (name, copy) in exported.cursors {
        update.cursors.push((name, Cursor::from_copy(copy).unwrap()));
    }
    let (mut group, mut runner) = mirror();
    group.ok(runner.next(update));
    group.ok(change(how));
    group
}

#[test]
fn a_claim_is_valid_after_a_switch_and_its_lease_also_holds_after_a_promotion() {
    for mode in [Mode::Ordered, Mode::Shared] {
        let mut origin = origin();
        origin.ok(append(None, None));
        let number = claimed(&mut origin, mode, 1).claim.unwrap();
        let ack = Ack { claim: number, done: both_records(), ..Ack::default() };
        let step = Append { acks: vec![(id("c"), ack)], ..append(None, None) };

        let mut switched = taken_over(&origin, OPEN);
        assert_eq!(claimed(&mut switched, mode, 2).retry_ms, Some(LEASE_MS), "{mode:?}");
        assert_eq!(claimed(&mut switched, mode, 1).claim, Some(number), "a retry of the claim");
        switched.ok(step.clone());
        assert!(switched.run(step.clone()).is_err(), "the result is appended once");

        let mut promoted = taken_over(&origin, PROMOTE);
        assert!(matches!(promoted.run(step), Err(Refused::ClaimLost { .. })));
        assert_eq!(claimed(&mut promoted, mode, 2).retry_ms, Some(LEASE_MS), "{mode:?}");
        promoted.pass(LEASE_MS);
        assert!(claimed(&mut promoted, mode, 2).claim.is_some());
    }
}

#[test]
fn a_returned_record_waits_for_the_rest_of_its_delay() {
    for mode in [Mode::Ordered, Mode::Shared] {
        let mut origin = origin();
        origin.ok(append(None, None));
        let claim = claimed(&mut origin, mode, 1).claim.unwrap();
        let ack = Ack { claim, back: both_records(), delay_ms: 5000, ..Ack::default() };
        origin.ok(Acknowledge { id: id("c"), ack });
        origin.pass(2000);
        assert_eq!(claimed(&mut origin, mode, 2).retry_ms, Some(3000));
        for how in [OPEN, PROMOTE] {
            assert_eq!(claimed(&mut taken_over(&origin, how), mode, 2).retry_ms, Some(3000));
        }
    }
}

#[test]
fn a_producer_continues_although_none_of_its_batches_was_copied() {
    for (appends, counts_records) in [(1, false), (16, false), (70, false), (1, true), (20, true)] {
        let numbered = |number: u64| {
            let mut append = append(None, Some(if counts_records { 2 * number } else { number }));
            append.parts[0].counting =
                counts_records.then_some(Counting { epoch: 3, may_resume: false });
            append
        };
        let mut origin = origin();
        (0..appends).for_each(|number| drop(origin.ok(numbered(number))));
        let log = origin.log();
        let all = Offset(0)..log.next_offset;
        let mut search = Search::new(log.incarnation, all.clone(), TimestampMs(0));
        let producers = origin.state.reader().unwrap().next_producers(&mut search).unwrap();
        let early =
            SourceLog { handover: Handover { producers, ..Handover::default() }, ..source() };
        let trimmed =
            SourceLog { start: all.end, trimmed_timestamp: log.last_timestamp, ..early.clone() };

        let (mut group, mut runner) = mirror();
        for _ in 0..2 {
            group.ok(runner.next(update(trimmed.clone(), &[])));
        }
        group.ok(change(OPEN));
        assert_eq!(group.log().producers, 1);
        for number in appends.saturating_sub(16)..=appends {
            let Accepted::Appended(parts) = group.ok(numbered(number)) else { panic!("an append") };
            assert_eq!(
                (parts[0].first_offset.0, parts[0].deduplicated),
                (2 * number, number < appends)
            );
        }

        let (mut group, mut runner) = mirror();
        let past_the_end = group.run(runner.next(update(early, &[])));
        assert!(matches!(past_the_end, Err(Refused::BadCopy { .. })), "{past_the_end:?}");
    }
}

#[test]
fn the_promotion_of_a_partial_copy_marks_the_progress_of_outboxes() {
    let outbox = format!("_progress.{:032x}", 7);
    let names = [outbox.as_str(), "_progress.files.07", "worker"];
    for (level, partial, is_marked) in [
        (FormatLevel::V0_11, true, true),
        (FormatLevel::V0_11, false, false),
        (FormatLevel::V0_10, true, false),
    ] {
        let mut group = Group::at(level);
        group.ok(change(create(Role::Copy, 0)));
        let mut runner = Runner::start(&mut group);
        let cursor = queue().cursors.remove(0).1;
        let cursors = names.map(|name| (id(name).name, cursor.clone())).into();
        group.ok(runner.next(LogUpdate { cursors, ..update(source(), &[0, 2]) }));
        group.ok(runner.next(LogUpdate { partial, ..update(source(), &[4]) }));
        group.ok(change(PROMOTE));
        let reader = group.state.reader().unwrap();
        for name in names {
            let found = reader.cursor(&group.log(), &id(name).name).unwrap().unwrap();
            let mark = if is_marked && name == outbox { &[LAGGING_STATE][..] } else { &[] };
            assert_eq!(found.cursor.state, [mark, &cursor.state].concat(), "{name} at {level}");
        }
    }
}

fn from(start: u64) -> SourceLog {
    let retention = Some(Retention { max_records: Some(2), ..Retention::default() });
    SourceLog { start: Offset(start), retention, ..source() }
}

/// A copy of records 0 to 7 with a hold at 0, whose source has only the last two.
fn held(cursor: &str) -> (Group, Runner) {
    let (mut group, mut runner) = mirror();
    group.ok(runner.next(update(from(0), &[0, 2, 4, 6])));
    group.set_cursor(cursor, 0, Some(1000));
    group.ok(runner.next(update(from(6), &[])));
    assert_eq!(group.retain(), 0);
    (group, runner)
}

#[test]
fn a_hold_delays_the_trims_of_a_copy_within_its_limit_except_those_on_request() {
    let due = |group: &Group| {
        group.state.reader().unwrap().due(None, TimestampMs(NOW + 60_000), 9).unwrap().len()
    };
    for cursor in ["_archive.x", "local"] {
        let (mut group, mut runner) = held(cursor);
        group.ok(runner.next(update(SourceLog { trimmed_on_request: Offset(1), ..from(6) }, &[])));
        assert_eq!(group.log().start_offset, Offset(1));
        group.set_cursor(cursor, 2, Some(1000));
        assert_eq!((group.retain(), due(&group)), (2, 1));
        group.set_cursor(cursor, 2, Some(1));
        assert_eq!((group.retain(), due(&group)), (6, 0));
    }
}

#[test]
fn a_hold_survives_a_change_of_the_writing_site() {
    for how in [OPEN, PROMOTE] {
        let (mut group, _) = held("_archive.x");
        group.ok(change(how));
        assert_eq!(group.retain(), 0);
        group.ok(change(LinkChange::Seal { term: 3 }));
        let log = group.log();
        let request = Runner::start(&mut group)
            .next(update(SourceLog { incarnation: log.shown(), ..from(6) }, &[]));
        group.ok(request);
        assert_eq!(group.retain(), 0);
        group.ok(DeleteCursor { id: id("_archive.x") });
        assert_eq!(group.retain(), 6);
    }
}
