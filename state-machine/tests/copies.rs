//! Copies of logs, and what archivers do to retention. Every history is also applied in one batch, and to a store
//! that never deletes trimmed batches, with the same result.

use bytes::Bytes;
use proptest::prelude::*;
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, Rule},
    apply::{self, ApplyItem},
    archive::Report,
    batch::{RecordRef, encode},
    clock::{GRANT_MS, Stamp, Tenure, Trust},
    command::*,
    copy::{INCARNATIONS, LEAP},
    cursor::{Ack, Ask, Cursor, CursorCopy, CursorName, Delivered, Hold, Mode, Span, Start},
    entry::EntryBuilder,
    keys::BatchKey,
    level::FormatLevel,
    limits::MAX_ARCHIVES,
    memory::Memory,
    outcome::{Accepted, LogDescription, Refused},
    retention::{OnFull, Retention},
    types::*,
    view::Write,
};

pub(super) const NOW: u64 = 1_700_000_000_000;
const COPY: Incarnation = Incarnation(INCARNATIONS.start + 5);
const PRODUCER: ProducerId = ProducerId([7; 16]);

pub(super) struct Group {
    pub(super) state: Memory,
    pub(super) items: Vec<ApplyItem>,
    /// The leader's tenure. Its wall clock stands still, except in `run_at`.
    led_ms: Option<u64>,
    term: Term,
    /// The time on which the nodes agree, if they do.
    pub(super) agreed_ms: Option<u64>,
    /// Long histories are applied again in only so many ways.
    pub(super) most_splits: usize,
}

impl Group {
    pub(super) fn new() -> Self {
        Self::founded_at(FormatLevel::V0_8)
    }

    fn founded_at(level: FormatLevel) -> Self {
        let mut this = Self {
            state: Memory::new(),
            items: Vec::new(),
            led_ms: None,
            term: Term(1),
            agreed_ms: None,
            most_splits: usize::MAX,
        };
        this.raise(level);
        this
    }

    pub(super) fn at(level: FormatLevel) -> Self {
        let mut this = Self::founded_at(level.min(FormatLevel::V0_8));
        this.raise(level);
        this
    }

    pub(super) fn raise(&mut self, level: FormatLevel) {
        let version = level.version().expect("a released level").to_owned();
        self.ok(RaiseLevel { level, version });
    }

    pub(super) fn run(&mut self, command: impl Into<Command>) -> Result<Accepted, Refused> {
        self.run_at(command, NOW)
    }

    pub(super) fn run_at(
        &mut self,
        command: impl Into<Command>,
        wall: u64,
    ) -> Result<Accepted, Refused> {
        let stamp = Stamp {
            time: TimestampMs(self.agreed_ms.unwrap_or(wall)),
            tenure: self.tenure(),
            trust: self.agreed_ms.map(|_| Trust { grant_ms: GRANT_MS }),
        };
        let mut entry = EntryBuilder::for_stamp(stamp);
        entry.push(&command.into());
        self.run_bytes(entry.finish(stamp.time))
    }

    pub(super) fn tenure(&self) -> Option<Tenure> {
        self.led_ms.map(|ms| Tenure { term: self.term, ms })
    }

    /// Later entries are those of a new leader.
    pub(super) fn elect(&mut self) {
        self.term.0 += 1;
        self.led_ms = Some(0);
    }

    pub(super) fn pass(&mut self, ms: u64) {
        *self.led_ms.get_or_insert(0) += ms;
        self.agreed_ms = self.agreed_ms.map(|agreed| agreed + ms);
    }

    pub(super) fn run_bytes(&mut self, payload: Bytes) -> Result<Accepted, Refused> {
        let at = LogPoint { term: self.term, index: LogIndex(self.items.len() as u64 + 1) };
        self.items.push(ApplyItem { at, payload: Some(payload), membership: None });
        let outcomes = self.state.apply(&self.items[self.items.len() - 1..]);
        outcomes.expect("no damage").remove(0).remove(0).result
    }

    #[track_caller]
    pub(super) fn ok(&mut self, command: impl Into<Command>) -> Accepted {
        self.run(command).expect("it is accepted")
    }

    pub(super) fn log(&self) -> LogDescription {
        self.state.reader().unwrap().log(&name()).unwrap().expect("the log exists")
    }

