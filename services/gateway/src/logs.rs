//! `/v1/logs` and `/v1/logs/NAME`.

use std::time::Duration;

use axum::{http::StatusCode, response::Response};
use quorate_client::{
    Client, Consistency, Level, LogInfo, LogOptions, OnFull, Retention, RetentionPolicy,
    table::{TableLimits, TableOptions},
};
use quorate_kit::{
    consistency::parse_consistency,
    views::{log::LogView, retention},
};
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
        .query(&["max_staleness", "bookmark"])
        .headers(&[POSITION]),
    Operation::new("PUT", LOG, |i| Box::pin(put(i))),
    Operation::new("PATCH", LOG, |i| Box::pin(patch(i))),
    Operation::new("DELETE", LOG, |i| Box::pin(delete(i))).headers(&[INCARNATION]),
    Operation::new("POST", "/v1/logs/{name}/fence", |i| Box::pin(fence(i))).headers(&[INCARNATION]),
    Operation::new("POST", "/v1/logs/{name}/trim", |i| Box::pin(trim(i))).headers(&[INCARNATION]),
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
    fn default_ttl(self) -> Option<Duration> {
        self.default_ttl_ms.flatten().map(|ms| Duration::from_millis(ms.get()))
    }

    /// These limits, and those of `base` for the fields that are left out.
    fn over(self, base: TableLimits) -> TableLimits {
        let time = |ms: Option<u64>| ms.map(Duration::from_millis);
        TableLimits {
            max_bytes: self.max_bytes.unwrap_or(base.max_bytes),
            keep_deletions: self.keep_deletions_ms.map_or(base.keep_deletions, time),
        }
    }

    /// Changes an existing table. `PUT` keeps its other limits too, so that a program can make sure that a
    /// table exists without removing what an operator has set.
    async fn apply(self, client: &Client, mut log: LogInfo) -> Result<LogInfo, Problem> {
        let Some(table) = &log.table else {
            let message = format!("log {:?} is not a table, and can't become one", log.name);
            return Err(Problem::invalid(message));
        };
        if self.max_bytes.is_some() || self.keep_deletions_ms.is_some() {
            let limits =
                self.over(table.limits.as_ref().map(TableLimits::from).unwrap_or_default());
            log = client.set_table_limits(&log.name, &limits, Some(log.incarnation)).await?;
        }
        if self.default_ttl_ms.is_some() {
            log = client
                .set_default_ttl(&log.name, self.default_ttl(), Some(log.incarnation))
                .await?;
        }
        Ok(log)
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

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum WhenFull {
    TrimOldest,
    RefuseAppends,
}

impl Limits {
    /// These limits, and those of `base` for the fields that are left out.
    fn over(self, base: RetentionPolicy) -> RetentionPolicy {
        let time = |ms: Option<u64>| ms.map(Duration::from_millis);
        let limits = Retention {
            max_age: self.max_age_ms.map_or(base.limits.max_age, time),
            max_bytes: self.max_bytes.unwrap_or(base.limits.max_bytes),
            max_records: self.max_records.unwrap_or(base.limits.max_records),
            on_full: match self.on_full {
                Some(Some(WhenFull::RefuseAppends)) => OnFull::RefuseAppends,
                Some(Some(WhenFull::TrimOldest) | None) => OnFull::TrimOldest,
                None => base.limits.on_full,
            },
            delete_idle: self.delete_idle_ms.map_or(base.limits.delete_idle, time),
        };
        let trim_acknowledged =
            self.trim_acknowledged.map_or(base.trim_acknowledged, |on| on == Some(true));
        RetentionPolicy { limits, trim_acknowledged }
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

    /// Changes an existing log, and describes it. Limits that are left out are those of `base`.
    async fn apply(
        &self,
        client: &Client,
        mut log: LogInfo,
        base: RetentionPolicy,
    ) -> Result<Value, Problem> {
        let (old, incarnation) = (RetentionPolicy::of(&log), Some(log.incarnation));
        let level = self.level()?;
        if let Some(table) = self.table {
            log = table.apply(client, log).await?;
        }
        if let Some(level) = level {
            log = client.set_read_level(&log.name, level, incarnation).await?;
        }
        if let Some(limits) = self.retention {
            let policy = limits.map(|limits| limits.over(base));
            log = client.set_retention_policy(&log.name, policy.as_ref(), incarnation).await?.log;
        }
        let (mut view, removed) = (view(&log), retention::removed(old, RetentionPolicy::of(&log)));
        if !removed.is_empty() {
            view["removed_limits"] = removed.into_iter().map(retention::field).collect();
        }
        Ok(view)
    }
}

/// Creates a log, or changes the settings of the one that exists. A retention replaces all earlier limits.
///
/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn put(Input { client, call, upload, .. }: Input<'_>) -> Result<Response, Problem> {
    let (settings, none) = (Settings::read(upload).await?, RetentionPolicy::default());
    let read_level = settings.level()?.unwrap_or(Level::OfLog);
    let policy = settings.retention.flatten().map(|limits| limits.over(none));
    let created = match settings.table {
        Some(table) => {
            let limits = table.over(TableLimits::default());
            let options = TableOptions { if_absent: true, read_level, retention: policy, limits };
            match table.default_ttl() {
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
        false => (StatusCode::OK, settings.apply(client, created.log, none).await?),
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
    let base = RetentionPolicy::of(&log).unwrap_or_default();
    Ok(answers::json(&settings.apply(client, log, base).await?))
}
