//! Clients that keep a cluster busy and record every answer.
//!
//! There are four kinds: *producers* send a batch again under the same sequence, to any node, until it is
//! answered; *plain* writers append, some with an expected offset; *fenced* writers take a log from each
//! other; *readers* ask any node at any level, with positions that any client received. A fifth kind
//! creates and deletes logs while others write and read them ([`recreated`]). In some runs, an operator
//! gives writers principals, and changes what those may do ([`principals`]). In others, workers move records
//! from one log to another ([`pipes`]).

mod across_splits;
pub mod pipes;
pub mod principals;
mod readers;
pub mod recreated;
mod tails;
mod writers;

use std::{cell::Cell, time::Duration};

use quorate_jepsen_core::{
    history::Event,
    ids::{Incarnation, Offset, Process},
    op::{Answer, Append, Identity},
    payload,
    seed::Seed,
};
use quorate_proto::{route::Layout, v1 as wire};
use quorate_raft_node::runtime;

use crate::{
    cluster::{self, Shape},
    host,
    record::{self, Token},
    rpc::{self, Failure},
    sites,
    world::{self, CLIENTS, HostId},
};

/// How many clients of each kind.
#[derive(Clone, Copy, Debug)]
pub struct Mix {
    /// Per group.
    pub producers: u64,
    /// Per group: producers that repeat their batches much later.
    pub repeating: u64,
    /// Per group.
    pub plain: u64,
    /// Per group.
    pub fenced: u64,
    /// Per group, for the logs that are deleted.
    pub recreating: u64,
    /// In all.
    pub readers: u64,
    /// Whether there are writers whose rules change.
    pub principals: bool,
    /// Workers of each cursor.
    pub workers: u64,
    /// Longest pause between two operations of a client, in milliseconds.
    pub pause_ms: u64,
}

/// How long a client waits for one attempt.
const ATTEMPT: Duration = Duration::from_millis(600);

thread_local! {
    static STOPPED: Cell<bool> = const { Cell::new(false) };
    static AT_WORK: Cell<u64> = const { Cell::new(0) };
}

/// Lets every client finish its operation, and end.
pub fn stop() {
    STOPPED.set(true);
}

/// Clients that have not ended yet.
#[must_use]
pub fn at_work() -> u64 {
    AT_WORK.get()
}

/// The prefix of the logs whose records nobody trims.
pub const KEPT: &str = "shared";

/// The logs of a group: one for producers and plain writers, one for fenced writers, and one that is
/// deleted now and then.
#[must_use]
pub fn logs_of(group: u32) -> [String; 3] {
    [tagged(KEPT, group), tagged("fenced", group), recreated::log_of(group)]
}

/// A name that belongs to `group` after all splits.
fn tagged(what: &str, group: u32) -> String {
    GROUPS.with(|groups| {
        let fits = |tag: &u32| groups.get().group_of(&format!("{what}-{{{tag}}}")) == group;
        let tag = (0..).find(fits).expect("every group has names");
        format!("{what}-{{{tag}}}")
    })
}

thread_local! {
    static GROUPS: Cell<Layout> = Cell::new(Layout::new(1, 0));
}

/// All logs.
#[must_use]
pub fn logs(shape: &Shape) -> Vec<String> {
    GROUPS.set(Layout::new(shape.groups, shape.splits));
    let all = (0..shape.groups).flat_map(logs_of);
    all.filter(|log| shape.recreated || !recreated::is(log)).collect()
}

/// A client; it does one thing at a time.
pub struct Client {
    seed: Seed,
    /// The node to call next: the last one that answered, or that was named as the leader.
    at: HostId,
    /// The incarnation that answered its last append.
    answered_by: Option<u64>,
    process: Process,
    /// On whose behalf it appends.
    principal: &'static str,
    pause_ms: u64,
}

/// Starts the clients.
pub fn start(shape: &Shape, mix: &Mix, seed: &Seed) {
    let logs = logs(shape);
    let client = |kind: &str, number: u64| Client {
        seed: seed.fork(&format!("{kind}-{number}")),
        at: 1 + number % shape.nodes,
        answered_by: None,
        process: record::process(),
        principal: principals::EVERYBODY,
        pause_ms: mix.pause_ms,
    };
    for group in 0..shape.groups {
        let [shared, fenced, reborn] = logs_of(group);
        let number = |n: u64| u64::from(group) * 100 + n;
        if shape.added_groups() > 0 && shape.sites == 1 {
            run(client("session", number(0)).read_across_splits(shared.clone()));
        }
        for n in 0..mix.producers {
            run(client("producer", number(n)).produce(shared.clone()));
        }
        for n in 0..mix.repeating {
            run(client("repeating", number(n)).repeat_later(shared.clone()));
        }
        for n in 0..mix.plain {
            run(client("plain", number(n)).write_plainly(shared.clone()));
        }
        for n in 0..mix.fenced {
            run(client("fenced", number(n)).write_fenced(fenced.clone()));
        }
        for n in 0..mix.workers {
            run(client("worker", number(n)).pipe(group, shared.clone()));
        }
        for n in 0..mix.recreating {
            run(client("lives", number(n)).create_and_delete(reborn.clone()));
            run(client("each", number(n)).produce_to_each(reborn.clone()));
            run(client("any", number(n)).write_to_any(reborn.clone()));
        }
    }
    for n in 0..mix.readers {
        run(client("reader", n).read(logs.clone()));
    }
    if mix.principals {
        for (n, principal) in (0..).zip(principals::WRITERS) {
            for group in 0..shape.groups {
                let [shared, ..] = logs_of(group);
                let number = u64::from(group) * 100 + n;
                run(client("principal", number).write_for(shared, principal));
            }
        }
        run(client("operator", 0).change_principals());
    }
}

