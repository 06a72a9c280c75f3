//! Limits the number of append calls in flight, before anything else is done for them.
//!
//! [`Admission`](crate::write::admission) limits requests that were read and decoded. Under more
//! load than the serving threads can handle, requests never get that far: tens of thousands wait as
//! half-read messages and runnable tasks, without bound and for longer than their callers do. So
//! [`AppendLimit`] refuses calls beyond its limit as soon as their headers arrive, and discards
//! their bodies.
//!
//! Discarding matters. If a body were left unread, HTTP/2 would reset its call, and after a
//! thousand resets h2 closes the connection with all other calls on it
//! (`max_local_error_reset_streams`).

use std::{
    convert::Infallible,
    future::poll_fn,
    pin::pin,
    sync::Arc,
    task::{Context as Waker, Poll},
};

use quorate_proto::v1::ErrorKind;
use tokio::sync::Semaphore;
use tonic::{
    Status,
    body::Body,
    codegen::{
        Body as HttpBody, BoxFuture, Service,
        http::{self, HeaderMap},
    },
};
use tower_layer::Layer;

use super::errors::ApiError;
use crate::observe::Metrics;

/// The calls that are counted. Reads and tails may wait as long as their callers like, and a stream
/// is one call for many appends: other limits apply to them.
const COUNTED: [&str; 2] = ["/quorate.v1.LogService/Append", "/quorate.v1.LogService/AppendMulti"];

/// Puts [`AppendLimit`] in front of the services, for [`tonic::transport::Server::layer`]: ahead of
/// routing, so that a refusal costs as little as possible.
#[derive(Clone)]
pub struct AppendLimitLayer {
    permits: Arc<Semaphore>,
    /// The headers of every refusal, made once: under overload refusals are the most frequent
    /// answer. Shared, because the service is cloned for each call.
    refusal: Arc<HeaderMap>,
    metrics: Arc<Metrics>,
}

/// Services with a limit on append calls.
#[derive(Clone)]
pub struct AppendLimit<S> {
    inner: S,
    limit: AppendLimitLayer,
}

impl AppendLimitLayer {
    /// At most `limit` appends at a time, over all connections.
    #[must_use]
    pub fn new(limit: usize, metrics: Arc<Metrics>) -> Self {
        let refusal = Arc::new(refusal(limit).into_http::<Body>().into_parts().0.headers);
        Self { permits: Arc::new(Semaphore::new(limit)), refusal, metrics }
    }

    fn refuse(&self) -> http::Response<Body> {
        self.metrics.admission_refused();
        let mut response = http::Response::new(Body::empty());
        *response.headers_mut() = HeaderMap::clone(&self.refusal);
        response
    }
}

fn refusal(limit: usize) -> Status {
    let message = format!(
        "{limit} appends are in flight on this node, which is the limit. Nothing was appended; try \
         again shortly"
    );
    ApiError::of(ErrorKind::ResourceExhausted, message)
        .overloaded("limits.inflight_appends", limit as u64)
        .into()
}

impl<S> Layer<S> for AppendLimitLayer {
    type Service = AppendLimit<S>;

    fn layer(&self, inner: S) -> AppendLimit<S> {
        AppendLimit { inner, limit: self.clone() }
    }
}

impl<S, B> Service<http::Request<B>> for AppendLimit<S>
where
    S: Service<http::Request<B>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
    B: HttpBody + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, waker: &mut Waker<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(waker)
    }

    fn call(&mut self, request: http::Request<B>) -> Self::Future {
        if !COUNTED.contains(&request.uri().path()) {
            return Box::pin(self.inner.call(request));
        }
        let Ok(permit) = self.limit.permits.clone().try_acquire_owned() else {
            let refusal = self.limit.refuse();
            return Box::pin(async move {
                discard(request.into_body()).await;
                Ok(refusal)
            });
        };
        let answer = self.inner.call(request);
        Box::pin(async move {
            // Held until the answer is ready, or until the caller is gone, which drops this future.
            let _permit = permit;
            answer.await
        })
    }
}

/// Reads a body to its end, or until the connection breaks.
pub(super) async fn discard(body: impl HttpBody) {
    let mut body = pin!(body);
    while let Some(Ok(_)) = poll_fn(|waker| body.as_mut().poll_frame(waker)).await {}
}

