//! Committed cursors. Every history is also applied in one batch, with the same result.

use bytes::Bytes;
use proptest::{collection::vec, prelude::*};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Rule},
    command::*,
    cursor::{Ack, Cursor, CursorName, Hold, Mode, Span, Start},
    level::FormatLevel,
    mirror::Role,
    outcome::{Accepted, Refused},
    read::CursorDescription,
    retention::Retention,
    types::*,
};

use crate::{
    copies::{Group, append, batch, begin, claim, entry, finish, id, name, one},
    mirrors::{self, Runner, create_log},
};

const CURSOR: &str = "kafka:g";

fn commit(offset: u64, epoch: u64) -> CommitCursor {
    let state = Bytes::from(format!("at {offset}"));
    CommitCursor {
        id: id(CURSOR),
        offset: Offset(offset),
        epoch,
        state,
        decided: None,
        owner: GroupOwner::Unknown,
    }
}

/// With a log of four records.
fn group_at(level: FormatLevel, retention: Option<Retention>) -> Group {
    let mut group = Group::at(level);
    group.ok(CreateLog { retention, ..create_log() });
    group.ok(append(None, None));
    group.ok(append(None, None));
    group
}

fn described(group: &Group) -> Option<CursorDescription> {
    group.state.reader().unwrap().cursor(&group.log(), &id(CURSOR).name).unwrap()
}

/// The committed offset and epoch.
fn committed(group: &Group) -> Option<(u64, u64)> {
    described(group)?.cursor.committed().map(|(offset, epoch)| (offset.0, epoch))
}

/// As a copy gets it: committed at offset 9 of a log that ends at 4, in epoch 50.
fn copied() -> Vec<(CursorName, Cursor)> {
    let mut source = group_at(FormatLevel::V0_8, None);
    source.ok(commit(9, 50));
    let exported = source.state.reader().unwrap().exported(&source.log()).unwrap();
    exported.cursors.into_iter().map(|(name, c)| (name, Cursor::from_copy(c).unwrap())).collect()
}

fn restore() -> CopyLogs {
    one(LogCopy { batches: vec![batch(0, None), batch(2, None)], cursors: copied(), ..begin(0) })
}

#[derive(Clone, Debug)]
enum Step {
    Commit { offset: u64, epoch: u64 },
    Move(u64),
    Trim(u64),
    Append,
    Delete,
}

