//! A change of limits touches only those that it names.

use quorate_state_machine::{
    command::{
        ChangeHold, ChangeRetention, ChangeTableLimits, CreateLog, CursorId, NewCleanup,
        RetentionEdits,
    },
    cursor::{CursorName, Hold, Mode},
    edit::Edit::{self, Keep, Set, Unset},
    level::FormatLevel,
    outcome::{Accepted, Refused},
    retention::{OnFull, Retention},
    table::{Limits, Policy},
};

use crate::copies::{Group, append, name};

const QUEUE: Retention = Retention {
    max_age_ms: Some(60_000),
    max_bytes: Some(1 << 20),
    max_records: Some(2),
    on_full: OnFull::RefuseAppends,
    delete_idle_ms: Some(90_000),
    trim_acknowledged: true,
};

fn with_log(level: FormatLevel, retention: Option<Retention>, table: Option<Limits>) -> Group {
    let mut group = Group::at(level);
    group.ok(CreateLog {
        name: name(),
        if_absent: false,
        read_level: None,
        retention,
        table,
        attributes: None,
        inherited: quorate_state_machine::command::Inherited::NOTHING,
    });
    group
}

fn queue() -> Group {
    with_log(FormatLevel::V0_11, Some(QUEUE), None)
}

fn change(edits: RetentionEdits) -> ChangeRetention {
    ChangeRetention { name: name(), edits, is_whole: false, cleanup: None, incarnation: None }
}

fn max_records(max_records: Edit) -> RetentionEdits {
    RetentionEdits { max_records, ..RetentionEdits::default() }
}

#[test]
fn each_edit_of_a_retention_changes_only_its_own_limit() {
    let none = RetentionEdits::default();
    for (edits, expected) in [
        (none, QUEUE),
        (max_records(Set(4)), Retention { max_records: Some(4), ..QUEUE }),
        (RetentionEdits { max_age_ms: Unset, ..none }, Retention { max_age_ms: None, ..QUEUE }),
        (RetentionEdits { max_bytes: Set(9), ..none }, Retention { max_bytes: Some(9), ..QUEUE }),
        (
            RetentionEdits { delete_idle_ms: Unset, ..none },
            Retention { delete_idle_ms: None, ..QUEUE },
        ),
        (
            RetentionEdits { refuse_when_full: Some(false), ..none },
            Retention { on_full: OnFull::TrimOldest, ..QUEUE },
        ),
        (
            RetentionEdits { trim_acknowledged: Some(false), ..none },
            Retention { trim_acknowledged: false, ..QUEUE },
        ),
    ] {
        let mut group = queue();
        group.ok(change(edits));
        assert_eq!(group.log().retention, Some(expected), "{edits:?}");
    }
}

#[test]
fn a_log_refuses_appends_again_after_it_had_no_limit_for_a_time() {
    let refusing = Retention { on_full: OnFull::RefuseAppends, ..Retention::default() };
    let limited = Retention { max_records: Some(2), ..refusing };
    let mut group = with_log(FormatLevel::V0_11, Some(limited), None);
    group.ok(change(max_records(Unset)));
    group.ok(append(None, None));
    group.ok(append(None, None));
    group.ok(change(max_records(Set(4))));
    assert!(matches!(group.run(append(None, None)), Err(Refused::LogFull { .. })));

    group.ok(change(RetentionEdits { refuse_when_full: Some(false), ..max_records(Unset) }));
    assert_eq!(group.log().retention, None);
}

#[test]
fn a_whole_retention_is_refused_if_it_leaves_out_a_limit() {
    let whole = |edits| ChangeRetention { is_whole: true, ..change(edits) };
    let all = RetentionEdits {
        max_age_ms: Set(60_000),
        max_bytes: Set(1 << 20),
        max_records: Set(4),
        delete_idle_ms: Set(90_000),
        refuse_when_full: Some(true),
        trim_acknowledged: Some(true),
    };
    let mut group = queue();
    for edits in [
        max_records(Set(4)),
        RetentionEdits { refuse_when_full: None, ..all },
        RetentionEdits { max_age_ms: Keep, ..all },
    ] {
        assert_eq!(group.run(whole(edits)), Err(Refused::LimitLeftOut(name())), "{edits:?}");
        assert_eq!(group.log().retention, Some(QUEUE));
    }
    group.ok(whole(all));
    assert_eq!(group.log().retention, Some(Retention { max_records: Some(4), ..QUEUE }));
}

