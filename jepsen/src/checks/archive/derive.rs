//! Derives the ledger from a history, whichever clients have written it.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::Result;
use quorate_jepsen_core::{
    handover::Branches,
    history::History,
    ids::{Incarnation, OpId},
    op::{Answer, Call, Identity, Op},
    restore::Receipt,
};

use super::{
    is_foreign,
    ledger::{Append, Ledger, Life, Pipe, Span, WallClock},
};
use crate::record::Recorder;

/// A history, with its side notes indexed by call.
struct Source<'a> {
    history: &'a History,
    clock: WallClock,
    identities: HashMap<OpId, &'a Identity>,
    receipts: HashMap<OpId, Receipt>,
}

impl Ledger {
    /// The ledger of the history so far, without what promotions have lost.
    pub fn of(recorder: &Recorder) -> Result<Self> {
        let history = recorder.history()?;
        Ok(Self::derive(&Branches::of(&history).surviving, WallClock::of(recorder)))
    }

    fn derive(history: &History, clock: WallClock) -> Self {
        let source = Source {
            history,
            clock,
            identities: history.identities.iter().map(|known| (known.op, known)).collect(),
            receipts: history.receipts.iter().map(|receipt| (receipt.op, *receipt)).collect(),
        };
        let mut logs: BTreeMap<&str, Vec<&Op>> = BTreeMap::new();
        for op in &history.ops {
            if !matches!(op.answer, Answer::Refused { .. }) && !is_foreign(op.call.log()) {
                logs.entry(op.call.log()).or_default().push(op);
            }
        }
        let mut ledger = Self { pipes: pipes(history), ..Self::default() };
        for (name, ops) in logs {
            source.add_log(&mut ledger, name, &ops);
        }
        ledger
    }
}

fn is_creation(op: &Op) -> bool {
    matches!(op.call, Call::Create { .. })
}

fn is_deletion(op: &Op) -> bool {
    matches!(op.call, Call::Delete { .. })
}

impl Source<'_> {
    fn span(&self, op: &Op) -> Span {
        let is_open = matches!(op.answer, Answer::Unknown { .. } | Answer::AppliedUnplaced { .. });
        let returned = op.returned.filter(|_| !is_open);
        let acknowledged_ms = returned.map(|at| self.clock.ms(at));
        Span { invoked_ms: self.clock.ms(op.invoked), acknowledged_ms }
    }

    /// The only incarnation that a call can have changed or shown, if that is known.
    fn incarnation(&self, op: &Op) -> Option<Incarnation> {
        let identity = self.identities.get(&op.id)?;
        identity.answered.or(identity.asked)
    }

    /// Adds the lives of a name. `ops` are its calls that were not refused.
    fn add_log(&self, ledger: &mut Ledger, name: &str, ops: &[&Op]) {
        let first = ledger.lives.len();
        let mut incarnations: BTreeMap<Incarnation, Vec<&Op>> = BTreeMap::new();
        if ops.iter().any(|op| is_deletion(op)) {
            for op in ops {
                if let Some(incarnation) = self.incarnation(op) {
                    incarnations.entry(incarnation).or_default().push(op);
                }
            }
            for (incarnation, own) in &incarnations {
                let life = self.life(name, own);
                let deleted = self.deletion(*incarnation, life.created, ops);
                ledger.lives.push(Life { deleted, ..life });
            }
            // A creation without an answer may have made a log that nobody has seen.
            let unseen = ops.iter().find(|op| is_creation(op) && self.incarnation(op).is_none());
            if let Some(op) = unseen {
                let created = Span { acknowledged_ms: None, ..self.span(op) };
                ledger.lives.push(Life { name: name.to_owned(), created, ..Life::default() });
            }
        } else {
            ledger.lives.push(self.life(name, ops));
        }
        let indexes: BTreeMap<_, _> = incarnations.into_keys().zip(first..).collect();
        for op in ops {
            let Call::Append(append) = &op.call else { continue };
            let own = self.incarnation(op).and_then(|incarnation| indexes.get(&incarnation));
            let lives = own.map_or(first..ledger.lives.len(), |index| *index..index + 1);
            let receipt = self.receipts.get(&op.id).copied();
            let entry = Append { span: self.span(op), lives, receipt };
            ledger.appends.extend(append.records.iter().map(|id| (*id, entry.clone())));
        }
    }

    /// A life with these calls, without its deletion.
    fn life(&self, name: &str, ops: &[&Op]) -> Life {
        let creation =
            ops.iter().find(|op| matches!(op.answer, Answer::Created { created: true, .. }));
        let created = Span {
            invoked_ms: creation.map_or(0, |op| self.span(op).invoked_ms),
            acknowledged_ms: ops.iter().filter_map(|op| self.span(op).acknowledged_ms).min(),
        };
        let mut life = Life { name: name.to_owned(), created, ..Life::default() };
        let mut largest_batch = 0;
        for op in ops {
            let span = self.span(op);
            match &op.call {
                Call::Trim { before, .. } => life.trims.push((before.0, span)),
                Call::Append(append) => {
                    largest_batch = largest_batch.max(append.records.len() as u64);
                    if let Answer::Appended { first_offset, .. } = op.answer
                        && span.acknowledged_ms.is_some()
                    {
                        life.records.extend((first_offset.0..).zip(append.records.clone()));
                    }
                }
                _ => {}
            }
        }
        // Retention trims whole batches.
        let limits = self.history.limits.iter().filter(|limits| limits.log == name);
        life.kept = limits.map(|limits| limits.records.saturating_sub(largest_batch)).min();
        life
    }

    /// From the first call that may have deleted an incarnation, to the first answer that proves it.
    fn deletion(&self, incarnation: Incarnation, created: Span, ops: &[&Op]) -> Option<Span> {
        let mut possible = Vec::new();
        let mut proofs = Vec::new();
        for op in ops.iter().filter(|op| is_deletion(op)) {
            let span = self.span(op);
            let named = self.incarnation(op);
            let is_for_another = named.is_some_and(|named| named != incarnation);
            if is_for_another || span.is_acknowledged_before(created.invoked_ms) {
                continue;
            }
            possible.push(span.invoked_ms);
            if named.is_some() || created.is_acknowledged_before(span.invoked_ms) {
                proofs.extend(span.acknowledged_ms);
            }
        }
        let invoked_ms = possible.into_iter().min()?;
        Some(Span { invoked_ms, acknowledged_ms: proofs.into_iter().min() })
    }
}

