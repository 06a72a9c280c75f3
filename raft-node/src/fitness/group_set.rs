//! Sets of groups with one bit for each, so that a report passes a link that loses large packets.

use bytes::Bytes;
use quorate_state_machine::types::GroupId;

#[must_use]
pub fn of(groups: impl IntoIterator<Item = GroupId>) -> Bytes {
    let mut set = Vec::<u8>::new();
    for GroupId(group) in groups {
        let byte = group as usize / 8;
        set.resize(set.len().max(byte + 1), 0);
        set[byte] |= 1 << (group % 8);
    }
    set.into()
}

#[must_use]
pub fn union(sets: impl IntoIterator<Item = Bytes>) -> Bytes {
    let mut all = Vec::<u8>::new();
    for set in sets {
        all.resize(all.len().max(set.len()), 0);
        all.iter_mut().zip(set).for_each(|(all, byte)| *all |= byte);
    }
    all.into()
}

#[must_use]
pub fn contains(set: &[u8], GroupId(group): GroupId) -> bool {
    set.get(group as usize / 8).is_some_and(|byte| byte & (1 << (group % 8)) != 0)
}
