//! The rules for Kafka's transactions (docs/guarantees.md, G25).

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::{Contents, Evidence, Input, Outcome, Output, Transaction};
use crate::{finding::Finding, workload::kafka::Protocol};

type Checked = Result<(), Finding>;

fn broken(name: &'static str, what: String) -> Checked {
    Err(Finding { name, what })
}

/// The evidence, indexed by the values of records.
pub(super) struct Checker<'a> {
    evidence: &'a Evidence,
    sent: BTreeMap<&'a str, (&'a Transaction, &'a Output)>,
    /// The first offset at which the value is stored.
    offsets: BTreeMap<&'a str, u64>,
}

/// The log, the offset and the value of each record.
fn records(contents: &Contents) -> impl Iterator<Item = (&str, u64, &str)> {
    contents.iter().flat_map(|(log, values)| {
        (0..).zip(values).map(|(offset, value)| (log.as_str(), offset, value.as_str()))
    })
}

impl<'a> Checker<'a> {
    pub fn new(evidence: &'a Evidence) -> Self {
        let mut sent = BTreeMap::new();
        for transaction in &evidence.transactions {
            for output in &transaction.outputs {
                let earlier = sent.insert(output.value.as_str(), (transaction, output));
                assert!(earlier.is_none(), "each output has a value of its own");
            }
        }
        let mut offsets = BTreeMap::new();
        for (_, offset, value) in records(&evidence.stored) {
            offsets.entry(value).or_insert(offset);
        }
        Self { evidence, sent, offsets }
    }

    /// Checks what must hold even while a commit is being published.
    pub fn check_always(&self) -> Checked {
        self.check_visible_records("the last read", &self.evidence.stored)?;
        for (reader, contents) in &self.evidence.read {
            self.check_visible_records(reader, contents)?;
            self.check_unchanged(reader, contents)?;
        }
        self.check_once_and_in_order()?;
        self.check_whole(|transaction| transaction.outcome == Outcome::Committed)?;
        self.check_answered_offsets()?;
        self.check_progress()
    }

    /// Checks what must hold once both groups have committed the end of the input.
    pub fn check_settled(&self) -> Checked {
        self.check_whole(|_| true)?;
        self.check_committed_offsets()?;
        match self.evidence.cursors_left.first() {
            Some(cursor) => broken("txn-cursor-left", format!("{cursor} was never deleted")),
            None => Ok(()),
        }
    }

    /// A batch that follows a retriable failure never gets a sequence error (docs/reference/kafka.md).
    pub fn check_sequences(&self) -> Checked {
        match self.evidence.sequence_errors.first() {
            Some(error) => broken("txn-sequence-error", error.clone()),
            None => Ok(()),
        }
    }

    fn check_visible_records(&self, reader: &str, contents: &Contents) -> Checked {
        for (log, offset, value) in records(contents) {
            let seen = format!("{reader} got {value:?} at offset {offset} of {log}");
            let Some((transaction, _)) = self.sent.get(value).filter(|(_, sent)| sent.log == log)
            else {
                return broken("txn-phantom", format!("{seen}, but nobody sent it there"));
            };
            let why = match transaction.outcome {
                Outcome::Committed | Outcome::Unknown => continue,
                Outcome::Aborted => "was aborted",
                Outcome::Abandoned => "was never committed",
                Outcome::Fenced => "belongs to a fenced producer",
            };
            return broken("txn-aborted-read", format!("{seen}, but {} {why}", transaction.name));
        }
        Ok(())
    }

    fn check_unchanged(&self, reader: &str, contents: &Contents) -> Checked {
        for (log, offset, value) in records(contents) {
            let stored = self.evidence.stored.get(log).and_then(|all| all.get(offset as usize));
            if stored.is_none_or(|stored| stored != value) {
                let seen = format!("{reader} got {value:?} at offset {offset} of {log}");
                return broken("txn-read-differs", format!("{seen}, which now has {stored:?}"));
            }
        }
        Ok(())
    }

