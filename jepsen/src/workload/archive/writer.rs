//! One client, which records its calls in the history. All attempts of a request are one call.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Batch, ClaimOptions, Client, Consistency,
    CursorMode, CursorPlace, Effect, ErrorKind, LogOptions, ProducerId, Retention,
};
use quorate_jepsen_core::{
    history::Event,
    ids::{Incarnation, Offset, OpId, Process, RecordId, hex},
    op::{Answer, Append, Call, Identity},
    payload,
    restore::Receipt,
    seed::Seed,
    work::{Ack, Input, Span},
};
use tokio::{
    sync::mpsc::{UnboundedReceiver, UnboundedSender},
    time::sleep,
};

use super::{CURSOR, INPUT, KEPT, RECREATED, RESULTS, RETAINED, TRIMMED};
use crate::record::Recorder;

/// The most records in an ordinary batch.
const BATCH: u64 = 3;

/// The worker stays this far behind, so that a cursor from a later round still points into its log.
const BACKLOG: usize = 1000;

const RETRY_EVERY: Duration = Duration::from_millis(50);

pub(super) struct Writer {
    pub(super) client: Client,
    pub(super) stop: Arc<AtomicBool>,
    recorder: Recorder,
    /// One for each part of an atomic append, because a process has one open call at a time.
    processes: [Process; 2],
    seed: Seed,
    /// Between two requests.
    pause: Duration,
    /// With its next sequence.
    producer: Option<(ProducerId, u64)>,
    /// Of the log that it appends to, if that is deleted in the run.
    incarnation: Option<u64>,
}

/// Repeats a request until it succeeds or is refused permanently.
async fn repeat<T, F>(request: impl Fn() -> F) -> quorate_client::Result<T>
where
    F: Future<Output = quorate_client::Result<T>>,
{
    loop {
        match request().await {
            Err(why) if why.is_retryable() || why.effect() != Effect::None => {
                sleep(RETRY_EVERY).await;
            }
            // The site was sealed, so the clients are about to be replaced.
            Err(why) if why.kind() == ErrorKind::ReadOnly => sleep(RETRY_EVERY).await,
            ended => return ended,
        }
    }
}

/// Some records are large enough to stay in the Raft log's segment, and others get packed.
fn value(id: RecordId) -> Vec<u8> {
    match id.0 % 128 {
        0 => payload::encode(id, 20_000),
        64 => payload::encode_compressible(id, 6_000),
        _ => payload::encode(id, (id.0 % 64) as usize),
    }
}

fn for_sdk(ack: &Ack) -> Acknowledgement {
    Acknowledgement {
        log: ack.log.clone(),
        cursor: ack.cursor.clone(),
        claim: ack.claim,
        done: ack.done.iter().map(|span| span.from.0..span.to.0).collect(),
        ..Acknowledgement::default()
    }
}

impl Writer {
    pub(super) fn new(client: Client, recorder: Recorder, seed: Seed, pause: Duration) -> Self {
        Self {
            client,
            stop: Arc::default(),
            processes: [recorder.process(), recorder.process()],
            recorder,
            seed,
            pause,
            producer: Some((ProducerId::random(), 0)),
            incarnation: None,
        }
    }

    /// Another producer, which stops with this one.
    pub(super) fn fork(&self, name: &str) -> Self {
        let seed = self.seed.fork(name);
        let other = Self::new(self.client.clone(), self.recorder.clone(), seed, self.pause);
        Self { stop: self.stop.clone(), ..other }
    }

    /// Makes it send each append once, through this client.
    pub(super) fn plain(self, client: Client) -> Self {
        Self { client, producer: None, ..self }
    }

    fn is_stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn invoke(&self, part: usize, call: Call) -> OpId {
        let op = self.recorder.invoke(self.processes[part], call);
        if let Some(asked) = self.incarnation.map(Incarnation) {
            self.recorder.add(Event::Identity(Identity { op, asked: Some(asked), answered: None }));
        }
        op
    }

