//! `/v1/logs` and `/v1/logs/NAME`.

use std::time::Duration;

use axum::{http::StatusCode, response::Response};
use quorate_client::{
    Client, Consistency, Level, LimitKind, LogInfo, LogOptions, OnFull, Retention, RetentionChange,
    RetentionPolicy,
    table::{TableLimits, TableLimitsChange, TableOptions},
};
use quorate_kit::{consistency::parse_consistency, views::log::LogView};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    answers,
    body::{self, given},
    call::number,
    names::{INCARNATION, POSITION},
    operations::{Input, Operation},
    problem::Problem,
    upload::Upload,
};

const LOG: &str = "/v1/logs/{name}";

pub const OPERATIONS: &[Operation] = &[
    Operation::new("GET", "/v1/logs", |i| Box::pin(list(i))).query(&[
        "prefix",
        "limit",
        "page",
        "allow_partial",
    ]),
    Operation::new("GET", LOG, |i| Box::pin(show(i)))
        .per_partition(&["partition", "max_staleness", "bookmark"])
        .headers(&[POSITION]),
    Operation::new("PUT", LOG, |i| Box::pin(put(i))),
    Operation::new("PATCH", LOG, |i| Box::pin(patch(i))).per_partition(&["partition"]),
    Operation::new("DELETE", LOG, |i| Box::pin(delete(i)))
        .per_partition(&["partition"])
        .headers(&[INCARNATION]),
    Operation::new("POST", "/v1/logs/{name}/fence", |i| Box::pin(fence(i))).headers(&[INCARNATION]),
    Operation::new("POST", "/v1/logs/{name}/trim", |i| Box::pin(trim(i)))
        .per_partition(&["partition"])
        .headers(&[INCARNATION]),
];

/// A log as `quorate log describe --output json` shows it. Only the incarnation is text, because
/// JavaScript has no such large numbers.
fn view(log: &LogInfo) -> Value {
    let mut view = serde_json::to_value(LogView::of(log)).expect("as for the command line");
    view["incarnation"] = log.incarnation.to_string().into();
    view
}

/// Lists a page of logs.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn list(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let text = |text: &str| Ok::<_, String>(text.to_owned());
    let prefix = call.query("prefix", text)?.unwrap_or_default();
    let limit = call.query("limit", number)?.unwrap_or(0);
    let page = call.query("page", text)?;
    let newest = Consistency::linearizable();
    if call.query("allow_partial", str::parse::<bool>)?.unwrap_or(false) {
        let page = client.list_available_logs(&prefix, limit, page.as_deref(), &newest).await?;
        let logs: Vec<Value> = page.logs.iter().map(view).collect();
        let mut document = json!({
            "logs": logs, "next_page": page.next_page, "missing_groups": page.missing_groups,
        });
        if page.lacks_first_site {
            document["lacks_first_site"] = true.into();
        }
        return Ok(answers::json(&document));
    }
    let page = client.list_logs(&prefix, limit, page.as_deref(), &newest).await?;
    let logs: Vec<Value> = page.logs.iter().map(view).collect();
    Ok(answers::json(&json!({ "logs": logs, "next_page": page.next_page })))
}

/// Describes a log.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn show(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let consistency = call.consistency(Consistency::linearizable())?;
    let (log, header) = client.describe_log(&call.log, &consistency).await?;
    let mut answer = answers::json(&view(&log));
    answers::state(&mut answer, &header, header.age_ms);
    Ok(answer)
}

/// Deletes a log.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn delete(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let incarnation = call.incarnation()?;
    let deleted = client.delete_log(&call.log, incarnation).await.map_err(Problem::from);
    // With its incarnation, no other log can be deleted by a repetition.
    deleted.map_err(|problem| match incarnation {
        Some(_) => problem,
        None => problem.of_unrepeatable(),
    })?;
    Ok(answers::no_content())
}

