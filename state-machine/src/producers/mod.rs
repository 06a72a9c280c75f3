//! The appends that a log remembers of each producer, so that a retry gets the original offsets.
//!
//! A producer's last [`PRODUCER_WINDOW`] appends are stored in two places. The newest ones, fewer
//! than [`CHUNK`], are in the *head*, which every append rewrites. The older ones are in a ring of
//! [`SLOTS`] *chunks* with [`CHUNK`] appends each, and a chunk is written once. So an append
//! rewrites tens of bytes instead of the whole window.
//!
//! An idempotency key is a producer with one append. It takes a head of about 20 bytes and an entry in the index.
//!
//! A producer expires when its last append has the age [`PRODUCER_TTL_MS`], however many others there are. Its rows
//! are removed later, but only the clock decides whether it is still known.
//!
//! | module | what it holds |
//! |---|---|
//! | `apply` | remembering and forgetting |
//! | `index` | producers by the hour of their last append |
//! | `sweep`, `commands` | how the rows of expired and ended producers are removed |
//! | `counted` | producers whose sequences count records |
//! | `copy` | producers that travel to a mirror |
//! | [`limited`] | the rule of lower format levels |

pub(crate) mod apply;
pub(crate) mod commands;
pub(crate) mod copy;
mod counted;
mod index;
pub mod limited;
mod sweep;

pub(crate) use self::counted::Order;
pub use self::{
    copy::ProducerCopy,
    counted::{Counted, Counting, SEQUENCES},
    index::{Listing, Search},
    sweep::Sweep,
};
use crate::{
    clock::Skips,
    codec::{Input, Malformed, put_varint},
    level::FormatLevel,
    limits::{
        COUNTED_WINDOW, PRODUCER_BUCKET_MS, PRODUCER_BYTES, PRODUCER_TTL_MS, PRODUCER_WINDOW,
    },
    types::{Offset, Sequence, TimestampMs},
};

/// Appends in a chunk.
pub const CHUNK: u64 = 16;

/// Chunks in the ring.
pub const SLOTS: u64 = PRODUCER_WINDOW / CHUNK;

const _: () = assert!(SLOTS <= 1 << u8::BITS, "a slot's number is one byte of its key");

const FORMAT: u8 = 1;

/// The head of a producer that counts records.
const FORMAT_COUNTED: u8 = 2;

/// One remembered append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Remembered {
    /// Offset of its first record.
    pub first_offset: Offset,
    /// Number of its records.
    pub count: u32,
    pub timestamp: TimestampMs,
    /// CRC32C of its batch. It tells a retry from another batch with the same sequence.
    pub crc32c: u32,
}

impl Remembered {
    /// Stands for an append from before the start of a copied log.
    const UNKNOWN: Self =
        Self { first_offset: Offset(0), count: 0, timestamp: TimestampMs(0), crc32c: 0 };
}

/// The bytes that a producer counts in a storage quota, in a group of this level.
pub(crate) fn charge(level: FormatLevel) -> u64 {
    if level >= FormatLevel::V0_11 { PRODUCER_BYTES } else { 0 }
}

/// The hour of `time`: the bucket of a producer that appends then.
#[must_use]
pub fn bucket(time: TimestampMs) -> u64 {
    time.0 / PRODUCER_BUCKET_MS
}

/// Producers in buckets below this one have expired at `time`.
fn first_live_bucket(time: TimestampMs, skips: &Skips) -> u64 {
    bucket(skips.date_of_age(PRODUCER_TTL_MS, time))
}

/// A producer's head row.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The sequence of its next append.
    pub next: u64,
    /// The hour of its last append, under which it is indexed.
    pub bucket: u64,
    /// The appends since the last full chunk, oldest first: `next % CHUNK` of them.
    pub recent: Vec<Remembered>,
    /// `Some`: it counts records, and `recent` has all of its remembered appends.
    pub counted: Option<Counted>,
}

/// Where a remembered append is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Location {
    /// In the head, at this position.
    Head(usize),
    /// In this slot of the ring, at this position.
    Slot(u8, usize),
    /// Forgotten: below the window.
    Forgotten,
}

impl Head {
    /// The offset of its append, if it remembers exactly one.
    fn only_append(&self) -> Option<Offset> {
        match self.recent[..] {
            [only] if self.next == 1 || self.counted.is_some() => Some(only.first_offset),
            _ => None,
        }
    }

    /// Where the append with `sequence` is.
    ///
    /// # Panics
    /// If `sequence` is not below `next`.
    #[must_use]
    pub fn locate(&self, sequence: Sequence) -> Location {
        assert!(sequence.0 < self.next, "only an appended sequence is remembered");
        if self.next - sequence.0 > PRODUCER_WINDOW {
            return Location::Forgotten;
        }
        let position = (sequence.0 % CHUNK) as usize;
        if sequence.0 / CHUNK == self.next / CHUNK {
            Location::Head(position)
        } else {
            Location::Slot((sequence.0 / CHUNK % SLOTS) as u8, position)
        }
    }

