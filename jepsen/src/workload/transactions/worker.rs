//! A worker that copies the input to the output topics in transactions. Each of its lives is a process of the Kafka
//! client, which ends in one of several ways.

use std::{sync::Arc, time::Duration};

use anyhow::Result;
use quorate_jepsen_core::{ids::Moment, seed::Seed};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::{
    calm::{self, Failure, TRANSACTION_TIMEOUT},
    evidence::{Input, Outcome, Output, Transaction},
    scene::{INPUT, Scene, group_name, logs_of},
};
use crate::{finding::Unhealthy, sdk, workload::kafka::Protocol, world::kafka::Library};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);

/// A member that can't leave in this time is removed when its session expires.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(4);

/// One in so many transactions is aborted on purpose.
const ABORT_ONE_IN: u64 = 5;

/// `KafkaJS` repeats no `EndTxn`, so it gets new connections after one in so many transactions.
const RECONNECT_ONE_IN: u64 = 4;

/// What happens to the last transaction of a life, once its records are sent.
#[derive(Clone, Copy, Debug)]
enum Fate {
    /// The process is killed while it commits.
    KilledInCommit,
    /// A successor takes over the transactional id, and then the process tries to commit.
    Fenced,
    /// The process is killed, and its successor has another id, so only a gateway can end the transaction.
    KilledForever,
    /// The process tries to commit after the transaction's timeout.
    Overdue,
    /// The process is killed, and its successor has the same id.
    Killed,
}

/// Each worker goes through them in this order, so that a short run has most of them.
const FATES: [Fate; 5] =
    [Fate::KilledInCommit, Fate::Fenced, Fate::KilledForever, Fate::Overdue, Fate::Killed];

/// A transaction whose records were sent.
#[derive(Clone, Copy, Debug)]
struct Staged {
    /// Its index in the evidence.
    index: usize,
    last_input: Input,
    /// Before its first request.
    began: Instant,
}

#[derive(Debug)]
pub(super) struct Worker {
    scene: Arc<Scene>,
    group: Protocol,
    number: usize,
    seed: Seed,
    /// Until the next fate. A process that ends with an error doesn't reset it, so faults don't make fates rare.
    transactions_left: u64,
    /// How many lives have met their fate.
    lives: usize,
    /// How often it has changed its transactional id.
    renamings: usize,
    /// When its current process was started.
    born: Moment,
}

/// A number of transactions.
fn draw_lifetime(seed: &mut Seed) -> u64 {
    3 + seed.below(8)
}

impl Worker {
    pub fn new(scene: Arc<Scene>, group: Protocol, number: usize, mut seed: Seed) -> Self {
        let transactions_left = draw_lifetime(&mut seed);
        let born = scene.recorder.moment();
        Self { scene, group, number, seed, transactions_left, lives: 0, renamings: 0, born }
    }

    /// Runs one process after another. As in an application, any error ends a process.
    pub async fn work(mut self) -> Result<()> {
        loop {
            let lived = self.live().await;
            self.scene.pause_after(lived).await?;
        }
    }

    fn id(&self) -> String {
        format!("{}-{}-{}", group_name(self.group), self.number, self.renamings)
    }

    async fn live(&mut self) -> Result<()> {
        self.born = self.scene.recorder.moment();
        let mut kafka = self.scene.transactional_client(COMMAND_TIMEOUT)?;
        match self.serve(&mut kafka).await {
            Err(why) if !why.is::<Unhealthy>() => leave(kafka).await.and(Err(why)),
            Err(why) => Err(why),
            Ok(last) => self.meet_fate(kafka, last).await,
        }
    }

    async fn open(&self, kafka: &mut sdk::Client) -> Result<()> {
        let open = json!({
            "do": "open",
            "log": INPUT,
            "group": group_name(self.group),
            "protocol": self.group.name(),
            "id": self.id(),
            "timeout_ms": TRANSACTION_TIMEOUT.as_millis() as u64,
        });
        kafka.result(&open).await
    }

    /// Runs transactions, and returns the one that is to be the last.
    async fn serve(&mut self, kafka: &mut sdk::Client) -> Result<Staged> {
        self.open(kafka).await?;
        loop {
            let staged = self.stage(kafka).await?;
            let misbehaves = !self.scene.is_ending();
            if self.transactions_left == 0 && misbehaves {
                self.transactions_left = draw_lifetime(&mut self.seed);
                return Ok(staged);
            }
            self.transactions_left = self.transactions_left.saturating_sub(1);
            if misbehaves && self.seed.one_in(ABORT_ONE_IN) {
                let abort = json!({"do": "end", "commit": false});
                self.step::<bool>(kafka, &abort, staged.began).await?;
                self.note(staged, Outcome::Aborted);
            } else {
                self.commit(kafka, staged).await?;
            }
            if self.scene.library == Library::Kafkajs && self.seed.one_in(RECONNECT_ONE_IN) {
                kafka.result::<()>(&json!({"do": "reconnect"})).await?;
            }
        }
    }

