//! Clients of all sites. A load is bound to the incarnations of its logs, so a forced promotion needs a new one.
//!
//! Writers try the next node after any error, whatever its site, so copies are constantly asked to accept appends.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use parking_lot::Mutex;
use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Appended, Batch, Bookmark, ClaimOptions, Client,
    Consistency, CursorMode, CursorPlace, Error, ErrorKind, OnUnmet, ProducerId, Read, ReadRecord,
};
use quorate_jepsen_core::{
    history::Event,
    ids::{Node, Offset, Process, RecordId},
    op::{self, Answer, Append, Call, Claim},
    payload,
    seed::Seed,
    work::{Ack, Input, Span},
};
use tokio::{task::JoinSet, time::sleep};

use crate::{installed::site::EVENTUALLY, record::Recorder, wait::until};

pub(super) const PATTERN: &str = "dr/*";
/// Producers write these, and readers read them.
pub(super) const SHARED: [&str; 3] = ["dr/a", "dr/b", "dr/c"];
/// A worker appends one result for each record that it acknowledges.
pub(super) const INPUT: &str = "dr/{pipe}-input";
const RESULTS: &str = "dr/{pipe}-results";
pub(super) const CURSOR: &str = "work";
pub(super) const OUTBOX: &str = "dr/outbox";
pub(super) const LOGS: [&str; 6] = [SHARED[0], SHARED[1], SHARED[2], INPUT, RESULTS, OUTBOX];

const LEVELS: [&str; 3] = ["linearizable", "bounded", "bookmark"];
/// Between two requests of a client.
const PAUSE: Duration = Duration::from_millis(20);
/// On a busy machine, a proof takes seconds to reach the end of a chain.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const LEASE: Duration = Duration::from_millis(500);

/// See the module.
pub(super) struct Load {
    /// For requests that belong to a fault.
    pub caller: Caller,
    pub processes: RangeInclusive<Process>,
    clients: JoinSet<Result<()>>,
}

struct Shared {
    nodes: Vec<Client>,
    recorder: Recorder,
    /// For each log, its incarnation and the end of its last acknowledged append.
    bookmarks: Mutex<BTreeMap<&'static str, Bookmark>>,
    /// The kinds of answers since [`Load::until_seen`] was last called.
    seen: Mutex<BTreeSet<String>>,
}

/// One sequential client.
pub(super) struct Caller {
    pub process: Process,
    shared: Arc<Shared>,
    /// The node that it calls.
    at: usize,
    seed: Seed,
}

impl Load {
    /// `source` is a client of the writing site, and `at` one of that site's nodes.
    pub(super) async fn start(
        source: &Client,
        nodes: &[Client],
        at: usize,
        recorder: &Recorder,
        seed: &Seed,
    ) -> Result<Self> {
        let mut bookmarks = BTreeMap::new();
        for log in LOGS {
            let (_, header) = source.describe_log(log, &Consistency::linearizable()).await?;
            bookmarks.insert(log, Bookmark::from(&header));
        }
        let (nodes, bookmarks, seen) = (nodes.to_vec(), Mutex::new(bookmarks), Mutex::default());
        let shared = Arc::new(Shared { nodes, recorder: recorder.clone(), bookmarks, seen });
        let caller = |at| {
            let process = recorder.process();
            Caller { process, shared: shared.clone(), at, seed: seed.fork(&process.to_string()) }
        };
        let (first, mut clients) = (caller(at), JoinSet::new());
        for log in SHARED.into_iter().chain([INPUT]) {
            clients.spawn(caller(at).produce(log));
        }
        let mut worker = caller(at);
        clients.spawn(async move { worker.work(u64::MAX).await });
        for node in 0..shared.nodes.len() {
            clients.spawn(caller(node).read());
        }
        Ok(Self { processes: first.process..=recorder.process(), caller: first, clients })
    }

    /// Waits for new answers of all these kinds.
    pub(super) async fn until_seen(&mut self, kinds: &[String]) -> Result<()> {
        let seen = &self.caller.shared.seen;
        seen.lock().clear();
        let has_all = async || {
            let seen = seen.lock();
            let missing: Vec<_> = kinds.iter().filter(|kind| !seen.contains(*kind)).collect();
            ensure!(missing.is_empty(), "none of {missing:?}, only {seen:?}");
            Ok(())
        };
        tokio::select! {
            seen = until("waiting for answers", EVENTUALLY, has_all) => seen,
            Some(ended) = self.clients.join_next() => ended?.context("a client has failed"),
        }
    }

