//! A command that is given the name of a topic takes all of its partitions.

use anyhow::{Result, ensure};
use quorate_client::{Error, ErrorKind};
use serde_json::json;

use crate::{
    finding::Finding,
    known,
    workload::application::{
        connection::{Connection, log_of},
        instance::insist,
    },
    world::{World, commands},
};

const PARTITIONS: usize = 3;

/// Mirrors a topic from the first site to the second over a link of its own, before any fault.
pub(in crate::workload::application) async fn mirror_by_name(world: &World) -> Result<()> {
    // The run's own link doesn't match this name.
    const TOPIC: &str = "app-mirrored";
    create(&mut Connection::to(world, 0)?, TOPIC).await?;
    let mirror = |verb: &str, words: &[&str]| {
        let mut command = world.site(1).cli(&["mirror", verb, TOPIC, "--from"])?;
        command.arg(world.site(0).profile()).args(words);
        anyhow::Ok(command)
    };
    commands::run(mirror("create", &["--logs", TOPIC])?).await?;
    let runner = world.add_machine(None)?;
    runner.install(&mirror("run", &[])?);
    runner.start()?;
    // A linearizable read at a mirror waits until the link has caught up.
    let copy = Connection::to(world, 1)?;
    insist("mirroring a topic", async || copy.read(TOPIC).await).await?;
    judge(world, "topic-mirrored-in-part", &copy, TOPIC).await?;
    runner.stop().await?;
    world.remove_machine(&runner);
    commands::run(mirror("delete", &["--delete-copies"])?).await.map(drop)
}

/// Archives a topic by its name, deletes it, and restores all of that archive.
pub(super) async fn archive_by_name(world: &World, site: usize) -> Result<()> {
    const TOPIC: &str = "app-archived";
    let copy = bring_back(world, site, TOPIC, "*").await?;
    judge(world, "topic-archived-in-part", &copy, TOPIC).await
}

/// Archives a topic, deletes it, and restores it by its name.
pub(super) async fn restore_by_name(world: &World, site: usize) -> Result<()> {
    const TOPIC: &str = "app-restored";
    let copy = bring_back(world, site, TOPIC, TOPIC).await?;
    judge(world, "topic-restored-in-part", &copy, TOPIC).await
}

/// Creates, archives, deletes and restores a topic, with this pattern for the restore.
async fn bring_back(world: &World, site: usize, topic: &str, restored: &str) -> Result<Connection> {
    let cluster = world.site(site);
    let mut connection = Connection::to(world, site)?;
    create(&mut connection, topic).await?;
    let mut archive = cluster.cli(&["archive", "run", "--once", "--hold-bytes", "0", "--to"])?;
    archive.arg(cluster.own(topic)).args(["--logs", topic]);
    commands::run(archive).await?;
    for partition in 0..PARTITIONS {
        connection.sdk.delete_log(&log_of(topic, partition), None).await?;
    }
    let mut restore = cluster.cli(&["restore", "--yes", "--logs", restored, "--from"])?;
    restore.arg(cluster.own(topic));
    commands::run(restore).await?;
    Ok(connection)
}

/// Creates a topic in which each partition has its own name as its only record.
async fn create(connection: &mut Connection, topic: &str) -> Result<()> {
    connection.create_topic(topic, PARTITIONS, json!({})).await?;
    for partition in 0..PARTITIONS {
        let log = log_of(topic, partition);
        connection.sdk.append(&log, [log.clone()]).await?;
    }
    Ok(())
}

/// Reads the logs with the SDK, which shows each missing one.
async fn judge(world: &World, name: &'static str, copy: &Connection, topic: &str) -> Result<()> {
    let mut present = Vec::new();
    for partition in 0..PARTITIONS {
        let log = log_of(topic, partition);
        let entries = match copy.read(&log).await {
            Err(why) if why.downcast_ref().map(Error::kind) == Some(ErrorKind::LogNotFound) => {
                continue;
            }
            entries => entries?,
        };
        let is_intact = matches!(&entries[..], [only] if only.value.as_ref() == Some(&log));
        ensure!(is_intact, Finding { name: "app-lost", what: format!("{log} has {entries:?}") });
        present.push(partition);
    }
    let what = format!("{topic} has the partitions {present:?} of {PARTITIONS}");
    let is_whole = present.len() == PARTITIONS;
    ensure!(is_whole || present == [0], Finding { name: "app-lost", what });
    known::judge(&world.recorder, name, (!is_whole).then_some(what));
    Ok(())
}
