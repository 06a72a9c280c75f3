//! Cursors: every record is handed out until it is acknowledged, and not afterwards; a replaced worker
//! acknowledges nothing (G14).
//!
//! [`Cursor`] collects the answers to workers. [`handing`] checks the deliveries, and [`results`] what workers
//! appended together with their acknowledgements. `limits` checks records that expired before they were read.

mod handing;
mod results;

use std::collections::BTreeMap;

use super::{FinalLog, Findings};
use crate::{
    history::History,
    ids::{Moment, Offset},
    op::{Answer, Call, Op},
    work::{Ack, Ask, Grant, Span},
};

/// All cursors of a history, by log and name.
pub(super) type Cursors<'a> = BTreeMap<(&'a str, &'a str), Cursor<'a>>;

/// The requests of the workers of one cursor, and the answers.
#[derive(Debug, Default)]
pub(super) struct Cursor<'a> {
    /// Whether many workers get some records each.
    shared: bool,
    /// In the order in which they were decided.
    pub(super) grants: Vec<Granted<'a>>,
    /// By claim: all that were not refused.
    acks: BTreeMap<u64, Vec<Acked<'a>>>,
}

/// An answered claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct Granted<'a> {
    pub(super) op: &'a Op,
    pub(super) grant: &'a Grant,
    ask: &'a Ask,
    /// The log index at which it was decided.
    index: u64,
    returned: Moment,
}

/// An acknowledgement that took effect, or may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Acked<'a> {
    pub(super) op: &'a Op,
    pub(super) ack: &'a Ack,
    /// The log index at which it was confirmed, if it was.
    index: Option<u64>,
}

/// Collects the cursors.
pub(super) fn of(history: &History) -> Cursors<'_> {
    let mut all = Cursors::new();
    for op in &history.ops {
        let index = op.answer.stamp().map(|stamp| stamp.log_index);
        if let Call::Claim(ask) = &op.call {
            let cursor = all.entry((&ask.log, &ask.cursor)).or_default();
            cursor.shared = ask.shared;
            if let (Answer::Claimed(grant), Some(index), Some(returned)) =
                (&op.answer, index, op.returned)
            {
                cursor.grants.push(Granted { op, grant, ask, index, returned });
            }
        }
        if let Some(ack) = op.call.ack()
            && !matches!(op.answer, Answer::Refused { .. })
        {
            let cursor = all.entry((&ack.log, &ack.cursor)).or_default();
            cursor.acks.entry(ack.claim).or_default().push(Acked { op, ack, index });
        }
    }
    for cursor in all.values_mut() {
        cursor.grants.sort_by_key(|granted| (granted.index, granted.op.id));
    }
    all
}

impl<'a> Cursor<'a> {
    /// All acknowledgements that were not refused.
    pub(super) fn acks(&self) -> impl Iterator<Item = &Acked<'a>> {
        self.acks.values().flatten()
    }

    /// Everything below was finished at the end, as far as an answer shows it.
    fn position(&self) -> Offset {
        let granted = self.grants.iter().filter_map(|granted| granted.grant.position);
        let acked = self.acks().filter_map(|acked| match acked.op.answer {
            Answer::Acknowledged { position, .. } => Some(position),
            _ => None,
        });
        granted.chain(acked).max().unwrap_or_default()
    }

    /// For each offset below `end`, whether an acknowledgement that may have taken effect covers it.
    pub(super) fn acknowledged(&self, end: Offset) -> Vec<bool> {
        covered(self.acks().flat_map(|acked| &acked.ack.done), end)
    }
}

/// For each offset below `end`, whether it is in one of these spans.
fn covered<'s>(spans: impl Iterator<Item = &'s Span>, end: Offset) -> Vec<bool> {
    let mut covered = vec![false; end.0 as usize];
    for span in spans {
        let within = span.below(end);
        covered[within.start as usize..within.end as usize].fill(true);
    }
    covered
}

/// Checks all cursors, and returns what is missing for a verdict.
pub(super) fn check(
    cursors: &Cursors<'_>,
    logs: &BTreeMap<String, FinalLog>,
    is_finished: bool,
    found: &mut Findings,
) -> Vec<String> {
    let mut missing = Vec::new();
    for ((log, name), cursor) in cursors {
        let Some(log) = logs.get(*log) else {
            missing.push(format!("log {log:?} has cursors, and was never read back"));
            continue;
        };
        let position = cursor.position();
        if is_finished && position < log.next {
            let log_name = &log.name;
            missing.push(format!(
                "cursor {name:?} of log {log_name:?} was at {position} in the end, and not at {}",
                log.next
            ));
        }
        handing::check(log, cursor, found);
        results::check((log, name), cursor, logs, found);
    }
    missing
}
