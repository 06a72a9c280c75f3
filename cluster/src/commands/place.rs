//! Finds the offset that `--from` or `--to` means.

use quorate_client::{Client, Consistency, CursorPlace, Error, Read};
use quorate_kit::output::{Output, moment::Moment};

use crate::args::Place;

/// Makes `read` start at `place`.
pub fn start_at(read: Read, place: &Place) -> Read {
    match place {
        Place::Oldest => read,
        Place::End => read.last(0),
        Place::Offset(offset) => read.from_offset(*offset),
        Place::Time(moment) => read.from_timestamp_ms(moment.ms),
    }
}

/// The offset of `place`, as `read` sees the log. A time after the last record is the log's end.
pub async fn offset(read: Read, place: &Place) -> Result<u64, Error> {
    if let Place::Offset(offset) = place {
        return Ok(*offset);
    }
    let mut reader = start_at(read, place).max_records(1).open().await?;
    let first = reader.next_batch().await?.map(|batch| batch.offsets().start);
    Ok(first.unwrap_or(reader.header().next_offset))
}

/// The same place, for a cursor of `log`.
pub async fn of_cursor(
    client: &Client,
    log: &str,
    place: &Place,
    output: Output,
) -> Result<CursorPlace, Error> {
    explain("starting at", place, output);
    let read = client.read(log).uncompacted().consistency(Consistency::linearizable());
    Ok(match place {
        Place::Oldest => CursorPlace::Oldest,
        Place::End => CursorPlace::End,
        Place::Offset(_) | Place::Time(_) => CursorPlace::Offset(offset(read, place).await?),
    })
}

/// Shows the zone and the day of a time that names neither.
pub fn explain(role: &str, place: &Place, output: Output) {
    if let Place::Time(Moment { interpreted_as: Some(time), .. }) = place {
        output.note(&format!("{role} {time}"));
    }
}
