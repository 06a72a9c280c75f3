//! Walks over the fields of an encoded message, without allocating anything.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};

use super::Undecoded;

/// One occurrence of a field.
pub(super) struct Encoded<'a> {
    pub number: u32,
    /// With its key.
    pub whole: &'a [u8],
    /// What follows its length, if it has a length.
    pub content: Option<&'a [u8]>,
}

/// Takes the first field off `rest`, unless that is empty.
pub(super) fn next<'a>(rest: &mut &'a [u8]) -> Result<Option<Encoded<'a>>, Undecoded> {
    if rest.is_empty() {
        return Ok(None);
    }
    let start = *rest;
    let (number, wire_type) = decode_key(rest)?;
    let mut content = None;
    if wire_type == WireType::LengthDelimited {
        let length = usize::try_from(decode_varint(rest)?).unwrap_or(usize::MAX);
        let too_long =
            || Undecoded::Malformed(format!("field {number} is longer than its message"));
        content = Some(rest.split_off(..length).ok_or_else(too_long)?);
    } else {
        skip_field(wire_type, number, rest, DecodeContext::default())?;
    }
    Ok(Some(Encoded { number, whole: &start[..start.len() - rest.len()], content }))
}

/// The first position from `at_least` on where a field of `message` ends. It is the message's length
/// if that is less, or if those fields are malformed.
#[must_use]
pub fn whole_fields(message: &[u8], at_least: usize) -> usize {
    let mut rest = message;
    while message.len() > at_least
        && let Ok(Some(_)) = next(&mut rest)
    {
        let end = message.len() - rest.len();
        if end >= at_least {
            return end;
        }
    }
    message.len()
}
