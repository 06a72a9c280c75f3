//! A trunk is an append stream that the producers of a topic's partitions share.
//!
//! Batches that are ready together then leave in one write, and the leader proposes them as one Raft entry. A node
//! answers a stream in order, so each group has its own trunk: one without a quorum delays no other.
//!
//! To a producer, its [`Branch`] behaves like a stream of its own. It gets the answers to its requests, and then the
//! reason why the trunk has ended.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, Weak},
};

use futures::StreamExt;
use quorate_proto::v1 as wire;
use tokio::sync::{mpsc, oneshot};

use super::link::{Event, Opening, Sender};
use crate::{
    errors::{Effect, Error},
    runtime::{self, Instant},
    transport::Endpoint,
};

/// The trunks that producers can join, by node and group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trunks(Arc<Mutex<HashMap<(Endpoint, u32), Weak<Trunk>>>>);

/// Where a producer finds its trunk.
#[derive(Clone, Debug)]
pub(crate) struct Sharing {
    pub trunks: Trunks,
    /// The group of the producer's log, as last reported.
    pub group: u32,
}

/// It lives as long as it has a branch.
struct Trunk {
    requests: Sender,
    state: Arc<Mutex<State>>,
    /// Dropping it stops the task that receives the answers.
    _in_use: oneshot::Sender<()>,
}

/// Unbounded, because a producer limits its unanswered batches.
type Events = mpsc::UnboundedSender<Event>;

#[derive(Default)]
struct State {
    branches: Vec<Events>,
    /// Oldest first.
    unanswered: VecDeque<Unanswered>,
    /// The number of answers so far, which is the tag of the next one.
    answers: u64,
    last_answer: Option<Instant>,
    /// No further producer may join.
    is_retired: bool,
}

struct Unanswered {
    /// The tag that the producer gave its request.
    tag: u64,
    events: Events,
}

/// One producer's part of a trunk.
pub(super) struct Branch {
    trunk: Arc<Trunk>,
    events: Events,
    received: mpsc::UnboundedReceiver<Event>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("nothing panics while holding it")
}

impl Sharing {
    /// Joins the group's trunk to a node. If there is none, `open` provides its stream.
    pub(super) fn join(&self, to: &Endpoint, open: impl FnOnce() -> (Sender, Opening)) -> Branch {
        let (events, received) = mpsc::unbounded_channel();
        let key = (to.clone(), self.group);
        let mut trunks = lock(&self.trunks.0);
        if let Some(trunk) = trunks.get(&key).and_then(Weak::upgrade) {
            let has_joined = lock(&trunk.state).admit(&events);
            if has_joined {
                return Branch { trunk, events, received };
            }
        }
        let (requests, opening) = open();
        let (in_use, unused) = oneshot::channel();
        let state = State { branches: vec![events.clone()], ..State::default() };
        let state = Arc::new(Mutex::new(state));
        let trunk = Arc::new(Trunk { requests, state: state.clone(), _in_use: in_use });
        trunks.retain(|_, trunk| trunk.strong_count() > 0);
        trunks.insert(key, Arc::downgrade(&trunk));
        let to = to.clone();
        runtime::spawn(async move {
            tokio::select! {
                biased;
                _ = unused => {}
                () = receive(&state, &to, opening) => {}
            }
        });
        Branch { trunk, events, received }
    }
}

/// Passes each answer to its producer, and the end of the stream to all of them.
async fn receive(state: &Mutex<State>, to: &Endpoint, opening: Opening) {
    let mut answers = match opening.await {
        Ok(answers) => answers,
        Err(error) => return lock(state).end(|| Event::Opened(Err(error.clone()))),
    };
    let error = loop {
        let answer = match answers.next().await {
            Some(Ok(answer)) => answer,
            Some(Err(error)) => break Some(error),
            None => break None,
        };
        if !lock(state).pass_on(answer) {
            let error = Error::broken(Effect::Unknown, "the node answered an append out of order");
            break Some(error.at(to.as_str()));
        }
    };
    lock(state).end(|| Event::Answer(error.clone().map(Err)));
}

impl State {
    /// Returns whether the producer has joined.
    fn admit(&mut self, events: &Events) -> bool {
        if self.is_retired {
            return false;
        }
        if self.branches.len() == self.branches.capacity() {
            self.branches.retain(|branch| !branch.is_closed());
        }
        self.branches.push(events.clone());
        true
    }

    /// Returns whether this is the answer to the oldest request.
    fn pass_on(&mut self, answer: wire::AppendStreamResponse) -> bool {
        let oldest = self.unanswered.pop_front().filter(|_| answer.tag == self.answers);
        let Some(Unanswered { tag, events }) = oldest else { return false };
        self.answers += 1;
        self.last_answer = Some(runtime::now());
        // The producer may have left.
        let _ = events.send(Event::Answer(Some(Ok(wire::AppendStreamResponse { tag, ..answer }))));
        true
    }

    fn end(&mut self, reason: impl Fn() -> Event) {
        self.is_retired = true;
        for branch in self.branches.drain(..) {
            // The producer may have left.
            let _ = branch.send(reason());
        }
    }
}

impl Branch {
    pub(super) fn send(&self, request: wire::AppendStreamRequest) {
        let mut state = lock(&self.trunk.state);
        let tag = state.answers + state.unanswered.len() as u64;
        state.unanswered.push_back(Unanswered { tag: request.tag, events: self.events.clone() });
        // Under the lock, so that both queues have the same order. If the stream has ended, an event says why.
        let _ = self.trunk.requests.send(wire::AppendStreamRequest { tag, ..request });
    }

    /// Cancel safe.
    pub(super) async fn event(&mut self) -> Event {
        self.received.recv().await.expect("the branch has a sender itself")
    }

    /// When the node last answered any producer on the trunk.
    pub(super) fn last_answer(&self) -> Option<Instant> {
        lock(&self.trunk.state).last_answer
    }

    /// Makes producers that join later open a new stream, which presents the current token.
    pub(super) fn retire(&self) {
        lock(&self.trunk.state).is_retired = true;
    }
}

#[cfg(test)]
#[path = "trunk_tests.rs"]
mod tests;
