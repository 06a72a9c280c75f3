//! When a log that grows past its limit on records or bytes is due.

use quorate_state_machine::{
    command::SetRetention,
    level::FormatLevel,
    outcome::Refused,
    retention::{OnFull, Retention},
    types::TimestampMs,
};

use crate::{
    copies::{Group, NOW, append, name},
    mirrors::create_log,
};

/// A log with 200 batches of two records.
fn filled(level: FormatLevel) -> Group {
    let mut group = Group::at(level);
    group.most_splits = 2;
    group.ok(create_log());
    for _ in 0..200 {
        group.ok(append(None, None));
    }
    group
}

fn limit(group: &mut Group, retention: Retention) {
    group.ok(SetRetention { name: name(), retention: Some(retention), incarnation: None });
}

fn is_due(group: &Group) -> bool {
    !group.state.reader().unwrap().due(None, TimestampMs(NOW), 1).unwrap().is_empty()
}

#[test]
fn a_log_is_due_past_one_percent_and_is_then_trimmed_to_its_limit() {
    for (level, appends) in [(FormatLevel::V0_9, 1), (FormatLevel::V0_10, 3)] {
        for limits_bytes in [false, true] {
            let mut group = filled(level);
            let max_bytes = limits_bytes.then_some(group.log().stored_bytes);
            let max_records = (!limits_bytes).then_some(400);
            limit(&mut group, Retention { max_bytes, max_records, ..Retention::default() });
            for round in 1..=2 {
                for _ in 0..appends {
                    assert!(!is_due(&group));
                    group.ok(append(None, None));
                }
                assert!(is_due(&group));
                assert_eq!(group.retain(), 2 * appends * round);
            }
        }
    }
}

#[test]
fn a_new_limit_is_enforced_exactly() {
    let mut group = filled(FormatLevel::V0_10);
    limit(&mut group, Retention { max_records: Some(398), ..Retention::default() });
    assert!(is_due(&group));
    assert_eq!(group.retain(), 2);
}

#[test]
fn a_limit_that_refuses_appends_is_exact() {
    let mut group = filled(FormatLevel::V0_10);
    let on_full = OnFull::RefuseAppends;
    limit(&mut group, Retention { max_records: Some(401), on_full, ..Retention::default() });
    assert!(matches!(group.run(append(None, None)), Err(Refused::LogFull { .. })));
}
