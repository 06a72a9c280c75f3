//! Plays the scenarios of `client/conformance/` with this SDK: reads commands from stdin, a line of
//! JSON each, and answers in the same way.
//!
//! With the argument `careless` it uses the SDK wrongly, to show that the checkers notice.

#[path = "conformance/lock.rs"]
mod lock;
#[path = "conformance/schedule.rs"]
mod schedule;
#[path = "conformance/tables.rs"]
mod tables;
#[path = "conformance/topics.rs"]
mod topics;
#[path = "conformance/whole_topics.rs"]
mod whole_topics;

use std::{collections::BTreeMap, error::Error as StdError, io, sync::mpsc, time::Duration};

use futures::future::join_all;
use quorate_client::{
    AppendOptions, AppendPart, Appended, Batch, Client, Effect, Error, ErrorKind, OnTrimmed,
    ProducerId, Record, Result, RetryDelay, TailEvent,
};
use serde::Deserialize;
use serde_json::{Value, json};

/// A command from the harness. The README of `client/conformance/` lists them.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case", tag = "do")]
enum Command {
    Create {
        log: String,
    },
    Append(Append),
    AppendEach(Append),
    AppendMulti {
        log: String,
        to: String,
        records: Vec<String>,
        expected_offset: Option<u64>,
    },
    Produce(Append),
    Schedule(schedule::Command),
    Table(tables::Command),
    Copy {
        log: String,
        to: String,
    },
    Lock {
        log: String,
        #[serde(default)]
        keep: bool,
    },
    Fence {
        log: String,
    },
    Trim {
        log: String,
        before: u64,
    },
    Read {
        log: String,
        #[serde(default)]
        from: u64,
        since_ms: Option<u64>,
    },
    Tail {
        log: String,
        #[serde(default)]
        from: u64,
        count: usize,
        #[serde(default)]
        skip_trimmed: bool,
    },
    Consume(Consume),
    Work(Work),
    Topic(topics::Command),
}

