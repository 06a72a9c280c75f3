//! Turns archive reads on again, so that a history that is larger than the disks needs no copy.

use std::time::Duration;

use quorate_client::{ArchiveFailure, Client, Error, ErrorKind};
use quorate_kit::output::Output;

use super::{
    commands,
    plan::{Log, Plan},
    target::Target,
};

/// How long the target may take to show that it reads the archive.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that is only slow, as with its first search of a long chain, gets this many attempts.
const PROBES: u32 = 12;

/// Returns the commands for the logs whose archive reads stay off. With the setting but without the
/// archive, readers that begin at the oldest record would fail.
pub(super) async fn resume(plan: &Plan, target: &Target, output: Output) -> Vec<String> {
    let client = &target.client;
    let is_on = |log: &Log| target.logs.get(&log.name).is_some_and(|copy| copy.archive_reads);
    let logs = plan.logs.iter().filter(|log| log.info.archive_reads && !is_on(log));
    let logs: Vec<&Log> = logs.collect();
    let has_history = |log: &&&Log| {
        log.trimmed_on_request < log.offsets.start
            && log.gaps.iter().all(|gap| gap.end != log.offsets.start)
    };
    let mut done = 0;
    let turn_on = async {
        // The settings of an earlier restore's logs are the operator's.
        if plan.is_repeated {
            return Ok(());
        }
        if let Some(log) = logs.iter().find(has_history) {
            probe(client, log).await?;
        }
        for log in &logs {
            client.set_archive_reads(&log.name, true, None).await?;
            done += 1;
        }
        Ok::<(), Error>(())
    };
    if let Err(error) = turn_on.await {
        output.note(&format!("warning: can't turn archive reads on: {}", error.message()));
    }
    logs[done..].iter().map(|log| commands::archive_reads(&log.name)).collect()
}

async fn probe(client: &Client, log: &Log) -> Result<(), Error> {
    client.set_archive_reads(&log.name, true, None).await?;
    let hasty = client.with_timeout(PROBE_TIMEOUT);
    let mut attempts = 1;
    let read = loop {
        let read = hasty
            .read(&log.name)
            .uncompacted()
            .from_offset(log.offsets.start - 1)
            .max_records(1)
            .open()
            .await;
        let is_slow = read.as_ref().is_err_and(|error| {
            matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Deadline)
                && matches!(error.archive_failure(), None | Some(ArchiveFailure::Slow))
        });
        if !is_slow || attempts == PROBES {
            break read;
        }
        attempts += 1;
    };
    if read.is_err() {
        client.set_archive_reads(&log.name, false, None).await?;
    }
    read.map(drop)
}
