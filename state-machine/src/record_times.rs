//! The index that finds records by their own timestamps, which may be in any order.
//!
//! From its first batch with such a timestamp on, a log is divided into *stretches*. Each has a row with the latest
//! time in it, under the offset at which it ends. The last one is still growing, and is in the log's own row. A record
//! without a timestamp has the time of its batch. Those times never fall, so earlier batches need no index.

use std::ops::ControlFlow::{Break, Continue};

use bytes::Bytes;

use crate::{
    apply::Session,
    batch::Fields,
    codec::{Input, Malformed, put_varint},
    keys::{self, Key, STRETCH},
    limits::{STRETCH_BYTES, STRETCH_RECORDS},
    types::{Incarnation, Offset, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// What a log's row holds of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordTimes {
    /// Where the first stretch began.
    pub indexed_from: Offset,
    /// Where the last stretch begins.
    pub last_from: Offset,
    /// Bytes of all batches before the last stretch.
    pub bytes_before: u64,
    /// The latest time in the last stretch.
    pub latest_ms: i64,
}

impl RecordTimes {
    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        for number in [self.indexed_from.0, self.last_from.0, self.bytes_before] {
            put_varint(out, number);
        }
        out.extend_from_slice(&self.latest_ms.to_le_bytes());
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            indexed_from: Offset(input.varint()?),
            last_from: Offset(input.varint()?),
            bytes_before: input.varint()?,
            latest_ms: i64::from_le_bytes(input.array()?),
        })
    }
}

/// A batch's time as that of a record.
pub(crate) fn signed(time: TimestampMs) -> i64 {
    i64::try_from(time.0).unwrap_or(i64::MAX)
}

/// Indexes a batch that is about to be added at the end of `log`. The caller stores the log.
pub(crate) fn add<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    fields: Fields,
    time: TimestampMs,
) {
    let latest_ms = match fields.latest_ms {
        None if log.record_times.is_none() => return,
        None => signed(time),
        Some(own) if fields.all_stamped => own,
        Some(own) => own.max(signed(time)),
    };
    let (last_from, bytes_before) = (log.next_offset, log.total_bytes);
    let new = RecordTimes { indexed_from: last_from, last_from, bytes_before, latest_ms };
    let index = log.record_times.get_or_insert(new);
    if bytes_before - index.bytes_before < STRETCH_BYTES
        && last_from.0 - index.last_from.0 < STRETCH_RECORDS
    {
        index.latest_ms = index.latest_ms.max(latest_ms);
        return;
    }
    // The log's row has held this value, so the digest covers it.
    let row = Bytes::copy_from_slice(&index.latest_ms.to_le_bytes());
    session.set_row(keys::stretch(log.incarnation, last_from), Some(row));
    *index = RecordTimes { indexed_from: index.indexed_from, ..new };
}

/// Deletes the stretches that a trim to `start` removes entirely. The caller then trims and stores the log.
pub(crate) fn trim<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    start: Offset,
) -> Result<(), ViewError> {
    if log.record_times.is_none() {
        return Ok(());
    }
    let from = ending_after(log.incarnation, log.start_offset);
    let to = ending_after(log.incarnation, start);
    let written = session.rows.range(from.clone()..to.clone());
    let mut gone: Vec<Key> = written.map(|(key, _)| key.clone()).collect();
    session.view.scan(&from, &to, &mut |key, _| {
        gone.push(Key::from_slice(key));
        Continue(())
    })?;
    gone.into_iter().for_each(|key| session.set_row(key, None));
    if start == log.next_offset {
        log.record_times = None;
    }
    Ok(())
}

/// Deletes the stretches past the end of a log that was cut. Their times pass to the last stretch,
/// for which an upper bound is enough. The caller stores the log.
pub(crate) fn cut<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
) -> Result<(), ViewError> {
    let Some(mut index) = log.record_times else { return Ok(()) };
    let stays = index.indexed_from.max(log.start_offset) < log.next_offset;
    let from = keys::stretch(log.incarnation, if stays { log.next_offset } else { Offset(0) });
    for (key, row) in session.scan(&from, &keys::after_incarnation(STRETCH, log.incarnation))? {
        index.latest_ms = index.latest_ms.max(time_in(&row)?);
        session.set_row(key, None);
    }
    index.last_from = index.last_from.min(log.next_offset);
    index.bytes_before = index.bytes_before.min(log.total_bytes);
    log.record_times = stays.then_some(index);
    Ok(())
}

/// Indexes the batches that a log has got before `old_start`, as one stretch. `own_ms` is the latest
/// timestamp of their records. The caller stores the log.
pub(crate) fn lower_start<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    old_start: Offset,
    own_ms: Option<i64>,
) -> Result<(), ViewError> {
    if own_ms.is_none() && log.record_times.is_none() {
        return Ok(());
    }
    let index = log.record_times.get_or_insert(RecordTimes {
        indexed_from: log.next_offset,
        last_from: log.next_offset,
        bytes_before: log.total_bytes,
        latest_ms: i64::MIN,
    });
    let key = keys::stretch(log.incarnation, index.indexed_from.max(old_start));
    let stored_ms = session.row(&key)?.as_deref().map(time_in).transpose()?;
    let latest_ms = own_ms.into_iter().chain(stored_ms).fold(signed(log.last_timestamp), i64::max);
    session.set_row(key, Some(Bytes::copy_from_slice(&latest_ms.to_le_bytes())));
    index.indexed_from = index.indexed_from.min(log.start_offset);
    // The next batch may end the last stretch at the same offset, and so replace that row.
    index.latest_ms = index.latest_ms.max(latest_ms);
    Ok(())
}

fn time_in(row: &[u8]) -> Result<i64, ViewError> {
    Input(row).array().map(i64::from_le_bytes).map_err(ViewError::damaged("the row of a stretch"))
}

fn ending_after(incarnation: Incarnation, offset: Offset) -> Key {
    keys::stretch(incarnation, Offset(offset.0.saturating_add(1)))
}

/// The offsets, from `from` on, of the first stretch that reaches `time_ms`. `from` is in the indexed part of the log.
pub(crate) fn first_reaching(
    view: &impl View,
    log: &LogMeta,
    from: Offset,
    time_ms: i64,
) -> Result<Option<(Offset, Offset)>, ViewError> {
    let (mut begin, mut found) = (from, Ok(None));
    let after = keys::after_incarnation(STRETCH, log.incarnation);
    view.scan(&ending_after(log.incarnation, from), &after, &mut |key, row| {
        let latest_ms = row.try_into().map(i64::from_le_bytes).map_err(|_| Malformed("no time"));
        found = keys::parse_stretch(key).and_then(|end| {
            let stretch = (std::mem::replace(&mut begin, end), end);
            Ok((latest_ms? >= time_ms).then_some(stretch))
        });
        if found == Ok(None) { Continue(()) } else { Break(()) }
    })?;
    let last = log.record_times.filter(|last| last.latest_ms >= time_ms && begin < log.next_offset);
    let found = found.map_err(ViewError::damaged("the row of a stretch"))?;
    Ok(found.or(last.map(|_| (begin, log.next_offset))))
}
