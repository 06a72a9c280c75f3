//! Bounds the memory of a request before a server decodes it.
//!
//! An element of a repeated field may take two bytes on the wire, and hundreds once it is decoded.
//! So a server first adds up what the elements would take. The limits on single fields stay with the
//! handlers, which can refuse one request of a stream without ending the stream.
//!
//! - `shape`: where each request has repeated fields, and what they weigh.
//! - `fields`: walks over an encoded message.
//! - `records`: decodes an append whose records alone are too heavy.

mod fields;
mod records;
mod shape;

use std::any::TypeId;

use bytes::Buf;
use tonic::{Status, codec::DecodeBuf};

pub use self::fields::whole_fields;
use self::shape::Budget;
pub(crate) use self::shape::Shaped;
use crate::{
    copy::v1::CopyRequest,
    refusals::{self, Refusal},
    v1::ErrorKind,
};

/// The name of the limit in a refusal.
pub const LIMIT: &str = "decoded_bytes";

/// What each byte of a request may take: as much as a packed number does.
const PER_WIRE_BYTE: usize = size_of::<u64>();

/// What a request may take in addition. The most tails with the most keys each need this much.
const BASE_BYTES: usize = 32 << 20;

/// The same for a copy, whose rows may consist of empty headers.
const COPY_BASE_BYTES: usize = 112 << 20;

/// A request up to this size can't reach its limit.
const SMALL_BYTES: usize = 16 << 10;

/// Why a request is not decoded.
#[derive(Debug)]
enum Undecoded {
    Malformed(String),
    /// The limit was passed in this field.
    TooHeavy(&'static str),
}

impl From<prost::DecodeError> for Undecoded {
    fn from(error: prost::DecodeError) -> Self {
        Self::Malformed(error.to_string())
    }
}

pub(crate) fn decode<Q: Shaped>(buffer: &mut DecodeBuf<'_>) -> Result<Q, Status> {
    let is_copy = TypeId::of::<Q>() == TypeId::of::<CopyRequest>();
    let base = if is_copy { COPY_BASE_BYTES } else { BASE_BYTES };
    let limit = base + PER_WIRE_BYTE * buffer.remaining();
    decode_within(buffer, limit).map_err(|why| match why {
        // gRPC prescribes this code.
        Undecoded::Malformed(why) => Status::internal(why),
        Undecoded::TooHeavy(field) => too_heavy(field, limit),
    })
}

fn decode_within<Q: Shaped>(buffer: &mut impl Buf, limit: usize) -> Result<Q, Undecoded> {
    let message = buffer.chunk();
    assert_eq!(message.len(), buffer.remaining(), "a received message is in one piece");
    if message.len() > SMALL_BYTES
        && let Err(why) = Budget::new(limit).charge(Q::SHAPE, message)
    {
        let request = records::decode(message, limit).unwrap_or(Err(why))?;
        buffer.advance(buffer.remaining());
        return Ok(request);
    }
    Ok(Q::decode(buffer)?)
}

fn too_heavy(field: &str, limit: usize) -> Status {
    let mut detail = Refusal::of(ErrorKind::Invalid).detail(format!(
        "the request has so many elements in {field} that it is over the limit {LIMIT} = {limit}. \
         It had no effect; send fewer in one request"
    ));
    detail.limit = LIMIT.to_owned();
    detail.limit_value = limit as u64;
    refusals::status(&detail)
}