    /// Enforces retention, and returns the log's start.
    pub(super) fn retain(&mut self) -> u64 {
        self.ok(Retain { name: name(), incarnation: self.log().incarnation });
        self.log().start_offset.0
    }

    pub(super) fn set_cursor(&mut self, cursor: &str, to: u64, hold_bytes: Option<u64>) {
        let (to, hold) = (Some(Start::At(Offset(to))), Hold { bytes: hold_bytes, age_ms: None });
        self.ok(SetCursor { id: id(cursor), mode: Mode::Ordered, to, hold: Some(hold) });
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        for split in (0..self.items.len()).step_by(self.items.len().div_ceil(self.most_splits)) {
            let mut other = Memory::new();
            other.apply(&self.items[..split]).unwrap();
            other.apply(&self.items[split..]).unwrap();
            assert!(other.rows().eq(self.state.rows()), "it differs if split at {split}");
        }
        assert_trimmed_batches_change_nothing(&self.items, &self.state);
    }
}

fn assert_trimmed_batches_change_nothing(items: &[ApplyItem], expected: &Memory) {
    let mut state = Memory::new();
    for item in items.chunks(1) {
        let (mut writes, _) = apply::commit(&state, item).unwrap();
        writes.0.retain(|write| !matches!(write, Write::Trim(trimmed) if trimmed.may_stay));
        state.write(writes);
    }
    let reader = state.reader().unwrap();
    let is_trimmed = |key: BatchKey| {
        let log = reader.next_log(key.incarnation).unwrap();
        log.is_some_and(|log| log.log == key.incarnation && key.last_offset < log.offsets.start)
    };
    let live = state.rows().filter(|(key, _)| !BatchKey::parse(key).is_ok_and(is_trimmed));
    assert!(live.eq(expected.rows()), "it differs if trimmed batches stay");
}

pub(super) fn entry(command: &Command) -> Bytes {
    let mut entry = EntryBuilder::new();
    entry.push(command);
    entry.finish(TimestampMs(NOW))
}

pub(super) fn name() -> LogName {
    LogName::new("a").unwrap()
}

pub(super) fn id(cursor: &str) -> CursorId {
    CursorId { log: name(), name: CursorName::new(cursor).unwrap(), incarnation: None }
}

/// Two records.
fn pair() -> Batch {
    let record = || RecordRef { value: b"x", ..RecordRef::default() };
    Batch::validate(encode([record(), record()]), None).unwrap()
}

pub(super) fn append(epoch: Option<u64>, sequence: Option<u64>) -> Append {
    Append::one(AppendPart {
        log: name(),
        expected_offset: None,
        writer_epoch: epoch.map(WriterEpoch),
        producer: sequence.map(|sequence| (PRODUCER, Sequence(sequence))),
        incarnation: None,
        batch: pair(),
        keys: None,
        counting: None,
        sole_partition: false,
    })
}

fn step() -> LogCopy {
    let (batches, cursors) = Default::default();
    LogCopy {
        name: name(),
        incarnation: COPY,
        begin: None,
        batches,
        cursors,
        finish: None,
        rows: Default::default(),
    }
}

pub(super) fn one(log: LogCopy) -> CopyLogs {
    CopyLogs { logs: vec![log] }
}

pub(super) fn begin(start: u64) -> LogCopy {
    let (label, start, created) = ("restore".into(), Offset(start), TimestampMs(5));
    let owner = PrincipalName::new("someone").ok();
    LogCopy {
        begin: Some(BeginCopy {
            label,
            start,
            created,
            read_level: None,
            owner,
            table: None,
            attributes: None,
            trimmed_on_request: None,
            replaces_empty: None,
        }),
        ..step()
    }
}

pub(super) fn batch(first: u64, sequence: Option<u64>) -> CopiedBatch {
    batch_at(first, sequence, TimestampMs(NOW - 10_000 + first))
}

pub(super) fn batch_at(first: u64, sequence: Option<u64>, time: TimestampMs) -> CopiedBatch {
    let producer = sequence.map(|sequence| (PRODUCER, Sequence(sequence)));
    CopiedBatch::new(Offset(first), time, Some(WriterEpoch(3)), producer, None, &pair())
}

fn batches(firsts: &[u64]) -> LogCopy {
    LogCopy { batches: firsts.iter().map(|first| batch(*first, None)).collect(), ..step() }
}

