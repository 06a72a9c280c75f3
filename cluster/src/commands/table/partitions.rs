//! Finds keys in a table, which may be a topic with several partitions.

use bytes::Bytes;
use quorate_client::{
    Client, Consistency, Error,
    table::Row,
    topic::{KeyChange, KeyLogs, Lookup, log_name},
};
use quorate_kit::{exit::Failure, output::Output};

use super::quoted;
use crate::{
    args::{ChangeArgs, GetArgs},
    commands::{read::remark_header, topic::render::numbered},
};

/// The rows of some keys, in the order of the keys.
pub(super) struct Rows {
    pub rows: Vec<Row>,
    /// Whether it is certain that the other keys have no row.
    pub complete: Result<(), Error>,
}

pub(super) async fn rows(
    client: &Client,
    args: &GetArgs,
    keys: &[Bytes],
    consistency: &Consistency,
    output: Output,
) -> Result<Rows, Failure> {
    let topics = client.topics();
    let table = client.table(&log_name(&args.log, args.partition.unwrap_or(0)));
    let plain = table.get_many(keys.to_vec(), consistency);
    let found = match args.partition {
        Some(_) => Lookup::Plain(Box::new(plain.await?)),
        None => topics.get_or_search(&args.log, keys, consistency, Box::pin(plain)).await?,
    };
    let search = match found {
        Lookup::Searched(search) => search,
        Lookup::Plain(found) => {
            if args.source.header {
                remark_header(&found.header, None, output);
            }
            return Ok(Rows { rows: found.rows, complete: Ok(()) });
        }
    };
    let mut rows = Vec::new();
    for key in keys {
        let held = search.rows_of(key);
        let Some(newest) = held.first() else { continue };
        let indexes: Vec<_> = held.iter().map(|held| held.partition.index).collect();
        if held.len() > 1 || args.source.header {
            output.note(&format!(
                "{} is in {}; this is the row of partition {}",
                quoted(key),
                numbered(&indexes),
                indexes[0]
            ));
        }
        if args.source.header {
            remark_header(&newest.partition.header, None, output);
        }
        rows.push(newest.row.clone());
    }
    if !search.unanswered.is_empty() && rows.len() == keys.len() {
        let indexes: Vec<_> = search.unanswered.iter().map(|left| left.index).collect();
        let notice = format!("{} can't be read, and may have newer rows", numbered(&indexes));
        let document = serde_json::json!({ "notice": notice, "unanswered_partitions": indexes });
        output.remark(&if output.is_json() { document.to_string() } else { notice });
    }
    Ok(Rows { rows, complete: search.check_complete() })
}

/// The logs to which a change of the key is written, in order. There is at least one.
pub(super) async fn logs(
    client: &Client,
    args: &ChangeArgs,
    key: &Bytes,
    deletes: bool,
    expires: bool,
) -> Result<KeyLogs, Failure> {
    if let Some(index) = args.partition {
        return Ok(KeyLogs::only(log_name(&args.log, index)));
    }
    let change = KeyChange {
        key: key.clone(),
        deletes,
        expires,
        expect: super::change::condition(args),
        incarnation: args.if_incarnation,
        needs_one_log: args.writer_epoch.is_some(),
    };
    Ok(client.topics().logs_for(&args.log, &change).await?)
}

/// The failure of a write to one log, after the change has reached those in `done`.
pub(super) fn after(done: &[String], failure: Failure) -> Failure {
    if done.is_empty() {
        return failure;
    }
    Failure::unknown(format!("the key was changed only in {}: {failure}", done.join(", ")))
        .advise("repeat the command, to change it in its other partitions")
}
