//! To a producer, its branch behaves like a stream of its own. It gets the answers to its requests, and then the
//! reason why the trunk has ended.

use std::sync::Arc;

use quorate_proto::v1 as wire;
use tokio::sync::mpsc;

use super::{
    Scope, Trunks,
    stream::{Events, Stream, Trunk, Waiter},
};
use crate::{client::Shared, errors::Error, runtime::Instant, transport::Endpoint};

/// What a trunk tells its users.
#[expect(clippy::large_enum_variant, reason = "almost all events are answers")]
pub(crate) enum Event {
    Answer(wire::AppendStreamResponse),
    Ended {
        /// Its effect is that of all unanswered requests.
        error: Error,
        /// The node was silent, and all other requests waited for the answer to this single attempt.
        was_blocking: bool,
    },
}

/// One producer's part of a trunk.
pub(crate) struct Branch {
    trunk: Arc<Trunk>,
    events: Events,
    received: mpsc::UnboundedReceiver<Event>,
}

impl Shared {
    /// Joins the group's trunk to a node.
    pub(crate) fn branch(&self, to: &Endpoint, group: u32) -> Branch {
        self.trunks.join(to, group, || Stream::open(self.transport_to(to), to))
    }
}

impl Trunks {
    pub(super) fn join(&self, to: &Endpoint, group: u32, open: impl FnOnce() -> Stream) -> Branch {
        let (events, received) = mpsc::unbounded_channel();
        let scope = Scope::Group(group);
        let trunk = self.enter(to, scope, open, |state| state.branches.push(events.clone()));
        Branch { trunk, events, received }
    }
}

impl Branch {
    pub(crate) fn send(&self, request: wire::AppendStreamRequest) {
        let waiter = Waiter::Branch { tag: request.tag, events: self.events.clone() };
        self.trunk.state().send(request.append, waiter);
    }

    /// Cancel safe.
    pub(crate) async fn event(&mut self) -> Event {
        self.received.recv().await.expect("the branch has a sender itself")
    }

    /// When the node last answered anybody on the trunk.
    pub(crate) fn last_answer(&self) -> Option<Instant> {
        self.trunk.state().last_answer
    }

    /// Makes later users open a new stream.
    pub(crate) fn retire(&self) {
        self.trunk.retire();
    }
}

impl Drop for Branch {
    fn drop(&mut self) {
        let mut state = self.trunk.state();
        state.branches.retain(|branch| !branch.same_channel(&self.events));
        let is_needed = state.is_needed();
        drop(state);
        if !is_needed {
            self.trunk.retire();
        }
    }
}
