//! Reads an entry in place.

use bytes::Bytes;

use super::version;
use crate::{
    clock::{Stamp, Tenure, Trust},
    codec::{Input, Malformed},
    command::{APPEND, CommandView, RETAIN, inner},
    split::commands::DIVIDE,
    store::{MIN_BULK_BYTES, MIN_POINTED_BYTES},
    types::{Term, TimestampMs},
};

/// Why an entry as a whole can't be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// Not one of the versions that this build knows.
    #[error("entry format {0}, which this build does not know")]
    Version(u8),
    /// Its frame is damaged.
    #[error("damaged entry: {0}")]
    Damaged(#[from] Malformed),
}

/// An entry with a valid frame.
#[derive(Clone, Debug)]
pub struct EntryView {
    bytes: Bytes,
    stamp: Stamp,
    /// Where the first command begins.
    header_bytes: usize,
    commands: u16,
}

impl EntryView {
    /// Checks the frame of `entry`. Each command is checked when it is decoded.
    ///
    /// # Errors
    /// [`EntryError`], the same on every replica.
    pub fn parse(entry: &Bytes) -> Result<Self, EntryError> {
        let mut input = Input(entry);
        let version = match input.u8()? {
            known @ version::FIRST..=version::AGREED => known,
            other => return Err(EntryError::Version(other)),
        };
        let time = TimestampMs(input.u64()?);
        let commands = input.u16()?;
        let tenure = match version >= version::TENURE {
            true => Some(Tenure { term: Term(input.u64()?), ms: input.u64()? }),
            false => None,
        };
        let trust = match version >= version::AGREED {
            true => Some(Trust { grant_ms: input.u64()? }),
            false => None,
        };
        let header_bytes = entry.len() - input.0.len();
        for _ in 0..commands {
            let length = input.u32()?;
            input.bytes(usize::try_from(length).map_err(|_| Malformed("too few bytes"))?)?;
        }
        input.end()?;
        Ok(Self {
            bytes: entry.clone(),
            stamp: Stamp { time, tenure, trust },
            header_bytes,
            commands,
        })
    }

    /// Everything that it says about the time.
    #[must_use]
    pub fn stamp(&self) -> Stamp {
        self.stamp
    }

    /// How long the leader had led when it made the entry; `None` in the first version.
    #[must_use]
    pub fn tenure(&self) -> Option<Tenure> {
        self.stamp.tenure
    }

    /// The leader's clock when it made the entry.
    #[must_use]
    pub fn timestamp(&self) -> TimestampMs {
        self.stamp.time
    }

    /// Number of commands.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        usize::from(self.commands)
    }

    /// How many commands enforce retention, if all others are appends. The work of an append follows
    /// its size, while other commands may have to pass many rows.
    #[must_use]
    pub fn retains_among_appends(&self) -> Option<usize> {
        self.contents().try_fold(0, |retains, content| match inner(content).first() {
            Some(&APPEND) => Some(retains),
            Some(&RETAIN) => Some(retains + 1),
            _ => None,
        })
    }

    /// Whether one of its commands may divide the group.
    #[must_use]
    pub fn may_divide(&self) -> bool {
        self.contents().any(|content| inner(content).first() == Some(&DIVIDE))
    }

    /// Whether its batches are worth leaving in the Raft log.
    #[must_use]
    pub fn is_bulk(&self) -> bool {
        let sizes = self.contents().map(<[u8]>::len);
        sizes.filter(|bytes| *bytes >= MIN_POINTED_BYTES).sum::<usize>() >= MIN_BULK_BYTES
    }

    /// The commands, in order.
    #[must_use]
    pub fn commands(&self) -> Commands<'_> {
        Commands { entry: &self.bytes, contents: self.contents() }
    }

    /// The commands' bytes (kind and content), in order.
    pub(crate) fn contents(&self) -> Contents<'_> {
        Contents(&self.bytes[self.header_bytes..])
    }

    /// Decodes one of [`Self::contents`].
    pub(crate) fn decode<'a>(&'a self, content: &'a [u8]) -> Result<CommandView<'a>, Malformed> {
        CommandView::decode(&self.bytes, content)
    }
}

/// Iterates the bytes of an entry's commands.
#[derive(Clone, Debug)]
pub(crate) struct Contents<'a>(&'a [u8]);

impl<'a> Iterator for Contents<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<Self::Item> {
        const CHECKED: &str = "parse checked the frame";
        if self.0.is_empty() {
            return None;
        }
        let mut input = Input(self.0);
        let length = input.u32().expect(CHECKED);
        let content = input.bytes(length as usize).expect(CHECKED);
        self.0 = input.0;
        Some(content)
    }
}

/// Iterates an entry's commands. An error concerns one command only, and the iteration continues
/// after it.
#[derive(Clone, Debug)]
pub struct Commands<'a> {
    entry: &'a Bytes,
    contents: Contents<'a>,
}

impl<'a> Iterator for Commands<'a> {
    type Item = Result<CommandView<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        Some(CommandView::decode(self.entry, self.contents.next()?))
    }
}