/// Raises the writer epoch.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn fence(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Request {
        min_epoch: Option<u64>,
    }
    let Request { min_epoch } = body::read(upload, "a request to fence").await?;
    let fenced = client.fence(&call.log, min_epoch, call.incarnation()?).await?;
    let mut answer = answers::json(&json!({
        "writer_epoch": fenced.writer_epoch,
        "next_offset": fenced.next_offset,
        "incarnation": fenced.incarnation.to_string(),
    }));
    answers::position(&mut answer, &fenced.position, fenced.incarnation);
    Ok(answer)
}

/// Deletes the oldest records.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn trim(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Request {
        before_offset: u64,
    }
    let Request { before_offset } = body::read(upload, "a request to trim").await?;
    let trimmed = client.trim_log(&call.log, before_offset, call.incarnation()?).await?;
    Ok(answers::json(&json!({ "start_offset": trimmed.start_offset })))
}

/// The limits that a body removes, given each limit and whether it does.
pub fn unset(limits: impl IntoIterator<Item = (LimitKind, bool)>) -> Vec<LimitKind> {
    limits.into_iter().filter_map(|(limit, is_removed)| is_removed.then_some(limit)).collect()
}

/// What a log can be set to. What is left out stays as it is; `null` removes it.
#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Settings {
    #[serde(deserialize_with = "given")]
    read_level: Option<Option<String>>,
    #[serde(deserialize_with = "given")]
    retention: Option<Option<Limits>>,
    /// Not `null`: a log is a table for its whole life.
    #[serde(deserialize_with = "given")]
    table: Option<TableSettings>,
}

/// The limits of a table.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(
    deny_unknown_fields,
    default,
    expecting = "an object with the limits of a table, such as {}"
)]
struct TableSettings {
    #[serde(deserialize_with = "given")]
    max_bytes: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    keep_deletions_ms: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    default_ttl_ms: Option<Option<std::num::NonZeroU64>>,
}

impl TableSettings {
    fn change(self) -> TableLimitsChange {
        let set = TableLimits {
            max_bytes: self.max_bytes.flatten(),
            keep_deletions: self.keep_deletions_ms.flatten().map(Duration::from_millis),
        };
        let default_ttl = self.default_ttl_ms.flatten().map(|ms| Duration::from_millis(ms.get()));
        let unset = unset([
            (LimitKind::MaxBytes, self.max_bytes == Some(None)),
            (LimitKind::KeepDeletions, self.keep_deletions_ms == Some(None)),
            (LimitKind::DefaultTtl, self.default_ttl_ms == Some(None)),
        ]);
        TableLimitsChange { set, default_ttl, unset, revive: false }
    }

    /// Changes an existing table.
    async fn apply(self, client: &Client, log: LogInfo) -> Result<LogInfo, Problem> {
        if log.table.is_none() {
            let message = format!("log {:?} is not a table, and can't become one", log.name);
            return Err(Problem::invalid(message));
        }
        let change = self.change();
        // A program that only makes sure that a table exists needs no permission to configure it.
        if change == TableLimitsChange::default() {
            return Ok(log);
        }
        Ok(client.change_table_limits(&log.name, &change, Some(log.incarnation)).await?)
    }
}

/// As in the description of a log.
#[derive(Clone, Copy, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Limits {
    #[serde(deserialize_with = "given")]
    max_age_ms: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    max_bytes: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    max_records: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    on_full: Option<Option<WhenFull>>,
    #[serde(deserialize_with = "given")]
    delete_idle_ms: Option<Option<u64>>,
    #[serde(deserialize_with = "given")]
    trim_acknowledged: Option<Option<bool>>,
}

#[derive(Clone, Copy, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum WhenFull {
    TrimOldest,
    RefuseAppends,
}

