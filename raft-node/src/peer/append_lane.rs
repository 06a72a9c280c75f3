//! The receiving side of an append lane: one stream of frames for all groups, and one openraft
//! append stream for each session of a group.
//!
//! The lane never waits for a group: frames go into the queue of their session at once, and replies
//! are sent as the groups finish. The caller's window for each group bounds the queues. If a caller
//! exceeds it, no frames are read until replies have been sent.
//!
//! The whole lane is one `Stream`, so it ends with its connection and needs no task.

use std::{
    collections::{HashMap, VecDeque},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use futures::{
    Stream, StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use quorate_proto::raft::v1::{self as pb, append_reply_frame::Result as Reply, peer_error::Kind};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

use super::{
    endpoint::{Shared, check_own_vote, error},
    handler::{HandlerError, PeerHandler},
    options::MAX_MESSAGE_BYTES,
    wire::{AppendRequest, AppendResult, append_request, append_result_frame, frame_bytes},
};
use crate::member::NodeId;

/// Group and session number.
type Key = (u32, u64);
/// A result of a session; `None` when it has ended.
type Step = (Key, Option<Result<AppendResult, HandlerError>>);

struct Session {
    /// The node that gets the replies.
    caller: NodeId,
    /// Dropped when a newer session of the group starts or the lane closes.
    requests: Option<mpsc::UnboundedSender<AppendRequest>>,
    /// Sequence number and size of the frames without a reply, in order.
    waiting: VecDeque<(u64, usize)>,
}

pub(super) struct AppendLane {
    shared: Arc<Shared>,
    /// `None` once the caller is gone.
    frames: Option<BoxStream<'static, pb::AppendFrame>>,
    /// The newest session of each group.
    newest: HashMap<u32, u64>,
    /// Sessions that still yield results.
    sessions: HashMap<Key, Session>,
    results: SelectAll<BoxStream<'static, Step>>,
    /// Replies that can go out.
    ready: VecDeque<pb::AppendReplyFrame>,
    /// The size of all frames without a reply.
    waiting_bytes: usize,
    /// Above this, no more frames are read.
    limit_bytes: usize,
}

impl AppendLane {
    pub(super) fn new(shared: Arc<Shared>, frames: BoxStream<'static, pb::AppendFrame>) -> Self {
        let groups = shared.me.groups;
        // What a caller with the same settings may have in flight, plus one oversized frame.
        let limit_bytes =
            shared.options.group_window_bytes(groups) * groups as usize + MAX_MESSAGE_BYTES;
        Self {
            shared,
            frames: Some(frames),
            newest: HashMap::new(),
            sessions: HashMap::new(),
            results: SelectAll::new(),
            ready: VecDeque::new(),
            waiting_bytes: 0,
            limit_bytes,
        }
    }

    /// Passes a frame to its session, or queues an error as its reply.
    fn accept(&mut self, frame: pb::AppendFrame) {
        let (caller, group) = frame.identity.as_ref().map_or((0, 0), |i| (i.from, i.group));
        let seq = frame.seq;
        if let Err(error) = self.try_accept(frame) {
            let identity = self.shared.me.frame(caller, group);
            self.ready.push_back(error_reply(identity, seq, error));
        }
    }

    fn try_accept(&mut self, frame: pb::AppendFrame) -> Result<(), pb::PeerError> {
        let (from, handler) = self.shared.route(frame.identity.as_ref())?;
        let group = frame.identity.as_ref().map_or(0, |i| i.group);
        let (seq, bytes, number) = (frame.seq, frame_bytes(&frame), frame.session);
        let request = append_request(frame)?;
        check_own_vote(from, request.vote.leader_id.voted_for)?;
        self.start_if_new((group, number), from, handler.as_ref());
        let session = self.sessions.get_mut(&(group, number)).ok_or_else(|| ended(number))?;
        let requests = session.requests.as_ref().ok_or_else(|| ended(number))?;
        requests.send(request).map_err(|_| ended(number))?;
        session.waiting.push_back((seq, bytes));
        self.waiting_bytes += bytes;
        Ok(())
    }

    fn start_if_new(&mut self, key: Key, caller: NodeId, handler: &dyn PeerHandler) {
        let (group, number) = key;
        match self.newest.get(&group) {
            Some(newest) if *newest >= number => return,
            // The older session gets no more requests, but its open ones are answered.
            Some(older) => {
                if let Some(session) = self.sessions.get_mut(&(group, *older)) {
                    session.requests = None;
                }
            }
            None => {}
        }
        let (requests, queue) = mpsc::unbounded_channel();
        let results = handler.append_stream(UnboundedReceiverStream::new(queue).boxed());
        self.results.push(
            results
                .map(move |r| (key, Some(r)))
                .chain(stream::once(std::future::ready((key, None))))
                .boxed(),
        );
        self.newest.insert(group, number);
        let session = Session { caller, requests: Some(requests), waiting: VecDeque::new() };
        self.sessions.insert(key, session);
    }

    fn finish(&mut self, (key, result): Step) {
        let Some(result) = result else { return self.close(key) };
        let Some(session) = self.sessions.get_mut(&key) else { return };
        let Some((seq, bytes)) = session.waiting.pop_front() else {
            tracing::error!(group = key.0, "a group answered an append that was not sent");
            return;
        };
        self.waiting_bytes -= bytes;
        let identity = self.shared.me.frame(session.caller, key.0);
        self.ready.push_back(match result {
            Ok(result) => append_result_frame(Some(identity), seq, &result),
            Err(e) => error_reply(identity, seq, e.into()),
        });
    }

    /// To be called when a session has ended: the frames after its last result were not processed.
    fn close(&mut self, key: Key) {
        let Some(session) = self.sessions.remove(&key) else { return };
        for (seq, bytes) in session.waiting {
            self.waiting_bytes -= bytes;
            let identity = self.shared.me.frame(session.caller, key.0);
            self.ready.push_back(error_reply(identity, seq, ended(key.1)));
        }
    }
}

fn ended(session: u64) -> pb::PeerError {
    error(Kind::SessionEnded, format!("append session {session} has ended"))
}

fn error_reply(identity: pb::Identity, seq: u64, error: pb::PeerError) -> pb::AppendReplyFrame {
    pb::AppendReplyFrame { identity: Some(identity), seq, result: Some(Reply::Error(error)) }
}

impl Stream for AppendLane {
    type Item = pb::AppendReplyFrame;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let lane = &mut *self;
        loop {
            if let Some(reply) = lane.ready.pop_front() {
                return Poll::Ready(Some(reply));
            }
            if let Poll::Ready(Some(step)) = lane.results.poll_next_unpin(cx) {
                lane.finish(step);
                continue;
            }
            // Replies go first: they free capacity for the next frame.
            if lane.waiting_bytes > lane.limit_bytes {
                return Poll::Pending;
            }
            let Some(frames) = &mut lane.frames else {
                let done = lane.results.is_empty();
                return if done { Poll::Ready(None) } else { Poll::Pending };
            };
            match frames.poll_next_unpin(cx) {
                Poll::Ready(Some(frame)) => lane.accept(frame),
                Poll::Ready(None) => {
                    lane.frames = None;
                    for session in lane.sessions.values_mut() {
                        session.requests = None;
                    }
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    }
}
