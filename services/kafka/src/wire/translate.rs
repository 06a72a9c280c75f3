//! Versions that `kafka_protocol` lacks. Such a request is rewritten into the nearest version that
//! the crate has, and its answer is rewritten back. Handlers see only [`Call::version`].
//!
//! [`Call::version`]: crate::call::Call::version

use std::ops::RangeInclusive;

use kafka_protocol::messages::{ApiKey, TopicName};
use uuid::{Uuid, fmt::Hyphenated};

use super::{
    apis::OFFSETS_TOPIC,
    layout::{
        Field::{self, Fixed, NameOrId, Optional, Preset, Rewritten, Since, Struct, Structs, Text},
        I8, I16, I32, I64, Malformed, Walk,
    },
};

/// How some versions of a request are served.
#[derive(Debug)]
pub(super) struct Translation {
    pub key: ApiKey,
    pub versions: RangeInclusive<i16>,
    /// The version that the crate decodes and encodes instead. Both have compact lengths, or neither.
    pub known: i16,
    /// The layout of the answer, up to the last of its top-level fields that differs.
    pub answer: &'static [Field],
}

pub(super) const TRANSLATIONS: &[Translation] = &[
    Translation { key: ApiKey::ApiVersions, versions: 5..=5, known: 4, answer: &[] },
    Translation {
        key: ApiKey::ListOffsets,
        versions: 0..=0,
        known: 1,
        answer: &[Structs(&[
            Text,
            Structs(&[I32, I16, Since(1, &I64), Rewritten(&I64, list_of_offsets)]),
        ])],
    },
    Translation { key: ApiKey::ListOffsets, versions: 11..=11, known: 10, answer: &[] },
    Translation {
        key: ApiKey::OffsetForLeaderEpoch,
        versions: 0..=1,
        known: 2,
        answer: &[Since(2, &I32), Structs(&[Text, Structs(&[I16, I32, Since(1, &I32), I64])])],
    },
    Translation { key: ApiKey::OffsetCommit, versions: 1..=1, known: 2, answer: &[] },
    Translation {
        key: ApiKey::OffsetCommit,
        versions: 10..=10,
        known: 9,
        answer: &[I32, Structs(&[OFFSETS_TOPIC, Structs(&[I32, I16])])],
    },
    Translation {
        key: ApiKey::OffsetFetch,
        versions: 10..=10,
        known: 9,
        answer: &[I32, Structs(&[Text, Structs(&[OFFSETS_TOPIC, Structs(OFFSET)]), I16])],
    },
    Translation {
        key: ApiKey::DeleteGroups,
        versions: 3..=3,
        known: 2,
        // The error message is null.
        answer: &[I32, Structs(&[Text, I16, Since(3, &Preset(&[0]))])],
    },
    Translation {
        key: ApiKey::CreateTopics,
        versions: 0..=1,
        known: 2,
        answer: &[Since(2, &I32), Structs(&[Text, I16, Since(1, &Text)])],
    },
    Translation { key: ApiKey::DeleteTopics, versions: 0..=0, known: 1, answer: &[Since(1, &I32)] },
    Translation {
        key: ApiKey::DescribeConfigs,
        versions: 0..=0,
        known: 1,
        answer: &[I32, Structs(&[I16, Text, I8, Text, Structs(SETTING)])],
    },
    Translation { key: ApiKey::DescribeLogDirs, versions: 0..=0, known: 1, answer: &[] },
    Translation {
        key: ApiKey::DescribeLogDirs,
        versions: 5..=5,
        known: 4,
        answer: &[I32, I16, Structs(DIRECTORY)],
    },
    Translation { key: ApiKey::AlterReplicaLogDirs, versions: 0..=0, known: 1, answer: &[] },
    // These answers would differ only if they had ACLs.
    Translation { key: ApiKey::DescribeAcls, versions: 0..=0, known: 1, answer: &[] },
    Translation { key: ApiKey::CreateAcls, versions: 0..=0, known: 1, answer: &[] },
    Translation { key: ApiKey::DeleteAcls, versions: 0..=0, known: 1, answer: &[] },
];

/// One partition in the answer to OffsetFetch.
const OFFSET: &[Field] = &[I32, I64, I32, Text, I16];

/// One directory in the answer to DescribeLogDirs.
const DIRECTORY: &[Field] =
    &[I16, Text, Structs(&[Text, Structs(&[I32, I64, I64, I8])]), I64, I64, Since(5, &I8)];

/// One setting in the answer to DescribeConfigs.
const SETTING: &[Field] =
    &[Text, Text, I8, Rewritten(&I8, is_default), I8, Since(1, &Structs(&[Text, Text, I8]))];

/// Version 0 of ListOffsets has a list, which is empty if there is no such offset.
fn list_of_offsets(offset: &[u8], out: &mut Vec<u8>) {
    let is_found = offset != (-1_i64).to_be_bytes();
    out.extend(i32::from(is_found).to_be_bytes());
    if is_found {
        out.extend(offset);
    }
}

