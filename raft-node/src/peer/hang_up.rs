//! Notices that a peer's control stream has ended, and finds out whether its process is gone.
//!
//! Only two things show that: its machine refuses a connection, or another start of the node
//! answers. A bad link causes timeouts, resets and TLS errors too, so they prove nothing.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use quorate_proto::raft::v1 as pb;
use quorate_state_machine::planted;

use super::{
    client::{Identified, PeerClient},
    endpoint::{PeerEndpoint, Shared},
    identity::check,
    transport::{PeerAddress, TransportError},
};
use crate::{member::NodeId, raft::suspicion::Gone, runtime};

/// How many times a peer is called, and the pause in between. One call is too few, because a dying
/// process closes its sockets one after the other, and may still accept a connection.
const CALLS: u32 = 20;
const CALL_EVERY: Duration = Duration::from_millis(5);

/// The timeout of one call. A refusal takes one round trip, which may cross an ocean.
const ANSWER_WITHIN: Duration = Duration::from_millis(250);

/// A peer's control stream has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HangUp {
    pub node: NodeId,
    /// The tag of the start that had opened the stream; 0 if its build does not number its starts.
    start: u64,
}

/// Lives as long as a control stream, and reports a [`HangUp`] when it is dropped.
pub struct StreamWatch {
    endpoint: Weak<Shared>,
    caller: Option<pb::Identity>,
}

impl StreamWatch {
    #[must_use]
    pub fn new(endpoint: &PeerEndpoint) -> Self {
        Self { endpoint: Arc::downgrade(&endpoint.shared), caller: None }
    }

    /// Learns the caller from the stream's first frame.
    pub fn saw(&mut self, frame: &pb::ControlFrame) {
        if self.caller.is_none() {
            self.caller.clone_from(&frame.identity);
        }
    }
}

impl Drop for StreamWatch {
    fn drop(&mut self) {
        let Some(endpoint) = self.endpoint.upgrade() else { return };
        let Some(caller) = &self.caller else { return };
        // This also ignores the stream of an earlier start. After a loss of power that may end
        // seconds later, when the node leads again.
        if let Ok(node) = check(&endpoint.me, &endpoint.book, Some(caller)) {
            endpoint.host.report(HangUp { node, start: caller.start });
        }
    }
}

impl HangUp {
    /// Calls the peer, whose address in the members list is `address`. Returns `None` if its
    /// process still runs, or if that remains unknown.
    pub async fn investigate(self, client: &PeerClient, address: String) -> Option<Gone> {
        let to = client.route(&PeerAddress { node_id: self.node, address });
        for _ in 0..CALLS {
            let called = runtime::now();
            let answer = client.try_identify(&to, ANSWER_WITHIN).await;
            let gone = Gone { round_trip: called.elapsed() };
            match answer {
                Ok(Some(Identified { start })) => {
                    let tag = start.map_or(0, |start| start.tag());
                    return (tag != self.start).then_some(gone);
                }
                Ok(None) | Err(TransportError::Timeout(_)) => return None,
                Err(TransportError::ConnectionRefused(_)) => return Some(gone),
                Err(_) if planted::is("reset_counts_as_gone") => return Some(gone),
                Err(_) => runtime::sleep(CALL_EVERY).await,
            }
        }
        None
    }
}
