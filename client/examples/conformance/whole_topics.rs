//! The commands about all partitions of a topic.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use quorate_client::{
    Client, Consistency, CursorQuery, Notice, ReadBatch, Result, Retention, TailEvent,
    table::{Expect, Table},
    topic::{Rewind, TopicError},
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::text;

static WARNINGS: AtomicUsize = AtomicUsize::new(0);

pub fn count_warning(_: &Notice) {
    WARNINGS.fetch_add(1, Ordering::Relaxed);
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Command {
    call: String,
    log: String,
    partitions: Option<u32>,
    partition: Option<u32>,
    key: String,
    keys: Vec<String>,
    value: String,
    expect: Value,
    prefix: String,
    count: usize,
    records: Vec<String>,
    cursor: Option<String>,
    target: String,
    since_ms: Option<u64>,
    by: String,
    max_age_ms: u64,
}

impl Command {
    fn table(&self, client: &Client) -> Table {
        let table = client.table(&self.log);
        self.partition.map_or(table.clone(), |index| table.partition(index))
    }

    fn cursor(&self) -> &str {
        self.cursor.as_deref().unwrap_or_default()
    }
}

pub async fn run(client: &Client, command: Command) -> Result<Value, TopicError> {
    let topics = client.topics();
    let name = command.log.as_str();
    Ok(match command.call.as_str() {
        "grow" => {
            topics.grow(name, command.partitions.unwrap_or(0)).await?;
            json!({})
        }
        "delete" if command.by == "log" => {
            client.delete_log(name, None).await?;
            json!({})
        }
        "retain" => retain(client, &command).await?,
        "delete" => {
            topics.delete(name).await?;
            json!({})
        }
        "list" => {
            let listing = topics.list(name).await?;
            let counts =
                listing.topics.iter().map(|listed| (listed.topic.name(), listed.topic.partitions));
            json!({"topics": counts.collect::<BTreeMap<_, _>>()})
        }
        "settings" => {
            let settings = topics.find(name).await?.settings_in_effect();
            json!({"settings": settings.iter().collect::<BTreeMap<_, _>>()})
        }
        "differences" => {
            let differences = topics.differences(&topics.find(name).await?).await;
            json!({"differing": differences.iter().map(|found| found.setting).collect::<Value>()})
        }
        "put" | "remove" => change(client, &command).await?,
        "get" => {
            let table = command.table(client);
            let found = table.get_many(command.keys, &Consistency::linearizable()).await?;
            let values = found.rows.iter().map(|row| (text(&row.key), text(&row.value)));
            json!({"values": values.collect::<BTreeMap<_, _>>()})
        }
        "scan" => {
            let scanner = topics.scan(name).prefix(command.prefix.clone()).open().await?;
            let rows = scanner.collect().await?;
            let rows = rows
                .iter()
                .map(|held| json!([held.partition, text(&held.row.key), text(&held.row.value)]));
            json!({"rows": rows.collect::<Value>()})
        }
        "read" => {
            let mut reader = topics.read(name).open().await?;
            let mut records = Vec::new();
            while let Some(read) = reader.next_batch().await? {
                records.extend(shown(read.partition, &read.batch)?);
            }
            json!({"records": records})
        }
        "tail" => tail(client, command).await?,
        "rewind" => {
            let to = match (command.since_ms, command.target.as_str()) {
                (Some(ms), _) => Rewind::TimestampMs(ms),
                (None, "end") => Rewind::End,
                (None, _) => Rewind::Oldest,
            };
            topics.rewind(name, command.cursor(), to).await?;
            json!({})
        }
        "lag" => {
            let partitions = topics.partitions(&topics.find(name).await?).await;
            let lag = topics.lag(&partitions).await;
            if let Some(left_out) = lag.unknown.first() {
                return Err(left_out.error.clone());
            }
            let groups = lag.groups.iter().filter(|group| group.cursor == command.cursor());
            let behind =
                groups.flat_map(|group| &group.partitions).map(|partition| partition.records);
            json!({"lag": behind.collect::<Value>()})
        }
        "cursors" => cursors(client, &command).await?,
        "released" => released(client, &command).await?,
        other => json!({"unsupported": other}),
    })
}

async fn change(client: &Client, command: &Command) -> Result<Value> {
    let key = command.key.clone();
    let write = command.table(client).write();
    let write = match &command.expect {
        Value::Null => write,
        expect if expect == "any" => write.if_present(key.clone()),
        expect => write.expect(key.clone(), Expect::from(expect.as_u64())),
    };
    match command.call.as_str() {
        "put" => write.put(key, command.value.clone()).commit().await?,
        _ => write.delete(key).commit().await?,
    };
    Ok(json!({}))
}

fn shown(partition: u32, batch: &ReadBatch) -> Result<Vec<Value>> {
    let mut records = Vec::new();
    for read in batch.records() {
        let read = read?;
        let headers: Vec<&String> = read.record.headers.iter().map(|(name, _)| name).collect();
        records.push(json!({
            "partition": partition,
            "offset": read.offset,
            "key": read.record.key.as_deref().map(text),
            "value": text(&read.record.value),
            "headers": headers,
        }));
    }
    Ok(records)
}

async fn tail(client: &Client, mut command: Command) -> Result<Value, TopicError> {
    let mut tailer = client.topics().tail(&command.log).from_oldest().open().await?;
    let mut records = Vec::new();
    while records.len() < command.count {
        let next = tailer.next().await?;
        let TailEvent::Batch(batch) = next.event else { continue };
        records.extend(shown(next.partition, &batch)?);
        if let Some(count) = command.partitions.take() {
            client.topics().grow(&command.log, count).await?;
            crate::topics::send(client, &command.log, command.records.clone(), None).await?;
        }
    }
    records.truncate(command.count);
    Ok(json!({"records": records}))
}

async fn cursors(client: &Client, command: &Command) -> Result<Value> {
    if command.by == "log" {
        let cursors = client.cursors(&command.log).await?;
        let cursors = cursors.iter().map(|one| json!([command.log, one.name, one.behind_records]));
        return Ok(json!({"cursors": cursors.collect::<Value>()}));
    }
    let mut query = match command.by.as_str() {
        "topic" => CursorQuery::default().topic(&command.log),
        _ => CursorQuery::default().log_prefix(&command.log),
    };
    if let Some(cursor) = &command.cursor {
        query = query.cursor(cursor);
    }
    let mut all = Vec::new();
    let mut token = None;
    loop {
        let page = client.list_cursors(&query, token.as_deref()).await?;
        for listed in page.cursors {
            let cursor = listed.cursor.unwrap_or_default();
            all.push(json!([listed.log, cursor.name, cursor.behind_records]));
        }
        token = page.next_page;
        if token.is_none() {
            return Ok(json!({"cursors": all}));
        }
    }
}

/// Sets the retention by the topic's name, and returns that of each partition.
async fn retain(client: &Client, command: &Command) -> Result<Value, TopicError> {
    let max_age = Some(Duration::from_millis(command.max_age_ms));
    let retention = Retention { max_age, ..Retention::default() };
    client.set_retention(&command.log, Some(&retention), None).await?;
    let topic = client.topics().find(&command.log).await?;
    let mut ages = Vec::new();
    for index in 0..topic.partitions {
        let name = topic.log_name(index);
        let (log, _) = client.describe_log(&name, &Consistency::linearizable()).await?;
        ages.push(log.retention.and_then(|retention| retention.max_age_ms));
    }
    Ok(json!({"max_age_ms": ages}))
}

/// Reads one log twice, and counts the warnings.
async fn released(client: &Client, command: &Command) -> Result<Value> {
    let earlier_warnings = WARNINGS.load(Ordering::Relaxed);
    let mut values: Vec<String> = Vec::new();
    for _ in 0..2 {
        let records = client.read(&command.log).open().await?.collect().await?;
        values = records.iter().map(|read| text(&read.record.value)).collect();
    }
    Ok(json!({"values": values, "warnings": WARNINGS.load(Ordering::Relaxed) - earlier_warnings}))
}
