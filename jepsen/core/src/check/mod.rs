//! The checkers: one property per file, every anomaly with a name, and the verdict.
//!
//! Read [`placed`] first: it turns the replicas' final logs into an index from record to offset, which
//! all others use.

mod appends;
mod claims;
mod copies;
mod cursors;
mod expected;
mod fencing;
mod kind;
mod layout;
mod limits;
mod lives;
mod order;
mod placed;
mod producers;
mod property;
mod reads;
mod replicas;
mod stamps;
mod tables;
mod trims;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use crate::{
    handover::Branches,
    history::History,
    ids::{Offset, OpId},
    op::{Answer, Call},
};
pub use kind::Kind;
use lives::Lives;
pub use placed::FinalLog;
pub use property::{PROPERTIES, claim};

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    pub kind: Kind,
    pub log: String,
    /// What was found, for people.
    pub what: String,
    /// The operations involved.
    pub ops: Vec<OpId>,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} in log {:?}: {}", self.kind, self.log, self.what)?;
        if !self.ops.is_empty() {
            let ops: Vec<_> = self.ops.iter().map(|op| format!("op {op}")).collect();
            write!(f, " ({})", ops.join(", "))?;
        }
        Ok(())
    }
}

/// Whether a history is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Nothing is wrong, and enough was seen to say so.
    Valid,
    /// Something is wrong.
    Invalid,
    /// Too little was seen for a verdict. Not a pass.
    Unknown,
}

/// How much the history covers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Records acknowledged.
    pub acknowledged: usize,
    /// Records whose append was refused with effect NONE.
    pub refused: usize,
    /// Records whose append may or may not have taken effect.
    pub unknown: usize,
    /// Those of them that are in the log.
    pub unknown_present: usize,
    /// Records in the final logs.
    pub stored: usize,
    /// Epochs granted.
    pub fences: usize,
    /// Logs deleted.
    pub deleted: usize,
    /// Reads answered.
    pub reads: usize,
}

#[derive(Clone, Debug)]
pub struct Report {
    /// Everything found wrong.
    pub anomalies: Vec<Anomaly>,
    /// What is missing for a verdict, if anything.
    pub missing: Vec<String>,
    /// How much it covers.
    pub counts: Counts,
}

impl Report {
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        if !self.anomalies.is_empty() {
            Verdict::Invalid
        } else if !self.missing.is_empty() {
            Verdict::Unknown
        } else {
            Verdict::Valid
        }
    }

    /// Names of the anomalies found, with how often.
    #[must_use]
    pub fn kinds(&self) -> BTreeMap<Kind, usize> {
        let mut kinds = BTreeMap::new();
        for anomaly in &self.anomalies {
            *kinds.entry(anomaly.kind).or_default() += 1;
        }
        kinds
    }
}

/// A report prints this many examples of each anomaly, and counts the rest.
const EXAMPLES: usize = 5;

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let c = &self.counts;
        writeln!(
            f,
            "{:?}: {} records acknowledged, {} refused, {} unknown ({} of them stored), {} stored, \
             {} fences, {} reads",
            self.verdict(),
            c.acknowledged,
            c.refused,
            c.unknown,
            c.unknown_present,
            c.stored,
            c.fences,
            c.reads
        )?;
        for missing in &self.missing {
            writeln!(f, "  cannot be judged: {missing}")?;
        }
        for (kind, count) in self.kinds() {
            let examples = self.anomalies.iter().filter(|anomaly| anomaly.kind == kind);
            for anomaly in examples.take(EXAMPLES) {
                writeln!(f, "  {anomaly}")?;
            }
            if count > EXAMPLES {
                writeln!(f, "  ... and {} more of {kind}", count - EXAMPLES)?;
            }
        }
        Ok(())
    }
}

/// Collects what the checkers find.
#[derive(Debug, Default)]
struct Findings(Vec<Anomaly>);

impl Findings {
    fn add(&mut self, kind: Kind, log: &str, ops: &[OpId], what: String) {
        self.0.push(Anomaly { kind, log: log.to_owned(), what, ops: ops.to_vec() });
    }
}

