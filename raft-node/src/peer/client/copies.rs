//! The snapshots that this node sends, for its reports to placement.

use quorate_proto::raft::v1::{CopyReport, peer_error::Kind};

use super::{CallError, PeerClient};
use crate::{
    member::NodeId,
    raft::catching_up::{CatchingUp, CopyFailure},
};

impl PeerClient {
    /// The snapshot transfers of a group.
    pub(in crate::peer) fn transfers(&self, group: u32) -> CatchingUp {
        self.transfers.lock().entry(group).or_default().clone()
    }

    /// Notes why a snapshot has not arrived.
    pub(in crate::peer) fn copy_failed(&self, group: u32, to: NodeId, error: &CallError) {
        let kind = match error {
            CallError::Transport(_)
            | CallError::Remote {
                kind: Kind::HelloFirst | Kind::Superseded | Kind::Unavailable,
                ..
            } => CopyFailure::Transient,
            CallError::Remote { kind: Kind::SourceDamaged, .. } => CopyFailure::SenderDamaged,
            _ => CopyFailure::Refused,
        };
        self.transfers(group).failed(to, error.to_string(), kind);
    }

    /// The transfers of all groups that are in progress, or have just ended.
    #[must_use]
    pub fn copies(&self) -> Vec<CopyReport> {
        let groups = self.transfers.lock();
        groups.iter().flat_map(|(group, transfers)| transfers.reports(*group)).collect()
    }
}
