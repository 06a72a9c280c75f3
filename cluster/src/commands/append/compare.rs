//! Finds out how much of an input the log has, by reading the records back.
//!
//! The batches of an input stay the same only while nothing before them changes. If a file has grown or
//! a line was removed, its last batch has other records than the log's. The producer's records are then
//! read from the log and compared with the input, and appending continues after them.

use quorate_client::{Client, Consistency, ErrorKind, ProducerId, ReadBatch};
use quorate_kit::{
    exit::Failure,
    output::{progress::Progress, units},
};

use super::{
    checkpoint::Checkpoint,
    pump::{Input, Stop, differs},
};

/// How many offsets at the end of the log to search first; each further step searches four times as many.
const FIRST_SEARCH: u64 = 16_384;

/// Reads the input up to the end of the producer's `known` batches in the log.
///
/// # Errors
/// The input does not begin with these records, or the log no longer has all of them.
pub async fn skip(
    client: &Client,
    log: &str,
    (id, known): (ProducerId, u64),
    mut input: Input,
    name: &str,
) -> Result<Input, Stop> {
    let gone = || {
        Stop::Differs(Failure::refused(format!(
            "can't compare {name} with the log: {log} no longer has all records of this producer"
        )))
    };
    let first = first_offset(client, log, id).await?.ok_or_else(gone)?;
    let newest = Consistency::linearizable();
    let mut reader = client
        .single_logs()
        .read(log)
        .uncompacted()
        .from_offset(first)
        .consistency(newest)
        .open()
        .await?;
    let mut sequence = 0;
    while sequence < known {
        let stored = reader.next_batch().await?.ok_or_else(gone)?;
        if stored.producer() != Some((id, sequence)) {
            continue;
        }
        same(&stored, &mut input, name)?;
        sequence += 1;
    }
    input.end_late();
    Ok(input)
}

/// Reads the input up to a checkpoint, and then through the producer's later batches. Returns the checkpoint after
/// them, which does not depend on the log knowing the producer.
///
/// # Errors
/// As [`skip`].
pub async fn skip_from(
    client: &Client,
    log: &str,
    (id, from): (ProducerId, Checkpoint),
    input: &mut Input,
    name: &str,
    progress: &Progress,
) -> Result<Checkpoint, Stop> {
    while input.records() < from.records {
        let read = tokio::task::block_in_place(|| input.next_up_to(from.records - input.records()));
        read.map_err(|e| Stop::input(&e, name))?.ok_or_else(|| too_short(input, name))?;
        progress.skipped(input.consumed_bytes());
        // Lets an interruption be noticed.
        tokio::task::yield_now().await;
    }
    if input.crc32c() != from.crc32c {
        return Err(Stop::Differs(Failure::refused(format!(
            "{name}: {}",
            differs(0, from.records)
        ))));
    }
    let newest = Consistency::linearizable();
    let (info, _) = client.describe_log(log, &newest).await?;
    if from.offset < info.start_offset && !from.finished {
        let what = format!(
            "can't tell how much of {name} was appended: {log} was trimmed past this producer's checkpoint"
        );
        let advice = format!(
            "its first {} records were appended, and perhaps more; append the rest without this --producer-id",
            units::grouped(from.records)
        );
        return Err(Stop::Differs(Failure::refused(what).advise(advice)));
    }
    let first = from.offset.max(info.start_offset);
    let is_new = from.finished && from.records == 0;
    if first < info.next_offset && !is_new {
        match client
            .read(log)
            .uncompacted()
            .from_offset(first)
            .to_offset(info.next_offset)
            .consistency(newest)
            .open()
            .await
        {
            Ok(mut reader) => {
                while let Some(stored) = reader.next_batch().await? {
                    if stored.producer().is_some_and(|(producer, _)| producer == id) {
                        same(&stored, input, name)?;
                        progress.skipped(input.consumed_bytes());
                    }
                }
            }
            // A writer that may not read must be able to repeat a run that appended nothing.
            Err(error)
                if error.kind() == ErrorKind::NotAllowed
                    && (from.finished || from.records == 0) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let (records, crc32c, offset) = (input.records(), input.crc32c(), info.next_offset);
    Ok(Checkpoint { records, crc32c, offset, restarted: records > 0, finished: true })
}

/// Reads as many records as a stored batch has, which must be the same.
fn same(stored: &ReadBatch, input: &mut Input, name: &str) -> Result<(), Stop> {
    let before = input.records();
    let read = tokio::task::block_in_place(|| input.next_of(stored.count()));
    match read.map_err(|e| Stop::input(&e, name))? {
        Some(batch) if batch.batch.bytes() == stored.bytes() => Ok(()),
        Some(batch) if batch.records == stored.count() => {
            let what = format!("{name}: {}", differs(before, batch.records.into()));
            Err(Stop::Differs(Failure::refused(what)))
        }
        _ => Err(too_short(input, name)),
    }
}

fn too_short(input: &Input, name: &str) -> Stop {
    Stop::Differs(Failure::refused(format!(
        "{name} ends before the records that this producer has appended: it has only {}",
        input.records()
    )))
}

/// The offset of the producer's first batch, if the log still has it.
pub async fn first_offset(
    client: &Client,
    log: &str,
    id: ProducerId,
) -> Result<Option<u64>, quorate_client::Error> {
    let newest = Consistency::linearizable();
    let (info, _) = client.describe_log(log, &newest).await?;
    let (mut end, mut length) = (info.next_offset, FIRST_SEARCH);
    while end > info.start_offset {
        let from = end.saturating_sub(length).max(info.start_offset);
        let read = client
            .single_logs()
            .read(log)
            .uncompacted()
            .from_offset(from)
            .to_offset(end)
            .consistency(newest.clone());
        let mut reader = read.open().await?;
        let mut found = None;
        while let Some(batch) = reader.next_batch().await? {
            // The last one counts: a forgotten producer may have started again.
            if batch.producer() == Some((id, 0)) {
                found = Some(batch.offsets().start);
            }
        }
        if found.is_some() {
            return Ok(found);
        }
        (end, length) = (from, length.saturating_mul(4));
    }
    Ok(None)
}
