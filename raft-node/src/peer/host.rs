//! What peers may ask about this node. Filled in while the node starts: a group's core is built
//! with a network that already needs the node.

use std::{
    collections::BTreeMap,
    future::ready,
    sync::{Arc, OnceLock},
};

use futures::{FutureExt, future::BoxFuture};
use parking_lot::RwLock;
use quorate_proto::raft::v1 as pb;
use quorate_state_machine::{store::ReadView, types::GroupId};
use tokio::sync::broadcast;

use super::{builds::Builds, handler::PeerHandler, hang_up::HangUp, rows::Verification};
use crate::{
    clock::AgreedClock,
    member::{NodeId, ReplicaId},
};

/// How many hang-ups may wait to be investigated.
const HANG_UPS: usize = 64;

type Removed = dyn Fn(NodeId) -> BoxFuture<'static, bool> + Send + Sync;
type Addresses = dyn Fn(NodeId) -> Vec<String> + Send + Sync;

type Placement = dyn Fn(pb::PlacementCall) -> BoxFuture<'static, pb::NodeReport> + Send + Sync;

type Leadership =
    dyn Fn(pb::LeadershipCall) -> BoxFuture<'static, Option<pb::LeadershipReply>> + Send + Sync;

/// Takes a group, and whether the view has to be proven current.
type Views = dyn Fn(GroupId, bool) -> BoxFuture<'static, Result<ReadView, String>> + Send + Sync;

type Verifier = dyn Fn(GroupId) -> BoxFuture<'static, Result<Verification, String>> + Send + Sync;

/// Takes a group, and the node to ask unless it is this one.
type Copies = dyn Fn(
        GroupId,
        Option<NodeId>,
        pb::CopyQuestion,
    ) -> BoxFuture<'static, Result<Vec<pb::CopyReply>, String>>
    + Send
    + Sync;

pub struct HostTable {
    client_address: String,
    peer_address: String,
    /// The groups of which the disk holds neither vote nor entry. None until the node has read its
    /// logs, which is the safe answer: no other node creates a group on top of an unknown history.
    fresh: RwLock<Vec<u32>>,
    /// The first members, as configured.
    nodes: RwLock<Vec<NodeId>>,
    builds: Arc<Builds>,
    /// Gives Hellos this node's time, and takes that of their answers.
    clock: OnceLock<Arc<AgreedClock>>,
    /// Looks up whether a node was removed, once the groups are running.
    removed: OnceLock<Box<Removed>>,
    /// Looks up a node's peer addresses in the members lists.
    addresses: RwLock<Option<Box<Addresses>>>,
    /// The number of groups that the cluster was created with.
    initial_groups: u32,
    /// The groups that are running, by number.
    groups: RwLock<BTreeMap<u32, (ReplicaId, Arc<dyn PeerHandler>)>>,
    /// Answers calls about placement, once the groups are running.
    placement: OnceLock<Box<Placement>>,
    /// Answers calls about hand-overs and drains, once the groups are running.
    leadership: OnceLock<Box<Leadership>>,
    /// Shows states to peers that repair theirs, once the groups are running.
    views: OnceLock<Box<Views>>,
    /// Tells peers whether a state is intact, once the groups are running.
    verifier: OnceLock<Box<Verifier>>,
    /// Finds out which members have a record, once the groups are running.
    copies: OnceLock<Box<Copies>>,
    hang_ups: broadcast::Sender<HangUp>,
}

impl HostTable {
    /// A table without running groups.
    #[must_use]
    pub fn new(initial_groups: u32, peer_address: String, client_address: String) -> Self {
        Self {
            clock: OnceLock::new(),
            client_address,
            peer_address,
            fresh: RwLock::default(),
            nodes: RwLock::default(),
            builds: Arc::default(),
            removed: OnceLock::new(),
            addresses: RwLock::default(),
            initial_groups,
            groups: RwLock::default(),
            placement: OnceLock::new(),
            leadership: OnceLock::new(),
            views: OnceLock::new(),
            verifier: OnceLock::new(),
            copies: OnceLock::new(),
            hang_ups: broadcast::Sender::new(HANG_UPS),
        }
    }

