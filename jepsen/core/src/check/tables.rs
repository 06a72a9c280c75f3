//! A table is the fold of its log (P21), and key conditions are checked against that fold (P22).
//!
//! Every answer with rows states the end of the log in the state that it read, so there is exactly one right
//! answer. Whether that end was recent enough is checked as for any other read. Together, that makes each key a
//! linearizable register with compare-and-set. The final log shows what became of appends without an answer.

use std::collections::{BTreeMap, HashMap};

use super::{FinalLog, Findings, Kind, reads};
use crate::{
    history::History,
    ids::{Node, Offset, OpId, Process, RecordId},
    op::{Answer, Batch, Call, Op, ReplicaLog},
    table::{Keyed, Query, Row, Version},
};

fn keyed(op: &Op) -> Option<(&[RecordId], &Keyed)> {
    let Call::Append(append) = &op.call else { return None };
    Some((&append.records, append.keyed.as_ref()?))
}

/// Whether these calls are about a table.
pub(super) fn is_table(ops: &[&Op]) -> bool {
    ops.iter().any(|op| keyed(op).is_some() || matches!(op.call, Call::Rows { .. }))
}

/// The log from offset 0 on, because rows outlive their records. What was trimmed is taken from reads.
///
/// # Errors
/// What is missing for a verdict: no read has shown a trimmed batch.
pub(super) fn untrimmed(log: &FinalLog, ops: &[&Op]) -> Result<FinalLog, String> {
    let mut read: HashMap<Offset, &Batch> = HashMap::new();
    for op in ops {
        if let Answer::Read { batches, .. } = &op.answer {
            let trimmed = batches.iter().filter(|batch| batch.next_offset() <= log.start);
            for batch in trimmed.filter(|batch| !batch.records.is_empty()) {
                // A read may have cut it.
                let longest = read.entry(batch.first_offset).or_insert(batch);
                if batch.records.len() > longest.records.len() {
                    *longest = batch;
                }
            }
        }
    }
    let (mut batches, mut next) = (Vec::new(), Offset(0));
    while next < log.start {
        let unread =
            || format!("offset {next} of table {:?} was trimmed, but never read", log.name);
        let batch = *read.get(&next).ok_or_else(unread)?;
        batches.push(batch.clone());
        next = batch.next_offset();
    }
    batches.extend(log.batches.iter().cloned());
    Ok(FinalLog::new(&ReplicaLog {
        node: Node::default(),
        log: log.name.clone(),
        incarnation: log.incarnation,
        start_offset: Offset(0),
        next_offset: log.next,
        batches,
    }))
}

/// The records of each key, sorted by offset. A deletion has no record id.
struct Fold<'a>(BTreeMap<&'a str, Vec<(Offset, Option<RecordId>)>>);

