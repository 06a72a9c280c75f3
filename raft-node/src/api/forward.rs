//! `ON_UNMET_FORWARD`: this node sends a read on to the leader, within the limits of
//! [`crate::read::forward`]. The answer is the leader's own, including its header.

use std::{collections::HashMap, time::Duration};

use futures::StreamExt;
use parking_lot::Mutex;
use quorate_proto::cluster::WRONG_CLUSTER;
use quorate_proto::v1::{
    Consistency, DescribeLogRequest, DescribeLogResponse, ErrorKind, GetKeysRequest,
    GetKeysResponse, OnUnmet, ReadRequest, log_service_client::LogServiceClient,
};
use quorate_state_machine::types::GroupId;
use tonic::{Code, Request, Status, transport::Channel};

use super::{
    cluster_check,
    context::{Context, Deadline},
    errors::ApiError,
    read::{Answers, offering},
};
use crate::{
    connections::dial::Dialer,
    read::forward::{ForwardLimits, ForwardPermit, NotForwarded},
};

/// Longest time to connect to a leader.
const CONNECT: Duration = Duration::from_secs(1);

/// Largest message: one `Read` message, or one batch.
const MAX_MESSAGE_BYTES: usize = 16 * 1024 * 1024;

/// The node's connections to leaders, and their limits.
#[derive(Default)]
pub struct Forwarder {
    dialer: Dialer,
    limits: ForwardLimits,
    /// By address. There is one for each node at most.
    channels: Mutex<HashMap<String, Channel>>,
}

impl Forwarder {
    /// Calls leaders through `dialer`.
    #[must_use]
    pub fn new(dialer: Dialer) -> Self {
        Self { dialer, ..Self::default() }
    }

    /// The limits, for `Status` and metrics.
    #[must_use]
    pub fn limits(&self) -> &ForwardLimits {
        &self.limits
    }

    fn client(&self, address: &str) -> Result<LogServiceClient<Channel>, ApiError> {
        let mut channels = self.channels.lock();
        let channel = match channels.get(address) {
            Some(channel) => channel.clone(),
            None => {
                let channel = self
                    .dialer
                    .channel(address, CONNECT)
                    .map_err(|e| ApiError::internal(format!("leader address {address:?}: {e}")))?;
                channels.insert(address.to_owned(), channel.clone());
                channel
            }
        };
        Ok(LogServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES))
    }
}

/// Does the request ask to be forwarded if it can't be served here?
pub(super) fn requested(consistency: Option<&Consistency>) -> bool {
    consistency.is_some_and(|c| c.on_unmet() == OnUnmet::Forward)
}

/// Is the read to be forwarded after this refusal?
pub(super) fn applies(consistency: Option<&Consistency>, error: &ApiError) -> bool {
    let kinds = [ErrorKind::TooStale, ErrorKind::NotLeader, ErrorKind::Unavailable];
    requested(consistency) && kinds.contains(&error.0.kind())
}

/// Permission to forward a read, and a client of the leader. Without them the caller gets `why`,
/// the refusal that made it necessary.
fn begin(
    context: &Context,
    group: GroupId,
    why: &ApiError,
) -> Result<(ForwardPermit, LogServiceClient<Channel>), ApiError> {
    if context.access.is_enforced(context)? {
        // The leader must authenticate the reader itself, and not take another node's word for it.
        let mut error = why.clone();
        error.0.message += ". It was not forwarded: in this cluster callers must authenticate to the leader directly";
        return Err(error);
    }
    let replica = context.replicas.get(group)?;
    let reader = &replica.reader;
    let leader = reader.group().leader().filter(|l| l.id != context.node_id);
    let Some(leader) = leader.filter(|l| !l.client_address.is_empty()) else {
        return Err(why.clone());
    };
    let permit =
        context.forwarder.limits.begin(leader.id, reader.freshness().now()).map_err(|no| {
            context.metrics.forwarded(match no {
                NotForwarded::Budget => "budget",
                NotForwarded::Open => "open",
            });
            offering(context, group, why.clone()).not_forwarded(no)
        })?;
    Ok((permit, context.forwarder.client(&leader.client_address)?))
}

/// The leader waits instead of forwarding the read, so that no read goes in circles.
fn for_the_leader(consistency: Option<Consistency>) -> Option<Consistency> {
    consistency.map(|c| Consistency { on_unmet: OnUnmet::Wait.into(), ..c })
}

/// Its deadline ends before the caller's. If the caller timed out first, a leader that does not
/// answer could not be told from a caller that went away.
fn request<T>(context: &Context, message: T, deadline: Deadline) -> Request<T> {
    let left = deadline.left();
    let mut request = Request::new(message);
    request.set_timeout(left - left / 8);
    cluster_check::mark(context, &mut request);
    request
}

/// Reports the result to the circuit breaker. A refusal with details is the leader's answer.
/// Without them, or from another cluster, it is not, and the caller gets `why`, the refusal that
/// made forwarding necessary.
fn record<T>(
    context: &Context,
    group: GroupId,
    permit: ForwardPermit,
    result: Result<T, Status>,
    why: ApiError,
) -> Result<T, Status> {
    match result {
        Err(status)
            if status.details().is_empty() || status.metadata().contains_key(WRONG_CLUSTER) =>
        {
            context.metrics.forwarded("failed");
            match status.code() {
                Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
                    permit.failed(context.replicas.first().reader.freshness().now());
                }
                // The leader is up, and would answer other reads.
                _ => permit.succeeded(),
            }
            Err(offering(context, group, why).forwarding_failed(&status).into())
        }
        answered => {
            permit.succeeded();
            context.metrics.forwarded("answered");
            answered
        }
    }
}

pub(super) async fn read(
    context: &Context,
    group: GroupId,
    message: ReadRequest,
    deadline: Deadline,
    why: ApiError,
) -> Result<Answers, Status> {
    let (permit, mut client) = begin(context, group, &why)?;
    let message = ReadRequest { consistency: for_the_leader(message.consistency), ..message };
    let first = async {
        let mut stream = client.read(request(context, message, deadline)).await?.into_inner();
        let first = stream.message().await?;
        let first = first.ok_or_else(|| Status::internal("an answer without a header"))?;
        Ok((first, stream))
    }
    .await;
    let (first, rest) = record(context, group, permit, first, why)?;
    let header = first.header.clone().unwrap_or_default();
    let stream = futures::stream::once(std::future::ready(Ok(first))).chain(rest);
    Ok((Box::pin(stream), header))
}

pub(super) async fn describe(
    context: &Context,
    group: GroupId,
    message: DescribeLogRequest,
    deadline: Deadline,
    why: ApiError,
) -> Result<DescribeLogResponse, Status> {
    let (permit, mut client) = begin(context, group, &why)?;
    let message =
        DescribeLogRequest { consistency: for_the_leader(message.consistency), ..message };
    let answer = client.describe_log(request(context, message, deadline)).await;
    Ok(record(context, group, permit, answer, why)?.into_inner())
}

pub(super) async fn get(
    context: &Context,
    message: GetKeysRequest,
    deadline: Deadline,
    why: ApiError,
) -> Result<GetKeysResponse, Status> {
    let (_, group) = context.locate(&message.log)?;
    let (permit, mut client) = begin(context, group, &why)?;
    let message = GetKeysRequest { consistency: for_the_leader(message.consistency), ..message };
    let answer = client.get_keys(request(context, message, deadline)).await;
    Ok(record(context, group, permit, answer, why)?.into_inner())
}
