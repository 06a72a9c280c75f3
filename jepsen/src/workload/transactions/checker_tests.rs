//! A good history, and one planted fault for each finding.

use super::{
    checker::Checker,
    evidence::{Evidence, Input, Outcome, Output, Progress, Transaction},
};
use crate::workload::kafka::Protocol;

/// Copies one input of partition 0 to the logs `left` and `right`. Both values are its name and the log's initial.
fn transaction(name: &str, offset: u64, outcome: Outcome) -> Transaction {
    let output = |log: &str| Output {
        value: format!("{name}{}", &log[..1]),
        input: Input { partition: 0, offset },
        log: log.to_owned(),
        answered: Some(0),
    };
    let outputs = vec![output("left"), output("right")];
    Transaction { name: name.to_owned(), group: Some(Protocol::Classic), outputs, outcome }
}

fn values(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

/// A history that ends with these logs. The classic group has committed three inputs.
fn history(left: &str, right: &str) -> Evidence {
    Evidence {
        transactions: vec![
            transaction("a", 0, Outcome::Committed),
            transaction("b", 1, Outcome::Aborted),
            transaction("c", 1, Outcome::Abandoned),
            transaction("d", 1, Outcome::Fenced),
            transaction("e", 1, Outcome::Unknown),
            transaction("f", 1, Outcome::Unknown),
            transaction("g", 2, Outcome::Committed),
            Transaction {
                group: Some(Protocol::Consumer),
                ..transaction("x", 0, Outcome::Unknown)
            },
        ],
        stored: [("left".to_owned(), values(left)), ("right".to_owned(), values(right))].into(),
        committed: [(Protocol::Classic, vec![3])].into(),
        ..Evidence::default()
    }
}

fn good() -> Evidence {
    history("al el gl", "ar er gr")
}

fn verdict(evidence: &Evidence) -> &'static str {
    let checker = Checker::new(evidence);
    let checked = checker.check_always().and_then(|()| checker.check_settled());
    checked.map_or_else(|found| found.name, |()| "valid")
}

#[test]
fn the_logs_hold_each_committed_transaction_whole_and_once_and_nothing_else() {
    for (left, right, expected) in [
        ("al el gl", "ar er gr", "valid"),
        ("al fl xl gl", "xr ar fr gr", "valid"),
        ("al bl gl", "ar br gr", "txn-aborted-read"),
        ("al cl gl", "ar cr gr", "txn-aborted-read"),
        ("al dl gl", "ar dr gr", "txn-aborted-read"),
        ("al el gl zl", "ar er gr", "txn-phantom"),
        ("al el gl ar", "er gr", "txn-phantom"),
        ("al el gl gl", "ar er gr", "txn-repeated"),
        ("al el fl gl", "ar er fr gr", "txn-repeated"),
        ("al gl el", "ar er gr", "txn-reordered"),
        ("al el", "ar er", "txn-lost"),
        ("al el gl", "ar er", "txn-torn"),
        ("al el gl", "ar gr", "txn-torn"),
        ("al gl", "ar gr", "txn-input-skipped"),
    ] {
        assert_eq!(verdict(&history(left, right)), expected, "{left} | {right}");
    }
}

#[test]
fn a_commit_without_an_answer_may_be_partly_published_until_the_groups_have_finished() {
    assert_eq!(Checker::new(&history("al el gl", "ar gr")).check_always(), Ok(()));
}

#[test]
fn a_reader_gets_only_what_the_log_keeps() {
    for (read, expected) in [
        ("al el", "valid"),
        ("al bl", "txn-aborted-read"),
        ("al fl", "txn-read-differs"),
        ("al el gl xl", "txn-read-differs"),
    ] {
        let mut evidence = good();
        evidence.read.insert("a reader", [("left".to_owned(), values(read))].into());
        assert_eq!(verdict(&evidence), expected, "{read}");
    }
}

#[test]
fn an_answered_offset_may_be_too_low_but_not_too_high() {
    for (answered, expected) in [(1, "valid"), (2, "valid"), (3, "txn-offset-too-high")] {
        let mut evidence = good();
        evidence.transactions[6].outputs[1].answered = Some(answered);
        assert_eq!(verdict(&evidence), expected, "{answered}");
    }
}

#[test]
fn outputs_are_readable_before_their_input_counts_as_processed() {
    for (end, expected) in [(3, "valid"), (2, "valid"), (1, "txn-published-late")] {
        let mut evidence = good();
        evidence.progress.push(Progress {
            group: Protocol::Classic,
            processed: Input { partition: 0, offset: 1 },
            ends: [("left".to_owned(), 3), ("right".to_owned(), end)].into(),
        });
        assert_eq!(verdict(&evidence), expected, "{end}");
    }
}

#[test]
fn no_cursor_of_a_transaction_stays() {
    let evidence = Evidence { cursors_left: values("_progress.txn.1.1"), ..good() };
    assert_eq!(verdict(&evidence), "txn-cursor-left");
}

#[test]
fn a_writer_gets_no_sequence_error() {
    assert_eq!(Checker::new(&good()).check_sequences(), Ok(()));
    let evidence = Evidence { sequence_errors: values("refused"), ..good() };
    assert_eq!(Checker::new(&evidence).check_sequences().unwrap_err().name, "txn-sequence-error");
}
