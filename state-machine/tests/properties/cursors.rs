//! Cursors, what they keep, and what owners of logs store are the same wherever the stream is cut into
//! apply batches; and a record that was acknowledged together with an append was appended for once.

use std::collections::BTreeSet;

use proptest::{collection::vec, prelude::*};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Quotas, Rule},
    apply::ApplyItem,
    batch::{RecordRef, encode},
    clock::Tenure,
    command::{
        AccessChange, AppendPart, ClaimRecords, Command, CreateLog, CursorId, DeleteCursor,
        RaiseLevel, Release, Retain, SetCursor, TrimLog,
    },
    cursor::{Ack, Ask, CursorName, Hold, Mode, Span, Start},
    entry::EntryBuilder,
    level::FormatLevel,
    limits::MAX_CURSORS_PER_LOG,
    outcome::{Outcome, Refused},
    retention::Retention,
    types::{AccessRevision, Batch, LogIndex, LogName, LogPoint, Offset, Term, TimestampMs},
};

use super::replicas::apply;

const LOG: &str = "in";
const OUT: &str = "out";
const OWNER: &str = "owner";
const START: u64 = 1_000_000;
const MOST_STORED: u64 = 400;

fn owner() -> PrincipalName {
    PrincipalName::new(OWNER).expect("a valid name")
}

fn id(cursor: u8) -> CursorId {
    let name = CursorName::new(&format!("c{cursor}")).expect("a valid name");
    CursorId { log: log_name(LOG), incarnation: None, name }
}

fn log_name(name: &str) -> LogName {
    LogName::new(name).expect("a valid name")
}

fn part(log: &str, records: u64) -> AppendPart {
    let records = (0..records).map(|_| RecordRef { value: b"record", ..RecordRef::default() });
    AppendPart {
        log: log_name(log),
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch: Batch::validate(encode(records), None).expect("a valid batch"),
        keys: None,
        counting: None,
        sole_partition: false,
    }
}

#[derive(Clone, Debug)]
enum Step {
    Append(u64),
    Wait(u64),
    Elect,
    Retain,
    Claim {
        cursor: u8,
        worker: u8,
    },
    /// Acknowledges what the cursor's claim of this number may have, together with an append.
    Done {
        cursor: u8,
        claim: u64,
        to: u64,
    },
    Release {
        cursor: u8,
        claim: u64,
        from: u64,
    },
    Hold {
        cursor: u8,
        bytes: Option<u64>,
    },
    Delete {
        cursor: u8,
    },
    Trim(u64),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (1_u64..6).prop_map(Step::Append),
        3 => (1_u64..40_000).prop_map(Step::Wait),
        1 => Just(Step::Elect),
        2 => Just(Step::Retain),
        4 => (0_u8..3, 0_u8..3).prop_map(|(cursor, worker)| Step::Claim { cursor, worker }),
        5 => (0_u8..3, 1_u64..9, 1_u64..60)
            .prop_map(|(cursor, claim, to)| Step::Done { cursor, claim, to }),
        1 => (0_u8..3, prop::option::of(1_u64..300))
            .prop_map(|(cursor, bytes)| Step::Hold { cursor, bytes }),
        1 => prop_oneof![Just(0_u8), Just(2)].prop_map(|cursor| Step::Delete { cursor }),
        2 => (0_u8..3, 1_u64..9, 0_u64..20)
            .prop_map(|(cursor, claim, from)| Step::Release { cursor, claim, from }),
        1 => (0_u64..40).prop_map(Step::Trim),
    ]
}

/// Before anything else: the level, an owner with a limit, and its logs.
fn beginning() -> Vec<Command> {
    let raise =
        Command::RaiseLevel(RaiseLevel { level: FormatLevel::V0_7, version: "0.7.0".to_owned() });
    let admin = Rule { actions: [Action::Admin].into_iter().collect(), logs: Logs::All };
    let quotas = Quotas { stored_bytes: Some(MOST_STORED), ..Quotas::default() };
    let principal = Principal { rules: vec![admin], quotas, ..Principal::default() };
    let access = Command::SetAccess(AccessChange {
        expected: AccessRevision(0),
        revision: None,
        enforced: false,
        node_secret: [1; 32],
        changes: vec![(owner(), Some(principal))],
        audit: None,
    });
    let retention = Retention { max_records: Some(5), ..Retention::default() };
    let create = |log, retention| Command::As {
        principal: owner(),
        command: Box::new(Command::CreateLog(CreateLog {
            name: log_name(log),
            if_absent: false,
            read_level: None,
            retention,
            table: None,
            attributes: None,
            inherited: quorate_state_machine::command::Inherited::NOTHING,
        })),
    };
    vec![raise, access, create(LOG, Some(retention)), create(OUT, None)]
}