    /// Takes a step of the transaction that `began` then. If it fails although this process has met no fault, that
    /// may be a finding.
    async fn step<T: DeserializeOwned>(
        &self,
        kafka: &mut sdk::Client,
        command: &Value,
        began: Instant,
    ) -> Result<T> {
        let since = began.elapsed();
        let answer = kafka.exchange(command).await;
        let failure = match &answer {
            Ok(answer) => {
                let code = answer["error"]["code"].as_i64();
                code.map(|code| Failure::Refused { code, after: began.elapsed() })
            }
            Err(why) => (!why.is::<Unhealthy>()).then_some(Failure::Hung { since }),
        };
        let recorder = &self.scene.recorder;
        if let Some(finding) = failure.and_then(|failure| calm::judge(&self.id(), failure))
            && recorder.is_calm_since(self.born)
        {
            recorder.found(&finding);
        }
        sdk::result_of(command, answer?)
    }

    /// Waits for input, and sends its outputs in a new transaction.
    async fn stage(&self, kafka: &mut sdk::Client) -> Result<Staged> {
        let mut inputs: Vec<Input> = Vec::new();
        while inputs.is_empty() {
            inputs = kafka.result(&json!({"do": "poll", "id": self.id()})).await?;
        }
        let (index, outputs) = self.begin(&inputs);
        let logs: Vec<_> = outputs.iter().map(|output| &output.log).collect();
        let values: Vec<_> = outputs.iter().map(|output| &output.value).collect();
        let stage = json!({"do": "stage", "logs": logs, "records": values});
        let began = Instant::now();
        let answered: Vec<i64> = self.step(kafka, &stage, began).await?;
        let mut evidence = self.scene.evidence.lock();
        for (output, offset) in evidence.transactions[index].outputs.iter_mut().zip(answered) {
            // A negative offset means that the gateway has named none.
            output.answered = offset.try_into().ok();
        }
        Ok(Staged { index, last_input: *inputs.last().expect("there is input"), began })
    }

    /// Adds a transaction to the evidence before anything of it is sent. Returns its index and its outputs.
    fn begin(&self, inputs: &[Input]) -> (usize, Vec<Output>) {
        let mut evidence = self.scene.evidence.lock();
        let index = evidence.transactions.len();
        let name = format!("{}#{index}", self.id());
        let mut outputs = Vec::new();
        for input in inputs.iter().copied() {
            for log in logs_of(input) {
                let value = format!("{name}.{}", outputs.len());
                outputs.push(Output { value, input, log, answered: None });
            }
        }
        let (group, outcome) = (Some(self.group), Outcome::Abandoned);
        evidence.transactions.push(Transaction { name, group, outputs: outputs.clone(), outcome });
        (index, outputs)
    }

    fn note(&self, staged: Staged, outcome: Outcome) {
        self.scene.evidence.lock().transactions[staged.index].outcome = outcome;
    }

    async fn commit(&self, kafka: &mut sdk::Client, staged: Staged) -> Result<()> {
        self.note(staged, Outcome::Unknown);
        if !self.step::<bool>(kafka, &json!({"do": "end", "commit": true}), staged.began).await? {
            self.note(staged, Outcome::Aborted);
            return Ok(());
        }
        self.note(staged, Outcome::Committed);
        self.scene.note_progress(self.group, staged.last_input).await
    }

    /// Dropping a client kills its process.
    async fn meet_fate(&mut self, mut kafka: sdk::Client, last: Staged) -> Result<()> {
        let fate = FATES[(2 * self.number + self.lives) % FATES.len()];
        self.lives += 1;
        match fate {
            Fate::Killed => Ok(()),
            Fate::KilledForever => {
                self.renamings += 1;
                Ok(())
            }
            Fate::KilledInCommit => {
                let time_left = Duration::from_millis(self.seed.below(100));
                timeout(time_left, self.commit(&mut kafka, last)).await.unwrap_or(Ok(()))
            }
            Fate::Overdue => {
                sleep(TRANSACTION_TIMEOUT + Duration::from_millis(self.seed.below(2_000))).await;
                let committed = self.commit(&mut kafka, last).await;
                leave(kafka).await.and(committed)
            }
            Fate::Fenced => {
                let mut successor = self.scene.transactional_client(COMMAND_TIMEOUT)?;
                let fenced = async {
                    self.open(&mut successor).await?;
                    self.note(last, Outcome::Fenced);
                    // Whatever the client answers, the logs must not get these records.
                    kafka.result::<bool>(&json!({"do": "end", "commit": true})).await
                };
                let fenced = fenced.await;
                leave(kafka).await.and(leave(successor).await).and(fenced.map(drop))
            }
        }
    }
}

/// Leaves the group, so that it needn't wait for the session to expire.
async fn leave(mut kafka: sdk::Client) -> Result<()> {
    timeout(LEAVE_TIMEOUT, kafka.result(&json!({"do": "leave"}))).await.unwrap_or(Ok(()))
}
