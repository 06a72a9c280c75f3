//! `/v1/logs/NAME/scheduled`: the records that the cluster appends later, to a log or a topic.

use std::time::{Duration, SystemTime};

use axum::{body::Bytes, response::Response};
use quorate_client::{
    Client,
    schedule::{Schedule, Scheduled, When},
};
use quorate_kit::{input::record::InputRecord, output::units};
use quorate_units::moment::PLAUSIBLE_FROM_MS;
use serde_json::{Value, json};

use super::{
    answers, append,
    call::{Call, key_of_page, number, page_of_key, positive},
    json,
    names::IDEMPOTENCY_KEY,
    operations::{Input, Operation},
    problem::Problem,
    read::{self, DEFAULT_LIMIT},
    upload::blocking,
};

const SCHEDULED: &str = "/v1/logs/{name}/scheduled";

pub const OPERATIONS: &[Operation] = &[
    Operation::new("POST", SCHEDULED, |i| Box::pin(add(i)))
        .query(&["after", "at", "id", "format", "key_field"])
        .headers(&[IDEMPOTENCY_KEY]),
    Operation::new("GET", SCHEDULED, |i| Box::pin(list(i))).query(&["limit", "page"]),
    Operation::new("DELETE", SCHEDULED, |i| Box::pin(cancel(i)))
        .query(&["id"])
        .headers(&[IDEMPOTENCY_KEY]),
];

/// The schedule for one change, and whether the request can be repeated.
fn for_change(client: &Client, call: &Call) -> Result<(Schedule, bool), Problem> {
    let schedule = client.schedule(&call.log);
    Ok(match call.filled_header(IDEMPOTENCY_KEY, append::key)? {
        Some(id) => (schedule.producer_id(id), true),
        None => (schedule, false),
    })
}

/// A time for `at`. An age or Unix seconds would be in the past, and deliver the record at once.
fn due_time(text: &str) -> Result<SystemTime, &'static str> {
    let is_date = text.get(4..5) == Some("-");
    // A smaller number is in the past in either unit.
    let seconds = PLAUSIBLE_FROM_MS / 1000..PLAUSIBLE_FROM_MS;
    let is_unix_ms = number::<u64>(text).is_ok_and(|ms| !seconds.contains(&ms));
    match read::time(text, None) {
        Ok(ms) if is_date || is_unix_ms => {
            SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(ms)).ok_or("it is too late")
        }
        _ => Err("it must be Unix milliseconds (not seconds), or a time with its zone \
             (2027-11-21T08:30:00Z); for a delay, use after"),
    }
}

/// Schedules the one record in the body.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn add(Input { client, call, headers, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let content = append::content(call, headers)?;
    let body = upload.read(content.limit()).await?;
    let InputRecord { record, details } = blocking(move || content.record(body)).await?;
    let delay = call.query("after", units::parse_duration_or_zero)?;
    let when = match (delay, call.query("at", due_time)?) {
        (Some(delay), None) => When::After(delay),
        (None, Some(time)) => When::At(time),
        _ => return Err(Problem::invalid("give either after=DELAY or at=TIME")),
    };
    let id = call.bytes("id")?;
    let (schedule, repeatable) = for_change(client, call)?;
    let id = schedule.append_detailed(record, &details, when, id).await;
    let id = id.map_err(|error| Problem::of_append(error, repeatable))?;
    Ok(answers::json(&with_id(&id)))
}

fn with_id(id: &Bytes) -> Value {
    match json::shown(id) {
        (Some(text), _) => json!({ "id": text }),
        (None, base64) => json!({ "id_base64": base64 }),
    }
}

/// Sends a page of the waiting records, sorted by id.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn list(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let limit = call.query("limit", positive)?.unwrap_or(DEFAULT_LIMIT).min(DEFAULT_LIMIT);
    let from_id = call.query("page", key_of_page)?.unwrap_or_default();
    let page = client.schedule(&call.log).list_from(from_id, limit as usize).await?;
    let show = |scheduled: &Scheduled| {
        let mut document = with_id(&scheduled.id);
        document["due_ms"] = scheduled.due_ms.into();
        document["partition"] = scheduled.partition.into();
        document["record"] = json::contents(&scheduled.record, &scheduled.details);
        document
    };
    Ok(answers::json(&json!({
        "scheduled": page.records.iter().map(show).collect::<Value>(),
        "next_page": page.next_id.map(|id| page_of_key(&id)),
    })))
}

/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn cancel(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let id = call.bytes("id")?.ok_or_else(|| Problem::invalid("the parameter id is missing"))?;
    let (schedule, repeatable) = for_change(client, call)?;
    let cancelled = schedule.cancel(id).await;
    let cancelled = cancelled.map_err(|error| Problem::of_append(error, repeatable))?;
    Ok(answers::json(&json!({ "cancelled": cancelled })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_due_time_is_never_taken_for_an_age_or_for_seconds() {
        let due = SystemTime::UNIX_EPOCH + Duration::from_secs(1_800_000_000);
        for text in ["1800000000000", "2027-01-15T08:00:00Z", "2027-01-15T09:00:00 01:00"] {
            assert_eq!(due_time(text), Ok(due), "{text}");
        }
        for wrong in ["", "10m", "3d ago", "yesterday", "1900000000", "2027-01-15T08:00:00"] {
            assert!(due_time(wrong).is_err(), "{wrong}");
        }
    }
}
