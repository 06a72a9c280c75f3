//! Appends to many logs through the SDK while something else happens.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use futures::{StreamExt, TryStreamExt, future::join_all, stream};
use quorate_client::Client;
use quorate_kit::{exit::Failure, output::Output};

use crate::payload::Payload;

const LOGS: u64 = 1000;
const RECORD_BYTES: u64 = 1024;

/// Callers that each wait for their append, and then pause.
#[derive(Clone, Copy)]
pub struct Load {
    callers: usize,
    records: u64,
    pause: Duration,
}

pub const BULK: Load = Load { callers: 64, records: 64, pause: Duration::ZERO };
pub const STEADY: Load = Load { callers: 16, records: 1, pause: Duration::from_millis(10) };

/// The logs get the appends in turn, so the slowest group limits them all.
pub struct Writers {
    client: Client,
    output: Output,
    payload: Payload,
    /// Appends that were begun.
    pub appends: Cell<u64>,
    pub failed: Cell<u64>,
    /// Of acknowledged records.
    pub bytes: Cell<u64>,
    pub longest: Cell<Duration>,
}

fn log(number: u64) -> String {
    format!("scale/{}", number % LOGS)
}

impl Writers {
    /// Creates the logs, with this many bytes together.
    pub async fn prepare(client: &Client, stored: u64, output: Output) -> Result<Self, Failure> {
        let create = |number| async move { client.create_log(&log(number), true).await.map(drop) };
        stream::iter(0..LOGS)
            .map(create)
            .buffer_unordered(BULK.callers)
            .try_collect::<()>()
            .await?;
        let (appends, failed, bytes, longest) = Default::default();
        let this = Self {
            client: client.clone(),
            output,
            payload: Payload::new(RECORD_BYTES as usize),
            appends,
            failed,
            bytes,
            longest,
        };
        let batches = stream::iter(0..stored / (BULK.records * RECORD_BYTES));
        batches
            .map(|_| this.append(BULK))
            .buffer_unordered(BULK.callers)
            .try_collect::<()>()
            .await?;
        Ok(Self { appends: Cell::default(), longest: Cell::default(), ..this })
    }

    async fn append(&self, load: Load) -> Result<(), Failure> {
        let (number, began) = (self.appends.replace(self.appends.get() + 1), Instant::now());
        let records: Vec<_> =
            (0..load.records).map(|n| self.payload.of(number * load.records + n)).collect();
        self.client.append(&log(number), records).await?;
        self.bytes.set(self.bytes.get() + load.records * RECORD_BYTES);
        self.longest.set(self.longest.get().max(began.elapsed()));
        Ok(())
    }

    /// Appends until `work` has ended.
    pub async fn during<T>(&self, load: Load, work: impl Future<Output = T>) -> T {
        let done = Cell::new(false);
        let caller = async |_| {
            while !done.get() {
                if let Err(failure) = self.append(load).await {
                    self.output.note(&format!("an append failed: {failure}"));
                    self.failed.set(self.failed.get() + 1);
                }
                tokio::time::sleep(load.pause).await;
            }
        };
        let work = async { (work.await, done.set(true)).0 };
        tokio::join!(work, join_all((0..load.callers).map(&caller))).0
    }
}