fn step() -> impl Strategy<Value = Step> {
    let offset = prop_oneof![9 => 0_u64..12, 1 => Just(u64::MAX)];
    prop_oneof![
        5 => (offset, 0_u64..4).prop_map(|(offset, epoch)| Step::Commit { offset, epoch }),
        1 => (0_u64..5).prop_map(Step::Move),
        1 => (0_u64..5).prop_map(Step::Trim),
        2 => Just(Step::Append),
        1 => Just(Step::Delete),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn a_cursor_has_the_last_commit_of_the_highest_epoch_and_its_lag(steps in vec(step(), 1..20)) {
        let (mut group, mut model) = (group_at(FormatLevel::V0_8, None), None::<(u64, u64)>);
        for step in steps {
            match step {
                Step::Commit { offset, epoch } if model.is_some_and(|(_, last)| last > epoch) => {
                    let refused = group.run(commit(offset, epoch));
                    prop_assert!(matches!(refused, Err(Refused::CommitFenced { .. })), "{:?}", refused);
                }
                Step::Commit { offset, epoch } => {
                    group.ok(commit(offset, epoch));
                    prop_assert_eq!(described(&group).unwrap().cursor.state, commit(offset, epoch).state);
                    model = Some((offset, epoch));
                }
                Step::Move(to) => {
                    group.set_cursor(CURSOR, to, None);
                    model = model.map(|(_, epoch)| (to, epoch));
                }
                Step::Trim(before) => {
                    group.ok(TrimLog { name: name(), before: Offset(before), incarnation: None });
                }
                Step::Append => drop(group.ok(append(None, None))),
                Step::Delete => {
                    group.ok(DeleteCursor { id: id(CURSOR) });
                    model = None;
                }
            }
            prop_assert_eq!(committed(&group), model);
            if let Some((offset, _)) = model {
                let log = group.log();
                let lag = log.next_offset.0.saturating_sub(offset.max(log.start_offset.0));
                prop_assert_eq!(described(&group).unwrap().records, lag);
            }
        }
    }
}

#[test]
fn a_worker_moves_the_committed_offset_and_loses_its_claim_to_a_commit() {
    let mut group = group_at(FormatLevel::V0_8, None);
    group.ok(commit(5, 7));
    group.ok(append(None, None));
    let mut ask = claim(CURSOR);
    ask.ask.create = None;
    let Accepted::Claimed(_, claimed) = group.ok(ask) else { panic!("a claim") };
    let done = vec![Span { from: Offset(4), to: Offset(6) }];
    let ack = Ack { claim: claimed.claim.unwrap(), done, ..Ack::default() };
    let ack = Acknowledge { id: id(CURSOR), ack };
    group.ok(ack.clone());
    assert_eq!(committed(&group), Some((6, 7)));
    group.ok(commit(1, 7));
    assert!(matches!(group.run(ack), Err(Refused::ClaimLost { .. })));
}

#[test]
fn only_an_ordered_cursor_with_the_prefix_is_committed() {
    let mut group = group_at(FormatLevel::V0_8, None);
    let other = CommitCursor { id: id("billing"), ..commit(1, 0) };
    let large = CommitCursor { state: vec![0; 4097].into(), ..commit(1, 0) };
    for invalid in [other, large] {
        assert!(matches!(group.run(invalid), Err(Refused::Undecodable(_))));
    }
    group.ok(SetCursor { id: id(CURSOR), mode: Mode::Shared, to: None, hold: None });
    assert!(matches!(group.run(commit(1, 0)), Err(Refused::CursorUse { .. })));
}

#[test]
fn a_queue_trims_what_was_committed_but_nothing_before_a_first_commit() {
    let queue = Retention { trim_acknowledged: true, ..Retention::default() };
    let mut group = group_at(FormatLevel::V0_8, Some(queue));
    assert!(matches!(group.run(commit(4, 0)), Err(Refused::CursorUse { .. })));
    group.set_cursor(CURSOR, 0, None);
    assert_eq!(group.retain(), 0);
    group.ok(commit(100, 0));
    let due = group.state.reader().unwrap().due(None, TimestampMs(u64::MAX), 9).unwrap();
    assert_eq!(due.len(), 1);
    group.ok(append(None, None));
    assert_eq!(group.retain(), 4, "a commit past the end acknowledges no later record");
}

#[test]
fn a_reader_commits_and_deletes_only_kafka_cursors_and_only_from_their_level_on() {
    let mut group = group_at(FormatLevel::V0_7, None);
    let who = |name| PrincipalName::new(name).unwrap();
    let may = |name, action| {
        let rules = vec![Rule { actions: [action].into_iter().collect(), logs: Logs::All }];
        (who(name), Some(Principal { rules, ..Principal::default() }))
    };
    group.ok(Command::SetAccess(AccessChange {
        expected: AccessRevision(0),
        revision: None,
        enforced: false,
        node_secret: [1; 32],
        changes: vec![
            may("admin", Action::Admin),
            may("operator", Action::Configure),
            may("reader", Action::Read),
            may("writer", Action::Append),
        ],
        audit: None,
    }));
    let by = |name, command: Command| Command::As { principal: who(name), command: command.into() };
    let delete = |cursor| Command::from(DeleteCursor { id: id(cursor) });
    assert!(matches!(group.run(by("reader", delete(CURSOR))), Err(Refused::NotAllowed { .. })));
    assert!(matches!(group.run(commit(1, 0)), Err(Refused::Undecodable(_))));

    group.ok(RaiseLevel { level: FormatLevel::V0_8, version: "0.8.0".to_owned() });
    for forbidden in [
        by("writer", commit(1, 0).into()),
        by("writer", delete(CURSOR)),
        by("reader", delete("billing")),
    ] {
        assert!(matches!(group.run(forbidden), Err(Refused::NotAllowed { .. })));
    }
    for name in ["reader", "operator"] {
        group.ok(by("reader", commit(1, 0).into()));
        assert!(matches!(group.ok(by(name, delete(CURSOR))), Accepted::CursorDeleted(_, true)));
    }
}

#[test]
fn a_restored_cursor_has_its_offset_and_takes_any_epoch() {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(restore());
    assert_eq!(group.run(commit(1, 1)), Err(Refused::ReadOnly(name())));
    group.ok(one(finish(4, false)));
    assert_eq!(committed(&group), Some((9, 0)));
    group.ok(commit(1, 1));
}

#[test]
fn a_mirrored_cursor_takes_any_epoch_once_its_site_is_the_source() {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
    let mut runner = Runner::start(&mut group);
    let update = LogUpdate { cursors: copied(), ..mirrors::update(mirrors::source(), &[0, 2]) };
    group.ok(runner.next(update.clone()));
    assert!(matches!(group.run(commit(1, 1)), Err(Refused::CursorMirrored { .. })));
    let local = |offset| CommitCursor { id: id("kafka:local"), ..commit(offset, 1) };
    group.ok(local(1));
    group.ok(runner.next(LogUpdate { reset_cursors: true, ..update }));
    assert_eq!(group.state.reader().unwrap().cursors(&group.log(), None, 9).unwrap().len(), 2);
    group.ok(local(2));
    group.ok(mirrors::change(LinkChange::Promote { term: 2 }));
    assert_eq!(committed(&group), Some((9, 0)));
    group.ok(commit(1, 1));
}

#[test]
fn a_copy_of_an_earlier_kind_cannot_carry_a_commit() {
    let mut group = Group::at(FormatLevel::V0_8);
    let command = Command::from(restore());
    let mut bytes = entry(&command).to_vec();
    // Kind 35 is kind 41 without the version of the attributes at its end.
    let length_at = bytes.len() - command.encoded_len();
    let length = u32::try_from(command.encoded_len() - 5).unwrap();
    assert_eq!((bytes[length_at + 4], bytes.pop()), (41, Some(0)));
    bytes[length_at..length_at + 4].copy_from_slice(&length.to_le_bytes());
    bytes[length_at + 4] = 35;
    let refused = group.run_bytes(bytes.into()).unwrap_err().to_string();
    assert!(refused.contains("a form of a later level"), "{refused}");
}

#[test]
fn only_its_coordinator_moves_the_cursor_of_a_kafka_group() {
    let set = |to, hold| SetCursor { id: id(CURSOR), mode: Mode::Ordered, to, hold };
    let rewind = || set(Some(Start::Oldest), None);
    for (level, offset) in [(FormatLevel::V0_10, 0), (FormatLevel::V0_11, 3)] {
        let mut group = group_at(level, None);
        let is_refused =
            |group: &mut Group| matches!(group.run(rewind()), Err(Refused::CursorUse { .. }));
        assert_eq!(
            is_refused(&mut group),
            level == FormatLevel::V0_11,
            "it may have members already"
        );
        group.ok(commit(3, 5));
        assert_eq!(is_refused(&mut group), level == FormatLevel::V0_11);
        group.ok(set(None, Some(Hold { bytes: Some(9), age_ms: None })));
        assert_eq!(committed(&group), Some((offset, 5)));
    }
    // A queue refuses the first commit without a cursor.
    let queue = Retention { trim_acknowledged: true, ..Retention::default() };
    let mut group = group_at(FormatLevel::V0_11, Some(queue));
    assert!(group.run(set(Some(Start::End), None)).is_err());
    group.ok(rewind());
    assert!(group.run(rewind()).is_err());
}