    /// Returns the incarnation.
    pub(super) async fn create(&self, name: &str) -> Result<u64> {
        let limits = Retention { max_records: Some(KEPT), ..Retention::default() };
        let retention = (name == RETAINED).then_some(limits);
        let options = LogOptions { if_absent: true, retention, ..LogOptions::default() };
        let op = self.invoke(0, Call::Create { log: name.to_owned() });
        let answer = repeat(|| self.client.create_log_from(name, &options)).await?;
        if name == RECREATED {
            let answered = Some(Incarnation(answer.log.incarnation));
            self.recorder.add(Event::Identity(Identity { op, asked: None, answered }));
        }
        let next_offset = Offset(answer.log.next_offset);
        let created = answer.created;
        self.recorder.answer(op, Answer::Created { created, next_offset, stamp: None });
        Ok(answer.log.incarnation)
    }

    /// Appends `count` records to each of these logs in one step, and returns them. Only a producer
    /// repeats its request.
    pub(super) async fn append(
        &mut self,
        logs: &[&str],
        count: usize,
        input: Option<Input>,
    ) -> Result<Vec<RecordId>> {
        let Self { producer, incarnation, .. } = *self;
        let options = AppendOptions { producer, incarnation, ..AppendOptions::default() };
        let all = self.recorder.fresh_records(count * logs.len());
        let mut ops = Vec::new();
        let mut parts = Vec::new();
        for (log, records) in logs.iter().zip(all.chunks(count)) {
            let append = Append {
                log: (*log).to_owned(),
                records: records.to_vec(),
                producer: producer.map(|(id, _)| hex(&id.0)),
                input: input.clone(),
                ..Append::default()
            };
            let batch = Batch::of(records.iter().copied().map(value))?;
            parts.push(AppendPart { log: append.log.clone(), batch, options: options.clone() });
            ops.push(self.invoke(ops.len(), Call::Append(append)));
        }
        let answers = if producer.is_some() {
            let done: Vec<_> = input.iter().map(|input| for_sdk(&input.ack)).collect();
            repeat(|| self.client.append_and_acknowledge(parts.clone(), &done)).await?
        } else {
            match self.client.append_with(logs[0], parts.remove(0).batch, &options).await {
                Ok(answer) => vec![answer],
                Err(why) => {
                    let kind = why.kind().name().to_owned();
                    let answer = match why.effect() {
                        Effect::None => Answer::Refused { kind, next_offset: None, stamp: None },
                        _ => Answer::Unknown { kind },
                    };
                    self.recorder.answer(ops[0], answer);
                    return Ok(all);
                }
            }
        };
        self.producer = producer.map(|(id, sequence)| (id, sequence + 1));
        let producer = producer.map(|(id, sequence)| (id.0, sequence));
        for (op, answer) in ops.into_iter().zip(answers) {
            let receipt = Receipt { op, timestamp_ms: answer.timestamp_ms, producer };
            self.recorder.add(Event::Receipt(receipt));
            let appended = Answer::Appended {
                first_offset: Offset(answer.first_offset),
                next_offset: Offset(answer.next_offset),
                deduplicated: answer.deduplicated,
                stamp: None,
            };
            self.recorder.answer(op, appended);
        }
        Ok(all)
    }

    /// Appends this many batches, unless it is stopped first. Returns their records.
    async fn append_some(&mut self, logs: &[&str], batches: u64) -> Result<Vec<RecordId>> {
        let mut records = Vec::new();
        for _ in 0..batches {
            if self.is_stopped() {
                break;
            }
            sleep(self.pause).await;
            let count = 1 + self.seed.below(BATCH) as usize;
            records.extend(self.append(logs, count, None).await?);
        }
        Ok(records)
    }

