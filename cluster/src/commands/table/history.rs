//! `quorate get --history`.

use std::{fs::File, time::Duration};

use bytes::Bytes;
use quorate_client::{
    Bookmark, Client, Consistency, OnTrimmed, TailEvent,
    table::{FoundMany, KeyFilter},
};
use quorate_kit::{
    exit::Failure,
    output::{
        Output,
        records::{RecordWriter, Show},
    },
};

use crate::{args::GetArgs, commands::read::remark_header};

/// After the last matching record, only a header shows that the tail has reached the end.
const HEADER_INTERVAL: Duration = Duration::from_millis(100);

pub(super) async fn run(
    client: &Client,
    args: &GetArgs,
    keys: &[Bytes],
    consistency: &Consistency,
    output: Output,
) -> Result<(), Failure> {
    let default = if output.is_json() { Show::Json } else { Show::Full };
    let mut writer = RecordWriter::stdout(args.format.unwrap_or(default))?;
    for log in client.topics().log_names(&args.log, args.partition, consistency).await? {
        let found = client.single_logs().table(&log).get_many(keys.to_vec(), consistency).await?;
        if args.source.header {
            remark_header(&found.header, None, output);
        }
        let printed = print(client, &log, keys, found, &mut writer, output).await;
        writer.flush()?;
        printed?;
    }
    match writer.written() {
        0 => Err(Failure::key_not_found(format!("{} has no record with such a key", args.log))),
        _ => Ok(()),
    }
}

/// Prints the rows whose records were trimmed, and then the matching records of the log.
async fn print(
    client: &Client,
    log: &str,
    keys: &[Bytes],
    mut found: FoundMany,
    writer: &mut RecordWriter<File>,
    output: Output,
) -> Result<(), Failure> {
    let start = found.header.start_offset;
    let end = found.header.next_offset;
    let tail = client
        .single_logs()
        .tail(log)
        .from_offset(start)
        .incarnation(found.header.incarnation)
        .consistency(Consistency::eventual().bookmark(Bookmark::from(&found.header)))
        .filter(KeyFilter { keys: keys.to_vec(), prefixes: Vec::new() })
        .on_trimmed(OnTrimmed::Skip)
        .header_interval(HEADER_INTERVAL);
    let mut tailer = tail.open().await?;
    found.rows.sort_by_key(|row| row.offset);
    let mut event = TailEvent::Gap(0..start);
    loop {
        match event {
            TailEvent::Gap(gap) if !gap.is_empty() => {
                output.note(&format!("the history of {log} before offset {} was trimmed", gap.end));
                let mut rows = found.rows.iter().filter(|row| gap.contains(&row.offset));
                rows.try_for_each(|row| writer.row(row.clone()))?;
            }
            TailEvent::Rows(rows) => {
                rows.into_iter()
                    .filter(|row| row.offset < end)
                    .try_for_each(|row| writer.row(row))?;
            }
            TailEvent::Header(_) if tailer.next_offset() >= Some(end) => return Ok(()),
            _ => {}
        }
        event = tailer.next().await?;
    }
}
