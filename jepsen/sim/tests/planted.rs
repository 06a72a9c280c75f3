//! Planted faults are caught, and their schedules cut down. `jepsen/sim.sh mutants` runs these tests.

use quorate_sim::{
    mutants::{self, Mutant},
    run::{self, Plan},
    schedule::Theme,
    shrink,
};

use crate::runs::plan;

#[test]
fn a_leader_with_a_hung_disk_hands_over_unless_a_majority_hangs() {
    let plan = Plan { fault_ticks: 6000, ..plan(0) };
    for name in ["stalled_leader_stays", "hand_over_to_stalled"] {
        let mutant = Mutant::named(name).expect("there is one");
        let caught = mutant.hunt(&plan, 1, 30, 2).expect("caught");
        let failed = mutant.clean(&plan, caught.outcome.seed, 1, 1);
        assert_eq!(failed.map(|outcome| outcome.violations), None, "without {name}");
    }
}

#[test]
fn a_killed_leader_is_replaced_at_once_and_a_flaky_link_elects_nobody() {
    for mutant in mutants::ALL.iter().filter(|mutant| mutant.theme == Theme::FlakyLinks) {
        let caught = mutant.hunt(&plan(0), 1, 30, 2).expect(mutant.name);
        let failed = mutant.clean(&plan(0), caught.outcome.seed, 1, 1);
        assert_eq!(failed.map(|outcome| outcome.violations), None, "without {}", mutant.name);
    }
}

#[test]
fn a_planted_fault_is_caught_and_its_schedule_cut_down() {
    let mutant = Mutant::named("skip_log_fsync").expect("there is one");
    let caught = mutant.hunt(&plan(0), 1, 100, 2).expect("caught");
    let failed = caught.outcome;
    let recreated = Some(mutant.recreated());
    let (principals, pipes) = (Some(mutant.principals()), Some(mutant.pipes()));
    let mutant = Some(mutant.name);
    let plan = Plan { mutant, recreated, principals, pipes, ..plan(failed.seed) };
    let shrunk = shrink::shrink(&plan, &failed, 40);
    assert!(shrunk.keep.len() <= failed.schedule.len());
    let schedule = shrink::pick(&failed.schedule, &shrunk.keep);
    let again = run::run(&Plan { schedule: Some(schedule), ..plan });
    assert_eq!(again.violations.first(), shrunk.outcome.violations.first());
    assert_eq!(again.trace, shrunk.outcome.trace, "a shortened schedule repeats its run as well");
}
