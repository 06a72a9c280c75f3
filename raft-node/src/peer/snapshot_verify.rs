//! Verifies a received snapshot against its data's own checksums, before it is installed.
//!
//! The checksums of a transfer are computed from the sender's disk, so they also fit damaged data.
//! Only the receiver verifies, which protects it from senders of every release.

use std::{io, path::Path, time::Duration};

use quorate_state_machine::{planted, view::ViewError};

use super::snapshot_files::ReceiveError;
use crate::{
    member::NodeId,
    raft::{
        inspection,
        state_machine::{GroupState, RefusedCopy},
    },
    runtime,
};

/// Each further refusal is held back this much longer, up to [`LONGEST_PAUSE`].
const PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(20);

/// Checks the complete snapshot in `dir`. Blocks.
pub(super) fn verify(dir: &Path) -> Result<(), ReceiveError> {
    if planted::is("snapshot_not_verified") || planted::is("move_without_verification") {
        return Ok(());
    }
    match inspection::verify(dir) {
        // The installation stops this node, and names the release that it needs.
        Ok(()) | Err(ViewError::Newer(_)) => Ok(()),
        Err(error @ ViewError::Corrupt { .. }) => Err(ReceiveError::SourceDamaged(error)),
        Err(
            error @ (ViewError::Storage(_) | ViewError::BadSector { .. } | ViewError::DiskFull(_)),
        ) => Err(io::Error::other(error).into()),
    }
}

/// Records a refusal, so that the node raises an alarm and asks for another sender.
pub(super) fn note_refusal(state: &GroupState, from: NodeId, voters: Vec<NodeId>) {
    let count = refusals(state, from) + 1;
    let applied = state.store().applied();
    *state.damage.refused_copy.lock() =
        Some(RefusedCopy { from, voters, count, at: runtime::now(), applied });
}

/// How long a refusal is held back. The sender repeats its offer at once, and each verification
/// reads the whole snapshot.
pub(super) fn pause(state: &GroupState, from: NodeId) -> Duration {
    (PAUSE * refusals(state, from)).min(LONGEST_PAUSE)
}

fn refusals(state: &GroupState, from: NodeId) -> u32 {
    let refused = state.damage.refused_copy.lock();
    refused.as_ref().filter(|refused| refused.from == from).map_or(0, |refused| refused.count)
}
