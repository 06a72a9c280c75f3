//! The partitions in a classic consumer's assignment.

use std::collections::BTreeSet;

use bytes::Buf;

use super::group::CONSUMER;
use crate::wire::MAX_ELEMENTS;

/// Topics and indexes.
pub type Assigned<'a> = BTreeSet<(&'a str, i32)>;

/// In every version, an assignment begins with the version and the partitions of each topic. `None`: the bytes are
/// something else, or have more partitions than a request may.
pub fn parse<'a>(protocol_type: &str, mut rest: &'a [u8]) -> Option<Assigned<'a>> {
    if protocol_type != CONSUMER {
        return None;
    }
    let mut assigned = Assigned::new();
    // The leader has left the member out.
    if rest.is_empty() {
        return Some(assigned);
    }
    rest.try_get_i16().ok()?;
    for _ in 0..rest.try_get_u32().ok()? {
        let length = usize::from(rest.try_get_u16().ok()?);
        let (name, after) = rest.split_at_checked(length)?;
        let topic = str::from_utf8(name).ok()?;
        rest = after;
        let count = rest.try_get_u32().ok()? as usize;
        if count > MAX_ELEMENTS - assigned.len() {
            return None;
        }
        for _ in 0..count {
            assigned.insert((topic, rest.try_get_i32().ok()?));
        }
    }
    Some(assigned)
}

/// The partitions of several assignments together, without those that can't be parsed.
pub fn union<'a>(protocol_type: &str, all: impl IntoIterator<Item = &'a [u8]>) -> Assigned<'a> {
    all.into_iter().filter_map(|bytes| parse(protocol_type, bytes)).flatten().collect()
}
