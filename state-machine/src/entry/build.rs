//! Writes an entry.

use bytes::Bytes;

use super::{HEADER_BYTES, version};
use crate::{
    clock::{Stamp, Tenure},
    command::Command,
    limits::MAX_ENTRY_COMMANDS,
    types::TimestampMs,
};

/// Packs commands into an entry. This is the only copy of a batch's bytes.
#[derive(Debug)]
pub struct EntryBuilder {
    out: Vec<u8>,
    commands: u16,
}

impl Default for EntryBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl EntryBuilder {
    /// An entry without commands, for a group of any level.
    #[must_use]
    pub fn new() -> Self {
        let mut out = vec![0; HEADER_BYTES];
        out[0] = version::FIRST;
        Self { out, commands: 0 }
    }

    /// An entry without commands that has its leader's tenure, for a group of at least
    /// [`crate::level::FormatLevel::V0_7`].
    #[must_use]
    pub fn with_tenure(tenure: Tenure) -> Self {
        let mut this = Self::new();
        this.out[0] = version::TENURE;
        this.out.extend_from_slice(&tenure.term.0.to_le_bytes());
        this.out.extend_from_slice(&tenure.ms.to_le_bytes());
        this
    }

    /// An entry without commands, in the lowest version that can carry `stamp`. Its time goes to
    /// [`Self::finish`].
    ///
    /// # Panics
    /// If the stamp has an agreed time, but no tenure.
    #[must_use]
    pub fn for_stamp(stamp: Stamp) -> Self {
        let mut this = stamp.tenure.map_or_else(Self::new, Self::with_tenure);
        if let Some(trust) = stamp.trust {
            assert!(stamp.tenure.is_some(), "an agreed time comes with a tenure");
            this.out[0] = version::AGREED;
            this.out.extend_from_slice(&trust.grant_ms.to_le_bytes());
        }
        this
    }

    /// Makes space for `bytes` of commands. An entry that grows with each command is copied several times.
    pub fn reserve(&mut self, bytes: usize) {
        self.out.reserve_exact(bytes);
    }

    /// Adds a command. The entry's outcomes are in the order of its commands.
    ///
    /// # Panics
    /// If the entry has [`MAX_ENTRY_COMMANDS`] already, or an append has no parts or more than 255.
    pub fn push(&mut self, command: &Command) {
        assert!(self.commands() < MAX_ENTRY_COMMANDS, "an entry holds at most 65,535 commands");
        self.commands += 1;
        let length = command.encoded_len();
        self.out.reserve(length);
        let start = self.out.len();
        let content = u32::try_from(length - 4).expect("edge limits keep commands below 4 GiB");
        self.out.extend_from_slice(&content.to_le_bytes());
        command.encode(&mut self.out);
        assert_eq!(self.out.len() - start, length, "Command::encoded_len is exact");
    }

    /// Bytes so far.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "the header is always there")]
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Commands so far.
    #[must_use]
    pub fn commands(&self) -> usize {
        usize::from(self.commands)
    }

    /// The entry. `timestamp` is the leader's clock, and holds for all commands.
    #[must_use]
    pub fn finish(mut self, timestamp: TimestampMs) -> Bytes {
        self.out[1..9].copy_from_slice(&timestamp.0.to_le_bytes());
        self.out[9..HEADER_BYTES].copy_from_slice(&self.commands.to_le_bytes());
        // Caches keep the entry and count its bytes, not its capacity.
        self.out.shrink_to_fit();
        self.out.into()
    }
}
