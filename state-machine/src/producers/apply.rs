//! Which producers a log remembers. It forgets those that end, and those that were idle for a day.

use super::{
    CHUNK, Counting, Head, Listing, Location, Remembered, SLOTS, Search, bucket, decode_chunk,
    encode_chunk, first_live_bucket, limited,
};
use crate::{
    apply::Session,
    clock::Skips,
    keys,
    level::FormatLevel,
    limits::PRODUCER_TTL_MS,
    planted,
    types::{Incarnation, Offset, ProducerId, Sequence, TimestampMs},
    values::LogMeta,
    view::{View, ViewError},
};

/// A producer that is about to append.
pub(crate) struct Writer {
    pub(crate) id: ProducerId,
    /// What the log remembers of it, before the append.
    pub(crate) head: Head,
    /// Whether this is the first append that counts: nothing is stored, or only an expired head.
    pub(crate) first: First,
    /// The epoch and the sequence of the append, if that counts records.
    pub(crate) counted: Option<(u32, Sequence)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum First {
    /// The producer is known.
    No,
    /// Nothing is stored.
    Unknown,
    /// An expired head is stored.
    Expired,
}

/// What is remembered of a producer. An expired one is unknown, even while its rows are still
/// there.
pub(crate) fn lookup<V: View>(
    session: &mut Session<'_, V>,
    log: &LogMeta,
    id: ProducerId,
) -> Result<(Head, First), ViewError> {
    let live = session.first_live_bucket();
    let Some(head) = session.producer(log.incarnation, id)? else {
        return Ok((Head::default(), First::Unknown));
    };
    if let Some(last) = head.recent.last()
        && (last.first_offset >= log.next_offset || last.timestamp > log.last_timestamp)
    {
        let what = format!("producer {id}");
        return Err(ViewError::corrupt(what, "it appended past the end of its log"));
    }
    Ok(if head.bucket < live {
        (Head::default(), First::Expired)
    } else {
        (head.clone(), First::No)
    })
}

/// Remembers an append. The caller stores the log.
pub(crate) fn remember<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    writer: Writer,
    append: Remembered,
) -> Result<(), ViewError> {
    let incarnation = log.incarnation;
    let Writer { id, mut head, first, counted } = writer;
    assert!(
        first == First::No
            || head.next == 0
            || log.copying.is_some()
            || log.mirroring.copy.is_some(),
        "a new or expired producer starts at sequence 0, except in a copy"
    );
    if first == First::Unknown {
        if !session.has(FormatLevel::V0_11) {
            limited::make_space(session, log)?;
        }
        log.producers += 1;
    }
    head.bucket = bucket(session.now());
    if let Some((epoch, sequence)) = counted {
        head.push_counted(epoch, sequence, append);
    } else if let Some((slot, chunk)) = head.push(append) {
        session.set_row(keys::chunk(incarnation, id, slot), Some(chunk.into()));
    }
    let listed = session.listing(incarnation, id)?;
    let listing = Listing::of(id, &head, session.group.level);
    if listed != Some(listing) {
        if let Some(listed) = &listed {
            session.set_row(keys::expiry(incarnation, listed), None);
        }
        session.set_row(keys::expiry(incarnation, &listing), Some(bytes::Bytes::new()));
    }
    session.set_producer(incarnation, id, Some(head));
    Ok(())
}

/// Remembers an append of a copied log. The copy may begin at any sequence, and the original may have forgotten a
/// producer that then started again.
pub(crate) fn remember_copied<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    (id, sequence): (ProducerId, Sequence),
    counting: Option<Counting>,
    append: Remembered,
) -> Result<(), ViewError> {
    let is_live_at_source = (log.aging.inherited.as_ref())
        .is_some_and(|inherited| inherited.age_ms(append.timestamp) <= PRODUCER_TTL_MS);
    let is_live = is_live_at_source || bucket(append.timestamp) >= session.first_live_bucket();
    if !is_live || planted::is("producers_not_copied") {
        return Ok(());
    }
    let (mut head, first) = lookup(session, log, id)?;
    // The batch that holds the start of a trimmed copy may begin anywhere.
    let overlaps = head
        .recent
        .last()
        .is_some_and(|last| last.count > 0 && last.first_offset >= append.first_offset);
    let counted = counting.map(|counting| (counting.epoch, sequence));
    if counted.is_none() && (head.next != sequence.0 || overlaps || head.counted.is_some()) {
        head.counted = None;
        let unknown = [Remembered::UNKNOWN; CHUNK as usize];
        head.next = sequence.0;
        head.recent = unknown[..(sequence.0 % CHUNK) as usize].to_vec();
        for slot in 0..SLOTS.min(sequence.0 / CHUNK) {
            let key = keys::chunk(log.incarnation, id, slot as u8);
            session.set_row(key, Some(encode_chunk(&unknown).into()));
        }
    }
    remember(session, log, Writer { id, head, first, counted }, append)
}

