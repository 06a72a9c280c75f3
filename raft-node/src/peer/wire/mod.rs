//! Converts openraft's messages to frames of `quorate.raft.v1` and back.
//!
//! Encoding moves the payloads ([`bytes::Bytes`]) out of openraft's message, so nothing is copied.
//! Decoding checks everything that openraft takes for granted: a leader's vote is committed,
//! entries are consecutive, and terms never decrease. A violation would panic in openraft; here it
//! is a [`WireError`] for the sender.

mod append;
mod election;
mod ids;
mod membership;
mod snapshot;
#[cfg(test)]
mod tests;

pub use append::{
    append_frame, append_request, append_result, append_result_frame, frame_bytes, split_request,
};
pub use election::{
    resolve_transfer, transfer_frame, transfer_reply, transfer_reply_frame, transfer_request,
    vote_frame, vote_reply, vote_reply_frame, vote_request,
};
pub use ids::{log_id, log_id_frame, vote, vote_to_frame};
pub use snapshot::{snapshot_meta, snapshot_meta_bytes};

use crate::raft::types::TypeConfig;

/// A leader's entries, or its heartbeat.
pub type AppendRequest = openraft::raft::AppendEntriesRequest<TypeConfig>;
/// A follower's answer to an [`AppendRequest`]: the last log id that matches and is durable, or why
/// the request was refused.
pub type AppendResult = openraft::raft::AppendResult<TypeConfig>;
/// Why a follower refused an [`AppendRequest`].
pub type AppendRefusal = openraft::raft::AppendError<TypeConfig>;
/// A candidate's request, real or pre-vote.
pub type VoteRequest = openraft::raft::VoteRequest<TypeConfig>;
pub type VoteResponse = openraft::raft::VoteResponse<TypeConfig>;
/// A leader asks another node to take over.
pub type TransferRequest = openraft::raft::TransferLeaderRequest<TypeConfig>;
pub type TransferResponse = openraft::raft::TransferLeaderResponse<TypeConfig>;
/// Why a node did not take over.
pub type TransferRefusal = openraft::raft::TransferLeaderError<TypeConfig>;

/// A frame that no correct peer sends.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// A required field is missing.
    #[error("{0} is missing")]
    Missing(&'static str),
    /// Fields contradict each other or the protocol.
    #[error("{0}")]
    Inconsistent(String),
    /// Bytes inside a field (a membership, a snapshot's meta) do not decode.
    #[error("{what} does not decode: {why}")]
    Undecodable {
        what: &'static str,
        /// The decoder's error.
        why: String,
    },
}

fn inconsistent<T>(what: impl Into<String>) -> Result<T, WireError> {
    Err(WireError::Inconsistent(what.into()))
}
