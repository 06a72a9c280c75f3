//! One trunk: its unanswered requests, and the task that receives their answers.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture};
use quorate_proto::v1::{self as wire, append_stream_response::Result as Answer};
use tokio::sync::{Notify, mpsc, oneshot};

use super::{Event, lock};
use crate::{
    errors::{Effect, Error, Result},
    runtime::{self, Instant},
    transport::{Answers, Endpoint, Transport},
};

/// A trunk without answers for this long is either idle or broken.
pub(super) const QUIET: Duration = Duration::from_secs(5);

type Sender = mpsc::UnboundedSender<wire::AppendStreamRequest>;
type Opening = BoxFuture<'static, Result<Answers<wire::AppendStreamResponse>>>;

/// Unbounded, because a producer limits its unanswered batches.
pub(super) type Events = mpsc::UnboundedSender<Event>;

/// The client's end of an `AppendStream`.
pub(super) struct Stream {
    pub requests: Sender,
    pub opening: Opening,
    /// Whether a slow transfer to the node is advancing.
    pub is_advancing: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Stream {
    pub fn open(transport: &Arc<dyn Transport>, to: &Endpoint) -> Self {
        let (requests, sent) = mpsc::unbounded_channel();
        let opening = {
            let transport = transport.clone();
            let to = to.clone();
            async move { transport.duplex(&to, sent, QUIET).await }
        };
        let transport = transport.clone();
        let to = to.clone();
        let is_advancing = move || transport.since_progress(&to).is_some_and(|since| since < QUIET);
        Self { requests, opening: Box::pin(opening), is_advancing: Box::new(is_advancing) }
    }
}

/// Who waits for the answer to a request.
pub(super) enum Waiter {
    /// A producer, with the tag that it gave its request.
    Branch {
        tag: u64,
        events: Events,
    },
    Attempt(oneshot::Sender<Event>),
}

pub(super) struct Trunk {
    state: Mutex<State>,
    /// Makes the task check whether the trunk is still needed.
    changed: Notify,
}

pub(super) struct State {
    /// `None` after the end.
    requests: Option<Sender>,
    pub branches: Vec<Events>,
    /// Oldest first.
    unanswered: VecDeque<Waiter>,
    /// The number of answers so far, which is the tag of the next one.
    answers: u64,
    pub last_answer: Option<Instant>,
    /// The last answer, or the last request while no answer was due.
    alive: Instant,
    /// It serves those that use it already, and ends after them.
    is_retired: bool,
}

impl State {
    pub fn is_retired(&self) -> bool {
        self.is_retired
    }

    pub fn send(&mut self, append: Option<wire::AppendRequest>, waiter: Waiter) {
        // If the stream has ended, an event says why.
        let Some(requests) = &self.requests else { return };
        let tag = self.answers + self.unanswered.len() as u64;
        let _ = requests.send(wire::AppendStreamRequest { tag, append, redirect: false });
        if self.unanswered.is_empty() {
            self.alive = runtime::now();
        }
        self.unanswered.push_back(waiter);
    }

    /// The requests of a producer that has left don't count, because it sends them again elsewhere.
    pub fn is_needed(&self) -> bool {
        !self.branches.is_empty()
            || self.unanswered.iter().any(|waiter| matches!(waiter, Waiter::Attempt(_)))
    }

    /// Returns whether this is the answer to the oldest request.
    fn pass_on(&mut self, mut answer: wire::AppendStreamResponse) -> bool {
        if answer.tag != self.answers {
            return false;
        }
        let Some(waiter) = self.unanswered.pop_front() else { return false };
        self.answers += 1;
        self.alive = runtime::now();
        self.last_answer = Some(self.alive);
        if let Some(Answer::Error(detail)) = &answer.result {
            // The next stream presents the current token.
            self.is_retired |= detail.kind() == wire::ErrorKind::NotAuthenticated;
        }
        // The waiter may have left.
        match waiter {
            Waiter::Branch { tag, events } => {
                answer.tag = tag;
                drop(events.send(Event::Answer(answer)));
            }
            Waiter::Attempt(reply) => drop(reply.send(Event::Answer(answer))),
        }
        true
    }

