//! Appends and linearizable reads as transactions over lists, which Elle's `list-append` checker reads:
//! `{:f :txn, :value [[:append "orders/3" 17] [:r "orders/4" [18 19]]]}`.
//!
//! Our reads begin in the middle of a log, while Elle's show a whole list. So a log is cut into lists of
//! [`WIDTH`] offsets, and a read becomes a read of those lists that it shows from their first offset on.
//! The final log determines which list a record is in; for a record that is not there, the
//! acknowledgement does. If the log is linearizable, so are its pieces, and each operation touches all
//! its pieces at one moment. So whatever Elle finds is an error. The reverse does not hold: Elle knows
//! nothing of offsets, epochs, producers and bounded reads.

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
};

use super::{Edn, Type, end, error, event, free_process, lines};
use crate::{
    check::FinalLog,
    handover::Branches,
    history::History,
    ids::{Offset, RecordId},
    op::{Answer, Batch, Call, Op},
};

/// Offsets of one list. The workloads read the last 20 records, which include at least one list from its
/// first offset on.
pub const WIDTH: u64 = 10;

/// Writes the history, without what promotions have lost.
///
/// # Errors
/// Whatever the writer fails with.
pub fn write(history: &History, mut to: impl Write) -> io::Result<()> {
    let history = &*Branches::of(history).surviving;
    let finals = FinalLog::of(history);
    // Elle's lists never lose elements.
    let losing = |op: &&Op| matches!(op.call, Call::Trim { .. } | Call::Delete { .. });
    let mut cut: BTreeSet<&str> =
        history.ops.iter().filter(losing).map(|op| op.call.log()).collect();
    cut.extend(history.limits.iter().map(|limits| limits.log.as_str()));
    let whole = |log: &str| !cut.contains(log);
    let ops = history.ops.iter().filter(|op| whole(op.call.log()) && touches_lists(op));
    let lines = lines(ops);
    let mut index = 0;
    for line in &lines {
        let mut entries = event(index, line.kind, Edn::number(line.process), "txn", line.at);
        let value = transaction(line.op, line.kind, finals.get(line.op.call.log()));
        entries.push((Edn::Keyword("value"), value));
        if line.kind != Type::Invoke {
            entries.extend(error(&line.op.answer).map(|why| (Edn::Keyword("error"), why)));
        }
        writeln!(to, "{}", Edn::Map(entries))?;
        index += 1;
    }
    let (free, at) = (free_process(&lines), end(history));
    for (number, replica) in history.replicas.iter().enumerate() {
        if !whole(&replica.log) {
            continue;
        }
        for kind in [Type::Invoke, Type::Ok] {
            let mut entries = event(index, kind, Edn::number(free + number as u64), "txn", at);
            let shown = (replica.start_offset, replica.batches.as_slice(), replica.next_offset);
            let value = read(&replica.log, shown, kind);
            entries.push((Edn::Keyword("value"), value));
            writeln!(to, "{}", Edn::Map(entries))?;
            index += 1;
        }
    }
    Ok(())
}

/// Reads that are not linearizable may be old, and the other calls touch no list.
fn touches_lists(op: &Op) -> bool {
    match &op.call {
        Call::Append(_) => true,
        Call::Read { linearizable, .. } => *linearizable,
        Call::Create { .. }
        | Call::Delete { .. }
        | Call::Fence { .. }
        | Call::Trim { .. }
        | Call::Rows { .. }
        | Call::Claim(_)
        | Call::Acknowledge(_) => false,
    }
}

fn key(log: &str, list: u64) -> Edn {
    Edn::Text(format!("{log}/{list}"))
}

fn transaction(op: &Op, kind: Type, log: Option<&FinalLog>) -> Edn {
    let name = op.call.log();
    match (&op.call, &op.answer) {
        (Call::Append(append), answer) => {
            let acknowledged = match answer {
                Answer::Appended { first_offset, .. } => Some(*first_offset),
                _ => None,
            };
            let appends = append.records.iter().enumerate().map(|(at, id)| {
                let place = log.and_then(|log| log.offset_of(*id));
                let place = place.or_else(|| acknowledged.map(|first| first.plus(at)));
                let list = match place {
                    Some(offset) => key(name, offset.0 / WIDTH),
                    // Neither stored nor acknowledged: it goes into a list that is never read.
                    None => Edn::Text(format!("{name}/nowhere")),
                };
                Edn::Vector(vec![Edn::Keyword("append"), list, Edn::number(id.0)])
            });
            Edn::Vector(appends.collect())
        }
        (Call::Read { from, .. }, Answer::Read { batches, next_offset, .. }) => {
            read(name, (*from, batches, *next_offset), kind)
        }
        _ => Edn::Vector(Vec::new()),
    }
}

/// The lists that a read shows from their first offset on; the last one may still be empty.
fn read(log: &str, shown: (Offset, &[Batch], Offset), kind: Type) -> Edn {
    let (from, batches, next) = shown;
    let mut lists: BTreeMap<u64, Vec<Edn>> = BTreeMap::new();
    for list in from.0.div_ceil(WIDTH)..=next.0 / WIDTH {
        lists.insert(list, Vec::new());
    }
    for batch in batches {
        for (at, record) in batch.records.iter().enumerate() {
            let offset = batch.first_offset.plus(at);
            if let Some(list) = lists.get_mut(&(offset.0 / WIDTH)) {
                list.push(element(*record, offset));
            }
        }
    }
    let reads = lists.into_iter().map(|(list, elements)| {
        let elements = if kind == Type::Invoke { Edn::Nil } else { Edn::Vector(elements) };
        Edn::Vector(vec![Edn::Keyword("r"), key(log, list), elements])
    });
    Edn::Vector(reads.collect())
}

/// Damaged bytes become an element that nobody appended.
fn element(record: Option<RecordId>, offset: Offset) -> Edn {
    Edn::Number(record.map_or(-1 - i128::from(offset.0), |id| i128::from(id.0)))
}
