//! A shared cursor with very many waiting retries does what a plain list with one status for each record does.

use std::collections::BTreeMap;

use proptest::prelude::*;
use quorate_state_machine::{
    batch::{RecordRef, encode},
    clock::{Stamp, Tenure},
    command::*,
    cursor::{Ack, Claimed, Cursor, CursorName, Jobs, Mode, Span, Start},
    keys::{CURSOR, RETRIES},
    level::FormatLevel,
    mirror::{Handover, Role},
    outcome::{Accepted, Refused},
    read::CursorDescription,
    types::*,
};

use crate::{
    copies::{self, Group, NOW, id, name},
    mirrors::{Runner, change, create, create_log, source, update},
};

const HOUR_MS: u64 = 3_600_000;
const LEASE_MS: u64 = 1000;

/// Three pages, with enough waiting retries that the row gives them up.
const RECORDS: u64 = 6000;

fn jobs(records: u64) -> Batch {
    let records = (0..records).map(|_| RecordRef { value: b"x", ..RecordRef::default() });
    Batch::validate(encode(records), None).unwrap()
}

fn one(offset: u64) -> Span {
    Span { from: Offset(offset), to: Offset(offset + 1) }
}

struct Queue {
    group: Group,
    attempts: u64,
}

impl Queue {
    fn over(mut group: Group) -> Self {
        group.most_splits = 2;
        group.pass(0);
        Self { group, attempts: 0 }
    }

    fn new(level: FormatLevel, records: u64) -> Self {
        let mut this = Self::over(Group::at(level));
        this.group.ok(create_log());
        let mut append = copies::append(None, None);
        append.parts[0].batch = jobs(records);
        this.group.ok(append);
        this
    }

    /// Every fourth of [`RECORDS`] jobs waits for an hour, and the others are done.
    fn waiting() -> Self {
        let mut this = Self::new(FormatLevel::V0_10, RECORDS);
        assert_eq!(this.work(|offset| offset % 4 == 1).len() as u64, RECORDS);
        assert!(this.stored_rows(RETRIES) > 0);
        this
    }

    fn next_claim(&mut self, max_records: u32) -> ClaimRecords {
        self.attempts += 1;
        let mut claim = copies::claim("c");
        claim.ask.attempt = u128::from(self.attempts).to_le_bytes();
        (claim.ask.lease_ms, claim.ask.max_records) = (LEASE_MS, max_records);
        claim.ask.create = Some((Mode::Shared, Start::Oldest));
        claim
    }

    fn claim(&mut self, max_records: u32) -> Claimed {
        let claim = self.next_claim(max_records);
        let Accepted::Claimed(_, claimed) = self.group.ok(claim) else { panic!("a claim") };
        *claimed
    }

    fn acknowledge(&mut self, ack: Ack) -> Result<Accepted, Refused> {
        self.group.run(Acknowledge { id: id("c"), ack })
    }

    /// Works until nothing is handed out. Returns the deliveries of each record that was.
    fn work(&mut self, fails: impl Fn(u64) -> bool) -> BTreeMap<u64, u32> {
        let mut seen = BTreeMap::new();
        loop {
            let claimed = self.claim(250);
            let Some(claim) = claimed.claim else { return seen };
            let mut ack = Ack { claim, delay_ms: HOUR_MS, ..Ack::default() };
            for (offset, deliveries) in records(&claimed) {
                assert_eq!(seen.insert(offset, deliveries), None);
                if fails(offset) { &mut ack.back } else { &mut ack.done }.push(one(offset));
            }
            self.acknowledge(ack).unwrap();
        }
    }

    fn described(&self) -> CursorDescription {
        let reader = self.group.state.reader().unwrap();
        reader.cursor(&self.group.log(), &id("c").name).unwrap().unwrap()
    }

    fn stored_rows(&self, table: u8) -> usize {
        self.group.state.rows().filter(|(key, _)| key[0] == table).count()
    }

