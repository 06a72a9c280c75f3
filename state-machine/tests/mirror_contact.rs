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
    let mut group = Group::at(FormatLevel::V0_9);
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

/// A copy with a bound of a second, after its forced promotion.
fn promoted(level: FormatLevel) -> Group {
    let mut group = Group::at(level);
    group.pass(0);
    group.ok(change(create(Role::Copy, 1000)));
    group.ok(change(LinkChange::Promote { term: 2 }));
    group.ok(create_log());
    group
}

/// The bound in force, and the suspended one.
fn bounds(group: &Group) -> (u64, u64) {
    let reader = group.state.reader().unwrap();
    let link = reader.links().unwrap().remove(0);
    (link.limits.max_loss_ms, reader.suspended_max_loss_ms(&link.key).unwrap())
}

#[test]
fn a_suspended_bound_returns_when_the_mirror_has_rejoined_and_is_current() {
    let mut group = promoted(FormatLevel::V0_10);
    let before_rejoin = confirmation(&group);
    group.ok(before_rejoin.clone());
    group.ok(change(LinkChange::Rejoined { term: 2 }));
    group.ok(before_rejoin);
    let slow_first_copy = confirmation(&group);
    group.pass(5000);
    group.ok(slow_first_copy);
    assert_eq!(bounds(&group), (0, 1000));
    assert!(accepts(&mut group, NOW));

    let recent = confirmation(&group);
    group.pass(500);
    group.ok(recent);
    assert_eq!(bounds(&group), (1000, 0));
    assert!(accepts(&mut group, NOW));
    group.pass(501);
    assert!(!accepts(&mut group, NOW), "the bound counts from the cut");
}

#[test]
fn a_suspended_bound_ends_only_on_request() {
    let limits = |max_loss_ms| {
        LinkChange::SetLimits(quorate_state_machine::mirror::LinkLimits {
            max_loss_ms,
            max_age_ms: 5,
        })
    };
    for (what, next, expected) in [
        ("another limit on the age", limits(0), (0, 1000)),
        ("a second promotion", LinkChange::Promote { term: 3 }, (0, 1000)),
        ("a new bound", limits(7), (7, 0)),
        ("no bound", LinkChange::Suspend { max_loss_ms: 0 }, (0, 0)),
    ] {
        let mut group = promoted(FormatLevel::V0_10);
        group.ok(change(next));
        assert_eq!(bounds(&group), expected, "{what}");
    }
    assert_eq!(bounds(&promoted(FormatLevel::V0_9)), (0, 0), "that level has no such row");
}

#[test]
fn a_change_of_one_limit_keeps_the_other() {
    let limits =
        |max_loss_ms, max_age_ms| change(LinkChange::ChangeLimits { max_loss_ms, max_age_ms });
    let max_age_ms =
        |group: &Group| group.state.reader().unwrap().links().unwrap()[0].limits.max_age_ms;
    let mut group = promoted(FormatLevel::V0_11);
    for (next, expected, expected_age_ms) in [
        (limits(None, Some(5)), (0, 1000), 5),
        (limits(Some(7), None), (7, 0), 5),
        (limits(None, Some(0)), (7, 0), 0),
        (limits(Some(0), None), (0, 0), 0),
    ] {
        group.ok(next);
        assert_eq!((bounds(&group), max_age_ms(&group)), (expected, expected_age_ms));
    }
    let mut group = promoted(FormatLevel::V0_11);
    group.ok(limits(Some(0), None));
    assert_eq!(bounds(&group), (0, 0), "no bound is no suspended bound either");
}

#[test]
fn a_new_peer_leaves_the_bound_suspended_until_it_is_current() {
    let mut group = Group::at(FormatLevel::V0_10);
    group.ok(change(create(Role::Source, 1000)));
    group.ok(change(LinkChange::Suspend { max_loss_ms: 7 }));
    assert_eq!(bounds(&group), (1000, 0), "a bound in force stays");
    group.ok(change(LinkChange::Follow { peer: [2; 16], term: 2 }));
    assert_eq!(bounds(&group), (0, 1000));
    group.ok(confirmation(&group));
    assert_eq!(bounds(&group), (1000, 0));
}
