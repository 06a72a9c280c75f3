//! Tables.
//!
//! | module | holds |
//! |---|---|
//! | `row`, `etag` | one key: `/v1/logs/NAME/row`, and its conditions |
//! | `rows` | many keys, and scans |
//! | `topic_rows`, `range` | a scan of all partitions of a topic; the parameters of both scans |
//! | `snapshot` | a scan of any size from one state, as events |
//! | `partitions` | finding a key in a topic with several partitions |
//! | `prefix` | deleting all keys with a prefix |
//! | `changes` | all rows and then each change, as events |
//!
//! Keys are in the query and not in the path. A segment can't be empty, clients resolve `.` and `..` however
//! they are written, and proxies decode `%2F`.

pub mod changes;
mod etag;
pub mod partitions;
pub mod prefix;
mod range;
pub mod row;
pub mod rows;
mod snapshot;
pub mod topic_rows;

use quorate_client::{Bookmark, Client, Consistency, Error, table::Table};

use super::{
    call::{Call, newest},
    problem::Problem,
};

/// The table that the request names, guarded by its `Quorate-Incarnation`.
fn named(client: &Client, call: &Call) -> Result<Table, Problem> {
    Ok(call.incarnation()?.into_iter().fold(client.table(&call.log), Table::incarnation))
}

/// Reads at `consistency`, and once more if the replica may not have heard of the table yet.
async fn read<T, F: Future<Output = Result<T, Error>>>(
    consistency: Consistency,
    bookmark: Option<Bookmark>,
    attempt: impl Fn(Consistency) -> F,
) -> Result<T, Error> {
    let error = match attempt(consistency.clone()).await {
        Ok(found) => return Ok(found),
        Err(error) => error,
    };
    let newest = newest(&consistency, bookmark, &error).ok_or(error)?;
    attempt(newest).await
}