/// The entries, and for each the cursor and the record that it acknowledges.
fn items(steps: &[Step]) -> (Vec<ApplyItem>, Vec<Option<(u8, u64)>>) {
    let (mut now, mut led, mut term) = (START, 0, 1);
    let mut items = Vec::new();
    let mut acked = vec![None, None];
    let mut add = |now: u64, led: u64, term: u64, commands: &[Command]| {
        let index = LogIndex(items.len() as u64 + 1);
        // The first one raises the level.
        let mut entry = match items.is_empty() {
            true => EntryBuilder::new(),
            false => EntryBuilder::with_tenure(Tenure { term: Term(term), ms: led }),
        };
        commands.iter().for_each(|command| entry.push(command));
        items.push(ApplyItem {
            at: LogPoint { term: Term(term), index },
            payload: Some(entry.finish(TimestampMs(now))),
            membership: None,
        });
        index
    };
    let first = beginning();
    add(now, led, term, &first[..1]);
    let logs = add(now, led, term, &first[1..]);
    let incarnation = quorate_state_machine::types::Incarnation(logs.0 << 16 | 1);
    for step in steps {
        let command = match step {
            Step::Wait(ms) => {
                (now, led) = (now + ms, led + ms);
                continue;
            }
            Step::Elect => {
                (term, led) = (term + 1, 0);
                continue;
            }
            Step::Append(records) => Command::Append(vec![part(LOG, *records)]),
            Step::Retain => Command::Retain(Retain { name: log_name(LOG), incarnation }),
            Step::Trim(before) => Command::TrimLog(TrimLog {
                name: log_name(LOG),
                before: Offset(*before),
                incarnation: None,
            }),
            Step::Claim { cursor, worker } => Command::from(ClaimRecords {
                id: id(*cursor),
                ask: Ask {
                    attempt: [*worker; 16],
                    worker: format!("w{worker}").into(),
                    lease_ms: 30_000,
                    max_records: 4,
                    max_deliveries: (*worker > 0).then_some(2),
                    create: Some((mode(*cursor), Start::Oldest)),
                    compacted: false,
                },
            }),
            Step::Done { cursor, claim, to } => Command::Step {
                parts: vec![part(OUT, 1)],
                acks: vec![(
                    id(*cursor),
                    Ack {
                        claim: *claim,
                        done: vec![Span { from: Offset(to - 1), to: Offset(*to) }],
                        ..Ack::default()
                    },
                )],
            },
            Step::Release { cursor, claim, from } => Command::from(Release {
                id: id(*cursor),
                claim: *claim,
                untried_from: Offset(*from),
            }),
            Step::Hold { cursor, bytes } => Command::from(SetCursor {
                id: id(*cursor),
                mode: mode(*cursor),
                to: None,
                hold: Some(Hold { bytes: *bytes, age_ms: None }),
            }),
            Step::Delete { cursor } => DeleteCursor { id: id(*cursor) }.into(),
        };
        acked.push(match step {
            Step::Done { cursor, to, .. } => Some((*cursor, to - 1)),
            _ => None,
        });
        add(now, led, term, &[command]);
    }
    (items, acked)
}

fn mode(cursor: u8) -> Mode {
    if cursor == 0 { Mode::Ordered } else { Mode::Shared }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn all_replicas_agree(steps in vec(step(), 1..80), cuts in vec(any::<bool>(), 96)) {
        let (items, acked) = items(&steps);
        let (whole, outcomes) = apply(&items, |_| true);
        for (other, same) in [apply(&items, |_| false), apply(&items, |at| cuts[at])] {
            prop_assert_eq!(&same, &outcomes);
            prop_assert!(other == whole, "other rows");
        }
        prop_assert!(outcomes[..2].iter().flatten().all(|done| done.result.is_ok()), "{:?}", outcomes[1]);
        let reader = whole.reader().expect("sound state");
        let logs = reader.list("", None, usize::MAX).expect("sound state");
        let stored: u64 = logs.iter().map(|log| log.stored_bytes).sum();
        prop_assert_eq!(reader.stored_by(&owner()).expect("sound state"), stored);
        prop_assert!(stored <= MOST_STORED);
        // Nobody deletes cursor 1, so no record is done twice there.
        let done: Vec<_> = acked
            .iter()
            .zip(&outcomes)
            .filter_map(|(acked, outcome)| acked.filter(|_| outcome[0].result.is_ok()))
            .collect();
        let of_one: Vec<_> = done.iter().filter(|(cursor, _)| *cursor == 1).collect();
        prop_assert_eq!(of_one.iter().collect::<BTreeSet<_>>().len(), of_one.len());
        let out = reader.log(&log_name(OUT)).expect("sound state").expect("it exists");
        prop_assert_eq!(out.next_offset.0, done.len() as u64, "an append without its acknowledgement");
        for log in &logs {
            for found in reader.cursors(log, None, usize::MAX).expect("sound state") {
                prop_assert!(found.cursor.position <= log.next_offset);
                let same = reader.cursor(log, &found.name).expect("sound state");
                prop_assert_eq!(same.as_ref(), Some(&found));
            }
        }
        let undecodable = |outcome: &Outcome| matches!(outcome.result, Err(Refused::Undecodable(_)));
        prop_assert!(!outcomes.iter().flatten().any(undecodable));
    }
}

#[test]
fn a_log_refuses_one_cursor_too_many_until_another_is_deleted() {
    let nth = |n: u64| {
        let name = CursorName::new(&format!("c{n}")).expect("a valid name");
        CursorId { name, ..id(0) }
    };
    let set =
        |n| Command::from(SetCursor { id: nth(n), mode: Mode::Ordered, to: None, hold: None });
    let most = MAX_CURSORS_PER_LOG;
    let more = [set(0), DeleteCursor { id: nth(0) }.into(), set(most)];
    let (mut items, _) = items(&[]);
    let before = items.len();
    for command in (0..=most).map(set).chain(more) {
        let mut entry = EntryBuilder::new();
        entry.push(&command);
        let at = LogPoint { term: Term(1), index: LogIndex(items.len() as u64 + 1) };
        let payload = Some(entry.finish(TimestampMs(START)));
        items.push(ApplyItem { at, payload, membership: None });
    }
    let (_, outcomes) = apply(&items, |_| false);
    let results = (1..).zip(&outcomes[before..]).map(|(n, outcome)| (n, &outcome[0].result));
    let refused: Vec<_> = results.filter(|(_, result)| result.is_err()).collect();
    assert!(
        matches!(refused[..], [(10_001, Err(Refused::TooManyCursors { limit: 10_000, .. }))]),
        "{refused:?}"
    );
}
