//! Searches the whole state space, within bounds, and finds a counterexample for each mistake.

use std::{fmt::Debug, hash::Hash};

use quorate_age_model::{
    Mistake, Protocol,
    chain::{self, Chain},
    delays::{self, Client, Closing, Delays},
    quiet::{self, QuietTail},
    staging::{self, Staging},
    transactions::{self, Transactions},
};
use stateright::{Checker, HasDiscoveries, Model};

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
    limit: false,
    switch: false,
    released_gateway: false,
};

/// One gateway, and none of the other events.
const ALONE: Transactions = Transactions { gateways: 1, other_writer: false, ..PUBLISHING };

/// An EndTxn is sent twice, and a successor takes over.
const HANDOVER: Transactions = Transactions { reconnects: true, successor: true, ..ALONE };

/// A partition becomes full, and the sites are switched.
const OPERATED: Transactions = Transactions { limit: true, switch: true, ..ALONE };

/// The same while a gateway ignores the drain.
const UNDRAINED: Transactions = Transactions { released_gateway: true, ..OPERATED };

#[test]
fn transactions_take_effect_once_or_not_at_all() {
    for bounds in [PUBLISHING, HANDOVER, OPERATED, UNDRAINED] {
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
        (M::HoldIgnoresOffsets, HANDOVER, transactions::HANDOVER),
        (M::HoldIgnoresChangelogs, HANDOVER, transactions::HANDOVER),
        (M::HoldsAllPartitions, HANDOVER, transactions::UNRELATED_TASK),
        (M::RebalanceAborts, HANDOVER, transactions::NOT_FENCED),
        (M::NoSecondGenerationCheck, HANDOVER, transactions::HANDOVER),
        (M::InitAnswersBeforePublishing, HANDOVER, transactions::HANDOVER),
        (M::NoLimitsBeforeDecision, OPERATED, transactions::ADMITTED),
        (M::LimitsAfterDecision, OPERATED, transactions::NEVER_REFUSED),
        (M::DrainRefusesNothing, OPERATED, transactions::ONE_SEAL),
        (M::SealsWithoutWaiting, OPERATED, transactions::ONE_SEAL),
        (M::NoCheckAfterSeal, UNDRAINED, transactions::NOTHING_LOST),
        (M::PublisherPassesSeal, UNDRAINED, transactions::NOTHING_LOST),
    ];
    for (mistake, bounds, property) in table {
        assert_counterexample(Transactions { mistake, ..bounds }, property);
    }
}

/// Prints a way to break the property.
fn assert_counterexample<M>(model: M, property: &'static str)
where
    M: Model + Debug + Send + Sync + 'static,
    M::State: Hash + Clone + PartialEq + Send + Sync,
    M::Action: Debug + Clone + PartialEq,
{
    let name = format!("{model:?}");
    let found = HasDiscoveries::AnyOf([property].into());
    let done = model.checker().finish_when(found).spawn_bfs().join();
    let path = done.discovery(property).unwrap_or_else(|| panic!("{name} was not caught"));
    println!("{name}: {:?}", path.into_actions());
}

/// The producer gives up on two of its three connections.
const LATE: Delays = Delays {
    mistake: delays::Mistake::None,
    closing: Closing::WithinHold,
    client: Client::Patient,
    transactions: 2,
    connections: 3,
    offsets: false,
    released_gateway: false,
    slow_commit: false,
};

/// It gives up on one of two, sends offsets, and has a transaction more.
const LONGER: Delays = Delays { transactions: 3, connections: 2, offsets: true, ..LATE };

/// A commit is repeated on its own connection, and the trust doesn't always move.
const MIXED: Delays = Delays { released_gateway: true, slow_commit: true, ..LONGER };

/// An abort follows an unanswered request, and so does the end of their connection.
const HASTY: Delays =
    Delays { client: Client::AbortsWhileAdding, closing: Closing::AtOnce, ..LONGER };

/// It aborts in place of repeating its offsets.
const ABORTING: Delays = Delays { client: Client::AbortsWithOffsetsUnanswered, ..LONGER };

/// The end of a connection can be as late as its request.
const UNCLOSED: Delays = Delays { closing: Closing::Whenever, ..LONGER };

#[test]
fn a_late_request_does_not_affect_a_later_transaction() {
    for bounds in [LATE, LONGER, MIXED, HASTY, ABORTING] {
        let done = bounds.checker().spawn_bfs().join();
        println!("{bounds:?}: {} states", done.unique_state_count());
        assert!(done.unique_state_count() > 1_000, "the search reached many states");
        done.assert_properties();
    }
}

#[test]
fn every_mistake_with_late_requests_has_a_counterexample() {
    use delays::Mistake as M;
    let table = [
        (M::AsksForRepetition, LONGER, delays::NO_REPETITION),
        (M::AddingMovesNoTrust, LONGER, delays::NOT_HELD),
        (M::TrustsClosedConnection, HASTY, delays::OWN_TRANSACTION),
        (M::RepetitionDoesNotTakeOver, MIXED, delays::OWN_TRANSACTION),
        (M::AnyConnectionEnds, LONGER, delays::OWN_TRANSACTION),
        (M::AnyConnectionSendsOffsets, LONGER, delays::OWN_TRANSACTION),
        (M::AbortKeepsTrust, ABORTING, delays::OWN_TRANSACTION),
        (M::HoldIgnoresClosing, LONGER, delays::OWN_TRANSACTION),
        (M::HoldOutlivesTransaction, LONGER, delays::OWN_TRANSACTION),
        (M::HoldIgnoresStaging, UNCLOSED, delays::NOT_WHILE_STAGING),
    ];
    for (mistake, bounds, property) in table {
        assert_counterexample(Delays { mistake, ..bounds }, property);
    }
}

/// These are the cases in which the manual claims no more than Kafka does.
#[test]
fn without_its_assumptions_a_late_request_can_affect_a_later_transaction() {
    let aborts_before_closing = Delays { closing: Closing::WithinHold, ..HASTY };
    for bounds in [UNCLOSED, aborts_before_closing] {
        assert_counterexample(bounds, delays::OWN_TRANSACTION);
    }
    UNCLOSED.checker().spawn_bfs().join().assert_no_discovery(delays::NOT_WHILE_STAGING);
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
        assert_counterexample(Staging { mistake, ..bounds }, property);
    }
}
