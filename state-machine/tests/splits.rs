//! The steps of a split. Every history is also applied in one batch, with the same result.

use proptest::prelude::*;
use quorate_state_machine::{
    command::*,
    entry::EntryView,
    level::FormatLevel,
    limits::{JOINT_STEP_KEPT_MS, MAX_GROUPS},
    mirror::Role,
    outcome::{Accepted, Refused},
    split::{Phase, Share, routing_hash},
    types::*,
    values::GroupMeta,
};

use crate::{
    copies::{Group, NOW, append, entry},
    mirrors::{self, create_log},
};

/// A name that the first split of a single group leaves in, or moves to, this group.
fn log_of(group: u32) -> LogName {
    let name = (0..).map(|n| format!("log-{n}")).find(|name| routing_hash(name) % 2 == group);
    LogName::new(&name.unwrap()).unwrap()
}

pub(super) fn append_to(logs: &[LogName], sequence: Option<u64>) -> Append {
    let part =
        |log: &LogName| AppendPart { log: log.clone(), ..append(None, sequence).parts.remove(0) };
    Append { parts: logs.iter().map(part).collect(), acks: Vec::new() }
}

fn step(group: u32, modulus: u32, step: SplitStep) -> Split {
    Split { group: GroupId(group), modulus, step }
}

fn announce(group: &mut Group, force: bool) -> Result<LogIndex, Refused> {
    group.run(step(0, 1, SplitStep::Announce { force, heir: 0 }))?;
    Ok(group.items.last().unwrap().at.index)
}

fn release(group: u32, is_last: bool) -> Split {
    step(group, 2, SplitStep::Release { logs: vec![log_of(0), log_of(1)], is_last })
}

fn with_two_logs() -> Group {
    let mut group = Group::at(FormatLevel::V0_8);
    for name in [log_of(0), log_of(1)] {
        group.ok(CreateLog { name: name.clone(), ..create_log() });
        group.ok(append_to(&[name], Some(0)));
    }
    group
}

fn divided() -> Group {
    let mut group = with_two_logs();
    let announced = announce(&mut group, false).unwrap();
    group.ok(append_to(&[log_of(1)], Some(1)));
    group.ok(step(0, 1, SplitStep::Divide(announced)));
    group
}

#[test]
fn each_side_refuses_the_logs_of_the_other_and_releases_only_those() {
    for (own, other) in [(0, 1), (1, 0)] {
        let mut group = divided();
        if own == 1 {
            group.ok(step(0, 2, SplitStep::Adopt));
        }
        for released in [false, true] {
            let commands: [Command; 4] = [
                append_to(&[log_of(other)], None).into(),
                append_to(&[log_of(own), log_of(other)], None).into(),
                CreateLog { name: log_of(other), ..create_log() }.into(),
                DeleteLog { name: log_of(other), incarnation: None }.into(),
            ];
            for command in commands {
                assert_eq!(group.run(command), Err(Refused::Moved(log_of(other))));
            }
            let view = group.state.reader().unwrap();
            let listed: Vec<_> =
                view.list("", None, 9).unwrap().into_iter().map(|l| l.name).collect();
            assert_eq!((listed, view.log(&log_of(other)).unwrap()), (vec![log_of(own)], None));
            assert_eq!(view.moved_logs(None, 9).unwrap().is_empty(), released);
            assert_eq!(view.owned_log_count().unwrap(), 1);
            group.ok(release(own, released));
        }
        let Accepted::Appended(again) = group.ok(append_to(&[log_of(own)], Some(own.into())))
        else {
            panic!("an append")
        };
        assert!(again[0].deduplicated && again[0].first_offset.0 == 2 * u64::from(own));
        let view = group.state.reader().unwrap();
        assert_eq!((view.log_count(), view.share().unwrap().phase), (1, Phase::Whole));
    }
}

#[test]
fn the_cursors_of_a_moved_log_are_not_measured() {
    let mut group = with_two_logs();
    for log in [log_of(0), log_of(1)] {
        let mut claim = crate::copies::claim("c");
        claim.id.log = log;
        group.ok(claim);
    }
    let announced = announce(&mut group, false).unwrap();
    group.ok(step(0, 1, SplitStep::Divide(announced)));
    assert_eq!(group.state.reader().unwrap().cursor_lag(9).unwrap().cursors, 1);
}

#[test]
fn a_late_or_repeated_step_changes_nothing() {
    let mut group = with_two_logs();
    let (first, second) =
        (announce(&mut group, false).unwrap(), announce(&mut group, false).unwrap());
    let refuses = |group: &mut Group, steps: &[Split]| {
        steps.iter().for_each(|step| {
            assert_eq!(group.run(step.clone()), Err(Refused::SplitOutOfTurn), "{step:?}")
        });
    };
    let divide = |index| step(0, 1, SplitStep::Divide(index));
    refuses(
        &mut group,
        &[divide(first), step(0, 1, SplitStep::Withdraw(first)), step(0, 1, SplitStep::Adopt)],
    );
    group.ok(step(0, 1, SplitStep::Withdraw(second)));
    refuses(&mut group, &[divide(second), release(0, true)]);
    let third = announce(&mut group, false).unwrap();
    group.ok(divide(third));
    let next = step(0, 2, SplitStep::Announce { force: true, heir: 0 });
    refuses(&mut group, &[divide(third), next.clone(), release(1, true)]);
    group.ok(release(0, true));
    group.ok(next);
    refuses(&mut group, &[release(0, true)]);
}

