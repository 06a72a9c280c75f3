//! Clients that write to the logs of the [ledger](super::ledger), with the SDK.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use parking_lot::{Mutex, MutexGuard};
use quorate_client::{
    Acknowledgement, AppendOptions, AppendPart, Batch, ClaimOptions, Client, CursorMode,
    CursorPlace, Effect, ErrorKind, LogOptions, ProducerId, Retention,
};
use quorate_jepsen_core::seed::Seed;
use tokio::{task::JoinSet, time::sleep};

use super::ledger::{
    Append, BATCH, CURSOR, INPUT, KEPT, Ledger, Life, MIXED, PAIR, RECREATED, RESULTS, RETAINED,
    Span, Stored, TRIMMED, now_ms, value,
};

/// Between two requests of a client.
const PAUSE: Duration = Duration::from_millis(10);

/// The worker stays this far behind, so that a cursor from a later round still points into its log.
const BACKLOG: u64 = 1000;

/// See the module.
pub(super) struct Load {
    writer: Writer,
    clients: JoinSet<Result<()>>,
}

impl Load {
    /// Creates the logs, without records.
    pub(super) async fn prepare(client: Client, seed: Seed) -> Result<Self> {
        let writer = Writer { client, ledger: Arc::default(), seed, producer: None };
        for name in [MIXED, PAIR[0], PAIR[1], INPUT, RESULTS, RETAINED, TRIMMED] {
            writer.create(name).await?;
        }
        Ok(Self { writer, clients: JoinSet::new() })
    }

    pub(super) fn start(&mut self) {
        let plain = Writer { producer: None, ..self.writer.fork("plain") };
        self.clients.spawn(plain.write(&[MIXED]));
        let producers: [&'static [&'static str]; 4] = [&[MIXED], &PAIR, &[INPUT], &[RETAINED]];
        for logs in producers {
            self.clients.spawn(self.writer.fork(logs[0]).write(logs));
        }
        self.clients.spawn(self.writer.fork("worker").work());
        self.clients.spawn(self.writer.fork(TRIMMED).write_and_trim());
        self.clients.spawn(self.writer.fork(RECREATED).recreate());
    }

    /// Sends one more plain append, through this client.
    pub(super) fn append_through(&mut self, client: Client) {
        let mut writer = Writer { client, producer: None, ..self.writer.fork("single") };
        self.clients.spawn(async move { writer.append(&[MIXED], 1, &[]).await });
    }

    /// Ends the clients. Their open requests stay without an answer.
    pub(super) async fn stop(&mut self) -> Result<()> {
        self.clients.abort_all();
        while let Some(ended) = self.clients.join_next().await {
            match ended {
                Err(why) if why.is_cancelled() => {}
                ended => ended?.context("a client has failed")?,
            }
        }
        Ok(())
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.writer.ledger.lock()
    }
}

struct Writer {
    client: Client,
    ledger: Arc<Mutex<Ledger>>,
    seed: Seed,
    /// With its next sequence.
    producer: Option<(ProducerId, u64)>,
}

/// Repeats a request until it succeeds or is refused permanently.
async fn repeat<T, F>(request: impl Fn() -> F) -> quorate_client::Result<T>
where
    F: Future<Output = quorate_client::Result<T>>,
{
    loop {
        match request().await {
            Err(why) if why.is_retryable() || why.effect() != Effect::None => sleep(PAUSE).await,
            ended => return ended,
        }
    }
}

impl Writer {
    fn fork(&self, name: &str) -> Self {
        Self {
            client: self.client.clone(),
            ledger: self.ledger.clone(),
            seed: self.seed.fork(name),
            producer: Some((ProducerId::random(), 0)),
        }
    }

    /// Changes the newest life of a log.
    fn note(&self, name: &str, change: impl FnOnce(&mut Life)) {
        let mut ledger = self.ledger.lock();
        change(ledger.lives.iter_mut().rfind(|life| life.name == name).expect("it was created"));
    }

    /// Returns the incarnation.
    async fn create(&self, name: &'static str) -> Result<u64> {
        let limits = Retention { max_records: Some(KEPT), ..Retention::default() };
        let retention = (name == RETAINED).then_some(limits);
        let options = LogOptions { if_absent: true, retention, ..LogOptions::default() };
        self.ledger.lock().lives.push(Life::new(name, Span::begin()));
        let created = repeat(|| self.client.create_log_from(name, &options)).await?;
        self.note(name, |life| life.created.acknowledged_ms = Some(now_ms()));
        Ok(created.log.incarnation)
    }

