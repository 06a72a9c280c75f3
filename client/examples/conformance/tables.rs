//! The commands about tables, and about the details of records.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::{
    AppendOptions, AppendPart, BatchBuilder, Client, Consistency, ProducerId, RecordDetails,
    Result,
    table::{FollowEvent, Row, TableOptions, Write},
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::text;

const PAUSE: Duration = Duration::from_millis(1);

/// A value of this size arrives in several pieces.
const LARGE_BYTES: usize = 100_000;

#[derive(Default, Deserialize)]
#[serde(default)]
pub struct Command {
    call: String,
    log: String,
    to: String,
    records: Vec<String>,
    value: String,
    ttl_ms: Option<u64>,
    expect: BTreeMap<String, Value>,
    prefix: String,
    reverse: bool,
    keys_only: bool,
}

pub async fn run(client: &Client, command: Command) -> Result<Value> {
    let table = client.table(&command.log);
    Ok(match command.call.as_str() {
        "create" => {
            let options = TableOptions { if_absent: true, ..TableOptions::default() };
            match command.ttl_ms.map(Duration::from_millis) {
                Some(ttl) => client.create_table_with_ttl(&command.log, &options, ttl).await?,
                None => client.create_table(&command.log, &options).await?,
            };
            json!({})
        }
        "write" => json!({"offset": write(client, &command, &command.value).await?}),
        "get" => shown(&table.get_many(command.records, &Consistency::linearizable()).await?.rows),
        "scan" => scan(client, &command).await?,
        "delete_prefix" => json!({"deleted": table.delete_prefix(command.prefix).await?.rows}),
        "expire" => {
            let mut follower = table.follow("").open().await?;
            write(client, &command, &command.value).await?;
            loop {
                if let FollowEvent::Deleted { key, .. } = follower.next().await? {
                    break json!({"deleted": text(&key)});
                }
            }
        }
        "watch" => watch(client, &command).await?,
        "recreate" => {
            let cache = table.cached().await?;
            client.delete_log(&command.log, None).await?;
            while cache.failure().is_none() {
                tokio::time::sleep(PAUSE).await;
            }
            client.create_table(&command.log, &TableOptions::default()).await?;
            write(client, &command, &command.value).await?;
            shown(&cache.get_many(command.records, &Consistency::linearizable()).await?.rows)
        }
        other => json!({"unsupported": other}),
    })
}

async fn write(client: &Client, command: &Command, value: &str) -> Result<u64> {
    let puts = client.table(&command.log).write();
    let puts = match command.ttl_ms {
        None => puts,
        Some(0) => puts.never_expire(),
        Some(ms) => puts.ttl(Duration::from_millis(ms)),
    };
    let put = |write: Write, key: &String| write.put(key.clone(), value.to_owned());
    let mut writes = vec![command.records.iter().fold(puts, put)];
    if !command.expect.is_empty() {
        let expect = |write: Write, (key, offset): (&String, &Value)| match offset.is_string() {
            true => write.if_present(key.clone()),
            false => write.expect(key.clone(), offset.as_u64().into()),
        };
        writes.push(command.expect.iter().fold(client.table(&command.to).write(), expect));
    }
    Ok(client.write_tables(writes).await?[0].first_offset)
}

async fn scan(client: &Client, command: &Command) -> Result<Value> {
    let mut scan = client.table(&command.log).scan().prefix(command.prefix.clone());
    if command.reverse {
        scan = scan.reverse();
    }
    if command.keys_only {
        scan = scan.keys_only();
    }
    let mut scanner = scan.open().await?;
    let mut rows = Vec::new();
    while let Some(row) = scanner.next().await? {
        if rows.is_empty() && !command.records.is_empty() {
            write(client, command, &command.value).await?;
        }
        rows.push(row);
    }
    Ok(shown(&rows))
}

async fn watch(client: &Client, command: &Command) -> Result<Value> {
    let cache = client.table(&command.log).cached().await?;
    let value = "x".repeat(LARGE_BYTES);
    let first_seen = async {
        loop {
            let found = cache.get_many(command.records.clone(), &Consistency::eventual()).await?;
            if !found.rows.is_empty() {
                return Result::Ok(json!({"count": found.rows.len(), "local": found.local}));
            }
            tokio::time::sleep(PAUSE).await;
        }
    };
    Ok(tokio::try_join!(first_seen, write(client, command, &value))?.0)
}

fn shown(rows: &[Row]) -> Value {
    let keys: Vec<_> = rows.iter().map(|row| text(&row.key)).collect();
    let mut values: Vec<_> = rows.iter().map(|row| text(&row.value)).collect();
    values.dedup();
    let details: Vec<_> = rows.iter().map(|row| details(&row.details())).collect();
    json!({"count": rows.len(), "keys": keys, "values": values, "details": details})
}

fn details(details: &RecordDetails) -> Value {
    json!([details.timestamp_ms, details.null_value, details.null_headers])
}

/// Appends the records of `log` to `to` as they were read, and returns their details.
pub async fn copy(client: &Client, log: &str, to: String) -> Result<Value> {
    let mut reader = client.read(log).open().await?;
    let mut copies = BatchBuilder::new();
    let mut found = Vec::new();
    while let Some(batch) = reader.next_batch().await? {
        for record in batch.detailed_records() {
            let (read, its_details) = record?;
            copies.push_detailed(read.record, &its_details)?;
            found.push(details(&its_details));
        }
    }
    let options = AppendOptions { producer: Some((ProducerId::random(), 0)), ..Default::default() };
    client.append_multi(vec![AppendPart { log: to, batch: copies.build()?, options }]).await?;
    Ok(json!({"details": found}))
}
