//! The header of an append's part. It is stored in front of the batch: apply reads it from the
//! entry, and readers read it from the disk.
//!
//! ```text
//! format u8 | flags u8 | count u32 | crc32c of the plain batch u32
//!   [expected offset u64] [writer epoch u64] [producer 16 bytes, sequence u64] [incarnation u64]
//!   more flags u8 [producer's epoch u32] [latest record time i64]             (formats 2 to 5)
//!   [packing u8, plain size u32, crc32c of the packed bytes u32] [sent size u32]     (formats 4 and 5)
//!   crc32c of the header so far u32
//! ```
//!
//! A header has the highest format that applies: 5 if a record has more than 1 MiB, 4 if the batch
//! is packed or has a sent size, 3 if a record has a time to live, and 2 if a further flag is set.

use bytes::Bytes;

use crate::{
    batch::{Body, Fields, Packed, Packing},
    codec::{Input, Malformed},
    level::FormatLevel,
    limits::{MAX_BATCH_BYTES, MAX_LARGE_BATCH_BYTES},
    producers::{Counting, SEQUENCES},
    types::{Batch, Incarnation, Offset, ProducerId, Sequence, WriterEpoch},
};

const FORMAT: u8 = 1;
const FORMAT_MORE: u8 = 2;
const FORMAT_TTL: u8 = 3;
const FORMAT_COMPRESSED: u8 = 4;
const FORMAT_LARGE: u8 = 5;

const EXPECTED_OFFSET: u8 = 1;
const WRITER_EPOCH: u8 = 2;
const PRODUCER: u8 = 4;
const INCARNATION: u8 = 8;
const ALL: u8 = EXPECTED_OFFSET | WRITER_EPOCH | PRODUCER | INCARNATION;

/// The further flags of [`FORMAT_MORE`].
mod more {
    pub const COUNTING: u8 = 1;
    pub const MAY_RESUME: u8 = 2;
    pub const STAMPED: u8 = 4;
    pub const ALL_STAMPED: u8 = 8;
    pub const NULLS: u8 = 16;
    pub const TTL: u8 = 32;
    pub const PACKED: u8 = 64;
    pub const SENT: u8 = 128;
}

/// Longest header, bytes.
pub const MAX_PART_HEADER_BYTES: usize = 10 + 8 + 8 + 24 + 8 + 13 + 13 + 4;

fn flag(present: bool, bit: u8) -> u8 {
    if present { bit } else { 0 }
}

/// How the bytes after a header are packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackedHeader {
    pub packing: Packing,
    pub plain_bytes: u32,
    /// CRC32C of the packed bytes.
    pub crc32c: u32,
}

impl PackedHeader {
    pub(crate) fn of(body: &Body) -> Option<Self> {
        let Body::Packed(Packed { packing, plain_bytes, crc32c, .. }) = *body else { return None };
        Some(Self { packing, plain_bytes, crc32c })
    }

    fn put(self, out: &mut Vec<u8>) {
        out.push(self.packing.code());
        out.extend_from_slice(&self.plain_bytes.to_le_bytes());
        out.extend_from_slice(&self.crc32c.to_le_bytes());
    }

    fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let packing = Packing::from_code(input.u8()?)
            .ok_or(Malformed("a packing this build does not know"))?;
        Ok(Self { packing, plain_bytes: read_size(input, MAX_BATCH_BYTES)?, crc32c: input.u32()? })
    }
}

fn read_size(input: &mut Input<'_>, max_bytes: usize) -> Result<u32, Malformed> {
    let size = input.u32()?;
    if size == 0 || size as usize > max_bytes {
        return Err(Malformed("a size that no batch has"));
    }
    Ok(size)
}

/// All of an append's part but the log's name and the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartHeader {
    /// Must equal the log's next offset.
    pub expected_offset: Option<Offset>,
    /// Must equal the log's writer epoch.
    pub writer_epoch: Option<WriterEpoch>,
    /// Identifies a retry, for deduplication.
    pub producer: Option<(ProducerId, Sequence)>,
    /// `Some`: the producer's sequence counts records.
    pub counting: Option<Counting>,
    /// Must equal the log's incarnation.
    pub incarnation: Option<Incarnation>,
    /// Records in the batch. Only a part that just checks conditions has none, and is not stored.
    pub count: u32,
    /// CRC32C of the plain batch. It identifies a retry, which another leader may pack differently.
    pub crc32c: u32,
    /// Of the batch, so that apply doesn't have to read the records.
    pub fields: Fields,
    /// `None`: the batch is plain.
    pub packed: Option<PackedHeader>,
    /// See [`Batch::sent_bytes`].
    pub sent_bytes: Option<u32>,
}

