//! Forwards the appends of a stream. Those for one leader share a stream to it, which keeps their order.

use std::{collections::BTreeMap, sync::Arc};

use quorate_proto::{
    rpc::{self, AnyAnswer, Requests},
    v1::{
        AppendResponse, AppendStreamRequest, AppendStreamResponse, Effect,
        append_stream_response::Result as Answer,
    },
};
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, transport::Channel};

use super::{
    Errand,
    writes::{self, Destination},
};
use crate::{
    api::{context::Deadline, errors::ApiError},
    member::NodeId,
    raft::group::Leader,
    runtime,
    write::admission::Permit,
};

/// An append that waits for the leader's answer.
struct Unanswered {
    reply: oneshot::Sender<Result<AppendResponse, ApiError>>,
    _permit: Permit,
}

/// The stream to one leader. The window of the caller's stream bounds both queues.
struct LeaderStream {
    /// The principal in the stream's headers.
    principal: Option<String>,
    requests: mpsc::UnboundedSender<AppendStreamRequest>,
    /// In the order of the requests.
    unanswered: mpsc::UnboundedSender<Unanswered>,
}

/// The streams to leaders that one caller's stream has needed. They end when this is dropped.
#[derive(Default)]
pub(in crate::api) struct LeaderStreams(BTreeMap<NodeId, LeaderStream>);

/// An append that was sent to its leader.
pub(in crate::api) struct Forwarded {
    to: Destination,
    deadline: Deadline,
    answer: oneshot::Receiver<Result<AppendResponse, ApiError>>,
}

impl LeaderStreams {
    /// # Errors
    /// The append was not sent, and has no effect.
    pub(in crate::api) fn send(
        &mut self,
        errand: Errand<'_>,
        to: Destination,
        mut request: AppendStreamRequest,
    ) -> Result<Forwarded, ApiError> {
        let bytes = prost::Message::encoded_len(&request);
        let permit = writes::admit(errand.context, errand.caller, bytes)?;
        if let Some(append) = &mut request.append {
            append.timeout_ms = (errand.deadline.left().as_millis() as u64).max(1);
        }
        let is_usable = |stream: &LeaderStream| {
            !stream.unanswered.is_closed()
                && stream.principal.as_deref() == errand.caller.known_as()
        };
        if !self.0.get(&to.leader.id).is_some_and(is_usable) {
            self.0.insert(to.leader.id, LeaderStream::open(errand, &to.leader)?);
        }
        let stream = &self.0[&to.leader.id];
        let (reply, answer) = oneshot::channel();
        // If the stream has just ended, `answer` reports that.
        if stream.unanswered.send(Unanswered { reply, _permit: permit }).is_ok() {
            let _ = stream.requests.send(request);
        }
        Ok(Forwarded { to, deadline: errand.deadline, answer })
    }
}

impl LeaderStream {
    fn open(errand: Errand<'_>, leader: &Leader) -> Result<Self, ApiError> {
        let connection = errand.context.relay.connect(&leader.client_address)?;
        let (requests, unsent) = mpsc::unbounded_channel();
        let (unanswered, mut waiting) = mpsc::unbounded_channel();
        let call =
            errand.stream_request(Requests::many(UnboundedReceiverStream::new(unsent)), &[])?;
        let leader = leader.clone();
        runtime::spawn(async move {
            let why = receive(&leader, connection, call, &mut waiting).await;
            waiting.close();
            while let Some(append) = waiting.recv().await {
                // The caller may be gone.
                let _ = append.reply.send(Err(why.clone()));
            }
        });
        Ok(Self { principal: errand.caller.known_as().map(str::to_owned), requests, unanswered })
    }
}

/// Passes on the leader's answers until its stream ends. Returns the error for the appends that are left.
async fn receive(
    leader: &Leader,
    connection: Arc<Channel>,
    call: Request<Requests>,
    waiting: &mut mpsc::UnboundedReceiver<Unanswered>,
) -> ApiError {
    let mut answers = match rpc::stream((*connection).clone(), call).await {
        Ok(answers) => answers.into_inner(),
        Err(status) => return ApiError::of_replica(leader.id, &status, Effect::Unknown),
    };
    loop {
        let result = match answers.message().await {
            Ok(Some(AnyAnswer::AppendStreamResponse(AppendStreamResponse {
                result: Some(result),
                ..
            }))) => result,
            Ok(_) => return writes::unexpected_answer(leader),
            Err(status) => return ApiError::of_replica(leader.id, &status, Effect::Unknown),
        };
        let Ok(append) = waiting.try_recv() else { return writes::unexpected_answer(leader) };
        // The caller may be gone.
        let _ = append.reply.send(match result {
            Answer::Ok(appended) => Ok(appended),
            Answer::Error(refusal) => Err(ApiError::passed_on(leader.id, refusal)),
        });
    }
}

impl Forwarded {
    /// Waits for the leader's answer.
    pub(in crate::api) async fn answer(self) -> Result<AppendResponse, ApiError> {
        let Self { to, deadline, answer } = self;
        let answer =
            async { answer.await.unwrap_or_else(|_| Err(writes::unexpected_answer(&to.leader))) };
        deadline.run(answer, Effect::Unknown).await.map_err(|error| to.explain(error))
    }
}
