//! Reads an entry in place.

use bytes::Bytes;

use super::{HEADER_BYTES, TENURE_BYTES, creation, cursors, kind, part::PartHeader, version};
use crate::{
    access::{AUDIT_LOG, Principal, PrincipalName},
    clock::Tenure,
    codec::{Input, Malformed},
    command::{AccessChange, AppendPart, Command, CursorCommand, CursorId},
    cursor::Ack,
    level::Level,
    limits::{MAX_VERSION_BYTES, check_log_name, check_principal_name},
    retention::Retention,
    types::{
        AccessRevision, Batch, Incarnation, LogName, Offset, ProducerId, ReadLevel, Term,
        TimestampMs, WriterEpoch,
    },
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
    timestamp: TimestampMs,
    tenure: Option<Tenure>,
    commands: u16,
}

impl EntryView {
    /// Checks the frame of `entry`. Each command is checked when it is decoded.
    ///
    /// # Errors
    /// [`EntryError`], the same on every replica.
    pub fn parse(entry: &Bytes) -> Result<Self, EntryError> {
        let mut input = Input(entry);
        let has_tenure = match input.u8()? {
            version::FIRST => false,
            version::TENURE => true,
            other => return Err(EntryError::Version(other)),
        };
        let timestamp = TimestampMs(input.u64()?);
        let commands = input.u16()?;
        let tenure = match has_tenure {
            true => Some(Tenure { term: Term(input.u64()?), ms: input.u64()? }),
            false => None,
        };
        for _ in 0..commands {
            let length = input.u32()?;
            input.bytes(usize::try_from(length).map_err(|_| Malformed("too few bytes"))?)?;
        }
        input.end()?;
        Ok(Self { bytes: entry.clone(), timestamp, tenure, commands })
    }

    /// How long the leader had led when it made the entry; `None` in the first version.
    #[must_use]
    pub fn tenure(&self) -> Option<Tenure> {
        self.tenure
    }

    /// The leader's clock when it made the entry.
    #[must_use]
    pub fn timestamp(&self) -> TimestampMs {
        self.timestamp
    }

    /// Number of commands.
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "no caller needs it")]
    pub fn len(&self) -> usize {
        usize::from(self.commands)
    }

    /// How many commands carry out retention, if all others are appends. An append mostly needs rows that were
    /// written recently; other commands may have to read old ones from the disk.
    #[must_use]
    pub fn retains_among_appends(&self) -> Option<usize> {
        self.contents().try_fold(0, |retains, content| match inner(content).first() {
            Some(&kind::APPEND) => Some(retains),
            Some(&kind::RETAIN) => Some(retains + 1),
            _ => None,
        })
    }

    /// The commands, in order.
    #[must_use]
    pub fn commands(&self) -> Commands<'_> {
        Commands { entry: &self.bytes, contents: self.contents() }
    }

    /// The commands' bytes (kind and content), in order.
    pub(crate) fn contents(&self) -> Contents<'_> {
        let more = if self.tenure.is_some() { TENURE_BYTES } else { 0 };
        Contents(&self.bytes[HEADER_BYTES + more..])
    }

    /// Decodes one of [`Self::contents`].
    pub(crate) fn decode<'a>(&'a self, content: &'a [u8]) -> Result<CommandView<'a>, Malformed> {
        command(&self.bytes, content)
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
        Some(command(self.entry, self.contents.next()?))
    }
}