    /// Appends the same records to these logs in one step. Only a producer repeats its request.
    async fn append(
        &mut self,
        logs: &[&str],
        records: u64,
        done: &[Acknowledgement],
    ) -> Result<()> {
        let number = {
            let mut ledger = self.ledger.lock();
            let newest = |name: &&str| ledger.lives.iter().rposition(|life| life.name == *name);
            let lives = logs.iter().filter_map(newest).collect();
            ledger.appends.push(Append { span: Span::begin(), lives, records });
            ledger.appends.len() - 1
        };
        let batch = Batch::of((0..records).map(|index| value(number, index)))?;
        let options = AppendOptions { producer: self.producer, ..AppendOptions::default() };
        let answers = if self.producer.is_some() {
            let part = |log: &&str| AppendPart {
                log: (*log).to_owned(),
                batch: batch.clone(),
                options: options.clone(),
            };
            let parts: Vec<_> = logs.iter().map(part).collect();
            repeat(|| self.client.append_and_acknowledge(parts.clone(), done)).await?
        } else {
            match self.client.append_with(logs[0], batch, &options).await {
                Ok(answer) => vec![answer],
                // The ledger keeps it as an append without an answer.
                Err(_) => return Ok(()),
            }
        };
        let producer = self.producer.map(|(id, sequence)| (id.0, sequence));
        self.producer = self.producer.map(|(id, sequence)| (id, sequence + 1));
        self.ledger.lock().appends[number].span.acknowledged_ms = Some(now_ms());
        for (log, answer) in logs.iter().zip(answers) {
            let timestamp_ms = answer.timestamp_ms;
            let stored = |index| Stored { value: value(number, index), timestamp_ms, producer };
            let records = (0..records).map(|index| (answer.first_offset + index, stored(index)));
            self.note(log, |life| life.records.extend(records));
        }
        Ok(())
    }

    async fn append_some(&mut self, logs: &[&str]) -> Result<()> {
        sleep(PAUSE).await;
        let records = 1 + self.seed.below(BATCH);
        self.append(logs, records, &[]).await
    }

    async fn write(mut self, logs: &'static [&'static str]) -> Result<()> {
        if logs == [INPUT] {
            self.append(logs, BACKLOG, &[]).await?;
        }
        loop {
            self.append_some(logs).await?;
        }
    }

    async fn work(mut self) -> Result<()> {
        let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
        let lease = Duration::from_secs(3600);
        let options = ClaimOptions { create, lease, ..ClaimOptions::default() };
        let claimed = repeat(|| self.client.claim(INPUT, CURSOR, &options)).await?;
        let claim = claimed.claim.context("the only worker got no claim")?;
        let mut next = 0;
        loop {
            sleep(PAUSE).await;
            let records = 1 + self.seed.below(BATCH);
            if next + BACKLOG > self.ledger.lock().life(INPUT).next_offset() {
                continue;
            }
            let (log, cursor) = (INPUT.to_owned(), CURSOR.to_owned());
            let done = std::iter::once(next..next + records).collect();
            let done = Acknowledgement { log, cursor, claim, done, ..Acknowledgement::default() };
            self.append(&[RESULTS], records, &[done]).await?;
            next += records;
        }
    }

    /// Some trims delete records that are not archived yet.
    async fn write_and_trim(mut self) -> Result<()> {
        loop {
            for _ in 0..20 + self.seed.below(60) {
                self.append_some(&[TRIMMED]).await?;
            }
            let next = self.ledger.lock().life(TRIMMED).next_offset();
            let (before, span) = (next.saturating_sub(self.seed.below(150)), Span::begin());
            self.note(TRIMMED, |life| life.trims.push((before, span)));
            repeat(|| self.client.trim_log(TRIMMED, before, None)).await?;
            let span = Span { acknowledged_ms: Some(now_ms()), ..span };
            self.note(TRIMMED, |life| life.trims.push((before, span)));
        }
    }

    async fn recreate(mut self) -> Result<()> {
        loop {
            let incarnation = self.create(RECREATED).await?;
            self.producer = Some((ProducerId::random(), 0));
            for _ in 0..self.seed.below(80) {
                self.append_some(&[RECREATED]).await?;
            }
            let span = Span::begin();
            self.note(RECREATED, |life| life.deleted = Some(span));
            match repeat(|| self.client.delete_log(RECREATED, Some(incarnation))).await {
                // The answer to an earlier attempt was lost.
                Err(why) if why.kind() == ErrorKind::LogNotFound => {}
                deleted => drop(deleted?),
            }
            let span = Span { acknowledged_ms: Some(now_ms()), ..span };
            self.note(RECREATED, |life| life.deleted = Some(span));
            sleep(Duration::from_millis(self.seed.below(600))).await;
        }
    }
}
