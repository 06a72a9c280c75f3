//! The calling side of an append session: turns openraft's requests into frames, and replies into
//! results.
//!
//! openraft enforces no deadline here, so this does: a request without a reply within the deadline
//! ends the stream with `Unreachable`, and openraft backs off and starts another. On a slow line, the
//! deadline counts from the last progress.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use futures::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use openraft::errors::RPCError;
use parking_lot::{Mutex, MutexGuard};
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::planted;

use super::{
    client::{CallError, PeerClient},
    confirmed::{Asked, Confirmed, Lost},
    network::rpc_error,
    options::MAX_FRAME_ENTRY_BYTES,
    stats::PeerStats,
    transport::{PeerAddress, TransportError},
    wire::{
        AppendRefusal, AppendRequest, AppendResult, append_frame, append_result, split_request,
    },
};
use crate::{
    member::ReplicaId,
    raft::types::{TypeConfig, alias::RaftLogId},
    runtime::{self, Instant},
};

/// A frame without a reply.
struct Sent {
    /// When it was taken from openraft.
    at: Instant,
    asked: Asked,
    /// The peer's log reaches at least this log id once it has stored this frame.
    last: Option<RaftLogId>,
}

/// The frames without a reply, oldest first. Shared between the sending and the receiving half;
/// never locked across an await.
#[derive(Clone, Default)]
struct InFlight(Arc<Mutex<VecDeque<Sent>>>);

impl InFlight {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Sent>> {
        self.0.lock()
    }

    fn push(&self, part: &AppendRequest, asked: Asked) {
        self.lock().push_back(Sent { at: runtime::now(), asked, last: part.last_log_id() });
    }

    fn oldest(&self) -> Option<Instant> {
        self.lock().front().map(|sent| sent.at)
    }

    /// Removes the oldest frame, which was answered.
    fn answered(&self) -> Option<Sent> {
        self.lock().pop_front()
    }

    /// A planted fault: what was sent counts as stored, once a reply has shown that the logs match.
    fn sent_after(&self, reported: &mut Option<RaftLogId>) -> Option<RaftLogId> {
        let last = self.lock().back().and_then(|sent| sent.last).filter(|_| reported.is_some());
        let newer = last.filter(|_| last > *reported);
        *reported = newer.or(*reported);
        newer
    }
}

pub(super) struct AppendStream {
    client: Arc<PeerClient>,
    to: PeerAddress,
    group: u32,
    confirmed: Confirmed,
    replies: BoxStream<'static, Result<pb::AppendReplyFrame, TransportError>>,
    in_flight: InFlight,
    deadline: Duration,
    /// Set while frames are in flight. It is not reset with each reply: when it fires, it is set
    /// again for the frame that is the oldest by then.
    alarm: Option<BoxFuture<'static, ()>>,
    /// Only for a planted fault: the last entry that was reported to openraft as stored.
    reported: Option<RaftLogId>,
    done: bool,
}

impl AppendStream {
    pub(super) fn new<S>(
        client: Arc<PeerClient>,
        to: PeerAddress,
        replica: ReplicaId,
        confirmed: Confirmed,
        input: S,
    ) -> Self
    where
        S: Stream<Item = AppendRequest> + Send + 'static,
    {
        let in_flight = InFlight::default();
        let (sent, session) = (in_flight.clone(), client.next_session());
        let (identity, group) = (client.me().frame_to(to.node_id, replica), replica.group.0);
        let requests = confirmed.clone();
        let frames = input.flat_map(move |request| {
            let asked = requests.request(request.vote.leader_id.term);
            let parts = split_request(request, MAX_FRAME_ENTRY_BYTES);
            let (sent, identity) = (sent.clone(), identity.clone());
            stream::iter(parts.into_iter().map(move |part| {
                sent.push(&part, asked);
                append_frame(Some(identity.clone()), session, part)
            }))
        });
        let replies = client.transport().append(&to, group, frames.boxed());
        let deadline = client.options().append_deadline;
        Self {
            client,
            to,
            group,
            confirmed,
            replies,
            in_flight,
            deadline,
            alarm: None,
            reported: None,
            done: false,
        }
    }

