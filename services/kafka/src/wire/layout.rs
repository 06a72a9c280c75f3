//! Checks the lengths in a request. `kafka_protocol` reserves memory for any length that an array claims, so twelve
//! bytes could abort the process. A request reaches it only if every array really has its elements, and not too many.

use super::apis::Api;

/// Array elements and tagged fields in one request.
pub(super) const MAX_ELEMENTS: usize = 100_000;

/// No decoded element is larger.
const ELEMENT_BYTES: usize = 256;

/// A tagged field can take a node of a `BTreeMap`, which is as large as this many elements.
const ELEMENTS_PER_TAG: usize = 2;

/// The layout of a part of a request. Versions with tagged fields use compact lengths.
#[derive(Clone, Copy, Debug)]
pub(super) enum Field {
    /// Numbers and flags of this many bytes.
    Fixed(usize),
    Text,
    Blob,
    /// An array of plain values.
    Values(&'static Field),
    /// An array of structures.
    Structs(&'static [Field]),
    /// Only from this version on.
    Since(i16, &'static Field),
    /// Only up to this version.
    Until(i16, &'static Field),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Malformed {
    #[error("claims more bytes than it has")]
    Truncated,
    #[error("has an invalid length")]
    Length,
    #[error("has more than {MAX_ELEMENTS} topics, partitions and other entries; send several")]
    TooMany,
}

struct Walk<'a> {
    input: &'a [u8],
    version: i16,
    compact: bool,
    elements: usize,
}

/// Checks a request from the header's client id on, and returns the memory that decoding it can take.
pub(super) fn check(api: &Api, version: i16, input: &[u8]) -> Result<usize, Malformed> {
    let mut walk = Walk { input, version, compact: false, elements: 0 };
    // The client id is never compact.
    walk.field(&Field::Text)?;
    walk.compact = api.key.request_header_version(version) >= 2;
    walk.structure(&[])?;
    walk.structure(api.fields)?;
    Ok(walk.elements * ELEMENT_BYTES)
}

impl Walk<'_> {
    fn take(&mut self, count: usize) -> Result<&[u8], Malformed> {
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
    fn length(&mut self, width: usize) -> Result<usize, Malformed> {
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
        if self.elements > MAX_ELEMENTS { Err(Malformed::TooMany) } else { Ok(()) }
    }

    fn field(&mut self, field: &Field) -> Result<(), Malformed> {
        let length = match *field {
            Field::Fixed(length) => length,
            Field::Text => self.length(2)?,
            Field::Blob => self.length(4)?,
            Field::Values(element) => return self.array(|walk| walk.field(element)),
            Field::Structs(fields) => return self.array(|walk| walk.structure(fields)),
            Field::Since(first, field) if self.version >= first => return self.field(field),
            Field::Until(last, field) if self.version <= last => return self.field(field),
            Field::Since(..) | Field::Until(..) => 0,
        };
        self.take(length).map(drop)
    }

    fn array(
        &mut self,
        element: impl Fn(&mut Self) -> Result<(), Malformed>,
    ) -> Result<(), Malformed> {
        let length = self.length(4)?;
        self.count(length)?;
        (0..length).try_for_each(|_| element(self))
    }

    fn structure(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        fields.iter().try_for_each(|field| self.field(field))?;
        let tags = if self.compact { self.varint()? } else { 0 };
        self.count(tags.saturating_mul(ELEMENTS_PER_TAG))?;
        for _ in 0..tags {
            self.varint()?;
            let length = self.varint()?;
            self.take(length)?;
        }
        Ok(())
    }
}
