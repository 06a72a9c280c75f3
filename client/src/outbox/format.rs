//! The bytes of an outbox, in format version 1. Numbers are big-endian.
//!
//! ```text
//! manifest = "QOUTBOX" | version u8 | id [16] | delivered mark | incarnation + 1 u64 | newest u64
//!            | log name | CRC32C u32
//! segment  = frame*
//! frame    = mark before | mark after | length u32 | CRC32C of the batch u32 | CRC32C so far u32 | batch | 0xff
//! state    = 0xff? | version u8 | mark        (0xff: `LAGGING_STATE`, which only a node writes)
//! mark     = records u64 | tag u64
//! sealed   = Protobuf message | CRC32C u32
//! ```
//!
//! The files of `aside` and `origin` are sealed. They are optional: an outbox of release 0.8.0 has neither.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;

use crate::batch::Batch;

const MAGIC: &[u8] = b"QOUTBOX";
pub const VERSION: u8 = 1;
const HEADER_BYTES: usize = 44;
/// Ends a frame, so that zeros at the end of a file are never part of a complete one.
const END: u8 = 0xff;

/// The point after a batch. The tag is random, so copies of a folder share no mark after they have diverged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Mark {
    pub records: u64,
    pub tag: u64,
}

impl Mark {
    fn put(self, out: &mut Vec<u8>) {
        out.put_u64(self.records);
        out.put_u64(self.tag);
    }

    fn get(input: &mut &[u8]) -> Self {
        Self { records: input.get_u64(), tag: input.get_u64() }
    }

    /// The state of a cursor that has got this far.
    pub fn to_state(self) -> Bytes {
        let mut out = vec![VERSION];
        self.put(&mut out);
        out.into()
    }

    pub fn from_state(state: &[u8]) -> Option<Self> {
        state
            .strip_prefix(&[VERSION])
            .filter(|rest| rest.len() == 16)
            .map(|mut rest| Self::get(&mut rest))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Names the cursor.
    pub id: u128,
    /// The last state that the cursor was seen with. It may be further.
    pub delivered: Mark,
    /// The log's incarnation at that time. `None` until the cursor has a state; nothing is appended before.
    pub incarnation: Option<u64>,
    /// The newest segment, whose loss would otherwise go unnoticed.
    pub newest: u64,
    pub log: String,
}

impl Manifest {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = [MAGIC, &[VERSION]].concat();
        out.put_u128(self.id);
        self.delivered.put(&mut out);
        out.put_u64(self.incarnation.map_or(0, |incarnation| incarnation + 1));
        out.put_u64(self.newest);
        out.put_slice(self.log.as_bytes());
        out.put_u32(crc32c::crc32c(&out));
        out
    }

    /// The error is the version, if the bytes are intact and have another one.
    pub fn decode(bytes: &[u8]) -> Result<Self, Option<u8>> {
        let rest = checked(bytes).and_then(|bytes| bytes.strip_prefix(MAGIC));
        let (&version, mut rest) = rest.and_then(<[u8]>::split_first).ok_or(None)?;
        if version != VERSION || rest.len() < 48 {
            return Err((version != VERSION).then_some(version));
        }
        Ok(Self {
            id: rest.get_u128(),
            delivered: Mark::get(&mut rest),
            incarnation: rest.get_u64().checked_sub(1),
            newest: rest.get_u64(),
            log: String::from_utf8_lossy(rest).into_owned(),
        })
    }
}

/// The bytes without their trailing checksum, if it matches.
fn checked(bytes: &[u8]) -> Option<&[u8]> {
    let (content, crc) = bytes.split_last_chunk()?;
    (crc32c::crc32c(content) == u32::from_be_bytes(*crc)).then_some(content)
}

pub fn seal(message: &impl Message) -> Vec<u8> {
    let mut out = message.encode_to_vec();
    out.put_u32(crc32c::crc32c(&out));
    out
}

pub fn unseal<M: Message + Default>(bytes: &[u8]) -> Option<M> {
    M::decode(checked(bytes)?).ok()
}

/// The beginning of a frame, which has a checksum of its own.
pub struct Header {
    pub before: Mark,
    pub after: Mark,
    /// The length of the whole frame.
    pub frame_bytes: usize,
    /// Of the batch.
    crc32c: u32,
}

impl Header {
    /// `None` if the input is too short for one.
    pub fn decode(input: &[u8]) -> Result<Option<Self>, &'static str> {
        let Some(header) = input.get(..HEADER_BYTES) else { return Ok(None) };
        let mut header = checked(header).ok_or("a header has the wrong checksum")?;
        let before = Mark::get(&mut header);
        let after = Mark::get(&mut header);
        let frame_bytes = HEADER_BYTES + header.get_u32() as usize + 1;
        Ok(Some(Self { before, after, frame_bytes, crc32c: header.get_u32() }))
    }
}

/// A staged batch.
pub struct Frame {
    pub before: Mark,
    pub after: Mark,
    pub batch: Batch,
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        let batch = self.batch.bytes();
        let mut out = Vec::with_capacity(HEADER_BYTES + batch.len() + 1);
        self.before.put(&mut out);
        self.after.put(&mut out);
        out.put_u32(batch.len() as u32);
        out.put_u32(self.batch.crc32c());
        out.put_u32(crc32c::crc32c(&out));
        out.put_slice(batch);
        out.push(END);
        out
    }

    /// Takes a frame off the front. `None`, with nothing taken, if the input ends before the frame does.
    pub fn decode(input: &mut Bytes) -> Result<Option<Self>, &'static str> {
        let Some(Header { before, after, frame_bytes, crc32c }) = Header::decode(input)? else {
            return Ok(None);
        };
        let end = frame_bytes - 1;
        let Some(&last) = input.get(end) else { return Ok(None) };
        let records = after.records.wrapping_sub(before.records) as u32;
        let batch = Batch::encoded(input.slice(HEADER_BYTES..end), records);
        if batch.crc32c() != crc32c || last != END {
            return Err("a batch has the wrong checksum");
        }
        input.advance(end + 1);
        Ok(Some(Self { before, after, batch }))
    }
}
