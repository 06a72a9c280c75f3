//! The format of the log on the disk. Pure.
//!
//! A segment is a header followed by *batches*. A batch is what one sync makes durable. The header
//! and each batch begin at a block and are padded with zeros to whole blocks, so no write touches a
//! block with durable data.
//!
//! ```text
//! batch = magic u32 | salt u64 | number u64 | body length u32 | body crc32c u32 | header crc32c u32 | body
//! body  = frame...
//! frame = kind u8 | entry kind u8 | group u32 | term u64 | index u64 | length u32 | crc32c u32 | payload
//! ```
//!
//! Integers are little-endian. `number` counts the node's syncs. Batch n + 1 is written only after
//! batch n is durable, so an unreadable last batch was never acknowledged, and an unreadable
//! earlier one is damage. `salt` is random, and new each time a file becomes a segment. So neither
//! old data in the file nor a client's payload can pass for a batch.

/// Unit of writing, bytes: a multiple of all usual block sizes, and enough for `O_DIRECT`.
pub const BLOCK: usize = 4096;

/// Bytes of a batch's header.
pub const BATCH_HEADER: usize = 4 + 8 + 8 + 4 + 4 + 4;

/// Bytes of a frame's header.
pub const FRAME_HEADER: usize = 1 + 1 + 4 + 8 + 8 + 4 + 4;

const _: () = assert!(BATCH_HEADER <= BLOCK, "recovery finds a batch by its first block");

/// Set in an entry's kind if the frame has no payload, because it stands in for a damaged entry.
pub const UNREADABLE: u8 = 0x80;

const MAGIC: u32 = 0x5152_4c42;

/// `n` rounded up to whole blocks.
#[must_use]
pub fn blocks(n: usize) -> usize {
    n.next_multiple_of(BLOCK)
}

/// The kinds of frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An entry. If its index exists already, it is a copy from an old segment.
    Entry,
    /// A vote: its term, its node (as index), whether it is committed (as entry kind).
    Vote,
    /// Removes the entries from `index` on; `term` is that of the entry before. Both are 0 if no
    /// entry is left and none was purged.
    Truncate,
    /// Removes the entries up to and including (term, index).
    Purge,
    /// (term, index) is known to be committed.
    Committed,
    /// Removes the group's entries and state, because its replica has moved to another node.
    Drop,
}

impl Kind {
    fn number(self) -> u8 {
        match self {
            Self::Entry => 1,
            Self::Vote => 2,
            Self::Truncate => 3,
            Self::Purge => 4,
            Self::Committed => 5,
            Self::Drop => 6,
        }
    }

    fn of(number: u8) -> Option<Self> {
        Some(match number {
            1 => Self::Entry,
            2 => Self::Vote,
            3 => Self::Truncate,
            4 => Self::Purge,
            5 => Self::Committed,
            6 => Self::Drop,
            _ => return None,
        })
    }
}

/// A frame without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame {
    pub kind: Kind,
    /// The kind of the entry, opaque here, or a flag.
    pub entry_kind: u8,
    pub group: u32,
    pub term: u64,
    pub index: u64,
}

/// Bytes of a frame with a payload of `payload` bytes.
#[must_use]
pub fn frame_len(payload: usize) -> usize {
    FRAME_HEADER + payload
}

/// Writes a frame at the start of `out`, and returns its length.
///
/// # Panics
/// If `out` is shorter than [`frame_len`].
pub fn put_frame(out: &mut [u8], frame: &Frame, payload: &[u8]) -> usize {
    let (head, rest) = out.split_at_mut(FRAME_HEADER);
    head[0] = frame.kind.number();
    head[1] = frame.entry_kind;
    head[2..6].copy_from_slice(&frame.group.to_le_bytes());
    head[6..14].copy_from_slice(&frame.term.to_le_bytes());
    head[14..22].copy_from_slice(&frame.index.to_le_bytes());
    let length = u32::try_from(payload.len()).expect("entries are bounded far below 4 GiB");
    head[22..26].copy_from_slice(&length.to_le_bytes());
    let crc = crc32c::crc32c_append(crc32c::crc32c(&head[..26]), payload);
    head[26..30].copy_from_slice(&crc.to_le_bytes());
    rest[..payload.len()].copy_from_slice(payload);
    frame_len(payload.len())
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(bytes[at..at + 4].try_into().expect("4 bytes"))
}

fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(bytes[at..at + 8].try_into().expect("8 bytes"))
}