pub(super) fn finish(next: u64, fenced: bool) -> LogCopy {
    let (next, epoch_floor) = (Offset(next), WriterEpoch(3));
    let finish = FinishCopy {
        next,
        epoch_floor,
        fenced,
        next_claim: 9,
        retention: None,
        lineage: Default::default(),
    };
    LogCopy { finish: Some(finish), ..step() }
}

/// A queue at offset 0 whose records 2 and 3 are acknowledged, and 0 and 1 were with a worker.
pub(super) fn queue() -> LogCopy {
    let span = |to, acknowledged| Delivered { to: Offset(to), acknowledged, deliveries: 1 };
    let cursor = Cursor::from_copy(CursorCopy {
        mode: Mode::Shared,
        position: Offset(0),
        delivered: vec![span(2, false), span(4, true)],
        deliveries: 0,
        state: "state".into(),
        hold: Hold { bytes: Some(100), age_ms: None },
        next_claim: 4,
        missed_records: 0,
        dead_letters: None,
        committed: None,
        owner: None,
    });
    LogCopy { cursors: vec![(id("queue").name, cursor.unwrap())], ..step() }
}

pub(super) fn claim(cursor: &str) -> ClaimRecords {
    let (attempt, worker, create) = ([1; 16], "w".into(), Some((Mode::Shared, Start::Oldest)));
    let ask = Ask {
        attempt,
        worker,
        lease_ms: 9,
        max_records: 9,
        max_deliveries: None,
        create,
        compacted: false,
    };
    ClaimRecords { id: id(cursor), ask }
}

#[test]
fn a_copy_replaces_only_the_log_that_it_names_and_only_while_that_is_empty() {
    let replacing = |incarnation| {
        let mut copy = LogCopy { incarnation: Incarnation(COPY.0 + 1), ..begin(7) };
        copy.begin.as_mut().unwrap().replaces_empty = Some(incarnation);
        one(copy)
    };
    let mut group = Group::at(FormatLevel::V0_10);
    group.ok(one(begin(0)));
    assert!(matches!(group.run(replacing(COPY)), Err(Refused::LogExists(_))), "it is unfinished");
    group.ok(one(finish(0, false)));
    assert!(matches!(group.run(replacing(Incarnation(1))), Err(Refused::LogExists(_))));
    group.ok(append(None, None));
    assert!(matches!(group.run(replacing(COPY)), Err(Refused::LogExists(_))), "it has records");

    group.ok(TrimLog { name: name(), before: Offset(2), incarnation: None });
    assert_eq!(group.ok(replacing(COPY)), Accepted::Copied(Vec::new(), vec![COPY]));
    assert_eq!(group.ok(replacing(COPY)), Accepted::Copied(Vec::new(), Vec::new()));
    assert_eq!(group.log().start_offset, Offset(7));
}

#[test]
fn a_copy_keeps_offsets_and_timestamps_whatever_is_repeated_or_early() {
    let mut group = Group::new();
    assert!(matches!(group.run(one(batches(&[10]))), Err(Refused::LogNotFound(_))));
    group.ok(one(begin(11)));
    for early in [batches(&[12]), batches(&[10, 14]), finish(16, false)] {
        assert!(matches!(group.run(one(early)), Err(Refused::OffsetMismatch { .. })));
    }
    assert!(matches!(
        group.run(one(LogCopy { cursors: queue().cursors, ..batches(&[10, 13]) })),
        Err(Refused::OffsetMismatch { .. })
    ));
    let steps = [batches(&[10, 12]), begin(11), batches(&[10]), batches(&[12, 14])];
    for step in steps.into_iter().chain([finish(16, false), batches(&[16]), finish(18, true)]) {
        group.ok(one(step));
    }
    let log = group.log();
    assert_eq!((log.start_offset.0, log.next_offset.0, log.created.0), (11, 16, 5));
    assert_eq!((log.incarnation, log.copying, log.writer_epoch), (COPY, None, None));
    let stored = group.state.reader().unwrap().batches(COPY, Offset(11), Offset(16), 999).unwrap();
    let stored = stored.iter().map(|b| (b.first_offset.0, NOW - b.timestamp.0, b.writer_epoch));
    let epoch = Some(WriterEpoch(3));
    assert!(stored.eq([(10, 9990, epoch), (12, 9988, epoch), (14, 9986, epoch)]));
}