    /// An input always has its outputs in the same logs, so a repetition is in the same log as the original.
    fn check_once_and_in_order(&self) -> Checked {
        let mut seen: BTreeMap<(&str, Option<Protocol>, u32), BTreeSet<u64>> = BTreeMap::new();
        for (log, offset, value) in records(&self.evidence.stored) {
            let (transaction, Output { input, .. }) = self.sent[value];
            let inputs = seen.entry((log, transaction.group, input.partition)).or_default();
            let what = format!(
                "{} has an output of {input} at offset {offset} of {log}",
                transaction.name
            );
            if !inputs.insert(input.offset) {
                return broken("txn-repeated", format!("{what}, which is its group's second"));
            }
            if inputs.last() != Some(&input.offset) {
                return broken("txn-reordered", format!("{what}, after that of a later input"));
            }
        }
        Ok(())
    }

    fn is_stored(&self, output: &Output) -> bool {
        self.offsets.contains_key(output.value.as_str())
    }

    fn check_whole(&self, has_ended: impl Fn(&Transaction) -> bool) -> Checked {
        for transaction in self.evidence.transactions.iter().filter(|own| has_ended(own)) {
            let Transaction { name, outputs, outcome, .. } = transaction;
            let Some(missing) = outputs.iter().find(|output| !self.is_stored(output)) else {
                continue;
            };
            if outputs.iter().any(|output| self.is_stored(output)) {
                let what =
                    format!("{name} is stored without {:?} in {}", missing.value, missing.log);
                return broken("txn-torn", what);
            }
            if *outcome == Outcome::Committed {
                return broken("txn-lost", format!("{name} was committed, but has no records"));
            }
        }
        Ok(())
    }

    fn check_answered_offsets(&self) -> Checked {
        for (value, offset) in &self.offsets {
            let (_, output) = self.sent[value];
            if let Some(answered) = output.answered.filter(|answered| answered > offset) {
                let stored = format!("{value:?} is at offset {offset} of {}", output.log);
                return broken(
                    "txn-offset-too-high",
                    format!("{stored}, but Produce answered {answered}"),
                );
            }
        }
        Ok(())
    }

    fn check_progress(&self) -> Checked {
        // The offsets of each input partition's outputs in a log. They rise with the input, as was checked.
        let mut outputs: BTreeMap<(Option<Protocol>, &str), BTreeMap<Input, u64>> = BTreeMap::new();
        for (log, offset, value) in records(&self.evidence.stored) {
            let (transaction, output) = self.sent[value];
            outputs.entry((transaction.group, log)).or_default().insert(output.input, offset);
        }
        for progress in &self.evidence.progress {
            let processed = Input { offset: 0, ..progress.processed }..=progress.processed;
            for (log, end) in &progress.ends {
                let of_log = outputs.get(&(Some(progress.group), log.as_str()));
                let latest = of_log.and_then(|all| all.range(processed.clone()).next_back());
                if let Some((input, offset)) = latest.filter(|(_, offset)| *offset >= end) {
                    let what = format!(
                        "the {} group had committed {input} when {log} ended at {end}, but its output is at {offset}",
                        progress.group.name()
                    );
                    return broken("txn-published-late", what);
                }
            }
        }
        Ok(())
    }

    /// A group's offsets and its outputs take effect together.
    fn check_committed_offsets(&self) -> Checked {
        let mut processed = BTreeSet::new();
        for value in self.offsets.keys() {
            let (transaction, output) = self.sent[value];
            processed.insert((transaction.group, output.input));
        }
        for (group, offsets) in &self.evidence.committed {
            for (partition, end) in (0..).zip(offsets) {
                let mut inputs = (0..*end).map(|offset| Input { partition, offset });
                if let Some(input) =
                    inputs.find(|input| !processed.contains(&(Some(*group), *input)))
                {
                    let what =
                        format!("the {} group has passed {input} without an output", group.name());
                    return broken("txn-input-skipped", what);
                }
            }
        }
        Ok(())
    }
}
