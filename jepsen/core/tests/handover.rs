//! What a switch and a forced promotion excuse, and what they don't.

use quorate_jepsen_core::{
    check::{Kind, Verdict, check},
    handover::{Abandoned, Fork, Handover, Loss},
    history::History,
    ids::{Epoch, Incarnation, Moment, Node, Offset, OpId, Process, RecordId, Stamp},
    op::{Answer, Append, Batch, Call, Identity, Op, ReplicaLog},
    work::{Ack, Ask, Grant, Span},
};

const LOG: &str = "orders";
const OLD: Incarnation = Incarnation(1);
const PROMOTED: Incarnation = Incarnation(2);

/// Calls that follow each other. Each is the only one of its client.
#[derive(Default)]
struct Script {
    history: History,
    /// The last log index of the current site.
    log_index: u64,
}

/// A log whose records have one batch each.
fn log(incarnation: Incarnation, records: &[u64]) -> ReplicaLog {
    let batches = (0..).zip(records).map(|(offset, record)| Batch {
        first_offset: Offset(offset),
        records: vec![Some(RecordId(*record))],
        timestamp_ms: 0,
        crc32c: 0,
        writer_epoch: None,
        producer: None,
    });
    ReplicaLog {
        node: Node(1),
        log: LOG.into(),
        incarnation: Some(incarnation),
        start_offset: Offset(0),
        next_offset: Offset(records.len() as u64),
        batches: batches.collect(),
    }
}

/// The moment just after this many calls.
fn after(calls: usize) -> Moment {
    Moment(10 * calls as u64)
}

impl Script {
    fn call(mut self, call: Call, answer: impl FnOnce(Option<Stamp>) -> Answer) -> Self {
        self.log_index += 1;
        let number = self.history.ops.len();
        self.history.ops.push(Op {
            id: OpId(number as u64),
            process: Process(number as u32),
            invoked: Moment(after(number).0 + 1),
            returned: Some(Moment(after(number).0 + 2)),
            call,
            answer: answer(Some(Stamp {
                group: 0,
                term: 1,
                log_index: self.log_index,
                next_offset: Offset(0),
                writer_epoch: Epoch(0),
            })),
        });
        self
    }

    fn append(self, record: u64, offset: u64) -> Self {
        let call = Append { log: LOG.into(), records: vec![RecordId(record)], ..Append::default() };
        self.call(Call::Append(call), |stamp| Answer::Appended {
            first_offset: Offset(offset),
            next_offset: Offset(offset + 1),
            deduplicated: false,
            stamp,
        })
    }

    fn read(self, records: &[u64]) -> Self {
        let ReplicaLog { batches, next_offset, .. } = log(OLD, records);
        let call = Call::Read { log: LOG.into(), from: Offset(0), linearizable: true };
        self.call(call, |stamp| Answer::Read { batches, next_offset, stamp })
    }

    fn fence(self, epoch: u64) -> Self {
        let answer = |stamp| Answer::Fenced { epoch: Epoch(epoch), next_offset: Offset(0), stamp };
        self.call(Call::Fence { log: LOG.into() }, answer)
    }

    /// A worker gets the first record.
    fn claim(self, claim: u64) -> Self {
        let ask = Ask { log: LOG.into(), cursor: "work".into(), shared: false, lease_ms: 1000 };
        let grant = Grant { claim: Some(claim), position: Some(Offset(0)), ..Grant::default() };
        self.call(Call::Claim(ask), |stamp| Answer::Claimed(Grant { stamp, ..grant }))
    }

    fn acknowledge(self, claim: u64) -> Self {
        let done = vec![Span { from: Offset(0), to: Offset(1) }];
        let ack = Ack { log: LOG.into(), cursor: "work".into(), claim, done, ..Ack::default() };
        self.call(Call::Acknowledge(ack), |stamp| Answer::Acknowledged {
            position: Offset(1),
            stamp,
        })
    }

    fn hand_over(mut self, loss: Option<Loss>) -> Self {
        let from = self.history.handovers.len() % 2;
        let at = after(self.history.ops.len());
        self.history.handovers.push(Handover { at, from, to: 1 - from, loss });
        Self { log_index: 0, ..self }
    }

