//! What peers may ask about this node. Filled in while the node starts: a group's core is built
//! with a network that already needs the node.

use std::{
    future::ready,
    sync::{Arc, OnceLock},
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::RwLock;

use super::{builds::Builds, handler::PeerHandler};
use crate::member::NodeId;

type Removed = dyn Fn(NodeId) -> BoxFuture<'static, bool> + Send + Sync;
type Addresses = dyn Fn(NodeId) -> Vec<String> + Send + Sync;

pub struct HostTable {
    client_address: String,
    peer_address: String,
    /// The groups of which the disk holds neither vote nor entry. None until the node has read its
    /// logs, which is the safe answer: no other node creates a group on top of an unknown history.
    fresh: RwLock<Vec<u32>>,
    /// The first members, as configured.
    nodes: RwLock<Vec<NodeId>>,
    builds: Arc<Builds>,
    /// Looks up whether a node was removed, once the groups are running.
    removed: OnceLock<Box<Removed>>,
    /// Looks up a node's peer addresses in the members lists.
    addresses: OnceLock<Box<Addresses>>,
    /// By number; `None` while a group is not running.
    groups: RwLock<Vec<Option<Arc<dyn PeerHandler>>>>,
}

impl HostTable {
    /// A table for `groups` groups, none of them running.
    #[must_use]
    pub fn new(groups: u32, peer_address: String, client_address: String) -> Self {
        let groups = RwLock::new((0..groups).map(|_| None).collect());
        let (fresh, nodes) = (RwLock::default(), RwLock::default());
        let (builds, removed, addresses) = (Arc::default(), OnceLock::new(), OnceLock::new());
        Self { client_address, peer_address, fresh, nodes, builds, removed, addresses, groups }
    }

    /// The builds of this node and its peers.
    #[must_use]
    pub fn builds(&self) -> &Arc<Builds> {
        &self.builds
    }

    /// Makes a group reachable, or (`None`) unreachable.
    ///
    /// # Panics
    /// If there is no such group.
    pub fn set_group(&self, group: u32, handler: Option<Arc<dyn PeerHandler>>) {
        let mut groups = self.groups.write();
        let place = groups.get_mut(group as usize).expect("invariant: the group exists");
        *place = handler;
    }

    /// Sets the ids of the nodes in the configuration.
    pub fn set_nodes(&self, nodes: impl IntoIterator<Item = NodeId>) {
        let nodes = nodes.into_iter().collect();
        *self.nodes.write() = nodes;
    }

    /// Sets how to look up whether a node was removed.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_removed(
        &self,
        removed: impl Fn(NodeId) -> BoxFuture<'static, bool> + Send + Sync + 'static,
    ) {
        let first = self.removed.set(Box::new(removed)).is_ok();
        assert!(first, "invariant: a node puts its groups together once");
    }

    /// Sets how to look up the peer addresses of a node. Certificates that name no node are checked
    /// against these addresses.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_addresses(&self, of: impl Fn(NodeId) -> Vec<String> + Send + Sync + 'static) {
        let first = self.addresses.set(Box::new(of)).is_ok();
        assert!(first, "invariant: a node puts its groups together once");
    }

    /// Sets the groups of which the disk holds neither vote nor entry.
    pub fn set_fresh_groups(&self, fresh: impl IntoIterator<Item = u32>) {
        let fresh = fresh.into_iter().collect();
        *self.fresh.write() = fresh;
    }

    /// A group, or `None` while it is not running.
    pub(super) fn group(&self, group: u32) -> Option<Arc<dyn PeerHandler>> {
        let groups = self.groups.read();
        groups.get(group as usize).cloned().flatten()
    }

    /// Whether the disk holds neither vote nor entry of any group.
    pub(super) fn fresh(&self) -> bool {
        let groups = self.groups.read().len();
        self.fresh.read().len() == groups
    }

    /// The groups of which the disk holds neither vote nor entry.
    pub(super) fn fresh_groups(&self) -> Vec<u32> {
        self.fresh.read().clone()
    }

    /// The node ids of the first membership, as configured here. With an empty list no cluster is
    /// created.
    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.nodes.read().clone()
    }

    /// Whether `node` was removed from the cluster: it was a member and is on no committed members
    /// list. False while that is unknown.
    pub(super) fn removed(&self, node: NodeId) -> BoxFuture<'static, bool> {
        self.removed.get().map_or_else(|| ready(false).boxed(), |removed| removed(node))
    }

    /// The peer addresses that the members lists have for `node`.
    pub(super) fn addresses(&self, node: NodeId) -> Vec<String> {
        self.addresses.get().map_or_else(Vec::new, |of| of(node))
    }

    /// This node's `host:port` for clients.
    pub(super) fn client_address(&self) -> String {
        self.client_address.clone()
    }

    /// This node's `host:port` for peers.
    pub(super) fn peer_address(&self) -> String {
        self.peer_address.clone()
    }
}