/// Reads the frame at the start of `bytes`. Returns it with its payload and its length.
///
/// # Errors
/// What is wrong with it.
pub fn parse_frame(bytes: &[u8]) -> Result<(Frame, &[u8], usize), &'static str> {
    let (frame, payload, length) = parse_unverified(bytes)?;
    if crc32c::crc32c_append(crc32c::crc32c(&bytes[..26]), payload) != u32_at(bytes, 26) {
        return Err("a frame does not have its checksum");
    }
    Ok((frame, payload, length))
}

/// Whether `bytes` end with a valid frame.
#[must_use]
pub fn ends_with_frame(bytes: &[u8]) -> bool {
    let fills =
        |rest: &&[u8]| parse_unverified(rest).is_ok_and(|(.., length)| length == rest.len());
    (0..bytes.len()).map(|at| &bytes[at..]).filter(fills).any(|rest| parse_frame(rest).is_ok())
}

/// [`parse_frame`] without a check of the checksum.
///
/// # Errors
/// What is wrong with it.
pub fn parse_unverified(bytes: &[u8]) -> Result<(Frame, &[u8], usize), &'static str> {
    if bytes.len() < FRAME_HEADER {
        return Err("a frame is cut short");
    }
    let length = u32_at(bytes, 22) as usize;
    let payload = bytes.get(FRAME_HEADER..FRAME_HEADER + length).ok_or("a frame is cut short")?;
    let frame = Frame {
        kind: Kind::of(bytes[0]).ok_or("a frame of an unknown kind")?,
        entry_kind: bytes[1],
        group: u32_at(bytes, 2),
        term: u64_at(bytes, 6),
        index: u64_at(bytes, 14),
    };
    Ok((frame, payload, FRAME_HEADER + length))
}

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// That of the segment.
    pub salt: u64,
    /// Counts the node's syncs.
    pub number: u64,
    /// Length of the body, bytes.
    pub length: u32,
    /// CRC32C of the body.
    pub crc: u32,
}

impl BatchHeader {
    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> [u8; BATCH_HEADER] {
        let mut out = [0; BATCH_HEADER];
        out[0..4].copy_from_slice(&MAGIC.to_le_bytes());
        out[4..12].copy_from_slice(&self.salt.to_le_bytes());
        out[12..20].copy_from_slice(&self.number.to_le_bytes());
        out[20..24].copy_from_slice(&self.length.to_le_bytes());
        out[24..28].copy_from_slice(&self.crc.to_le_bytes());
        let crc = crc32c::crc32c(&out[..28]);
        out[28..32].copy_from_slice(&crc.to_le_bytes());
        out
    }

    /// Reads the header at the start of `bytes`, if there is one with this salt.
    #[must_use]
    pub fn parse(bytes: &[u8], salt: u64) -> Option<Self> {
        let bytes = bytes.get(..BATCH_HEADER)?;
        let good = u32_at(bytes, 0) == MAGIC
            && u64_at(bytes, 4) == salt
            && crc32c::crc32c(&bytes[..28]) == u32_at(bytes, 28);
        good.then(|| Self {
            salt,
            number: u64_at(bytes, 12),
            length: u32_at(bytes, 20),
            crc: u32_at(bytes, 24),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: Frame =
        Frame { kind: Kind::Entry, entry_kind: 1, group: 3, term: 7, index: 1 << 40 };

    #[test]
    fn frames_come_back_and_damage_is_seen() {
        let mut bytes = vec![0; frame_len(7)];
        assert_eq!(put_frame(&mut bytes, &FRAME, b"payload"), bytes.len());
        assert_eq!(parse_frame(&bytes), Ok((FRAME, &b"payload"[..], bytes.len())));
        for at in 0..bytes.len() {
            assert!(parse_frame(&bytes[..at]).is_err());
            let mut bad = bytes.clone();
            bad[at] ^= 0x10;
            assert!(parse_frame(&bad).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_batch_with_another_salt_is_ignored() {
        let header = BatchHeader { salt: 5, number: 9, length: 100, crc: 3 };
        let bytes = header.encode();
        assert_eq!(BatchHeader::parse(&bytes, 5), Some(header));
        assert_eq!(BatchHeader::parse(&bytes, 6), None);
        for at in 0..bytes.len() {
            let mut bad = bytes;
            bad[at] ^= 1;
            assert_eq!(BatchHeader::parse(&bad, 5), None);
        }
    }
}