#[test]
fn a_table_keeps_the_limits_that_a_change_does_not_name() {
    let old = Limits {
        max_bytes: Some(100),
        keep_deletions_ms: 5,
        default_ttl_ms: Some(7),
        ..Limits::default()
    };
    let one_day = Limits::default().keep_deletions_ms;
    for ([max_bytes, keep_deletions_ms, default_ttl_ms], expected) in [
        ([Set(200), Keep, Keep], Limits { max_bytes: Some(200), ..old }),
        ([Unset, Keep, Keep], Limits { max_bytes: None, ..old }),
        ([Keep, Set(0), Keep], Limits { keep_deletions_ms: 0, ..old }),
        ([Keep, Unset, Keep], Limits { keep_deletions_ms: one_day, ..old }),
        ([Keep, Keep, Set(8)], Limits { default_ttl_ms: Some(8), ..old }),
        ([Keep, Keep, Unset], Limits { default_ttl_ms: None, ..old }),
    ] {
        let mut group = with_log(FormatLevel::V0_11, None, Some(old));
        group.ok(ChangeTableLimits {
            name: name(),
            max_bytes,
            keep_deletions_ms,
            default_ttl_ms,
            is_whole: false,
            incarnation: None,
            revive: false,
        });
        assert_eq!(group.log().table.map(|table| table.limits), Some(expected));
    }
}

#[test]
fn a_hold_keeps_the_limit_that_a_change_does_not_name() {
    let mut group = queue();
    let id = CursorId { log: name(), incarnation: None, name: CursorName::new("c").unwrap() };
    for (bytes, age_ms, expected) in [
        (Set(5), Keep, Hold { bytes: Some(5), age_ms: None }),
        (Keep, Set(7), Hold { bytes: Some(5), age_ms: Some(7) }),
        (Unset, Keep, Hold { bytes: None, age_ms: Some(7) }),
        (Keep, Unset, Hold::default()),
    ] {
        let change = ChangeHold {
            id: id.clone(),
            mode: Mode::Ordered,
            to: None,
            bytes,
            age_ms,
            is_whole: false,
        };
        let Ok(Accepted::CursorSet(_, cursor)) = group.run(change) else { panic!("it is refused") };
        assert_eq!(cursor.hold, expected);
    }
}

#[test]
fn whole_limits_of_a_table_or_a_hold_must_repeat_those_that_are_set() {
    let old = Limits { max_bytes: Some(100), keep_deletions_ms: 5, ..Limits::default() };
    let mut group = with_log(FormatLevel::V0_11, None, Some(old));
    let table = |max_bytes, keep_deletions_ms| ChangeTableLimits {
        name: name(),
        max_bytes,
        keep_deletions_ms,
        default_ttl_ms: Keep,
        is_whole: true,
        incarnation: None,
        revive: false,
    };
    let left_out = Err(Refused::LimitLeftOut(name()));
    assert_eq!(group.run(table(Keep, Set(6))), left_out);
    assert_eq!(group.run(table(Set(200), Keep)), left_out);
    group.ok(table(Set(200), Set(6)));

    let id = CursorId { log: name(), incarnation: None, name: CursorName::new("c").unwrap() };
    let hold = |bytes, age_ms| ChangeHold {
        id: id.clone(),
        mode: Mode::Ordered,
        to: None,
        bytes,
        age_ms,
        is_whole: true,
    };
    group.ok(hold(Set(5), Keep));
    assert_eq!(group.run(hold(Keep, Set(7))), left_out);
    group.ok(hold(Set(5), Set(7)));
    assert_eq!(group.run(hold(Set(6), Keep)), left_out);
}

#[test]
fn a_new_cleanup_policy_keeps_the_limits_that_it_does_not_name() {
    let mut group = queue();
    let edits = RetentionEdits { max_age_ms: Set(5), ..RetentionEdits::default() };
    let cleanup = Some(NewCleanup { policy: Policy::Delete, keep_deletions_ms: 7 });
    group.ok(ChangeRetention { cleanup, ..change(edits) });
    let log = group.log();
    assert_eq!(log.retention, Some(Retention { max_age_ms: Some(5), ..QUEUE }));
    let limits = log.table.expect("a log with a policy is a table").limits;
    assert_eq!(limits.cleanup.map(|cleanup| cleanup.policy), Some(Policy::Delete));
    assert_eq!(limits.keep_deletions_ms, 7);
}

#[test]
fn a_group_of_the_previous_level_does_not_know_the_change() {
    let mut group = with_log(FormatLevel::V0_10, Some(QUEUE), None);
    assert!(matches!(group.run(change(max_records(Set(4)))), Err(Refused::Undecodable(_))));
    assert_eq!(group.log().retention, Some(QUEUE));
}
