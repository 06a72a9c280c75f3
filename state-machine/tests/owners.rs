//! Who may use a cursor. Every history is also applied in one batch, with the same result.

use bytes::Bytes;
use quorate_state_machine::{
    access::{Action, Principal, PrincipalName, Quotas},
    command::*,
    cursor::{Ack, Cursor, Mode, Span, Start},
    level::FormatLevel,
    outcome::{Accepted, Refused},
    types::*,
};

use crate::{
    copies::{Group, append, batch, begin, claim, finish, id, name, one},
    mirrors::create_log,
    sponsors::{by, log, may},
};

const GROUP: &str = "kafka:g";

fn with(rules: &[(Action, &str)]) -> Option<Principal> {
    let rule = |(action, logs): &(Action, &str)| may(&[*action], logs, Quotas::default());
    let rules = rules.iter().filter_map(rule).flat_map(|principal| principal.rules).collect();
    Some(Principal { rules, ..Principal::default() })
}

/// `app` and `other` may read and append to all logs.
fn with_principals(level: FormatLevel) -> Group {
    let mut group = Group::closed_at(level);
    for who in ["app", "other"] {
        group.set_as("root", who, with(&[(Action::Read, "*"), (Action::Append, "*")])).unwrap();
    }
    group
}

/// With a log of two records.
fn group_at(level: FormatLevel) -> Group {
    let mut group = with_principals(level);
    group.ok(by("root", create_log()));
    group.ok(by("root", append(None, None)));
    group
}

fn commit(owner: GroupOwner) -> CommitCursor {
    let state = Bytes::new();
    CommitCursor { id: id(GROUP), offset: Offset(1), epoch: 1, state, decided: None, owner }
}

fn ack() -> Ack {
    Ack { claim: 1, done: vec![Span { from: Offset(0), to: Offset(1) }], ..Ack::default() }
}

fn owner(group: &Group, cursor: &str) -> Option<String> {
    let found = group.state.reader().unwrap().cursor(&group.log(), &id(cursor).name).unwrap();
    found.expect("the cursor exists").cursor.owner.map(String::from)
}

#[track_caller]
fn is_foreign(result: Result<Accepted, Refused>) {
    assert!(matches!(result, Err(Refused::ForeignCursor { .. })), "{result:?}");
}

#[test]
fn read_alone_changes_no_cursor_of_another_principal() {
    let mut group = group_at(FormatLevel::V0_11);
    group.ok(by("app", claim("work")));
    group.ok(by("app", commit(GroupOwner::Unknown)));
    let Command::Append(parts) = append(None, None).into() else { unreachable!("it has no acks") };
    let taking = GroupOwner::Named(PrincipalName::new("other").unwrap());
    let commands: [Command; 8] = [
        claim("work").into(),
        Acknowledge { id: id("work"), ack: ack() }.into(),
        Release { id: id("work"), claim: 1, untried_from: Offset(0) }.into(),
        Command::Step { parts, acks: vec![(id("work"), ack())] },
        commit(GroupOwner::Unknown).into(),
        commit(taking).into(),
        CommitCursor { decided: Some(Decided::default()), ..commit(GroupOwner::Nobody) }.into(),
        DeleteCursor { id: id(GROUP) }.into(),
    ];
    for command in commands {
        is_foreign(group.run(by("other", command)));
    }
    group.ok(by("app", Acknowledge { id: id("work"), ack: ack() }));
    group.ok(by("app", DeleteCursor { id: id(GROUP) }));
    group.ok(by("other", claim("its-own")));
}

#[test]
fn a_rule_shares_a_cursor_and_leaves_it_its_owner() {
    let mut group = group_at(FormatLevel::V0_11);
    group.ok(by("app", claim("work")));
    group.ok(by("app", commit(GroupOwner::Unknown)));
    for action in [Action::Own, Action::Configure] {
        let rules = [(Action::Read, "*"), (action, "elsewhere")];
        group.set_as("root", "other", with(&rules)).unwrap();
        is_foreign(group.run(by("other", claim("work"))));
        group.set_as("root", "other", with(&[rules[0], (action, name().as_str())])).unwrap();
        group.ok(by("other", claim("work")));
    }
    group.set_as("root", "other", with(&[(Action::Read, "*"), (Action::Read, GROUP)])).unwrap();
    group.ok(by("other", commit(GroupOwner::Unknown)));
    is_foreign(group.run(by("other", claim("work"))));
    group.ok(by("root", claim("work")));
    assert_eq!([owner(&group, "work"), owner(&group, GROUP)], [(); 2].map(|()| Some("app".into())));
}