impl PartHeader {
    /// The header of `batch`, without conditions and without a producer.
    pub(crate) fn of(batch: &Batch) -> Self {
        Self {
            count: batch.count,
            crc32c: batch.crc32c,
            fields: batch.fields,
            packed: PackedHeader::of(&batch.body),
            sent_bytes: batch.sent_bytes,
            ..Self::default()
        }
    }

    /// Interprets the bytes after the header.
    pub(crate) fn body(&self, bytes: Bytes) -> Body {
        match self.packed {
            Some(PackedHeader { packing, plain_bytes, crc32c }) => {
                Body::Packed(Packed { packing, bytes, crc32c, plain_bytes })
            }
            None => Body::Plain(bytes),
        }
    }

    /// The checksum that the bytes after the header must have.
    pub(crate) fn stored_crc32c(&self) -> u32 {
        self.packed.map_or(self.crc32c, |packed| packed.crc32c)
    }

    /// The plain size of the batch, of which `stored_len` bytes follow the header.
    pub(crate) fn plain_len(&self, stored_len: usize) -> usize {
        self.packed.map_or(stored_len, |packed| packed.plain_bytes as usize)
    }

    /// How far the batch's sent size is below its plain size.
    pub(crate) fn saved_bytes(&self, stored_len: usize) -> u64 {
        let plain = self.plain_len(stored_len) as u64;
        self.sent_bytes.map_or(0, |sent| plain.saturating_sub(sent.into()))
    }

    fn format(&self) -> u8 {
        match self.more_flags() {
            _ if self.fields.has_large_record => FORMAT_LARGE,
            0 => FORMAT,
            _ if self.packed.is_some() || self.sent_bytes.is_some() => FORMAT_COMPRESSED,
            _ if self.fields.has_ttl => FORMAT_TTL,
            _ => FORMAT_MORE,
        }
    }

    fn more_flags(&self) -> u8 {
        let Fields { latest_ms, all_stamped, has_nulls, has_ttl, .. } = self.fields;
        flag(self.counting.is_some(), more::COUNTING)
            | flag(self.counting.is_some_and(|counting| counting.may_resume), more::MAY_RESUME)
            | flag(latest_ms.is_some(), more::STAMPED)
            | flag(all_stamped, more::ALL_STAMPED)
            | flag(has_nulls, more::NULLS)
            | flag(has_ttl, more::TTL)
            | flag(self.packed.is_some(), more::PACKED)
            | flag(self.sent_bytes.is_some(), more::SENT)
    }

    /// The lowest level of a group that may hold the header.
    #[must_use]
    pub fn level(&self) -> FormatLevel {
        match self.format() {
            FORMAT => FormatLevel::FIRST,
            FORMAT_MORE => FormatLevel::V0_8,
            FORMAT_LARGE => FormatLevel::V0_10,
            _ => FormatLevel::V0_9,
        }
    }

