//! The rehearsals of a recovery. They run under load, and must find nothing wrong with sound copies.

use std::process::Command;

use anyhow::{Result, ensure};
use serde::Deserialize;

use super::{Context, Course, Operation};
use crate::{
    checks::sites,
    finding::Finding,
    world::{archive::now_ms, commands, mirror::LINK, needs::Need, topology::Service},
};

pub(super) const ALL: &[Operation] = &[
    Operation {
        name: "drill-link",
        what: "Checks that the mirror could take over, and compares it with its source.",
        needs: &[Need::Service(Service::Mirror)],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(link(context)),
    },
    Operation {
        name: "drill-archive",
        what: "Rehearses a restore in a temporary cluster.",
        needs: &[Need::Service(Service::Archiver)],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(archive(context)),
    },
];

/// What `drill archive` prints.
#[derive(Debug, Deserialize)]
struct Rehearsed {
    recovery_point_ms: u64,
    records: u64,
}

async fn link(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let mut drill = world.site(1 - world.source()).cli(&["drill", "link", LINK, "--from"])?;
    drill.arg(world.site(world.source()).profile());
    pass(drill).await?;
    sites::verify(world).await
}

async fn archive(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let archive = world.archive()?;
    let began_ms = now_ms();
    archive.until_current().await?;
    let drill = world.site(archive.site).cli(&["drill", "archive"])?;
    let report: Rehearsed = serde_json::from_str(&pass(archive.store.for_reading(drill)).await?)?;
    ensure!(report.records > 0, "the drill has restored no record");
    // A round without changes is not stored, so the stated time may be that of the one before.
    let earliest_ms = began_ms - archive.every.as_millis() as u64;
    ensure!(
        !archive.has_true_times() || (earliest_ms..=now_ms()).contains(&report.recovery_point_ms),
        "the archive was current at {began_ms}, but the drill reports {report:?}"
    );
    Ok(())
}

/// Runs a drill that has to pass, and returns its report.
async fn pass(mut drill: Command) -> Result<String> {
    drill.args(["--output", "json"]);
    let ended = commands::output(drill).await?;
    let report = String::from_utf8(ended.stdout)?;
    let what = format!("{report}{}", String::from_utf8_lossy(&ended.stderr));
    ensure!(ended.status.success(), Finding { name: "drill-failed", what });
    Ok(report)
}
