//! The real transport: gRPC over HTTP/2.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt, TryStreamExt, future::BoxFuture};
use prost::Message;
use quorate_proto::{
    TIMEOUT_AFTER_ARRIVAL,
    admin::v1::{self as admin, admin_service_client::AdminServiceClient},
    copy::v1::{self as copy, copy_service_client::CopyServiceClient},
    v1::{self as wire, log_service_client::LogServiceClient, read_answer::Result as Answered},
};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Status};

use super::{
    Answers, Endpoint, Requests, Transport,
    channel::{Attempt, AuthorizedChannel},
    connections::{Connection, Connections, Open, Purpose, WATCH_CONNECTIONS},
    guard::Guard,
    lane,
    level_check::Release,
    packer::Packer,
    receive,
};
use crate::{
    errors::{Effect, Error, Result},
    security::Security,
    slow_line,
};

/// Largest answer that is accepted: much more than the largest batch, so that nodes may raise their
/// limit.
const MAX_MESSAGE_BYTES: usize = 32 * 1024 * 1024;

/// A smaller request crosses any usable line within the timeout of an attempt.
const LARGE_REQUEST_BYTES: usize = 16 * 1024;

/// The default transport: gRPC over HTTP/2, with one connection to each node. A connection is made
/// when it is first needed, and again after it breaks.
#[derive(Debug)]
pub struct GrpcTransport {
    connections: Arc<Connections>,
    guard: Arc<Guard>,
    /// `None`: each read is a separate call.
    lanes: Option<lane::Lanes>,
    /// Each call that could use a lane has a clone while it is in flight.
    small_calls: Arc<()>,
    packer: Packer,
    /// Nodes of an older one get no calls.
    oldest_release: Release,
}

/// Returns from the calling function if the node's lane has answered the request. A call that is
/// alone gains nothing there, and stays an ordinary one.
macro_rules! try_lane {
    ($transport:ident, $variant:ident($request:ident), $to:ident, $timeout:ident) => {
        let in_flight = $transport.small_calls.clone();
        if Arc::strong_count(&in_flight) > 2 {
            let request = wire::small_call::Request::$variant($request.clone());
            match $transport.call_on_lane($to, request, $timeout).await? {
                Some(wire::small_answer::Response::$variant(answer)) => return Ok(answer),
                Some(_) => return Err(lane::without_result($to)),
                None => {}
            }
        }
    };
}

impl GrpcTransport {
    /// Creates a transport that waits for a connection for at most `connect_timeout`. It calls any
    /// cluster; one from [`build_transport`](crate::ClientBuilder::build_transport) stays in its own.
    #[must_use]
    pub fn new(connect_timeout: Duration) -> Self {
        Self::for_cluster(connect_timeout, Security::default(), Arc::default(), &[])
    }

    /// A transport that stays in the cluster at the `configured` addresses.
    pub(crate) fn for_cluster(
        connect_timeout: Duration,
        security: Security,
        open: Arc<Open>,
        configured: &[Endpoint],
    ) -> Self {
        let connections = Arc::new(Connections::new(connect_timeout, security, open));
        let guard = Arc::new(Guard::new(connections.clone(), configured));
        Self {
            connections,
            guard,
            lanes: Some(lane::Lanes::default()),
            small_calls: Arc::default(),
            packer: Packer::new(true),
            oldest_release: Release::Current,
        }
    }

    /// See [`ClientBuilder::remembered_endpoints`](crate::ClientBuilder::remembered_endpoints).
    pub(crate) fn remember(&self, cluster: Option<&str>) -> Result<()> {
        let parse = |mark: &str| {
            mark.parse().map_err(|_| Error::invalid(format!("{mark:?} is not a cluster id")))
        };
        self.guard.remember(cluster.map(parse).transpose()?);
        Ok(())
    }

    /// Makes a call for each read. By default, small reads to the same node share a stream. See
    /// [`ClientBuilder::share_reads`](crate::ClientBuilder::share_reads).
    #[must_use]
    pub fn with_reads_alone(mut self) -> Self {
        self.lanes = None;
        self
    }

    /// See [`ClientBuilder::pack_batches`](crate::ClientBuilder::pack_batches).
    pub(crate) fn pack_batches(mut self, pack: bool) -> Self {
        self.packer = Packer::new(pack);
        self
    }

    /// See [`ClientBuilder::allow_previous_release`](crate::ClientBuilder::allow_previous_release).
    pub(crate) fn allow_previous_release(mut self, allow: bool) -> Self {
        self.oldest_release = if allow { Release::Previous } else { Release::Current };
        self
    }