    pub(super) async fn write(mut self, logs: &'static [&'static str]) -> Result<()> {
        self.append_some(logs, u64::MAX).await.map(drop)
    }

    /// Appends the worker's input, and tells the worker about each record.
    pub(super) async fn feed(mut self, worker: UnboundedSender<RecordId>) -> Result<()> {
        let mut records = self.unprocessed().await?;
        if records.is_empty() {
            records = self.append(&[INPUT], BACKLOG, None).await?;
        }
        while !records.is_empty() {
            records.into_iter().try_for_each(|id| worker.send(id))?;
            records = self.append_some(&[INPUT], 1).await?;
        }
        Ok(())
    }

    /// The input that the worker of another site has left.
    async fn unprocessed(&self) -> Result<Vec<RecordId>> {
        let cursors = repeat(|| self.client.cursors(INPUT)).await?;
        let from = cursors.iter().find(|cursor| cursor.name == CURSOR).map_or(0, |it| it.offset);
        let read = || async {
            let read = self.client.read(INPUT).consistency(Consistency::linearizable());
            read.from_offset(from).open().await?.collect().await
        };
        let records = repeat(read).await?.into_iter();
        records.map(|read| payload::decode(&read.record.value).context("damaged input")).collect()
    }

    pub(super) async fn work(mut self, mut fed: UnboundedReceiver<RecordId>) -> Result<()> {
        let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
        let lease = Duration::from_secs(3600);
        let options = ClaimOptions { create, lease, ..ClaimOptions::default() };
        let claimed = repeat(|| self.client.claim(INPUT, CURSOR, &options)).await?;
        let claim = claimed.claim.context("the only worker got no claim")?;
        let empty = Ack { log: INPUT.into(), cursor: CURSOR.into(), claim, ..Ack::default() };
        let mut from = Offset(claimed.handed.first().map_or(0, |handed| handed.from_offset));
        while !(fed.is_closed() && fed.is_empty()) {
            sleep(self.pause).await;
            let most = match fed.is_closed() {
                true => BACKLOG,
                false if fed.len() < BACKLOG => continue,
                false => 1 + self.seed.below(BATCH) as usize,
            };
            let mut records = Vec::new();
            if fed.recv_many(&mut records, most).await == 0 {
                break;
            }
            let to = from.plus(records.len());
            let ack = Ack { done: vec![Span { from, to }], ..empty.clone() };
            self.append(&[RESULTS], records.len(), Some(Input { ack, records })).await?;
            from = to;
        }
        // The answer shows the checkers where the cursor has ended.
        let last = for_sdk(&empty);
        let op = self.invoke(0, Call::Acknowledge(empty));
        let position = Offset(repeat(|| self.client.acknowledge(&last)).await?);
        self.recorder.answer(op, Answer::Acknowledged { position, stamp: None });
        Ok(())
    }

    /// Some trims delete records that are not archived yet.
    pub(super) async fn write_and_trim(mut self) -> Result<()> {
        let level = Consistency::linearizable();
        let mut next = repeat(|| self.client.describe_log(TRIMMED, &level)).await?.0.next_offset;
        while !self.is_stopped() {
            let batches = 20 + self.seed.below(60);
            next += self.append_some(&[TRIMMED], batches).await?.len() as u64;
            let before = Offset(next.saturating_sub(self.seed.below(150)));
            let op = self.invoke(0, Call::Trim { log: TRIMMED.to_owned(), before });
            let trimmed = repeat(|| self.client.trim_log(TRIMMED, before.0, None)).await?;
            let start = Offset(trimmed.start_offset);
            self.recorder.answer(op, Answer::Trimmed { start, stamp: None });
        }
        Ok(())
    }

    pub(super) async fn recreate(mut self) -> Result<()> {
        loop {
            self.incarnation = Some(self.create(RECREATED).await?);
            self.producer = Some((ProducerId::random(), 0));
            let batches = self.seed.below(80);
            self.append_some(&[RECREATED], batches).await?;
            if self.is_stopped() {
                return Ok(());
            }
            let op = self.invoke(0, Call::Delete { log: RECREATED.to_owned() });
            let incarnation = self.incarnation.take();
            match repeat(|| self.client.delete_log(RECREATED, incarnation)).await {
                // The answer to an earlier attempt was lost.
                Err(why) if why.kind() == ErrorKind::LogNotFound => {}
                deleted => drop(deleted?),
            }
            self.recorder.answer(op, Answer::Deleted { stamp: None });
            sleep(Duration::from_millis(self.seed.below(600))).await;
        }
    }
}