    /// The pages and then the cursor, as an export sends them.
    fn exported(&self) -> (Vec<(CursorName, Cursor)>, Handover) {
        let (reader, log) = (self.group.state.reader().unwrap(), self.group.log());
        let mut exported = reader.exported(&log).unwrap();
        let mut copies = Vec::new();
        for name in exported.pages.keys() {
            let (page, leases) = reader.exported_page(&log, name).unwrap();
            exported.leases.extend(leases.map(|leases| (name.clone(), leases)));
            copies.push((name.clone(), page));
        }
        copies.extend(exported.cursors);
        let cursors = copies.into_iter().map(|(name, it)| (name, Cursor::from_copy(it).unwrap()));
        let lease_clock_ms = reader.moment().led_ms;
        (
            cursors.collect(),
            Handover { lease_clock_ms, leases: exported.leases, ..Handover::default() },
        )
    }
}

fn records(claimed: &Claimed) -> Vec<(u64, u32)> {
    let each = claimed.handed.iter().flat_map(|handed| {
        (handed.span.from.0..handed.span.to.0).map(|offset| (offset, handed.deliveries))
    });
    each.collect()
}

fn second_deliveries(offsets: std::ops::Range<u64>) -> BTreeMap<u64, u32> {
    offsets.filter(|offset| offset % 4 == 1).map(|offset| (offset, 2)).collect()
}

fn copied_batch() -> CopiedBatch {
    CopiedBatch::new(Offset(0), TimestampMs(NOW), None, None, None, &jobs(RECORDS))
}

#[test]
fn waiting_retries_hold_up_no_other_job_and_come_when_they_are_due() {
    let mut queue = Queue::waiting();
    let cursor = queue.described();
    assert_eq!((cursor.cursor.position, cursor.records), (Offset(1), 1500));
    assert_eq!(cursor.jobs, Jobs { delayed: 1500, ..Jobs::default() });
    let longest = queue.group.state.rows().filter(|row| row.0[0] == CURSOR).map(|row| row.1.len());
    assert!(longest.max() < Some(100), "the cursor's own row stays small");

    queue.group.pass(HOUR_MS - 1);
    assert_eq!(queue.claim(10).retry_ms, Some(1));
    queue.group.pass(1);
    assert_eq!(queue.work(|_| false), second_deliveries(0..RECORDS));
    assert_eq!(queue.described().cursor.position, Offset(RECORDS));
    assert_eq!(queue.stored_rows(RETRIES), 0);
}

#[test]
fn an_earlier_level_keeps_its_limit_and_reports_it() {
    let mut queue = Queue::new(FormatLevel::V0_9, RECORDS);
    let handed = queue.work(|offset| offset % 4 == 1).len() as u64;
    assert!(handed < RECORDS && queue.described().jobs.is_full && queue.stored_rows(RETRIES) == 0);

    queue.group.ok(RaiseLevel { level: FormatLevel::V0_10, version: "0.10.0".to_owned() });
    assert_eq!(queue.claim(1).claim, None, "this claim moves the retries to pages");
    assert_eq!(queue.work(|_| false).len() as u64, RECORDS - handed);
}

#[test]
fn a_waiting_retry_cannot_be_acknowledged() {
    let mut queue = Queue::waiting();
    let late = |offset| Ack { claim: 1, done: vec![one(offset)], ..Ack::default() };
    assert!(queue.acknowledge(late(4)).is_ok(), "a repeated acknowledgement");
    assert!(matches!(queue.acknowledge(late(5)), Err(Refused::ClaimLost { .. })));
}

#[test]
fn moving_or_deleting_a_cursor_or_its_log_removes_the_pages() {
    let to = Some(Start::End);
    let commands: [Command; 3] = [
        SetCursor { id: id("c"), mode: Mode::Shared, to, hold: None }.into(),
        DeleteCursor { id: id("c") }.into(),
        DeleteLog { name: name(), incarnation: None }.into(),
    ];
    for command in commands {
        let mut queue = Queue::waiting();
        queue.group.ok(command);
        assert_eq!(queue.stored_rows(RETRIES), 0);
    }
}

