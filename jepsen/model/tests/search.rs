//! Searches the whole state space, within bounds, and finds a counterexample for each mistake.

use quorate_age_model::{
    Mistake, Protocol,
    chain::{self, Chain},
    quiet::{self, QuietTail},
    staging::{self, Staging},
    transactions::{self, Transactions},
};
use stateright::{Checker, Model};

const AGE: &str = "a stated age is never too young";

/// Two changes of leader around one append and one probe.
const LEADERS: Protocol =
    Protocol { mistake: Mistake::None, max_time: 2, max_appends: 1, max_term: 3, max_probes: 1 };

/// Two appends and two probes, one change of leader. A pause is a message that takes long.
const TRAFFIC: Protocol =
    Protocol { mistake: Mistake::None, max_time: 1, max_appends: 2, max_term: 2, max_probes: 2 };

fn search(bounds: Protocol, mistake: Mistake) -> impl Checker<Protocol> {
    Protocol { mistake, ..bounds }.checker().threads(2).spawn_bfs().join()
}

#[test]
fn the_protocol_holds() {
    for bounds in [LEADERS, TRAFFIC] {
        let done = search(bounds.clone(), Mistake::None);
        assert!(done.unique_state_count() > 10_000, "the search reached many states");
        done.assert_properties();
        println!("{bounds:?}: {} states", done.unique_state_count());
    }
}

#[test]
fn every_mistake_has_a_counterexample() {
    for mistake in Mistake::ALL {
        let bounds = if mistake == Mistake::JoinsRound { TRAFFIC } else { LEADERS };
        let done = search(bounds, mistake);
        let path = done.discovery(AGE).unwrap_or_else(|| panic!("{mistake:?} was not caught"));
        println!(
            "{mistake:?}: {} steps: {:?}",
            path.clone().into_actions().len(),
            path.into_actions()
        );
    }
}

/// The reason for the second search.
#[test]
fn one_probe_does_not_show_what_two_show() {
    let done = search(LEADERS, Mistake::JoinsRound);
    assert!(done.discovery(AGE).is_none());
}

/// One proof for each site, and a restart.
const RESTART: Chain = Chain {
    mistake: chain::Mistake::None,
    max_time: 2,
    max_appends: 1,
    max_proofs: [1, 1],
    max_restarts: 1,
};

/// Two proofs for the middle site, which may overtake each other.
const REORDERED: Chain = Chain { max_proofs: [2, 1], max_restarts: 0, ..RESTART };

#[test]
fn tickets_prove_ages_along_a_chain() {
    for bounds in [RESTART, REORDERED] {
        let done = bounds.clone().checker().spawn_bfs().join();
        println!("{bounds:?}: {} states", done.unique_state_count());
        assert!(done.unique_state_count() > 1_000, "the search reached many states");
        done.assert_properties();
    }
}

#[test]
fn every_mistake_with_tickets_has_a_counterexample() {
    for mistake in chain::Mistake::ALL {
        let done = Chain { mistake, ..RESTART }.checker().spawn_bfs().join();
        let path = done.discovery(AGE).unwrap_or_else(|| panic!("{mistake:?} was not caught"));
        println!("{mistake:?}: {:?}", path.into_actions());
    }
}

const QUIET: QuietTail = QuietTail { mistake: quiet::Mistake::None, appends: 2, buffered: 2 };

#[test]
fn a_proof_for_a_group_covers_only_complete_tails() {
    let done = QUIET.checker().spawn_bfs().join();
    assert!(done.unique_state_count() > 1_000, "the search reached many states");
    done.assert_properties();
}

#[test]
fn every_mistake_with_quiet_tails_has_a_counterexample() {
    for mistake in quiet::Mistake::ALL {
        let done = QuietTail { mistake, ..QUIET }.checker().spawn_bfs().join();
        assert!(done.discovery(quiet::COMPLETE).is_some(), "{mistake:?} was not caught");
    }
}

/// Two gateways publish two transactions, one of them crashes, and another producer appends.
const PUBLISHING: Transactions = Transactions {
    mistake: transactions::Mistake::None,
    transactions: 2,
    gateways: 2,
    crashes: 1,
    reconnects: false,
    successor: false,
    other_writer: true,
};