    /// The channel for one call on this connection.
    fn authorized(
        &self,
        to: &Endpoint,
        connection: Connection,
    ) -> Result<(AuthorizedChannel, Attempt)> {
        let attempt = Attempt::new(self.connections.security.show(to)?);
        let channel = AuthorizedChannel {
            channel: connection.channel,
            check: connection.check,
            oldest_release: self.oldest_release,
            to: to.clone(),
            attempt: attempt.clone(),
            guard: self.guard.clone(),
        };
        Ok((channel, attempt))
    }

    fn channel(&self, to: &Endpoint) -> Result<(AuthorizedChannel, Attempt)> {
        self.authorized(to, self.connections.for_calls(to)?)
    }

    fn log_service(&self, to: &Endpoint) -> Result<(LogServiceClient<AuthorizedChannel>, Attempt)> {
        let (channel, attempt) = self.channel(to)?;
        let stub = LogServiceClient::new(channel);
        Ok((stub.max_decoding_message_size(MAX_MESSAGE_BYTES), attempt))
    }

    /// Tells the node how long the caller waits. gRPC's own timeout includes the transfer, and the
    /// libraries at both ends enforce it, so a request that may travel for long has another header.
    fn timed<T: Message>(&self, to: &Endpoint, message: T, timeout: Duration) -> Request<T> {
        let may_be_slow = message.encoded_len() >= LARGE_REQUEST_BYTES || self.is_slow(to, timeout);
        let mut request = Request::new(message);
        request.set_timeout(timeout);
        if may_be_slow && let Some(value) = request.metadata_mut().remove("grpc-timeout") {
            request.metadata_mut().insert(TIMEOUT_AFTER_ARRIVAL, value);
        }
        request
    }

    async fn within<T>(
        &self,
        to: &Endpoint,
        timeout: Duration,
        write: bool,
        call: impl Future<Output = Result<tonic::Response<T>, Status>>,
    ) -> Result<T> {
        let call = std::pin::pin!(call);
        let ended = slow_line::timeout(timeout, || self.since_progress(to), call).await;
        outcome(to, timeout, write, ended)
    }

    /// Sends a read or a get on the node's lane.
    async fn on_lane(
        &self,
        to: &Endpoint,
        read: impl FnOnce() -> wire::TaggedRead,
        timeout: Duration,
    ) -> Result<lane::Outcome> {
        let Some(lanes) = &self.lanes else { return Ok(None) };
        let shown = self.connections.security.show(to)?;
        let stub = || Ok(self.log_service(to)?.0);
        let since_progress = || self.since_progress(to);
        let answer = lanes.read((to, &shown), stub, read(), timeout, since_progress).await;
        answer.map_err(|error| shown.check_refusal(error))
    }

    /// `None`: it has had no effect, and needs a call of its own.
    fn call_on_lane<'a>(
        &'a self,
        to: &'a Endpoint,
        request: wire::small_call::Request,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Option<wire::small_answer::Response>>> {
        let call = Box::new(wire::SmallCall { request: Some(request) });
        Box::pin(async move {
            if !call.is_small() || self.is_slow(to, timeout) {
                return Ok(None);
            }
            let tagged = || wire::TaggedRead { call: Some(call), ..Default::default() };
            match self.on_lane(to, tagged, timeout).await? {
                None => Ok(None),
                Some(Answered::Call(answer)) if answer.response.is_some() => Ok(answer.response),
                Some(_) => Err(lane::without_result(to)),
            }
        })
    }

    /// Whether the line to this node has recently been too slow for a transfer.
    fn is_slow(&self, to: &Endpoint, timeout: Duration) -> bool {
        self.since_progress(to).is_some_and(|since| since < timeout)
    }

    async fn get_alone(
        &self,
        to: &Endpoint,
        request: wire::GetKeysRequest,
        timeout: Duration,
    ) -> Result<wire::GetKeysResponse> {
        let (mut stub, attempt) = self.log_service(to)?;
        let request = self.timed(to, request, timeout);
        let answer = self.within(to, timeout, false, stub.get_keys(request)).await;
        answer.map_err(|error| attempt.explain(error))
    }

    async fn read_alone(
        &self,
        to: &Endpoint,
        request: wire::ReadRequest,
        timeout: Duration,
    ) -> Result<Answers<wire::ReadResponse>> {
        let (mut stub, attempt) = self.log_service(to)?;
        // No timeout in the header, because proxies would apply it to the whole stream.
        let answers = self.within(to, timeout, false, stub.read(request)).await;
        let answers = answers.map_err(|error| attempt.explain(error))?;
        // The messages of a read are large, except for the last one.
        let held_back = self.connections.for_calls(to)?.held_back;
        let answers = named(to, false, answers).map_err(move |error| attempt.explain(error));
        Ok(receive::queued(to, answers, Some(held_back)))
    }