/// A command, borrowed from its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandView<'a> {
    /// See [`Command::Append`].
    Append(Vec<PartView<'a>>),
    /// See [`Command::CreateLog`].
    CreateLog {
        /// Name.
        name: &'a str,
        /// Return an existing log instead of refusing.
        if_absent: bool,
        /// The level of reads that don't ask for one; `None` for the cluster's default.
        read_level: Option<ReadLevel>,
        /// The records that it gives up by itself; `None`: none.
        retention: Option<Retention>,
    },
    /// See [`Command::DeleteLog`].
    DeleteLog {
        /// Name.
        name: &'a str,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// See [`Command::TrimLog`].
    TrimLog {
        /// Name.
        name: &'a str,
        /// First offset to keep.
        before: Offset,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// See [`Command::Fence`].
    Fence {
        /// Name.
        name: &'a str,
        /// The new epoch is at least this.
        min_epoch: Option<WriterEpoch>,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// See [`Command::SetReadLevel`].
    SetReadLevel {
        /// Name.
        name: &'a str,
        /// `None` for the cluster's default.
        read_level: Option<ReadLevel>,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// See [`Command::SetRetention`].
    SetRetention {
        /// Name.
        name: &'a str,
        /// `None`: it gives up no records.
        retention: Option<Retention>,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// See [`Command::Retain`].
    Retain {
        /// Name.
        name: &'a str,
        /// The incarnation that is due.
        incarnation: Incarnation,
    },
    /// See [`Command::MarkDigest`].
    MarkDigest,
    /// See [`Command::Seal`].
    Seal(crate::types::LogIndex),
    /// See [`Command::RaiseLevel`].
    RaiseLevel {
        /// The new level.
        level: Level,
        /// The first version that can apply it.
        version: &'a str,
    },
    /// See [`Command::EndProducer`].
    EndProducer {
        /// Name.
        name: &'a str,
        /// The producer.
        producer: ProducerId,
        /// Refuse if the name belongs to another incarnation.
        incarnation: Option<Incarnation>,
    },
    /// See [`Command::As`].
    As {
        /// Who asks for it.
        principal: &'a str,
        /// What is asked for.
        command: Box<CommandView<'a>>,
    },
    /// See [`Command::SetAccess`].
    SetAccess(Box<AccessView<'a>>),
    /// See [`Command::Cursor`].
    Cursor(Box<(CursorId, CursorCommand)>),
    /// See [`Command::Step`].
    Step {
        /// What is appended.
        parts: Vec<PartView<'a>>,
        /// What is acknowledged.
        acks: Vec<(CursorId, Ack)>,
    },
}

/// A change of the table of principals, borrowed from its entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessView<'a> {
    /// See [`AccessChange`]; without the audit record.
    pub change: AccessChange,
    /// The audit record.
    pub audit: Option<PartView<'a>>,
}

/// A part of an append, borrowed from its entry. The batch has been checked against its checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartView<'a> {
    /// The log's name; satisfies [`check_log_name`].
    pub log: &'a str,
    /// Conditions, count and checksum.
    pub header: PartHeader,
    /// Header and batch: the value to store, a slice of the entry.
    pub stored: Bytes,
    /// Where the batch begins in `stored`.
    batch_at: usize,
}

impl PartView<'_> {
    /// The serialized batch: a slice of the entry.
    #[must_use]
    pub fn batch(&self) -> Bytes {
        self.stored.slice(self.batch_at..)
    }

    /// The encoded [`Self::header`].
    pub(crate) fn header_bytes(&self) -> &[u8] {
        &self.stored[..self.batch_at]
    }

    /// Bytes of the serialized batch.
    #[must_use]
    pub fn batch_len(&self) -> usize {
        self.stored.len() - self.batch_at
    }

    fn to_owned(&self) -> AppendPart {
        let h = &self.header;
        AppendPart {
            log: owned(self.log),
            expected_offset: h.expected_offset,
            writer_epoch: h.writer_epoch,
            producer: h.producer,
            incarnation: h.incarnation,
            batch: Batch { bytes: self.batch(), count: h.count, crc32c: h.crc32c },
        }
    }
}

fn owned(name: &str) -> LogName {
    LogName::new(name).expect("decoding checks names")
}

impl CommandView<'_> {
    /// The command on its own. Batches are still slices of the entry.
    #[must_use]
    pub fn to_command(&self) -> Command {
        match *self {
            Self::Append(ref parts) => {
                Command::Append(parts.iter().map(PartView::to_owned).collect())
            }
            Self::CreateLog { name, if_absent, read_level, retention } => {
                Command::CreateLog { name: owned(name), if_absent, read_level, retention }
            }
            Self::DeleteLog { name, incarnation } => {
                Command::DeleteLog { name: owned(name), incarnation }
            }
            Self::TrimLog { name, before, incarnation } => {
                Command::TrimLog { name: owned(name), before, incarnation }
            }
            Self::Fence { name, min_epoch, incarnation } => {
                Command::Fence { name: owned(name), min_epoch, incarnation }
            }
            Self::SetReadLevel { name, read_level, incarnation } => {
                Command::SetReadLevel { name: owned(name), read_level, incarnation }
            }
            Self::SetRetention { name, retention, incarnation } => {
                Command::SetRetention { name: owned(name), retention, incarnation }
            }
            Self::Retain { name, incarnation } => {
                Command::Retain { name: owned(name), incarnation }
            }
            Self::MarkDigest => Command::MarkDigest,
            Self::Seal(upto) => Command::Seal(upto),
            Self::RaiseLevel { level, version } => {
                Command::RaiseLevel { level, version: version.to_owned() }
            }
            Self::EndProducer { name, producer, incarnation } => {
                Command::EndProducer { name: owned(name), producer, incarnation }
            }
            Self::As { principal, ref command } => Command::As {
                principal: PrincipalName::new(principal).expect("decoding checks names"),
                command: Box::new(command.to_command()),
            },
            Self::Cursor(ref cursor) => {
                let (id, command) = (**cursor).clone();
                Command::Cursor(id, command)
            }
            Self::Step { ref parts, ref acks } => Command::Step {
                parts: parts.iter().map(PartView::to_owned).collect(),
                acks: acks.clone(),
            },
            Self::SetAccess(ref view) => Command::SetAccess(AccessChange {
                audit: view.audit.as_ref().map(|part| part.to_owned().batch),
                ..view.change.clone()
            }),
        }
    }
}

/// The bytes of the command itself, without the principal that asks for it.
pub(crate) fn inner(content: &[u8]) -> &[u8] {
    match content {
        [kind::AS, length, rest @ ..] => rest.get(usize::from(*length)..).unwrap_or_default(),
        _ => content,
    }
}

fn command<'a>(entry: &'a Bytes, content: &'a [u8]) -> Result<CommandView<'a>, Malformed> {
    let mut input = Input(content);
    if content.first() == Some(&kind::AS) {
        input.u8()?;
        let principal = principal_name(&mut input)?;
        if input.0.first() == Some(&kind::AS) {
            return Err(Malformed("a command of two principals"));
        }
        let command = Box::new(command(entry, input.0)?);
        return Ok(CommandView::As { principal, command });
    }
    let kind = input.u8()?;
    let command = match kind {
        kind::APPEND => CommandView::Append(parts(entry, &mut input)?),
        kind::STEP | kind::STEP_DEAD_LETTERS => {
            let acks = cursors::acks(kind, &mut input)?;
            CommandView::Step { acks, parts: parts(entry, &mut input)? }
        }
        kind::CLAIM
        | kind::CLAIM_LIMITED
        | kind::ACK
        | kind::RELEASE
        | kind::SET_CURSOR
        | kind::DELETE_CURSOR => CommandView::Cursor(Box::new(cursors::command(kind, &mut input)?)),
        kind::CREATE | kind::CREATE_RETAINED | kind::CREATE_QUEUE => {
            let name = name(&mut input)?;
            let options = input.u8()?;
            if options & !(creation::IF_ABSENT | creation::READ_LEVEL) != 0 {
                return Err(Malformed("a creation option this build does not know"));
            }
            let read_level = match options & creation::READ_LEVEL {
                0 => None,
                // The option says that there is one: each command has only one encoding.
                _ => Some(input.read_level()?.ok_or(Malformed("no read level"))?),
            };
            let if_absent = options & creation::IF_ABSENT != 0;
            let retention = match kind {
                kind::CREATE => None,
                _ => Some(Retention::read(&mut input, kind == kind::CREATE_QUEUE)?),
            };
            CommandView::CreateLog { name, if_absent, read_level, retention }
        }
        kind::DELETE => CommandView::DeleteLog {
            name: name(&mut input)?,
            incarnation: input.option()?.map(Incarnation),
        },
        kind::TRIM => CommandView::TrimLog {
            name: name(&mut input)?,
            before: Offset(input.u64()?),
            incarnation: input.option()?.map(Incarnation),
        },
        kind::FENCE => CommandView::Fence {
            name: name(&mut input)?,
            min_epoch: input.option()?.map(WriterEpoch),
            incarnation: input.option()?.map(Incarnation),
        },
        kind::READ_LEVEL => CommandView::SetReadLevel {
            name: name(&mut input)?,
            read_level: input.read_level()?,
            incarnation: input.option()?.map(Incarnation),
        },
        kind::SET_RETENTION | kind::SET_QUEUE_RETENTION => CommandView::SetRetention {
            name: name(&mut input)?,
            retention: match (flag(&mut input)?, kind == kind::SET_QUEUE_RETENTION) {
                (true, is_queue) => Some(Retention::read(&mut input, is_queue)?),
                (false, false) => None,
                (false, true) => return Err(Malformed("a queue without retention")),
            },
            incarnation: input.option()?.map(Incarnation),
        },
        kind::RETAIN => {
            CommandView::Retain { name: name(&mut input)?, incarnation: Incarnation(input.u64()?) }
        }
        kind::MARK => CommandView::MarkDigest,
        kind::SEAL => CommandView::Seal(crate::types::LogIndex(input.u64()?)),
        kind::RAISE => {
            let (level, version) = (Level(input.u32()?), input.text()?);
            if version.len() > MAX_VERSION_BYTES {
                return Err(Malformed("a version that is too long"));
            }
            CommandView::RaiseLevel { level, version }
        }
        kind::END_PRODUCER => CommandView::EndProducer {
            name: name(&mut input)?,
            producer: ProducerId(input.array()?),
            incarnation: input.option()?.map(Incarnation),
        },
        kind::SET_ACCESS | kind::SET_ACCESS_STORED => {
            let view = access(entry, &mut input)?;
            let stored =
                view.change.changes.iter().any(|(_, new)| {
                    new.as_ref().is_some_and(|new| new.quotas.stored_bytes.is_some())
                });
            if stored != (kind == kind::SET_ACCESS_STORED) {
                return Err(Malformed("a format version this build does not know"));
            }
            CommandView::SetAccess(Box::new(view))
        }
        _ => return Err(Malformed("a kind of command this build does not know")),
    };
    input.end()?;
    Ok(command)
}

/// Decodes a command without an entry.
#[cfg(test)]
pub(crate) fn decode_command(content: &[u8]) -> Result<(), Malformed> {
    let entry = Bytes::copy_from_slice(content);
    command(&entry, &entry).map(|_| ())
}

fn parts<'a>(entry: &Bytes, input: &mut Input<'a>) -> Result<Vec<PartView<'a>>, Malformed> {
    let count = usize::from(input.u8()?);
    if count == 0 {
        return Err(Malformed("an append without parts"));
    }
    (0..count).map(|_| part(entry, input)).collect()
}

