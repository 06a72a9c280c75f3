//! `quorate log create`.

use quorate_client::{
    Client, CreatedLog, ErrorKind, LogOptions, RetentionPolicy,
    table::{TableLimits, TableOptions},
};
use quorate_kit::{exit::Failure, output::Output, views::log::LogView};

use super::{retention, tables};
use crate::args::TableLimitsArgs;

/// Creates a log, or a table if `table` is given.
pub(super) async fn run(
    client: &Client,
    name: &str,
    options: &LogOptions,
    asked: RetentionPolicy,
    table: Option<TableLimitsArgs>,
    output: Output,
) -> Result<(), Failure> {
    let policy = (asked != RetentionPolicy::default()).then_some(asked);
    let answer = match table {
        Some(limits) => create_table(client, name, options, policy, limits, output).await?,
        None => client.create_log_with_policy(name, options, policy.as_ref()).await?,
    };
    if policy.is_some() && policy != RetentionPolicy::of(&answer.log) && !answer.created {
        let own = retention::of_log(&answer.log);
        output.note(&format!("the existing log keeps its own retention: {own}"));
    } else if retention::refuses_in_vain(asked) {
        output.note(retention::REFUSES_IN_VAIN);
    }
    let log = LogView::of(&answer.log);
    output.answer(&serde_json::json!({ "created": answer.created, "log": log }), || {
        let state = if answer.created { "created" } else { "already exists" };
        let noun = if table.is_some() { "table" } else { "log" };
        format!("{noun} {name} {state} (group {})\n", answer.log.group)
    })
}

async fn create_table(
    client: &Client,
    name: &str,
    options: &LogOptions,
    retention: Option<RetentionPolicy>,
    limits: TableLimitsArgs,
    output: Output,
) -> Result<CreatedLog, Failure> {
    let options = TableOptions {
        if_absent: options.if_absent,
        read_level: options.read_level,
        retention,
        limits: limits.over(TableLimits::default()),
    };
    let created = match limits.default_ttl {
        Some(ttl) => client.create_table_with_ttl(name, &options, ttl).await,
        None => client.create_table(name, &options).await,
    };
    let answer = created.map_err(|error| match error.kind() {
        ErrorKind::LogExists if options.if_absent => {
            Failure::from(error).advise("choose another name: an existing log can't become a table")
        }
        _ => error.into(),
    })?;
    if answer.created {
        tables::note_retention(&answer.log, output);
    } else if !tables::has_limits(&answer.log, limits) {
        let own = tables::limits_text(&answer.log);
        output.note(&format!("the existing table keeps its own limits: {own}"));
    }
    Ok(answer)
}
