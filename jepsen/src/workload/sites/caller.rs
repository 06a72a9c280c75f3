//! One client of all sites: a producer, a worker or a reader.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Appended, Batch, Bookmark, ClaimOptions, Client,
    Consistency, CursorMode, CursorPlace, Error, ErrorKind, OnUnmet, ProducerId, Read, ReadRecord,
};
use quorate_jepsen_core::{
    history::Event,
    ids::{Offset, Process, RecordId},
    op::{self, Answer, Append, Call, Claim},
    payload,
    seed::Seed,
    work::{Ack, Input, Span},
};
use tokio::time::{sleep, timeout};

use super::{CURSOR, INPUT, LEVELS, RESULTS, SHARED, Shared};
use crate::wait::TIMEOUT;

const RETRY_AFTER: Duration = Duration::from_millis(20);
/// On a busy machine, a proof takes seconds to reach the end of a chain.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// A busy machine may never meet the tighter bounds, so they wait only this long.
const TIGHT_TIMEOUT: Duration = Duration::from_millis(500);
const LOOSEST_MS: u64 = 2000;
const LEASE: Duration = Duration::from_millis(500);

/// One sequential client.
pub struct Caller {
    pub process: Process,
    shared: Arc<Shared>,
    /// The index of the node that it calls.
    at: usize,
    seed: Seed,
}

impl Caller {
    pub(super) fn new(shared: Arc<Shared>, site: usize, seed: &Seed) -> Self {
        let process = shared.recorder.process();
        let mut caller = Self { process, shared, at: 0, seed: seed.fork(&process.to_string()) };
        caller.turn_to(site);
        caller
    }

    fn bookmark(&self, log: &str) -> Bookmark {
        self.shared.bookmarks.lock()[log]
    }

    /// Sends the next request to this site.
    pub fn turn_to(&mut self, site: usize) {
        let first = self.shared.nodes.iter().position(|it| it.site == site && it.is_member());
        self.at = first.expect("every site has a member");
    }

    fn node(&self) -> &Client {
        &self.shared.nodes[self.at].client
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
            bail!("n{}: {why}", self.shared.nodes[self.at].node);
        }
        self.shared.seen.lock().insert(format!("{:?}", why.kind()));
        let nodes = &self.shared.nodes;
        let mut following = (1..=nodes.len()).map(|step| (self.at + step) % nodes.len());
        self.at = following.find(|at| nodes[*at].is_member()).expect("every site has a member");
        sleep(RETRY_AFTER).await;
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
    pub async fn send(&mut self, part: &AppendPart) -> Result<Appended> {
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

    /// Appends the first records of a new producer, and returns the request with its answer.
    pub async fn append_once(&mut self) -> Result<(AppendPart, Appended)> {
        let append = self.append(SHARED[0], (ProducerId::random(), 0));
        timeout(TIMEOUT, append).await.context("no site accepts an append")?
    }

    pub(super) async fn produce(mut self, log: &'static str) -> Result<()> {
        let id = ProducerId::random();
        for sequence in 0.. {
            self.append(log, (id, sequence)).await?;
            sleep(self.shared.pause).await;
        }
        Ok(())
    }

    /// Processes the input up to `end`. After any error, only a new claim tells the worker where
    /// to continue.
    pub(super) async fn work(&mut self, end: u64) -> Result<()> {
        let mut claim = None;
        let mut next = 0;
        while claim.is_none() || next < end {
            sleep(self.shared.pause).await;
            let step = async {
                // The read comes first. Unlike a claim, it fails at a site with another incarnation.
                let read = self.reading(INPUT, Consistency::eventual()).from_offset(next);
                let input = read.max_records(200).open().await?.collect().await?;
                if let Some(claim) = claim {
                    next = self.process_input(claim, next, &input).await?;
                    return Ok(());
                }
                let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
                let options = ClaimOptions { create, lease: LEASE, ..ClaimOptions::default() };
                let claimed = self.node().claim(INPUT, CURSOR, &options).await?;
                claim = claimed.claim;
                next = claimed.handed.first().map_or(0, |handed| handed.from_offset);
                anyhow::Ok(())
            };
            if let Err(why) = step.await {
                claim = None;
                next = 0;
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
        let recorder = &self.shared.recorder;
        let to = from + input.len() as u64;
        let records = recorder.fresh_records(input.len());
        let part = self.part(RESULTS, &records)?;
        let log = INPUT.to_owned();
        let cursor = CURSOR.to_owned();
        let done = vec![Span { from: Offset(from), to: Offset(to) }];
        let ack = Ack { log: log.clone(), cursor: cursor.clone(), claim, done, ..Ack::default() };
        let sources = ids(input).into_iter().collect::<Option<_>>().context("damaged input")?;
        let input = Some(Input { ack, records: sources });
        let call = Append { log: RESULTS.to_owned(), records, input, ..Append::default() };
        let op = recorder.invoke(self.process, Call::Append(call));
        let done = std::iter::once(from..to).collect();
        let lease = Some(LEASE);
        let done = Acknowledgement { log, cursor, claim, done, lease, ..Default::default() };
        let appended = self.node().append_and_acknowledge(vec![part], &[done]).await?;
        recorder.answer(op, self.acknowledged(RESULTS, &appended[0]));
        Ok(to)
    }

    /// Reads from one node. Failed reads promise nothing, so the history has only the others.
    pub(super) async fn read(mut self, at: usize) -> Result<()> {
        self.at = at;
        let node = self.shared.nodes[at].node;
        // After a refusal, the next bounded read is one that a healthy node can serve.
        let mut was_refused = false;
        for level in LEVELS.into_iter().cycle() {
            sleep(2 * self.shared.pause).await;
            if !self.shared.nodes[at].is_member() {
                continue;
            }
            let log = *self.seed.pick(&SHARED);
            let bounds = if was_refused { &[LOOSEST_MS][..] } else { &[100, 500, LOOSEST_MS] };
            let bound_ms = (level == "bounded").then(|| *self.seed.pick(bounds));
            let bookmark = (level == "bookmark").then(|| self.bookmark(log));
            let consistency = match (bound_ms, bookmark) {
                (Some(ms), _) => Consistency::bounded(Duration::from_millis(ms))
                    .on_unmet(*self.seed.pick(&[OnUnmet::Wait, OnUnmet::Fail])),
                (_, Some(bookmark)) => Consistency::eventual().bookmark(bookmark),
                _ => Consistency::linearizable(),
            };
            let recorder = &self.shared.recorder;
            let invoked = recorder.moment();
            let is_tight = bound_ms.is_some_and(|ms| ms < LOOSEST_MS);
            let within = if is_tight { TIGHT_TIMEOUT } else { READ_TIMEOUT };
            let opened = self.reading(log, consistency).last(5).timeout(within).open().await;
            if bound_ms.is_some() {
                was_refused = opened.is_err();
            }
            let Ok(reader) = opened else { continue };
            let age_ms = reader.header().age_ms;
            let end = reader.header().next_offset;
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
            let at_least = bookmark.map(|at| Offset(at.next_offset));
            recorder.add(Event::Claim(Claim {
                op,
                node,
                bound_ms,
                age_ms,
                served: None,
                at_least,
            }));
            self.shared.seen.lock().insert(format!("{level} at n{node}"));
        }
        Ok(())
    }
}

fn ids(records: &[ReadRecord]) -> Vec<Option<RecordId>> {
    records.iter().map(|read| payload::decode(&read.record.value)).collect()
}