#[test]
fn a_restore_has_the_retries_and_their_attempts() {
    let (cursors, _) = Queue::waiting().exported();
    let copy = copies::one(LogCopy { batches: vec![copied_batch()], cursors, ..copies::begin(0) });
    let mut earlier = Group::at(FormatLevel::V0_9);
    assert!(matches!(earlier.run(copy.clone()), Err(Refused::Undecodable(_))));

    let mut restored = Queue::over(Group::at(FormatLevel::V0_10));
    restored.group.ok(copy);
    restored.group.ok(copies::one(copies::finish(RECORDS, false)));
    assert_eq!(restored.described().cursor.position, Offset(1));
    assert_eq!(restored.work(|_| false), second_deliveries(0..RECORDS));
}

struct Mirror {
    queue: Queue,
    runner: Runner,
}

impl Mirror {
    fn of(origin: &Queue) -> Self {
        let mut queue = Queue::over(Group::at(FormatLevel::V0_10));
        queue.attempts = 1 << 32;
        queue.group.ok(change(create(Role::Copy, 0)));
        queue.group.pass(100 * HOUR_MS);
        let mut this = Self { runner: Runner::start(&mut queue.group), queue };
        this.copy(origin, |update| update.batches = vec![copied_batch()]);
        this
    }

    fn copy(&mut self, origin: &Queue, change: impl FnOnce(&mut LogUpdate)) {
        let (cursors, handover) = origin.exported();
        let mut update = LogUpdate { cursors, ..update(SourceLog { handover, ..source() }, &[]) };
        change(&mut update);
        self.queue.group.ok(self.runner.next(update));
    }

    fn promoted(mut self) -> Queue {
        self.queue.group.ok(change(LinkChange::Promote { term: 2 }));
        self.queue
    }
}

#[test]
fn a_mirror_has_the_retries_with_the_rest_of_their_delays() {
    let mut origin = Queue::waiting();
    origin.group.pass(HOUR_MS - 500);
    origin.claim(1);
    let mirror = Mirror::of(&origin);
    assert_eq!(mirror.queue.described().jobs, origin.described().jobs);
    let mut promoted = mirror.promoted();
    assert_eq!(promoted.claim(1).retry_ms, Some(500));
    promoted.group.pass(500);
    assert_eq!(promoted.work(|_| false), second_deliveries(0..RECORDS));
}

#[test]
fn a_mirror_that_has_newer_pages_than_the_row_loses_no_retry() {
    let mut origin = Queue::waiting();
    let mut mirror = Mirror::of(&origin);
    origin.group.pass(HOUR_MS);
    let running = records(&origin.claim(50));
    mirror.copy(&origin, |update| update.cursors.retain(|(name, _)| name.is_page()));
    let mut promoted = mirror.promoted();
    promoted.group.pass(LEASE_MS);
    let delivered = promoted.work(|_| false);
    assert!(delivered.keys().eq(second_deliveries(0..RECORDS).keys()));
    assert!(running.iter().all(|(offset, _)| delivered[offset] == 3));
}

#[test]
fn a_mirror_deletes_the_pages_that_its_source_no_longer_has() {
    let mut origin = Queue::waiting();
    let (mut by_name, mut by_reset) = (Mirror::of(&origin), Mirror::of(&origin));
    let names = origin.exported().0.into_iter().map(|(name, _)| name);
    let pages = names.filter(CursorName::is_page).collect();
    origin.group.pass(HOUR_MS);
    origin.work(|_| false);
    by_name.copy(&origin, |update| update.deleted_cursors = pages);
    by_reset.copy(&origin, |update| update.reset_cursors = true);
    for Mirror { queue, .. } in [by_name, by_reset] {
        assert_eq!(queue.stored_rows(RETRIES), 0);
        assert_eq!(queue.described().cursor.position, Offset(RECORDS));
    }
}