    /// The result for openraft; `None` if a planted fault has already reported it.
    fn result(
        &self,
        reply: Result<pb::AppendReplyFrame, TransportError>,
    ) -> Result<Option<AppendResult>, CallError> {
        let reply = reply?;
        self.client.check_reply(&self.to, reply.identity.as_ref())?;
        match append_result(&reply) {
            Ok(Ok(result)) => {
                if let Some(sent) = self.in_flight.answered() {
                    self.check_confirmed(sent.asked, &result)?;
                }
                if let Ok(matched) = &result
                    && self.reported.is_some()
                    && *matched <= self.reported
                {
                    return Ok(None);
                }
                Ok(Some(result))
            }
            Ok(Err(error)) => Err(self.client.remote(&self.to, error)),
            Err(source) => Err(self.client.malformed(&self.to, source)),
        }
    }

    /// Checks that the peer still has what it has confirmed.
    fn check_confirmed(&self, asked: Asked, result: &AppendResult) -> Result<(), CallError> {
        match result {
            Ok(Some(matched)) => self.confirmed.matches(asked, matched.index),
            Err(AppendRefusal::Conflict { log_id: at, .. }) => {
                if let Err(lost) = self.confirmed.conflicts(asked, at.index) {
                    return Err(self.lost_entries(lost, at.index));
                }
            }
            Ok(None) | Err(AppendRefusal::HigherVote(_)) => {}
        }
        Ok(())
    }

    fn lost_entries(&self, lost: Lost, conflict: u64) -> CallError {
        let (by, group, confirmed) = (self.to.node_id, self.group, lost.confirmed);
        PeerStats::count(&self.client.stats().lost_confirmed);
        let error = CallError::LostEntries { by, group, confirmed, conflict };
        if lost.first {
            tracing::error!(peer = by, address = %self.to.address, "{error}");
        }
        error
    }

    /// Fails if the oldest frame is overdue. Otherwise `cx` is woken when it will be.
    fn check_deadline(&mut self, cx: &mut Context<'_>) -> Result<(), TransportError> {
        loop {
            let Some(oldest) = self.in_flight.oldest() else {
                self.alarm = None;
                return Ok(());
            };
            let mut left = self.deadline.saturating_sub(runtime::now() - oldest);
            if left.is_zero()
                && let Some(age) = self.client.transport().append_progress_age(self.to.node_id)
            {
                left = self.deadline.saturating_sub(age);
            }
            if left.is_zero() {
                PeerStats::count(&self.client.stats().timeouts);
                return Err(TransportError::Timeout(self.deadline));
            }
            let alarm = self.alarm.get_or_insert_with(|| Box::pin(runtime::sleep(left)));
            if alarm.poll_unpin(cx).is_pending() {
                return Ok(());
            }
            self.alarm = None;
        }
    }
}

impl Stream for AppendStream {
    type Item = Result<AppendResult, RPCError<TypeConfig>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.done {
            return Poll::Ready(None);
        }
        let result = loop {
            // This also polls the sending half.
            match self.replies.poll_next_unpin(cx) {
                Poll::Ready(Some(reply)) => match self.result(reply) {
                    Ok(Some(result)) => {
                        if let Ok(matched) = &result
                            && planted::is("ack_on_send")
                        {
                            self.reported = (*matched).max(self.reported);
                        }
                        break Ok(result);
                    }
                    Ok(None) => {}
                    Err(error) => break Err(error),
                },
                Poll::Ready(None) => {
                    self.done = true;
                    return Poll::Ready(None);
                }
                Poll::Pending if planted::is("ack_on_send") => {
                    let this = &mut *self;
                    match this.in_flight.sent_after(&mut this.reported) {
                        Some(sent) => break Ok(Ok(Some(sent))),
                        None => return Poll::Pending,
                    }
                }
                Poll::Pending => match self.check_deadline(cx) {
                    Ok(()) => return Poll::Pending,
                    Err(overdue) => break Err(overdue.into()),
                },
            }
        };
        // The session ends with the first result that is not a success, on both sides.
        self.done = !matches!(result, Ok(Ok(_)));
        Poll::Ready(Some(result.map_err(|e| rpc_error(&e))))
    }
}
