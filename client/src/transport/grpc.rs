//! The real transport: gRPC over HTTP/2.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::StreamExt;
use quorate_proto::{
    TIMEOUT_AFTER_ARRIVAL,
    rpc::{self, AnyAnswer, AnyRequest, Requests},
    v1::{self as wire, log_service_client::LogServiceClient, read_answer::Result as Answered},
};
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Request, Status};

use super::{
    Answers, Endpoint, Transport,
    balancer::Balancer,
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

/// A smaller request crosses any usable line within the timeout of an attempt.
const LARGE_REQUEST_BYTES: usize = 16 * 1024;

/// The default transport: gRPC over HTTP/2, with one connection to each node. A connection is made
/// when it is first needed, and again after it breaks.
#[derive(Debug)]
pub(crate) struct GrpcTransport {
    connections: Arc<Connections>,
    guard: Arc<Guard>,
    balancer: Arc<Balancer>,
    /// `None`: each read is a separate call.
    lanes: Option<lane::Lanes>,
    /// Each call that could use a lane has a clone while it is in flight.
    small_calls: Arc<()>,
    packer: Packer,
    /// Nodes of an older one get no calls.
    oldest_release: Release,
}

impl GrpcTransport {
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
            balancer: Arc::new(Balancer::new(guard.clone())),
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
    pub(crate) fn with_reads_alone(mut self) -> Self {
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
            balancer: self.balancer.clone(),
        };
        Ok((channel, attempt))
    }

    /// Tells the node how long the caller waits. gRPC's own timeout includes the transfer, and the
    /// libraries at both ends enforce it, so a request that may travel for long has another header.
    fn timed(&self, to: &Endpoint, message: AnyRequest, timeout: Duration) -> Request<AnyRequest> {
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
        let stub = || {
            let (channel, _) = self.authorized(to, self.connections.for_calls(to)?)?;
            Ok(LogServiceClient::new(channel).max_decoding_message_size(rpc::MAX_ANSWER_BYTES))
        };
        let since_progress = || self.since_progress(to);
        let answer = lanes.read((to, &shown), stub, read(), timeout, since_progress).await;
        answer.map_err(|error| shown.check_refusal(error))
    }

    /// `None`: it has had no effect, and needs a call of its own.
    async fn call_on_lane(
        &self,
        to: &Endpoint,
        request: &AnyRequest,
        timeout: Duration,
    ) -> Result<Option<AnyAnswer>> {
        let call = request.to_small_call().filter(|_| !self.is_slow(to, timeout));
        let Some(call) = call.map(Box::new) else { return Ok(None) };
        let tagged = || wire::TaggedRead { call: Some(call), ..Default::default() };
        match self.on_lane(to, tagged, timeout).await? {
            None => Ok(None),
            Some(Answered::Call(answer)) if answer.response.is_some() => {
                Ok(answer.response.map(AnyAnswer::from))
            }
            Some(_) => Err(lane::without_result(to)),
        }
    }

    /// Whether the line to this node has recently been too slow for a transfer.
    fn is_slow(&self, to: &Endpoint, timeout: Duration) -> bool {
        self.since_progress(to).is_some_and(|since| since < timeout)
    }

    async fn call_alone(
        &self,
        to: &Endpoint,
        request: AnyRequest,
        timeout: Duration,
    ) -> Result<AnyAnswer> {
        let is_write = request.method().is_write();
        let (channel, attempt) = self.authorized(to, self.connections.for_calls(to)?)?;
        let call = rpc::call(channel, self.timed(to, request, timeout));
        self.within(to, timeout, is_write, call).await.map_err(|error| attempt.explain(error))
    }

    /// The connection for a stream, which has to keep the permit.
    fn connection_for(
        &self,
        to: &Endpoint,
        requests: &Requests,
    ) -> Result<(Connection, Option<OwnedSemaphorePermit>)> {
        let purpose = match (requests.method().name, requests.only()) {
            (_, Some(AnyRequest::Tail(tail))) if tail.offsets_only => {
                Purpose::Watches(crc32c::crc32c(tail.log.as_bytes()) % WATCH_CONNECTIONS)
            }
            ("Tail" | "AppendStream", _) => {
                let (connection, permit) = self.connections.for_lasting_stream(to)?;
                return Ok((connection, Some(permit)));
            }
            ("Export", _) => Purpose::Exports,
            ("Copy", _) => Purpose::Copies,
            _ => Purpose::Calls,
        };
        Ok((self.connections.for_purpose(to, purpose)?, None))
    }

    async fn stream_alone(
        &self,
        to: &Endpoint,
        requests: Requests,
        timeout: Duration,
    ) -> Result<Answers<AnyAnswer>> {
        let method = requests.method();
        let (connection, permit) = self.connection_for(to, &requests)?;
        let held_back = connection.held_back.clone();
        let (channel, attempt) = self.authorized(to, connection)?;
        let packer = self.packer;
        let balancer = self.balancer.clone();
        let requests = requests.edited(move |request| {
            packer.choose_forms_in(request);
            if let AnyRequest::AppendStream(request) = request {
                request.redirect = !balancer.needs_forwarding();
            }
        });
        // No timeout in the header, because proxies would apply it to the whole stream.
        let call = rpc::stream(channel, Request::new(requests));
        let answers = self.within(to, timeout, method.is_write(), call).await;
        let answers = answers.map_err(|error| attempt.explain(error))?;
        let answers = named(to, method.is_write(), answers).map(move |answer| {
            let _kept = &permit;
            attempt.shown.check_streamed(answer)
        });
        Ok(match method.name {
            // Their messages are large, except for the last one.
            "Read" | "ScanTable" => receive::queued(to, answers, Some(held_back)),
            "Tail" => receive::queued(to, answers, None),
            _ => answers.boxed(),
        })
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

#[async_trait]
impl Transport for GrpcTransport {
    async fn call_any(
        &self,
        to: &Endpoint,
        mut request: AnyRequest,
        timeout: Duration,
    ) -> Result<AnyAnswer> {
        self.packer.choose_forms_in(&mut request);
        let in_flight = request.can_be_small_call().then(|| self.small_calls.clone());
        // A call that is alone gains nothing on a lane. The headers of a lane may ask for redirects.
        let has_company = in_flight.as_ref().is_some_and(|count| Arc::strong_count(count) > 2);
        if has_company
            && !self.balancer.needs_forwarding()
            && let Some(answer) = self.call_on_lane(to, &request, timeout).await?
        {
            return Ok(answer);
        }
        if let AnyRequest::GetKeys(get) = &request
            && lane::is_small_get(get)
        {
            let get = || wire::TaggedRead { get: Some(get.clone()), ..Default::default() };
            if let Some(Answered::Rows(answer)) = self.on_lane(to, get, timeout).await? {
                return Ok(answer.into());
            }
        }
        // On the heap, so that it does not enlarge the future of calls that use a lane.
        Box::pin(self.call_alone(to, request, timeout)).await
    }

    async fn stream_any(
        &self,
        to: &Endpoint,
        requests: Requests,
        timeout: Duration,
    ) -> Result<Answers<AnyAnswer>> {
        if let Some(AnyRequest::Read(read)) = requests.only()
            && lane::is_small(read)
        {
            let read = || wire::TaggedRead { read: Some(read.clone()), ..Default::default() };
            if let Some(Answered::Ok(answer)) = self.on_lane(to, read, timeout).await? {
                return Ok(Box::pin(futures::stream::iter([Ok(answer.into())])));
            }
        }
        Box::pin(self.stream_alone(to, requests, timeout)).await
    }

    fn since_progress(&self, to: &Endpoint) -> Option<Duration> {
        self.connections.progress(to).age()
    }

    fn entrance(&self, to: &Endpoint) -> Option<Endpoint> {
        self.balancer.entrance(to)
    }
}
