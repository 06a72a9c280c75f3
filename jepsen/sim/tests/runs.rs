//! The simulation itself: a seed repeats its run, and the runs cover what they should.

use quorate_jepsen_core::check::{Kind, Verdict};
use quorate_sim::{
    invariants::{access, leaders, pipes, retention, stalls, succession},
    mutants,
    run::{self, Plan},
    schedule::Theme,
    settle,
};

pub(crate) fn plan(seed: u64) -> Plan {
    Plan {
        seed,
        fault_ticks: 3000,
        nodes: None,
        groups: None,
        recreated: None,
        principals: None,
        pipes: None,
        theme: None,
        schedule: None,
        mutant: None,
        trace: false,
    }
}

#[test]
fn a_voter_that_missed_a_split_is_removed_while_another_is_lost() {
    let outcome = run::run(&Plan { fault_ticks: 6000, ..plan(20_261_231_001_733) });
    assert_eq!(outcome.verdict(), Verdict::Valid, "{:?}", outcome.violations);
}

/// Workers take over from each other while the cluster has faults, and nothing is moved twice.
#[test]
fn records_are_piped_once_during_a_run() {
    // In some schedules, the faults leave the workers little time.
    let is_busy = |seed| {
        let outcome = run::run(&Plan { pipes: Some(true), ..plan(seed) });
        assert_eq!(outcome.verdict(), Verdict::Valid, "{:?}", outcome.violations);
        outcome.counts["records piped in steps"] > 10 && outcome.counts["claims"] > 2
    };
    assert!((1..=5).any(is_busy), "the workers moved few records in every run");
}

/// Principals lose their rights and get them back while the cluster has faults.
#[test]
fn rules_change_during_a_run() {
    let outcome = run::run(&Plan { principals: Some(true), ..plan(3) });
    assert_eq!(outcome.verdict(), Verdict::Valid, "{:?}", outcome.violations);
    let count = |what| outcome.counts[what];
    assert!(count("changes of principals") > 2, "{:?}", outcome.counts);
    assert!(count("calls that no rule allowed") > 10, "{:?}", outcome.counts);
}

/// Both sites write for a while. The rejoin reports what is lost, and all three sites end up equal.
#[test]
fn a_forced_promotion_reports_its_loss() {
    let outcome = run::run(&Plan { theme: Some(Theme::Promotion), ..plan(1) });
    assert_eq!(outcome.verdict(), Verdict::Valid, "{:?}", outcome.violations);
    assert!(outcome.counts["records reported lost"] > 0, "{:?}", outcome.counts);
}

#[test]
fn mutants_are_caught_by_names_that_exist() {
    let known: Vec<&str> = Kind::ALL
        .iter()
        .map(|kind| kind.name())
        .chain([leaders::TWO, leaders::BACK, settle::NO_PROGRESS])
        .chain([access::IN_THE_LOG, access::ACKNOWLEDGED, retention::TOO_EARLY])
        .chain([stalls::STAYS, stalls::NEEDLESS, succession::SLOW])
        .chain([pipes::CUT_SHORT, pipes::LOST, pipes::NOT_ONCE])
        .collect();
    for mutant in mutants::ALL {
        assert!(!mutant.caught_as.is_empty(), "{}", mutant.name);
        for name in mutant.caught_as {
            assert!(known.contains(name), "{}: {name}", mutant.name);
        }
    }
}

mod long_running {
    use super::*;

    #[test]
    fn a_seed_repeats_its_run() {
        let (first, second) = (run::run(&plan(11)), run::run(&plan(11)));
        assert_eq!(first.verdict(), Verdict::Valid, "{:?}", first.violations);
        assert_eq!(first.trace, second.trace);
        assert_eq!(first.history, second.history);
        assert_ne!(first.trace, run::run(&plan(12)).trace);
        assert!(first.counts["records acknowledged"] > 100, "{:?}", first.counts);
    }

    #[test]
    fn placement_settles_after_rare_schedules() {
        for (seed, case) in [
            (1_798_516_938_123, "a replica is removed while its snapshot waits for a split"),
            (17_985_279_181_052, "a leader restarts with a log that begins after its snapshot"),
            (17_985_279_181_590, "a split during a move, and then a lost disk"),
            (1_798_535_687_063, "a split waits for the dead member that a move has to replace"),
            (17_985_279_182_807, "a new voter is cut off during its promotion"),
            (17_985_541_293_011, "an isolated leader is asked twice to add a node"),
            (17_985_632_912_577, "a new node calls a peer that lags in group 0"),
        ] {
            let theme = Some(Theme::Placement);
            let outcome = run::run(&Plan { theme, fault_ticks: 6000, ..plan(seed) });
            assert_eq!(outcome.verdict(), Verdict::Valid, "{case}: {:?}", outcome.violations);
        }
    }
}
