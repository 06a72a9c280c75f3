//! Writes an entry.

use bytes::Bytes;

use super::{HEADER_BYTES, creation, cursors, kind, part::PartHeader, version};
use crate::{
    access::{AUDIT_LOG, Principal},
    clock::Tenure,
    codec::{option_len, put_option, put_read_level, put_text, read_level_len},
    command::{AccessChange, AppendPart, Command},
    limits::{MAX_ENTRY_COMMANDS, MAX_VERSION_BYTES},
    types::{Batch, LogName, TimestampMs},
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
    /// [`crate::level::Level::PRODUCERS`].
    #[must_use]
    pub fn with_tenure(tenure: Tenure) -> Self {
        let mut this = Self::new();
        this.out[0] = version::TENURE;
        this.out.extend_from_slice(&tenure.term.0.to_le_bytes());
        this.out.extend_from_slice(&tenure.ms.to_le_bytes());
        this
    }

    /// Adds a command. The entry's outcomes are in the order of its commands.
    ///
    /// # Panics
    /// If the entry has [`MAX_ENTRY_COMMANDS`] already, or an append has no parts or more than 255.
    pub fn push(&mut self, command: &Command) {
        assert!(self.commands() < MAX_ENTRY_COMMANDS, "an entry has room for 65,535 commands");
        self.commands += 1;
        let length = command.encoded_len();
        self.out.reserve(length);
        let start = self.out.len();
        let content = u32::try_from(length - 4).expect("edge limits keep commands below 4 GiB");
        self.out.extend_from_slice(&content.to_le_bytes());
        put_command(&mut self.out, command);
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

impl Command {
    /// Bytes that the command takes in an entry.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        let content = match self {
            Command::Append(parts) => 1 + parts.iter().map(part_len).sum::<usize>(),
            Command::CreateLog { name, read_level, retention, .. } => {
                name_len(name)
                    + 1
                    + read_level.map_or(0, |level| read_level_len(Some(level)))
                    + retention.map_or(0, |retention| retention.encoded_len())
            }
            Command::DeleteLog { name, incarnation } => {
                name_len(name) + option_len(incarnation.map(|i| i.0))
            }
            Command::TrimLog { name, incarnation, .. } => {
                name_len(name) + 8 + option_len(incarnation.map(|i| i.0))
            }
            Command::Fence { name, min_epoch, incarnation } => {
                name_len(name)
                    + option_len(min_epoch.map(|e| e.0))
                    + option_len(incarnation.map(|i| i.0))
            }
            Command::SetReadLevel { name, read_level, incarnation } => {
                name_len(name) + read_level_len(*read_level) + option_len(incarnation.map(|i| i.0))
            }
            Command::SetRetention { name, retention, incarnation } => {
                name_len(name)
                    + 1
                    + retention.map_or(0, |retention| retention.encoded_len())
                    + option_len(incarnation.map(|i| i.0))
            }
            Command::Retain { name, .. } => name_len(name) + 8,
            Command::MarkDigest => 0,
            Command::Seal(_) => 8,
            Command::RaiseLevel { version, .. } => 4 + 1 + version.len(),
            Command::EndProducer { name, incarnation, .. } => {
                name_len(name) + 16 + option_len(incarnation.map(|i| i.0))
            }
            // The inner command has no length of its own.
            Command::As { principal, command } => {
                1 + principal.as_str().len() + command.encoded_len() - 4
            }
            Command::SetAccess(change) => access_len(change),
            Command::Cursor(id, command) => cursors::command_len(id, command),
            Command::Step { parts, acks } => {
                1 + cursors::acks_len(acks) + parts.iter().map(part_len).sum::<usize>()
            }
        };
        4 + 1 + content
    }
}

impl AppendPart {
    fn header(&self) -> PartHeader {
        PartHeader {
            expected_offset: self.expected_offset,
            writer_epoch: self.writer_epoch,
            producer: self.producer,
            incarnation: self.incarnation,
            count: self.batch.count,
            crc32c: self.batch.crc32c,
        }
    }
}

fn name_len(name: &LogName) -> usize {
    1 + name.as_str().len()
}

fn part_len(part: &AppendPart) -> usize {
    name_len(&part.log) + 4 + part.header().encoded_len() + part.batch.bytes.len()
}

