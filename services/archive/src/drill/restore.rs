//! Runs `quorate restore` on the temporary cluster, and reads its answer.

use std::{convert::Infallible, time::Duration};

use quorate_client::{Client, Consistency};
use quorate_kit::{
    exit::Failure,
    listing::Listing,
    output::{Output, progress::Progress},
};
use serde::Deserialize;
use serde_json::Value;

use super::{ArchiveDrillArgs, Stage};
use crate::restore::{UNFINISHED, round_option};

const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The plan, or why the restore has failed.
pub type Restored = Result<Plan, String>;

#[derive(Deserialize)]
struct Answer {
    plan: Plan,
}

#[derive(Deserialize)]
pub struct Plan {
    pub archive: Round,
    pub records: u64,
    pub bytes: u64,
    pub logs: Vec<Log>,
    pub incomplete_topics: Vec<Topic>,
    /// What the restore has worked around.
    #[serde(default)]
    pub damage: Vec<Damage>,
}

#[derive(Deserialize)]
pub struct Round {
    pub chain: u64,
    pub round: u64,
    pub complete_until_ms: u64,
    pub missing_groups: Vec<u32>,
}

#[derive(Deserialize)]
pub struct Log {
    pub name: String,
    pub original: String,
}

#[derive(Deserialize)]
pub struct Topic {
    pub topic: String,
    pub missing_partitions: Vec<u32>,
}

#[derive(Deserialize)]
pub struct Damage {
    pub object: String,
    pub problem: String,
}

pub async fn plan(args: &ArchiveDrillArgs, stage: &Stage<'_>) -> Result<Restored, Failure> {
    call(args, stage, "--dry-run").await
}

pub async fn run(
    args: &ArchiveDrillArgs,
    stage: &Stage<'_>,
    bytes: u64,
    output: Output,
) -> Result<Restored, Failure> {
    let progress = Progress::bytes(output, Some(bytes));
    tokio::select! {
        restored = call(args, stage, "--yes") => restored,
        never = show(&progress, &stage.client), if !output.is_json() => match never {},
    }
}

async fn show(progress: &Progress, client: &Client) -> Infallible {
    loop {
        tokio::time::sleep(PROGRESS_INTERVAL).await;
        // If the node fails, the restore reports it.
        if let Ok(Listing { logs, .. }) = Listing::of(client, "", &Consistency::eventual()).await {
            let records = logs.iter().map(|log| log.next_offset - log.start_offset).sum();
            progress.at(logs.iter().map(|log| log.total_bytes()).sum(), records);
        }
    }
}

async fn call(args: &ArchiveDrillArgs, stage: &Stage<'_>, mode: &str) -> Result<Restored, Failure> {
    let mut command = tokio::process::Command::from((stage.quorate)());
    command
        .args(["restore", "--no-pin", "--no-precheck", "--output", "json", mode])
        .arg(format!("--archive={}", args.url));
    command.args(args.logs.iter().map(|pattern| format!("--logs={pattern}")));
    // Only a whole round can be compared with the archive.
    if let Some(at) = &args.at {
        match round_option(&args.store.open(&args.url).await?, at.ms).await {
            Ok(round) => command.arg(format!("--round={round}")),
            Err(failure) => return Ok(Err(failure.to_string())),
        };
    }
    let ended = command.args(args.store.words()).output().await;
    let ended = ended.map_err(|why| Failure::refused(format!("can't start the restore: {why}")))?;
    if ended.status.success() {
        let answer = serde_json::from_slice::<Answer>(&ended.stdout);
        let unreadable = |why| Failure::refused(format!("can't read the restore's answer: {why}"));
        return Ok(Ok(answer.map_err(unreadable)?.plan));
    }
    let errors = String::from_utf8_lossy(&ended.stderr);
    let last = errors.lines().next_back().unwrap_or_default();
    match serde_json::from_str::<Value>(last).unwrap_or_default()["error"]["message"].as_str() {
        // The temporary cluster is deleted, so the state of its logs doesn't matter.
        Some(message) => Ok(Err(message.replace(&format!("; {UNFINISHED}"), ""))),
        None => Err(Failure::refused(format!("the restore ended with {}: {last}", ended.status))),
    }
}
