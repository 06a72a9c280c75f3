//! `GET /v1/topics/NAME/rows`: the rows of all partitions, merged by key.

use std::convert::Infallible;

use axum::{body::Body, response::Response};
use futures::{StreamExt as _, stream};
use quorate_client::{
    Consistency,
    table::Row,
    topic::{TopicScan, TopicScanner},
};
use serde_json::Value;

use super::range::Range;
use crate::{
    answers,
    call::{key_of_page, page_of_key},
    json,
    operations::{Input, Operation},
    problem::Problem,
    read::MAX_BYTES,
    tail::{event, events},
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("GET", "/v1/topics/{name}/rows", |i| Box::pin(scan(i))).query(&[
        "prefix",
        "from_key",
        "to_key",
        "keys_only",
        "reverse",
        "limit",
        "page",
        "max_staleness",
    ])];

/// A stream of events sends up to this many rows in one piece.
const ROWS_PER_CHUNK: u64 = 256;

/// Sends a page of rows, or all of them as events.
///
/// # Errors
/// The request is malformed, or a partition can't be read.
async fn scan(Input { client, call, headers, .. }: Input<'_>) -> Result<Response, Problem> {
    let mut range = Range::of(call, headers)?;
    if let Some(key) = call.query("page", key_of_page)? {
        range.continue_at(key);
    }
    let show = range.show();
    let scan = client.topics().scan(&call.log).prefix(range.prefix).from_key(range.from_key);
    let scan = range.to_key.into_iter().fold(scan, TopicScan::to_key);
    let scan = if range.keys_only { scan.keys_only() } else { scan };
    let scan = if range.reverse { scan.reverse() } else { scan };
    // One more row shows whether there is another page.
    let scan = scan.max_rows(range.limit.saturating_add(u64::from(!range.is_snapshot)));
    let scan = scan.consistency(call.consistency(Consistency::of_log())?);
    let mut scanner = scan.open().await?;
    if range.is_snapshot {
        return Ok(snapshot(scanner, show));
    }
    let rows = take(&mut scanner, range.limit, show).await?.join(",\n");
    let next = scanner.next().await?;
    let next_page = Value::from(next.map(|next| page_of_key(&next.row.key)));
    Ok(answers::json_bytes(format!("{{\"rows\":[{rows}],\"next_page\":{next_page}}}\n").into()))
}

/// The next rows as JSON, within the size of a page. There are none only at the end.
async fn take(
    scanner: &mut TopicScanner,
    limit: u64,
    show: fn(&Row) -> String,
) -> Result<Vec<String>, Problem> {
    let mut rows = Vec::new();
    let mut bytes = 0;
    while (rows.len() as u64) < limit && bytes < MAX_BYTES {
        let Some(next) = scanner.next().await? else { break };
        let text = json::in_partition(next.partition, &show(&next.row));
        bytes += text.len() as u64;
        rows.push(text);
    }
    Ok(rows)
}

/// Sends all rows, and then `synced`. A stream that ends without it is incomplete.
fn snapshot(scanner: TopicScanner, show: fn(&Row) -> String) -> Response {
    let texts = stream::unfold(Some(scanner), move |scanner| async move {
        let mut scanner = scanner?;
        Some(match take(&mut scanner, ROWS_PER_CHUNK, show).await {
            Ok(rows) if rows.is_empty() => (event("synced", None, "{}"), None),
            Ok(rows) => (rows.iter().map(|row| event("", None, row)).collect(), Some(scanner)),
            Err(problem) => (event("problem", None, &problem.text()), None),
        })
    });
    events(Body::from_stream(texts.map(Ok::<String, Infallible>)))
}
