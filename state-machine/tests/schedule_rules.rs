//! A schedule belongs to its log: it follows the log's fence and rules, and the agreed time.

use quorate_state_machine::{
    access::{Action, Quotas},
    command::*,
    level::FormatLevel,
    outcome::Refused,
    schedule::Refusal,
    types::*,
};

use crate::{
    copies::{Group, NOW},
    schedules::{
        JOBS, LATER, after, cancel, create, create_schedule, deliver, log, name, put, values,
    },
    sponsors::{append, by, may},
};

const HOUR: u64 = 3_600_000;

fn site() -> Group {
    let mut group = Group::at(FormatLevel::V0_11);
    group.agreed_ms = Some(NOW);
    group.pass(0);
    group.ok(create(JOBS));
    group.ok(create_schedule(LATER));
    group
}

fn fence() -> Fence {
    Fence { name: name(JOBS), min_epoch: None, incarnation: None }
}

#[test]
fn a_log_is_not_fenced_while_records_wait_for_it() {
    let mut group = site();
    group.ok(put(vec![after("a", HOUR)]));
    let stranded = Refusal::Stranded { log: name(JOBS), schedule: name(LATER), records: 1 };
    assert_eq!(group.run(fence()), Err(stranded.into()));
    group.ok(put(vec![cancel("a")]));
    group.ok(fence());
    assert_eq!(group.run(put(vec![after("b", 0)])), Err(Refusal::FencedTarget(name(JOBS)).into()));
}

#[test]
fn a_partition_that_begins_with_an_epoch_refuses_other_writers() {
    let mut group = site();
    let inherited = Inherited { writer_epoch: Some(WriterEpoch(7)), ..Inherited::NOTHING };
    group.ok(CreateLog { inherited, ..create("t/1") });
    assert_eq!(log(&group, "t/1").unwrap().writer_epoch, Some(WriterEpoch(7)));
    assert!(group.run(append("t/1", 1)).is_err());
    group.ok(Fence { name: name("t/1"), ..fence() });
    assert!(log(&group, "t/1").unwrap().writer_epoch > Some(WriterEpoch(7)));
}

#[test]
fn nothing_comes_due_early_after_a_wrong_time_or_without_an_agreed_one() {
    let mut group = site();
    group.ok(put(vec![after("a", 2 * HOUR), after("b", 2 * HOUR)]));
    group.elect();
    group.agreed_ms = Some(NOW + 3 * HOUR);
    group.ok(create("written-at-the-wrong-time"));

    let step = || ExpireRows { name: name(LATER) };
    let in_doubt = Err(Refused::from(Refusal::ClocksInDoubt));
    group.agreed_ms = None;
    assert_eq!(group.run_at(step(), NOW + 3 * HOUR), in_doubt);
    group.agreed_ms = Some(NOW + HOUR);
    assert_eq!(group.run(step()), in_doubt);
    assert_eq!(deliver(&mut group), []);

    let late = group.run(put(vec![after("c", 1_000)]));
    assert_eq!(late, Err(Refusal::ClockAhead { ahead_s: 2 * HOUR / 1000 }.into()));
    group.ok(put(vec![cancel("b")]));
    group.pass(HOUR);
    deliver(&mut group);
    assert_eq!(values(&group), ["a"]);
}

#[test]
fn whoever_may_append_may_append_later_at_the_expense_of_the_logs_owner() {
    let mut group = Group::closed_at(FormatLevel::V0_11);
    let quotas = Quotas { stored_bytes: Some(1 << 20), ..Quotas::default() };
    group.set_as("root", "owner", may(&[Action::Create], "*", quotas)).unwrap();
    group.set_as("root", "writer", may(&[Action::Append], JOBS, Quotas::default())).unwrap();
    group.set_as("root", "reader", may(&[Action::Read], JOBS, Quotas::default())).unwrap();
    group.ok(by("owner", create(JOBS)));

    let is_refused = |result| matches!(result, Err(Refused::NotAllowed { .. }));
    assert!(is_refused(group.run(by("reader", create_schedule(LATER)))));
    assert!(is_refused(group.run(by("writer", create(LATER)))));
    group.ok(by("writer", create_schedule(LATER)));
    group.ok(by("writer", put(vec![after("a", HOUR)])));
    assert!(is_refused(group.run(by("reader", put(vec![cancel("a")])))));
    let owner = group.state.reader().unwrap().owner_of(&name(LATER)).unwrap();
    assert_eq!(owner.map(String::from).as_deref(), Some("owner"));
}

#[test]
fn the_rules_for_a_log_leave_out_a_plain_log_with_the_name_of_its_schedule() {
    let mut group = Group::closed_at(FormatLevel::V0_11);
    group.set_as("root", "writer", may(&[Action::Append], JOBS, Quotas::default())).unwrap();
    group.ok(by("root", create(LATER)));
    let result = group.run(by("writer", append(LATER, 1)));
    assert!(matches!(result, Err(Refused::NotAllowed { .. })), "{result:?}");
}