    fn switch(self) -> Self {
        self.hand_over(None)
    }

    /// The mirror has `copied` so many records, and the old site ends with these.
    fn promote(mut self, since: Moment, copied: u64, old_site: &[u64]) -> Self {
        let at = after(self.history.ops.len());
        self.history.abandoned.push(Abandoned { at, logs: vec![log(OLD, old_site)] });
        let next_offset = Offset(copied);
        let fork =
            Fork { incarnation: OLD, promoted: PROMOTED, start_offset: Offset(0), next_offset };
        self.hand_over(Some(Loss {
            since,
            forks: [(LOG.into(), fork)].into(),
            stragglers: Vec::new(),
        }))
    }

    fn end(self, records: &[u64]) -> History {
        History { replicas: vec![log(PROMOTED, records)], expected_replicas: 1, ..self.history }
    }
}

fn two_appends() -> Script {
    Script::default().append(10, 0).append(11, 1)
}

/// Checks a history as it is read from its file.
#[track_caller]
fn assert_finds(history: &History, kinds: &[Kind]) {
    let mut file = Vec::new();
    history.write(&mut file).unwrap();
    let report = check(&History::read(&file[..]).unwrap());
    assert_eq!(report.kinds().into_keys().collect::<Vec<_>>(), kinds, "{report}");
    assert!(report.missing.is_empty(), "{report}");
}

#[test]
fn each_site_has_its_own_positions() {
    let mut history = two_appends().switch().append(12, 2).end(&[10, 11, 12]);
    assert_finds(&history, &[]);
    history.handovers.clear();
    assert_finds(&history, &[Kind::PositionBackwards]);
}

#[test]
fn a_switch_excuses_no_loss_and_no_stale_read() {
    assert_finds(&two_appends().switch().end(&[10]), &[Kind::LostAppend]);
    assert_finds(&two_appends().switch().read(&[10]).end(&[10, 11]), &[Kind::StaleRead]);
}

#[test]
fn a_switch_ends_leases_but_keeps_acknowledgements() {
    let claimed = || Script::default().append(10, 0).claim(1);
    let take_over = |script: Script| script.claim(2).acknowledge(2).end(&[10]);
    assert_finds(&take_over(claimed()), &[Kind::LeaseCutShort]);
    assert_finds(&take_over(claimed().switch()), &[]);
    assert_finds(&take_over(claimed().acknowledge(1).switch()), &[Kind::DeliveredAgain]);
}

#[test]
fn a_promotion_loses_exactly_the_records_past_its_fork() {
    let promoted = || two_appends().read(&[10, 11]).promote(after(0), 1, &[10, 11]);
    assert_finds(&promoted().read(&[10]).append(12, 1).end(&[10, 12]), &[]);
    assert_finds(&promoted().end(&[]), &[Kind::LostAppend, Kind::ReadRewritten]);
    assert_finds(&promoted().end(&[10, 11]), &[Kind::PhantomRecord]);
    assert_finds(&promoted().append(12, 1).end(&[10]), &[Kind::LostAppend]);
}

#[test]
fn a_promotion_loses_nothing_older_than_its_proven_age() {
    let history = |since| two_appends().promote(since, 1, &[10, 11]).end(&[10]);
    assert_finds(&history(after(1)), &[]);
    assert_finds(&history(after(2)), &[Kind::LostAppend]);

    let history = |since| {
        let done = Script::default().append(10, 0).claim(1).acknowledge(1);
        done.promote(since, 1, &[10]).claim(9).acknowledge(9).end(&[10])
    };
    assert_finds(&history(after(2)), &[]);
    assert_finds(&history(after(3)), &[Kind::DeliveredAgain]);
}

#[test]
fn the_old_site_must_have_all_that_it_acknowledged() {
    let mut history = two_appends().promote(after(0), 1, &[10]).end(&[10]);
    assert_finds(&history, &[Kind::LostAppend]);
    history.abandoned.clear();
    assert_eq!(check(&history).verdict(), Verdict::Unknown);
}

