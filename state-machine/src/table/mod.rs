//! Tables: logs that also keep the latest record of each key, as a row.
//!
//! The rows are the fold of all records that the log ever had, so they outlive trims. A deletion is a row too, until it
//! is forgotten. A second keyspace lists the rows by offset.
//!
//! - `row`, `head`: a row and its stored forms; `layout`: where those are.
//! - `pending`, `store`: reading and changing rows during apply.
//! - `append`: what an append requires of a table, and does to it.
//! - `copy`: rows of a copy that don't follow from its batches.
//! - `lifetimes`: which rows have expired, and read as absent.
//! - `expiry`: which of them may be deleted; `removal`: deleting rows in bounded steps.
//! - `delivery`: the same for a schedule, whose rows go to another log.
//! - `compaction`: what readers by offset find below the log's start, and the policies of topics.
//! - `commands`: changing the limits, expiry, and deletion by prefix.

pub(crate) mod append;
pub(crate) mod change;
pub(crate) mod commands;
pub(crate) mod compaction;
pub(crate) mod copy;
pub(crate) mod delivery;
pub(crate) mod expiry;
pub(crate) mod head;
pub(crate) mod layout;
mod lifetimes;
mod pending;
mod removal;
pub(crate) mod row;
pub(crate) mod store;

pub use self::{
    append::{ANY_ROW, KeyCondition},
    compaction::{Cleanup, Policy},
    copy::Rows,
    expiry::Expiry,
    lifetimes::Lifetimes,
    row::Row,
};
use crate::{
    codec::{Input, Malformed, Output, put_option, put_varint},
    level::FormatLevel,
    types::{Offset, TimestampMs},
};

/// The settings of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// [`Table::bytes`] doesn't grow past this.
    pub max_bytes: Option<u64>,
    /// Deletions are remembered for this long after they have left the log.
    pub keep_deletions_ms: u64,
    /// Rows without a time to live of their own expire at this age. A table never has 0.
    pub default_ttl_ms: Option<u64>,
    /// `None` acts like [`Policy::Compact`].
    pub cleanup: Option<Cleanup>,
    /// The table is a [schedule](crate::schedule), for its whole life. It then has neither a default time to
    /// live nor a cleanup policy.
    pub schedule: bool,
}

/// Marks a schedule, in the place of the flag that a cleanup policy follows.
const SCHEDULE: u8 = 2;

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_bytes: None,
            keep_deletions_ms: 24 * 60 * 60 * 1000,
            default_ttl_ms: None,
            cleanup: None,
            schedule: false,
        }
    }
}

impl Limits {
    pub(crate) fn encode(&self, out: &mut impl Output) {
        put_option(out, self.max_bytes);
        put_varint(out, self.keep_deletions_ms);
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        Ok(Self {
            max_bytes: input.option()?,
            keep_deletions_ms: input.varint()?,
            default_ttl_ms: None,
            cleanup: None,
            schedule: false,
        })
    }

    /// The lowest level of a group that may have these limits.
    #[must_use]
    pub(crate) fn level(&self) -> FormatLevel {
        if self.schedule {
            FormatLevel::V0_10
        } else if self.default_ttl_ms.is_some() || self.cleanup.is_some() {
            FormatLevel::V0_9
        } else {
            FormatLevel::V0_8
        }
    }

    /// Writes what the levels from [`FormatLevel::V0_9`] on add to [`Self::encode`]. The decoders of
    /// that level's forms must refuse a schedule.
    pub(crate) fn encode_additions(&self, out: &mut impl Output) {
        put_varint(out, self.default_ttl_ms.unwrap_or(0));
        match self.schedule {
            true => out.push(SCHEDULE),
            false => Cleanup::encode(self.cleanup, out),
        }
    }

    pub(crate) fn read_additions(&mut self, input: &mut Input<'_>) -> Result<(), Malformed> {
        self.default_ttl_ms = Some(input.varint()?).filter(|ms| *ms > 0);
        self.schedule = self.default_ttl_ms.is_none() && input.0.first() == Some(&SCHEDULE);
        match self.schedule {
            true => input.version(SCHEDULE)?,
            false => self.cleanup = Cleanup::read(input)?,
        }
        Ok(())
    }
}

