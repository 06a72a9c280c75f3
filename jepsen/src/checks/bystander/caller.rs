//! The bystander's calls to one log. They also check its dates and its retention.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use parking_lot::Mutex;
use quorate_client::{Client, Consistency, Retention};
use quorate_proto::alarms::CLOCK_WRONG;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    finding::Finding,
    world::{World, kafka::KafkaUser},
};

const PAUSE: Duration = Duration::from_millis(400);

/// One record in this many is large.
const LARGE_ONE_IN: u64 = 8;

const SMALL_BYTES: usize = 100;

/// The default of Kafka's clients.
const KAFKA_TIMEOUT: Duration = Duration::from_secs(30);

/// Less than the outage of `off-for-days`, and more than any run takes.
const MAX_AGE: Duration = Duration::from_secs(24 * 3600);

/// The nodes raise `clock_wrong` at a minute.
const DATE_TOLERANCE_MS: u64 = 90_000;

#[derive(Clone)]
pub(super) enum Connection {
    Sdk(Client),
    Kafka(Arc<tokio::sync::Mutex<KafkaUser>>),
}

/// The results of the calls to one group through one way.
#[derive(Debug, Default)]
pub(super) struct Tally {
    /// Each success sets it, and the judge clears it.
    pub has_news: bool,
    /// The last error since the last success.
    pub error: Option<String>,
    pub records: u64,
    pub longest_wait: Duration,
    /// The names of its findings, each of which is reported once.
    reported: Vec<&'static str>,
}

pub(super) struct Caller {
    world: Arc<World>,
    log: String,
    tally: Arc<Mutex<Tally>>,
    is_created: bool,
    /// The offsets of records that must not have expired, and when each was sent.
    fresh: VecDeque<(u64, Instant)>,
}

impl Caller {
    pub(super) fn new(world: Arc<World>, log: String, tally: Arc<Mutex<Tally>>) -> Self {
        Self { world, log, tally, is_created: false, fresh: VecDeque::new() }
    }

    /// Runs until it is aborted.
    pub(super) async fn run(mut self, mut connection: Connection, large_bytes: usize) {
        for number in 1_u64.. {
            let began = Instant::now();
            self.deliver(&mut connection, number, large_bytes).await;
            self.count(began.elapsed());
            sleep(PAUSE).await;
        }
    }

    /// Retries a record until it succeeds, so that small records can't hide the failure of large ones.
    pub(super) async fn deliver(
        &mut self,
        connection: &mut Connection,
        number: u64,
        large_bytes: usize,
    ) {
        let bytes = if number.is_multiple_of(LARGE_ONE_IN) { large_bytes } else { SMALL_BYTES };
        let value = Bytes::from(quorate_local::noise(number, bytes));
        while let Err(why) = self.send(connection, value.clone()).await {
            self.tally.lock().error = Some(format!("{why:#}"));
            sleep(PAUSE).await;
        }
    }

    fn count(&self, wait: Duration) {
        let mut tally = self.tally.lock();
        tally.has_news = true;
        tally.error = None;
        tally.records += 1;
        tally.longest_wait = tally.longest_wait.max(wait);
    }

    async fn send(&mut self, connection: &mut Connection, value: Bytes) -> Result<()> {
        match connection {
            Connection::Sdk(client) => self.append_and_read(client, value).await,
            Connection::Kafka(user) => {
                let mut user = user.lock().await;
                let produced = timeout(KAFKA_TIMEOUT, user.produce(&self.log, 0, value)).await;
                produced.context("no answer")?.map(drop)
            }
        }
    }

    async fn append_and_read(&mut self, client: &Client, value: Bytes) -> Result<()> {
        let max_age = self.world.topology.retention().unwrap_or(MAX_AGE);
        if !self.is_created {
            client.create_log(&self.log, true).await?;
            let retention = Retention { max_age: Some(max_age), ..Retention::default() };
            client.set_retention(&self.log, Some(&retention), None).await?;
            self.is_created = true;
        }
        let sent = Instant::now();
        let sent_ms = self.world.rack.calendar.now_ms();
        let appended = client.append(&self.log, [value]).await?;
        self.check_date(sent_ms, appended.timestamp_ms);
        self.fresh.push_back((appended.first_offset, sent));

        let (log, _) = client.describe_log(&self.log, &Consistency::linearizable()).await?;
        let old = self.fresh.partition_point(|(_, sent)| sent.elapsed() > max_age / 2);
        self.fresh.drain(..old);
        if let Some((offset, sent)) = self.fresh.front().filter(|it| it.0 < log.start_offset) {
            let age = sent.elapsed();
            self.report("expired-early", &format!("lost offset {offset} at an age of {age:.0?}"));
        }
        Ok(())
    }

    fn check_date(&self, sent_ms: u64, date_ms: u64) {
        let answered_ms = self.world.rack.calendar.now_ms();
        let possible = sent_ms - DATE_TOLERANCE_MS..answered_ms + DATE_TOLERANCE_MS;
        if !possible.contains(&date_ms) && !self.world.expects_alarm(CLOCK_WRONG) {
            self.report("wrong-date", &format!("has dated a record of {sent_ms} as {date_ms}"));
        }
    }

    fn report(&self, name: &'static str, what: &str) {
        let reported = &mut self.tally.lock().reported;
        if !reported.contains(&name) {
            reported.push(name);
            self.world.recorder.found(&Finding { name, what: format!("{} {what}", self.log) });
        }
    }
}
