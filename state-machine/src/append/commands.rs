//! The append command and its parts.

use bytes::Bytes;

use super::header::PartHeader;
use crate::{
    access::{Action, Permission, decided},
    batch::Body,
    codec::{Input, Malformed, Output, owned, put_text},
    command::{Command, CommandView, CursorId, Kinds, answer},
    cursor::{self, Ack},
    level::FormatLevel,
    outcome::Appended,
    producers::Counting,
    table::KeyCondition,
    types::{Batch, Incarnation, LogName, Offset, ProducerId, Sequence, WriterEpoch},
};

pub(crate) const APPEND: u8 = 1;
/// Acknowledgements, then the parts.
const STEP: u8 = 20;
/// [`STEP`], with the name of a dead-letter log, or an empty one, after each acknowledgement.
const STEP_DEAD_LETTERS: u8 = 26;
/// Optional acknowledgements as in [`STEP_DEAD_LETTERS`], then the parts, each followed by its key conditions.
const KEYED: u8 = 33;
/// [`KEYED`], with parts that have no records.
const GUARDED: u8 = 52;
/// [`GUARDED`], with [`AppendPart::sole_partition`] after each part's key conditions.
const SOLE: u8 = 77;

/// Appends one batch to each of one or more logs, and acknowledges records of cursors: all or nothing. A
/// deduplicated retry acknowledges nothing again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Append {
    /// At least one has records.
    pub parts: Vec<AppendPart>,
    /// At most one for each cursor.
    pub acks: Vec<(CursorId, Ack)>,
}

answer!(Append => Appended(parts: Vec<Appended>));

impl From<Append> for Command {
    fn from(Append { parts, acks }: Append) -> Self {
        if acks.is_empty() { Self::Append(parts) } else { Self::Step { parts, acks } }
    }
}

impl Append {
    pub(crate) const KINDS: Kinds = &[
        (APPEND, FormatLevel::FIRST),
        (STEP, FormatLevel::V0_7),
        (STEP_DEAD_LETTERS, FormatLevel::V0_8),
        (KEYED, FormatLevel::V0_8),
        (GUARDED, FormatLevel::V0_9),
        (SOLE, FormatLevel::V0_10),
    ];

    /// An append to one log.
    #[must_use]
    pub fn one(part: AppendPart) -> Self {
        Self { parts: vec![part], acks: Vec::new() }
    }

    pub(crate) fn encode(
        parts: &[AppendPart],
        acks: Option<&[(CursorId, Ack)]>,
        out: &mut impl Output,
    ) {
        let guarded = parts.iter().any(AppendPart::is_guard);
        let sole = parts.iter().any(|part| part.sole_partition);
        let keyed = guarded || sole || parts.iter().any(|part| part.keys.is_some());
        match acks {
            _ if keyed => {
                let kind = match (sole, guarded) {
                    (true, _) => SOLE,
                    (false, true) => GUARDED,
                    (false, false) => KEYED,
                };
                out.extend_from_slice(&[kind, u8::from(acks.is_some())]);
                acks.iter().for_each(|acks| cursor::codec::put_acks(out, acks, true));
            }
            None => out.push(APPEND),
            Some(acks) => {
                let dead_letters = acks.iter().any(|(_, ack)| ack.dead_letter_log.is_some());
                out.push(if dead_letters { STEP_DEAD_LETTERS } else { STEP });
                cursor::codec::put_acks(out, acks, dead_letters);
            }
        }
        let count = u8::try_from(parts.len()).ok().filter(|n| *n > 0);
        out.push(count.expect("an append has 1 to 255 parts"));
        for part in parts {
            part.encode(out);
            if keyed {
                KeyCondition::put_all(out, part.keys.as_deref());
            }
            if sole {
                out.push(u8::from(part.sole_partition));
            }
        }
    }

    pub(crate) fn decode<'a>(
        kind: u8,
        entry: &Bytes,
        input: &mut Input<'a>,
    ) -> Result<CommandView<'a>, Malformed> {
        let keyed = matches!(kind, KEYED | GUARDED | SOLE);
        let has_acks = if keyed { input.flag()? } else { kind != APPEND };
        let acks = has_acks.then(|| cursor::codec::acks(input, kind != STEP)).transpose()?;
        let count = input.u8()?;
        if count == 0 {
            return Err(Malformed("an append without parts"));
        }
        let part = |_| {
            let mut part = PartView::decode_of(kind, entry, input)?;
            if keyed {
                part.keys = KeyCondition::read_all(entry, input)?;
            }
            part.sole_partition = kind == SOLE && input.flag()?;
            Ok(part)
        };
        let parts = (0..count).map(part).collect::<Result<Vec<_>, Malformed>>()?;
        if parts.iter().all(PartView::is_guard) {
            return Err(Malformed("an append without records"));
        }
        Ok(match acks {
            None => CommandView::Append(parts),
            Some(acks) => CommandView::Step { parts, acks },
        })
    }

    pub(crate) fn permission<'a>(
        parts: &'a [PartView<'_>],
        acks: &'a [(CursorId, Ack)],
    ) -> Permission<'a> {
        let appended = parts.iter().map(|part| {
            (if part.is_guard() { Action::Read } else { Action::Append }, Some(part.log))
        });
        // A key condition tells whether the key has a row.
        let compared = parts.iter().filter(|part| part.keys.iter().any(|keys| !keys.is_empty()));
        let needs = appended.chain(compared.map(|part| (Action::Read, Some(part.log))));
        let permission = Permission::all(needs).and_cursors(acks.iter().map(|(id, _)| id));
        permission.or_a_publisher(decided::is_step(parts, acks))
    }
}

