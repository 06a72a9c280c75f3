//! `quorate topic read`, `tail` and `scan`.

use std::ffi::OsString;

use quorate_client::{
    Client, Error, ErrorKind, OnTrimmed, TailEvent,
    topic::{PartitionBatch, PartitionEvent, PartitionRow, TopicTail},
};
use quorate_kit::{
    exit::Failure,
    output::{
        Output,
        records::{RecordWriter, Show},
        units,
    },
};

use crate::{
    args::{Place, TopicReadArgs, TopicRecords, TopicScanArgs, TopicTailArgs},
    commands::{place, read::show},
};

/// The usual advice for trimmed records names an offset, which a topic doesn't have.
fn failure(error: Error) -> Failure {
    match error.kind() {
        ErrorKind::Trimmed => Failure::from(error)
            .advise("to continue after such gaps, use quorate topic tail with --skip-trimmed"),
        _ => error.into(),
    }
}

/// Runs `quorate topic read`.
pub async fn read(client: &Client, args: &TopicReadArgs, output: Output) -> Result<(), Failure> {
    let records = &args.records;
    if args.follow {
        let tail = client.topics().tail(&records.topic).from_oldest();
        return follow(tail.consistency(args.consistency.into()), records, output).await;
    }
    let mut read = client.topics().read(&records.topic).consistency(args.consistency.into());
    if let Some(start) = &records.from {
        place::explain("starting at", start, output);
        read = match start {
            Place::Time(moment) => read.from_timestamp_ms(moment.ms),
            Place::End => read.last(0),
            Place::Oldest | Place::Offset(_) => read,
        };
    }
    if let Some(n) = records.last {
        read = read.last(n);
    }
    if let Some(end) = &args.to {
        place::explain("stopping before", end, output);
        read = match end {
            Place::Time(moment) => read.to_timestamp_ms(moment.ms),
            Place::Oldest => read.to_timestamp_ms(0),
            Place::End | Place::Offset(_) => read,
        };
    }
    let mut reader = read.max_records(records.limit.unwrap_or(0)).open().await?;
    let mut writer = RecordWriter::stdout(show(records.format, output))?;
    let end = loop {
        match reader.next_batch().await {
            Ok(Some(PartitionBatch { partition, batch, .. })) => {
                writer.set_partition(Some(partition));
                writer.batch(&batch, u64::MAX)?;
            }
            Ok(None) => break Ok(()),
            Err(error) => {
                let printed = units::grouped(writer.written());
                break Err(failure(error).at(format!("after {printed} records")));
            }
        }
    };
    // The records before an error are valid, and are printed.
    writer.flush()?;
    end
}

/// Runs `quorate topic tail`.
pub async fn tail(client: &Client, args: &TopicTailArgs, output: Output) -> Result<(), Failure> {
    let on_trimmed = if args.skip_trimmed { OnTrimmed::Skip } else { OnTrimmed::Fail };
    let tail = client.topics().tail(&args.records.topic).on_trimmed(on_trimmed);
    follow(tail.consistency(args.consistency.into()), &args.records, output).await
}

/// Prints what a tail returns.
pub async fn follow(
    mut tail: TopicTail,
    records: &TopicRecords,
    output: Output,
) -> Result<(), Failure> {
    if let Some(start) = &records.from {
        place::explain("starting at", start, output);
        tail = match start {
            Place::Time(moment) => tail.from_timestamp_ms(moment.ms),
            Place::End => tail.last(0),
            Place::Oldest | Place::Offset(_) => tail.from_oldest(),
        };
    }
    if let Some(n) = records.last {
        tail = tail.last(n);
    }
    let mut tailer = tail.open().await?;
    let mut writer = RecordWriter::stdout(show(records.format, output))?;
    let limit = records.limit.unwrap_or(u64::MAX);
    while writer.written() < limit {
        let PartitionEvent { partition, event, .. } = tailer.next().await.map_err(failure)?;
        match event {
            TailEvent::Batch(batch) => {
                writer.set_partition(Some(partition));
                writer.batch(&batch, limit - writer.written())?;
                writer.flush()?;
            }
            TailEvent::Gap(gap) => output.remark(&format!(
                "offsets {} to {} of partition {partition} were trimmed before they could be read",
                gap.start,
                gap.end - 1
            )),
            // There is an event every second, even if nothing is appended.
            _ if writer.is_abandoned() => return Err(Failure::quiet()),
            _ => {}
        }
    }
    Ok(())
}

/// Runs `quorate topic scan`.
pub async fn scan(client: &Client, args: &TopicScanArgs, output: Output) -> Result<(), Failure> {
    let key = |key: &Option<OsString>| key.as_ref().map(|key| args.key_form.bytes(key)).transpose();
    let mut scan = client
        .topics()
        .scan(&args.topic)
        .prefix(key(&args.prefix)?.unwrap_or_default())
        .from_key(key(&args.from)?.unwrap_or_default())
        .max_rows(args.limit.unwrap_or(0))
        .consistency(args.consistency.into());
    if let Some(end) = key(&args.to)? {
        scan = scan.to_key(end);
    }
    if args.keys_only {
        scan = scan.keys_only();
    }
    if args.reverse {
        scan = scan.reverse();
    }
    let mut scanner = scan.open().await?;
    let default = if output.is_json() { Show::Json } else { Show::Full };
    let mut writer = RecordWriter::stdout(args.format.unwrap_or(default))?;
    let end = loop {
        match scanner.next().await {
            Ok(Some(PartitionRow { partition, row, .. })) => {
                writer.set_partition(Some(partition));
                if args.keys_only { writer.key(&row)? } else { writer.row(row)? }
            }
            Ok(None) => break Ok(()),
            Err(error) => {
                let printed = units::grouped(writer.written());
                break Err(Failure::from(error).at(format!("after {printed} rows")));
            }
        }
    };
    writer.flush()?;
    end
}
