//! Checks the lengths in a request. `kafka_protocol` reserves memory for any length that an array claims, so twelve
//! bytes could abort the process. A request reaches it only if every array really has its elements, and not too many,
//! and if no string is too long.

use std::mem;

use super::apis::Api;

/// Array elements and tagged fields in one request.
pub(crate) const MAX_ELEMENTS: usize = 100_000;

/// Kafka's limit for every string, also in the versions whose lengths could express more.
pub(super) const MAX_TEXT_BYTES: usize = i16::MAX as usize;

/// Handlers compare, copy and quote a topic's name for each of its partitions. So the strings of an array's element
/// count once for each element of its own arrays, up to this total. Valid names of topics never reach it.
pub(super) const MAX_REPEATED_BYTES: usize = 320 * MAX_ELEMENTS;

/// No decoded element is larger.
const ELEMENT_BYTES: usize = 256;

/// A tagged field can take a node of a `BTreeMap`, which is as large as this many elements.
const ELEMENTS_PER_TAG: usize = 2;

/// The layout of a part of a request. Versions with tagged fields use compact lengths.
#[derive(Clone, Copy, Debug)]
pub(super) enum Field {
    /// Numbers and flags of this many bytes.
    Fixed(usize),
    /// Like `Fixed`, with the value that a translation gives it if the client's version lacks it.
    Preset(&'static [u8]),
    Text,
    Blob,
    /// A topic's name, and from this version on, its id. A translation writes the id as a name.
    NameOrId(i16),
    /// An array of plain values.
    Values(&'static Field),
    /// An array of structures.
    Structs(&'static [Field]),
    Struct(&'static [Field]),
    /// A structure that may be null.
    Optional(&'static [Field]),
    /// A tagged field that the crate decodes. The crate ignores its size, so the check must not.
    Tagged(usize, &'static Field),
    /// A field of an answer that a translation replaces with what the function writes.
    Rewritten(&'static Field, fn(&[u8], &mut Vec<u8>)),
    /// Only from this version on.
    Since(i16, &'static Field),
    /// Only up to this version.
    Until(i16, &'static Field),
}

pub(super) const I8: Field = Field::Fixed(1);
pub(super) const I16: Field = Field::Fixed(2);
pub(super) const I32: Field = Field::Fixed(4);
pub(super) const I64: Field = Field::Fixed(8);
pub(super) const UUID: Field = Field::Fixed(16);

/// The byte before an optional structure that is not null.
pub(super) const PRESENT: u8 = 1;

impl Field {
    /// The field without its conditions, if this version has it.
    pub fn in_version(&self, version: i16) -> Option<&Self> {
        match *self {
            Self::Since(first, field) if version >= first => field.in_version(version),
            Self::Until(last, field) if version <= last => field.in_version(version),
            Self::Since(..) | Self::Until(..) => None,
            _ => Some(self),
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("claims more bytes than it has")]
    Truncated,
    #[error("has an invalid length")]
    Length,
    #[error("has more than {MAX_ELEMENTS} topics, partitions and other entries; send several")]
    TooMany,
    #[error("has a string of {0} bytes; the limit is {MAX_TEXT_BYTES}")]
    TooLong(usize),
    #[error(
        "has more than {MAX_REPEATED_BYTES} bytes of names, counting each once for each of its entries; send several"
    )]
    TooRepetitive,
}

pub(super) struct Walk<'a> {
    pub input: &'a [u8],
    pub version: i16,
    pub compact: bool,
    elements: usize,
    /// The strings so far of the current element of an array. `None` outside arrays.
    name_bytes: Option<usize>,
    repeated_bytes: usize,
    has_limits: bool,
}

/// Checks a request from the header's client id on, and returns the memory that decoding it can take.
pub(super) fn check(api: &Api, version: i16, input: &[u8]) -> Result<usize, Malformed> {
    let mut walk = Walk { has_limits: true, ..Walk::unlimited(input, version, false) };
    // The client id is never compact.
    walk.field(&Field::Text)?;
    walk.compact = api.key.request_header_version(version) >= 2;
    walk.structure(&[])?;
    walk.structure(api.fields)?;
    Ok(walk.elements * ELEMENT_BYTES)
}

impl<'a> Walk<'a> {
    /// For a request that has been checked, or an answer.
    pub fn unlimited(input: &'a [u8], version: i16, compact: bool) -> Self {
        Self {
            input,
            version,
            compact,
            elements: 0,
            name_bytes: None,
            repeated_bytes: 0,
            has_limits: false,
        }
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        self.input.split_off(..count).ok_or(Malformed::Truncated)
    }

    fn varint(&mut self) -> Result<usize, Malformed> {
        let mut value = 0u64;
        for shift in (0..35).step_by(7) {
            let byte = self.take(1)?[0];
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return u32::try_from(value).map(|n| n as usize).map_err(|_| Malformed::Length);
            }
        }
        Err(Malformed::Length)
    }

    /// A length that takes `width` bytes unless it is compact. Null counts as empty.
    pub fn length(&mut self, width: usize) -> Result<usize, Malformed> {
        if self.compact {
            return Ok(self.varint()?.saturating_sub(1));
        }
        match self.take(width)? {
            bytes if bytes.iter().all(|byte| *byte == 0xff) => Ok(0),
            [0x80..=0xff, ..] => Err(Malformed::Length),
            bytes => Ok(bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte))),
        }
    }

    fn count(&mut self, elements: usize) -> Result<(), Malformed> {
        self.elements = self.elements.saturating_add(elements);
        if self.has_limits && self.elements > MAX_ELEMENTS {
            return Err(Malformed::TooMany);
        }
        Ok(())
    }

    fn text_length(&mut self) -> Result<usize, Malformed> {
        let length = self.length(2)?;
        if self.has_limits && length > MAX_TEXT_BYTES {
            return Err(Malformed::TooLong(length));
        }
        self.name_bytes = self.name_bytes.map(|bytes| bytes + length);
        Ok(length)
    }

    pub fn field(&mut self, field: &Field) -> Result<(), Malformed> {
        let length = match *field {
            Field::Fixed(length) => length,
            Field::Preset(bytes) => bytes.len(),
            Field::NameOrId(first) if self.version >= first => return self.field(&UUID),
            Field::Text | Field::NameOrId(_) => self.text_length()?,
            Field::Blob => self.length(4)?,
            Field::Values(element) => return self.array(|walk| walk.field(element)),
            Field::Structs(fields) => return self.array(|walk| walk.structure(fields)),
            Field::Struct(fields) => return self.structure(fields),
            Field::Optional(fields) => match self.take(1)? {
                [PRESENT] => return self.structure(fields),
                [0xff] => 0,
                _ => return Err(Malformed::Length),
            },
            Field::Rewritten(field, _) => return self.field(field),
            Field::Since(first, field) if self.version >= first => return self.field(field),
            Field::Until(last, field) if self.version <= last => return self.field(field),
            Field::Since(..) | Field::Until(..) | Field::Tagged(..) => 0,
        };
        self.take(length).map(drop)
    }

    fn array(
        &mut self,
        element: impl Fn(&mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let length = self.length(4)?;
        self.count(length)?;
        let name_bytes = self.name_bytes;
        let repeated = length.saturating_mul(name_bytes.unwrap_or(0));
        self.repeated_bytes = self.repeated_bytes.saturating_add(repeated);
        if self.has_limits && self.repeated_bytes > MAX_REPEATED_BYTES {
            return Err(Malformed::TooRepetitive);
        }
        for _ in 0..length {
            self.name_bytes = Some(0);
            element(self)?;
        }
        self.name_bytes = name_bytes;
        Ok(())
    }

    fn structure(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        fields.iter().try_for_each(|field| self.field(field))?;
        self.tagged_fields(fields)
    }

    /// The end of a structure with these fields.
    pub fn tagged_fields(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        let tags = if self.compact { self.varint()? } else { 0 };
        self.count(tags.saturating_mul(ELEMENTS_PER_TAG))?;
        for _ in 0..tags {
            let tag = self.varint()?;
            let length = self.varint()?;
            let value = self.take(length)?;
            let known = fields.iter().find_map(|field| match field.in_version(self.version) {
                Some(Field::Tagged(number, field)) if *number == tag => Some(*field),
                _ => None,
            });
            if let Some(field) = known {
                self.exactly(value, field)?;
            }
        }
        Ok(())
    }

    /// Checks that `value` is this field and nothing else.
    fn exactly(&mut self, value: &'a [u8], field: &Field) -> Result<(), Malformed> {
        let rest = mem::replace(&mut self.input, value);
        self.field(field)?;
        let left = mem::replace(&mut self.input, rest);
        if left.is_empty() { Ok(()) } else { Err(Malformed::Length) }
    }
}
