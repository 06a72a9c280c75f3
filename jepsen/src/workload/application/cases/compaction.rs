//! Kafka's promises to the readers of a compacted topic. A trim stands in for the passing of
//! `segment.ms`, so that compaction happens at a chosen moment.

use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::{
    finding::Finding,
    known,
    workload::application::{
        connection::Connection,
        instance::insist,
        seen::{Change, Entry, Rows, apply},
    },
    world::World,
};

/// The topic's `delete.retention.ms`, within which a reader has to reach the end.
const KEEP_TOMBSTONES: Duration = Duration::from_secs(2);

fn put(key: &str) -> Change {
    Change { key: key.into(), value: Some("value".into()) }
}

async fn read(connection: &mut Connection, topic: &str, from: u64) -> Result<Vec<Entry>> {
    insist("reading a compacted topic", async || connection.fetch(topic, 0, from).await).await
}

/// The keys that a reader of these records ends with.
fn keys(entries: impl IntoIterator<Item = Entry>) -> Vec<String> {
    let mut rows = Rows::new();
    apply(&mut rows, entries);
    rows.into_keys().collect()
}

/// Judges the keys that a reader has ended with. Only the `wrong` ones are the case's own failure.
fn judge(
    world: &World,
    name: &'static str,
    keys: &[String],
    right: &[&str],
    wrong: &[&str],
) -> Result<()> {
    let what = format!("the reader has the keys {keys:?}, not {right:?}");
    ensure!(keys == right || keys == wrong, Finding { name: "app-lost", what });
    known::judge(&world.recorder, name, (keys == wrong).then_some(what));
    Ok(())
}

/// A reader that stops at the end that it has noted gets all keys, although one is updated meanwhile.
pub(super) async fn read_to_noted_end(world: &World, site: usize) -> Result<()> {
    const TOPIC: &str = "app-bounded";
    let mut connection = Connection::to(world, site)?;
    let configs = json!({"cleanup.policy": "compact", "min.compaction.lag.ms": "3600000"});
    connection.create_topic(TOPIC, 1, configs).await?;
    let end = connection.produce(TOPIC, &[put("kept"), put("updated")]).await?.len() as u64;
    connection.sdk.trim_log(TOPIC, end, None).await?;
    connection.produce(TOPIC, &[put("updated")]).await?;
    let all = read(&mut connection, TOPIC, 0).await?;
    let keys = keys(all.into_iter().filter(|entry| entry.place.offset < end));
    judge(world, "key-compacted-early", &keys, &["kept", "updated"], &["kept"])
}

/// A reader that has got a value gets its old tombstone, although the topic is compacted meanwhile.
pub(super) async fn read_across_trim(world: &World, site: usize) -> Result<()> {
    let mut connection = Connection::to(world, site)?;
    // A reader that is too slow has no such promise, so a slow machine tries again with more time.
    for keep in [KEEP_TOMBSTONES, 4 * KEEP_TOMBSTONES, 16 * KEEP_TOMBSTONES] {
        let keep_ms = keep.as_millis().to_string();
        let topic = format!("app-tombstone-{keep_ms}");
        let configs = json!({"cleanup.policy": "compact", "delete.retention.ms": keep_ms});
        connection.create_topic(&topic, 1, configs).await?;
        let changes = [put("deleted"), Change { value: None, ..put("deleted") }, put("kept")];
        connection.produce(&topic, &changes).await?;
        sleep(keep + keep / 10).await;

        let began = Instant::now();
        let mut entries = read(&mut connection, &topic, 0).await?;
        entries.truncate(1);
        connection.sdk.trim_log(&topic, changes.len() as u64, None).await?;
        // An append is an occasion to forget tombstones.
        connection.produce(&topic, &[put("kept")]).await?;
        entries.extend(read(&mut connection, &topic, 1).await?);
        if began.elapsed() < keep {
            return judge(
                world,
                "tombstone-dropped-early",
                &keys(entries),
                &["kept"],
                &["deleted", "kept"],
            );
        }
    }
    world.recorder.not_covered("no reader was fast enough for `tombstone-dropped-early`".into());
    Ok(())
}
