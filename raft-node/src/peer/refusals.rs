//! The peers that refuse this node. Some refusals mean that it must stop.

use std::collections::BTreeMap;

use quorate_proto::raft::v1 as pb;
use tokio::sync::watch;

use crate::member::NodeId;

/// A peer's refusal of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// Where the peer was called.
    pub address: String,
    /// The peer's reason.
    pub reason: pb::IdentityReason,
    /// What is wrong and what to do, for the operator of this node.
    pub message: String,
}

impl Refusal {
    /// Whether this node must stop and show the message. It must if its disk is not the pinned one
    /// or is a copy, so that votes and acknowledged entries may be missing; if it was removed from
    /// the cluster; or if its build can't apply what the others do. The other reasons are errors in
    /// a configuration, possibly in the peer's, and stopping a healthy node would make them worse.
    #[must_use]
    pub fn must_stop(&self) -> bool {
        use pb::IdentityReason::{CopiedDisk, Removed, ReplacedDisk, TooOld};
        matches!(self.reason, ReplacedDisk | CopiedDisk | Removed | TooOld)
    }
}

/// The current refusals by peer. An entry is removed when the peer accepts this node again.
#[derive(Debug)]
pub struct Refusals {
    by: watch::Sender<BTreeMap<NodeId, Refusal>>,
}

impl Default for Refusals {
    fn default() -> Self {
        Self { by: watch::Sender::new(BTreeMap::new()) }
    }
}

impl Refusals {
    /// Watches the current refusals.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<BTreeMap<NodeId, Refusal>> {
        self.by.subscribe()
    }

    /// Adds a refusal, and logs it the first time.
    pub(super) fn record(&self, by: NodeId, refusal: Refusal) {
        self.by.send_if_modified(|all| {
            if all.get(&by) == Some(&refusal) {
                return false;
            }
            // A refusal that stops the node is its last log line anyway.
            if !refusal.must_stop() {
                tracing::error!(peer = by, address = %refusal.address, reason = ?refusal.reason,
                    "a peer refuses this node: {}", refusal.message);
            }
            all.insert(by, refusal);
            true
        });
    }

    pub(super) fn clear(&self, by: NodeId) {
        self.by.send_if_modified(|all| all.remove(&by).is_some());
    }
}