#[cfg(test)]
mod tests {
    use std::{
        pin::Pin,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use bytes::Bytes;
    use hyper::body::Frame;
    use prost::Message as _;
    use quorate_proto::v1::{Effect, ErrorDetail};
    use tokio::sync::oneshot;
    use tonic::Code;

    use super::*;

    /// Answers when the test allows it.
    #[derive(Clone, Default)]
    struct Slow(Arc<std::sync::Mutex<Vec<oneshot::Sender<()>>>>);

    impl Service<http::Request<Body>> for Slow {
        type Response = http::Response<Body>;
        type Error = Infallible;
        type Future = BoxFuture<Self::Response, Infallible>;

        fn poll_ready(&mut self, _: &mut Waker<'_>) -> Poll<Result<(), Infallible>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, _: http::Request<Body>) -> Self::Future {
            let (go, allowed) = oneshot::channel();
            self.0.lock().unwrap().push(go);
            Box::pin(async move {
                allowed.await.expect("the test allows each call");
                Ok(http::Response::new(Body::empty()))
            })
        }
    }

    fn of(path: &str) -> http::Request<Body> {
        with(path, Body::empty())
    }

    fn with(path: &str, body: Body) -> http::Request<Body> {
        http::Request::builder().uri(path).body(body).unwrap()
    }

    /// A body that consists of this many further pieces.
    struct Pieces(Arc<AtomicUsize>);

    impl HttpBody for Pieces {
        type Data = Bytes;
        type Error = Status;

        fn poll_frame(
            self: Pin<&mut Self>,
            _: &mut Waker<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
            let left = self.0.load(Ordering::Relaxed);
            self.0.store(left.saturating_sub(1), Ordering::Relaxed);
            Poll::Ready((left > 0).then(|| Ok(Frame::data(Bytes::from_static(b"piece")))))
        }
    }

    #[tokio::test]
    async fn calls_beyond_the_limit_do_not_reach_the_service() {
        let (slow, append) = (Slow::default(), "/quorate.v1.LogService/Append");
        let metrics = Arc::new(Metrics::new());
        let mut limit = AppendLimitLayer::new(2, metrics.clone()).layer(slow.clone());
        let mut first = limit.call(of(append));
        let mut second = limit.call(of("/quorate.v1.LogService/AppendMulti"));
        // They count until they are answered.
        assert!(
            futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending()
        );
        let pieces = Arc::new(AtomicUsize::new(3));
        let third = with(append, Body::new(Pieces(pieces.clone())));
        let refused = limit.call(third).await.unwrap();
        assert_eq!(pieces.load(Ordering::Relaxed), 0, "an unread body would reset its call");
        let status = Status::from_header_map(refused.headers()).expect("a refusal");
        assert_eq!(status.code(), Code::ResourceExhausted);
        let detail = tonic_types::pb::Status::decode(status.details()).unwrap().details.remove(0);
        let detail = ErrorDetail::decode(&detail.value[..]).unwrap();
        assert_eq!((detail.effect(), detail.retryable), (Effect::None, true));
        assert!(detail.retry_after_ms > 0, "{detail:?}");
        assert_eq!((detail.limit.as_str(), detail.limit_value), ("limits.inflight_appends", 2));
        assert_eq!(slow.0.lock().unwrap().len(), 2, "the third was turned away");
        assert!(refused.body().is_end_stream(), "a refusal is headers alone");
        // Reads don't count.
        let _reading = limit.call(of("/quorate.v1.LogService/Read"));
        assert_eq!(slow.0.lock().unwrap().len(), 3);

        slow.0.lock().unwrap().remove(0).send(()).unwrap();
        first.await.unwrap();
        let third = limit.call(of(append));
        assert_eq!(slow.0.lock().unwrap().len(), 3, "there is capacity again");
        // A caller that hangs up frees its slot, too.
        drop((second, third));
        drop((limit.call(of(append)), limit.call(of(append))));
        let again = limit.call(of(append));
        assert_eq!(slow.0.lock().unwrap().len(), 6, "each caller that left freed capacity");
        drop(again);
    }
}