    /// Bytes of the encoded header.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        14 + 8 * usize::from(self.expected_offset.is_some())
            + 8 * usize::from(self.writer_epoch.is_some())
            + 24 * usize::from(self.producer.is_some())
            + 8 * usize::from(self.incarnation.is_some())
            + usize::from(self.format() != FORMAT)
            + 4 * usize::from(self.counting.is_some())
            + 8 * usize::from(self.fields.latest_ms.is_some())
            + 9 * usize::from(self.packed.is_some())
            + 4 * usize::from(self.sent_bytes.is_some())
    }

    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let format = self.format();
        out.push(format);
        out.push(
            flag(self.expected_offset.is_some(), EXPECTED_OFFSET)
                | flag(self.writer_epoch.is_some(), WRITER_EPOCH)
                | flag(self.producer.is_some(), PRODUCER)
                | flag(self.incarnation.is_some(), INCARNATION),
        );
        out.extend_from_slice(&self.count.to_le_bytes());
        out.extend_from_slice(&self.crc32c.to_le_bytes());
        if let Some(Offset(n)) = self.expected_offset {
            out.extend_from_slice(&n.to_le_bytes());
        }
        if let Some(WriterEpoch(n)) = self.writer_epoch {
            out.extend_from_slice(&n.to_le_bytes());
        }
        if let Some((ProducerId(id), Sequence(n))) = self.producer {
            out.extend_from_slice(&id);
            out.extend_from_slice(&n.to_le_bytes());
        }
        if let Some(Incarnation(n)) = self.incarnation {
            out.extend_from_slice(&n.to_le_bytes());
        }
        if format != FORMAT {
            out.push(self.more_flags());
            out.extend(self.counting.iter().flat_map(|counting| counting.epoch.to_le_bytes()));
            out.extend(self.fields.latest_ms.iter().flat_map(|time| time.to_le_bytes()));
            if let Some(packed) = self.packed {
                packed.put(out);
            }
            out.extend(self.sent_bytes.iter().flat_map(|sent| sent.to_le_bytes()));
        }
        let checksum = crc32c::crc32c(&out[start..]);
        out.extend_from_slice(&checksum.to_le_bytes());
        debug_assert_eq!(out.len() - start, self.encoded_len(), "encoded_len is exact");
    }

    /// Reads the header in front of a batch, and returns it with the position of the batch. The
    /// caller checks the batch against its checksum.
    ///
    /// # Errors
    /// [`Malformed`] if the header is damaged or of an unknown format.
    pub fn parse(part: &[u8]) -> Result<(Self, usize), Malformed> {
        match Self::parse_any(part)? {
            (Self { count: 0, .. }, _) => Err(Malformed("a batch of no records")),
            parsed => Ok(parsed),
        }
    }

    /// Like [`Self::parse`], and also accepts a part without records.
    pub(super) fn parse_any(part: &[u8]) -> Result<(Self, usize), Malformed> {
        let mut input = Input(part);
        let format = match part.first() {
            Some(format @ FORMAT_MORE..=FORMAT_LARGE) => *format,
            _ => FORMAT,
        };
        input.version(format)?;
        let flags = input.u8()?;
        if flags & !ALL != 0 {
            return Err(Malformed("an append condition this build does not know"));
        }
        let has = |bit: u8| flags & bit != 0;
        let mut header = Self { count: input.u32()?, crc32c: input.u32()?, ..Self::default() };
        if has(EXPECTED_OFFSET) {
            header.expected_offset = Some(Offset(input.u64()?));
        }
        if has(WRITER_EPOCH) {
            header.writer_epoch = Some(WriterEpoch(input.u64()?));
        }
        if has(PRODUCER) {
            header.producer = Some((ProducerId(input.array()?), Sequence(input.u64()?)));
        }
        if has(INCARNATION) {
            header.incarnation = Some(Incarnation(input.u64()?));
        }
        if format != FORMAT {
            header.read_more(format, &mut input)?;
        }
        let checked = part.len() - input.0.len();
        if input.u32()? != crc32c::crc32c(&part[..checked]) {
            return Err(Malformed("the header of a batch does not have its checksum"));
        }
        Ok((header, part.len() - input.0.len()))
    }

    fn read_more(&mut self, format: u8, input: &mut Input<'_>) -> Result<(), Malformed> {
        let flags = input.u8()?;
        let has = |bit: u8| flags & bit != 0;
        if has(more::COUNTING) {
            if self.producer.is_none_or(|(_, sequence)| sequence.0 >= SEQUENCES) {
                return Err(Malformed("a sequence that counts records is missing or above 2^31"));
            }
            self.counting =
                Some(Counting { epoch: input.u32()?, may_resume: has(more::MAY_RESUME) });
        }
        if has(more::STAMPED) {
            self.fields.latest_ms = Some(i64::from_le_bytes(input.array()?));
            self.fields.all_stamped = has(more::ALL_STAMPED);
        }
        self.fields.has_nulls = has(more::NULLS);
        self.fields.has_ttl = has(more::TTL);
        self.fields.has_large_record = format == FORMAT_LARGE;
        if format >= FORMAT_COMPRESSED {
            let max_bytes =
                if format == FORMAT_LARGE { MAX_LARGE_BATCH_BYTES } else { MAX_BATCH_BYTES };
            self.packed = has(more::PACKED).then(|| PackedHeader::read(input)).transpose()?;
            self.sent_bytes = has(more::SENT).then(|| read_size(input, max_bytes)).transpose()?;
        }
        if format != self.format() || flags != self.more_flags() {
            return Err(Malformed("flags of a batch that no build writes"));
        }
        Ok(())
    }
}
