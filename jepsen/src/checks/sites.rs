//! After each healing, the copies catch up. At the end, all replicas of all sites are equal.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_client::{Client, Consistency, ErrorKind, LogInfo};
use quorate_jepsen_core::op::ReplicaLog;

use crate::{
    finding::Finding,
    record::Remark,
    wait::{TIMEOUT, until_slowly},
    world::{World, cluster::Cluster, mirror},
};

/// On a busy machine, a proof takes seconds to reach the end of a chain.
const PROOF: Duration = Duration::from_secs(10);

/// Waits until every copy has proven that it has what the source had when this was called.
pub async fn until_copied(world: &World) -> Result<()> {
    let sites = mirror::sites(world);
    let Some(source) = sites.get(world.source()) else { return Ok(()) };
    let are_copied = async || {
        let logs = mirror::logs(source).await?;
        for (number, site) in sites.iter().enumerate().filter(|(n, _)| *n != world.source()) {
            let client = site.client()?.with_timeout(PROOF);
            let copied = try_join_all(logs.iter().map(|log| is_copied(world, &client, log))).await;
            copied.with_context(|| format!("site {number}"))?;
        }
        Ok(())
    };
    let copied = until_slowly("the copies catch up", TIMEOUT, are_copied).await;
    Ok(copied.map_err(|why| Finding { name: "copy-behind", what: format!("{why:#}") })?)
}

async fn is_copied(world: &World, site: &Client, log: &LogInfo) -> Result<()> {
    let copy = match site.describe_log(&log.name, &Consistency::linearizable()).await {
        // Clients may have deleted it since. The comparison at the end finds a missing log.
        Err(why) if why.kind() == ErrorKind::LogNotFound => return Ok(()),
        answer => answer?.0,
    };
    if copy.incarnation == log.incarnation && copy.next_offset < log.next_offset {
        let what = format!(
            "a copy of {} ends at {} in a linearizable read, after its source had reached {}",
            log.name, copy.next_offset, log.next_offset
        );
        world.recorder.found(&Finding { name: "stale-read", what });
    }
    Ok(())
}

/// Compares the logs and the cursors of all sites after the load, and lets each verify its replicas.
pub(super) async fn compare(world: &World) -> Result<()> {
    let sites = mirror::sites(world);
    // A failure may have left a link in any state.
    let has_failed = world.recorder.remarks().iter().any(|it| matches!(it, Remark::Failure(..)));
    if sites.is_empty() || has_failed {
        return Ok(());
    }
    until_copied(world).await?;
    let are_equal = async || {
        let mut names = Vec::new();
        for site in &sites {
            names.extend(mirror::logs(site).await?.into_iter().map(|log| log.name));
        }
        names.sort();
        names.dedup();
        equal_replicas(&sites, &names).await?;
        for site in &sites {
            equal_cursors(&sites[world.source()], site, &names).await?;
        }
        Ok(names.len())
    };
    let compared = async {
        let count = until_slowly("after the load", TIMEOUT, are_equal).await?;
        try_join_all(sites.iter().map(|site| site.run("verify"))).await?;
        anyhow::Ok(count)
    };
    let count =
        compared.await.map_err(|why| Finding { name: "sites-differ", what: format!("{why:#}") })?;
    world.recorder.summarize(format!("{count} logs are equal at {} sites", sites.len()));
    Ok(())
}

/// Reads logs from all of their replicas at these sites. Returns each log once, if they all agree.
pub async fn equal_replicas(sites: &[Arc<Cluster>], logs: &[String]) -> Result<Vec<ReplicaLog>> {
    let mut agreed: Vec<ReplicaLog> = Vec::new();
    for site in sites {
        let view = site.view().await;
        for (number, log) in logs.iter().enumerate() {
            let voters = view.voters(view.layout().group_of(log));
            ensure!(!voters.is_empty(), "no replica of {log} answers");
            for node in voters {
                let replica = site.api(node)?.read_all(log).await?;
                match agreed.get(number) {
                    Some(first) => ensure!(
                        *first == ReplicaLog { node: first.node, ..replica },
                        "{log} differs between n{} and n{node}",
                        first.node
                    ),
                    None => agreed.push(replica),
                }
            }
        }
    }
    Ok(agreed)
}

/// A copy may have cursors of its own in addition to those of its source.
async fn equal_cursors(source: &Cluster, copy: &Cluster, logs: &[String]) -> Result<()> {
    let source = &source.client()?;
    let copy = &copy.client()?;
    let comparisons = logs.iter().map(|log| async move {
        for cursor in source.cursors(log).await? {
            let copied = copy.cursor(log, &cursor.name).await?.offset;
            ensure!(
                copied == cursor.offset,
                "cursor {} of {log} is at {}, and its copy at {copied}",
                cursor.name,
                cursor.offset
            );
        }
        Ok(())
    });
    try_join_all(comparisons).await.map(drop)
}