    /// Waits for an append to each log, and for each kind of read at each node that is not `down`.
    pub(super) async fn until_served(&mut self, down: &[usize]) -> Result<()> {
        let up = (0..self.caller.shared.nodes.len()).filter(|node| !down.contains(node));
        let reads = up.flat_map(|node| LEVELS.map(|level| format!("{level} at {node}")));
        self.until_seen(&reads.chain(Self::appends()).collect::<Vec<_>>()).await
    }

    /// The kinds of answers that show that all writers make progress.
    pub(super) fn appends() -> Vec<String> {
        SHARED.into_iter().chain([INPUT, RESULTS]).map(String::from).collect()
    }

    /// Ends the clients. Their open requests stay without an answer.
    pub(super) fn abort(&mut self) {
        self.clients.abort_all();
    }

    /// The same, but fails if a client has.
    pub(super) async fn stop(&mut self) -> Result<()> {
        self.abort();
        while let Some(ended) = self.clients.join_next().await {
            match ended {
                Err(why) if why.is_cancelled() => {}
                ended => ended?.context("a client has failed")?,
            }
        }
        Ok(())
    }
}

impl Caller {
    pub(super) fn bookmark(&self, log: &str) -> Bookmark {
        self.shared.bookmarks.lock()[log]
    }

    pub(super) fn turn_to(&mut self, node: usize) {
        self.at = node;
    }

    fn node(&self) -> &Client {
        &self.shared.nodes[self.at]
    }

    fn reading(&self, log: &str, consistency: Consistency) -> Read {
        self.node().read(log).incarnation(self.bookmark(log).incarnation).consistency(consistency)
    }

    /// Turns to the next node, unless no fault explains the error.
    async fn move_on(&mut self, why: Error) -> Result<()> {
        use ErrorKind::*;
        if let SequenceGap | SequenceStale | SequenceReused | ProducerUnknown | Invalid | Corrupt =
            why.kind()
        {
            bail!("node {}: {why}", self.at);
        }
        self.shared.seen.lock().insert(format!("{:?}", why.kind()));
        self.at = (self.at + 1) % self.shared.nodes.len();
        sleep(PAUSE).await;
        Ok(())
    }

    fn part(&self, log: &str, records: &[RecordId]) -> Result<AppendPart> {
        let batch = Batch::of(records.iter().map(|record| payload::encode(*record, 0)))?;
        let incarnation = Some(self.bookmark(log).incarnation);
        let options = AppendOptions { incarnation, ..AppendOptions::default() };
        Ok(AppendPart { log: log.to_owned(), batch, options })
    }

    fn acknowledged(&self, log: &'static str, appended: &Appended) -> Answer {
        self.shared.bookmarks.lock().insert(log, appended.bookmark());
        self.shared.seen.lock().insert(log.to_owned());
        Answer::Appended {
            first_offset: Offset(appended.first_offset),
            next_offset: Offset(appended.next_offset),
            deduplicated: appended.deduplicated,
            stamp: None,
        }
    }

    /// Repeats a producer's request until some site acknowledges it.
    pub(super) async fn send(&mut self, part: &AppendPart) -> Result<Appended> {
        loop {
            match self.node().append_with(&part.log, part.batch.clone(), &part.options).await {
                Ok(appended) => return Ok(appended),
                Err(why) => self.move_on(why).await?,
            }
        }
    }

    /// Appends new records, and returns the request with its answer.
    pub(super) async fn append(
        &mut self,
        log: &'static str,
        (id, sequence): (ProducerId, u64),
    ) -> Result<(AppendPart, Appended)> {
        let records = self.shared.recorder.fresh_records(1 + self.seed.below(3) as usize);
        let mut part = self.part(log, &records)?;
        part.options.producer = Some((id, sequence));
        let producer = Some(id.to_string());
        let call = Append { log: log.to_owned(), records, producer, ..Append::default() };
        let op = self.shared.recorder.invoke(self.process, Call::Append(call));
        let appended = self.send(&part).await?;
        self.shared.recorder.answer(op, self.acknowledged(log, &appended));
        Ok((part, appended))
    }