#[test]
fn an_operator_prepares_and_moves_a_cursor_without_taking_it() {
    let mut group = group_at(FormatLevel::V0_11);
    let set = |cursor| SetCursor {
        id: id(cursor),
        mode: Mode::Shared,
        to: Some(Start::Oldest),
        hold: None,
    };
    group.ok(by("root", set("work")));
    group.ok(by("root", commit(GroupOwner::Nobody)));
    assert_eq!([owner(&group, "work"), owner(&group, GROUP)], [None, None]);
    group.ok(by("app", claim("work")));
    group.ok(by("root", commit(GroupOwner::Named(PrincipalName::new("app").unwrap()))));
    group.ok(by("root", set("work")));
    group.ok(by("root", commit(GroupOwner::Nobody)));
    is_foreign(group.run(by("other", claim("work"))));
    is_foreign(group.run(by("other", commit(GroupOwner::Unknown))));

    group.ok(by("root", set("_archive.main")));
    let result = group.run(by("other", claim("_archive.main")));
    assert!(
        matches!(result, Err(Refused::NotAllowed { action: Action::Configure, .. })),
        "{result:?}"
    );
}

#[test]
fn a_cursor_passes_on_only_while_its_owner_may_not_read() {
    let mut group = group_at(FormatLevel::V0_11);
    group.ok(by("app", claim("work")));
    group.set_as("root", "app", None).unwrap();
    group.set_as("root", "app", with(&[(Action::Read, "*")])).unwrap();
    is_foreign(group.run(by("other", claim("work"))));
    group.set_as("root", "app", None).unwrap();
    group.ok(by("other", claim("work")));
    group.set_as("root", "app", with(&[(Action::Read, "*")])).unwrap();
    is_foreign(group.run(by("app", claim("work"))));
}

#[test]
fn a_cursor_from_level_15_goes_to_the_first_principal_that_uses_it_at_16() {
    let mut group = group_at(FormatLevel::V0_10);
    group.ok(by("other", claim("work")));
    group.ok(by("app", claim("work")));
    assert_eq!(owner(&group, "work"), None);
    let result = group.run(by("app", commit(GroupOwner::Nobody)));
    assert!(matches!(result, Err(Refused::Undecodable(_))), "{result:?}");
    group.raise(FormatLevel::V0_11);
    group.ok(by("app", Acknowledge { id: id("work"), ack: ack() }));
    is_foreign(group.run(by("other", claim("work"))));
}

#[test]
fn locks_and_the_progress_of_writers_stay_shared() {
    let mut group = group_at(FormatLevel::V0_11);
    group.ok(by("app", claim("_progress.import")));
    group.ok(by("other", claim("_progress.import")));

    group.ok(by("root", CreateLog { name: log("_locks/job"), ..create_log() }));
    let mut lock = claim("lock");
    lock.id.log = log("_locks/job");
    group.ok(by("app", lock.clone()));
    is_foreign(group.run(by("other", lock.clone())));
    let rules = [(Action::Read, "_locks/*"), (Action::Fence, "_locks/*")];
    group.set_as("root", "other", with(&rules)).unwrap();
    group.ok(by("other", lock));
}

#[test]
fn a_copy_of_a_cursor_has_its_owner() {
    let mut source = group_at(FormatLevel::V0_11);
    source.ok(by("app", claim("work")));
    let exported = source.state.reader().unwrap().exported(&source.log()).unwrap();
    let cursors =
        exported.cursors.into_iter().map(|(name, it)| (name, Cursor::from_copy(it).unwrap()));
    let copy =
        one(LogCopy { batches: vec![batch(0, None)], cursors: cursors.collect(), ..begin(0) });

    let result = with_principals(FormatLevel::V0_10).run(by("root", copy.clone()));
    assert!(matches!(result, Err(Refused::Undecodable(_))), "{result:?}");
    let mut group = with_principals(FormatLevel::V0_11);
    group.ok(by("root", copy));
    group.ok(by("root", one(finish(2, false))));
    is_foreign(group.run(by("other", claim("work"))));
    group.ok(by("app", claim("work")));
}