#[test]
fn stragglers_belong_to_the_old_site() {
    let promoted = two_appends().promote(after(0), 1, &[10, 11, 12]);
    let mut history = Script { log_index: 2, ..promoted }.append(12, 2).end(&[10]);
    assert_finds(&history, &[Kind::LostAppend, Kind::PhantomRecord]);
    history.handovers[0].loss.as_mut().unwrap().stragglers.push(Process(2));
    assert_finds(&history, &[]);
}

#[test]
fn a_second_promotion_starts_from_what_the_first_has_kept() {
    let first = two_appends().promote(after(1), 1, &[10, 11]).append(12, 1).append(13, 2);
    assert_finds(&first.promote(after(3), 2, &[10, 12, 13]).append(14, 2).end(&[10, 12, 14]), &[]);
}

#[test]
fn a_promoted_site_grants_higher_epochs_than_any_that_it_has_missed() {
    let history =
        |epoch| Script::default().fence(5).promote(after(0), 0, &[]).fence(epoch).end(&[]);
    assert_finds(&history(6), &[]);
    assert_finds(&history(4), &[Kind::EpochBackwards]);
}

#[test]
fn a_promoted_incarnation_continues_the_old_one() {
    let mut history = two_appends().promote(after(1), 1, &[10, 11]).append(12, 1).end(&[10, 12]);
    for (op, answered) in (0..).zip([OLD, OLD, PROMOTED]) {
        history.identities.push(Identity { op: OpId(op), asked: None, answered: Some(answered) });
    }
    assert_finds(&history, &[]);
    history.replicas = vec![log(PROMOTED, &[11, 12])];
    assert_finds(&history, &[Kind::LostAppend, Kind::PhantomRecord]);
}

#[test]
fn only_a_replica_that_lags_behind_a_promotion_shows_the_old_incarnation() {
    // The third call is the promoted site's append, at its log index 5. The fourth is the read.
    let history = |linearizable, log_index: u64, asked, records: &[u64]| {
        let promoted = two_appends().promote(after(1), 1, &[10, 11]);
        let appended = Script { log_index: 4, ..promoted }.append(12, 1);
        let lagging = Script { log_index: log_index - 1, ..appended };
        let mut history = lagging.read(records).end(&[10, 12]);
        history.ops[3].call = Call::Read { log: LOG.into(), from: Offset(0), linearizable };
        for (op, answered) in (0..).zip([OLD, OLD, PROMOTED, OLD].map(Some)) {
            history.identities.push(Identity { op: OpId(op), asked: None, answered });
        }
        history.identities[3].asked = asked;
        history
    };
    let finds = |history: History, kind| check(&history).kinds().contains_key(&kind);

    assert_finds(&history(false, 4, None, &[10]), &[]);
    assert_finds(&history(false, 4, Some(OLD), &[10]), &[]);
    assert!(finds(history(false, 5, None, &[10]), Kind::DeletedRecordBack));
    assert!(finds(history(true, 4, None, &[10]), Kind::DeletedRecordBack));
    assert!(finds(history(false, 4, Some(PROMOTED), &[10]), Kind::WrongIncarnation));
    assert!(finds(history(false, 4, None, &[10, 11]), Kind::ReadRewritten));
}

#[test]
fn the_number_of_an_incarnation_does_not_show_its_age() {
    let history = |incarnations: &[Incarnation]| {
        let mut script = Script::default();
        for (op, answered) in (0..).zip(incarnations.iter().copied().map(Some)) {
            let found = Answer::Created { created: false, next_offset: Offset(0), stamp: None };
            script = script.call(Call::Create { log: LOG.into() }, |_| found);
            script.history.identities.push(Identity { op: OpId(op), asked: None, answered });
        }
        script.end(&[])
    };
    assert_finds(&history(&[Incarnation(9), PROMOTED]), &[]);
    assert_finds(&history(&[Incarnation(9), PROMOTED, Incarnation(9)]), &[Kind::DeletedLogAnswers]);
}