#[test]
fn the_steps_for_several_logs_are_taken_together_or_not_at_all() {
    let mut group = Group::new();
    let other = |log| LogCopy {
        name: LogName::new("b").unwrap(),
        incarnation: Incarnation(COPY.0 + 1),
        ..log
    };
    let past_the_end = LogCopy { cursors: queue().cursors, ..begin(0) };
    let refused = group.run(CopyLogs { logs: vec![begin(0), other(past_the_end)] });
    assert!(matches!(refused, Err(Refused::BadCopy { .. })), "{refused:?}");
    let twins = vec![begin(0), LogCopy { incarnation: COPY, ..other(begin(0)) }];
    assert!(matches!(group.run(CopyLogs { logs: twins }), Err(Refused::DuplicateLog(_))));
    assert_eq!(group.state.reader().unwrap().log_count(), 0);
    group.ok(CopyLogs { logs: vec![begin(0), other(begin(0))] });
    assert_eq!(group.state.reader().unwrap().log_count(), 2);
}

#[test]
fn an_unfinished_copy_can_only_be_deleted_and_its_incarnation_never_returns() {
    let mut group = Group::new();
    group.ok(one(begin(0)));
    let writes: [Command; 5] = [
        append(None, None).into(),
        claim("c").into(),
        Fence { name: name(), min_epoch: None, incarnation: None }.into(),
        TrimLog { name: name(), before: Offset(0), incarnation: None }.into(),
        SetRetention { name: name(), retention: None, incarnation: None }.into(),
    ];
    for write in writes {
        assert_eq!(group.run(write), Err(Refused::ReadOnly(name())));
    }
    let another = || one(LogCopy { incarnation: Incarnation(COPY.0 + 1), ..begin(0) });
    assert!(matches!(group.run(another()), Err(Refused::LogExists(_))));
    group.ok(DeleteLog { name: name(), incarnation: None });
    assert!(matches!(group.run(one(begin(0))), Err(Refused::BadCopy { .. })));
    let ordinary = one(LogCopy { incarnation: Incarnation(1 << 16), ..begin(0) });
    assert!(matches!(group.run(ordinary), Err(Refused::Undecodable(_))));
    group.ok(another());
}

#[test]
fn no_epoch_or_claim_of_the_original_is_valid_in_the_copy() {
    for fenced in [false, true] {
        let mut group = Group::new();
        for step in [begin(0), batches(&[0, 2, 4]), queue(), queue(), finish(6, fenced)] {
            group.ok(one(step));
        }
        assert!(group.run(append(Some(3), None)).is_err());
        assert_eq!(group.run(append(None, None)).is_err(), fenced);
        let fence = group.ok(Fence { name: name(), min_epoch: None, incarnation: None });
        assert!(matches!(fence, Accepted::Fenced(_, epoch) if epoch.0 > 3 + LEAP));

        let Accepted::Claimed(_, got) = group.ok(claim("queue")) else { panic!("a claim") };
        let handed = got.handed.iter().map(|h| (h.span.from.0, h.deliveries));
        assert!(handed.eq([(0, 2), (4, 1)]), "{got:?}");
        assert_eq!((got.claim, &got.state[..]), (Some(4 + LEAP), &b"state"[..]));
        let done = vec![Span { from: Offset(0), to: Offset(2) }];
        let late = Acknowledge { id: id("queue"), ack: Ack { claim: 4, done, ..Ack::default() } };
        assert!(matches!(group.run(late), Err(Refused::ClaimLost { .. })));
        let Accepted::Claimed(_, new) = group.ok(claim("later")) else { panic!("a claim") };
        assert_eq!(new.claim, Some(9 + LEAP));
        group.ok(DeleteCursor { id: id("queue") });
    }
}

