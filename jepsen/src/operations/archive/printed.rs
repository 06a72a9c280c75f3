//! Runs `quorate restore`, and reads what it has written.

use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_client::{Client, Consistency};
use quorate_proto::kafka::TRANSACTION_LOG_PREFIX;
use serde::Deserialize;

use crate::{
    checks::archive::restored::{Cursor, Shown},
    finding::Finding,
    nemesis::strike::{OWN_LOGS, OWN_TOPICS},
    workload::{expiry::end_of_puts, scheduled},
    world::{archive::records::read, commands},
};

/// The part of a plan that is checked.
#[derive(Debug, Deserialize)]
pub(super) struct Plan {
    pub archive: Option<Round>,
    pub logs: Vec<Shown>,
    pub groups: Vec<Group>,
}

#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Round {
    pub chain: u64,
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
        plan.logs.retain(|log| is_checked(&log.original));
        Ok(plan)
    }

    /// Stands in for the plan of a restore that has finished without printing it.
    pub(super) async fn of_finished(target: &Client) -> Result<Self> {
        let page = target.list_logs("", 0, None, &Consistency::linearizable()).await?;
        ensure!(page.next_page.is_none(), "the logs don't fit on one page");
        let names = page.logs.into_iter().map(|log| log.name).filter(|name| is_checked(name));
        let logs = names.map(|original| Shown { original, ..Shown::default() }).collect();
        let listed = Self { archive: None, logs, groups: Vec::new() };
        Ok(Self { logs: listed.read_back(target, "").await?, ..listed })
    }

    pub(super) fn round(&self) -> Result<Round> {
        self.archive.context("the plan names no round")
    }

    /// The logs as the target cluster serves them.
    pub(super) async fn read_back(&self, target: &Client, prefix: &str) -> Result<Vec<Shown>> {
        let reads = self.logs.iter().map(async |planned| {
            let name = format!("{prefix}{}", planned.original);
            let (info, _) = target.describe_log(&name, &Consistency::linearizable()).await?;
            ensure!(info.copying.is_empty(), Finding { name: "restore-unfinished", what: name });
            let cursors = target.cursors(&name).await?.into_iter();
            let mut records = read(target.read(&name)).await?;
            let mut next_offset = info.next_offset;
            if planned.original.starts_with(TRANSACTION_LOG_PREFIX) {
                // Only these rows expire after a restore. Deletions past the plan's end are the target's own.
                let restored_end = planned.next_offset.max(end_of_puts(target, &name).await?);
                next_offset = next_offset.min(restored_end);
                records.retain(|offset, _| *offset < next_offset);
            }
            Ok(Shown {
                created_ms: info.created_ms,
                start_offset: info.start_offset,
                next_offset,
                cursors: cursors.map(|c| Cursor { name: c.name, offset: c.offset }).collect(),
                records: Some(records),
                ..planned.clone()
            })
        });
        try_join_all(reads).await
    }

    /// Checks that the logs which were read back are those of the plan.
    pub(super) fn check_against(&self, restored: &[Shown]) -> Result<(), Finding> {
        let outline = |log: &Shown| (log.start_offset..log.next_offset, log.cursors.clone());
        for (planned, restored) in self.logs.iter().zip(restored) {
            let name = &planned.original;
            let planned = outline(planned);
            let restored = outline(restored);
            if planned != restored {
                let what = format!("{name} was planned as {planned:?}, but is {restored:?}");
                return Err(Finding { name: "plan-differs", what });
            }
        }
        Ok(())
    }
}

/// The audit log gets another name, and faults change their own logs at both sites. Scheduled
/// records have a check of their own.
fn is_checked(log: &str) -> bool {
    !log.ends_with(quorate_proto::route::AUDIT_LOG)
        && !log.starts_with(OWN_LOGS)
        && !log.starts_with(OWN_TOPICS)
        && !scheduled::owns(log)
}
