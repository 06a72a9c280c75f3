//! Counts what a call has handed to HTTP/2, and notices when its caller stops taking it.

use std::{
    convert::Infallible,
    pin::Pin,
    sync::{Arc, OnceLock, atomic::Ordering},
    task::{Context as Waker, Poll},
};

use bytes::Bytes;
use futures::{TryFutureExt, future::Either};
use hyper::body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use quorate_budget::{Account, Share};
use quorate_state_machine::limits::MAX_BATCH_BYTES;
use quorate_tls::net::line::{LONGEST_TRANSFER, Progress};
use tonic::{
    Status,
    body::Body,
    codegen::{BoxFuture, Service, http},
};
use tower_layer::Layer;

use super::{Held, STALLED_AFTER};
use crate::{
    api::{access::Credentials, context::Context},
    connections::{ClientInfo, Closer},
    runtime::{self, Instant},
};

/// Their answers are small, and admission bounds their number.
const APPENDS: &str = "/quorate.v1.LogService/Append";

/// HTTP/2 buffers at least this much for every stream anyway.
const UNCOUNTED_BYTES: usize = 16 << 10;

/// A frame with a large record goes to HTTP/2 in pieces of this size. Otherwise, a caller that is still taking it
/// could not be told from one that has stopped.
const PIECE_BYTES: usize = 512 << 10;

/// The caller of one call. It lives until HTTP/2 has sent or dropped the last frame.
pub(super) struct Reader {
    context: Arc<Context>,
    id: u64,
    credentials: Credentials,
    /// Most calls never need it.
    account: OnceLock<Account>,
    closer: Closer,
    line: Progress,
    unread: Mutex<Unread>,
}

/// What the caller has not taken yet.
struct Unread {
    /// The counted frames that HTTP/2 has.
    frames: usize,
    /// Whether HTTP/2 waits for the next frame.
    wants_more: bool,
    /// When the caller last took something, or had nothing to take.
    since: Instant,
}

impl Unread {
    fn is_empty(&self) -> bool {
        self.frames == 0 && self.wants_more
    }
}

impl Reader {
    fn tenant(&self) -> Arc<str> {
        self.context.access.tenant_of(&self.context, &self.credentials)
    }

    fn account(&self) -> &Account {
        self.account.get_or_init(|| self.context.answers.budget.account(self.tenant()))
    }

    /// A caller on a slow line gets the time that any slow transfer gets.
    pub(super) fn is_stalled(&self) -> bool {
        let is_slow = self.line.age().is_some_and(|age| age < STALLED_AFTER);
        let limit = if is_slow { LONGEST_TRANSFER } else { STALLED_AFTER };
        let unread = self.unread.lock();
        !unread.is_empty() && unread.since.elapsed() >= limit
    }

    pub(super) fn close_if_needed(&self) {
        if self.account().is_needed() && self.closer.close() {
            tracing::warn!(
                principal = &*self.tenant(),
                "closed a client's connection: it doesn't read its answers, and others need their memory"
            );
        }
    }

    /// The same bytes, which count until they are dropped.
    fn count(self: &Arc<Self>, bytes: Bytes) -> Bytes {
        let mut share = self.account().share();
        share.set(bytes.len());
        self.unread.lock().frames += 1;
        if self.context.answers.is_exhausted() {
            self.close_if_needed();
        }
        Bytes::from_owner(CountedFrame { bytes, _share: share, reader: self.clone() })
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.context.answers.readers.lock().remove(&self.id);
    }
}

struct CountedFrame {
    bytes: Bytes,
    _share: Share,
    reader: Arc<Reader>,
}

impl AsRef<[u8]> for CountedFrame {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for CountedFrame {
    fn drop(&mut self) {
        let mut unread = self.reader.unread.lock();
        unread.frames -= 1;
        unread.since = runtime::now();
    }
}

/// Puts [`CountAnswers`] in front of the services.
#[derive(Clone)]
pub struct AnswersLayer(pub Arc<Context>);

/// Services whose answers count in the node's budget.
#[derive(Clone)]
pub struct CountAnswers<S> {
    inner: S,
    context: Arc<Context>,
}

impl<S> Layer<S> for AnswersLayer {
    type Service = CountAnswers<S>;

    fn layer(&self, inner: S) -> CountAnswers<S> {
        CountAnswers { inner, context: self.0.clone() }
    }
}

impl<S> Service<http::Request<Body>> for CountAnswers<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<Self::Response, Infallible>>;

    fn poll_ready(&mut self, waker: &mut Waker<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(waker)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let connection = request.extensions().get::<ClientInfo>();
        let Some(connection) = connection.filter(|_| !request.uri().path().starts_with(APPENDS))
        else {
            return Either::Left(self.inner.call(request));
        };
        let closer = connection.closer.clone();
        let line = connection.progress.clone();
        let credentials = Credentials::of_call(&mut request).clone();
        let context = self.context.clone();
        let count = move |mut response: http::Response<Body>| {
            let unencoded = response.extensions_mut().remove::<Arc<Held>>();
            let reader = Arc::new(Reader {
                id: context.answers.next_id.fetch_add(1, Ordering::Relaxed),
                context,
                credentials,
                account: OnceLock::new(),
                closer,
                line,
                unread: Mutex::new(Unread { frames: 0, wants_more: false, since: runtime::now() }),
            });
            reader.context.answers.readers.lock().insert(reader.id, Arc::downgrade(&reader));
            response.map(|inner| {
                Body::new(Counted { inner, reader, unencoded, rest: Bytes::new(), last: None })
            })
        };
        Either::Right(Box::pin(self.inner.call(request).map_ok(count)))
    }
}

struct Counted {
    inner: Body,
    reader: Arc<Reader>,
    /// See [`Held::until_encoded`].
    unencoded: Option<Arc<Held>>,
    /// The pieces of a large frame that HTTP/2 has not asked for yet. The whole frame counts until the last is sent.
    rest: Bytes,
    /// tonic keeps the buffer of its last frame, and reuses it unless it is shared. Sharing it makes the next small
    /// message, such as a tail's heartbeat, release a large buffer.
    last: Option<Bytes>,
}

impl HttpBody for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        waker: &mut Waker<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { inner, reader, unencoded, rest, last } = &mut *self;
        if !rest.is_empty() {
            reader.unread.lock().since = runtime::now();
            return Poll::Ready(Some(Ok(Frame::data(next_piece(rest)))));
        }
        let polled = Pin::new(inner).poll_frame(waker);
        {
            let mut unread = reader.unread.lock();
            if unread.frames == 0 {
                unread.since = runtime::now();
            }
            unread.wants_more = polled.is_pending();
        }
        polled.map_ok(|frame| {
            frame.map_data(|bytes| {
                // It is released only after the frame counts, or a waiting reader would get the same memory.
                let _held = unencoded.take();
                *last = (bytes.len() > UNCOUNTED_BYTES).then(|| bytes.clone());
                let counted = if last.is_some() { reader.count(bytes) } else { bytes };
                if counted.len() <= MAX_BATCH_BYTES {
                    return counted;
                }
                *rest = counted;
                next_piece(rest)
            })
        })
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.inner.is_end_stream()
    }
}

fn next_piece(rest: &mut Bytes) -> Bytes {
    // An empty remainder could still keep the frame.
    if rest.len() <= PIECE_BYTES { std::mem::take(rest) } else { rest.split_to(PIECE_BYTES) }
}
