//! Why the identity in a frame is not accepted.

use quorate_proto::raft::v1 as pb;
use uuid::Uuid;

use crate::member::NodeId;

/// What to do about a copy.
const COPIES: &str = "A copy lacks what its original has voted and acknowledged since, so it must \
                      not run. If the other directory still exists, nothing is lost: start the \
                      node from it, and delete this data directory only when that node is ready. \
                      If not, this replica is lost: `quorate-node rebuild` copies \
                      all data from the others";

/// The text is for the operator of the refused node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error(
        "cluster id {theirs} differs from that of node {me}, {ours}: either cluster_id is wrong in \
         one of the two configurations, or an address in it belongs to another cluster"
    )]
    ForeignCluster {
        /// In the frame.
        theirs: Uuid,
        ours: Uuid,
        /// The node that refuses.
        me: NodeId,
    },
    /// Meant for another node.
    #[error(
        "the message was for node {target}, but this is node {me}: the caller has a wrong peer \
         address for node {target}"
    )]
    WrongTarget {
        /// In the frame.
        target: NodeId,
        /// The node that refuses.
        me: NodeId,
    },
    /// Two nodes with one id.
    #[error("node id {0} is used by two nodes: give each node its own node_id")]
    DuplicateId(NodeId),
    /// The id came back with another disk.
    #[error(
        "node {node} had disk {known}, but now has disk {now}: its data directory was lost, wiped \
         or swapped. A replica that has lost its votes must not come back under its old id. Put \
         the original data directory back. If it is gone, `quorate-node rebuild` copies all data \
         from the others, under a new id"
    )]
    ReplacedDisk {
        node: NodeId,
        /// The disk that is pinned for it.
        known: Uuid,
        /// The disk in the frame.
        now: Uuid,
    },
    /// A copy of the disk, or an old backup that was restored.
    #[error(
        "this data directory of node {node} is a copy, or an old one that was put back: the node \
         has since started from another one (start {start} here; node {me} knows of start \
         {newest}). {COPIES}"
    )]
    CopiedDisk {
        node: NodeId,
        /// The start that is refused.
        start: u64,
        /// The newest known one.
        newest: u64,
        /// The node that refuses.
        me: NodeId,
    },
    /// A copy of the disk of a node that is running.
    #[error(
        "node {node} is already running, at {address}: this data directory is a copy of that \
         node's. {COPIES}"
    )]
    RunsElsewhere {
        node: NodeId,
        /// Where it runs.
        address: String,
    },
    /// Its build can't apply what the groups hold.
    #[error(
        "node {node} runs {runs}, but the cluster's data was written by a newer version; install \
         at least {install} on it (format level {level})"
    )]
    TooOld {
        node: NodeId,
        runs: String,
        /// The highest level of a group of the refusing node.
        level: u32,
        /// The first version that can apply it.
        install: &'static str,
    },
    /// Its build does not support the floor, which no group here has reached yet.
    #[error(
        "node {node} runs {runs}, which can't run in one cluster with {}. Stop all nodes, and start \
         them with the new release",
        env!("CARGO_PKG_VERSION")
    )]
    BelowFloor { node: NodeId, runs: String },
    /// Removed from the cluster.
    #[error(
        "node {0} was removed from the cluster: don't use its id again, and keep its data \
         directory until the cluster has all of its replicas and has passed a deep verification"
    )]
    Removed(NodeId),
    /// No such group.
    #[error("there is no group {group}: no cluster has that many")]
    UnknownGroup {
        /// In the frame.
        group: u32,
    },
    /// Set up with different numbers of groups.
    #[error(
        "the caller has {theirs} groups, node {me} has {ours}: the number of groups is fixed when \
         the cluster is created and must be the same in every configuration"
    )]
    GroupCount {
        theirs: u32,
        ours: u32,
        /// The node that refuses.
        me: NodeId,
    },
    /// A field is missing or has the wrong length.
    #[error("the message has no valid {0}")]
    Malformed(&'static str),
    /// [`crate::peer::book`] is full.
    #[error("node {me} already knows {limit} node ids, which is the limit")]
    TooManyNodes {
        /// [`crate::peer::book::MAX_NODES`].
        limit: usize,
        /// The node that refuses.
        me: NodeId,
    },
    /// An unknown node. Not a refusal: the caller has to send a Hello first.
    #[error("node {0} has not sent a Hello yet")]
    Stranger(NodeId),
    /// A start other than the known one. Not a refusal either: a Hello shows which one is newer.
    #[error("node {0} has not sent a Hello since its start")]
    OtherStart(NodeId),
}

impl Mismatch {
    /// The reason in the protocol; `None` if a Hello settles it, which is no refusal.
    #[must_use]
    pub fn reason(&self) -> Option<pb::IdentityReason> {
        use pb::IdentityReason as Reason;
        Some(match self {
            Self::ForeignCluster { .. } => Reason::ForeignCluster,
            Self::WrongTarget { .. } => Reason::WrongTarget,
            Self::DuplicateId(_) => Reason::DuplicateId,
            Self::ReplacedDisk { .. } => Reason::ReplacedDisk,
            Self::UnknownGroup { .. } => Reason::UnknownGroup,
            Self::GroupCount { .. } => Reason::GroupCount,
            Self::Malformed(_) => Reason::Malformed,
            Self::TooManyNodes { .. } => Reason::TooManyNodes,
            Self::CopiedDisk { .. } | Self::RunsElsewhere { .. } => Reason::CopiedDisk,
            Self::Removed(_) => Reason::Removed,
            Self::TooOld { .. } => Reason::TooOld,
            // `TooOld` stops the peer, so one upgraded node would stop the old majority.
            Self::BelowFloor { .. } => Reason::Malformed,
            Self::Stranger(_) | Self::OtherStart(_) => return None,
        })
    }

    /// As an error frame.
    #[must_use]
    pub fn to_frame(&self) -> pb::PeerError {
        let (kind, reason) = match self.reason() {
            Some(reason) => (pb::peer_error::Kind::Identity, reason),
            None => (pb::peer_error::Kind::HelloFirst, pb::IdentityReason::Unspecified),
        };
        pb::PeerError { kind: kind.into(), message: self.to_string(), reason: reason.into() }
    }
}
