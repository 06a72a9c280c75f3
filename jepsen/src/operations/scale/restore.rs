//! A group is restored in place, and its old majority wakes up with appends waiting in its sockets.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::future::join_all;
use quorate_jepsen_core::ids::Node;
use tokio::time::sleep;

use super::admin::{Admin, probes};
use crate::{checks, finding::Finding, readback, wait::TIMEOUT};

/// Time for the appends to reach the paused nodes.
const QUEUED_AFTER: Duration = Duration::from_millis(200);
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);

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
    context.note(format!("pause {lost:?}, the majority of group {group}"));
    signal(admin, &lost, libc::SIGSTOP)?;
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
    checks::before_retiring(context.world, site).await?;
    site.remove_data();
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
