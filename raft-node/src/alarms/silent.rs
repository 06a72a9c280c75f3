//! Which nodes don't answer this one.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::member::NodeId;

#[derive(Debug, Default)]
pub struct Silent(Mutex<BTreeSet<NodeId>>);

impl Silent {
    /// Records whether a node answered a call.
    pub fn called(&self, node: NodeId, answered: bool) {
        let mut silent = self.0.lock();
        match answered {
            true => silent.remove(&node),
            false => silent.insert(node),
        };
    }

    /// Forgets nodes that are no longer members.
    pub fn keep(&self, members: impl Fn(NodeId) -> bool) {
        self.0.lock().retain(|node| members(*node));
    }

    /// The nodes that did not answer the last call.
    #[must_use]
    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.lock().iter().copied().collect()
    }
}