    fn copy_service(
        &self,
        to: &Endpoint,
    ) -> Result<(CopyServiceClient<AuthorizedChannel>, Attempt)> {
        let (channel, attempt) = self.channel(to)?;
        let stub = CopyServiceClient::new(channel);
        Ok((stub.max_decoding_message_size(MAX_MESSAGE_BYTES), attempt))
    }

    fn admin_service(
        &self,
        to: &Endpoint,
    ) -> Result<(AdminServiceClient<AuthorizedChannel>, Attempt)> {
        let (channel, attempt) = self.channel(to)?;
        let stub = AdminServiceClient::new(channel);
        Ok((stub.max_decoding_message_size(MAX_MESSAGE_BYTES), attempt))
    }
}

/// The result of a call that had `timeout`. `ended` is `None` if the time ran out.
pub(super) fn outcome<T>(
    to: &Endpoint,
    timeout: Duration,
    write: bool,
    ended: Option<Result<tonic::Response<T>, Status>>,
) -> Result<T> {
    match ended {
        Some(Ok(answer)) => Ok(answer.into_inner()),
        Some(Err(status)) => Err(Error::from_status(&status, write).at(to.as_str())),
        None => {
            let effect = if write { Effect::Unknown } else { Effect::None };
            let message = format!("no answer within {} ms", timeout.as_millis());
            Err(Error::deadline(effect, message).at(to.as_str()))
        }
    }
}

pub(super) fn named<T: Send + 'static>(
    to: &Endpoint,
    write: bool,
    answers: tonic::Streaming<T>,
) -> Answers<T> {
    let to = to.clone();
    Box::pin(answers.map(move |answer| {
        answer.map_err(|status| Error::from_status(&status, write).at(to.as_str()))
    }))
}

