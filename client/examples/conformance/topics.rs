//! The commands about topics.

use std::time::Duration;

use quorate_client::{
    Client, Consumer, Record, Result,
    topic::{Settings, Topic, TopicError},
};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::whole_topics;

/// The worker that stays open from `join` to `leave`.
static MEMBER: Mutex<Option<Consumer>> = Mutex::const_new(None);

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", tag = "call")]
pub enum Command {
    Create {
        log: String,
        partitions: u32,
        #[serde(default)]
        table: bool,
        #[serde(default)]
        defaults: bool,
    },
    Send {
        log: String,
        records: Vec<String>,
        writer_epoch: Option<u64>,
    },
    Join {
        log: String,
        cursor: String,
        lease_ms: u64,
        partitions: usize,
    },
    Leave {},
    #[serde(untagged)]
    Whole(Box<whole_topics::Command>),
}

pub async fn run(client: &Client, command: Command) -> Result<Value> {
    let mut member = MEMBER.lock().await;
    match command {
        Command::Create { log, partitions, table, defaults } => {
            create(client, &log, partitions, table, defaults)
                .await
                .map_err(TopicError::into_error)?;
        }
        Command::Whole(command) => {
            return whole_topics::run(client, *command).await.map_err(TopicError::into_error);
        }
        Command::Send { log, records, writer_epoch } => {
            return send(client, &log, records, writer_epoch).await;
        }
        Command::Join { log, cursor, lease_ms, partitions } => {
            if member.is_none() {
                let lease = Duration::from_millis(lease_ms);
                *member = Some(client.consume_topic(&log, &cursor).lease(lease).open().await?);
            }
            while member.as_ref().is_some_and(|worker| worker.partitions().len() != partitions) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        Command::Leave {} => member.take().expect("the scenario has joined").close().await?,
    }
    Ok(json!({}))
}

async fn create(
    client: &Client,
    name: &str,
    partitions: u32,
    is_table: bool,
    with_defaults: bool,
) -> Result<(), TopicError> {
    let topics = client.topics();
    let mut settings = Settings::default();
    if is_table {
        settings.set("cleanup.policy", "compact")?;
    }
    let topic = match with_defaults {
        true => Topic::inheriting(name, partitions, settings, &topics.defaults().await?),
        false => Topic::new(name, partitions, settings),
    };
    topics.create(&topic).await
}

/// Sends each record with the text before its colon as the key, without waiting for each answer.
pub async fn send(
    client: &Client,
    topic: &str,
    records: Vec<String>,
    writer_epoch: Option<u64>,
) -> Result<Value> {
    let mut producer = client.topic_producer(topic).await?;
    if let Some(epoch) = writer_epoch {
        producer = producer.writer_epoch(epoch);
    }
    let mut all = Vec::new();
    for value in records {
        let key = value.split(':').next().unwrap_or_default().to_owned();
        all.push(producer.send(Record::new(value).with_key(key)).await?);
    }
    let partitions: Vec<u32> = all.iter().map(|sent| sent.partition).collect();
    let mut results = Vec::new();
    for sent in all {
        results.push(super::result(sent.ticket.await));
    }
    producer.close().await?;
    Ok(json!({"partitions": partitions, "results": results}))
}
