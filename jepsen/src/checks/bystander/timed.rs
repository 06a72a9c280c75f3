//! The bystander's calls at a fixed rate, with the time of each, for `jepsen bystander`.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use futures::future::try_join_all;
use quorate_jepsen_core::ids::Moment;
use tokio::{
    runtime,
    sync::watch,
    task::{JoinHandle, spawn_blocking},
    time::{Instant, sleep_until, timeout},
};

use super::{
    LOGS,
    caller::{Caller, Connection},
    judge::Way,
    probes::{self, LARGE_BYTES, PRINCIPAL},
};
use crate::{
    wait::TIMEOUT,
    world::{World, kafka::KafkaUser},
};

/// For each way. They take turns, so a slow call doesn't delay the next few.
const CALLERS: u32 = 5;

/// One record, with its retries.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    pub way: Way,
    pub began: Moment,
    pub latency: Duration,
}

/// The running callers. They end when this is dropped.
#[derive(Debug)]
pub struct TimedCalls {
    is_running: watch::Sender<()>,
    samples: JoinHandle<Result<Vec<Sample>>>,
}

impl TimedCalls {
    /// The ways that it calls.
    pub const WAYS: [Way; 2] = [Way::Sdk, Way::Kafka];

    /// Sends `rate` records a second through each way, to one log of site 0.
    pub async fn start(world: &Arc<World>, rate: u32) -> Result<Self> {
        probes::add_principals(world).await?;
        let (is_running, running) = watch::channel(());
        let world = world.clone();
        // On a thread of their own, they don't wait for the neighbour's work in this process.
        let samples = spawn_blocking(move || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(call_all(&world, rate, &running))
        });
        Ok(Self { is_running, samples })
    }

    /// Lets the current calls finish.
    pub async fn stop(self) -> Result<Vec<Sample>> {
        drop(self.is_running);
        self.samples.await.context("the bystander's callers")?
    }
}

async fn call_all(
    world: &Arc<World>,
    rate: u32,
    running: &watch::Receiver<()>,
) -> Result<Vec<Sample>> {
    let client = probes::client(&world.site(0))?;
    let ways = TimedCalls::WAYS.into_iter().cycle();
    let count = CALLERS * TimedCalls::WAYS.len() as u32;
    let interval = Duration::from_secs(1) * CALLERS / rate;
    let start = Instant::now();
    let mut callers = Vec::new();
    for (number, way) in (0..count).zip(ways) {
        let connection = match way {
            Way::Sdk => Connection::Sdk(client.clone()),
            _ => Connection::Kafka(Arc::new(KafkaUser::new(world, 0, PRINCIPAL)?.into())),
        };
        let first = start + interval * number / count;
        let pace = Pace { way, first, interval, first_record: number.into() };
        callers.push(pace.call(world, connection, running));
    }
    Ok(try_join_all(callers).await?.concat())
}

/// When one caller sends.
struct Pace {
    way: Way,
    first: Instant,
    interval: Duration,
    /// Different numbers keep the callers' large records apart.
    first_record: u64,
}

impl Pace {
    async fn call(
        self,
        world: &Arc<World>,
        mut connection: Connection,
        running: &watch::Receiver<()>,
    ) -> Result<Vec<Sample>> {
        let mut caller = Caller::new(world.clone(), format!("{LOGS}timed"), Arc::default());
        let mut samples = Vec::new();
        let mut due = self.first;
        while running.has_changed().is_ok() {
            // The wait for an earlier call counts, or a stall would cost only one sample. The
            // timer's own delay doesn't.
            let overdue = Instant::now().saturating_duration_since(due);
            sleep_until(due).await;
            let sent = Instant::now();
            let began = Moment(world.recorder.moment().0.saturating_sub(overdue.as_nanos() as u64));
            let number = self.first_record + samples.len() as u64;
            let delivered = timeout(TIMEOUT, caller.deliver(&mut connection, number, LARGE_BYTES));
            delivered.await.with_context(|| format!("a record through {}", self.way))?;
            samples.push(Sample { way: self.way, began, latency: overdue + sent.elapsed() });
            due += self.interval;
        }
        Ok(samples)
    }
}