impl Limits {
    fn change(self) -> RetentionChange {
        let refuses = self.on_full == Some(Some(WhenFull::RefuseAppends));
        let trim_acknowledged = self.trim_acknowledged == Some(Some(true));
        let limits = Retention {
            max_age: self.max_age_ms.flatten().map(Duration::from_millis),
            max_bytes: self.max_bytes.flatten(),
            max_records: self.max_records.flatten(),
            on_full: if refuses { OnFull::RefuseAppends } else { OnFull::TrimOldest },
            delete_idle: self.delete_idle_ms.flatten().map(Duration::from_millis),
        };
        let unset = unset([
            (LimitKind::MaxAge, self.max_age_ms == Some(None)),
            (LimitKind::MaxBytes, self.max_bytes == Some(None)),
            (LimitKind::MaxRecords, self.max_records == Some(None)),
            (LimitKind::RefuseWhenFull, self.on_full.is_some() && !refuses),
            (LimitKind::DeleteIdle, self.delete_idle_ms == Some(None)),
            (LimitKind::TrimAcknowledged, self.trim_acknowledged.is_some() && !trim_acknowledged),
        ]);
        RetentionChange { set: RetentionPolicy { limits, trim_acknowledged }, unset }
    }
}

impl Settings {
    async fn read(upload: &mut Upload) -> Result<Self, Problem> {
        let settings = body::read(upload, "the settings of a log").await;
        settings.map_err(|problem| match problem.is_retryable() {
            true => problem,
            false => problem.advise(
                "a log has the settings read_level, retention and table; the body can be empty",
            ),
        })
    }

    fn level(&self) -> Result<Option<Level>, Problem> {
        let level = |text: &Option<String>| match text {
            Some(text) => parse_consistency(text).map(Level::from),
            None => Ok(Level::OfLog),
        };
        let level = self.read_level.as_ref().map(level).transpose();
        level.map_err(|why| Problem::invalid(format!("read_level: {why}")))
    }

    /// Changes an existing log, and describes it.
    async fn apply(&self, client: &Client, mut log: LogInfo) -> Result<Value, Problem> {
        let incarnation = Some(log.incarnation);
        let level = self.level()?;
        if let Some(table) = self.table {
            log = table.apply(client, log).await?;
        }
        if let Some(level) = level {
            log = client.set_read_level(&log.name, level, incarnation).await?;
        }
        if let Some(limits) = self.retention {
            let change = limits.map_or_else(RetentionChange::remove_all, Limits::change);
            log = client.change_retention(&log.name, &change, incarnation).await?.log;
        }
        Ok(view(&log))
    }
}

/// Creates a log, or changes the named settings and limits of the one that exists.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn put(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let settings = Settings::read(upload).await?;
    let read_level = settings.level()?.unwrap_or(Level::OfLog);
    let policy = settings.retention.flatten().map(|limits| limits.change().set);
    let created = match settings.table {
        Some(table) => {
            let TableLimitsChange { set: limits, default_ttl, .. } = table.change();
            let options = TableOptions { if_absent: true, read_level, retention: policy, limits };
            match default_ttl {
                Some(ttl) => client.create_table_with_ttl(&call.log, &options, ttl).await?,
                None => client.create_table(&call.log, &options).await?,
            }
        }
        None => {
            let options = LogOptions { if_absent: true, read_level, retention: None };
            client.create_log_with_policy(&call.log, &options, policy.as_ref()).await?
        }
    };
    let incarnation = created.log.incarnation;
    let (status, view) = match created.created {
        true => (StatusCode::CREATED, view(&created.log)),
        false => (StatusCode::OK, settings.apply(client, created.log).await?),
    };
    let mut answer = answers::json(&view);
    *answer.status_mut() = status;
    answers::position(&mut answer, &created.position, incarnation);
    Ok(answer)
}

/// Changes only the named settings and limits of an existing log.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn patch(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let settings = Settings::read(upload).await?;
    let (log, _) = client.describe_log(&call.log, &Consistency::linearizable()).await?;
    Ok(answers::json(&settings.apply(client, log).await?))
}
