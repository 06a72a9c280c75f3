//! The channel of one call. It adds the credentials and the cluster's mark to the request, holds it back until the
//! node's [level](super::level_check) is known, and shows the answer to the [`Guard`] and the [`Balancer`].

use std::{
    error::Error as _,
    future::poll_fn,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use quorate_proto::{REDIRECT, cluster::MARK};
use tonic::{
    TimeoutExpired,
    body::Body,
    codegen::{
        Service, StdError,
        http::{HeaderMap, HeaderValue, Request, Response},
    },
    transport::Channel,
};

use super::{
    Endpoint,
    balancer::Balancer,
    guard::Guard,
    level_check::{LevelCheck, Release},
};
use crate::{
    errors::{Effect, Error},
    security::Shown,
};

/// What is known about one call, to explain its failure.
#[derive(Clone)]
pub(super) struct Attempt {
    pub(super) shown: Shown,
    is_sent: Arc<AtomicBool>,
}

impl Attempt {
    pub(super) fn new(shown: Shown) -> Self {
        Self { shown, is_sent: Arc::default() }
    }

    /// The error for the caller. A call that was still held back when its time ran out has had no effect.
    pub(super) fn explain(&self, error: Error) -> Error {
        let error = self.shown.check_refusal(error);
        if self.is_sent.load(Ordering::Relaxed) { error } else { error.with_effect(Effect::None) }
    }
}

/// A connection whose requests carry a token, and reach only nodes of the client's cluster that understand them.
#[derive(Clone)]
pub(super) struct AuthorizedChannel {
    pub(super) channel: Channel,
    pub(super) check: Arc<LevelCheck>,
    pub(super) oldest_release: Release,
    pub(super) to: Endpoint,
    pub(super) attempt: Attempt,
    pub(super) guard: Arc<Guard>,
    pub(super) balancer: Arc<Balancer>,
}

impl Service<Request<Body>> for AuthorizedChannel {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Response<Body>, StdError>>;

    /// Each call waits for the connection itself, after the guard has admitted it.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let this = self.clone();
        Box::pin(async move {
            let watch = this.balancer.watch(&this.to);
            let response = this.send(request).await;
            match (watch, &response) {
                (None, _) => {}
                (Some(watch), Ok(response)) => watch.answered(response.headers()),
                (Some(watch), Err(error)) => {
                    watch
                        .failed(error.downcast_ref::<Error>().is_some_and(Error::is_wrong_cluster));
                }
            }
            response
        })
    }
}

impl AuthorizedChannel {
    async fn send(self, mut request: Request<Body>) -> Result<Response<Body>, StdError> {
        let Self { mut channel, check, oldest_release, to, attempt, guard, balancer } = self;
        let mark = guard.admit(&to).await?;
        let add_credentials = |headers: &mut HeaderMap| {
            if let Some(mark) = &mark {
                headers.insert(MARK, mark.clone());
            }
            attempt.shown.add_to(headers);
        };
        let needed = oldest_release.needed_for(request.uri().path());
        if !check.has_passed(needed) {
            let mut credentials = HeaderMap::new();
            add_credentials(&mut credentials);
            Box::pin(check.run(channel.clone(), credentials, needed)).await?;
        }
        add_credentials(request.headers_mut());
        // Each request of a stream of appends asks for itself, because the stream may outlast this choice.
        if !balancer.needs_forwarding() && !request.uri().path().ends_with("/AppendStream") {
            request.headers_mut().insert(REDIRECT, HeaderValue::from_static("true"));
        }
        poll_fn(|context| channel.poll_ready(context)).await?;
        attempt.is_sent.store(true, Ordering::Relaxed);
        let response = channel.call(request).await.inspect_err(|error| {
            // A retry can begin before the broken connection is dropped.
            if !error.source().is_some_and(|cause| cause.is::<TimeoutExpired>()) {
                check.forget();
            }
        })?;
        guard.observe(&to, mark.as_ref(), response.headers());
        Ok(response)
    }
}
