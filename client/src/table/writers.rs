//! The producer ids that make writes to tables safe to repeat.
//!
//! Writes with conditions can't share a [`Producer`](crate::Producer): a refusal would leave a gap
//! in its sequence, and fail the writes after it. A new id for each write would cost a second Raft
//! entry, to end it. So each write leases an id for itself, and returns it for the next write when
//! it knows whether the sequence was used. A table remembers as many ids as there were concurrent
//! writes.

use std::{
    collections::HashMap,
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use quorate_proto::v1 as wire;

use crate::{client::Client, position::ProducerId, runtime::Moment};

/// An id that has been idle for longer is dropped. If the table has forgotten an id and an answer
/// is lost, the effect of the write can't be found out.
const MAX_IDLE: Duration = Duration::from_secs(10 * 60);

/// Limits on what is kept. A table forgets an id that was dropped after a day.
const MAX_TABLES: usize = 4096;
const MAX_IDS_PER_TABLE: usize = 4096;

struct Writer {
    id: ProducerId,
    sequence: u64,
    /// No copy of its first write can still arrive; see `producer::done`.
    may_end: bool,
    appended_at: Moment,
}

/// The idle ids of each table, with the one that was used last at the end.
#[derive(Default)]
pub(crate) struct Writers(Mutex<HashMap<String, Vec<Writer>>>);

/// An id that belongs to one write. If the lease is dropped, the id is never used again.
pub(super) struct Lease<'a> {
    writers: &'a Writers,
    writer: Writer,
}

impl Writers {
    fn idle(&self) -> MutexGuard<'_, HashMap<String, Vec<Writer>>> {
        self.0.lock().expect("nothing panics while holding it")
    }

    /// Gives `part` a producer, unless it has one or has no records.
    /// Without `reuse`, the id is a new one.
    pub(super) fn lease(&self, part: &mut wire::AppendPart, reuse: bool) -> Option<Lease<'_>> {
        let conditions = part.conditions.get_or_insert_default();
        if conditions.producer.is_some() || part.batch.is_empty() {
            return None;
        }
        let now = Moment::now();
        let idle = reuse.then(|| self.idle().get_mut(&part.log)?.pop()).flatten();
        let recent = idle.filter(|writer| writer.appended_at.until(&now) < MAX_IDLE);
        let writer = recent.unwrap_or_else(|| Writer {
            id: ProducerId::random(),
            sequence: 0,
            may_end: true,
            appended_at: now,
        });
        let id = Bytes::copy_from_slice(&writer.id.0);
        conditions.producer =
            Some(wire::Producer { id, sequence: writer.sequence, counts_records: None });
        Some(Lease { writers: self, writer })
    }

    /// Makes the tables forget all idle ids, in the background.
    pub(crate) fn end(&self, client: &Client) {
        let tables = std::mem::take(&mut *self.idle());
        for (table, writers) in tables {
            for writer in writers.into_iter().filter(|writer| writer.may_end) {
                drop(client.end_in_background(&table, writer.id, None));
            }
        }
    }
}

impl Lease<'_> {
    /// Whether the table has to know the id.
    pub(super) fn is_used(&self) -> bool {
        self.writer.sequence > 0
    }

    /// Returns the id after a write that took effect.
    pub(super) fn appended(mut self, table: &str, copies: u32) {
        self.writer.may_end &= self.is_used() || copies == 1;
        self.writer.sequence += 1;
        self.writer.appended_at = Moment::now();
        self.release(table);
    }

    /// Returns the id. No attempt with its sequence may have taken effect, or be able to.
    pub(super) fn release(self, table: &str) {
        if !self.is_used() {
            return;
        }
        let mut tables = self.writers.idle();
        match tables.get_mut(table) {
            Some(idle) if idle.len() < MAX_IDS_PER_TABLE => idle.push(self.writer),
            Some(_) => {}
            None => {
                if tables.len() >= MAX_TABLES {
                    tables.clear();
                }
                tables.insert(table.to_owned(), vec![self.writer]);
            }
        }
    }
}
