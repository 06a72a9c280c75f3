//! `quorate get` and `quorate scan`.

use std::{collections::BTreeSet, ffi::OsString, fs::File, pin::pin};

use bytes::Bytes;
use futures::FutureExt as _;
use quorate_client::{
    Client, Consistency,
    table::{FollowEvent, Follower, Scanner},
};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{
        Output,
        records::{RecordWriter, Show},
        units,
    },
    sdk,
};

use super::{partitions, quoted};
use crate::{
    args::{GetArgs, RowSource, ScanArgs},
    commands::{
        read::{remark_header, required, show},
        topic::{naming::is_partitioned, records},
    },
};

/// The most missing keys that an error names.
const NAMED_KEYS: usize = 10;

/// Runs `quorate get`.
///
/// # Errors
/// A key has no row, the cluster refuses it, or stdout can't be written to.
pub async fn get(args: &GetArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let keys = args.keys.iter().map(|key| args.key_form.bytes(key));
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    let (client, consistency) = open(sdk::client(global)?, &args.source).await?;
    if args.history {
        return super::history::run(&client, args, &keys, &consistency, output).await;
    }
    let found = partitions::rows(&client, args, &keys, &consistency, output).await?;
    let present: BTreeSet<Bytes> = found.rows.iter().map(|(row, _)| row.key.clone()).collect();
    let mut writer = RecordWriter::stdout(show(args.format, output))?;
    for (row, version) in found.rows {
        writer.set_version(version);
        writer.row(row)?;
    }
    writer.flush()?;
    let missing: Vec<&Bytes> = keys.iter().filter(|key| !present.contains(*key)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    found.complete?;
    let mut named: Vec<String> = missing.iter().take(NAMED_KEYS).map(|key| quoted(key)).collect();
    if missing.len() > NAMED_KEYS {
        named.push(format!("and {} more", missing.len() - NAMED_KEYS));
    }
    let part = args.partition.map_or_else(String::new, |index| format!("partition {index} of "));
    Err(Failure::key_not_found(format!("{part}{} has no row for {}", args.log, named.join(", "))))
}

/// Runs `quorate scan`.
///
/// # Errors
/// The cluster refuses it, or stdout can't be written to.
pub async fn scan(args: &ScanArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let key = |key: &Option<OsString>| key.as_ref().map(|key| args.key_form.bytes(key)).transpose();
    let (prefix, from, to) = (key(&args.prefix)?, key(&args.from)?, key(&args.to)?);
    let (prefix, from) = (prefix.unwrap_or_default(), from.unwrap_or_default());
    let client = sdk::client(global)?;
    let (client, consistency) = open(client, &args.source).await?;
    let table = client.table(&args.log);
    let default = if output.is_json() { Show::Json } else { Show::Full };
    let mut writer = RecordWriter::stdout(args.format.unwrap_or(default))?;
    let end = if args.follow {
        let follower = table.follow(prefix).consistency(consistency).open().await?;
        if args.source.header {
            remark_header(follower.header(), None, output);
        }
        print_changes(follower, args, &mut writer, output).await
    } else {
        let mut scan = table.scan().prefix(prefix).from_key(from).consistency(consistency);
        if let Some(key) = to {
            scan = scan.to_key(key);
        }
        if let Some(limit) = args.limit {
            scan = scan.max_rows(limit);
        }
        if args.keys_only {
            scan = scan.keys_only();
        }
        if args.reverse {
            scan = scan.reverse();
        }
        let scanner = match (scan.open().await, args.for_topic()) {
            (Err(error), Some(args)) if is_partitioned(&error) => {
                return records::scan(&client, &args, output).await;
            }
            (opened, _) => opened?,
        };
        if args.source.header {
            remark_header(scanner.header(), Some(scanner.endpoint()), output);
        }
        print_rows(scanner, args, &mut writer).await
    };
    // The rows before an error are valid, and are printed.
    writer.flush()?;
    end
}

/// The client, and what its answers must include.
async fn open(mut client: Client, source: &RowSource) -> Result<(Client, Consistency), Failure> {
    if let Some(node) = &source.node {
        client = client.pinned_to(&sdk::endpoint(&client, node).await?);
    }
    Ok((client, required(source.consistency, source.bookmark)))
}

async fn print_rows(
    mut scanner: Scanner,
    args: &ScanArgs,
    writer: &mut RecordWriter<File>,
) -> Result<(), Failure> {
    let mut last_key: Option<Bytes> = None;
    loop {
        match (scanner.next().await, last_key) {
            (Ok(Some(row)), _) => {
                last_key = Some(row.key.clone());
                if args.keys_only { writer.key(&row)? } else { writer.row(row)? }
            }
            (Ok(None), _) => return Ok(()),
            (Err(error), None) => return Err(error.into()),
            (Err(error), Some(key)) => {
                let (rows, key) = (units::grouped(writer.written()), quoted(&key));
                let failure = Failure::from(error).at(format!("after {rows} rows, at key {key}"));
                let bound = if args.reverse { "--to" } else { "--from" };
                return Err(failure.advise(format!(
                    "scan again; {bound} with that key gives the remaining rows, from a later state"
                )));
            }
        }
    }
}

async fn print_changes(
    mut follower: Follower,
    args: &ScanArgs,
    writer: &mut RecordWriter<File>,
    output: Output,
) -> Result<(), Failure> {
    let limit = args.limit.unwrap_or(u64::MAX);
    let mut is_warning_due = matches!(args.format, Some(Show::Value | Show::Raw));
    while writer.written() < limit {
        // Flushing only before a wait keeps a large table from costing a system call for each row.
        let mut next = pin!(follower.next());
        let event = match next.as_mut().now_or_never() {
            Some(event) => event,
            None => {
                writer.flush()?;
                next.await
            }
        };
        match event? {
            FollowEvent::Put(row) => writer.row(row)?,
            FollowEvent::Deleted { key, offset } => {
                if std::mem::take(&mut is_warning_due) {
                    output.remark(&format!(
                        "warning: the key {} was deleted, but this format prints deletions as empty \
                         values; --format full and --format json mark them",
                        quoted(&key)
                    ));
                }
                writer.deletion(&key, offset)?;
            }
            FollowEvent::Rescan => output.note("scanning again; only the differences are printed"),
            // There is an event every second, even if nothing changes.
            _ if writer.is_abandoned() => return Err(Failure::quiet()),
            _ => {}
        }
    }
    Ok(())
}