#[test]
fn only_a_claim_that_changes_nothing_is_answered_without_an_entry() {
    let mut queue = Queue::waiting();
    let claim = Command::from(queue.next_claim(10));
    let reader = queue.group.state.reader().unwrap();
    let rehearsed = |term, ms| {
        let tenure = Some(Tenure { term: Term(term), ms });
        let stamp = Stamp { time: TimestampMs(NOW), tenure, trust: None };
        reader.without_effect(&claim, stamp).unwrap().map(|outcome| outcome.result)
    };
    let Some(Ok(Accepted::Claimed(_, idle))) = rehearsed(1, 1000) else { panic!("an answer") };
    assert_eq!((idle.claim, idle.retry_ms), (None, Some(HOUR_MS - 1000)));
    assert_eq!(rehearsed(1, HOUR_MS), None, "retries are due");
    assert_eq!(rehearsed(2, 0), None, "a new leader's first entry moves the clock");
}

#[test]
fn a_record_that_arrives_after_an_idle_workers_lease_has_all_its_attempts() {
    for (silent_ms, deliveries) in [(LEASE_MS / 2, 2), (2 * LEASE_MS, 1)] {
        let mut queue = Queue::over(Group::at(FormatLevel::V0_10));
        queue.group.agreed_ms = Some(NOW);
        queue.group.ok(create_log());
        let claim = |queue: &mut Queue| {
            let mut claim = queue.next_claim(1);
            claim.ask.create = Some((Mode::Ordered, Start::Oldest));
            let Accepted::Claimed(_, claimed) = queue.group.ok(claim) else { panic!("a claim") };
            claimed.handed[0].deliveries
        };
        claim(&mut queue);
        queue.group.pass(silent_ms);
        queue.group.ok(copies::append(None, None));
        queue.group.pass(LEASE_MS);
        assert_eq!(claim(&mut queue), deliveries);
    }
}

#[derive(Clone, Debug)]
enum Step {
    Wait(u64),
    Trim(u64),
    Claim(u32),
    /// The claim at this index settles every n-th of its records: done, or back with a delay.
    Settle {
        claim: usize,
        every: usize,
        back: Option<u64>,
        untried: bool,
    },
    Renew(usize),
}

fn step() -> impl Strategy<Value = Step> {
    let back = prop::option::of(0..3 * LEASE_MS);
    prop_oneof![
        3 => (0..LEASE_MS).prop_map(Step::Wait),
        1 => (0..RECORDS / 8).prop_map(Step::Trim),
        5 => (1_u32..120).prop_map(Step::Claim),
        8 => (0_usize..8, 1_usize..4, back, any::<bool>())
            .prop_map(|(claim, every, back, untried)| Step::Settle { claim, every, back, untried }),
        2 => (0_usize..8).prop_map(Step::Renew),
    ]
}

/// An unacknowledged record.
#[derive(Clone, Copy, Debug)]
struct Open {
    deliveries: u32,
    /// When it may be handed out.
    free_at: u64,
    claim: Option<u64>,
}

/// Checks what the cursor hands out, in whatever order it does.
struct Model {
    queue: Queue,
    open: BTreeMap<u64, Open>,
    now: u64,
    acknowledged: u64,
}

impl Model {
    fn held(&self, index: usize) -> Option<(u64, Vec<u64>)> {
        let mut claims: Vec<u64> = self.open.values().filter_map(|open| open.claim).collect();
        claims.sort_unstable();
        claims.dedup();
        let claim = *claims.get(index % claims.len().max(1))?;
        let offsets = self.open.iter().filter(|(_, open)| open.claim == Some(claim));
        Some((claim, offsets.map(|(offset, _)| *offset).collect()))
    }

