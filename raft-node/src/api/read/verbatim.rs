//! Sends the large batches of `Read` and `Tail` from the buffers that hold them.
//!
//! tonic encodes each message into one buffer, which copies every batch for every reader. With [`Verbatim`] in front,
//! a handler leaves its stream in the request's [`Bypass`], and `Verbatim` makes the body of the response from it.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use bytes::{BufMut, Bytes, BytesMut};
use futures::{StreamExt, TryFutureExt, future, stream};
use hyper::body::Frame;
use parking_lot::Mutex;
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint},
};
use quorate_proto::v1::{ReadResponse, StoredBatch};
use quorate_state_machine::limits::MAX_BATCH_BYTES;
use tonic::{
    Status,
    body::Body,
    codegen::{Service, http},
};

use super::ResponseStream;
use crate::api::request_limit::PREFIX_BYTES;

const STREAMS: [&str; 2] = ["/quorate.v1.LogService/Read", "/quorate.v1.LogService/Tail"];

/// The numbers of `ReadResponse.batches`, `StoredBatch.batch`, `StoredBatch.packed` and `Packed.bytes`.
const BATCHES: u32 = 2;
const BATCH: u32 = 6;
const PACKED: u32 = 10;
const PACKED_BYTES: u32 = 2;

/// Copying a smaller batch costs less than the frames that it would take by itself.
const SHARED_BYTES: usize = 32 << 10;

/// Where a handler leaves its answers.
#[derive(Clone, Default)]
pub(in crate::api) struct Bypass(Arc<Mutex<Option<ResponseStream>>>);

impl Bypass {
    /// The stream to give to tonic: an empty one if the request came through [`Verbatim`].
    pub(in crate::api) fn take(bypass: Option<Self>, answers: ResponseStream) -> ResponseStream {
        let Some(Self(slot)) = bypass else { return answers };
        *slot.lock() = Some(answers);
        stream::empty().boxed()
    }
}

/// See the module.
#[derive(Clone)]
pub struct Verbatim<S>(pub S);

impl<S: tonic::server::NamedService> tonic::server::NamedService for Verbatim<S> {
    const NAME: &'static str = S::NAME;
}

impl<S, B> Service<http::Request<B>> for Verbatim<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future =
        future::Either<S::Future, future::BoxFuture<'static, Result<S::Response, S::Error>>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<B>) -> Self::Future {
        if !STREAMS.contains(&request.uri().path()) {
            return future::Either::Left(self.0.call(request));
        }
        let bypass = Bypass::default();
        request.extensions_mut().insert(bypass.clone());
        future::Either::Right(Box::pin(self.0.call(request).map_ok(move |response| {
            let Some(answers) = bypass.0.lock().take() else { return response };
            response.map(|_| {
                Body::new(Answers { answers: Some(answers), pieces: Vec::new().into_iter() })
            })
        })))
    }
}

struct Answers {
    /// `None` after the status.
    answers: Option<ResponseStream>,
    /// The rest of the current message.
    pieces: std::vec::IntoIter<Bytes>,
}

impl hyper::body::Body for Answers {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        loop {
            if let Some(piece) = self.pieces.next() {
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            let Some(answers) = &mut self.answers else { return Poll::Ready(None) };
            let status = match std::task::ready!(answers.poll_next_unpin(cx)) {
                Some(Ok(answer)) => {
                    let mut pieces = pieces_of(answer);
                    if pieces.last().is_some_and(|last| last.len() > MAX_BATCH_BYTES) {
                        // A stream's last frame stays in memory until the next one.
                        pieces.push(Bytes::new());
                    }
                    self.pieces = pieces.into_iter();
                    continue;
                }
                Some(Err(status)) => status,
                None => Status::ok(""),
            };
            self.answers = None;
            let mut trailers = http::HeaderMap::new();
            let added = status.add_header(&mut trailers);
            return Poll::Ready(Some(added.map(|()| Frame::trailers(trailers))));
        }
    }

    fn is_end_stream(&self) -> bool {
        self.answers.is_none()
    }
}

/// A gRPC message in pieces, of which the large batches are not copies. Protobuf allows fields in any order.
fn pieces_of(mut answer: ReadResponse) -> Vec<Bytes> {
    let length = answer.encoded_len();
    let mut batches = std::mem::take(&mut answer.batches);
    let sizes = batches.iter().map(|stored| records_of(stored).len());
    let shared: usize = sizes.filter(|bytes| *bytes >= SHARED_BYTES).sum();
    let (mut pieces, mut copied) =
        (Vec::new(), BytesMut::with_capacity(PREFIX_BYTES + length - shared));
    copied.put_u8(0);
    copied.put_u32(u32::try_from(length).expect("a message is a few MiB"));
    answer.encode_raw(&mut copied);
    for stored in &mut batches {
        if records_of(stored).len() < SHARED_BYTES {
            prost::encoding::message::encode(BATCHES, stored, &mut copied);
            continue;
        }
        begin_field(BATCHES, stored.encoded_len(), &mut copied);
        let mut batch = std::mem::take(&mut stored.batch);
        let packed = stored.packed.take();
        stored.encode_raw(&mut copied);
        if let Some(mut packed) = packed {
            assert!(batch.is_empty(), "a batch is sent in one form");
            begin_field(PACKED, packed.encoded_len(), &mut copied);
            batch = std::mem::take(&mut packed.bytes);
            packed.encode_raw(&mut copied);
            begin_field(PACKED_BYTES, batch.len(), &mut copied);
        } else {
            begin_field(BATCH, batch.len(), &mut copied);
        }
        pieces.extend([copied.split().freeze(), batch]);
    }
    pieces.extend((!copied.is_empty()).then(|| copied.freeze()));
    pieces
}

fn records_of(stored: &StoredBatch) -> &Bytes {
    stored.packed.as_ref().map_or(&stored.batch, |packed| &packed.bytes)
}

fn begin_field(number: u32, length: usize, out: &mut BytesMut) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use quorate_proto::v1::{Packed, ReadHeader};

    use super::*;

    proptest! {
        #[test]
        fn the_pieces_are_the_message_and_large_batches_are_not_copied(
            sizes in prop::collection::vec(prop_oneof![0..200_usize, SHARED_BYTES - 1..SHARED_BYTES + 2], 0..5),
            number: u64,
            has_header: bool,
            is_packed: bool,
        ) {
            let stored = |bytes: &usize| StoredBatch {
                first_offset: number,
                batch: if is_packed { Bytes::new() } else { vec![number as u8; *bytes].into() },
                packed: is_packed.then(|| Packed {
                    packing: 1,
                    bytes: vec![number as u8; *bytes].into(),
                    crc32c: number as u32,
                    plain_bytes: 1 << 20,
                }),
                batch_crc32c: number as u32,
                ..StoredBatch::default()
            };
            let answer = ReadResponse {
                header: has_header.then(|| ReadHeader { term: number, ..ReadHeader::default() }),
                batches: sizes.iter().map(stored).collect(),
                applied_index: number,
                ..ReadResponse::default()
            };
            let pieces = pieces_of(answer.clone());
            for large in answer.batches.iter().filter(|stored| records_of(stored).len() >= SHARED_BYTES) {
                prop_assert!(pieces.iter().any(|piece| piece.as_ptr() == records_of(large).as_ptr()));
            }
            let message = pieces.concat();
            let (prefix, rest) = message.split_at(PREFIX_BYTES);
            prop_assert_eq!(prefix, [&[0][..], &(rest.len() as u32).to_be_bytes()].concat());
            prop_assert_eq!(ReadResponse::decode(rest), Ok(answer));
        }
    }
}