    /// Tells all users why the stream has ended. Some of them may have left.
    fn end(&mut self, error: &Error, was_silent: bool) {
        self.is_retired = true;
        self.requests = None;
        for branch in std::mem::take(&mut self.branches) {
            drop(branch.send(Event::Ended { error: error.clone(), was_blocking: false }));
        }
        for (place, waiter) in std::mem::take(&mut self.unanswered).into_iter().enumerate() {
            if let Waiter::Attempt(reply) = waiter {
                let was_blocking = was_silent && place == 0;
                drop(reply.send(Event::Ended { error: error.clone(), was_blocking }));
            }
        }
    }
}

impl Trunk {
    /// Also returns the trunk's task, for the caller to spawn.
    pub fn new(to: Endpoint, stream: Stream) -> (Arc<Self>, BoxFuture<'static, ()>) {
        let Stream { requests, opening, is_advancing } = stream;
        let state = State {
            requests: Some(requests),
            branches: Vec::new(),
            unanswered: VecDeque::new(),
            answers: 0,
            last_answer: None,
            alive: runtime::now(),
            is_retired: false,
        };
        let trunk = Arc::new(Self { state: Mutex::new(state), changed: Notify::new() });
        let task = Task { trunk: trunk.clone(), to, is_advancing };
        (trunk, Box::pin(task.run(opening)))
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub fn retire(&self) {
        self.state().is_retired = true;
        self.changed.notify_one();
    }
}

struct Task {
    trunk: Arc<Trunk>,
    to: Endpoint,
    is_advancing: Box<dyn Fn() -> bool + Send + Sync>,
}

impl Task {
    async fn run(self, opening: Opening) {
        let opened = tokio::select! {
            biased;
            () = self.until_unused() => return,
            opened = opening => opened,
        };
        let mut answers = match opened {
            Ok(answers) => answers,
            Err(error) => return self.end(&error, false),
        };
        tokio::select! {
            biased;
            () = self.until_unused() => {}
            error = self.receive(&mut answers) => return self.end(&error, false),
            error = self.until_silent() => return self.end(&error, true),
        }
        let is_answered = self.trunk.state().unanswered.is_empty();
        drop(self);
        if is_answered {
            // Dropping the stream before its end would reset it. How it ends does not matter.
            let _ = runtime::timeout(QUIET, answers.next()).await;
        }
    }

    fn end(&self, error: &Error, was_silent: bool) {
        self.trunk.state().end(error, was_silent);
    }

    fn broken(&self, message: &str) -> Error {
        Error::broken(Effect::Unknown, message).at(self.to.as_str())
    }

    /// Passes on answers until the stream fails. The error applies to all unanswered requests.
    async fn receive(&self, answers: &mut Answers<wire::AppendStreamResponse>) -> Error {
        loop {
            let answer = match answers.next().await {
                Some(Ok(answer)) => answer,
                Some(Err(error)) if error.is_from_node() => return error,
                Some(Err(error)) => return error.with_effect(Effect::Unknown),
                None => return self.broken("the node ended the stream"),
            };
            let mut state = self.trunk.state();
            if !state.pass_on(answer) {
                return self.broken("the node answered an append out of order");
            }
            if state.is_retired {
                self.trunk.changed.notify_one();
            }
        }
    }

    async fn until_unused(&self) {
        loop {
            self.trunk.changed.notified().await;
            let state = self.trunk.state();
            if state.is_retired && !state.is_needed() {
                return;
            }
        }
    }

    /// Waits until an answer is overdue. Meanwhile, retires the trunk if it is idle.
    async fn until_silent(&self) -> Error {
        loop {
            let alive = self.trunk.state().alive;
            runtime::sleep_until(alive + QUIET).await;
            let is_advancing = (self.is_advancing)();
            let mut state = self.trunk.state();
            if state.alive > alive {
                continue;
            }
            if !state.unanswered.is_empty() && !is_advancing {
                return self.broken("the node has stopped answering writes");
            }
            state.alive = runtime::now();
            if !state.is_needed() {
                state.is_retired = true;
                self.trunk.changed.notify_one();
            }
        }
    }
}

/// A client can outlive the runtime of a task, and must then open another trunk.
impl Drop for Task {
    fn drop(&mut self) {
        self.end(&self.broken("the stream was closed"), false);
    }
}
