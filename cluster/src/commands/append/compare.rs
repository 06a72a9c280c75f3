//! Finds out how much of an input the log has, by reading the records back.
//!
//! The batches of an input stay the same only while nothing before them changes. If a file has grown or
//! a line was removed, its last batch has other records than the log's. The producer's records are then
//! read from the log and compared with the input, and appending continues after them.

use quorate_client::{Client, Consistency, ProducerId};
use quorate_kit::exit::Failure;

use super::pump::{Input, Stop, differs};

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
    let mut reader = client.read(log).from_offset(first).consistency(newest).open().await?;
    let mut sequence = 0;
    while sequence < known {
        let stored = reader.next_batch().await?.ok_or_else(gone)?;
        if stored.producer() != Some((id, sequence)) {
            continue;
        }
        let before = input.records();
        // The input is a file: reading may be slow, but doesn't wait for other programs.
        let read = tokio::task::block_in_place(|| input.next_of(stored.count()));
        match read.map_err(|e| Stop::input(&e, name))? {
            Some(batch) if batch.batch.bytes() == stored.bytes() => {}
            Some(batch) if batch.records == stored.count() => {
                let what = format!("{name}: {}", differs(before, batch.records.into()));
                return Err(Stop::Differs(Failure::refused(what)));
            }
            _ => {
                return Err(Stop::Differs(Failure::refused(format!(
                    "{name} ends before the records that this producer has appended: it has only {}",
                    input.records()
                ))));
            }
        }
        sequence += 1;
    }
    input.end_late();
    Ok(input)
}

/// The offset of the producer's first batch, if the log still has it.
async fn first_offset(
    client: &Client,
    log: &str,
    id: ProducerId,
) -> Result<Option<u64>, quorate_client::Error> {
    let newest = Consistency::linearizable();
    let (info, _) = client.describe_log(log, &newest).await?;
    let (mut end, mut length) = (info.next_offset, FIRST_SEARCH);
    while end > info.start_offset {
        let from = end.saturating_sub(length).max(info.start_offset);
        let read = client.read(log).from_offset(from).to_offset(end).consistency(newest.clone());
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
