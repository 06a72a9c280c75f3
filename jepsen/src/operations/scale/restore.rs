//! A group is restored in place, and its old majority wakes up with appends waiting in its sockets.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use quorate_jepsen_core::ids::Node;
use tokio::time::sleep;

use super::admin::{Admin, probes};
use crate::{checks, finding::Finding, readback, wait::TIMEOUT, world::commands};

/// Time for the appends to reach the paused nodes.
const QUEUED_AFTER: Duration = Duration::from_millis(200);
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

/// The record that the survivor lacks.
const ONLY_ARCHIVED: &str = "only archived";

/// The history ends before the fork, because its checkers know only forks of whole sites.
pub(super) async fn in_place(admin: &Admin<'_>) -> Result<()> {
    let Admin { context, site } = admin;
    context.loads.stop(context.world).await?;
    readback::collect(site, &context.world.recorder, &context.loads.logs).await?;
    admin.create_probes().await?;
    let mut logs = probes();
    context.seed().shuffle(&mut logs);
    let log = logs.pop().context("there are no probes")?;
    let client = site.client()?.with_timeout(TIMEOUT);
    client.append(&log, ["before"]).await?;

    let view = site.wait_converged().await?;
    let group = view.layout().group_of(&log);
    let leader = view.leader(group)?.node;
    let follower = view.voters(group).into_iter().find(|node| *node != leader);
    let lost = [leader, follower.context("the group has one voter")?];
    let first = view.voters(0);
    let left = first.iter().filter(|node| !lost.contains(node)).count();
    ensure!(2 * left > first.len(), "group 0 would lose its majority too; use more nodes");
    let survivor = view.voters(group).into_iter().find(|node| !lost.contains(node));
    let survivor = site.machine(survivor.context("the group has two voters")?);
    survivor.stop().await?;
    client.append(&log, [ONLY_ARCHIVED]).await?;
    back_up(admin, &log).await?;
    context.note(format!("pause {lost:?}, the majority of group {group}"));
    signal(admin, &lost, libc::SIGSTOP)?;
    survivor.start()?;
    let restored = admin.insist(&format!("restore --group {group} --yes")).await;
    let mut acknowledged = resume_with_appends(admin, &lost, &log).await?;
    restored?;

    site.client()?.with_timeout(TIMEOUT).append(&log, ["after"]).await?;
    acknowledged.extend(["before", "after"].map(String::from));
    site.settle_placement().await?;
    let records = admin.run(&format!("read {log}")).await?;
    acknowledged.retain(|record| !records.lines().any(|line| line == record));
    let what = format!("{log} lacks the acknowledged records {acknowledged:?}");
    ensure!(acknowledged.is_empty(), Finding { name: "fork-lacks-record", what });
    admin.insist("verify --deep").await?;
    back_up(admin, &log).await?;
    check_archived(admin, &log, 1, &format!("before\n{ONLY_ARCHIVED}\n")).await?;
    check_archived(admin, &log, 2, &records).await?;
    checks::before_retiring(context.world, site).await?;
    site.remove_data();
    Ok(())
}

/// Runs a command whose last option is the archive's folder, which may have spaces in its path.
async fn with_archive(admin: &Admin<'_>, args: &[&str]) -> Result<()> {
    admin.context.note(format!("quorate {} ARCHIVE", args.join(" ")));
    let mut command = admin.site.cli(args)?;
    command.arg(admin.site.dir().join("archive-of-fork"));
    commands::run(command).await.map(drop)
}

async fn back_up(admin: &Admin<'_>, log: &str) -> Result<()> {
    with_archive(admin, &["archive", "run", "--once", "--logs", log, "--to"]).await
}

async fn check_archived(admin: &Admin<'_>, log: &str, round: u32, expected: &str) -> Result<()> {
    let prefix = format!("round-{round}/");
    let option = format!("--round={round}");
    with_archive(admin, &["restore", "--yes", &option, "--prefix", &prefix, "--archive"]).await?;
    let records = admin.run(&format!("read {prefix}{log}")).await?;
    let what = format!("in round {round}, {log} has {records:?} instead of {expected:?}");
    ensure!(records == expected, Finding { name: "archive-differs-from-fork", what });
    Ok(())
}

fn signal(admin: &Admin<'_>, nodes: &[Node], signal: i32) -> Result<()> {
    nodes.iter().try_for_each(|node| admin.site.machine(*node).signal(signal))
}

/// Returns the records that were acknowledged. A node may pass an append on to the fork.
async fn resume_with_appends(admin: &Admin<'_>, lost: &[Node], log: &str) -> Result<Vec<String>> {
    let mut appends = Vec::new();
    for node in lost {
        let client = admin.site.client()?.with_timeout(ANSWERED_WITHIN);
        let client = client.pinned_to(&client.node_at(&admin.site.url(*node))?);
        let record = format!("through n{node}");
        appends.push(async move {
            let appended = client.append(log, [record.clone()]).await;
            appended.is_ok().then_some(record)
        });
    }
    let resume = async {
        sleep(QUEUED_AFTER).await;
        admin.context.note(format!("resume {lost:?}"));
        signal(admin, lost, libc::SIGCONT)
    };
    let (answers, resumed) = tokio::join!(join_all(appends), resume);
    resumed?;
    Ok(answers.into_iter().flatten().collect())
}