/// Checks a history.
#[must_use]
pub fn check(history: &History) -> Report {
    let branches = Branches::of(history);
    let mut report = check_branch(&branches.surviving, true);
    let identify = |it: &Anomaly| (it.kind, it.log.clone(), it.what.clone(), it.ops.clone());
    let mut known: BTreeSet<_> = report.anomalies.iter().map(identify).collect();
    for (number, branch) in (1..).zip(&branches.abandoned) {
        let own = check_branch(branch, false);
        let place = format!("at the site that promotion {number} has abandoned");
        report.missing.extend(own.missing.iter().map(|what| format!("{what}, {place}")));
        // The branches have a common beginning.
        for anomaly in own.anomalies.into_iter().filter(|it| known.insert(identify(it))) {
            report
                .anomalies
                .push(Anomaly { what: format!("{}, {place}", anomaly.what), ..anomaly });
        }
    }
    report
}

/// Checks a history without handovers. If it `is_finished`, workers have done all that was left.
fn check_branch(history: &History, is_finished: bool) -> Report {
    let mut found = Findings::default();
    let mut missing = replicas::check(history, &mut found);
    let mut logs = FinalLog::of(history);
    let mut untrimmed = Vec::new();
    let lives = Lives::of(history);
    let cursors = cursors::of(history);
    for op in &history.ops {
        let log = op.call.log();
        if !logs.contains_key(log) && matches!(op.answer, Answer::Appended { .. }) {
            missing.push(format!("log {log:?} was appended to, but never read back"));
        }
    }
    missing.sort();
    missing.dedup();
    for log in logs.values() {
        if lives.has(&log.name) && log.incarnation.is_none() {
            // It is gone, so nothing is left to check. `lives` checks whether it should be gone.
            if log.next > Offset(0) {
                missing.push(format!("log {:?} was read back without its incarnation", log.name));
            }
            continue;
        }
        let ops: Vec<_> = lives.ops(history, &log.name, log.incarnation).collect();
        layout::check(log, &mut found);
        let table = tables::is_table(&ops).then(|| tables::untrimmed(log, &ops)).transpose();
        let table = table.unwrap_or_else(|unread| {
            missing.push(unread);
            None
        });
        let whole = table.as_ref().unwrap_or(log);
        appends::check(whole, &ops, &mut found);
        producers::check(whole, &ops, &mut found);
        fencing::check(whole, &ops, &mut found);
        expected::check(whole, &ops, &mut found);
        order::check(whole, &ops, &mut found);
        reads::check(whole, &ops, &mut found);
        if let Some(table) = &table {
            tables::check(history, table, &ops, &mut found);
        }
        if !history.limits.iter().any(|limits| limits.log == log.name) {
            trims::check(log, &ops, &mut found);
        }
        limits::check(history, &cursors, (log, ops.as_slice()), &mut found);
        untrimmed.extend(table);
    }
    missing.extend(cursors::check(&cursors, &logs, is_finished, &mut found));
    if history.replicas.is_empty() && history.restores.iter().any(|it| it.is_original_lost) {
        // The restored logs were checked in place of the replicas.
        missing.clear();
    }
    lives.check(history, &logs, &mut found);
    stamps::check(history, &lives, &mut found);
    claims::check(history, &lives, &mut found);
    copies::check(history, &mut found);
    logs.extend(untrimmed.into_iter().map(|table| (table.name.clone(), table)));
    Report { anomalies: found.0, missing, counts: counts(history, &logs) }
}

fn counts(history: &History, logs: &BTreeMap<String, FinalLog>) -> Counts {
    let mut counts = Counts { stored: logs.values().map(FinalLog::len).sum(), ..Counts::default() };
    for op in &history.ops {
        match (&op.call, &op.answer) {
            (Call::Append(append), answer) => {
                let records = append.records.len();
                match answer {
                    Answer::Appended { .. } | Answer::AppliedUnplaced { .. } => {
                        counts.acknowledged += records;
                    }
                    Answer::Refused { .. } => counts.refused += records,
                    _ => {
                        counts.unknown += records;
                        let log = logs.get(&append.log);
                        counts.unknown_present += append
                            .records
                            .iter()
                            .filter(|id| log.is_some_and(|log| log.offset_of(**id).is_some()))
                            .count();
                    }
                }
            }
            (Call::Fence { .. }, Answer::Fenced { .. }) => counts.fences += 1,
            (Call::Delete { .. }, Answer::Deleted { .. }) => counts.deleted += 1,
            (_, Answer::Read { .. } | Answer::Rows { .. }) => counts.reads += 1,
            _ => {}
        }
    }
    counts
}
