//! Finds keys in a table, which may be a topic with several partitions.

use bytes::Bytes;
use quorate_client::{
    Client, Consistency, Error, ReadHeader,
    table::{Row, RowVersion, Table},
    topic::Lookup,
};
use quorate_kit::{exit::Failure, output::Output};

use super::quoted;
use crate::{
    args::GetArgs,
    commands::{read::remark_header, topic::render::numbered},
};

/// The table that a keyed command names. The lookup reaches a topic's other partitions while partition 0 has no leader.
pub(super) fn table(client: &Client, name: &str, partition: Option<u32>) -> Table {
    match partition {
        Some(index) => client.table(name).partition(index),
        None => client.table(name).look_up_partitions(),
    }
}

/// The rows of some keys, in the order of the keys.
pub(super) struct Rows {
    pub rows: Vec<(Row, RowVersion)>,
    /// Whether it is certain that the other keys have no row.
    pub complete: Result<(), Error>,
}

fn versioned(row: Row, header: &ReadHeader, partition: Option<u32>) -> (Row, RowVersion) {
    let partition = partition.filter(|index| *index > 0);
    let version = RowVersion { incarnation: header.incarnation, offset: row.offset, partition };
    (row, version)
}

pub(super) async fn rows(
    client: &Client,
    args: &GetArgs,
    keys: &[Bytes],
    consistency: &Consistency,
    output: Output,
) -> Result<Rows, Failure> {
    let search = match table(client, &args.log, args.partition).look_up(keys, consistency).await? {
        Lookup::Searched(search) => search,
        Lookup::Plain(found) => {
            if args.source.header {
                remark_header(&found.header, None, output);
            }
            let rows =
                found.rows.into_iter().map(|row| versioned(row, &found.header, args.partition));
            return Ok(Rows { rows: rows.collect(), complete: Ok(()) });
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
        rows.push(versioned(newest.row.clone(), &newest.partition.header, Some(indexes[0])));
    }
    if !search.unanswered.is_empty() && rows.len() == keys.len() {
        let indexes: Vec<_> = search.unanswered.iter().map(|left| left.index).collect();
        let notice = format!("{} can't be read, and may have newer rows", numbered(&indexes));
        let document = serde_json::json!({ "notice": notice, "unanswered_partitions": indexes });
        output.remark(&if output.is_json() { document.to_string() } else { notice });
    }
    Ok(Rows { rows, complete: search.check_complete() })
}