/// Implements [`Transport`]: the RPCs with one answer from their table, and the streams.
macro_rules! grpc_transport {
    ($($name:ident($service:ident, $request:ty) -> $answer:ty, write: $write:literal $(, small: $variant:ident)?;)+) => {
        #[async_trait]
        impl Transport for GrpcTransport {
            fn since_progress(&self, to: &Endpoint) -> Option<Duration> {
                self.connections.progress(to).age()
            }

            $(async fn $name(
                &self, to: &Endpoint, request: $request, timeout: Duration,
            ) -> Result<$answer> {
                $(try_lane!(self, $variant(request), to, timeout);)?
                let (mut stub, attempt) = self.$service(to)?;
                let request = self.timed(to, request, timeout);
                // Pinned here, or each enclosing future would hold a copy of it.
                let call = std::pin::pin!(stub.$name(request));
                let answer = self.within(to, timeout, $write, call).await;
                answer.map_err(|error| attempt.explain(error))
            })+

            async fn append(
                &self,
                to: &Endpoint,
                mut request: wire::AppendRequest,
                timeout: Duration,
            ) -> Result<wire::AppendResponse> {
                self.packer.choose_forms(request.part.as_mut_slice());
                let (mut stub, attempt) = self.log_service(to)?;
                let call = std::pin::pin!(stub.append(self.timed(to, request, timeout)));
                let answer = self.within(to, timeout, true, call).await;
                answer.map_err(|error| attempt.explain(error))
            }

            async fn append_multi(
                &self,
                to: &Endpoint,
                mut request: wire::AppendMultiRequest,
                timeout: Duration,
            ) -> Result<wire::AppendMultiResponse> {
                self.packer.choose_forms(&mut request.parts);
                try_lane!(self, AppendMulti(request), to, timeout);
                let (mut stub, attempt) = self.log_service(to)?;
                let call = std::pin::pin!(stub.append_multi(self.timed(to, request, timeout)));
                let answer = self.within(to, timeout, true, call).await;
                answer.map_err(|error| attempt.explain(error))
            }

            async fn append_stream(
                &self,
                to: &Endpoint,
                requests: Requests,
                timeout: Duration,
            ) -> Result<Answers<wire::AppendStreamResponse>> {
                let (connection, permit) = self.connections.for_lasting_stream(to)?;
                let (channel, attempt) = self.authorized(to, connection)?;
                let mut stub = LogServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let call = stub.append_stream(self.packer.stream(requests));
                let answers = self.within(to, timeout, true, call).await;
                let answers = answers.map_err(|error| attempt.explain(error))?;
                let answers = named(to, true, answers).inspect(move |_| {
                    let _kept = &permit;
                });
                Ok(attempt.shown.check_appends(answers.boxed()))
            }

            async fn read(
                &self,
                to: &Endpoint,
                request: wire::ReadRequest,
                timeout: Duration,
            ) -> Result<Answers<wire::ReadResponse>> {
                if lane::is_small(&request) {
                    let read = || wire::TaggedRead { read: Some(request.clone()), ..Default::default() };
                    if let Some(Answered::Ok(answer)) = self.on_lane(to, read, timeout).await? {
                        return Ok(Box::pin(futures::stream::iter([Ok(answer)])));
                    }
                }
                // On the heap, so that it does not enlarge the future of reads that use a lane.
                Box::pin(self.read_alone(to, request, timeout)).await
            }

            async fn get_keys(
                &self,
                to: &Endpoint,
                request: wire::GetKeysRequest,
                timeout: Duration,
            ) -> Result<wire::GetKeysResponse> {
                if lane::is_small_get(&request) {
                    let get = || wire::TaggedRead { get: Some(request.clone()), ..Default::default() };
                    if let Some(Answered::Rows(answer)) = self.on_lane(to, get, timeout).await? {
                        return Ok(answer);
                    }
                }
                Box::pin(self.get_alone(to, request, timeout)).await
            }

            async fn scan_table(
                &self,
                to: &Endpoint,
                request: wire::ScanTableRequest,
                timeout: Duration,
            ) -> Result<Answers<wire::ScanTableResponse>> {
                let (mut stub, attempt) = self.log_service(to)?;
                let answers = self.within(to, timeout, false, stub.scan_table(request)).await;
                let answers = answers.map_err(|error| attempt.explain(error))?;
                let answers = named(to, false, answers).map_err(move |error| attempt.explain(error));
                Ok(receive::queued(to, answers, Some(self.connections.for_calls(to)?.held_back)))
            }

            async fn tail(
                &self,
                to: &Endpoint,
                request: wire::TailRequest,
                timeout: Duration,
            ) -> Result<Answers<wire::ReadResponse>> {
                let (connection, permit) = if request.offsets_only {
                    let number = crc32c::crc32c(request.log.as_bytes()) % WATCH_CONNECTIONS;
                    (self.connections.for_purpose(to, Purpose::Watches(number))?, None)
                } else {
                    let (connection, permit) = self.connections.for_lasting_stream(to)?;
                    (connection, Some(permit))
                };
                let (channel, attempt) = self.authorized(to, connection)?;
                let mut stub = LogServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let answers = self.within(to, timeout, false, stub.tail(request)).await;
                let answers = answers.map_err(|error| attempt.explain(error))?;
                let answers = named(to, false, answers).map_err(move |error| attempt.explain(error));
                let answers = answers.inspect(move |_| {
                    let _kept = &permit;
                });
                Ok(receive::queued(to, answers, None))
            }

            async fn tail_many(
                &self,
                to: &Endpoint,
                requests: UnboundedReceiver<wire::TailManyRequest>,
                timeout: Duration,
            ) -> Result<Answers<wire::TailManyResponse>> {
                let (mut stub, attempt) = self.log_service(to)?;
                let call = stub.tail_many(UnboundedReceiverStream::new(requests));
                let answers = self.within(to, timeout, false, call).await;
                let answers = answers.map_err(|error| attempt.explain(error))?;
                Ok(attempt.shown.check_tails(named(to, false, answers)))
            }

            async fn export(
                &self,
                to: &Endpoint,
                requests: UnboundedReceiver<copy::ExportRequest>,
                timeout: Duration,
            ) -> Result<Answers<copy::ExportResponse>> {
                let connection = self.connections.for_purpose(to, Purpose::Exports)?;
                let (channel, attempt) = self.authorized(to, connection)?;
                let mut stub = CopyServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let call = stub.export(UnboundedReceiverStream::new(requests));
                let answers = self.within(to, timeout, false, call).await;
                let answers = answers.map_err(|error| attempt.explain(error))?;
                Ok(named(to, false, answers).map_err(move |error| attempt.explain(error)).boxed())
            }

            async fn copy(
                &self,
                to: &Endpoint,
                requests: UnboundedReceiver<copy::CopyRequest>,
                timeout: Duration,
            ) -> Result<Answers<copy::CopyResponse>> {
                let connection = self.connections.for_purpose(to, Purpose::Copies)?;
                let (channel, attempt) = self.authorized(to, connection)?;
                let mut stub = CopyServiceClient::new(channel);
                let call = stub.copy(UnboundedReceiverStream::new(requests));
                let answers = self.within(to, timeout, true, call).await;
                let answers = answers.map_err(|error| attempt.explain(error))?;
                Ok(named(to, true, answers).map_err(move |error| attempt.explain(error)).boxed())
            }

            async fn batch_digests(
                &self,
                to: &Endpoint,
                request: admin::BatchDigestsRequest,
                timeout: Duration,
            ) -> Result<Answers<admin::BatchDigestsResponse>> {
                let (mut stub, _) = self.admin_service(to)?;
                let answers = self.within(to, timeout, false, stub.batch_digests(request)).await?;
                Ok(named(to, false, answers))
            }
        }
    };
}

super::unary_rpcs!(grpc_transport);