#[derive(Clone, Deserialize)]
struct Append {
    log: String,
    records: Vec<String>,
    key: Option<String>,
    expected_offset: Option<u64>,
    writer_epoch: Option<u64>,
    batch: Option<usize>,
    flush_every: Option<usize>,
    producer: Option<String>,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Consume {
    log: String,
    cursor: String,
    to: String,
    until: String,
    lease_ms: Option<u64>,
}

#[derive(Deserialize)]
struct Work {
    log: String,
    cursor: String,
    to: String,
    attempts: u32,
    #[serde(default)]
    shared: bool,
    #[serde(default)]
    topic: bool,
    fail: Vec<String>,
    #[serde(default)]
    reject: Vec<String>,
    #[serde(default)]
    postpone: Vec<String>,
    #[serde(default)]
    hang: Vec<String>,
    job_timeout_ms: Option<u64>,
    retry_ms: Option<[u64; 2]>,
    count: usize,
}

fn failure(error: &Error) -> Value {
    let effect = match error.effect() {
        Effect::None => "NONE",
        Effect::Applied => "APPLIED",
        Effect::Unknown => "UNKNOWN",
    };
    json!({"error": {
        "kind": error.kind().name(), "effect": effect, "retryable": error.is_retryable(),
        "message": error.message(),
    }})
}

fn result(appended: Result<Appended>) -> Value {
    appended
        .map_or_else(|error| failure(&error), |appended| json!({"offset": appended.first_offset}))
}

async fn run(client: &Client, command: Command, careless: bool) -> Result<Value> {
    Ok(match command {
        Command::Create { log } => {
            client.create_log(&log, true).await?;
            json!({})
        }
        Command::Append(append) if careless => append_carelessly(client, append).await,
        Command::Append(append) => result(append_once(client, append).await),
        Command::AppendEach(append) => {
            let each =
                append.records.into_iter().map(|record| client.append(&append.log, [record]));
            json!({"results": join_all(each).await.into_iter().map(result).collect::<Vec<_>>()})
        }
        Command::Produce(append) => produce(client, append).await?,
        Command::AppendMulti { log, to, records, expected_offset } => {
            let copies = records.iter().map(|record| format!("{record} copy")).collect();
            let parts = vec![part(log, records, None)?, part(to, copies, expected_offset)?];
            json!({"offset": client.append_multi(parts).await?[0].first_offset})
        }
        Command::Schedule(command) => schedule::run(client, command).await?,
        Command::Table(command) => tables::run(client, command).await?,
        Command::Copy { log, to } => tables::copy(client, &log, to).await?,
        Command::Lock { log, keep: true } => {
            // It is renewed until the runner exits.
            std::mem::forget(client.lock(&log).acquire().await?);
            json!({})
        }
        Command::Lock { log, keep: false } => {
            let step = async |token: u64| -> Result<bool> {
                Ok(client.append(&log, [token.to_string()]).await?.first_offset.is_multiple_of(2))
            };
            lock::with_lock(client, &log, step).await?;
            json!({})
        }
        Command::Fence { log } => {
            json!({"epoch": client.fence(&log, None, None).await?.writer_epoch})
        }
        Command::Trim { log, before } => {
            json!({"start": client.trim_log(&log, before, None).await?.start_offset})
        }
        Command::Read { log, from, since_ms } => {
            let read = match since_ms {
                Some(ms) => client.read(&log).from_timestamp_ms(ms),
                None => client.read(&log).from_offset(from),
            };
            let records = read.open().await?.collect().await?;
            json!({"records": records.iter().map(|read| text(&read.record.value)).collect::<Vec<_>>()})
        }
        Command::Tail { log, from, count, skip_trimmed } => {
            tail(client, &log, from, count, skip_trimmed).await?
        }
        Command::Consume(work) => {
            consume(client, work).await?;
            json!({})
        }
        Command::Topic(command) => topics::run(client, command).await?,
        Command::Work(command) => work(client, command).await?,
    })
}

/// A part with its own producer, so that the call is retried after a lost answer.
fn part(log: String, records: Vec<String>, expected_offset: Option<u64>) -> Result<AppendPart> {
    let producer = Some((ProducerId::random(), 0));
    let options = AppendOptions { expected_offset, producer, ..AppendOptions::default() };
    Ok(AppendPart { log, batch: Batch::of(records)?, options })
}

fn text(value: &[u8]) -> String {
    String::from_utf8_lossy(value).into_owned()
}

fn limited(client: &Client, timeout_ms: Option<u64>) -> Client {
    match timeout_ms {
        Some(ms) => client.with_timeout(Duration::from_millis(ms)),
        None => client.clone(),
    }
}

async fn append_once(client: &Client, append: Append) -> Result<Appended> {
    let client = limited(client, append.timeout_ms);
    let Append { log, records, key, expected_offset, writer_epoch, .. } = append;
    let record = |value: String| match &key {
        Some(key) => Record::new(value).with_key(key.clone()),
        None => Record::new(value),
    };
    let records: Vec<Record> = records.into_iter().map(record).collect();
    if expected_offset.is_none() && writer_epoch.is_none() {
        return client.append(&log, records).await;
    }
    let conditions = AppendOptions { expected_offset, writer_epoch, ..AppendOptions::default() };
    client.append_once(&log, records, &conditions).await
}

/// Does not wait for long, and appends again after a lost answer. To the log, this is another append.
async fn append_carelessly(client: &Client, append: Append) -> Value {
    let append = Append { timeout_ms: Some(300), ..append };
    loop {
        let appended = append_once(client, append.clone()).await;
        if !appended.as_ref().is_err_and(|error| error.effect() == Effect::Unknown) {
            return result(appended);
        }
    }
}

/// Appends with a producer, without waiting for each answer.
async fn produce(client: &Client, append: Append) -> Result<Value> {
    let mut settings = limited(client, append.timeout_ms).producer(&append.log);
    if let Some(epoch) = append.writer_epoch {
        settings = settings.writer_epoch(epoch);
    }
    if let Some(id) = &append.producer {
        settings = settings.resume(id.parse().expect("the harness gives 32 hex digits"), 0);
    }
    if let Some(ms) = append.timeout_ms {
        settings = settings.delivery_timeout(Some(Duration::from_millis(ms)));
    }
    let producer = settings.open().await?;
    let mut submitted = Vec::new();
    for records in append.records.chunks(append.batch.unwrap_or(1)) {
        let batch = Batch::of(records.iter().cloned())?;
        submitted.push(match append.producer {
            Some(_) => producer.append_batch(batch).await,
            None => producer.append(batch).await,
        });
        if append.flush_every.is_some_and(|every| submitted.len().is_multiple_of(every)) {
            // The tickets have the errors.
            let _ = producer.flush().await;
        }
    }
    let mut results = Vec::new();
    for ticket in submitted {
        results.push(match ticket {
            Ok(ticket) => result(ticket.await),
            Err(error) => failure(&error),
        });
    }
    let _ = producer.close().await;
    Ok(json!({"results": results}))
}

async fn tail(client: &Client, log: &str, from: u64, count: usize, skip: bool) -> Result<Value> {
    let on_trimmed = if skip { OnTrimmed::Skip } else { OnTrimmed::default() };
    let mut tailer = client.tail(log).from_offset(from).on_trimmed(on_trimmed).open().await?;
    let (mut found, mut gaps) = (Vec::new(), Vec::new());
    while found.len() < count {
        match tailer.next().await? {
            TailEvent::Batch(batch) => {
                for record in batch.records() {
                    found.push(text(&record?.record.value));
                }
            }
            TailEvent::Gap(gap) => gaps.push([gap.start, gap.end]),
            _ => {}
        }
    }
    found.truncate(count);
    Ok(json!({"records": found, "gaps": gaps}))
}

/// Works on all records up to one with the value `until`, and appends a result for each.
async fn consume(client: &Client, work: Consume) -> Result<()> {
    let lease = Duration::from_millis(work.lease_ms.unwrap_or(30_000));
    let mut consumer = client.consume(&work.log, &work.cursor).lease(lease).open().await?;
    let mut last = String::new();
    while last != work.until {
        let delivery = consumer.next().await?;
        let mut results = Vec::new();
        for record in delivery.batch.records() {
            last = text(&record?.record.value);
            results.push(format!("{last} done"));
        }
        let part = AppendPart {
            log: work.to.clone(),
            batch: Batch::of(results)?,
            options: AppendOptions::default(),
        };
        consumer.append(&delivery, vec![part]).await?;
    }
    consumer.close().await
}

/// Handles `count` records, and fails those in `fail` until they are dead letters.
async fn work(client: &Client, work: Work) -> Result<Value> {
    let (report, reported) = mpsc::channel();
    let source = match work.topic {
        true => client.consume_topic(&work.log, &work.cursor),
        false => client.consume(&work.log, &work.cursor),
    };
    let mut settings = source.dead_letter(work.attempts, &work.to).on_dead_letter(move |dead| {
        let dead = json!({"offset": dead.offset, "attempts": dead.attempts, "error": dead.error});
        report.send(dead).expect("the receiver outlives the consumer");
    });
    if work.shared {
        settings = settings.shared();
    }
    if let Some(ms) = work.job_timeout_ms {
        settings = settings.job_timeout(Duration::from_millis(ms));
    }
    let [first, longest] = work.retry_ms.unwrap_or_default().map(Duration::from_millis);
    let mut consumer = settings.retry_delay(RetryDelay::new(first, longest)?).open().await?;
    let (mut done, mut dead) = (Vec::new(), Vec::new());
    let mut seen: BTreeMap<u64, u32> = BTreeMap::new();
    while done.len() + dead.len() < work.count {
        let delivery = match consumer.next().await {
            Err(error) if error.kind() == ErrorKind::ClaimLost && !work.hang.is_empty() => continue,
            delivery => delivery?,
        };
        for record in delivery.records() {
            let record = record?;
            let (offset, value) = (record.offset, text(&record.record.value));
            let times = *seen.entry(offset).and_modify(|times| *times += 1).or_insert(1);
            let error = format!("cannot process {value}");
            if work.fail.contains(&value) {
                consumer.retry(&delivery, offset, &error).await?;
            } else if work.reject.contains(&value) {
                consumer.reject(&delivery, offset, &error).await?;
            } else if work.postpone.contains(&value) && times <= 4 {
                consumer.postpone(&delivery, offset..offset + 1, Duration::from_millis(10))?;
            } else if !work.hang.contains(&value) || times > 1 {
                consumer.done_with(&delivery, offset..offset + 1);
                done.push(value);
            } else if !work.shared {
                break;
            }
        }
        dead.extend(reported.try_iter());
    }
    consumer.close().await?;
    let mut letters: Vec<BTreeMap<_, _>> = Vec::new();
    for letter in client.read(&work.to).from_offset(0).open().await?.collect().await? {
        let headers = letter.record.headers.iter();
        letters.push(headers.map(|(name, value)| (name.clone(), text(value))).collect());
    }
    Ok(json!({"done": done, "dead": dead, "letters": letters}))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn StdError>> {
    let nodes = std::env::var("QUORATE_ENDPOINTS")?;
    let careless = std::env::args().any(|word| word == "careless");
    let mut builder = Client::builder().endpoints(nodes.split(','));
    if let Ok(ca) = std::env::var("QUORATE_CA") {
        builder = builder.ca_file(ca);
    }
    if let [Ok(certificate), Ok(key)] = ["QUORATE_CERTIFICATE", "QUORATE_KEY"].map(std::env::var) {
        builder = builder.certificate_files(certificate, key);
    }
    if let Ok(file) = std::env::var("QUORATE_TOKEN_FILE") {
        builder = builder.token_file(file);
    }
    let builder = builder.on_notice(whole_topics::count_warning);
    let client = builder.request_timeout(Duration::from_secs(60)).build()?;
    for line in io::stdin().lines() {
        let command = serde_json::from_str(&line?)?;
        println!(
            "{}",
            run(&client, command, careless).await.unwrap_or_else(|error| failure(&error))
        );
    }
    client.close().await;
    Ok(())
}
