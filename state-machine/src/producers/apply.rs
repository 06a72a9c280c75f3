//! Which producers a log remembers. It forgets those that end, those that were idle for a day, and,
//! at its limit, those that have been idle longest.

use std::{
    collections::BTreeSet,
    ops::ControlFlow::{Break, Continue},
};

use super::{
    CHUNK, Counting, Head, Location, Remembered, SLOTS, bucket, decode_chunk, encode_chunk,
    first_live_bucket,
};
use crate::{
    apply::Session,
    clock::Skips,
    keys::{self, Key, PRODUCER},
    level::FormatLevel,
    limits::{MAX_PRODUCERS_PER_LOG, PRODUCER_SWEEP, PRODUCER_TTL_MS, PRODUCERS_EVICTED},
    planted,
    types::{Incarnation, Offset, ProducerId, Sequence},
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
    /// An expired head is stored; it is indexed in this bucket.
    Expired(u64),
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
        (Head::default(), First::Expired(head.bucket))
    } else {
        (head.clone(), First::No)
    })
}

/// Remembers an append. That of a new producer may make the log forget others.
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
    let bucket = bucket(session.now());
    match first {
        First::Unknown => {
            sweep(session, log)?;
            if session.has(FormatLevel::V0_7) && log.producers >= MAX_PRODUCERS_PER_LOG {
                evict(session, log)?;
            }
            log.producers += 1;
        }
        First::Expired(old) => session.set_row(keys::expiry(incarnation, old, id), None),
        First::No if head.bucket != bucket => {
            session.set_row(keys::expiry(incarnation, head.bucket, id), None);
        }
        First::No => {}
    }
    if first != First::No || head.bucket != bucket {
        session.set_row(keys::expiry(incarnation, bucket, id), Some(bytes::Bytes::new()));
        head.bucket = bucket;
    }
    if let Some((epoch, sequence)) = counted {
        head.push_counted(epoch, sequence, append);
    } else if let Some((slot, chunk)) = head.push(append) {
        session.set_row(keys::chunk(incarnation, id, slot), Some(chunk.into()));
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

/// Deletes what is stored of a few expired producers.
fn sweep<V: View>(session: &mut Session<'_, V>, log: &mut LogMeta) -> Result<(), ViewError> {
    for (bucket, id) in session.expired(log.incarnation, PRODUCER_SWEEP)? {
        forget(session, log, bucket, id)?;
    }
    Ok(())
}

/// Forgets the producers that have been idle longest. The offsets of their last appends give the
/// exact order, whatever the clocks did.
fn evict<V: View>(session: &mut Session<'_, V>, log: &mut LogMeta) -> Result<(), ViewError> {
    let mut uses = session.last_uses(log.incarnation)?;
    if uses.len() > PRODUCERS_EVICTED {
        uses.select_nth_unstable(PRODUCERS_EVICTED);
        uses.truncate(PRODUCERS_EVICTED);
    }
    uses.into_iter().try_for_each(|(_, bucket, id)| forget(session, log, bucket, id))
}

/// Forgets the producers that have appended at `offset` or later.
pub(crate) fn forget_from<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    offset: Offset,
) -> Result<(), ViewError> {
    let mut uses = session.last_uses(log.incarnation)?;
    uses.retain(|(last, ..)| *last >= offset);
    uses.into_iter().try_for_each(|(_, bucket, id)| forget(session, log, bucket, id))
}

pub(super) fn forget<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    bucket: u64,
    id: ProducerId,
) -> Result<(), ViewError> {
    let incarnation = log.incarnation;
    session.set_row(keys::expiry(incarnation, bucket, id), None);
    for slot in 0..SLOTS {
        session.set_row(keys::chunk(incarnation, id, slot as u8), None);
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

    /// The first `limit` expired producers with their buckets, oldest first.
    pub(crate) fn expired(
        &self,
        incarnation: Incarnation,
        limit: usize,
    ) -> Result<Vec<(u64, ProducerId)>, ViewError> {
        assert!(limit > 0, "a scan for expired producers has a positive limit");
        let from = keys::expiry_from(incarnation, 0);
        let to = keys::expiry_from(incarnation, self.first_live_bucket());
        let mine = self.rows.range(from.clone()..to.clone());
        let mut due: BTreeSet<Key> =
            mine.filter(|(_, row)| row.is_some()).map(|(key, _)| key.clone()).collect();
        let mut left = limit;
        self.view.scan(&from, &to, &mut |key, _| {
            if !self.rows.contains_key(key) {
                due.insert(Key::from_slice(key));
                left -= 1;
            }
            if left == 0 { Break(()) } else { Continue(()) }
        })?;
        due.iter()
            .take(limit)
            .map(|key| {
                let parsed = keys::parse_expiry(key);
                let (_, bucket, id) = parsed.map_err(ViewError::damaged("an expiry entry"))?;
                Ok((bucket, id))
            })
            .collect()
    }

    /// The producers of a log, each with the offset of its last append and its bucket in the expiry
    /// index.
    pub(crate) fn last_uses(
        &self,
        incarnation: Incarnation,
    ) -> Result<Vec<(Offset, u64, ProducerId)>, ViewError> {
        let every = (incarnation, ProducerId([0; 16]))..=(incarnation, ProducerId([0xff; 16]));
        let mine = self.producers.range(every);
        let mut heads: Vec<(ProducerId, Head)> =
            mine.filter_map(|((_, id), cached)| Some((*id, cached.value.clone()?))).collect();
        let from = keys::of_incarnation(PRODUCER, incarnation);
        let to = keys::after_incarnation(PRODUCER, incarnation);
        let mut damage = None;
        self.view.scan(&from, &to, &mut |key, row| {
            match keys::parse_producer(key).and_then(|(_, id)| Ok((id, Head::decode(row)?))) {
                Ok((id, _)) if self.producers.contains_key(&(incarnation, id)) => {}
                Ok(head) => heads.push(head),
                Err(why) => {
                    damage = Some(ViewError::corrupt("a producer's row", why.0));
                    return Break(());
                }
            }
            Continue(())
        })?;
        if let Some(damage) = damage {
            return Err(damage);
        }
        let uses = heads.into_iter().map(|(id, head)| {
            if let (Some(_), Some(last)) = (head.counted, head.recent.last()) {
                return Ok((last.first_offset, head.bucket, id));
            }
            let newest = head.next.checked_sub(1).map(Sequence);
            let last = newest.map(|newest| self.remembered(incarnation, id, &head, newest));
            let last = last.transpose()?.flatten().ok_or_else(|| {
                ViewError::corrupt(format!("producer {id}"), "it has appended nothing")
            })?;
            Ok((last.first_offset, head.bucket, id))
        });
        uses.collect()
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
