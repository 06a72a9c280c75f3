//! `DELETE /v1/logs/NAME/rows?prefix=PREFIX`.

use std::str::FromStr as _;

use axum::response::Response;
use quorate_client::topic::PrefixDeletion;
use serde_json::json;

use crate::{
    answers, append,
    call::number,
    names::{INCARNATION, WRITER_EPOCH},
    operations::{Input, Operation},
    problem::Problem,
};

pub const OPERATIONS: &[Operation] =
    &[Operation::new("DELETE", "/v1/logs/{name}/rows", |i| Box::pin(delete(i)))
        .query(&["prefix", "all", "partition", "ack"])
        .headers(&[WRITER_EPOCH, INCARNATION])];

/// # Errors
/// The request is malformed, or the cluster refuses it.
async fn delete(Input { client, call, .. }: Input<'_>) -> Result<Response, Problem> {
    let prefix = call.bytes("prefix")?.unwrap_or_default();
    // A forgotten or empty parameter must not empty the table.
    if prefix.is_empty() != call.query("all", bool::from_str)?.unwrap_or_default() {
        return Err(Problem::invalid("give either a prefix that is not empty, or all=true"));
    }
    let client = client.with_acknowledgement(call.query("ack", append::ack)?.unwrap_or_default());
    let deletion = PrefixDeletion {
        prefix,
        partition: call.query("partition", number)?,
        incarnation: call.incarnation()?,
        writer_epoch: call.header(WRITER_EPOCH, number)?,
    };
    let deleted = client.topics().delete_prefix(&call.log, &deletion).await?;
    let bookmark = deleted.bookmark;
    let mut answer =
        answers::json(&json!({ "deleted": deleted.rows, "bookmark": bookmark.to_string() }));
    answers::position(&mut answer, &deleted.position, bookmark.incarnation);
    answers::bookmark(&mut answer, bookmark);
    Ok(answer)
}
