//! The faults. Each waits for its effect, so none can pass by doing nothing.

use std::{
    io::{self, Write as _},
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use clap::ValueEnum;
use quorate_client::{Client, Consistency, ErrorKind, OnUnmet, ReadBatch};
use quorate_jepsen_core::{
    op::{Answer, Append, Call},
    payload,
};
use quorate_local::{Process, relay::Route};

use super::{
    load::{OUTBOX, SHARED},
    stage::{FAR, NEAR, Stage},
};
use crate::{
    installed::site::{EVENTUALLY, MACHINES},
    wait::until,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Fault {
    /// A round trip of 200 ms to the source.
    Delay,
    /// The runner can't reach the source.
    Cut,
    /// The runner reaches one of the sites, but gets no answers.
    OneWay,
    /// Kill node 1 of one site, and any node of the other.
    KillNodes,
    /// Pause node 1 of one site, and any node of the other.
    PauseNodes,
    /// Kill the runner, and start another.
    KillRunner,
    /// Pause the runner until a second one has taken over, and let both run.
    TwoRunners,
    /// Set the wall clocks of all nodes forward or back.
    Clocks,
    /// A planned switch.
    Switch,
    /// A planned switch that is killed after the seal, and repeated.
    KilledSwitch,
    /// A forced promotion while the old site accepts appends, and a rejoin.
    Promote,
    /// The same with --max-loss.
    MaxLoss,
    /// An outbox is killed while an answer is lost, and the log forgets its producer.
    Outbox,
}

impl Stage {
    /// Injects a fault, and ends it.
    pub(super) async fn inject(&mut self, fault: Fault) -> Result<()> {
        match fault {
            Fault::Delay => {
                self.route(self.source, FAR);
                // The first answers may rest on proofs from before the delay.
                self.until_healthy().await?;
                self.until_healthy().await?;
                self.route(self.source, NEAR);
            }
            Fault::Cut => self.break_path(self.source, Route::Cut).await?,
            Fault::OneWay => {
                let site = self.seed.below(2) as usize;
                self.break_path(site, Route::OneWay).await?;
            }
            Fault::KillNodes | Fault::PauseNodes => self.stop_nodes(fault).await?,
            Fault::KillRunner => {
                self.runners.iter_mut().try_for_each(|runner| runner.kill().map(drop))?;
                self.runners.clear();
                self.until_stale().await?;
                self.start_runner()?;
            }
            Fault::TwoRunners => {
                self.runners.iter().try_for_each(Process::pause)?;
                self.until_stale().await?;
                self.start_runner()?;
                self.until_healthy().await?;
                self.runners.iter().try_for_each(Process::resume)?;
            }
            Fault::Clocks => self.set_clocks()?,
            Fault::Switch => self.switch(false).await?,
            Fault::KilledSwitch => self.switch(true).await?,
            Fault::Promote => self.promote(None).await?,
            Fault::MaxLoss => self.promote(Some(1000)).await?,
            Fault::Outbox => self.kill_outbox().await?,
        }
        Ok(())
    }

    async fn break_path(&mut self, site: usize, route: Route) -> Result<()> {
        self.route(site, route);
        self.until_stale().await?;
        self.route(site, NEAR);
        Ok(())
    }

    /// Waits until each node of the copy refuses a bounded read.
    async fn until_stale(&self) -> Result<()> {
        let recent = Consistency::bounded(Duration::from_secs(1)).on_unmet(OnUnmet::Fail);
        for node in self.nodes_of(1 - self.source) {
            let refuses = async || match node.describe_log(SHARED[0], &recent).await {
                Err(why) if why.kind() == ErrorKind::TooStale => Ok(()),
                answer => bail!("{answer:?}"),
            };
            until("the copy becomes too old for a bounded read", EVENTUALLY, refuses).await?;
        }
        Ok(())
    }

    /// All other nodes have to keep serving.
    async fn stop_nodes(&mut self, fault: Fault) -> Result<()> {
        let mut machines = [0, self.seed.below(MACHINES as u64) as usize];
        self.seed.shuffle(&mut machines);
        self.recorder.fault(format!("the machines {machines:?} of the sites 0 and 1 stop"));
        for (site, n) in self.sites.iter_mut().zip(machines) {
            match fault {
                Fault::KillNodes => site.nodes[n].kill().map(drop)?,
                _ => site.nodes[n].pause()?,
            }
        }
        self.load.until_served(&[machines[0], MACHINES + machines[1]]).await?;
        for (site, n) in self.sites.iter_mut().zip(machines) {
            match fault {
                Fault::KillNodes => site.start(n)?,
                _ => site.nodes[n].resume()?,
            }
        }
        Ok(())
    }

    /// They stay wrong during the later faults.
    fn set_clocks(&mut self) -> Result<()> {
        for site in &self.sites {
            for (clock, node) in site.clocks.iter().zip(&site.nodes) {
                ensure!(clock.governs(node.id()?)?, "a node has not loaded libfaketime");
                // Much further back, the new certificates would not be valid yet.
                let seconds = *self.seed.pick(&[-60, -5, 30, 3600]);
                site.note(format!("a clock jumps by {seconds} s"));
                clock.set(seconds)?;
            }
        }
        Ok(())
    }

    /// The log has the second of three records when its outbox is killed, but the outbox can't know.
    async fn kill_outbox(&mut self) -> Result<()> {
        let records = self.recorder.fresh_records(3);
        let dir = self.dir.join(format!("outbox{}", records[0]));
        let mut outbox = Process::new(dir.with_extension("log"));
        let start = |outbox: &mut Process| {
            let (stdin, input) = io::pipe()?;
            let mut command = self.cli(self.source, &["append", OUTBOX, "--outbox"])?;
            command.arg(&dir).stdin(stdin);
            outbox.start(command)?;
            anyhow::Ok(input)
        };
        let stage = |input: &mut io::PipeWriter, n: usize| {
            let (log, producer) = (OUTBOX.to_owned(), Some(dir.display().to_string()));
            let call = Append { log, records: vec![records[n]], producer, ..Append::default() };
            let op = self.recorder.invoke(self.load.caller.process, Call::Append(call));
            input.write_all(&[payload::encode(records[n], 0), b"\n".to_vec()].concat()).map(|()| op)
        };
        let stored = async |client: &Client, n: usize| {
            let value = payload::encode(records[n], 0);
            until("the outbox delivers", EVENTUALLY, async || last_batch(client, &value).await)
                .await
        };
        let (client, mut input) = (self.sites[self.source].client()?, start(&mut outbox)?);
        let first = stage(&mut input, 0)?;
        stored(&client, 0).await?;
        // The answer is still on its way when a node shows the record.
        self.route(self.source, Route::Open(Duration::from_secs(1)));
        let second = stage(&mut input, 1)?;
        let batch = stored(&self.nodes_of(self.source)[0], 1).await?;
        outbox.kill()?;
        self.route(self.source, NEAR);
        let (producer, _) = batch.producer().context("the outbox has no producer")?;
        ensure!(client.end_producer(OUTBOX, producer, None).await?, "the producer was not known");
        let third = stage(&mut start(&mut outbox)?, 2)?;
        let status = tokio::time::timeout(EVENTUALLY, outbox.wait()).await??;
        ensure!(status.success(), "the outbox has ended with {status}: {}", outbox.last_lines(5));
        for op in [first, second, third] {
            self.recorder.answer(op, Answer::AppliedUnplaced { kind: "delivered".to_owned() });
        }
        Ok(())
    }
}

/// The last batch of the outbox's log, if it ends with this value.
async fn last_batch(client: &Client, value: &[u8]) -> Result<ReadBatch> {
    let read = client.read(OUTBOX).last(1).consistency(Consistency::linearizable());
    let batch = read.open().await?.next_batch().await?.context("the log is empty")?;
    let last = batch.records().last().context("the batch is empty")??;
    ensure!(last.record.value == value, "the log ends with another record");
    Ok(batch)
}
