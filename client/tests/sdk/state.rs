//! A log for tests: offsets, deduplication, fencing and refusals. The conditions are checked in the
//! same order as in a real one.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use prost::Message;
use quorate_proto::{
    refusals::Refusal,
    v1::{self as wire, ErrorDetail, ErrorKind},
};

/// Appends remembered of each producer.
const WINDOW: usize = 64;

pub struct Stored {
    pub first: u64,
    pub count: u32,
    pub bytes: Bytes,
    pub crc: u32,
}

#[derive(Default)]
pub struct ProducerState {
    next: u64,
    remembered: VecDeque<(u64, u64, u32, u32)>,
}

#[derive(Default)]
pub struct Log {
    pub incarnation: u64,
    pub start: u64,
    pub next: u64,
    pub epoch: Option<u64>,
    pub table: bool,
    pub batches: Vec<Stored>,
    pub producers: HashMap<Bytes, ProducerState>,
}

impl Log {
    /// The latest record of `key`, unless it is a deletion.
    pub fn row(&self, key: &Bytes) -> Option<wire::Row> {
        let records = self.batches.iter().flat_map(|b| {
            (b.first..).zip(wire::RecordBatch::decode(b.bytes.clone()).unwrap().records)
        });
        let (offset, record) = records.filter(|(_, r)| r.key.as_ref() == Some(key)).last()?;
        (!record.deleted).then(|| wire::Row { record: Some(record), offset, ..Default::default() })
    }

    /// All values, in order.
    pub fn values(&self) -> Vec<String> {
        let records = self.batches.iter().flat_map(|b| {
            wire::RecordBatch::decode(b.bytes.clone()).expect("validated on arrival").records
        });
        records.map(|r| String::from_utf8(r.value.to_vec()).unwrap()).collect()
    }
}

#[derive(Default)]
pub struct State {
    pub logs: HashMap<String, Log>,
    pub term: u64,
    pub index: u64,
    pub incarnations: u64,
    /// Appends that reached the state machine, repetitions and refusals included.
    pub decided: u64,
    pub duplicates: u64,
}

pub fn detail(kind: ErrorKind) -> ErrorDetail {
    Refusal::of(kind).detail(format!("scripted: {kind:?}"))
}

impl State {
    pub fn stamp(&self, log: Option<&Log>) -> wire::Stamp {
        wire::Stamp {
            group: 0,
            term: self.term,
            log_index: self.index,
            next_offset: log.map_or(0, |l| l.next),
            writer_epoch: log.and_then(|l| l.epoch).unwrap_or(0),
        }
    }

    pub fn position(&self) -> Bytes {
        Bytes::copy_from_slice(&self.index.to_be_bytes())
    }

    pub fn create(&mut self, name: &str) -> &mut Log {
        self.incarnations += 1;
        let log = Log { incarnation: self.incarnations, ..Log::default() };
        self.logs.insert(name.to_owned(), log);
        self.logs.get_mut(name).unwrap()
    }

    pub fn append(
        &mut self,
        request: &wire::AppendRequest,
    ) -> Result<wire::AppendResponse, ErrorDetail> {
        self.index += 1;
        self.decided += 1;
        let (stamp, position) = (self.stamp(None), self.position());
        let refuse = |kind| ErrorDetail { stamp: Some(stamp), ..detail(kind) };
        let part = request.part.as_ref().expect("a part");
        assert_eq!(Some(crc32c::crc32c(&part.batch)), part.batch_crc32c, "checksum of a request");
        let batch = wire::RecordBatch::decode(part.batch.clone()).expect("a record batch");
        let count = batch.records.len() as u32;
        assert!(count > 0);
        let conditions = part.conditions.clone().unwrap_or_default();
        let Some(log) = self.logs.get_mut(&part.log) else {
            return Err(refuse(ErrorKind::LogNotFound));
        };
        let next_offset = Some(log.next);
        let refuse = |kind| ErrorDetail { next_offset, ..refuse(kind) };
        if conditions.incarnation.is_some_and(|asked| asked != log.incarnation) {
            return Err(refuse(ErrorKind::LogRecreated));
        }
        let done = |first: u64, count: u32, deduplicated| wire::AppendResponse {
            part: Some(wire::AppendedPart {
                first_offset: first,
                next_offset: first + u64::from(count),
                timestamp_ms: first,
                deduplicated,
                incarnation: log.incarnation,
            }),
            position: position.clone(),
            stamp: Some(stamp),
            durable_on: Vec::new(),
            accepts_packed: false,
        };
        let crc = part.batch_crc32c.unwrap();
        let known = conditions.producer.as_ref().and_then(|p| log.producers.get(&p.id));
        if let (Some(wire::Producer { sequence, .. }), Some(known)) = (&conditions.producer, known)
            && *sequence < known.next
        {
            let found = known.remembered.iter().find(|r| r.0 == *sequence);
            return match found {
                Some((_, first, count, old)) if *old == crc => {
                    self.duplicates += 1;
                    Ok(done(*first, *count, true))
                }
                Some(_) => Err(refuse(ErrorKind::SequenceReused)),
                None => Err(ErrorDetail {
                    next_sequence: Some(known.next),
                    ..refuse(ErrorKind::SequenceStale)
                }),
            };
        }
        match (conditions.writer_epoch, log.epoch) {
            (asked, Some(epoch)) if asked.is_none_or(|asked| asked < epoch) => {
                let writer_epoch = Some(epoch);
                return Err(ErrorDetail { writer_epoch, ..refuse(ErrorKind::Fenced) });
            }
            (Some(asked), current) if Some(asked) != current => {
                let writer_epoch = current;
                return Err(ErrorDetail { writer_epoch, ..refuse(ErrorKind::EpochNotGranted) });
            }
            _ => {}
        }
        if conditions.expected_offset.is_some_and(|expected| expected != log.next) {
            return Err(refuse(ErrorKind::OffsetMismatch));
        }
        let keyless = batch.records.iter().any(|record| record.key.is_none());
        if log.table && keyless {
            return Err(refuse(ErrorKind::Invalid));
        }
        for wire::KeyCondition { key, offset } in &conditions.keys {
            let key_offset = log.row(key).map(|row| row.offset);
            if key_offset != *offset {
                let key = Some(key.clone());
                return Err(ErrorDetail { key, key_offset, ..refuse(ErrorKind::KeyMismatch) });
            }
        }
        let first = log.next;
        if let Some(wire::Producer { id, sequence, .. }) = &conditions.producer {
            match known {
                None if *sequence > 0 => return Err(refuse(ErrorKind::ProducerUnknown)),
                Some(known) if *sequence > known.next => {
                    return Err(ErrorDetail {
                        next_sequence: Some(known.next),
                        ..refuse(ErrorKind::SequenceGap)
                    });
                }
                _ => {}
            }
            let known = log.producers.entry(id.clone()).or_default();
            known.next += 1;
            known.remembered.push_back((*sequence, first, count, crc));
            if known.remembered.len() > WINDOW {
                known.remembered.pop_front();
            }
        }
        log.next += u64::from(count);
        log.batches.push(Stored { first, count, bytes: part.batch.clone(), crc });
        let mut answer = done(first, count, false);
        answer.stamp = Some(self.stamp(self.logs.get(&part.log)));
        Ok(answer)
    }
}
