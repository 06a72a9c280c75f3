//! The bound on loss counts from a source's last contact with its mirror.

use quorate_state_machine::{
    command::*, level::FormatLevel, mirror::Role, outcome::Refused, types::LogIndex,
};

use crate::{
    copies::{Group, NOW, append},
    mirrors::{change, create, create_log},
};

const HOUR: u64 = 3_600_000;

fn source(max_loss_ms: u64) -> Group {
    let mut group = Group::at(FormatLevel::SAFEGUARDS);
    group.pass(0);
    group.ok(change(create(Role::Source, max_loss_ms)));
    group.ok(create_log());
    group
}

/// The confirmation of a cut at this moment.
fn confirmation(group: &Group) -> ChangeLink {
    let index = LogIndex(group.items.len() as u64);
    change(LinkChange::Confirm { index, at: group.state.reader().unwrap().moment() })
}

fn accepts(group: &mut Group, wall: u64) -> bool {
    match group.run_at(append(None, None), wall) {
        Ok(_) => true,
        Err(Refused::MirrorBehind { .. }) => false,
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn an_idle_source_stops_and_a_delayed_confirmation_does_not_restart_it() {
    let mut group = source(1000);
    let delayed = confirmation(&group);
    group.pass(1001);
    assert!(!accepts(&mut group, NOW));
    group.ok(delayed);
    assert!(!accepts(&mut group, NOW));
    group.ok(confirmation(&group));
    group.pass(1000);
    assert!(accepts(&mut group, NOW));
}

#[test]
fn the_time_without_a_leader_counts() {
    for (what, wall, expected) in [
        ("an election", NOW + 5000, true),
        ("an outage within the bound", NOW + HOUR / 2, true),
        ("a longer one than the group's clock follows", NOW + 2 * HOUR, false),
        ("a clock that has gone back", NOW - HOUR, false),
    ] {
        let mut group = source(HOUR);
        let delayed = confirmation(&group);
        group.elect();
        group.run_at(delayed.clone(), wall).unwrap();
        group.run_at(delayed, wall).unwrap();
        assert_eq!(accepts(&mut group, wall), expected, "{what}");
        group.run_at(confirmation(&group), wall).unwrap();
        assert!(accepts(&mut group, wall), "a new contact, after {what}");
    }
}
