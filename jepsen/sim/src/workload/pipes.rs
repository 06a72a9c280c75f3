//! Workers that share an ordered cursor: one at a time reads a log, appends what it has read to another one,
//! and acknowledges it in the same step. Occasionally one stalls for longer than its lease, and then goes
//! on as if nothing had happened.

use std::{cell::RefCell, time::Duration};

use quorate_proto::v1::{self as wire, Effect};
use quorate_raft_node::runtime;

use super::{ATTEMPT, Client, stopped};
use crate::{
    cluster,
    rpc::{self, Failure},
    world,
};

/// The lease: how long a worker may be silent.
pub const LEASE_MS: u64 = 800;

/// The name of the cursor.
const CURSOR: &str = "pipe";

/// The maximum number of records in a step.
const MOST: u64 = 4;

/// A claim that a worker got.
#[derive(Clone, Copy, Debug)]
pub struct Granted {
    pub group: u32,
    pub claim: u64,
    /// When it was asked for, and when the answer came, in ticks.
    pub at: (u64, u64),
}

/// Results that were appended for a claim.
#[derive(Clone, Copy, Debug)]
pub struct Moved {
    pub group: u32,
    pub claim: u64,
    /// When this was asked for.
    pub asked: u64,
}

thread_local! {
    static GRANTED: RefCell<Vec<Granted>> = const { RefCell::new(Vec::new()) };
    static MOVED: RefCell<Vec<Moved>> = const { RefCell::new(Vec::new()) };
}

/// The claims of this run.
#[must_use]
pub fn granted() -> Vec<Granted> {
    GRANTED.with_borrow(Clone::clone)
}

/// The steps of this run that took effect.
#[must_use]
pub fn moved() -> Vec<Moved> {
    MOVED.with_borrow(Clone::clone)
}

/// The log that the workers of a group append to.
#[must_use]
pub fn output(group: u32) -> String {
    super::tagged("piped", group)
}

impl Client {
    /// Works until the clients are stopped.
    pub(super) async fn pipe(mut self, group: u32, input: String) {
        while !stopped() {
            let asked = world::tick();
            match self.claim(group, &input).await {
                Ok(answer) => {
                    if let (Some(claim), Some(first)) = (answer.claim, answer.handed.first()) {
                        let at = (asked, world::tick());
                        GRANTED.with_borrow_mut(|all| all.push(Granted { group, claim, at }));
                        self.work(group, &input, claim, first.from_offset, answer.position).await;
                    }
                }
                Err(failure) => self.move_on(&failure),
            }
            self.pause().await;
        }
    }

    async fn claim(&mut self, group: u32, input: &str) -> Result<wire::ClaimResponse, Failure> {
        rpc::create(self.at, output(group), ATTEMPT).await?;
        let attempt = [self.seed.next_u64().to_le_bytes(), self.seed.next_u64().to_le_bytes()];
        let request = wire::ClaimRequest {
            log: input.to_owned(),
            cursor: CURSOR.to_owned(),
            attempt: attempt.concat().into(),
            worker: format!("{:?}", self.process),
            lease_ms: LEASE_MS,
            create: Some(wire::NewCursor::default()),
            ..wire::ClaimRequest::default()
        };
        rpc::claim(self.at, request, ATTEMPT).await
    }

    /// Moves records until the claim is lost, or this worker has had enough.
    async fn work(
        &mut self,
        group: u32,
        input: &str,
        claim: u64,
        mut next: u64,
        position: bytes::Bytes,
    ) {
        let level = wire::Level::Eventual.into();
        let at_least = vec![position];
        let consistency = wire::Consistency { level, at_least, ..Default::default() };
        // A worker must be busy when the writing site changes.
        let rarely = if cluster::several_sites() { 10 } else { 1 };
        while !stopped() && !self.seed.one_in(8 * rarely) {
            let from = wire::ReadFrom { from: Some(wire::read_from::From::Offset(next)) };
            let read = wire::ReadRequest {
                log: input.to_owned(),
                from: Some(from),
                max_records: 1 + self.seed.below(MOST),
                consistency: Some(consistency.clone()),
                ..wire::ReadRequest::default()
            };
            let node = *self.seed.pick(&cluster::at_site(world::site_of(self.at)));
            let records = match rpc::read(node, read, ATTEMPT).await {
                Ok(shown) => shown.batches.iter().map(|batch| batch.records.len() as u64).sum(),
                Err(_) => 0,
            };
            if self.seed.one_in(12 * rarely) {
                let ms = LEASE_MS / 2 + self.seed.below(2 * LEASE_MS);
                runtime::sleep(Duration::from_millis(ms)).await;
            }
            if records > 0 {
                if !self.step(group, input, claim, next..next + records).await {
                    return;
                }
                next += records;
            }
            self.pause().await;
        }
    }

    /// Appends the numbers of the records and acknowledges them, again and again until it is known what
    /// happened. False: the claim is lost.
    async fn step(
        &mut self,
        group: u32,
        input: &str,
        claim: u64,
        records: std::ops::Range<u64>,
    ) -> bool {
        let id = [self.seed.next_u64().to_le_bytes(), self.seed.next_u64().to_le_bytes()].concat();
        let producer = Some(wire::Producer { id: id.into(), sequence: 0, counts_records: None });
        let record = |offset: u64| wire::Record {
            value: offset.to_string().into_bytes().into(),
            ..wire::Record::default()
        };
        let part = wire::AppendPart {
            log: output(group),
            records: records.clone().map(record).collect(),
            conditions: Some(wire::AppendConditions { producer, ..Default::default() }),
            ..wire::AppendPart::default()
        };
        let (from_offset, to_offset) = (records.start, records.end);
        let acknowledgement = wire::Acknowledgement {
            log: input.to_owned(),
            cursor: CURSOR.to_owned(),
            claim,
            done: vec![wire::OffsetSpan { from_offset, to_offset }],
            ..wire::Acknowledgement::default()
        };
        let request = wire::AppendMultiRequest {
            parts: vec![part],
            acknowledgements: vec![acknowledgement],
            ..wire::AppendMultiRequest::default()
        };
        let asked = world::tick();
        while !stopped() {
            match rpc::append_multi(self.at, request.clone(), ATTEMPT).await {
                Ok(_) => {
                    MOVED.with_borrow_mut(|all| all.push(Moved { group, claim, asked }));
                    return true;
                }
                Err(failure) => {
                    self.move_on(&failure);
                    let again =
                        ["NOT_LEADER", "UNAVAILABLE", "CONNECT", "SHUTTING_DOWN", "DEADLINE"];
                    if failure.effect == Effect::None && !again.contains(&failure.kind.as_str()) {
                        return false;
                    }
                    self.pause().await;
                }
            }
        }
        false
    }
}