    fn claim(&mut self, most: u32) {
        let (start, now) = (self.queue.group.log().start_offset.0, self.now);
        let claimed = self.queue.claim(most);
        // Trimmed records are dropped, unless a worker's lease on them runs.
        self.open.retain(|at, open| *at >= start || open.claim.is_some() && open.free_at > now);
        let claims = self.queue.described().cursor.claims;
        for open in self.open.values_mut() {
            if open.claim.is_some_and(|number| claims.iter().all(|it| it.number != number)) {
                assert!(open.free_at <= now, "only an expired claim is taken over");
                open.claim = None;
            }
        }
        if claimed.claim.is_none() {
            let first = self.open.values().map(|open| open.free_at).min();
            assert!(first.is_none_or(|at| at > now), "a due record was not handed out");
            assert!(
                claimed.retry_ms <= first.map(|at| at - now),
                "the worker would sleep too long"
            );
        }
        for (offset, deliveries) in records(&claimed) {
            let open = self.open.get_mut(&offset).expect("it is not acknowledged");
            assert!(open.free_at <= now && deliveries == open.deliveries + 1, "{offset}: {open:?}");
            *open = Open { deliveries, free_at: now + LEASE_MS, claim: claimed.claim };
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Wait(ms) => {
                self.queue.group.pass(ms);
                self.now += ms;
            }
            Step::Trim(records) => {
                let before = (self.queue.group.log().start_offset.0 + records).min(RECORDS);
                self.queue.group.ok(TrimLog {
                    name: name(),
                    before: Offset(before),
                    incarnation: None,
                });
            }
            Step::Claim(most) => self.claim(most),
            Step::Renew(index) => {
                let Some((claim, offsets)) = self.held(index) else { return };
                let renewal = Ack { claim, lease_ms: Some(LEASE_MS), ..Ack::default() };
                self.queue.acknowledge(renewal).unwrap();
                for offset in offsets {
                    self.open.get_mut(&offset).unwrap().free_at = self.now + LEASE_MS;
                }
            }
            Step::Settle { claim, every, back, untried } => {
                let Some((claim, offsets)) = self.held(claim) else { return };
                let mut ack = Ack { claim, untried, delay_ms: back.unwrap_or(0), ..Ack::default() };
                for offset in offsets.into_iter().step_by(every) {
                    let open = self.open.remove(&offset).unwrap();
                    let Some(delay_ms) = back else {
                        ack.done.push(one(offset));
                        self.acknowledged += 1;
                        continue;
                    };
                    ack.back.push(one(offset));
                    let deliveries = open.deliveries - u32::from(untried);
                    let free_at = self.now + delay_ms;
                    self.open.insert(offset, Open { deliveries, free_at, claim: None });
                }
                // A repetition changes nothing.
                self.queue.acknowledge(ack.clone()).unwrap();
                self.queue.acknowledge(ack).unwrap();
            }
        }
    }

    fn check(&self) {
        let (cursor, start) = (self.queue.described(), self.queue.group.log().start_offset.0);
        let first = self.open.keys().next().copied();
        assert_eq!(cursor.cursor.position.0, first.unwrap_or(RECORDS));
        let mut jobs = Jobs::default();
        for (offset, open) in &self.open {
            *match open.claim {
                _ if *offset < start => &mut jobs.trimmed,
                _ if open.free_at <= cursor.now => &mut jobs.ready,
                Some(_) => &mut jobs.running,
                None => &mut jobs.delayed,
            } += 1;
        }
        assert_eq!(cursor.jobs, jobs);
        assert_eq!(self.acknowledged + cursor.missed + cursor.records, 1500);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn paged_retries_behave_like_a_plain_list(steps in prop::collection::vec(step(), 20..150)) {
        let mut queue = Queue::waiting();
        queue.group.pass(HOUR_MS - LEASE_MS);
        let waiting = Open { deliveries: 1, free_at: HOUR_MS, claim: None };
        let open = second_deliveries(0..RECORDS).into_keys().map(|at| (at, waiting)).collect();
        let mut model = Model { queue, open, now: HOUR_MS - LEASE_MS, acknowledged: 0 };
        for step in steps {
            model.take(step);
            model.check();
        }
        model.queue.group.pass(HOUR_MS);
        let start = model.queue.group.log().start_offset.0;
        let rest = model.open.range(start..).map(|(at, open)| (*at, open.deliveries + 1));
        prop_assert_eq!(model.queue.work(|_| false), rest.collect::<BTreeMap<_, _>>());
        prop_assert_eq!(model.queue.stored_rows(RETRIES), 0);
    }
}