/// The part of an [`Append`] for one log. Every condition that is set must hold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppendPart {
    pub log: LogName,
    /// Must equal the log's next offset.
    pub expected_offset: Option<Offset>,
    /// Must equal the log's writer epoch; required once the log is fenced.
    pub writer_epoch: Option<WriterEpoch>,
    /// Identifies a retry, for deduplication.
    pub producer: Option<(ProducerId, Sequence)>,
    /// `Some`: the producer's sequence counts records.
    pub counting: Option<Counting>,
    /// Must equal the log's incarnation.
    pub incarnation: Option<Incarnation>,
    /// `Some`: the log must be a table, with these rows.
    pub keys: Option<Vec<KeyCondition>>,
    /// The log must not be partition 0 of several.
    pub sole_partition: bool,
    pub batch: Batch,
}

impl AppendPart {
    /// Whether it has no records, and only checks its table.
    #[must_use]
    pub fn is_guard(&self) -> bool {
        self.batch.count == 0
    }

    pub(crate) fn encode(&self, out: &mut impl Output) {
        let header = PartHeader {
            expected_offset: self.expected_offset,
            writer_epoch: self.writer_epoch,
            producer: self.producer,
            counting: self.counting,
            incarnation: self.incarnation,
            ..PartHeader::of(&self.batch)
        };
        let length = header.encoded_len() + self.batch.body.stored_len();
        let length = u32::try_from(length).expect("edge limits keep parts below 4 GiB");
        put_text(out, self.log.as_str());
        out.extend_from_slice(&length.to_le_bytes());
        out.put_with(header.encoded_len(), |out| header.put(out));
        out.extend_from_slice(self.batch.body.stored());
    }
}

/// A part of an append, borrowed from its entry. The batch has been checked against its checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartView<'a> {
    /// The log's name; satisfies [`crate::limits::check_log_name`].
    pub log: &'a str,
    /// Conditions, count and checksum.
    pub header: PartHeader,
    /// As in [`AppendPart`]. They are not stored.
    pub keys: Option<Vec<KeyCondition>>,
    /// As in [`AppendPart`]. It is not stored.
    pub sole_partition: bool,
    /// Header and batch: the value to store, a slice of the entry.
    pub stored: Bytes,
    /// Where the batch begins in `stored`.
    batch_at: usize,
}

impl<'a> PartView<'a> {
    pub(crate) fn decode(entry: &Bytes, input: &mut Input<'a>) -> Result<Self, Malformed> {
        Self::decode_of(APPEND, entry, input)
    }

    fn decode_of(kind: u8, entry: &Bytes, input: &mut Input<'a>) -> Result<Self, Malformed> {
        let log = input.log_str()?;
        let length = input.u32()?;
        let part = input.bytes(length as usize)?;
        let (header, batch_at) = match kind {
            GUARDED | SOLE => PartHeader::parse_any(part)?,
            _ => PartHeader::parse(part)?,
        };
        // An end-to-end check: the bytes to store are those that were accepted from the client.
        if crc32c::crc32c(&part[batch_at..]) != header.stored_crc32c() {
            return Err(Malformed("a batch does not have its checksum"));
        }
        let stored = entry.slice_ref(part);
        Ok(Self { log, header, keys: None, sole_partition: false, stored, batch_at })
    }

    /// See [`AppendPart::is_guard`].
    pub(crate) fn is_guard(&self) -> bool {
        self.header.count == 0
    }

    /// The batch: a slice of the entry.
    #[must_use]
    pub fn body(&self) -> Body {
        self.header.body(self.stored.slice(self.batch_at..))
    }

    /// The encoded [`Self::header`].
    pub(crate) fn header_bytes(&self) -> &[u8] {
        &self.stored[..self.batch_at]
    }

    /// The plain size of the batch.
    #[must_use]
    pub fn plain_len(&self) -> usize {
        self.header.plain_len(self.stored.len() - self.batch_at)
    }

    pub(crate) fn to_part(&self) -> AppendPart {
        let h = &self.header;
        AppendPart {
            log: owned(self.log),
            expected_offset: h.expected_offset,
            writer_epoch: h.writer_epoch,
            producer: h.producer,
            counting: h.counting,
            incarnation: h.incarnation,
            keys: self.keys.clone(),
            sole_partition: self.sole_partition,
            batch: Batch {
                body: self.body(),
                sent_bytes: h.sent_bytes,
                count: h.count,
                crc32c: h.crc32c,
                fields: h.fields,
            },
        }
    }
}
