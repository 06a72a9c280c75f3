//! The bytes of objects and blocks. Decoding checks the checksum before it trusts any length.

use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use quorate_proto::v1::StoredBatch;
use sha2::{Digest, Sha256};

use crate::{
    FIRST_FORMAT, FORMAT, TABLE_FORMAT, THIRD_FORMAT,
    format::{Batches, Block, LogDelta},
};

const MAGIC: &[u8; 4] = b"QARC";
const HEADER_BYTES: usize = 12;
const HASH_BYTES: usize = 32;
/// Fast enough to cost a few percent of a core at 10 MB/s.
const ZSTD_LEVEL: i32 = 1;

/// The limit of a data object, and so of a block.
pub(crate) const MAX_DATA_BYTES: usize = 16 << 20;

pub(crate) fn sha256(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&Sha256::digest(bytes))
}

/// The lowest format that can describe these logs.
pub(crate) fn format_for(logs: &[LogDelta]) -> u32 {
    let has_inherited = logs.iter().any(|log| !log.inherited.is_empty());
    let formats = logs.iter().filter_map(LogDelta::info).map(|info| match info.table {
        Some(_) if info.schedule_target().is_some() => FORMAT,
        Some(_) if info.has_ttl() => THIRD_FORMAT,
        Some(_) => TABLE_FORMAT,
        None => FIRST_FORMAT,
    });
    formats.fold(if has_inherited { THIRD_FORMAT } else { FIRST_FORMAT }, u32::max)
}

/// An object and its hash.
pub(crate) fn seal(message: &impl Message, format: u32) -> (Bytes, Bytes) {
    let raw = message.encode_to_vec();
    let mut object = MAGIC.to_vec();
    object.put_u32(format);
    object.put_u32(u32::try_from(raw.len()).expect("a message is smaller than 4 GiB"));
    object.extend(compress(&mut zstd_safe::CCtx::create(), &raw));
    let hash = sha256(&object);
    object.extend_from_slice(&hash);
    (object.into(), hash)
}

#[derive(Debug, PartialEq)]
pub(crate) enum Unreadable {
    Damaged(&'static str),
    NewerFormat(u32),
}

/// The message of an object, and the object's hash.
pub(crate) fn unseal<M: Message + Default>(object: &[u8]) -> Result<(M, Bytes), Unreadable> {
    if object.len() < HEADER_BYTES + HASH_BYTES {
        return Err(Unreadable::Damaged("it is truncated"));
    }
    let (content, stored_hash) = object.split_at(object.len() - HASH_BYTES);
    let hash = sha256(content);
    let Some(mut rest) = content.strip_prefix(MAGIC).filter(|_| hash == stored_hash) else {
        return Err(Unreadable::Damaged("its checksum is wrong"));
    };
    let (format, raw_bytes) = (rest.get_u32(), rest.get_u32());
    if format > FORMAT {
        return Err(Unreadable::NewerFormat(format));
    }
    // Decoding from a slice copies, so that no small field keeps the whole buffer alive.
    let message = decompress(rest, raw_bytes).and_then(|raw| M::decode(&raw[..]).ok());
    Ok((message.ok_or(Unreadable::Damaged("it can't be decoded"))?, hash))
}

/// Appends a block to a data object, and completes the range in its address.
pub(crate) fn pack(
    context: &mut zstd_safe::CCtx<'_>,
    raw: &[u8],
    block: &mut Block,
    object: &mut Vec<u8>,
) {
    assert!(object.len() + raw.len() <= MAX_DATA_BYTES, "a data object keeps its limit");
    let compressed = compress(context, raw);
    let stored = if compressed.len() < raw.len() { &compressed[..] } else { raw };
    block.position = object.len() as u32;
    block.stored_bytes = stored.len() as u32;
    block.raw_bytes = raw.len() as u32;
    block.crc32c = crc32c::crc32c(stored);
    object.extend_from_slice(stored);
}

/// The batches or rows of a block. `range` is the part of its data object that begins at `position`.
pub(crate) fn unpack(block: &Block, range: &Bytes, position: u64) -> Result<Batches, &'static str> {
    let start = (u64::from(block.position) - position) as usize;
    let end = start + block.stored_bytes as usize;
    if end > range.len() {
        return Err("it is truncated");
    }
    let mut raw = range.slice(start..end);
    if crc32c::crc32c(&raw) != block.crc32c {
        return Err("the checksum of a block is wrong");
    }
    if block.raw_bytes as usize > MAX_DATA_BYTES {
        return Err("a block is too large");
    }
    if block.raw_bytes > block.stored_bytes {
        raw = decompress(&raw, block.raw_bytes).ok_or("a block can't be decompressed")?.into();
    }
    let content = Batches::decode(raw).map_err(|_| "a block can't be decoded")?;
    if content.batches.iter().any(|batch| crc32c::crc32c(&batch.batch) != batch.batch_crc32c) {
        return Err("the checksum of a batch is wrong");
    }
    let offsets = |block: &Block| (block.has_rows, block.first_offset, block.next_offset);
    if content.address().as_ref().map(offsets) != Some(offsets(block)) {
        return Err("a block doesn't have the offsets of its address");
    }
    Ok(content)
}

impl Batches {
    /// The part of a block's address that follows from its content. `None` unless that is either
    /// consecutive batches or sorted rows.
    pub(crate) fn address(&self) -> Option<Block> {
        let (first, last) = match (&self.batches[..], &self.rows[..]) {
            (batches, []) if batches.is_sorted_by(|a, b| end_of(a) == b.first_offset) => {
                let (first, last) = (batches.first()?, batches.last()?);
                ((first.first_offset, first.timestamp_ms), (end_of(last), last.timestamp_ms))
            }
            ([], rows) if rows.is_sorted_by(|a, b| a.offset < b.offset) => {
                let (first, last) = (rows.first()?, rows.last()?);
                (
                    (first.offset, first.timestamp_ms),
                    (last.offset.checked_add(1)?, last.timestamp_ms),
                )
            }
            _ => return None,
        };
        Some(Block {
            first_offset: first.0,
            next_offset: last.0,
            first_timestamp_ms: first.1,
            last_timestamp_ms: last.1,
            has_rows: !self.rows.is_empty(),
            ..Block::default()
        })
    }
}

/// One more than the last offset of a batch.
pub(crate) fn end_of(batch: &StoredBatch) -> u64 {
    batch.first_offset.saturating_add(batch.count.into())
}

fn compress(context: &mut zstd_safe::CCtx<'_>, raw: &[u8]) -> Vec<u8> {
    let mut frame = vec![0; zstd_safe::compress_bound(raw.len())];
    let length = context.compress(&mut frame[..], raw, ZSTD_LEVEL).expect("the bound suffices");
    frame.truncate(length);
    frame
}

fn decompress(frame: &[u8], raw_bytes: u32) -> Option<Vec<u8>> {
    if zstd_safe::get_frame_content_size(frame).ok()? != Some(raw_bytes.into()) {
        return None;
    }
    let mut raw = vec![0; raw_bytes as usize];
    (zstd_safe::decompress(&mut raw[..], frame).ok()? == raw.len()).then_some(raw)
}
