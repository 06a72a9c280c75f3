//! Verifies a received snapshot against its data's own checksums, before it is installed.
//!
//! The checksums of a transfer are computed from the sender's disk, so they also fit damaged data.
//! Only the receiver verifies, which protects it from senders of every release.
//!
//! A snapshot may have a damaged batch only if no member has a better copy. Waiting for an intact
//! snapshot would then keep all other logs of the group from this replica.

use std::{io, path::Path, time::Duration};

use quorate_proto::raft::v1::{CopyQuestion, CopyReply, copy_reply::Verdict};
use quorate_state_machine::{
    planted,
    read::{Damage, LogRange},
    types::{GroupId, Incarnation, Offset},
    view::ViewError,
};

use super::{endpoint::Shared, snapshot_files::ReceiveError};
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

/// How long the members may take to search their Raft logs for a batch, and how often they are asked.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(500);

/// A batch that a snapshot has only in damaged form.
pub(super) struct DamagedBatch {
    log: Incarnation,
    offset: Offset,
    error: ViewError,
}

/// Checks the complete snapshot in `dir`. Its damaged batches have to pass [`check_lost`]. Blocks.
pub(super) fn verify(dir: &Path) -> Result<Vec<DamagedBatch>, ReceiveError> {
    if planted::is("snapshot_not_verified") || planted::is("move_without_verification") {
        return Ok(Vec::new());
    }
    match damaged_batches(dir) {
        Ok(damaged) => Ok(damaged),
        // The installation stops this node, and names the release that it needs.
        Err(ViewError::Newer(_)) => Ok(Vec::new()),
        Err(error @ ViewError::Corrupt { .. }) => Err(ReceiveError::SourceDamaged(error)),
        Err(
            error @ (ViewError::Storage(_) | ViewError::BadSector { .. } | ViewError::DiskFull(_)),
        ) => Err(io::Error::other(error).into()),
    }
}

/// Fails at any other damage, including that of a batch's key.
fn damaged_batches(dir: &Path) -> Result<Vec<DamagedBatch>, ViewError> {
    // A bad sector is on this node's disk.
    let is_expected = |damage: &Damage| {
        damage.is_confined_to_batches() && matches!(damage.error, ViewError::Corrupt { .. })
    };
    let mut batches = Vec::new();
    for Damage { records, error } in inspection::verify_except(dir, is_expected)? {
        let view = inspection::view_in(dir)?;
        let LogRange { log, mut offsets } = records.expect("the damage is confined to batches");
        while !offsets.is_empty() {
            let offset = offsets.start;
            let key = view.key_at(log, offset)?.ok_or_else(|| error.clone())?;
            if view.row_at(log, offset)?.is_none() {
                batches.push(DamagedBatch { log, offset, error: error.clone() });
            }
            offsets.start = Offset(key.last_offset.0 + 1);
        }
    }
    Ok(batches)
}

/// Fails unless the members lack these batches too. The sender asks them, because it knows them all.
pub(super) async fn check_lost(
    shared: &Shared,
    group: GroupId,
    sender: NodeId,
    damaged: Vec<DamagedBatch>,
) -> Result<(), ReceiveError> {
    for DamagedBatch { log, offset, error } in damaged {
        let question = CopyQuestion { incarnation: log.0, offset: offset.0, all_members: true };
        let began = runtime::now();
        let replies = loop {
            let replies = shared.host.copies(group, Some(sender), question).await;
            let is_searching =
                replies.iter().flatten().any(|reply| reply.verdict() == Verdict::Searching);
            if !is_searching || began.elapsed() >= SEARCH_TIMEOUT {
                break replies;
            }
            runtime::sleep(POLL).await;
        };
        if !replies.as_ref().is_ok_and(|replies| may_lack(replies, sender, shared.me.node_id)) {
            tracing::info!(group = group.0, ?replies, "a damaged batch may have an intact copy");
            return Err(ReceiveError::SourceDamaged(error));
        }
        tracing::warn!(group = group.0, %error, "a snapshot has a batch without an intact copy");
    }
    Ok(())
}

/// Whether installing a snapshot without a batch endangers no copy of it.
///
/// A learner may take the place of a voter, so it needs an answer from every voter. A voter
/// replaces only its own state, and the group may need it for a majority.
fn may_lack(replies: &[CopyReply], sender: NodeId, receiver: NodeId) -> bool {
    let of = |node| replies.iter().find(|reply| reply.node_id == node);
    let Some((sent, own)) = of(sender).zip(of(receiver)) else { return false };
    let allows = |reply: &CopyReply| match reply.verdict() {
        Verdict::Lost | Verdict::Absent => true,
        Verdict::Intact | Verdict::Searching => false,
        _ if reply.node_id == receiver => false,
        Verdict::Silent | Verdict::Unknown | Verdict::Behind => own.voter || !reply.voter,
    };
    sent.verdict() == Verdict::Lost && replies.iter().all(allows)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_may_lack_a_batch_only_if_that_endangers_no_copy() {
        use Verdict::{Absent, Behind, Intact, Lost, Searching, Silent, Unknown};
        // The sender, another voter and the receiver; the result for a voter, and for a learner.
        for (verdicts, expected) in [
            ([Lost, Lost, Absent], [true, true]),
            ([Lost, Lost, Lost], [true, true]),
            ([Lost, Silent, Absent], [true, false]),
            ([Lost, Intact, Absent], [false, false]),
            ([Lost, Searching, Absent], [false, false]),
            ([Lost, Lost, Intact], [false, false]),
            ([Lost, Lost, Behind], [false, false]),
            ([Lost, Lost, Unknown], [false, false]),
            ([Absent, Absent, Absent], [false, false]),
        ] {
            let allowed = [true, false].map(|is_voter| {
                let replies = (1..).zip(verdicts).map(|(node_id, verdict)| CopyReply {
                    node_id,
                    voter: is_voter || node_id != 3,
                    verdict: verdict.into(),
                    ..CopyReply::default()
                });
                may_lack(&Vec::from_iter(replies), 1, 3)
            });
            assert_eq!(allowed, expected, "{verdicts:?}");
        }
        assert!(!may_lack(&[], 1, 3), "an older sender has no answer");
    }
}