#[test]
fn an_administrator_keeps_the_owner_and_others_pay_for_their_copies() {
    let mut group = Group::new();
    let who = |name| PrincipalName::new(name).unwrap();
    let principal = |actions: &[Action], stored_bytes| Principal {
        rules: vec![Rule { actions: actions.iter().copied().collect(), logs: Logs::All }],
        quotas: Quotas { stored_bytes, ..Quotas::default() },
        ..Principal::default()
    };
    let changes = vec![
        (who("root"), Some(principal(&[Action::Admin], None))),
        (who("limited"), Some(principal(&CopyLogs::ACTIONS, Some(pair().body.plain_len() as u64)))),
        (who("writer"), Some(principal(&[Action::Create, Action::Append], None))),
    ];
    let (expected, node_secret) = (AccessRevision(0), [1; 32]);
    let (revision, audit) = (None, None);
    group.ok(AccessChange { expected, revision, enforced: true, node_secret, audit, changes });
    let by = |name, log| Command::As { principal: who(name), command: Box::new(one(log).into()) };
    assert!(matches!(group.run(by("writer", begin(0))), Err(Refused::NotAllowed { .. })));
    group.ok(by("limited", begin(0)));
    group.ok(by("limited", batches(&[0])));
    assert!(matches!(group.run(by("limited", batches(&[2]))), Err(Refused::NoRoom { .. })));

    let command = Box::new(DeleteLog { name: name(), incarnation: None }.into());
    group.ok(Command::As { principal: who("root"), command });
    let next = |log| LogCopy { incarnation: Incarnation(COPY.0 + 1), ..log };
    group.ok(by("root", next(begin(0))));
    assert!(matches!(group.run(by("limited", next(batches(&[0])))), Err(Refused::BadCopy { .. })));
    let owner = group.state.reader().unwrap().exported(&group.log()).unwrap().owner;
    assert_eq!(owner, Some(who("someone")));
}

fn queue_of(on_full: OnFull) -> Group {
    let mut group = Group::new();
    let (max_records, trim_acknowledged) = (Some(12), true);
    let retention =
        Some(Retention { max_records, on_full, trim_acknowledged, ..Default::default() });
    group.ok(CreateLog {
        name: name(),
        if_absent: false,
        read_level: None,
        retention,
        table: None,
        attributes: None,
        inherited: Inherited::NOTHING,
    });
    (0..5).for_each(|_| drop(group.ok(append(None, None))));
    group
}

#[test]
fn an_archiver_holds_acknowledged_records_but_acknowledges_none() {
    let mut group = queue_of(OnFull::TrimOldest);
    group.set_cursor("_archive.1", 4, Some(1000));
    assert_eq!(group.retain(), 0, "no consumer has seen them");
    group.set_cursor("worker", 10, None);
    assert_eq!(group.retain(), 4, "the rest is not archived");
    group.set_cursor("_archive.1", 4, Some(2 * pair().body.plain_len() as u64));
    assert_eq!(group.retain(), 6, "a hold has its limit");
    let exported = group.state.reader().unwrap().exported(&group.log()).unwrap();
    assert!(exported.cursors.iter().map(|(name, _)| name.as_str()).eq(["worker"]));
}

#[test]
fn a_dead_archiver_does_not_fill_a_log_that_refuses_appends() {
    let mut group = queue_of(OnFull::RefuseAppends);
    group.set_cursor("_archive.1", 0, Some(1000));
    group.set_cursor("worker", 10, None);
    assert_eq!(group.retain(), 4, "it holds half of the limit");
    let (max_records, on_full) = (Some(2), OnFull::RefuseAppends);
    let retention =
        Retention { max_records, on_full, trim_acknowledged: true, ..Default::default() };
    group.ok(SetRetention { name: name(), retention: Some(retention), incarnation: None });
    assert_eq!(group.retain(), 10, "the newest batch alone is more than half");
    group.ok(append(None, None));
}

#[test]
fn the_largest_numbers_are_copied_without_an_overflow() {
    let mut group = Group::new();
    let most = CursorCopy {
        next_claim: u64::MAX,
        missed_records: u64::MAX,
        ..queue().cursors[0].1.copy()
    };
    let cursors = ["x", "y"].map(|name| (id(name).name, Cursor::from_copy(most.clone()).unwrap()));
    let (epoch_floor, next_claim) = (WriterEpoch(u64::MAX), u64::MAX);
    let finish =
        finish(4, true).finish.map(|finish| FinishCopy { epoch_floor, next_claim, ..finish });
    group.ok(one(LogCopy {
        batches: batches(&[0, 2]).batches,
        cursors: cursors.into(),
        finish,
        ..begin(0)
    }));
    group.ok(claim("x"));
    let fence = group.ok(Fence { name: name(), min_epoch: None, incarnation: None });
    assert!(matches!(fence, Accepted::Fenced(_, epoch) if epoch.0 < 1 << 63));
    assert_eq!(group.state.reader().unwrap().cursor_lag(9).unwrap().missed_records, u64::MAX);
}

