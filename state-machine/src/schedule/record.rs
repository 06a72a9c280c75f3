//! The record in a row of a schedule: when it is due, and what the target gets.

use crate::{batch::RecordView, limits::MAX_SCHEDULED_KEY_BYTES, table::Row};

/// The header with the record's own key.
pub const KEY_HEADER: &str = "schedule-key";
/// The header with the time at which a row is due, in decimal milliseconds since the Unix epoch.
pub const AT_HEADER: &str = "schedule-at";

/// The values of the headers with this name.
fn values<'a>(record: &RecordView<'a>, name: &'static str) -> impl Iterator<Item = &'a [u8]> {
    record.headers().filter(move |(key, _)| *key == name).map(|(_, value)| value)
}

fn parse_at(value: &[u8]) -> Option<u64> {
    let digits = str::from_utf8(value).ok().filter(|digits| !digits.starts_with('+'))?;
    digits.parse().ok()
}

fn view(row: &Row) -> RecordView<'_> {
    RecordView::of(&row.record).expect("a row is a record")
}

/// Why a record can't be appended to a schedule.
pub(super) fn fault(record: &RecordView<'_>) -> Option<&'static str> {
    let times = values(record, AT_HEADER).count() + usize::from(record.ttl_ms.is_some());
    if record.deleted {
        None
    } else if times != 1 {
        Some("needs exactly one time: a time to live, or the header schedule-at")
    } else if values(record, AT_HEADER).any(|at| parse_at(at).is_none()) {
        Some("has a header schedule-at that is not a number of milliseconds since 1970")
    } else if values(record, KEY_HEADER).count() > 1 {
        Some("has more than one header schedule-key")
    } else if values(record, KEY_HEADER).any(|key| key.len() > MAX_SCHEDULED_KEY_BYTES) {
        Some("has a header schedule-key above 64 KiB, which is the limit of a key")
    } else {
        None
    }
}

/// How long after its timestamp a row is due. Only a copy can bring a row without a time, and such a
/// row is due at once.
pub(crate) fn delay_ms(row: &Row) -> u64 {
    row.ttl_ms.unwrap_or_else(|| {
        let at = values(&view(row), AT_HEADER).next().and_then(parse_at);
        at.map_or(0, |at| at.saturating_sub(row.timestamp.0))
    })
}

/// The batch with the one record that the target gets for a row.
pub(crate) fn delivered(row: &Row) -> Vec<u8> {
    let record = view(row);
    let key = values(&record, KEY_HEADER).next();
    record.rekeyed(key, &[KEY_HEADER, AT_HEADER])
}