    async fn produce(mut self, log: &'static str) -> Result<()> {
        let id = ProducerId::random();
        for sequence in 0.. {
            self.append(log, (id, sequence)).await?;
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Processes the input up to `end`. After any error, only a new claim tells the worker where to continue.
    pub(super) async fn work(&mut self, end: u64) -> Result<()> {
        let (mut claim, mut next) = (None, 0);
        while claim.is_none() || next < end {
            sleep(PAUSE).await;
            let step = async {
                // This comes first, as it fails at a site with another incarnation. A claim would not.
                let read = self.reading(INPUT, Consistency::eventual()).from_offset(next);
                let input = read.max_records(200).open().await?.collect().await?;
                if let Some(claim) = claim {
                    next = self.process_input(claim, next, &input).await?;
                    return Ok(());
                }
                let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
                let options = ClaimOptions { create, lease: LEASE, ..ClaimOptions::default() };
                let claimed = self.node().claim(INPUT, CURSOR, &options).await?;
                (claim, next) =
                    (claimed.claim, claimed.handed.first().map_or(0, |h| h.from_offset));
                anyhow::Ok(())
            };
            if let Err(why) = step.await {
                (claim, next) = (None, 0);
                self.move_on(why.downcast()?).await?;
            }
        }
        Ok(())
    }

    /// Appends the results of these records and acknowledges them, in one step. Returns the offset after them.
    async fn process_input(&self, claim: u64, from: u64, input: &[ReadRecord]) -> Result<u64> {
        if input.is_empty() {
            return Ok(from);
        }
        let (recorder, to) = (&self.shared.recorder, from + input.len() as u64);
        let records = recorder.fresh_records(input.len());
        let part = self.part(RESULTS, &records)?;
        let (log, cursor) = (INPUT.to_owned(), CURSOR.to_owned());
        let done = vec![Span { from: Offset(from), to: Offset(to) }];
        let ack = Ack { log: log.clone(), cursor: cursor.clone(), claim, done, ..Ack::default() };
        let sources = ids(input).into_iter().collect::<Option<_>>().context("damaged input")?;
        let input = Some(Input { ack, records: sources });
        let call = Append { log: RESULTS.to_owned(), records, input, ..Append::default() };
        let op = recorder.invoke(self.process, Call::Append(call));
        let (done, lease) = (std::iter::once(from..to).collect(), Some(LEASE));
        let done = Acknowledgement { log, cursor, claim, done, lease, ..Default::default() };
        let appended = self.node().append_and_acknowledge(vec![part], &[done]).await?;
        recorder.answer(op, self.acknowledged(RESULTS, &appended[0]));
        Ok(to)
    }

    /// Reads from one node. Failed reads promise nothing, so the history has only the others.
    async fn read(mut self) -> Result<()> {
        for level in LEVELS.into_iter().cycle() {
            sleep(2 * PAUSE).await;
            let log = *self.seed.pick(&SHARED);
            let bound_ms = (level == "bounded").then(|| *self.seed.pick(&[100, 500, 2000]));
            let bookmark = (level == "bookmark").then(|| self.bookmark(log));
            let consistency = match (bound_ms, bookmark) {
                (Some(ms), _) => Consistency::bounded(Duration::from_millis(ms))
                    .on_unmet(*self.seed.pick(&[OnUnmet::Wait, OnUnmet::Fail])),
                (_, Some(bookmark)) => Consistency::eventual().bookmark(bookmark),
                _ => Consistency::linearizable(),
            };
            let (recorder, invoked) = (&self.shared.recorder, self.shared.recorder.moment());
            let read = self.reading(log, consistency).last(5).timeout(READ_TIMEOUT);
            let Ok(reader) = read.open().await else { continue };
            let (age_ms, end) = (reader.header().age_ms, reader.header().next_offset);
            let Ok(records) = reader.collect().await else { continue };
            let from = Offset(records.first().map_or(end, |record| record.offset));
            let linearizable = level == "linearizable";
            let call = Call::Read { log: log.to_owned(), from, linearizable };
            let op = recorder.invoke_at(self.process, call, invoked);
            let batches = vec![op::Batch {
                first_offset: from,
                records: ids(&records),
                timestamp_ms: 0,
                crc32c: 0,
                writer_epoch: None,
                producer: None,
            }];
            recorder.answer(op, Answer::Read { batches, next_offset: Offset(end), stamp: None });
            let (node, at_least) =
                (Node(self.at as u64), bookmark.map(|at| Offset(at.next_offset)));
            recorder.add(Event::Claim(Claim {
                op,
                node,
                bound_ms,
                age_ms,
                served: None,
                at_least,
            }));
            self.shared.seen.lock().insert(format!("{level} at {}", self.at));
        }
        Ok(())
    }
}

fn ids(records: &[ReadRecord]) -> Vec<Option<RecordId>> {
    records.iter().map(|read| payload::decode(&read.record.value)).collect()
}
