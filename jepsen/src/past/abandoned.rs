//! What clients have left behind that will never return: producers, locks, topics and consumer groups.

use std::time::Duration;

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use quorate_client::{ClaimOptions, Client, Commit, CursorMode, CursorPlace, KAFKA_CURSOR_PREFIX};
use serde_json::{Value, json};

use super::{inventory::Part, logs};
use crate::{
    sdk::Runner,
    wait::{TIMEOUT, until_slowly},
    world::{World, topology::Service},
};

const PRODUCERS: usize = 500;
const LOCKS: usize = 50;

/// Each topic has a producer and a group of a real Kafka client. Every second topic is deleted.
const TOPICS: usize = 6;
const PARTITIONS: usize = 4;

/// The further groups of each topic, of which only the offsets are left.
const IDLE_GROUPS: usize = 50;

pub(super) async fn write(world: &World, client: &Client) -> Result<Vec<Part>> {
    let locks = try_join_all((0..LOCKS).map(|number| lock(client, number)));
    let (producers, locks, topics) =
        tokio::try_join!(producers(client), locks, topics(world, client))?;
    Ok([vec![producers], locks, topics].concat())
}

async fn producers(client: &Client) -> Result<Part> {
    let log = "fault/past/producers";
    client.create_log(log, true).await?;
    let logs = [log.to_owned()];
    try_join_all((0..PRODUCERS).map(|_| logs::append_to_all(client, &logs, 1, 16))).await?;
    Ok(Part::Records(log.to_owned()))
}

/// Takes a lock and its token, and never releases it.
async fn lock(client: &Client, number: usize) -> Result<Part> {
    let log = format!("_locks/past-{number}");
    client.create_log(&log, true).await?;
    let options = ClaimOptions {
        lease: Duration::from_secs(1),
        create: Some((CursorMode::Ordered, CursorPlace::Oldest)),
        ..ClaimOptions::default()
    };
    client.claim(&log, "lock", &options).await?;
    let fence = async || Ok(client.fence(&log, None, None).await?);
    until_slowly("taking a lock's token", TIMEOUT, fence).await?;
    Ok(Part::WriterEpoch(log))
}

async fn topics(world: &World, client: &Client) -> Result<Vec<Part>> {
    if !world.topology.has(Service::Kafka) {
        return Ok(Vec::new());
    }
    world.start_services().await?;
    let topics: Vec<_> = (0..TOPICS).map(|number| format!("app.past.{number}")).collect();
    try_join_all(topics.iter().map(|topic| use_topic(world, client, topic))).await?;
    let gateways = world.machines_of(Service::Kafka);
    try_join_all(gateways.iter().map(|gateway| gateway.stop())).await?;
    let mut parts = Vec::new();
    for (number, topic) in topics.into_iter().enumerate() {
        if number % 2 == 0 {
            parts.extend([Part::Records(topic.clone()), Part::Commits(topic)]);
        } else {
            world.site(0).run(&format!("topic delete {topic} --yes")).await?;
        }
    }
    Ok(parts)
}

/// A Kafka client produces and consumes, and exits without leaving its group.
async fn use_topic(world: &World, client: &Client, topic: &str) -> Result<()> {
    world.site(0).run(&format!("topic create {topic} --partitions {PARTITIONS}")).await?;
    let mut kafka = Runner::of_application()?.at(world, 0).client(&[], &world.dir)?;
    let entries: Vec<_> =
        (0..40).map(|key| json!({"key": key.to_string(), "value": "old"})).collect();
    let send = json!({"do": "send", "log": topic, "entries": entries});
    until_slowly("producing", TIMEOUT, async || kafka.result::<Value>(&send).await).await?;
    let report = json!({"do": "report", "log": topic, "group": format!("{topic}.readers")});
    let has_committed = async || {
        let report: Value = kafka.result(&report).await?;
        let commits = report["commits"].as_object();
        ensure!(commits.is_some_and(|commits| !commits.is_empty()), "{topic} has no commit");
        Ok(())
    };
    until_slowly("consuming", TIMEOUT, has_committed).await?;
    kafka.end().await?;

    let commits = (0..IDLE_GROUPS).map(async |number| {
        let cursor = format!("{KAFKA_CURSOR_PREFIX}{topic}.idle-{number}");
        client.commit_cursor(topic, &cursor, &Commit { offset: 1, ..Commit::default() }).await
    });
    try_join_all(commits).await?;
    Ok(())
}
