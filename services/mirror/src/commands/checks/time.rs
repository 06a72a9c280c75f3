//! The checks that a change of site keeps dates right, and expires nothing.
//!
//! A mirror continues its source's ages. Below format level 15 it knows only the dates, so these checks
//! count what it would delete at once.

use futures::{StreamExt, stream};
use quorate_client::{Client, LogInfo};
use quorate_kit::{
    exit::Failure,
    findings::{Report, some_of},
    output::units,
    overdue,
};
use quorate_proto::{alarms, time::WRONG_MS};

use super::{super::time, Checks, Side};
use crate::site::{Site, is_copy};

/// What is overdue by less is not counted. Any election may cost a record as much of its time.
const TOLERANCE_MS: u64 = 600_000;

/// A source trims in steps of this fraction of the maximum age.
const STEPS: u64 = 100;

/// Logs that are examined at once.
const PARALLEL: usize = 16;

const UPGRADE: &str = "Upgrade all of its nodes to 0.10.0, which keeps them";

impl Checks<'_> {
    pub(super) fn clocks(&self, report: &mut Report) {
        if self.mirror.nodes.statuses.is_empty() {
            return;
        }
        report.begin("clocks");
        let source = self.source.iter().map(|source| ("source", source));
        for (role, side) in source.chain([("mirror", &self.mirror)]) {
            let alarms = alarms::joined(side.nodes.statuses.iter());
            for alarm in alarms.iter().filter(|alarm| alarm.name == alarms::CLOCK_WRONG) {
                let what = side.qualify(&format!("at the {role}: {}", alarm.text));
                self.harm(report, what).fix(side.command("status"));
            }
        }
        let offset = |side: &Side<'_>| side.nodes.clock_offset_ms;
        if let Some((source, mirror)) =
            self.source.as_ref().and_then(offset).zip(offset(&self.mirror))
            && source.abs_diff(mirror) > WRONG_MS
        {
            let what = format!(
                "the mirror's time is {} {} the source's. Check the time service at both sites",
                time(source.abs_diff(mirror)),
                if mirror > source { "ahead of" } else { "behind" }
            );
            self.harm(report, what).fix(self.mirror.command("status"));
        }
    }

    pub(super) async fn expiry(&self, report: &mut Report) {
        report.begin("expiry");
        // The source has the logs that a switch would still copy.
        let original = self.original();
        let logs = original.logs.values().map(|log| &log.info).collect();
        if let Some(loss) = loss(self.mirror.site, &original.site.client, logs).await {
            report.fail(format!("{loss}. {UPGRADE}")).fix(self.mirror.command("upgrade finish"));
        }
    }
}

/// Refuses to make a site's copies writable if it would delete records or rows at once.
pub async fn refuse_expiry(client: &Client, name: &str) -> Result<(), Failure> {
    let site = Site::read_available(client, name).await?;
    if keeps_ages(&site) {
        return Ok(());
    }
    let logs = site.list().await?.logs;
    let Some(loss) = loss(&site, client, logs.values().collect()).await else { return Ok(()) };
    Err(Failure::refused(format!("nothing was changed: {loss}"))
        .advise(format!("{UPGRADE}. To let them expire, add --skip-checks")))
}

fn keeps_ages(mirror: &Site) -> bool {
    mirror.rows.iter().all(|row| row.keeps_ages || !is_copy(row))
}

/// What the mirror would delete of these logs, which `client` can read. A log that can't be examined counts as a loss.
async fn loss(mirror: &Site, client: &Client, logs: Vec<&LogInfo>) -> Option<String> {
    if keeps_ages(mirror) {
        return None;
    }
    let losses: Vec<_> = logs.into_iter().map(|log| loss_in(client, log)).collect();
    let losses: Vec<_> = stream::iter(losses).buffered(PARALLEL).collect().await;
    let losses = some_of(losses.into_iter().flatten());
    (!losses.is_empty()).then(|| {
        format!(
            "the mirror would delete {losses} at once. They are past their age limit by their dates, \
             which are too early if the source has had a long outage"
        )
    })
}

async fn loss_in(client: &Client, log: &LogInfo) -> Option<String> {
    let now_ms = units::now_ms().saturating_sub(TOLERANCE_MS);
    let step_ms = log.retention.and_then(|retention| retention.max_age_ms).unwrap_or(0) / STEPS;
    let counted = tokio::try_join!(
        overdue::records(client, log, now_ms.saturating_sub(step_ms)),
        overdue::rows(client, log, now_ms)
    );
    let name = &log.name;
    match counted {
        Ok((0, 0)) => None,
        Ok((records, 0)) => Some(format!("{} of the records of {name}", units::grouped(records))),
        Ok((_, rows)) => Some(format!("{} of the rows of {name}", units::grouped(rows))),
        Err(error) => Some(format!("an unknown part of {name} ({})", error.message())),
    }
}
