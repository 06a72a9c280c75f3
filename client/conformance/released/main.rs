//! The commands that the fault suite gives to an SDK, on the API of the last release.
//!
//! Single appends go through one session, which then reads them from any replica. The program exits if the session misses
//! its own append, or if a read or tail fails with an error that is not retryable.

use std::{env, error::Error as StdError, io, time::Duration};

use quorate_client::{
    Appended, Batch, Client, Consistency, Error, ReadRecord, Result, Session, TailEvent,
};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", tag = "do")]
enum Command {
    Append { log: String, records: Vec<String> },
    Produce { log: String, records: Vec<String>, batch: usize, timeout_ms: u64 },
    Read { log: String, from: Option<u64> },
    Tail { log: String, from: u64, count: usize },
}

fn failure(error: Error) -> Value {
    eprintln!("{error}");
    let effect = format!("{:?}", error.effect()).to_uppercase();
    json!({"error": {"kind": error.kind().name(), "effect": effect}})
}

fn appended(result: Result<Appended>) -> Value {
    result.map_or_else(failure, |appended| json!({"offset": appended.first_offset}))
}

fn shown(result: Result<Vec<ReadRecord>>) -> Value {
    match result {
        Ok(records) => {
            let texts = records.iter().map(|read| String::from_utf8_lossy(&read.record.value));
            json!({"records": texts.collect::<Vec<_>>()})
        }
        Err(error) if error.is_retryable() => failure(error),
        Err(error) => panic!("a read has failed permanently: {error}"),
    }
}

async fn append(session: &Session, log: &str, records: Vec<String>) -> Result<Appended> {
    let first = json!([records[0]]);
    let appended = session.append(log, records).await?;
    let read = session.read(log).consistency(Consistency::eventual());
    let read = read.from_offset(appended.first_offset).max_records(1);
    if let Some(found) = shown(async { read.open().await?.collect().await }.await).get("records") {
        assert_eq!(*found, first, "a session misses its own append");
    }
    Ok(appended)
}

async fn tail(client: &Client, log: &str, from: u64, count: usize) -> Result<Vec<ReadRecord>> {
    let (mut tailer, mut found) = (client.tail(log).from_offset(from).open().await?, Vec::new());
    while found.len() < count {
        if let TailEvent::Batch(batch) = tailer.next().await? {
            found.extend(batch.records().collect::<Result<Vec<_>>>()?);
        }
    }
    found.truncate(count);
    Ok(found)
}

async fn run(client: &Client, session: &Session, command: Command) -> Result<Value> {
    Ok(match command {
        Command::Append { log, records } => appended(append(session, &log, records).await),
        Command::Produce { log, records, batch, timeout_ms } => {
            let timeout = Some(Duration::from_millis(timeout_ms));
            let producer = client.producer(&log).delivery_timeout(timeout).open().await?;
            let (mut tickets, mut results) = (Vec::new(), Vec::new());
            for records in records.chunks(batch) {
                let batch = Batch::of(records.iter().cloned()).expect("the batches are valid");
                tickets.push(producer.append(batch).await);
            }
            for ticket in tickets {
                results.push(appended(async { ticket?.await }.await));
            }
            // The tickets have the errors.
            let _ = producer.close().await;
            json!({"results": results})
        }
        Command::Read { log, from } => {
            let read = client.read(&log).from_offset(from.unwrap_or(0));
            shown(async { read.open().await?.collect().await }.await)
        }
        Command::Tail { log, from, count } => shown(tail(client, &log, from, count).await),
    })
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn StdError>> {
    let builder = Client::builder().endpoints(env::var("QUORATE_ENDPOINTS")?.split(','));
    let builder = match env::var("QUORATE_CA") {
        Ok(ca) => builder
            .ca_file(ca)
            .certificate_files(env::var("QUORATE_CERTIFICATE")?, env::var("QUORATE_KEY")?),
        Err(_) => builder,
    };
    let client = builder.request_timeout(Duration::from_secs(20)).build()?;
    let session = client.session();
    for line in io::stdin().lines() {
        let command = serde_json::from_str(&line?)?;
        println!("{}", run(&client, &session, command).await.unwrap_or_else(failure));
    }
    Ok(())
}
