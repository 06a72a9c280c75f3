//! After each healing, the copies catch up. At the end, all replicas of all sites are equal.

use std::{sync::Arc, time::Instant};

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

/// Waits until every copy has proven that it has what the source had when this was called.
pub async fn until_copied(world: &World) -> Result<()> {
    let sites = mirror::sites(world);
    let Some(source) = sites.get(world.source()) else { return Ok(()) };
    let copied = async {
        let logs =
            until_slowly("listing logs", TIMEOUT, async || mirror::logs(source).await).await?;
        let listed = Instant::now();
        for (number, site) in sites.iter().enumerate().filter(|(n, _)| *n != world.source()) {
            let client = site.client()?;
            let are_copied = async || {
                try_join_all(logs.iter().map(|log| is_copied(world, &client, log, listed))).await
            };
            until_slowly(&format!("site {number} catches up"), TIMEOUT, are_copied).await?;
        }
        anyhow::Ok(())
    };
    Ok(copied.await.map_err(|why| Finding { name: "copy-behind", what: format!("{why:#}") })?)
}

/// This goes by the copy's age. Each attempt of a linearizable read would need a new proof, which may
/// take longer than the attempt on a busy machine.
async fn is_copied(world: &World, site: &Client, log: &LogInfo, listed: Instant) -> Result<()> {
    let waited_ms = listed.elapsed().as_millis() as u64;
    let (copy, header) = match site.describe_log(&log.name, &Consistency::eventual()).await {
        Err(why) if why.kind() == ErrorKind::LogNotFound => {
            // Clients may have deleted it since.
            let current = mirror::logs(&world.site(world.source())).await?;
            let is_same = |it: &LogInfo| it.name == log.name && it.incarnation == log.incarnation;
            ensure!(!current.iter().any(is_same), "{} is missing", log.name);
            return Ok(());
        }
        answer => answer.with_context(|| log.name.clone())?,
    };
    let age_ms = header.age_ms.with_context(|| format!("{} has no proven age", log.name))?;
    ensure!(age_ms + mirror::GRAIN_MS < waited_ms, "{} is {age_ms} ms old", log.name);
    if copy.incarnation == log.incarnation && copy.next_offset < log.next_offset {
        let what = format!(
            "a copy of {} ends at {} with an age of {age_ms} ms, but its source had reached {} at \
             least {waited_ms} ms before",
            log.name, copy.next_offset, log.next_offset
        );
        world.recorder.found(&Finding { name: "stale-beyond-bound", what });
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
            let reads = voters.iter().map(async |node| site.api(*node)?.read_all(log).await);
            for replica in try_join_all(reads).await? {
                let node = replica.node;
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
