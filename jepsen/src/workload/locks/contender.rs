//! Runs a job under `quorate lock`, watches how long it lives, and takes the lock away from it.

use std::{fs::File, io, process::Stdio, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_client::{Client, CursorMode, CursorPlace};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::{Instant, sleep},
};

use super::checker::{Fate, Tenure};
use crate::world::cluster::Cluster;

pub(super) const LEASE: Duration = Duration::from_secs(4);

/// The checker counts a lease from the start of the command, so a command waits for only a part of one.
const WAIT: &str = "2s";

/// The job prints its token, and echoes its input until that ends. It uses all its time after SIGTERM.
const JOB: &str = r#"trap '' TERM; echo "$QUORATE_LOCK_TOKEN"; exec cat"#;

/// The holders meet these in turns.
const FATES: [Fate; 5] =
    [Fate::CursorMoved, Fate::Finished, Fate::CursorDeleted, Fate::CursorMoved, Fate::Killed];

/// An eviction is repeated while the job stops, so that it falls between any two requests of the waiters.
const EVICTION_ATTEMPTS: usize = 16;

const PAUSE: Duration = Duration::from_millis(50);
const CURSOR: &str = "lock";
const EXIT_LOCK_LOST: i32 = 76;

/// What all contenders share.
#[derive(Debug)]
pub(super) struct Contest {
    pub site: Arc<Cluster>,
    pub client: Client,
    pub name: String,
    /// For the messages of the commands.
    pub messages: File,
    pub began: Instant,
    pub tenures: Mutex<Vec<Tenure>>,
}

/// The pipes of a job, which exits when they are dropped.
struct Job {
    input: ChildStdin,
    output: Lines<BufReader<ChildStdout>>,
}

impl Job {
    async fn is_alive(&mut self) -> io::Result<bool> {
        match self.input.write_all(b"\n").await {
            Ok(()) => Ok(self.output.next_line().await?.is_some()),
            Err(why) if why.kind() == io::ErrorKind::BrokenPipe => Ok(false),
            Err(why) => Err(why),
        }
    }
}

impl Contest {
    /// Runs one command after another, as a service manager would.
    pub async fn contend(self: Arc<Self>) -> Result<()> {
        loop {
            self.run_command().await?;
            sleep(PAUSE).await;
        }
    }

    fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    fn spawn(&self) -> Result<(Child, Job)> {
        let lease = format!("{}s", LEASE.as_secs());
        let mut command =
            self.site.cli(&["lock", &self.name, "--lease", &lease, "--wait", WAIT])?;
        command.args(["--", "sh", "-c", JOB]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(self.messages.try_clone()?);
        let mut process = Command::from(command).kill_on_drop(true).spawn()?;
        let input = process.stdin.take().expect("it is piped");
        let output = BufReader::new(process.stdout.take().expect("it is piped")).lines();
        Ok((process, Job { input, output }))
    }

    async fn run_command(&self) -> Result<()> {
        let asked_ms = self.now_ms();
        let (mut process, mut job) = self.spawn()?;
        let Some(line) = job.output.next_line().await? else {
            // The lock was busy, or the cluster didn't answer.
            process.wait().await?;
            return Ok(());
        };
        let token = line.parse().with_context(|| format!("the token {line:?}"))?;
        let (index, fate) = self.begin(token, asked_ms);
        if fate == Fate::Killed {
            process.start_kill()?;
        }
        // A job that should be stopped gets the time to meet its successor.
        let lifetime = if fate == Fate::Finished { LEASE / 4 } else { 2 * LEASE };
        let (watched, has_evicted) =
            tokio::join!(self.watch(job, index, lifetime), self.evict(fate));
        watched?;
        let has_lost = process.wait().await?.code() == Some(EXIT_LOCK_LOST);
        self.tenures.lock()[index].was_evicted = has_evicted && has_lost;
        Ok(())
    }

    /// Adds a tenure, and returns its index and its fate.
    fn begin(&self, token: u64, asked_ms: u64) -> (usize, Fate) {
        let mut tenures = self.tenures.lock();
        let index = tenures.len();
        let fate = FATES[index % FATES.len()];
        let began_ms = self.now_ms();
        tenures.push(Tenure {
            token,
            fate,
            asked_ms,
            began_ms,
            alive_ms: None,
            was_evicted: false,
        });
        (index, fate)
    }

    async fn watch(&self, mut job: Job, index: usize, lifetime: Duration) -> Result<()> {
        let deadline = Instant::now() + lifetime;
        while Instant::now() < deadline {
            let sent_ms = self.now_ms();
            if !job.is_alive().await? {
                break;
            }
            self.tenures.lock()[index].alive_ms = Some(sent_ms);
            sleep(PAUSE).await;
        }
        Ok(())
    }

    /// Returns whether the cluster has confirmed an eviction. During a fault, it may not answer.
    async fn evict(&self, fate: Fate) -> bool {
        let log = format!("_locks/{}", self.name);
        let client = &self.client;
        for attempt in 0..EVICTION_ATTEMPTS {
            let is_confirmed = match fate {
                Fate::CursorMoved => {
                    let to = Some(CursorPlace::Oldest);
                    client.set_cursor(&log, CURSOR, CursorMode::Ordered, to, None).await.is_ok()
                }
                Fate::CursorDeleted => client.delete_cursor(&log, CURSOR).await.is_ok(),
                Fate::Killed | Fate::Finished => false,
            };
            if !is_confirmed {
                return attempt > 0;
            }
            sleep(PAUSE).await;
        }
        true
    }
}
