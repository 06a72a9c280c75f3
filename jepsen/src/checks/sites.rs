//! After each healing, the copies catch up. At the end, all replicas of all sites are equal.

use std::{collections::BTreeSet, slice, sync::Arc, time::Instant};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_client::{Client, Consistency, ErrorKind, LogInfo};
use quorate_jepsen_core::op::ReplicaLog;
use quorate_proto::reserved::ARCHIVE_CURSOR_PREFIX;

use crate::{
    finding::Finding,
    record::Remark,
    wait::{TIMEOUT, until_slowly},
    world::{World, cluster::Cluster, commands, mirror},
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
    let compared = async {
        let clients = sites.iter().map(|site| site.client()).collect::<Result<Vec<_>>>()?;
        let mut names = BTreeSet::new();
        for site in &sites {
            let logs = until_slowly("listing logs", TIMEOUT, async || mirror::logs(site).await);
            names.extend(logs.await?.into_iter().map(|log| log.name));
        }
        for log in &names {
            let is_equal = async || {
                let replicas = equal_replicas(&sites, slice::from_ref(log)).await?;
                // The deletion of a log may have reached a copy since it was listed.
                if replicas[0].incarnation.is_some() {
                    equal_cursors(&clients, world.source(), log).await?;
                }
                Ok(())
            };
            until_slowly(&format!("comparing {log}"), TIMEOUT, is_equal).await?;
        }
        try_join_all(sites.iter().map(|site| site.run("verify"))).await?;
        anyhow::Ok(names.len())
    };
    let count =
        compared.await.map_err(|why| Finding { name: "sites-differ", what: format!("{why:#}") })?;
    world.recorder.summarize(format!("{count} logs are equal at {} sites", sites.len()));
    verify(world).await
}

/// Lets the product compare the source with its mirror. This also works under load.
pub async fn verify(world: &World) -> Result<()> {
    let source = world.source();
    let command = mirror::command(world, 1 - source, Some(source), &["verify", mirror::LINK])?;
    let ended = commands::output(command).await?;
    let what = String::from_utf8_lossy(&[ended.stdout, ended.stderr].concat()).into_owned();
    ensure!(ended.status.success(), Finding { name: "verify-failed", what });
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
async fn equal_cursors(sites: &[Client], source: usize, log: &str) -> Result<()> {
    let mut cursors = sites[source].cursors(log).await?;
    // The hold of an archiver belongs to the archive of one site, so no link copies it.
    cursors.retain(|cursor| !cursor.name.starts_with(ARCHIVE_CURSOR_PREFIX));
    for cursor in cursors {
        for copy in try_join_all(sites.iter().map(|site| site.cursor(log, &cursor.name))).await? {
            ensure!(
                copy.offset == cursor.offset,
                "cursor {} is at {}, and its copy at {}",
                cursor.name,
                cursor.offset,
                copy.offset
            );
        }
    }
    Ok(())
}