fn pipes(history: &History) -> BTreeSet<Pipe> {
    let mut shared = BTreeSet::new();
    let mut pipes = BTreeSet::new();
    for op in history.ops.iter().filter(|op| !is_foreign(op.call.log())) {
        match (&op.call, op.call.ack()) {
            (Call::Claim(ask), _) if ask.shared => {
                shared.insert((&ask.log, &ask.cursor));
            }
            (Call::Append(append), Some(ack)) => {
                pipes.insert(Pipe {
                    input: ack.log.clone(),
                    cursor: ack.cursor.clone(),
                    output: append.log.clone(),
                    is_shared: shared.contains(&(&ack.log, &ack.cursor)),
                });
            }
            _ => {}
        }
    }
    pipes
}

#[cfg(test)]
mod tests {
    use quorate_jepsen_core::{
        ids::{Offset, Process, RecordId},
        op,
    };

    use super::*;

    /// Call n is made at 10 n ms, and answered 5 ms later by the given incarnation.
    fn history(calls: Vec<(Call, Answer, Option<u64>)>) -> History {
        let clock = WallClock::default();
        let mut history = History::default();
        for (number, (call, answer, incarnation)) in (0..).zip(calls) {
            let id = OpId(number);
            let invoked = clock.moment(10 * number);
            let returned = Some(clock.moment(10 * number + 5));
            history.ops.push(Op { id, process: Process(1), invoked, returned, call, answer });
            let answered = incarnation.map(Incarnation);
            history.identities.push(Identity { op: id, asked: None, answered });
        }
        history
    }

    fn append(id: u64) -> Call {
        let records = vec![RecordId(id)];
        Call::Append(op::Append { log: "l".into(), records, ..op::Append::default() })
    }

    fn appended(offset: u64) -> Answer {
        let first_offset = Offset(offset);
        let next_offset = first_offset.plus(1);
        Answer::Appended { first_offset, next_offset, deduplicated: false, stamp: None }
    }

    #[test]
    fn calls_count_for_the_incarnations_that_they_can_have_reached() {
        let create = Call::Create { log: "l".into() };
        let created = Answer::Created { created: true, next_offset: Offset(0), stamp: None };
        let refused = Answer::Refused { kind: "x".into(), next_offset: None, stamp: None };
        let history = history(vec![
            (create.clone(), created.clone(), Some(1)),
            (append(7), appended(0), Some(1)),
            (Call::Delete { log: "l".into() }, Answer::Deleted { stamp: None }, None),
            (append(8), refused, None),
            (append(9), Answer::Unknown { kind: "x".into() }, None),
            (create, created, Some(2)),
        ]);
        let ledger = Ledger::derive(&history, WallClock::default());
        let [first, second] = &ledger.lives[..] else { panic!("{ledger:?}") };
        assert_eq!(ledger.acknowledged(first, 0).collect::<Vec<_>>(), [(0, 15)]);
        assert_eq!(first.deleted, Some(Span { invoked_ms: 20, acknowledged_ms: Some(25) }));
        assert_eq!(second.created, Span { invoked_ms: 50, acknowledged_ms: Some(55) });
        assert_eq!(second.deleted, None);
        let lives = |id| ledger.appends.get(&RecordId(id)).map(|append| append.lives.clone());
        assert_eq!([7, 8, 9].map(lives), [Some(0..1), None, Some(0..2)]);
    }
}
