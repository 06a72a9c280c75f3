//! The seam to the network: one method for calls, and one for streams.
//!
//! gRPC is the real transport. Tests and simulations bring their own and pass it to
//! [`ClientBuilder::transport`](crate::ClientBuilder::transport). Retries are made above this
//! trait, never in it.

mod balancer;
mod channel;
mod connections;
mod endpoint;
mod grpc;
mod guard;
mod lane;
mod level_check;
mod packer;
mod pool;
mod receive;
mod reconnects;

use std::time::Duration;

use async_trait::async_trait;
pub use endpoint::Endpoint;
use futures::{StreamExt, stream::BoxStream};
pub(crate) use grpc::GrpcTransport;
pub use pool::ConnectionPool;
pub(crate) use pool::Sharing;
use quorate_proto::rpc::{AnyAnswer, AnyRequest, Duplex, Requests, Rpc, Streamed, Unary};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_stream::wrappers::UnboundedReceiverStream;

use crate::errors::Result;

/// The answers of a stream, until it ends or breaks.
pub type Answers<T> = BoxStream<'static, Result<T>>;

/// Calls the RPCs of nodes. Implement it to run a [`Client`](crate::Client) without a network, for
/// example in a test.
///
/// Each method makes one attempt at the node `to`. `timeout` limits the whole call; for a stream,
/// the time until it begins. The `.proto` files document the RPCs.
#[async_trait]
pub trait Transport: Send + Sync + 'static {
    /// Makes a call that has one answer.
    async fn call_any(
        &self,
        to: &Endpoint,
        request: AnyRequest,
        timeout: Duration,
    ) -> Result<AnyAnswer>;

    /// Begins a call whose answers are a stream.
    async fn stream_any(
        &self,
        to: &Endpoint,
        requests: Requests,
        timeout: Duration,
    ) -> Result<Answers<AnyAnswer>>;

    /// How long ago a transfer to or from this node advanced on a line that was too slow for it.
    /// Timeouts count from then. Default: `None`, which means never.
    fn since_progress(&self, _to: &Endpoint) -> Option<Duration> {
        None
    }

    /// The address to call instead of `to`, if the addresses that nodes advertise can't be reached from here.
    /// Default: `None`, which means that `to` can be called.
    fn entrance(&self, _to: &Endpoint) -> Option<Endpoint> {
        None
    }
}

impl dyn Transport {
    /// Makes a call that has one answer.
    ///
    /// # Errors
    /// The node's refusal, or why there is no answer.
    pub async fn call<Q: Unary>(
        &self,
        to: &Endpoint,
        request: Q,
        timeout: Duration,
    ) -> Result<Q::Answer> {
        typed::<Q>(to, self.call_any(to, request.into(), timeout).await)
    }

    /// Begins a call with one request and a stream of answers.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn stream<Q: Streamed>(
        &self,
        to: &Endpoint,
        request: Q,
        timeout: Duration,
    ) -> Result<Answers<Q::Answer>> {
        let answers = self.stream_any(to, Requests::one(request), timeout).await?;
        Ok(all_typed::<Q>(to.clone(), answers))
    }

    /// Begins a call with a stream in each direction. The queue has no limit, so the caller has to limit what it
    /// has sent and what is not yet answered.
    ///
    /// # Errors
    /// As [`Self::call`].
    pub async fn duplex<Q: Duplex>(
        &self,
        to: &Endpoint,
        requests: UnboundedReceiver<Q>,
        timeout: Duration,
    ) -> Result<Answers<Q::Answer>> {
        let requests = Requests::many(UnboundedReceiverStream::new(requests));
        let answers = self.stream_any(to, requests, timeout).await?;
        Ok(all_typed::<Q>(to.clone(), answers))
    }
}

fn typed<Q: Rpc>(from: &Endpoint, answer: Result<AnyAnswer>) -> Result<Q::Answer> {
    Q::answer(answer?).ok_or_else(|| lane::without_result(from))
}

fn all_typed<Q: Rpc>(from: Endpoint, answers: Answers<AnyAnswer>) -> Answers<Q::Answer> {
    answers.map(move |answer| typed::<Q>(&from, answer)).boxed()
}
