//! The steps about scheduled records.

use std::time::{Duration, SystemTime};

use quorate_client::{
    Client, Record, Result,
    schedule::{Scheduled, When},
};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
pub struct Command {
    log: String,
    #[serde(flatten)]
    call: Call,
}

#[derive(Deserialize)]
#[serde(rename_all = "snake_case", tag = "call")]
enum Call {
    Append {
        value: String,
        key: Option<String>,
        id: Option<String>,
        #[serde(default)]
        after_ms: u64,
        at_ms: Option<u64>,
    },
    List,
    Cancel {
        id: String,
    },
}

fn text(bytes: &[u8]) -> Value {
    String::from_utf8_lossy(bytes).into()
}

fn show(waiting: &Scheduled) -> Value {
    json!({
        "id": text(&waiting.id),
        "key": waiting.record.key.as_deref().map(text),
        "value": text(&waiting.record.value),
        "due_ms": waiting.due_ms,
    })
}

pub async fn run(client: &Client, Command { log, call }: Command) -> Result<Value> {
    let schedule = client.schedule(&log);
    Ok(match call {
        Call::Append { value, key, id, after_ms, at_ms } => {
            let when = match at_ms {
                Some(ms) => When::At(SystemTime::UNIX_EPOCH + Duration::from_millis(ms)),
                None => When::After(Duration::from_millis(after_ms)),
            };
            let record = Record { key: key.map(Into::into), ..Record::new(value) };
            json!({ "id": text(&schedule.append(record, when, id.map(Into::into)).await?) })
        }
        Call::List => {
            json!({ "scheduled": schedule.list().await?.iter().map(show).collect::<Value>() })
        }
        Call::Cancel { id } => json!({ "cancelled": schedule.cancel(id).await? }),
    })
}
