//! Relays the calls that read one log.

use std::sync::Arc;

use futures::{
    StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use quorate_proto::v1::{
    self as wire, Consistency, Effect, Level, ReadHeader, log_service_client::LogServiceClient,
};
use quorate_state_machine::types::GroupId;
use tonic::{Request, Response, Status, Streaming, transport::Channel};

use super::{Errand, MAX_ANSWER_BYTES, concerns_the_replica, is_needed, unmet};
use crate::{
    api::{
        access::{Credentials, Needs},
        context::{Context, open},
        errors::ApiError,
        metadata,
    },
    member::NodeId,
};

/// A request that reads one log.
pub(in crate::api) trait LogRead: Needs + Clone + Send + Sync + 'static {
    type Answer: Send;

    fn target(&self) -> (&str, Option<&Consistency>);

    fn consistency_mut(&mut self) -> Option<&mut Consistency>;

    fn send(
        channel: Channel,
        request: Request<Self>,
    ) -> BoxFuture<'static, Result<Response<Self::Answer>, Status>>;
}

/// A message of an answer.
pub(in crate::api) trait Headed: Send + 'static {
    fn header(&mut self) -> &mut Option<ReadHeader>;
}

macro_rules! log_reads {
    ($($rpc:ident($request:ident.$log:ident) -> $answer:ty;)+) => {
        $(impl LogRead for wire::$request {
            type Answer = $answer;

            fn target(&self) -> (&str, Option<&Consistency>) {
                (&self.$log, self.consistency.as_ref())
            }

            fn consistency_mut(&mut self) -> Option<&mut Consistency> {
                self.consistency.as_mut()
            }

            fn send(channel: Channel, request: Request<Self>) -> BoxFuture<'static, Result<Response<$answer>, Status>> {
                let mut client = LogServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_BYTES);
                Box::pin(async move { client.$rpc(request).await })
            }
        })+
    };
}

log_reads! {
    describe_log(DescribeLogRequest.name) -> wire::DescribeLogResponse;
    describe_cursors(DescribeCursorsRequest.log) -> wire::DescribeCursorsResponse;
    get_keys(GetKeysRequest.log) -> wire::GetKeysResponse;
    read(ReadRequest.log) -> Streaming<wire::ReadResponse>;
    tail(TailRequest.log) -> Streaming<wire::ReadResponse>;
    scan_table(ScanTableRequest.log) -> Streaming<wire::ScanTableResponse>;
}

macro_rules! headed {
    ($($answer:ident),+) => {
        $(impl Headed for wire::$answer {
            fn header(&mut self) -> &mut Option<ReadHeader> {
                &mut self.header
            }
        })+
    };
}

headed!(
    DescribeLogResponse,
    DescribeCursorsResponse,
    GetKeysResponse,
    ReadResponse,
    ScanTableResponse
);

/// The group of a request that has to be relayed.
pub(in crate::api) fn elsewhere(context: &Context, request: &impl LogRead) -> Option<GroupId> {
    let layout = Some(context.replicas.layout()).filter(|layout| layout.heir() > 0)?;
    Some(GroupId(layout.group_of(request.target().0))).filter(|group| is_needed(context, *group))
}

/// Asks the group's replicas in turn.
pub(in crate::api) async fn ask<Q: LogRead>(
    errand: Errand<'_>,
    group: GroupId,
    message: &Q,
) -> Result<(NodeId, Q::Answer, Arc<Channel>), ApiError> {
    let (log, consistency) = message.target();
    errand.context.locate(log)?;
    let is_relaxed =
        consistency.is_some_and(|asked| matches!(asked.level(), Level::Bounded | Level::Eventual));
    // A replica does not forward a relayed read again.
    let nearby = is_relaxed && !unmet::requested(consistency);
    let mut failure = None;
    for to in errand.replicas(group, nearby) {
        let request = errand.request(message.clone(), &[group])?;
        match errand.call(&to, Effect::None, |channel| Q::send(channel, request)).await {
            Ok((answer, connection)) => return Ok((to.id, answer, connection)),
            Err(error) if concerns_the_replica(&error) => failure = Some(error.about_group(group)),
            Err(error) => return Err(error.in_group(group)),
        }
    }
    Err(failure.unwrap_or_else(|| errand.context.replicas.absent(group).into()))
}

/// Callers choose their node by `zone` and `drained`, so those have to describe this one.
fn mark(context: &Context, group: GroupId, answer: &mut impl Headed) {
    let Some(header) = answer.header() else { return };
    header.replicas =
        context.replicas.holders(group).into_iter().map(|node| node.client_address).collect();
    (header.zone, header.drained) = (context.zone.clone(), context.drained.until_ms().is_some());
}

/// Relays a call with one answer. Boxed, so that the futures of local reads don't grow.
pub(in crate::api) fn unary<Q: LogRead<Answer: Headed>>(
    context: &Context,
    group: GroupId,
    request: Request<Q>,
) -> BoxFuture<'_, Result<Response<Q::Answer>, Status>> {
    Box::pin(async move {
        let (caller, message, deadline) = open(context, request).await?;
        let (_, mut answer, _) =
            ask(Errand::new(context, &caller, deadline), group, &message).await?;
        mark(context, group, &mut answer);
        Ok(Response::from_parts(
            metadata::of(answer.header().as_slice()),
            answer,
            Default::default(),
        ))
    })
}

/// The rest of a relayed stream.
struct Rest<Q, T> {
    context: Arc<Context>,
    credentials: Credentials,
    message: Q,
    group: GroupId,
    node: NodeId,
    answers: Streaming<T>,
    _connection: Arc<Channel>,
}

impl<Q: LogRead, T: Headed> Rest<Q, T> {
    /// The replica knows only the principal, so a revoked token has to be noticed here.
    async fn next(&mut self) -> Result<Option<T>, ApiError> {
        let answer = self
            .context
            .stop
            .run_until_cancelled(self.answers.message())
            .await
            .ok_or_else(ApiError::shutting_down)?;
        let mut answer =
            answer.map_err(|status| ApiError::of_replica(self.node, &status, Effect::None))?;
        self.context.access.authorize(&self.context, &self.credentials, &self.message)?;
        answer.iter_mut().for_each(|answer| mark(&self.context, self.group, answer));
        Ok(answer)
    }
}

/// Relays a call with a stream of answers. The deadline is for the first one.
pub(in crate::api) fn stream<Q: LogRead<Answer = Streaming<T>>, T: Headed>(
    context: Arc<Context>,
    group: GroupId,
    request: Request<Q>,
) -> BoxFuture<'static, Result<Response<BoxStream<'static, Result<T, Status>>>, Status>> {
    Box::pin(async move {
        let credentials = Credentials::of(&request);
        let (caller, message, deadline) = open(&context, request).await?;
        let (node, answers, _connection) =
            ask(Errand::new(&context, &caller, deadline), group, &message).await?;
        let mut rest = Rest { context, credentials, message, group, node, answers, _connection };
        let first = deadline.run(rest.next(), Effect::None).await?;
        let mut first = first
            .ok_or_else(|| ApiError::internal(format!("node {node} answered without a header")))?;
        let metadata = metadata::of(first.header().as_slice());
        let rest = stream::try_unfold(rest, |mut rest| async move {
            Ok(rest.next().await?.map(|answer| (answer, rest)))
        });
        Ok(Response::from_parts(
            metadata,
            stream::iter([Ok(first)]).chain(rest).boxed(),
            Default::default(),
        ))
    })
}
