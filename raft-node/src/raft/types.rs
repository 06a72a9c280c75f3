//! The types that openraft is instantiated with.

use std::fmt;

use bytes::Bytes;
use quorate_state_machine::outcome::Outcome;
use serde::{Deserialize, Serialize};

use crate::member::{Listed, NodeId};

/// A packed Raft entry (`quorate_state_machine::entry`). The proposer encodes it, and nothing
/// encodes it again.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryData(pub Bytes);

impl fmt::Debug for EntryData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EntryData({} bytes)", self.0.len())
    }
}

impl fmt::Display for EntryData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

/// One outcome per command of the entry, in order; empty for blank and membership entries.
///
/// openraft requires serde. But outcomes never leave the process, since every replica computes
/// them, so the content is skipped.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct EntryOutcomes {
    /// In command order.
    #[serde(skip)]
    pub outcomes: Vec<Outcome>,
}

impl fmt::Display for EntryOutcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} outcomes", self.outcomes.len())
    }
}

/// Our instantiation of openraft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TypeConfig;

impl openraft::RaftTypeConfig for TypeConfig {
    type D = EntryData;
    type R = EntryOutcomes;
    type NodeId = NodeId;
    type Node = Listed;
    type Term = u64;
    /// Allows one leader per term, so that a term is a fencing token. openraft's default,
    /// `leader_id_adv`, allows two.
    type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, NodeId>;
    type Vote = openraft::impls::Vote<Self::LeaderId>;
    type Membership = openraft::Membership<NodeId, Listed>;
    type MembershipEdit = openraft::ChangeMembers<NodeId, Listed>;
    type Payload = openraft::EntryPayload<EntryData, Self::Membership>;
    type Entry = openraft::Entry<openraft::alias::CommittedLeaderIdOf<Self>, Self::Payload>;
    type Responder<T>
        = Completion<T>
    where
        T: openraft::OptionalSend + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: openraft::OptionalSend + 'static;
    type AsyncRuntime = openraft_rt_tokio::TokioRuntime;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// The callback for the result of a write. openraft calls it from the task that applied the entry,
/// which saves another task and a wake-up per entry. If the group's core stops, it is dropped
/// without a call, and the callers see a closed channel.
pub struct Completion<T>(Box<dyn FnOnce(T) + Send>);

impl<T> Completion<T> {
    /// Wraps `done`, which must not block.
    pub fn new(done: impl FnOnce(T) + Send + 'static) -> Self {
        Self(Box::new(done))
    }
}

impl<T: openraft::OptionalSend + 'static> openraft::raft::responder::Responder<TypeConfig, T>
    for Completion<T>
{
    fn on_complete(self, result: T) {
        (self.0)(result);
    }
}

/// openraft's aliases for our types.
pub mod alias {
    use super::TypeConfig;

    /// Term and index of an entry.
    pub type RaftLogId = openraft::alias::LogIdOf<TypeConfig>;
    pub type Vote = openraft::alias::VoteOf<TypeConfig>;
    pub type Entry = openraft::alias::EntryOf<TypeConfig>;
    /// Membership with the log id of its entry.
    pub type StoredMembership = openraft::alias::StoredMembershipOf<TypeConfig>;
    /// Metadata of a snapshot.
    pub type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
}