#[test]
fn an_atomic_step_across_routing_keys_holds_a_split_back_for_a_week() {
    let mut group = with_two_logs();
    let tagged = ["a{t}", "b{t}"].map(|name| LogName::new(name).unwrap());
    tagged.iter().for_each(|name| drop(group.ok(CreateLog { name: name.clone(), ..create_log() })));
    group.ok(append_to(&tagged, None));
    announce(&mut group, false).unwrap();

    group.pass(0);
    group.ok(append_to(&[log_of(0), log_of(1)], None));
    assert_eq!(announce(&mut group, false), Err(Refused::JointLogs(log_of(0), log_of(1))));
    announce(&mut group, true).unwrap();
    group.pass(JOINT_STEP_KEPT_MS);
    group
        .run_at(step(0, 1, SplitStep::Announce { force: false, heir: 0 }), NOW + JOINT_STEP_KEPT_MS)
        .unwrap();
}

#[test]
fn both_sides_keep_a_link_for_their_own_logs_and_need_a_new_run() {
    for (own, other) in [(0, 1), (1, 0)] {
        let copy =
            |group| LogUpdate { name: log_of(group), ..mirrors::update(mirrors::source(), &[0]) };
        let mut group = Group::at(FormatLevel::V0_8);
        group.ok(mirrors::change(mirrors::create(Role::Copy, 0)));
        let mut runner = mirrors::Runner::start(&mut group);
        group.ok(runner.next(LogUpdate { partial: true, ..copy(other) }));
        let announced = announce(&mut group, false).unwrap();
        group.ok(step(0, 1, SplitStep::Divide(announced)));
        if own == 1 {
            group.ok(step(0, 2, SplitStep::Adopt));
        }
        assert!(matches!(group.run(runner.next(copy(own))), Err(Refused::LinkState { .. })));
        let mut runner = mirrors::Runner::start(&mut group);
        group.ok(runner.next(copy(own)));

        // The partial copy is still stored here, but only the other group has to wait for it.
        group.ok(mirrors::change(LinkChange::Open { term: 2, epoch_floor: WriterEpoch(0) }));
        group.ok(release(own, true));
        group.ok(append_to(&[log_of(own)], None));
    }
}

#[test]
fn an_earlier_level_and_the_limit_forbid_a_split() {
    let earlier = announce(&mut Group::at(FormatLevel::V0_7), false);
    assert!(matches!(earlier, Err(Refused::Undecodable(_))));
    let too_many = step(0, MAX_GROUPS, SplitStep::Announce { force: true, heir: 0 });
    assert_eq!(Group::at(FormatLevel::V0_8).run(too_many), Err(Refused::SplitOutOfTurn));
}

#[test]
fn an_heir_takes_all_logs_and_excludes_an_ordinary_split() {
    let to_heir = || step(0, 1, SplitStep::Announce { heir: 1, force: true });
    for is_heir in [false, true] {
        let mut group = with_two_logs();
        let ordinary = announce(&mut group, false).unwrap();
        group.ok(to_heir());
        let announced = group.items.last().unwrap().at.index;
        assert_eq!(
            group.run(step(0, 1, SplitStep::Divide(ordinary))),
            Err(Refused::SplitOutOfTurn)
        );
        group.ok(append_to(&[log_of(0)], None));
        group.ok(step(0, 1, SplitStep::Divide(announced)));
        if is_heir {
            group.ok(step(0, 1, SplitStep::Adopt));
        }
        group.ok(Split { modulus: 1, ..release(is_heir.into(), true) });
        assert_eq!(group.run(append_to(&[log_of(0), log_of(1)], None)).is_ok(), is_heir);
        assert_eq!(announce(&mut group, true), Err(Refused::SplitOutOfTurn));
        assert_eq!(group.state.reader().unwrap().share().unwrap().owns("_quorate/audit"), !is_heir);
    }
    assert_eq!(divided().run(to_heir()), Err(Refused::SplitOutOfTurn));
}

#[test]
fn a_placement_map_replaces_only_the_one_that_it_was_made_from() {
    let mut group = Group::at(FormatLevel::V0_8);
    let tries = [(2, "early"), (1, "first"), (1, "rival"), (2, "second"), (2, "late")];
    let accepted =
        tries.map(|(revision, map)| group.run(SetPlacement { revision, map: map.into() }).is_ok());
    assert_eq!(accepted, [false, true, false, true, false]);
    assert_eq!(group.state.reader().unwrap().placement().unwrap().unwrap(), "second");
}

proptest! {
    #[test]
    fn steps_and_shares_survive_their_encoding(
        group in 0..MAX_GROUPS,
        index in any::<u64>(),
        kind in 0_usize..5,
    ) {
        let (index, logs) = (LogIndex(index), vec![log_of(1); kind]);
        let steps = [
            SplitStep::Announce { force: group % 2 == 0, heir: 0 },
            SplitStep::Withdraw(index),
            SplitStep::Divide(index),
            SplitStep::Adopt,
            SplitStep::Release { logs, is_last: group % 2 == 0 },
        ];
        let command = Command::from(step(group, MAX_GROUPS, steps[kind].clone()));
        let view = EntryView::parse(&entry(&command)).unwrap();
        prop_assert_eq!(view.may_divide(), kind == 2);
        prop_assert_eq!(view.commands().next().unwrap().unwrap().to_command(), command);

        let phase = [Phase::Whole, Phase::Announced(index), Phase::Divided, Phase::Releasing][kind % 4];
        let (group, ancestors) = (GroupId(group), vec![(GroupId(group / 2), index); kind]);
        let share = Share { group, modulus: MAX_GROUPS, heir: group.0 / 2, phase, divided_at: index, ancestors };
        let row = GroupMeta { level: FormatLevel::V0_8, share: Some(share.into()), ..GroupMeta::default() };
        prop_assert_eq!(GroupMeta::decode(&row.encode()), Ok(row));
    }
}
