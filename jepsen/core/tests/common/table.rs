//! A good history of a table, made by a correct model that keeps a map: puts, deletions, conditions, lost
//! answers, gets, scans, a follower, and trims of what was read.

use std::collections::BTreeMap;

use quorate_jepsen_core::table::{Change, Keyed, Mismatch, Query, Row, Version};

use super::*;

const KEYS: [&str; 5] = ["a/0", "a/1", "a/2", "b/0", "b/1"];
const FOLLOWER: Process = Process(100);

#[derive(Default)]
struct Table {
    log: Model,
    rows: BTreeMap<String, Row>,
    /// The number of batches that were read, and of those that were trimmed.
    read: usize,
    trimmed: usize,
}

impl Table {
    fn version(&self, key: &str) -> Version {
        Version { key: key.to_owned(), offset: self.rows.get(key).map(|row| row.offset) }
    }

    fn end_of(&self, batches: usize) -> Offset {
        self.log.batches[..batches].last().map_or(Offset(0), Batch::next_offset)
    }

    /// With a refusal, also the row that it names.
    fn write(&mut self, seed: &mut Seed) -> (Call, Answer, Option<Version>) {
        let records = self.log.records(1 + seed.below(3));
        let change = |_| Change { key: (*seed.pick(&KEYS)).to_owned(), deleted: seed.one_in(4) };
        let changes: Vec<_> = records.iter().map(change).collect();
        let actual = self.version(KEYS[seed.below(5) as usize]);
        let (conditions, mismatch) = match seed.below(3) {
            0 => (Vec::new(), None),
            1 => (vec![actual], None),
            _ => {
                let offset = actual.offset.is_none().then_some(Offset(0));
                (vec![Version { offset, ..actual.clone() }], Some(actual))
            }
        };
        let keyed = Some(Keyed { changes: changes.clone(), conditions });
        let append = Append { log: LOG.into(), records, keyed, ..Append::default() };
        if mismatch.is_some() {
            return (Call::Append(append), self.log.refused("KEY_MISMATCH"), mismatch);
        }
        for (at, (record, Change { key, deleted })) in
            append.records.iter().zip(changes).enumerate()
        {
            let row =
                Row { key: key.clone(), offset: self.log.next.plus(at), record: Some(*record) };
            match deleted {
                true => self.rows.remove(&key),
                false => self.rows.insert(key, row),
            };
        }
        let answer = self.log.store(&append, None);
        (Call::Append(append), answer, None)
    }

    fn query(&self, query: Query) -> (Call, Answer) {
        let rows = match &query {
            Query::Get(keys) => keys.iter().filter_map(|key| self.rows.get(key)).cloned().collect(),
            Query::Scan(prefix) | Query::Follow(prefix) => {
                self.rows.values().filter(|row| row.key.starts_with(prefix)).cloned().collect()
            }
        };
        let linearizable = !matches!(query, Query::Follow(_));
        let (next_offset, stamp) = (self.log.next, Some(self.log.stamp()));
        (
            Call::Rows { log: LOG.into(), query, linearizable },
            Answer::Rows { rows, next_offset, stamp },
        )
    }

    /// Trims what was read, or reads what is new.
    fn trim_or_read(&mut self) -> (Call, Answer) {
        let (log, from, stamp) = (LOG.to_owned(), self.end_of(self.read), Some(self.log.stamp()));
        if self.trimmed < self.read {
            self.trimmed = self.read;
            return (Call::Trim { log, before: from }, Answer::Trimmed { start: from, stamp });
        }
        let batches = self.log.batches[self.read..].to_vec();
        self.read = self.log.batches.len();
        let answer = Answer::Read { batches, next_offset: self.log.next, stamp };
        (Call::Read { log, from, linearizable: false }, answer)
    }
}

/// `ops` operations from a seed. Neighbours overlap, except for the follower's.
pub fn table(seed: u64, ops: u64) -> History {
    let (mut seed, mut table) = (Seed::new(seed), Table::default());
    let mut history = History { name: "table".into(), expected_replicas: 1, ..History::default() };
    for number in 0..ops {
        table.log.index += 1;
        let (id, decided) = (OpId(number), 1000 * (number + 2));
        let (mut process, mut spread, mut lost) = (Process(number as u32 % 8), 1500, false);
        let (call, answer) = match seed.below(20) {
            0..10 => {
                let (call, answer, mismatch) = table.write(&mut seed);
                lost = seed.one_in(8);
                let mismatch = mismatch.filter(|_| !lost);
                history.mismatches.extend(mismatch.map(|found| Mismatch { op: id, found }));
                (call, answer)
            }
            10..13 => {
                let mut keys = KEYS.map(str::to_owned);
                seed.shuffle(&mut keys);
                table.query(Query::Get(keys[..3].to_vec()))
            }
            13..16 => table.query(Query::Scan((*seed.pick(&["", "a/", "b/"])).to_owned())),
            16..19 => {
                (process, spread) = (FOLLOWER, 400);
                table.query(Query::Follow("a/".to_owned()))
            }
            _ => table.trim_or_read(),
        };
        history.ops.push(Op {
            id,
            process,
            invoked: Moment(decided - 1 - seed.below(spread)),
            returned: (!lost).then_some(Moment(decided + 1 + seed.below(spread))),
            call,
            answer: if lost { Answer::Unknown { kind: "no answer".into() } } else { answer },
        });
    }
    history.ops.sort_by_key(|op| (op.invoked, op.id));
    history.replicas.push(ReplicaLog {
        node: Node(1),
        log: LOG.into(),
        incarnation: None,
        start_offset: table.end_of(table.trimmed),
        next_offset: table.log.next,
        batches: table.log.batches[table.trimmed..].to_vec(),
    });
    history
}
