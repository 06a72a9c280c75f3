//! A producer without a group, which has several batches for one partition in flight. Unlike a worker's
//! transactions, its own outlast an outage of the cluster, so the batches are retried and then committed.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use quorate_jepsen_core::seed::Seed;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::{
    evidence::{Input, Outcome, Output, Transaction},
    scene::{Scene, output_logs},
};
use crate::sdk;

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// A writer gives up before its records time out.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(45);

/// The time between a transaction's first record and its others. The partition has joined the transaction,
/// but no batch is full yet. Most faults begin during this time, and so meet all batches in flight.
const PAUSE: Duration = Duration::from_secs(3);
const BATCH_RECORDS: u64 = 2;

/// Kafka's error code.
const OUT_OF_ORDER_SEQUENCE_NUMBER: i64 = 45;

/// Where the sequences of a writer's transactions begin.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sequences {
    /// Each transaction has a new producer epoch.
    Restart,
    /// One producer runs until it gets an error.
    Continue,
}

#[derive(Debug)]
pub(super) struct Writer {
    scene: Arc<Scene>,
    sequences: Sequences,
    seed: Seed,
    id: String,
    log: String,
    next_input: Input,
}

impl Writer {
    pub fn new(scene: Arc<Scene>, number: u32, sequences: Sequences, mut seed: Seed) -> Self {
        let logs: Vec<_> = output_logs().collect();
        let log = seed.pick(&logs).clone();
        let next_input = Input { partition: number, offset: 0 };
        Self { scene, sequences, seed, id: format!("txn-writer-{number}"), log, next_input }
    }

    /// Runs one process after another, until the input ends and none of its transactions is in doubt.
    pub async fn write(mut self) -> Result<()> {
        while let Err(why) = self.live().await {
            self.scene.pause_after(Err(why)).await?;
        }
        Ok(())
    }

    async fn live(&mut self) -> Result<()> {
        let mut kafka = self.scene.transactional_client(COMMAND_TIMEOUT)?;
        let open = json!({
            "do": "open",
            "id": self.id,
            "timeout_ms": TRANSACTION_TIMEOUT.as_millis() as u64,
            "batch_records": BATCH_RECORDS,
            "linger_ms": 2 * PAUSE.as_millis() as u64,
        });
        // This also settles the last transaction of the previous process.
        self.ask(&mut kafka, &open).await?;
        while !self.scene.is_ending() {
            self.transact(&mut kafka).await?;
            if self.sequences == Sequences::Restart {
                self.ask(&mut kafka, &open).await?;
            }
        }
        Ok(())
    }

    async fn transact(&mut self, kafka: &mut sdk::Client) -> Result<()> {
        let (index, values) = self.begin();
        let send = |values: &[String]| {
            let logs = vec![&self.log; values.len()];
            json!({"do": "send", "logs": logs, "records": values})
        };
        self.ask(kafka, &json!({"do": "begin"})).await?;
        self.ask(kafka, &send(&values[..1])).await?;
        sleep(PAUSE).await;
        self.ask(kafka, &send(&values[1..])).await?;
        self.scene.evidence.lock().transactions[index].outcome = Outcome::Unknown;
        self.ask(kafka, &json!({"do": "end", "commit": true})).await?;
        self.scene.evidence.lock().transactions[index].outcome = Outcome::Committed;
        Ok(())
    }

    /// Adds a transaction of three to five batches to the evidence. Returns its index and its values.
    fn begin(&mut self) -> (usize, Vec<String>) {
        let mut evidence = self.scene.evidence.lock();
        let index = evidence.transactions.len();
        let name = format!("{}#{index}", self.id);
        let records = BATCH_RECORDS * (3 + self.seed.below(3));
        let values: Vec<_> = (0..records).map(|number| format!("{name}.{number}")).collect();
        let mut outputs = Vec::new();
        for value in values.iter().cloned() {
            let log = self.log.clone();
            outputs.push(Output { value, input: self.next_input, log, answered: None });
            self.next_input.offset += 1;
        }
        let outcome = Outcome::Abandoned;
        evidence.transactions.push(Transaction { name, group: None, outputs, outcome });
        (index, values)
    }

    /// The process ends at its first error, before any record can time out. So it never skips a sequence.
    async fn ask(&self, kafka: &mut sdk::Client, command: &Value) -> Result<()> {
        let answer = kafka.exchange(command).await?;
        if answer["error"]["code"] == OUT_OF_ORDER_SEQUENCE_NUMBER {
            let what = format!("{} got {}", self.id, answer["error"]["kind"]);
            self.scene.evidence.lock().sequence_errors.push(what);
        }
        sdk::result_of::<Value>(command, answer).map(drop)
    }
}