#[test]
fn only_trims_on_request_are_remembered_also_below_the_start() {
    let mut group = queue_of(OnFull::TrimOldest);
    group.set_cursor("worker", 8, None);
    assert_eq!((group.retain(), group.log().trimmed_on_request.0), (8, 0));
    for (before, remembered) in [(3, 3), (1, 3), (9, 9)] {
        group.ok(TrimLog { name: name(), before: Offset(before), incarnation: None });
        assert_eq!(group.log().trimmed_on_request.0, remembered);
    }
    group.ok(SetArchiveReads { name: name(), enabled: true, incarnation: None });
    assert!(group.log().archive_reads && group.log().retention.is_some());
}

#[test]
fn reports_replace_each_other_and_are_limited() {
    let mut group = Group::new();
    let report = |gaps| Report {
        location: "./backup".into(),
        complete_until: TimestampMs(NOW),
        max_exposure_ms: 1,
        gaps,
        damaged: true,
        partial_topics: 0,
        unverified: false,
        holds_nothing: false,
        fingerprint: 0,
        missing_groups: Vec::new(),
        scope: Default::default(),
    };
    let by = |n: usize, report| ReportArchive {
        name: id(&format!("a{n:02}")).name,
        report,
        scope: Default::default(),
    };
    (0..MAX_ARCHIVES).for_each(|n| drop(group.ok(by(n, Some(report(0))))));
    assert!(matches!(group.run(by(99, Some(report(0)))), Err(Refused::TooManyArchives { .. })));
    group.ok(by(1, Some(report(7))));
    group.ok(by(0, None));
    let reports = group.state.reader().unwrap().archives().unwrap();
    assert_eq!((reports.len(), &reports[0].1), (MAX_ARCHIVES - 1, &report(7)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    /// The producer may have been forgotten and have started again, before or within the copy.
    #[test]
    fn a_retry_gets_its_original_offsets(earlier in 0_u64..90, first in 0_u64..90, count in 1_u64..70) {
        let mut group = Group::new();
        let sequences = [earlier + 200].into_iter().chain(first..first + count);
        let batches = (0..).step_by(2).zip(sequences).map(|(at, n)| batch(at, Some(n))).collect();
        let finish = finish(2 + 2 * count, false).finish;
        group.ok(one(LogCopy { batches, finish, ..begin(0) }));
        let next = first + count;
        for sequence in [0, first.saturating_sub(1), first, (first + next) / 2, next - 1] {
            match group.run(append(None, Some(sequence))) {
                Ok(Accepted::Appended(parts)) if sequence >= first => {
                    prop_assert!(parts[0].deduplicated);
                    prop_assert_eq!(parts[0].first_offset.0, 2 + 2 * (sequence - first));
                }
                Err(Refused::SequenceStale { .. }) if sequence < first || sequence + 64 < next => {}
                other => prop_assert!(false, "{sequence}: {other:?}"),
            }
        }
        let gap = group.run(append(None, Some(next + 1)));
        prop_assert!(matches!(gap, Err(Refused::SequenceGap { .. })), "{gap:?}");
        group.ok(append(None, Some(next)));
        prop_assert_eq!(group.log().next_offset.0, 4 + 2 * count);
    }

    /// `run_bytes` fails if apply stops or panics.
    #[test]
    fn a_damaged_copy_is_an_outcome(flips in prop::collection::vec((any::<prop::sample::Index>(), 1_u8..), 1..4)) {
        let (batches, cursors) = (vec![batch(0, Some(20)), batch(2, None)], queue().cursors);
        let whole = one(LogCopy { batches, cursors, finish: finish(4, true).finish, ..begin(1) });
        let mut bytes = entry(&whole.clone().into()).to_vec();
        // The entry's frame and the command's kind stay.
        let content = &mut bytes[16..];
        flips.iter().for_each(|(at, bits)| content[at.index(content.len())] ^= bits);
        let mut group = Group::new();
        if group.run_bytes(bytes.into()).is_err() {
            group.ok(whole);
        }
        prop_assert_eq!(group.state.reader().unwrap().log_count(), 1);
    }
}
