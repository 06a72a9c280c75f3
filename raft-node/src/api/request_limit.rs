//! Refuses a request that is over `limits.max_request_mb`, as soon as its length has arrived.
//!
//! tonic has the same limit. But its refusal names no setting, and doesn't say that the request had no effect.

use std::{
    pin::Pin,
    task::{Context as Waker, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use quorate_state_machine::limits::MAX_RECORD_BYTES;
use tonic::{Status, body::Body, codegen::http};

use super::errors::ApiError;
use crate::config::FULL_REQUEST_MB;

/// The name of the limit in a refusal.
const LIMIT: &str = "limits.max_request_mb";

/// A gRPC message begins with a flag for compression and its length.
pub(super) const PREFIX_BYTES: usize = 5;

/// The same call, whose body fails at the first request over `max_bytes`.
pub(super) fn limited(call: http::Request<Body>, max_bytes: usize) -> http::Request<Body> {
    call.map(|inner| Body::new(Limited { inner, lengths: Lengths::new(max_bytes), refusal: None }))
}

/// Follows the boundaries of the messages in a body.
struct Lengths {
    max_bytes: usize,
    prefix: [u8; PREFIX_BYTES],
    /// How much of the next prefix has arrived.
    prefix_bytes: usize,
    /// What is still to come of the current message.
    left_bytes: usize,
}

/// A message that is over the limit.
#[derive(Debug, PartialEq, Eq)]
struct Excess {
    /// How many bytes of the chunk belong to earlier messages.
    earlier_bytes: usize,
    message_bytes: usize,
}

impl Lengths {
    fn new(max_bytes: usize) -> Self {
        Self { max_bytes, prefix: [0; PREFIX_BYTES], prefix_bytes: 0, left_bytes: 0 }
    }

    /// Takes the next chunk of the body.
    fn pass(&mut self, chunk: &[u8]) -> Result<(), Excess> {
        let mut at = 0;
        loop {
            let skipped = self.left_bytes.min(chunk.len() - at);
            self.left_bytes -= skipped;
            at += skipped;
            let earlier_bytes = at;
            let taken = (PREFIX_BYTES - self.prefix_bytes).min(chunk.len() - at);
            self.prefix[self.prefix_bytes..][..taken].copy_from_slice(&chunk[at..][..taken]);
            self.prefix_bytes += taken;
            at += taken;
            if self.prefix_bytes < PREFIX_BYTES {
                return Ok(());
            }
            let [_is_compressed, length @ ..] = self.prefix;
            self.prefix_bytes = 0;
            self.left_bytes = u32::from_be_bytes(length) as usize;
            if self.left_bytes > self.max_bytes {
                return Err(Excess { earlier_bytes, message_bytes: self.left_bytes });
            }
        }
    }
}

fn too_large(message_bytes: usize, max_bytes: usize) -> Status {
    let max_mb = max_bytes as u64 >> 20;
    let advice = match max_mb < FULL_REQUEST_MB {
        true => format!(
            "For the largest records, set it and limits.inflight_mb to at least {FULL_REQUEST_MB} \
             on every node"
        ),
        false => format!("Send less at a time; a record has at most {MAX_RECORD_BYTES} bytes"),
    };
    let why = format!(
        "a request of {message_bytes} bytes is over this node's setting {LIMIT} = {max_mb}, and \
         had no effect. {advice}"
    );
    ApiError::invalid(why).limited_by(LIMIT, max_bytes as u64).into()
}

struct Limited {
    inner: Body,
    lengths: Lengths,
    /// It follows the earlier requests of its chunk, which are still served.
    refusal: Option<Status>,
}

impl HttpBody for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        waker: &mut Waker<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { inner, lengths, refusal } = &mut *self;
        if let Some(refusal) = refusal {
            return Poll::Ready(Some(Err(refusal.clone())));
        }
        let frame = ready!(Pin::new(inner).poll_frame(waker));
        let check = |mut chunk: Bytes| {
            if let Err(Excess { earlier_bytes, message_bytes }) = lengths.pass(&chunk) {
                *refusal = Some(too_large(message_bytes, lengths.max_bytes));
                chunk.truncate(earlier_bytes);
            }
            chunk
        };
        Poll::Ready(frame.map(|frame| frame.map(|frame| frame.map_data(check))))
    }

    fn is_end_stream(&self) -> bool {
        self.refusal.is_none() && self.inner.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const MAX_BYTES: usize = 20;

    fn message(bytes: usize) -> Vec<u8> {
        [&[0][..], &(bytes as u32).to_be_bytes(), &vec![0xff; bytes]].concat()
    }

    proptest! {
        #[test]
        fn only_the_large_message_is_refused_however_the_body_is_divided(
            sizes in vec(0..=MAX_BYTES, 0..6),
            chunk_bytes in 1..60_usize,
        ) {
            let allowed: Vec<u8> = sizes.into_iter().flat_map(message).collect();
            let body = [allowed.clone(), message(MAX_BYTES + 1)].concat();
            let mut lengths = Lengths::new(MAX_BYTES);
            let mut chunks = body.chunks(chunk_bytes).enumerate();
            let (number, excess) = chunks
                .find_map(|(number, chunk)| Some((number, lengths.pass(chunk).err()?)))
                .expect("the last message is too large");
            prop_assert_eq!(number, (allowed.len() + PREFIX_BYTES - 1) / chunk_bytes);
            let earlier_bytes = allowed.len().saturating_sub(number * chunk_bytes);
            prop_assert_eq!(excess, Excess { earlier_bytes, message_bytes: MAX_BYTES + 1 });
        }
    }
}
