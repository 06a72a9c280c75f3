//! The channel of one call. It adds the credentials and the cluster's mark to the request, and shows
//! the mark of the answer to the [`Guard`].

use std::{
    future::poll_fn,
    sync::Arc,
    task::{Context, Poll},
};

use futures::future::BoxFuture;
use quorate_proto::cluster::MARK;
use tonic::{
    body::Body,
    codegen::{
        Service, StdError,
        http::{Request, Response},
    },
    transport::Channel,
};

use super::{Endpoint, guard::Guard};
use crate::security::Shown;

/// A connection whose requests carry a token, and reach only the client's cluster.
#[derive(Clone)]
pub(super) struct AuthorizedChannel {
    pub(super) channel: Channel,
    pub(super) to: Endpoint,
    pub(super) shown: Shown,
    pub(super) guard: Arc<Guard>,
}

impl Service<Request<Body>> for AuthorizedChannel {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Response<Body>, StdError>>;

    /// Each call waits for the connection itself, after the guard has admitted it.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let Self { mut channel, to, shown, guard } = self.clone();
        Box::pin(async move {
            let mark = guard.admit(&to).await?;
            if let Some(mark) = &mark {
                request.headers_mut().insert(MARK, mark.clone());
            }
            shown.add_to(request.headers_mut());
            poll_fn(|context| channel.poll_ready(context)).await?;
            let response = channel.call(request).await?;
            guard.observe(&to, mark.as_ref(), response.headers());
            Ok(response)
        })
    }
}
