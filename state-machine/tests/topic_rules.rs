//! The logs that a rule about a topic covers. Every history is also applied in one batch, with the same result.

use quorate_state_machine::{
    access::{Action, NamedLog, Quotas},
    attributes::Attributes,
    command::*,
    level::FormatLevel,
    outcome::Refused,
    topic::PARTITION_OF,
};

use crate::{
    copies::Group,
    mirrors::create_log,
    sponsors::{append, by, log, may},
};

fn attributes(name: &str) -> Attributes {
    Attributes::new([(name.to_owned(), "id".to_owned())].into()).unwrap()
}

fn create(name: &str, attribute: Option<&str>) -> CreateLog {
    CreateLog { name: log(name), attributes: attribute.map(attributes), ..create_log() }
}

fn set(name: &str, attribute: &str) -> SetAttributes {
    let attributes = attributes(attribute);
    SetAttributes { name: log(name), attributes, incarnation: None, expected_version: None }
}

/// `app` has a rule about the topic `t`. Only `t/1` is a partition.
fn group(level: FormatLevel) -> Group {
    use Action::{Append, Configure, Create, Delete};
    let mut group = Group::closed_at(level);
    let app = may(&[Append, Configure, Create, Delete], "t/#", Quotas::default());
    group.set_as("root", "app", app).unwrap();
    for (name, attribute) in
        [("t", None), ("t/1", Some(PARTITION_OF)), ("t/7", None), ("t/8", Some("other"))]
    {
        group.ok(by("root", create(name, attribute)));
    }
    group
}

#[test]
fn a_log_that_is_only_named_like_a_partition_is_left_out() {
    let mut group = group(FormatLevel::V0_10);
    group.ok(by("app", append("t", 1)));
    group.ok(by("app", append("t/1", 1)));
    for name in ["t/7", "t/8"] {
        for command in [
            append(name, 1),
            set(name, PARTITION_OF).into(),
            DeleteLog { name: log(name), incarnation: None }.into(),
            CreateLog { if_absent: true, ..create(name, Some(PARTITION_OF)) }.into(),
        ] {
            let result = group.run(by("app", command));
            assert!(matches!(result, Err(Refused::NoPartition { .. })), "{name}: {result:?}");
        }
    }
    let is_covered = |name| {
        let found: NamedLog = group.state.reader().unwrap().named_log(&log(name)).unwrap();
        found.is_covered_for("app")
    };
    assert_eq!(["t/1", "t/2", "t/7"].map(is_covered), [true, true, false]);

    group.ok(by("root", set("t/1", "other")));
    let result = group.run(by("app", append("t/1", 1)));
    assert!(matches!(result, Err(Refused::NoPartition { .. })), "{result:?}");
}

#[test]
fn a_principal_creates_partitions_and_uses_its_own_logs() {
    let mut group = group(FormatLevel::V0_10);
    for (name, attribute) in [("t/2", Some(PARTITION_OF)), ("t/3", None)] {
        group.ok(by("app", create(name, attribute)));
        group.ok(by("app", append(name, 1)));
    }
    assert!(matches!(group.run(by("app", append("t/4", 1))), Err(Refused::LogNotFound(_))));
}

#[test]
fn names_decide_below_level_15() {
    let mut group = group(FormatLevel::V0_9);
    group.ok(by("app", append("t/7", 1)));
}
