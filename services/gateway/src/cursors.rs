//! `/v1/cursors` and `/v1/logs/NAME/cursors`: the cursors themselves, and acknowledgements.

use std::time::Duration;

use axum::{http::StatusCode, response::Response};
use quorate_client::{
    Acknowledgement, Consistency, CursorChange, CursorHold, CursorMode, CursorQuery, LimitKind,
    ListedCursor,
};
use quorate_kit::views::cursor::{document, find};
use quorate_proto::v1::ErrorKind;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    answers,
    body::{self, CursorTarget, Incarnation, Mode, Span},
    call::{Call, number},
    json, logs,
    operations::{Input, Operation},
    problem::Problem,
};

const CURSOR: &str = "/v1/logs/{name}/cursors/{cursor}";

pub const OPERATIONS: &[Operation] = &[
    Operation::new("GET", "/v1/cursors", |i| Box::pin(list_all(i))).query(&[
        "log_prefix",
        "topic",
        "cursor_prefix",
        "cursor",
        "limit",
        "page",
    ]),
    Operation::new("GET", "/v1/logs/{name}/cursors", |i| Box::pin(list(i)))
        .per_partition(&["partition"]),
    Operation::new("GET", CURSOR, |i| Box::pin(show(i))).per_partition(&["partition"]),
    Operation::new("PUT", CURSOR, |i| Box::pin(put(i))).per_partition(&["partition"]),
    Operation::new("DELETE", CURSOR, |i| Box::pin(delete(i))).per_partition(&["partition"]),
    Operation::new("POST", "/v1/logs/{name}/cursors/{cursor}/acknowledgements", |i| {
        Box::pin(acknowledge(i))
    }),
];

/// Lists a page of the cursors of many logs.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn list_all(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let text = |name| call.query(name, str::parse::<String>);
    let query = CursorQuery::default().page_size(call.query("limit", number)?.unwrap_or(0));
    let query = match (text("log_prefix")?, text("topic")?) {
        (Some(_), Some(_)) => return Err(Problem::invalid("give either log_prefix or topic")),
        (None, Some(topic)) => query.topic(&topic),
        (prefix, None) => query.log_prefix(&prefix.unwrap_or_default()),
    };
    let query = match (text("cursor_prefix")?, text("cursor")?) {
        (Some(_), Some(_)) => return Err(Problem::invalid("give either cursor_prefix or cursor")),
        (None, Some(cursor)) => query.cursor(&cursor),
        (prefix, None) => query.cursor_prefix(&prefix.unwrap_or_default()),
    };
    let page = client.list_cursors(&query, text("page")?.as_deref()).await?;
    let show = |listed: &ListedCursor| {
        let mut shown = document(listed.cursor.as_ref()?);
        shown["log"] = listed.log.as_str().into();
        Some(shown)
    };
    let cursors: Value = page.cursors.iter().filter_map(show).collect();
    Ok(answers::json(&json!({ "cursors": cursors, "next_page": page.next_page })))
}

/// # Errors
/// The cluster refuses it.
async fn list(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let newest = Consistency::linearizable();
    let cursors = client.cursors_with(&call.log, &newest).await?;
    let cursors: Value = cursors.iter().map(document).collect();
    Ok(answers::json(&json!({ "cursors": cursors })))
}

/// # Errors
/// The cluster refuses it.
async fn show(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let newest = Consistency::linearizable();
    let (cursors, _) = client.cursors_and_header(&call.log, Some(&call.cursor), &newest).await?;
    Ok(answers::json(&document(cursors.first().ok_or_else(|| not_found(call))?)))
}

fn not_found(Call { log, cursor, .. }: &Call) -> Problem {
    Problem::of(ErrorKind::CursorNotFound, format!("log {log:?} has no cursor {cursor:?}"))
}

/// What is left out stays as it is.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Settings {
    mode: Option<Mode>,
    to: Option<CursorTarget>,
    #[serde(deserialize_with = "body::given")]
    hold: Option<Option<Hold>>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Hold {
    #[serde(deserialize_with = "body::given")]
    max_bytes: Option<Option<u64>>,
    #[serde(deserialize_with = "body::given")]
    max_age_ms: Option<Option<u64>>,
}

