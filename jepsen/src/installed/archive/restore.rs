//! Runs `quorate restore`, and reads what it has written.

use std::process::Command;

use anyhow::{Context as _, Result};
use quorate_client::{Client, Consistency, Read, ReadBatch};
use serde::Deserialize;

use super::{
    check::{Cursor, Shown},
    ledger::{Records, Stored},
};
use crate::installed::{Finding, commands};

/// The part of a plan that is checked.
#[derive(Debug, Deserialize)]
pub(super) struct Plan {
    pub archive: Option<Round>,
    pub logs: Vec<Shown>,
    pub groups: Vec<Group>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Round {
    pub round: u64,
    pub complete_until_ms: u64,
    pub completed_ms: u64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Group {
    pub group: u32,
    pub source: String,
    pub missing_after_ms: u64,
}

/// The value of `--at`.
pub(super) fn moment(ms: u64) -> Result<String> {
    Ok(jiff::Timestamp::from_millisecond(ms.cast_signed())?.to_string())
}

impl Plan {
    /// Runs a restore, or its dry run.
    pub(super) async fn of(mut restore: Command) -> Result<Self> {
        #[derive(Deserialize)]
        struct Printed {
            plan: Plan,
        }
        restore.args(["--output", "json"]);
        let printed = commands::run(restore).await?;
        let mut plan = serde_json::from_str::<Printed>(&printed).context(printed)?.plan;
        plan.logs.retain(|log| !log.original.starts_with("_quorate/"));
        Ok(plan)
    }

    pub(super) fn round(&self) -> Result<Round> {
        self.archive.context("the plan names no round")
    }

    /// The logs as the target cluster serves them.
    pub(super) async fn read_back(&self, target: &Client, prefix: &str) -> Result<Vec<Shown>> {
        let mut logs = Vec::new();
        for planned in &self.logs {
            let name = format!("{prefix}{}", planned.original);
            let (info, _) = target.describe_log(&name, &Consistency::linearizable()).await?;
            let cursors = target.cursors(&name).await?.into_iter();
            logs.push(Shown {
                start_offset: info.start_offset,
                next_offset: info.next_offset,
                cursors: cursors.map(|c| Cursor { name: c.name, offset: c.offset }).collect(),
                records: Some(read(target.read(&name)).await?),
                ..planned.clone()
            });
        }
        Ok(logs)
    }

    /// Checks that the logs which were read back are those of the plan.
    pub(super) fn check_against(&self, restored: &[Shown]) -> Result<(), Finding> {
        let outline = |log: &Shown| (log.start_offset..log.next_offset, log.cursors.clone());
        for (planned, restored) in self.logs.iter().zip(restored) {
            let (name, planned, restored) =
                (&planned.original, outline(planned), outline(restored));
            if planned != restored {
                let what = format!("{name} was planned as {planned:?}, but is {restored:?}");
                return Err(Finding { name: "plan-differs", what });
            }
        }
        Ok(())
    }
}

pub(super) async fn read(read: Read) -> quorate_client::Result<Records> {
    let mut reader = read.consistency(Consistency::linearizable()).open().await?;
    let mut records = Records::new();
    while let Some(batch) = reader.next_batch().await? {
        add(&mut records, &batch)?;
    }
    Ok(records)
}

pub(super) fn add(records: &mut Records, batch: &ReadBatch) -> quorate_client::Result<()> {
    let producer = batch.producer().map(|(id, sequence)| (id.0, sequence));
    for read in batch.records() {
        let read = read?;
        let value = String::from_utf8_lossy(&read.record.value).into_owned();
        records.insert(read.offset, Stored { value, timestamp_ms: read.timestamp_ms, producer });
    }
    Ok(())
}