fn put_command(out: &mut Vec<u8>, command: &Command) {
    match command {
        Command::Append(parts) => {
            out.push(kind::APPEND);
            put_parts(out, parts);
        }
        Command::CreateLog { name, if_absent, read_level, retention } => {
            out.push(match retention {
                Some(retention) if retention.trim_acknowledged => kind::CREATE_QUEUE,
                Some(_) => kind::CREATE_RETAINED,
                None => kind::CREATE,
            });
            put_name(out, name);
            let absent = if *if_absent { creation::IF_ABSENT } else { 0 };
            let level = if read_level.is_some() { creation::READ_LEVEL } else { 0 };
            out.push(absent | level);
            if read_level.is_some() {
                put_read_level(out, *read_level);
            }
            if let Some(retention) = retention {
                retention.encode_to(out);
            }
        }
        Command::DeleteLog { name, incarnation } => {
            out.push(kind::DELETE);
            put_name(out, name);
            put_option(out, incarnation.map(|i| i.0));
        }
        Command::TrimLog { name, before, incarnation } => {
            out.push(kind::TRIM);
            put_name(out, name);
            out.extend_from_slice(&before.0.to_le_bytes());
            put_option(out, incarnation.map(|i| i.0));
        }
        Command::Fence { name, min_epoch, incarnation } => {
            out.push(kind::FENCE);
            put_name(out, name);
            put_option(out, min_epoch.map(|e| e.0));
            put_option(out, incarnation.map(|i| i.0));
        }
        Command::SetReadLevel { name, read_level, incarnation } => {
            out.push(kind::READ_LEVEL);
            put_name(out, name);
            put_read_level(out, *read_level);
            put_option(out, incarnation.map(|i| i.0));
        }
        Command::SetRetention { name, retention, incarnation } => {
            let is_queue = retention.is_some_and(|retention| retention.trim_acknowledged);
            out.push(if is_queue { kind::SET_QUEUE_RETENTION } else { kind::SET_RETENTION });
            put_name(out, name);
            out.push(u8::from(retention.is_some()));
            if let Some(retention) = retention {
                retention.encode_to(out);
            }
            put_option(out, incarnation.map(|i| i.0));
        }
        Command::Retain { name, incarnation } => {
            out.push(kind::RETAIN);
            put_name(out, name);
            out.extend_from_slice(&incarnation.0.to_le_bytes());
        }
        Command::MarkDigest => out.push(kind::MARK),
        Command::Seal(upto) => {
            out.push(kind::SEAL);
            out.extend_from_slice(&upto.0.to_le_bytes());
        }
        Command::RaiseLevel { level, version } => {
            assert!(version.len() <= MAX_VERSION_BYTES, "a version is a few bytes");
            out.push(kind::RAISE);
            out.extend_from_slice(&level.0.to_le_bytes());
            put_text(out, version);
        }
        Command::EndProducer { name, producer, incarnation } => {
            out.push(kind::END_PRODUCER);
            put_name(out, name);
            out.extend_from_slice(&producer.0);
            put_option(out, incarnation.map(|i| i.0));
        }
        Command::As { principal, command } => {
            assert!(!matches!(**command, Command::As { .. }), "a command has one principal");
            out.push(kind::AS);
            put_text(out, principal.as_str());
            put_command(out, command);
        }
        Command::Cursor(id, command) => cursors::put_command(out, id, command),
        Command::Step { parts, acks } => {
            out.push(cursors::step_kind(acks));
            cursors::put_acks(out, acks);
            put_parts(out, parts);
        }
        Command::SetAccess(change) => {
            let stored = |(_, new): &(_, Option<Principal>)| {
                new.as_ref().is_some_and(|new| new.quotas.stored_bytes.is_some())
            };
            let stored = change.changes.iter().any(stored);
            out.push(if stored { kind::SET_ACCESS_STORED } else { kind::SET_ACCESS });
            put_access(out, change);
        }
    }
}

fn put_parts(out: &mut Vec<u8>, parts: &[AppendPart]) {
    let count = u8::try_from(parts.len()).ok().filter(|n| *n > 0);
    out.push(count.expect("an append has 1 to 255 parts"));
    parts.iter().for_each(|part| put_part(out, part));
}

fn access_len(change: &AccessChange) -> usize {
    let rows = change.changes.iter().map(|(name, principal)| {
        1 + name.as_str().len() + 1 + principal.as_ref().map_or(0, Principal::encoded_len)
    });
    let audit = change.audit.clone().map_or(0, |batch| part_len(&audit_part(batch)));
    8 + option_len(change.revision.map(|r| r.0)) + 1 + 32 + 2 + rows.sum::<usize>() + 1 + audit
}

fn put_access(out: &mut Vec<u8>, change: &AccessChange) {
    out.extend_from_slice(&change.expected.0.to_le_bytes());
    put_option(out, change.revision.map(|r| r.0));
    out.push(u8::from(change.enforced));
    out.extend_from_slice(&change.node_secret);
    let count = u16::try_from(change.changes.len()).expect("limits keep changes below 65,536");
    out.extend_from_slice(&count.to_le_bytes());
    for (name, principal) in &change.changes {
        put_text(out, name.as_str());
        out.push(u8::from(principal.is_some()));
        if let Some(principal) = principal {
            principal.encode_to(out);
        }
    }
    out.push(u8::from(change.audit.is_some()));
    if let Some(batch) = &change.audit {
        put_part(out, &audit_part(batch.clone()));
    }
}

fn audit_part(batch: Batch) -> AppendPart {
    let log = LogName::new(AUDIT_LOG).expect("a valid name");
    AppendPart {
        log,
        expected_offset: None,
        writer_epoch: None,
        producer: None,
        incarnation: None,
        batch,
    }
}

fn put_name(out: &mut Vec<u8>, name: &LogName) {
    put_text(out, name.as_str());
}

fn put_part(out: &mut Vec<u8>, part: &AppendPart) {
    put_name(out, &part.log);
    let header = part.header();
    let length = header.encoded_len() + part.batch.bytes.len();
    let length = u32::try_from(length).expect("edge limits keep parts below 4 GiB");
    out.extend_from_slice(&length.to_le_bytes());
    header.put(out);
    out.extend_from_slice(&part.batch.bytes);
}