fn run(client: impl Future<Output = ()> + Send + 'static) {
    AT_WORK.set(AT_WORK.get() + 1);
    host::spawn(CLIENTS, async move {
        client.await;
        AT_WORK.set(AT_WORK.get() - 1);
    });
}

/// Whether the clients should stop.
#[must_use]
pub fn stopped() -> bool {
    STOPPED.get()
}

/// A few records are large and compressible enough for a leader to pack their batch.
fn value(id: quorate_jepsen_core::ids::RecordId) -> Vec<u8> {
    match Seed::new(id.0).one_in(40) {
        true => payload::encode_compressible(id, 4 << 10),
        false => payload::encode(id, 40),
    }
}

/// The part of an append on the wire.
pub(crate) fn part(
    append: &Append,
    producer: Option<([u8; 16], u64)>,
    incarnation: Option<Incarnation>,
) -> wire::AppendPart {
    let record = |id: &quorate_jepsen_core::ids::RecordId| wire::Record {
        value: value(*id).into(),
        ..wire::Record::default()
    };
    wire::AppendPart {
        log: append.log.clone(),
        records: append.records.iter().map(record).collect(),
        conditions: Some(wire::AppendConditions {
            expected_offset: append.expected_offset.map(|offset| offset.0),
            writer_epoch: append.writer_epoch.map(|epoch| epoch.0),
            producer: producer.map(|(id, sequence)| wire::Producer {
                id: bytes::Bytes::copy_from_slice(&id),
                sequence,
                counts_records: None,
            }),
            incarnation: incarnation.map(|incarnation| incarnation.0),
            ..Default::default()
        }),
        ..wire::AppendPart::default()
    }
}

impl Client {
    /// A client that is not part of the load, and calls this node.
    #[must_use]
    pub fn alone(at: HostId) -> Self {
        let process = record::process();
        let (seed, principal) = (Seed::new(u64::from(process.0)), principals::EVERYBODY);
        Self { seed, at, answered_by: None, process, principal, pause_ms: 0 }
    }

    async fn pause(&mut self) {
        let ms = self.seed.below(self.pause_ms + 1);
        runtime::sleep(Duration::from_millis(ms)).await;
    }

    /// Chooses the next node after a failure: the leader that was named, or any node.
    fn move_on(&mut self, failure: &Failure) {
        let hint = failure.detail.as_ref().and_then(|d| d.leader.as_ref()).map(|l| l.node_id);
        if cluster::several_sites() && (failure.kind == "READ_ONLY" || self.seed.one_in(6)) {
            return self.change_site();
        }
        let all = cluster::at_site(world::site_of(self.at));
        self.at = match hint {
            Some(node) if all.contains(&node) && !self.seed.one_in(5) => node,
            _ => *self.seed.pick(&all),
        };
    }

    /// Goes to any node of the first two sites, or sometimes of the last one, which never writes.
    fn change_site(&mut self) {
        let site = *self.seed.pick(&[0, 0, 0, 1, 1, 1, 2]);
        self.at = *self.seed.pick(&cluster::at_site(site));
    }

    fn new_append(&mut self, log: &str) -> Append {
        let count = 1 + self.seed.below(4);
        Append { log: log.to_owned(), records: record::fresh_records(count), ..Append::default() }
    }

    async fn append_once(
        &mut self,
        append: &Append,
        producer: Option<([u8; 16], u64)>,
    ) -> Result<Answer, Failure> {
        self.append_to(append, producer, None).await.map(|(answer, _)| answer)
    }

    /// The answer, and the incarnation that gave it.
    async fn append_to(
        &mut self,
        append: &Append,
        producer: Option<([u8; 16], u64)>,
        incarnation: Option<Incarnation>,
    ) -> Result<(Answer, Option<u64>), Failure> {
        let part = part(append, producer, incarnation);
        let asked = world::moment();
        let answer = rpc::append(self.at, self.principal, part, ATTEMPT).await;
        match answer {
            Ok(answer) => {
                let part = answer.part.unwrap_or_default();
                if cluster::several_sites() {
                    self.answered_by = Some(part.incarnation);
                    sites::verdict::acknowledged(self.at, asked, append, &part);
                    // Otherwise nobody would notice a second writing site.
                    if self.seed.one_in(15) {
                        self.change_site();
                    }
                }
                if !part.deduplicated {
                    record::give(Token {
                        log: append.log.clone(),
                        bytes: answer.position,
                        incarnation: part.incarnation,
                        next_offset: Offset(part.next_offset),
                    });
                }
                let answer = Answer::Appended {
                    first_offset: Offset(part.first_offset),
                    next_offset: Offset(part.next_offset),
                    deduplicated: part.deduplicated,
                    stamp: answer.stamp.map(rpc::stamp),
                };
                Ok((answer, Some(part.incarnation)))
            }
            Err(failure) => {
                self.move_on(&failure);
                Err(failure)
            }
        }
    }

    /// Records the answer of an operation.
    fn note(&mut self, op: quorate_jepsen_core::ids::OpId, result: &Result<Answer, Failure>) {
        let answer = match result {
            Ok(answer) => answer.clone(),
            Err(failure) => failure.answer(),
        };
        // A process of the history ends with an operation whose outcome is unknown.
        if matches!(answer, Answer::Unknown { .. }) {
            self.process = record::process();
        }
        if let (Answer::Appended { .. }, Some(incarnation)) = (&answer, self.answered_by) {
            let answered = Some(Incarnation(incarnation));
            record::event(Event::Identity(Identity { op, asked: None, answered }));
        }
        record::answer(op, answer);
    }
}
