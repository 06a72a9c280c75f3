//! The digests recorded at one log index.

use super::FORMAT;
use crate::{
    codec::{Input, Malformed, put_varint},
    limits::check_log_name,
    types::{Digest, Incarnation, LogName, Offset},
};

/// The digests at one log index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DigestMark {
    /// The group's.
    pub digest: Digest,
    /// Each log's, by name; at most [`crate::limits::MAX_MARKED_LOGS`].
    pub logs: Vec<MarkedLog>,
}

/// One log in a [`DigestMark`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MarkedLog {
    pub name: LogName,
    pub incarnation: Incarnation,
    /// First readable offset.
    pub start_offset: Offset,
    /// One past the last record.
    pub next_offset: Offset,
    /// Rolling digest of the log's batches.
    pub digest: Digest,
}

impl DigestMark {
    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(24 + self.logs.len() * 64);
        out.push(FORMAT);
        out.extend_from_slice(&self.digest.0);
        put_varint(&mut out, self.logs.len() as u64);
        for log in &self.logs {
            put_varint(&mut out, log.name.as_str().len() as u64);
            out.extend_from_slice(log.name.as_str().as_bytes());
            put_varint(&mut out, log.incarnation.0);
            put_varint(&mut out, log.start_offset.0);
            put_varint(&mut out, log.next_offset.0);
            out.extend_from_slice(&log.digest.0);
        }
        out
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// [`Malformed`] if it is damaged or of another version.
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(bytes);
        input.version(FORMAT)?;
        let mut this = Self { digest: input.digest()?, logs: Vec::new() };
        for _ in 0..input.varint()? {
            let length =
                usize::try_from(input.varint()?).map_err(|_| Malformed("too few bytes"))?;
            let name = std::str::from_utf8(input.bytes(length)?)
                .ok()
                .filter(|name| check_log_name(name).is_ok())
                .and_then(|name| LogName::new(name).ok())
                .ok_or(Malformed("no valid log name"))?;
            this.logs.push(MarkedLog {
                name,
                incarnation: Incarnation(input.varint()?),
                start_offset: Offset(input.varint()?),
                next_offset: Offset(input.varint()?),
                digest: input.digest()?,
            });
        }
        input.end()?;
        Ok(this)
    }
}