    /// Compares clocks in all Hellos from now on.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_clock(&self, clock: Arc<AgreedClock>) {
        assert!(self.clock.set(clock).is_ok(), "invariant: a node has one clock");
    }

    pub(super) fn clock(&self) -> Option<&AgreedClock> {
        self.clock.get().map(Arc::as_ref)
    }

    /// The builds of this node and its peers.
    #[must_use]
    pub fn builds(&self) -> &Arc<Builds> {
        &self.builds
    }

    /// Yields the peers whose control streams end after this call.
    #[must_use]
    pub fn hang_ups(&self) -> broadcast::Receiver<HangUp> {
        self.hang_ups.subscribe()
    }

    pub(super) fn report(&self, hang_up: HangUp) {
        // Nobody listens while the node starts or stops.
        let _ = self.hang_ups.send(hang_up);
    }

    /// Makes a group reachable, or (`None`) unreachable.
    pub fn set_group(&self, replica: ReplicaId, handler: Option<Arc<dyn PeerHandler>>) {
        let mut groups = self.groups.write();
        match handler {
            Some(handler) => groups.insert(replica.group.0, (replica, handler)),
            None => groups.remove(&replica.group.0),
        };
    }

    /// Sets what answers calls about placement.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_placement(&self, answer: Box<Placement>) {
        assert!(
            self.placement.set(answer).is_ok(),
            "invariant: a node puts its groups together once"
        );
    }

    /// `None` while the node is starting.
    pub(super) async fn placement(&self, call: pb::PlacementCall) -> Option<pb::NodeReport> {
        Some(self.placement.get()?(call).await)
    }

    /// Sets what answers calls about hand-overs and drains.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_leadership(&self, answer: Box<Leadership>) {
        assert!(
            self.leadership.set(answer).is_ok(),
            "invariant: a node puts its groups together once"
        );
    }

    /// `None` while the node is starting or stopping.
    pub(super) async fn leadership(&self, call: pb::LeadershipCall) -> Option<pb::LeadershipReply> {
        self.leadership.get()?(call).await
    }

    /// Sets where the views for peers come from.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_views(&self, views: Box<Views>) {
        assert!(self.views.set(views).is_ok(), "invariant: a node puts its groups together once");
    }

    pub(super) async fn view(&self, group: GroupId, current: bool) -> Result<ReadView, String> {
        self.views.get().ok_or("the node is starting")?(group, current).await
    }

    /// Sets what verifies a state for a peer.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_verifier(&self, verifier: Box<Verifier>) {
        assert!(
            self.verifier.set(verifier).is_ok(),
            "invariant: a node puts its groups together once"
        );
    }

    pub(super) async fn verify(&self, group: GroupId) -> Result<Verification, String> {
        self.verifier.get().ok_or("the node is starting")?(group).await
    }

    /// Sets what answers questions about the copies of a record.
    ///
    /// # Panics
    /// On the second call.
    pub fn set_copies(&self, copies: Box<Copies>) {
        assert!(self.copies.set(copies).is_ok(), "invariant: a node puts its groups together once");
    }

    pub(super) async fn copies(
        &self,
        group: GroupId,
        asked: Option<NodeId>,
        question: pb::CopyQuestion,
    ) -> Result<Vec<pb::CopyReply>, String> {
        self.copies.get().ok_or("the node is starting")?(group, asked, question).await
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
    pub fn set_addresses(&self, of: impl Fn(NodeId) -> Vec<String> + Send + Sync + 'static) {
        *self.addresses.write() = Some(Box::new(of));
    }

    /// Sets the groups of which the disk holds neither vote nor entry.
    pub fn set_fresh_groups(&self, fresh: impl IntoIterator<Item = u32>) {
        let fresh = fresh.into_iter().collect();
        *self.fresh.write() = fresh;
    }

    /// A group, or `None` while it is not running.
    pub(super) fn group(&self, group: u32) -> Option<(ReplicaId, Arc<dyn PeerHandler>)> {
        self.groups.read().get(&group).cloned()
    }

    /// Whether the disk holds neither vote nor entry of any group.
    pub(super) fn fresh(&self) -> bool {
        self.fresh.read().len() == self.initial_groups as usize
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
        self.addresses.read().as_ref().map_or_else(Vec::new, |of| of(node))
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