pub(super) fn name<'a>(input: &mut Input<'a>) -> Result<&'a str, Malformed> {
    let length = usize::from(input.u8()?);
    let name = std::str::from_utf8(input.bytes(length)?).ok();
    name.filter(|name| check_log_name(name).is_ok()).ok_or(Malformed("no valid log name"))
}

fn principal_name<'a>(input: &mut Input<'a>) -> Result<&'a str, Malformed> {
    let name = input.text()?;
    check_principal_name(name).map_err(|_| Malformed("no valid name of a principal"))?;
    Ok(name)
}

pub(super) fn flag(input: &mut Input<'_>) -> Result<bool, Malformed> {
    match input.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("neither yes nor no")),
    }
}

fn access<'a>(entry: &Bytes, input: &mut Input<'a>) -> Result<AccessView<'a>, Malformed> {
    let mut change = AccessChange {
        expected: AccessRevision(input.u64()?),
        revision: input.option()?.map(AccessRevision),
        enforced: flag(input)?,
        node_secret: input.array()?,
        changes: Vec::new(),
        audit: None,
    };
    if change.revision.is_some_and(|revision| revision < change.expected) {
        return Err(Malformed("a revision that goes back"));
    }
    for _ in 0..input.u16()? {
        let name = PrincipalName::new(principal_name(input)?).expect("it was checked");
        let principal = if flag(input)? { Some(Principal::read(input)?) } else { None };
        change.changes.push((name, principal));
    }
    let audit = if flag(input)? { Some(part(entry, input)?) } else { None };
    if audit.as_ref().is_some_and(|part| part.log != AUDIT_LOG) {
        return Err(Malformed("an audit record of another log"));
    }
    Ok(AccessView { change, audit })
}

fn part<'a>(entry: &Bytes, input: &mut Input<'a>) -> Result<PartView<'a>, Malformed> {
    let log = name(input)?;
    let length = input.u32()?;
    let part = input.bytes(length as usize)?;
    let (header, batch_at) = PartHeader::parse(part)?;
    // An end-to-end check: the bytes to store are those that were accepted from the client.
    if crc32c::crc32c(&part[batch_at..]) != header.crc32c {
        return Err(Malformed("a batch does not have its checksum"));
    }
    Ok(PartView { log, header, stored: entry.slice_ref(part), batch_at })
}
