//! Why a call to a peer failed.

use quorate_proto::raft::v1 as pb;

use crate::{
    member::NodeId,
    peer::{book::BookError, identity::Mismatch, transport::TransportError, wire::WireError},
};

/// A call to a peer failed. Whether it took effect there is unknown, unless the variant says so.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// It was not delivered or not answered.
    #[error(transparent)]
    Transport(#[from] TransportError),
    /// The peer does not accept this node; no effect. Also reported through
    /// [`crate::peer::refusals`].
    #[error("node {by} at {address} refuses this node: {message}")]
    Refused {
        by: NodeId,
        /// Where it was called.
        address: String,
        /// The peer's reason.
        reason: pb::IdentityReason,
        message: String,
    },
    /// A different node answered. Its answer was not used.
    #[error("the process at {address} is not the node {node} that this node knows: {mismatch}")]
    Impostor {
        /// The node that was called.
        node: NodeId,
        /// Where it was called.
        address: String,
        mismatch: Mismatch,
    },
    /// The peer's build can't apply what the groups here hold. Nothing is sent to it.
    #[error(transparent)]
    TooOld(Mismatch),
    /// The peer answered with an error.
    #[error("node {by} answered: {message}")]
    Remote {
        by: NodeId,
        /// The kind of error.
        kind: pb::peer_error::Kind,
        message: String,
    },
    /// The peer's answer is invalid.
    #[error("node {by} sent a malformed answer: {source}")]
    Malformed {
        by: NodeId,
        /// What is invalid.
        source: WireError,
    },
    /// The peer's disk has lost entries that the peer had confirmed as durable. Nothing is sent to
    /// it.
    #[error(
        "node {by} had confirmed group {group} up to entry {confirmed}, but entry {conflict} is \
         missing there: its disk has lost durable data, possibly votes too. Stop that node, \
         and rebuild it (`quorate-node rebuild` on its machine)"
    )]
    LostEntries {
        by: NodeId,
        group: u32,
        /// The last entry that it had confirmed.
        confirmed: u64,
        /// An entry that it lacks.
        conflict: u64,
    },
    /// The peer's disk could not be recorded, so nothing is sent to it.
    #[error(transparent)]
    Book(BookError),
}
