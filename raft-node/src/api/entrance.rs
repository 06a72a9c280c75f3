//! Authenticates each call to a port for clients by its headers, before any of its body is read.
//!
//! So a stranger can't make a node buffer or decode a request, and gets no stream. Permissions depend
//! on the request, so the handlers check them. [`quorate_proto::requests`] bounds the decoding.

use std::{
    convert::Infallible,
    sync::Arc,
    task::{Context as Waker, Poll},
    time::Duration,
};

use futures::future::Either;
use tonic::{
    body::Body,
    codegen::{BoxFuture, Service, http},
    metadata::MetadataMap,
};
use tower_layer::Layer;

use super::{
    access::Credentials,
    append_limit::discard,
    context::{Context, Deadline},
    errors::ApiError,
    read, request_limit,
};
use crate::{connections::MAX_ANONYMOUS_BYTES, runtime};

/// The calls that need no principal, and have one request.
const ANONYMOUS: [&str; 3] = [
    "/quorate.admin.v1.AdminService/Status",
    "/quorate.admin.v1.AdminService/Join",
    "/quorate.admin.v1.JoinService/JoinByName",
];

/// Health checks and reflection need no principal either. Their servers limit each request.
const STANDARD_SERVICES: &str = "/grpc.";

/// How long the body of a refused call is discarded, so that the call need not be reset.
const DISCARD_FOR: Duration = Duration::from_secs(5);

/// Puts [`Entrance`] in front of the services.
#[derive(Clone)]
pub struct EntranceLayer {
    pub context: Arc<Context>,
    /// The setting `limits.max_request_mb`.
    pub max_request_bytes: usize,
}

/// See the module.
#[derive(Clone)]
pub struct Entrance<S> {
    inner: S,
    node: EntranceLayer,
}

impl<S> Layer<S> for EntranceLayer {
    type Service = Entrance<S>;

    fn layer(&self, inner: S) -> Entrance<S> {
        Entrance { inner, node: self.clone() }
    }
}

impl<S> Service<http::Request<Body>> for Entrance<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<Self::Response, Infallible>>;

    fn poll_ready(&mut self, waker: &mut Waker<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(waker)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let EntranceLayer { context, max_request_bytes } = &self.node;
        let max_request_bytes = *max_request_bytes;
        if request.uri().path().starts_with(STANDARD_SERVICES) {
            return Either::Left(self.inner.call(request));
        }
        let is_anonymous = ANONYMOUS.contains(&request.uri().path());
        if !is_anonymous && !context.access.may_be_stranger(context, &mut request) {
            return Either::Left(self.inner.call(bounded(request, max_request_bytes)));
        }
        let context = context.clone();
        let unready = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, unready);
        Either::Right(Box::pin(async move {
            let admitted = match is_anonymous {
                true => read_small(request).await,
                false => authenticate(&context, request).await,
            };
            match admitted {
                Ok(request) => inner.call(bounded(request, max_request_bytes)).await,
                Err(refusal) => Ok(refusal.into_status().into_http()),
            }
        }))
    }
}

fn bounded(request: http::Request<Body>, max_request_bytes: usize) -> http::Request<Body> {
    read::in_pieces(request_limit::limited(request, max_request_bytes), max_request_bytes)
}

async fn authenticate(
    context: &Context,
    mut request: http::Request<Body>,
) -> Result<http::Request<Body>, ApiError> {
    let deadline = Deadline::of(&MetadataMap::from_headers(request.headers().clone()));
    let credentials = Credentials::of_call(&mut request);
    if let Err(refusal) = context.access.authenticate(context, credentials, deadline).await {
        // The body of a stream ends only after its caller has the refusal.
        runtime::spawn(runtime::timeout(DISCARD_FOR, discard(request.into_body())));
        return Err(refusal);
    }
    Ok(request)
}

async fn read_small(request: http::Request<Body>) -> Result<http::Request<Body>, ApiError> {
    let (parts, body) = request.into_parts();
    let read = axum::body::to_bytes(axum::body::Body::new(body), MAX_ANONYMOUS_BYTES).await;
    let bytes = read.map_err(|why| {
        let message = format!(
            "the request could not be read ({why}), and had no effect. A call that needs no \
             credentials has the limit anonymous_bytes = {MAX_ANONYMOUS_BYTES}"
        );
        ApiError::invalid(message).limited_by("anonymous_bytes", MAX_ANONYMOUS_BYTES as u64)
    })?;
    Ok(http::Request::from_parts(parts, Body::new(axum::body::Body::from(bytes))))
}