/// Creates a cursor, moves it, or sets what it keeps.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn put(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let Settings { mode, to, hold } = body::read(upload, "the settings of a cursor").await?;
    let old = find(&client.single_logs(), &call.log, &call.cursor).await?;
    let mode = mode.map(CursorMode::from).or(old.as_ref().map(CursorMode::of)).unwrap_or_default();
    let mut change = CursorChange { mode, to: to.map(|to| to.0), ..CursorChange::default() };
    if let Some(hold) = hold.map(Option::unwrap_or_default) {
        change.hold = Some(CursorHold {
            max_bytes: hold.max_bytes.flatten(),
            max_age: hold.max_age_ms.flatten().map(Duration::from_millis),
        });
        change.unset = logs::unset([
            (LimitKind::MaxBytes, hold.max_bytes == Some(None)),
            (LimitKind::MaxAge, hold.max_age_ms == Some(None)),
        ]);
    }
    let cursor = client.change_cursor(&call.log, &call.cursor, &change, None).await?;
    let mut answer = answers::json(&document(&cursor));
    *answer.status_mut() = if old.is_some() { StatusCode::OK } else { StatusCode::CREATED };
    Ok(answer)
}

/// # Errors
/// There is no such cursor, or the cluster refuses it.
async fn delete(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    match client.delete_cursor(&call.log, &call.cursor).await? {
        true => Ok(answers::no_content()),
        false => Err(not_found(call)),
    }
}

/// An acknowledgement. It names its log and cursor only as a part of an atomic append.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ack {
    log: Option<String>,
    cursor: Option<String>,
    claim: u64,
    incarnation: Option<Incarnation>,
    #[serde(default)]
    done: Vec<Span>,
    #[serde(default)]
    back: Vec<Span>,
    #[serde(default)]
    untried: bool,
    #[serde(default)]
    release: bool,
    #[serde(default)]
    delay_ms: u64,
    lease_ms: Option<u64>,
    state: Option<String>,
    state_base64: Option<String>,
    untried_from: Option<u64>,
}

impl Ack {
    /// As a part of an atomic append.
    ///
    /// # Errors
    /// It lacks its log or cursor, or has `untried` or `untried_from`.
    pub fn with_append(mut self) -> Result<Acknowledgement, Problem> {
        if self.untried {
            return Err(Problem::invalid("untried can't be combined with an append"));
        }
        match (self.log.take(), self.cursor.take(), self.untried_from) {
            (Some(log), Some(cursor), None) => self.of(log, cursor),
            (.., Some(_)) => Err(Problem::invalid("untried_from can't be combined with an append")),
            _ => Err(Problem::invalid("each acknowledgement needs the fields log and cursor")),
        }
    }

    fn of(self, log: String, cursor: String) -> Result<Acknowledgement, Problem> {
        if self.log.is_some_and(|own| own != log) || self.cursor.is_some_and(|own| own != cursor) {
            return Err(Problem::invalid("the body names another log or cursor than the path"));
        }
        Ok(Acknowledgement {
            log,
            cursor,
            claim: self.claim,
            incarnation: self.incarnation.map(|incarnation| incarnation.0),
            done: body::joined(&self.done),
            back: body::joined(&self.back),
            release: self.release,
            delay: Duration::from_millis(self.delay_ms),
            lease: self.lease_ms.map(Duration::from_millis),
            state: json::bytes("state", self.state, self.state_base64, None)
                .map_err(Problem::invalid)?,
        })
    }
}

/// Acknowledges records, gives them back, or renews a lease.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn acknowledge(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let ack: Ack = body::read(upload, "an acknowledgement").await?;
    let (untried, untried_from) = (ack.untried, ack.untried_from);
    let ack = ack.of(call.log.clone(), call.cursor.clone())?;
    let offset = match (untried, untried_from) {
        (false, _) => client.acknowledge_untried(&ack, untried_from).await?,
        (true, None) => client.acknowledge_postponed(&ack).await?,
        (true, Some(_)) => {
            return Err(Problem::invalid("untried can't be combined with untried_from"));
        }
    };
    Ok(answers::json(&json!({ "cursor_offset": offset })))
}