    /// Remembers the append with the sequence `next`. If that fills a chunk, returns its slot and
    /// its stored form.
    pub fn push(&mut self, append: Remembered) -> Option<(u8, Vec<u8>)> {
        let slot = (self.next / CHUNK % SLOTS) as u8;
        assert_eq!(self.recent.len() as u64, self.next % CHUNK, "full chunks leave the head");
        let follows = |last: &Remembered| {
            *last == Remembered::UNKNOWN
                || last.first_offset < append.first_offset && last.timestamp <= append.timestamp
        };
        assert!(self.recent.last().is_none_or(follows), "appends are remembered in their order");
        self.recent.push(append);
        self.next += 1;
        (self.next.is_multiple_of(CHUNK)).then(|| {
            let out = encode_chunk(&self.recent);
            self.recent.clear();
            (slot, out)
        })
    }

    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(16 + self.recent.len() * 16);
        out.push(if self.counted.is_some() { FORMAT_COUNTED } else { FORMAT });
        put_varint(&mut out, self.next);
        put_varint(&mut out, self.bucket);
        if let Some(Counted { epoch, records }) = self.counted {
            out.extend_from_slice(&epoch.to_le_bytes());
            put_varint(&mut out, records);
            put_varint(&mut out, self.recent.len() as u64);
        }
        put_all(&mut out, &self.recent);
        out
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged or of another version.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(bytes);
        let counts_records = bytes.first() == Some(&FORMAT_COUNTED);
        input.version(if counts_records { FORMAT_COUNTED } else { FORMAT })?;
        let (next, bucket) = (input.varint()?, input.varint()?);
        let (mut counted, mut appends) = (None, next % CHUNK);
        if counts_records {
            let (epoch, records) = (input.u32()?, input.varint()?);
            (counted, appends) = (Some(Counted { epoch, records }), input.varint()?);
            if next.max(records) >= SEQUENCES || !(1..=COUNTED_WINDOW as u64).contains(&appends) {
                return Err(Malformed("a producer that counts records beyond its range"));
            }
        }
        let recent = all(&mut input, appends as usize)?;
        input.end()?;
        Ok(Self { next, bucket, recent, counted })
    }
}

fn encode_chunk(appends: &[Remembered]) -> Vec<u8> {
    let mut out = vec![FORMAT];
    put_all(&mut out, appends);
    out
}

/// Reads a stored chunk.
///
/// # Errors
/// [`Malformed`] if it is damaged or of another version.
pub fn decode_chunk(bytes: &[u8]) -> Result<Vec<Remembered>, Malformed> {
    let mut input = Input(bytes);
    input.version(FORMAT)?;
    let appends = all(&mut input, CHUNK as usize)?;
    input.end()?;
    Ok(appends)
}

/// Stores offsets and timestamps as differences, which are small: they never fall from one append
/// of a producer to the next.
fn put_all(out: &mut Vec<u8>, appends: &[Remembered]) {
    let (mut offset, mut time) = (0, 0);
    for append in appends {
        put_varint(out, append.first_offset.0 - offset);
        put_varint(out, u64::from(append.count));
        put_varint(out, append.timestamp.0 - time);
        out.extend_from_slice(&append.crc32c.to_le_bytes());
        (offset, time) = (append.first_offset.0, append.timestamp.0);
    }
}

fn all(input: &mut Input<'_>, count: usize) -> Result<Vec<Remembered>, Malformed> {
    const RANGE: Malformed = Malformed("a remembered append beyond its range");
    let mut appends = Vec::with_capacity(count);
    let (mut offset, mut time) = (0_u64, 0_u64);
    for _ in 0..count {
        offset = offset.checked_add(input.varint()?).ok_or(RANGE)?;
        let count = u32::try_from(input.varint()?).map_err(|_| RANGE)?;
        time = time.checked_add(input.varint()?).ok_or(RANGE)?;
        offset.checked_add(u64::from(count)).ok_or(RANGE)?;
        appends.push(Remembered {
            first_offset: Offset(offset),
            count,
            timestamp: TimestampMs(time),
            crc32c: input.u32()?,
        });
    }
    Ok(appends)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn append(n: u64) -> Remembered {
        Remembered {
            first_offset: Offset(n * 3),
            count: 3,
            timestamp: TimestampMs(1000 + n),
            crc32c: n as u32,
        }
    }

    #[test]
    fn the_window_is_remembered_exactly() {
        let mut head = Head::default();
        let mut ring = BTreeMap::new();
        for n in 0..300 {
            if let Some((slot, chunk)) = head.push(append(n)) {
                ring.insert(slot, chunk);
            }
            let back = Head::decode(&head.encode()).unwrap();
            assert_eq!(back, head);
            for sequence in 0..head.next {
                let found = match head.locate(Sequence(sequence)) {
                    Location::Head(at) => Some(head.recent[at]),
                    Location::Slot(slot, at) => Some(decode_chunk(&ring[&slot]).unwrap()[at]),
                    Location::Forgotten => None,
                };
                let expected = (sequence + PRODUCER_WINDOW >= head.next).then(|| append(sequence));
                assert_eq!(found, expected, "sequence {sequence} of {}", head.next);
            }
        }
        assert!(ring.len() as u64 <= SLOTS);
        assert!(head.encode().len() < 200);
    }

    #[test]
    fn expiry_is_rounded_up_to_whole_hours() {
        let day = PRODUCER_TTL_MS;
        let used = TimestampMs(10 * PRODUCER_BUCKET_MS + 1);
        let live =
            |now: u64| bucket(used) >= first_live_bucket(TimestampMs(now), &Skips::default());
        assert!(live(used.0 + day), "a whole day");
        assert!(live(11 * PRODUCER_BUCKET_MS + day - 1));
        assert!(!live(11 * PRODUCER_BUCKET_MS + day));
    }

    #[test]
    fn cut_rows_are_refused() {
        let mut head = Head::default();
        (0..5).for_each(|n| drop(head.push(append(n))));
        let bytes = head.encode();
        for cut in 0..bytes.len() {
            assert!(Head::decode(&bytes[..cut]).is_err(), "{cut}");
        }
    }
}