/// What a log's row says about its table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    pub limits: Limits,
    /// Rows, without deletions.
    pub keys: u64,
    /// Bytes of their records.
    pub bytes: u64,
    /// It is a copy that still lacks rows.
    pub incomplete: bool,
    pub expiry: Expiry,
    /// `None` until the table first changes at [`FormatLevel::V0_9`].
    pub(crate) compaction: Option<compaction::Compaction>,
    /// Deletions that are remembered.
    pub(crate) deletions: u64,
    /// No remembered deletion is earlier than this.
    pub(crate) first_deletion: (Offset, TimestampMs),
    /// The wrapping sum of the hashes of all stored rows, so that a change needs only the old row and the new one.
    pub(crate) digest: u128,
}

impl Table {
    /// An empty table of a log that begins at `start`. It lacks the rows of all earlier records.
    pub(crate) fn new(limits: Limits, start: Offset) -> Box<Self> {
        Box::new(Self { limits, incomplete: start.0 > 0, ..Self::default() })
    }

    /// Replaces the limits, except the cleanup policy and whether it is a schedule. Another default time
    /// to live applies to the existing rows too.
    pub(crate) fn set_limits(&mut self, limits: Limits) {
        if limits.default_ttl_ms != self.limits.default_ttl_ms {
            self.expiry.restart_sweep(limits.default_ttl_ms.is_some() && self.keys > 0);
        }
        self.limits =
            Limits { cleanup: self.limits.cleanup, schedule: self.limits.schedule, ..limits };
    }

    /// The bytes of the values that a topic keeps until their successors are compacted.
    #[must_use]
    pub fn replaced_bytes(&self) -> u64 {
        self.compaction.as_ref().map_or(0, |state| state.replaced_bytes)
    }

    /// What its rows add to the size of its log.
    #[must_use]
    pub fn stored_bytes(&self) -> u64 {
        self.bytes + self.replaced_bytes()
    }

    /// Whether its stored form includes expiry and compaction.
    pub(crate) fn has_additions(&self) -> bool {
        self.limits.level() >= FormatLevel::V0_9
            || self.compaction.is_some()
            || self.expiry != Expiry::default()
    }

    pub(crate) fn encode_to(&self, out: &mut Vec<u8>) {
        self.limits.encode(out);
        let (offset, timestamp) = self.first_deletion;
        for number in [self.keys, self.bytes, self.deletions, offset.0, timestamp.0] {
            put_varint(out, number);
        }
        out.push(u8::from(self.incomplete));
        out.extend_from_slice(&self.digest.to_le_bytes());
        if self.has_additions() {
            self.limits.encode_additions(out);
            self.expiry.encode_to(out);
            out.push(u8::from(self.compaction.is_some()));
            self.compaction.iter().for_each(|state| state.encode_to(out));
        }
    }

    pub(crate) fn read(input: &mut Input<'_>, has_additions: bool) -> Result<Self, Malformed> {
        let mut this = Self {
            limits: Limits::read(input)?,
            keys: input.varint()?,
            bytes: input.varint()?,
            deletions: input.varint()?,
            first_deletion: (Offset(input.varint()?), TimestampMs(input.varint()?)),
            incomplete: input.flag()?,
            digest: u128::from_le_bytes(input.array()?),
            expiry: Expiry::default(),
            compaction: None,
        };
        if has_additions {
            this.limits.read_additions(input)?;
            this.expiry = Expiry::read(input)?;
            this.compaction =
                input.flag()?.then(|| compaction::Compaction::read(input)).transpose()?;
            if this.limits.cleanup.is_some() && this.compaction.is_none() {
                return Err(Malformed("a cleanup policy without the state of its compaction"));
            }
        }
        Ok(this)
    }
}

/// The first key that sorts after all keys with this prefix, if there is one.
#[must_use]
pub fn after_prefix(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}