/// A request arrives late, and a successor takes over.
const HANDOVER: Transactions = Transactions {
    gateways: 1,
    reconnects: true,
    successor: true,
    other_writer: false,
    ..PUBLISHING
};

#[test]
fn transactions_take_effect_once_or_not_at_all() {
    for bounds in [PUBLISHING, HANDOVER] {
        let done = bounds.checker().spawn_bfs().join();
        println!("{bounds:?}: {} states", done.unique_state_count());
        assert!(done.unique_state_count() > 1_000, "the search reached many states");
        done.assert_properties();
    }
}

#[test]
fn every_mistake_with_transactions_has_a_counterexample() {
    use transactions::Mistake as M;
    let table = [
        (M::NoCheckAfterClaim, PUBLISHING, transactions::ONCE),
        (M::KeepsLateCursor, PUBLISHING, transactions::NO_LEAK),
        (M::OffsetsBeforeRecords, PUBLISHING, transactions::RECORDS_FIRST),
        (M::UnconditionalWrite, PUBLISHING, transactions::ONLY_COMMITTED),
        (M::CommitAnswersBeforePublishing, PUBLISHING, transactions::COMPLETE),
        (M::PredictionSurvivesAbort, PUBLISHING, transactions::NEVER_TOO_HIGH),
        (M::AnyConnectionEnds, HANDOVER, transactions::ONLY_COMMITTED),
        (M::RepetitionDoesNotTakeOver, HANDOVER, transactions::ONLY_COMMITTED),
        (M::RebalanceDoesNotWait, HANDOVER, transactions::HANDOVER),
        (M::NoSecondGenerationCheck, HANDOVER, transactions::HANDOVER),
        (M::InitAnswersBeforePublishing, HANDOVER, transactions::HANDOVER),
    ];
    for (mistake, bounds, property) in table {
        let found = stateright::HasDiscoveries::AnyOf([property].into());
        let search = Transactions { mistake, ..bounds }.checker().finish_when(found);
        let done = search.spawn_bfs().join();
        let path = done.discovery(property).unwrap_or_else(|| panic!("{mistake:?} was not caught"));
        println!("{mistake:?}: {:?}", path.into_actions());
    }
}

/// Three batches are in flight on one connection, and the cluster stalls twice.
const PIPELINE: Staging = Staging {
    mistake: staging::Mistake::None,
    transactions: 2,
    batches: 3,
    connections: 1,
    stalls: 2,
};

/// The client changes between two gateways.
const MOVING: Staging = Staging { connections: 2, stalls: 1, ..PIPELINE };

#[test]
fn a_commit_has_all_batches_that_were_in_flight() {
    for bounds in [PIPELINE, MOVING] {
        let done = bounds.checker().spawn_bfs().join();
        println!("{bounds:?}: {} states", done.unique_state_count());
        done.assert_properties();
        assert!(done.unique_state_count() > 1_000, "the search reached many states");
    }
}

#[test]
fn every_mistake_with_batches_in_flight_has_a_counterexample() {
    use staging::Mistake as M;
    let table = [
        (M::BypassesLaneAndGuesses, PIPELINE, staging::COMPLETE),
        (M::GuessesBeginning, MOVING, staging::COMPLETE),
        (M::RefusalBypassesLane, PIPELINE, staging::RETRIABLE),
        (M::RefusalBypassesLane, PIPELINE, staging::COMPLETE),
        (M::SequenceSurvivesEpoch, PIPELINE, staging::COMPLETE),
        (M::SequenceSurvivesAbort, PIPELINE, staging::RETRIABLE),
        (M::MissingMeansZero, PIPELINE, staging::RETRIABLE),
    ];
    for (mistake, bounds, property) in table {
        let found = stateright::HasDiscoveries::AnyOf([property].into());
        let done = Staging { mistake, ..bounds }.checker().finish_when(found).spawn_bfs().join();
        let path = done.discovery(property).unwrap_or_else(|| panic!("{mistake:?} was not caught"));
        println!("{mistake:?}: {:?}", path.into_actions());
    }
}