/// Forgets the producers that have appended at `offset` or later. The caller stores the log.
pub(crate) fn forget_from<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    offset: Offset,
) -> Result<(), ViewError> {
    let of = log.incarnation;
    if offset == Offset(0) && session.has(FormatLevel::V0_11) {
        session.clear_producers(of);
        log.producers = 0;
        return Ok(());
    }
    let mut search = Search::new(of, offset..Offset(u64::MAX), TimestampMs(0));
    loop {
        let candidates = search.next_page(session)?;
        if candidates.is_empty() {
            return Ok(());
        }
        for id in candidates {
            if let Some(head) = session.producer(of, id)?.cloned()
                && session.last_append(of, id, &head)? >= offset
            {
                forget_if_stored(session, log, id)?;
            }
        }
    }
}

/// Returns the entry that the producer had. The caller stores the log.
pub(super) fn forget_if_stored<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    id: ProducerId,
) -> Result<Option<Listing>, ViewError> {
    let listing = session.listing(log.incarnation, id)?;
    if let Some(listing) = &listing {
        forget(session, log, listing)?;
    }
    Ok(listing)
}

/// Deletes the rows of a listed producer. The caller stores the log.
pub(super) fn forget<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    listing: &Listing,
) -> Result<(), ViewError> {
    let (incarnation, id) = (log.incarnation, listing.id);
    session.set_row(keys::expiry(incarnation, listing), None);
    // The first slot is filled first. Most producers have no chunk, and deleting absent rows would leave tombstones.
    if session.row(&keys::chunk(incarnation, id, 0))?.is_some() {
        for slot in 0..SLOTS {
            session.set_row(keys::chunk(incarnation, id, slot as u8), None);
        }
    }
    session.set_producer(incarnation, id, None);
    log.producers = log.producers.checked_sub(1).ok_or_else(|| {
        ViewError::corrupt("a log's row", "it counts fewer producers than it remembers")
    })?;
    Ok(())
}

impl<V: View> Session<'_, V> {
    /// Producers in buckets below this one have expired.
    pub(crate) fn first_live_bucket(&self) -> u64 {
        if planted::is("producers_ignore_skips") {
            return first_live_bucket(self.now(), &Skips::default());
        }
        first_live_bucket(self.now(), &self.group.skips)
    }

    /// The offset of a producer's last append.
    pub(super) fn last_append(
        &self,
        incarnation: Incarnation,
        id: ProducerId,
        head: &Head,
    ) -> Result<Offset, ViewError> {
        if let (Some(_), Some(last)) = (head.counted, head.recent.last()) {
            return Ok(last.first_offset);
        }
        let newest = head.next.checked_sub(1).map(Sequence);
        let last = newest.map(|newest| self.remembered(incarnation, id, head, newest));
        let last = last.transpose()?.flatten().ok_or_else(|| {
            ViewError::corrupt(format!("producer {id}"), "it has appended nothing")
        })?;
        Ok(last.first_offset)
    }

    /// An append that a producer made, if it is still remembered.
    pub(crate) fn remembered(
        &self,
        incarnation: Incarnation,
        id: ProducerId,
        head: &Head,
        sequence: Sequence,
    ) -> Result<Option<Remembered>, ViewError> {
        let found = match head.locate(sequence) {
            Location::Head(at) => head.recent[at],
            Location::Slot(slot, at) => {
                let key = keys::chunk(incarnation, id, slot);
                let Some(row) = self.row(&key)? else {
                    let what = format!("producer {id}");
                    return Err(ViewError::corrupt(what, "its remembered appends are missing"));
                };
                let chunk = decode_chunk(&row).map_err(ViewError::damaged("a producer's chunk"))?;
                chunk[at]
            }
            Location::Forgotten => return Ok(None),
        };
        Ok((found != Remembered::UNKNOWN).then_some(found))
    }
}