impl<'a> Fold<'a> {
    fn of(log: &FinalLog, ops: &[&'a Op]) -> Self {
        let mut keys: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for (records, keyed) in ops.iter().copied().filter_map(keyed) {
            for (record, change) in records.iter().zip(&keyed.changes) {
                let value = (!change.deleted).then_some(*record);
                let places = log.places_of(*record).iter().map(|place| (place.offset, value));
                keys.entry(&change.key).or_default().extend(places);
            }
        }
        keys.values_mut().for_each(|records| records.sort_unstable());
        Self(keys)
    }

    /// The row of a key when the log ended before `end`.
    fn row(&self, key: &str, end: Offset) -> Option<Row> {
        let records = self.0.get(key)?;
        let below = records.partition_point(|(offset, _)| *offset < end);
        let (offset, record) = records[below.checked_sub(1)?];
        Some(Row { key: key.to_owned(), offset, record: Some(record?) })
    }

    fn version(&self, key: &str, end: Offset) -> Version {
        Version { key: key.to_owned(), offset: self.row(key, end).map(|row| row.offset) }
    }

    fn rows(&self, query: &Query, end: Offset) -> Vec<Row> {
        match query {
            Query::Get(keys) => keys.iter().filter_map(|key| self.row(key, end)).collect(),
            Query::Scan(prefix) | Query::Follow(prefix) => {
                let keys = self.0.keys().filter(|key| key.starts_with(prefix.as_str()));
                keys.filter_map(|key| self.row(key, end)).collect()
            }
        }
    }
}

/// `log` is [`untrimmed`].
pub(super) fn check(history: &History, log: &FinalLog, ops: &[&Op], found: &mut Findings) {
    let fold = Fold::of(log, ops);
    rows(log, &fold, ops, found);
    followers_advance(log, ops, found);
    conditions_held(log, &fold, ops, found);
    conditions_failed(history, log, &fold, ops, found);
}

fn rows(log: &FinalLog, fold: &Fold<'_>, ops: &[&Op], found: &mut Findings) {
    for op in ops {
        let (Call::Rows { query, .. }, Answer::Rows { rows, next_offset: end, .. }) =
            (&op.call, &op.answer)
        else {
            continue;
        };
        let right = fold.rows(query, *end);
        let wrong = (0..rows.len().max(right.len())).find(|at| rows.get(*at) != right.get(*at));
        let what = if *end > log.next {
            format!("showed the table before offset {end}, and the log ends before {}", log.next)
        } else if let Some(at) = wrong {
            let row =
                |rows: &[Row]| rows.get(at).map_or("no further row".to_owned(), Row::to_string);
            format!("showed {}, where the log before offset {end} gives {}", row(rows), row(&right))
        } else {
            continue;
        };
        let kind = match query {
            Query::Get(_) => Kind::GetDiffers,
            Query::Scan(_) => Kind::ScanDiffers,
            Query::Follow(_) => Kind::FollowerDiffers,
        };
        found.add(kind, &log.name, &[op.id], what);
    }
}

/// A follower never returns to an older state, not even after a new scan at another replica.
fn followers_advance(log: &FinalLog, ops: &[&Op], found: &mut Findings) {
    let mut last: HashMap<Process, (Offset, OpId)> = HashMap::new();
    for op in ops {
        if let (Call::Rows { query: Query::Follow(_), .. }, Answer::Rows { next_offset, .. }) =
            (&op.call, &op.answer)
            && let Some((seen, earlier)) = last.insert(op.process, (*next_offset, op.id))
            && *next_offset < seen
        {
            let what = format!("went back from offset {seen} to offset {next_offset}");
            found.add(Kind::FollowerBackwards, &log.name, &[earlier, op.id], what);
        }
    }
}

fn conditions_held(log: &FinalLog, fold: &Fold<'_>, ops: &[&Op], found: &mut Findings) {
    for op in ops {
        let Some((records, keyed)) = keyed(op) else { continue };
        let Some(at) = records.first().and_then(|record| log.offset_of(*record)) else { continue };
        for condition in &keyed.conditions {
            let actual = fold.version(&condition.key, at);
            if actual != *condition {
                let what = format!("requires that {condition}; stored at {at}, where {actual}");
                found.add(Kind::KeyConditionIgnored, &log.name, &[op.id], what);
            }
        }
    }
}

/// A refusal names a row that contradicts a condition. The key had that row at some point after everything that
/// was acknowledged before the call, and no later than the refusal's stamp.
fn conditions_failed(
    history: &History,
    log: &FinalLog,
    fold: &Fold<'_>,
    ops: &[&Op],
    found: &mut Findings,
) {
    let reported: HashMap<OpId, &Version> =
        history.mismatches.iter().map(|mismatch| (mismatch.op, &mismatch.found)).collect();
    let acknowledged = reads::acknowledged_ends(ops);
    for op in ops {
        let (Some((_, keyed)), Some(&named)) = (keyed(op), reported.get(&op.id)) else { continue };
        let before = acknowledged.partition_point(|(returned, ..)| *returned < op.invoked);
        let from = before.checked_sub(1).map_or(Offset(0), |at| acknowledged[at].1);
        let to = op.answer.stamp().map_or(log.next, |stamp| stamp.next_offset).min(log.next);
        let contradicts = |asked: &Version| asked.key == named.key && asked.offset != named.offset;
        let why = if !keyed.conditions.iter().any(contradicts) {
            "which contradicts none of its conditions".to_owned()
        } else if !(from.0..=to.0).any(|end| fold.version(&named.key, Offset(end)) == *named) {
            format!("which was not so while the log's end went from {from} to {to}")
        } else {
            continue;
        };
        let what = format!("refused because {named}, {why}");
        found.add(Kind::KeyConditionMisjudged, &log.name, &[op.id], what);
    }
}
