//! Records the history of a run.

use std::{cell::RefCell, collections::BTreeMap};

use quorate_jepsen_core::{
    history::Event,
    ids::{Moment, Offset, OpId, Process, RecordId},
    op::{Answer, Call},
};

use crate::world;

/// A position that a client received.
#[derive(Clone, Debug)]
pub struct Token {
    /// The log that it belongs to.
    pub log: String,
    /// The token.
    pub bytes: bytes::Bytes,
    /// The log's incarnation, with which the end is a bookmark.
    pub incarnation: u64,
    /// The log's end there.
    pub next_offset: Offset,
}

/// What was recorded.
#[derive(Debug, Default)]
pub struct Record {
    pub events: Vec<Event>,
    /// Reads that were refused because of their bound.
    pub refused_bounds: u64,
    /// The principals on whose behalf appends were made, if they were not everybody's.
    pub on_behalf: BTreeMap<OpId, &'static str>,
    tokens: Vec<Token>,
    ops: u64,
    processes: u32,
    records: u64,
}

thread_local! {
    static RECORD: RefCell<Record> = RefCell::default();
}

fn with<T>(f: impl FnOnce(&mut Record) -> T) -> T {
    RECORD.with_borrow_mut(f)
}

/// Takes everything recorded so far.
#[must_use]
pub fn take() -> Record {
    RECORD.take()
}

/// A new process of the history.
#[must_use]
pub fn process() -> Process {
    with(|r| {
        r.processes += 1;
        Process(r.processes)
    })
}

/// New records, never appended before.
#[must_use]
pub fn fresh_records(count: u64) -> Vec<RecordId> {
    with(|r| {
        r.records += count;
        (r.records - count + 1..=r.records).map(RecordId).collect()
    })
}

/// Records that a call is made now.
#[must_use]
pub fn invoke(process: Process, call: Call) -> OpId {
    invoke_at(process, call, world::moment())
}

/// Records that a call was made at `at`.
#[must_use]
pub fn invoke_at(process: Process, call: Call, at: Moment) -> OpId {
    let op = with(|r| {
        r.ops += 1;
        let op = OpId(r.ops);
        r.events.push(Event::Invoke { op, process, at, call: call.clone() });
        op
    });
    world::trace(format_args!("p{process} op {op} {call:?}"));
    op
}

/// Records that its answer came now.
pub fn answer(op: OpId, answer: Answer) {
    let at = world::moment();
    world::trace(format_args!("op {op} {answer:?}"));
    with(|r| r.events.push(Event::Return { op, at, answer }));
}

/// Records something that was done to the cluster.
pub fn fault(what: String) {
    let at = world::moment();
    world::trace(format_args!("fault: {what}"));
    with(|r| r.events.push(Event::Fault { at, what }));
}

/// Records any other event.
pub fn event(event: Event) {
    with(|r| r.events.push(event));
}

/// Notes the principal that asked for an operation.
pub fn on_behalf(op: OpId, principal: &'static str) {
    with(|r| r.on_behalf.insert(op, principal));
}

/// Counts a read that was refused because of its bound.
pub fn refused_bound() {
    with(|r| r.refused_bounds += 1);
}

/// Keeps a position that a client received, for the reads of any client.
pub fn give(token: Token) {
    /// Every node has reached older ones long ago.
    const KEEP: usize = 8;
    with(|r| {
        if r.tokens.len() == KEEP {
            r.tokens.remove(0);
        }
        r.tokens.push(token);
    });
}

/// The last position that any client received for a log, if that was recently.
#[must_use]
pub fn latest_token(log: &str) -> Option<Token> {
    with(|r| r.tokens.iter().rfind(|token| token.log == log).cloned())
}

/// One of the last positions that any client received.
#[must_use]
pub fn token(number: u64) -> Option<Token> {
    with(|r| r.tokens.get(number as usize % r.tokens.len().max(1)).cloned())
}