/// Version 0 of DescribeConfigs has a flag instead of a value's source.
fn is_default(source: &[u8], out: &mut Vec<u8>) {
    const SET_FOR_TOPIC: u8 = 1;
    out.push(u8::from(source != [SET_FOR_TOPIC]));
}

/// How a handler writes an id into an answer whose known version has only a name.
pub(crate) fn id_as_name(id: Uuid) -> TopicName {
    TopicName(id.hyphenated().to_string().into())
}

/// The id that a translation has put in place of a topic's name.
pub(crate) fn id_in_name(name: &TopicName) -> Uuid {
    Uuid::try_parse(name).expect("the translation has written an id")
}

/// Both forms of a topic are only in versions with compact lengths, which are one too high.
fn write_id_as_name(id: &[u8], out: &mut Vec<u8>) {
    let id = Uuid::from_slice(id).expect("the layout has a whole id");
    out.push(Hyphenated::LENGTH as u8 + 1);
    out.extend(id_as_name(id).as_bytes());
}

fn write_name_as_id(name: &[u8], out: &mut Vec<u8>) {
    let id = Uuid::try_parse_ascii(&name[1..]).expect("the handler has written an id");
    out.extend(id.as_bytes());
}

pub(super) fn find(key: ApiKey, version: i16) -> Option<&'static Translation> {
    TRANSLATIONS.iter().find(|row| row.key == key && row.versions.contains(&version))
}

/// Rewrites a message of version `from`. What follows `fields` is the same in both versions.
pub(super) fn translate(
    key: ApiKey,
    fields: &[Field],
    message: &[u8],
    from: i16,
    to: i16,
) -> Result<Vec<u8>, Malformed> {
    let compact = key.request_header_version(from) >= 2;
    let source = Walk::unlimited(message, from, compact);
    let mut translator = Translator { source, to, out: Vec::with_capacity(message.len() + 16) };
    fields.iter().try_for_each(|field| translator.field(field))?;
    translator.out.extend(translator.source.input);
    Ok(translator.out)
}

struct Translator<'a> {
    source: Walk<'a>,
    to: i16,
    out: Vec<u8>,
}

impl<'a> Translator<'a> {
    fn field(&mut self, field: &Field) -> Result<(), Malformed> {
        match (field.in_version(self.source.version), field.in_version(self.to)) {
            (Some(kept), Some(_)) => self.keep(kept),
            (Some(dropped), None) => self.source.field(dropped),
            (None, Some(added)) => {
                self.add(added);
                Ok(())
            }
            (None, None) => Ok(()),
        }
    }

    fn keep(&mut self, field: &Field) -> Result<(), Malformed> {
        match *field {
            Struct(fields) => self.structure(fields),
            Structs(fields) => {
                let length = self.copy(|source| source.length(4))?;
                (0..length).try_for_each(|_| self.structure(fields))
            }
            Rewritten(field, rewrite) => self.rewrite(field, rewrite),
            NameOrId(first) if self.source.version >= first => {
                self.rewrite(field, write_id_as_name)
            }
            NameOrId(first) if self.to >= first => self.rewrite(field, write_name_as_id),
            _ => self.copy(|source| source.field(field)),
        }
    }

    /// Replaces a plain value with what `rewrite` writes for it.
    fn rewrite(
        &mut self,
        field: &Field,
        rewrite: fn(&[u8], &mut Vec<u8>),
    ) -> Result<(), Malformed> {
        let start = self.out.len();
        self.copy(|source| source.field(field))?;
        let original = self.out.split_off(start);
        rewrite(&original, &mut self.out);
        Ok(())
    }

    fn structure(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        fields.iter().try_for_each(|field| self.field(field))?;
        self.copy(|source| source.tagged_fields(fields))
    }

    /// Copies the bytes that `read` consumes.
    fn copy<T>(
        &mut self,
        read: impl FnOnce(&mut Walk<'a>) -> Result<T, Malformed>,
    ) -> Result<T, Malformed> {
        let before = self.source.input;
        let value = read(&mut self.source)?;
        self.out.extend(&before[..before.len() - self.source.input.len()]);
        Ok(value)
    }

    /// Writes zero, or an empty text or array.
    fn add(&mut self, field: &Field) {
        let zeros = match *field {
            Preset(bytes) => return self.out.extend(bytes),
            Field::Tagged(..) => 0,
            Fixed(length) => length,
            Struct(_) | Optional(_) | Rewritten(..) | NameOrId(_) => {
                unreachable!("no translation adds a field like {field:?}")
            }
            _ if self.source.compact => return self.out.push(1),
            Text => 2,
            _ => 4,
        };
        self.out.resize(self.out.len() + zeros, 0);
    }
}
