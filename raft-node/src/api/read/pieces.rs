//! Divides the large requests of `ReadMany` before they are decoded.
//!
//! Such a request may have any number of reads, and a decoded read is up to 200 times larger. The
//! request is only a list, so several shorter ones mean the same. The stream decodes the next one
//! when it has begun all reads of the last.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use futures::{TryStreamExt, stream};
use quorate_proto::requests::whole_fields;
use tonic::{
    Status, Streaming,
    body::Body,
    codec::{DecodeBuf, Decoder},
};

use crate::api::request_limit::PREFIX_BYTES;

const READ_MANY: &str = "/quorate.v1.LogService/ReadMany";

/// A piece ends with the read that reaches this size.
const PIECE_BYTES: usize = 4 << 10;

/// Leaves messages encoded.
struct Encoded;

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// Calls of other RPCs stay as they are.
pub(in crate::api) fn in_pieces(
    call: http::Request<Body>,
    max_request_bytes: usize,
) -> http::Request<Body> {
    if call.uri().path() != READ_MANY {
        return call;
    }
    call.map(|body| {
        let requests = Streaming::new_request(Encoded, body, None, Some(max_request_bytes));
        let pieces = requests.map_ok(|request| stream::iter(pieces(request).map(Ok::<_, Status>)));
        Body::new(axum::body::Body::from_stream(pieces.try_flatten()))
    })
}

/// The pieces of a request, each as an uncompressed gRPC message.
fn pieces(mut rest: Bytes) -> impl Iterator<Item = BytesMut> {
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let piece = rest.split_to(whole_fields(&rest, PIECE_BYTES));
        let mut message = BytesMut::with_capacity(PREFIX_BYTES + piece.len());
        message.put_u8(0);
        message.put_u32(u32::try_from(piece.len()).expect("a request's length has 32 bits"));
        message.put(piece);
        Some(message)
    })
}
