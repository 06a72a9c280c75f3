//! Verifies a received snapshot against its data's own checksums, before it is installed.
//!
//! The checksums of a transfer are computed from the sender's disk, so they also fit damaged data.
//! Only the receiver verifies, so it depends on no sender's checks.
//!
//! A snapshot may have a damaged batch only if no member has a better copy. Waiting for an intact
//! snapshot would then keep all other logs of the group from this replica.
//!
//! A damaged block of a table file stays in the sender's state until all its batches have a copy. So
//! if one of them is lost, a voter also accepts the others, and reads them from other members.

use std::{io, path::Path, time::Duration};

use quorate_proto::raft::v1::{CopyQuestion, CopyReply, copy_reply::Verdict};
use quorate_state_machine::{
    keys::BatchKey,
    planted,
    read::{Damage, Holding, LogRange},
    types::{GroupId, Incarnation, Offset},
    view::ViewError,
};

use super::files::ReceiveError;
use crate::{
    member::NodeId,
    peer::endpoint::Shared,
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

/// A batch that a snapshot has only in damaged form, or several whose keys it has lost.
pub(super) struct DamagedBatch {
    records: LogRange,
    has_key: bool,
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

/// Fails at any other damage.
fn damaged_batches(dir: &Path) -> Result<Vec<DamagedBatch>, ViewError> {
    // A bad sector is on this node's disk.
    let is_expected = |damage: &Damage| {
        damage.records.is_some() && matches!(damage.error, ViewError::Corrupt { .. })
    };
    let found = inspection::verify_except(dir, is_expected)?;
    let mut batches = Vec::new();
    for Damage { records, error } in &found {
        let view = inspection::view_in(dir)?;
        let LogRange { log, mut offsets } = records.clone().expect("the damage is in batches");
        while !offsets.is_empty() {
            let holding = view.holding(log, offsets.start)?;
            let next = holding.next_offset().ok_or_else(|| error.clone())?;
            if let Holding::Lost(loss) = holding {
                let records = LogRange { log, offsets: offsets.start..next };
                batches.push(DamagedBatch { records, has_key: loss.has_key, error: error.clone() });
            }
            offsets.start = next;
        }
    }
    // Only lost keys keep the sender from replacing a damaged table file.
    match found.into_iter().find(|damage| !damage.is_confined_to_batches()) {
        Some(damage) if batches.iter().all(|batch| batch.has_key) => Err(damage.error),
        _ => Ok(batches),
    }
}

/// Fails unless the members lack these batches too.
pub(super) async fn check_lost(
    shared: &Shared,
    group: GroupId,
    sender: NodeId,
    damaged: Vec<DamagedBatch>,
) -> Result<(), ReceiveError> {
    let mut has_lost_keys = false;
    for DamagedBatch { records, has_key, error } in &damaged {
        let mut offset = records.offsets.start;
        while offset < records.offsets.end {
            let replies = ask_members(shared, group, sender, records.log, offset).await;
            let allows =
                |replies: &&Vec<CopyReply>| may_lack(replies, sender, shared.me.node_id, *has_key);
            let Some(agreed) = replies.as_ref().ok().filter(allows) else {
                tracing::info!(
                    group = group.0,
                    ?replies,
                    "a damaged batch may have an intact copy"
                );
                return Err(ReceiveError::SourceDamaged(error.clone()));
            };
            if agreed.iter().all(|reply| reply.verdict() != Verdict::Intact) {
                tracing::warn!(group = group.0, %error, "a snapshot has a batch without an intact copy");
                has_lost_keys |= !has_key;
            }
            offset = next_question(agreed, offset);
        }
    }
    match damaged.into_iter().find(|batch| !batch.has_key) {
        Some(repairable) if !has_lost_keys => Err(ReceiveError::SourceDamaged(repairable.error)),
        _ => Ok(()),
    }
}

/// What the members have of a record. The sender asks them, because it knows them all.
async fn ask_members(
    shared: &Shared,
    group: GroupId,
    sender: NodeId,
    log: Incarnation,
    offset: Offset,
) -> Result<Vec<CopyReply>, String> {
    let question = CopyQuestion { incarnation: log.0, offset: offset.0, all_members: true };
    let began = runtime::now();
    loop {
        let replies = shared.host.copies(group, Some(sender), question).await?;
        let is_searching = replies.iter().any(|reply| reply.verdict() == Verdict::Searching);
        if !is_searching || began.elapsed() >= SEARCH_TIMEOUT {
            return Ok(replies);
        }
        runtime::sleep(POLL).await;
    }
}

/// The first offset after `asked` for which a member may answer differently. Members have different
/// files, so their damage may end at different batches.
fn next_question(replies: &[CopyReply], asked: Offset) -> Offset {
    let keys = replies.iter().filter_map(|reply| BatchKey::parse(&reply.key).ok());
    let last = keys.map(|key| key.last_offset).min().unwrap_or(asked);
    Offset(last.max(asked).0.saturating_add(1))
}

/// Whether installing a snapshot without a batch endangers no copy of it.
///
/// A learner may take the place of a voter, so it needs an answer from every voter. A voter
/// replaces only its own state, and the group may need it for a majority.
fn may_lack(replies: &[CopyReply], sender: NodeId, receiver: NodeId, has_key: bool) -> bool {
    let of = |node| replies.iter().find(|reply| reply.node_id == node);
    let Some((sent, own)) = of(sender).zip(of(receiver)) else { return false };
    let allows = |reply: &CopyReply| match reply.verdict() {
        Verdict::Lost | Verdict::Absent => true,
        Verdict::Searching => false,
        _ if reply.node_id == receiver => false,
        Verdict::Intact => own.voter && !has_key,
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
    use quorate_state_machine::types::TimestampMs;

    use super::*;

    /// Whether node 3 accepts the snapshot of node 1 as a voter, and as a learner.
    fn allowed(verdicts: [Verdict; 3], has_key: bool) -> [bool; 2] {
        [true, false].map(|is_voter| {
            let replies = (1..).zip(verdicts).map(|(node_id, verdict)| CopyReply {
                node_id,
                voter: is_voter || node_id != 3,
                verdict: verdict.into(),
                ..CopyReply::default()
            });
            may_lack(&Vec::from_iter(replies), 1, 3, has_key)
        })
    }

    #[test]
    fn lost_keys_cost_neither_the_copy_of_the_receiver_nor_that_of_a_voter_that_leaves() {
        use Verdict::{Absent, Intact, Lost};
        assert_eq!(allowed([Lost, Lost, Absent], false), [true, true]);
        assert_eq!(allowed([Lost, Intact, Absent], false), [true, false]);
        assert_eq!(allowed([Lost, Lost, Intact], false), [false, false]);
        assert_eq!(allowed([Intact, Lost, Absent], false), [false, false]);
    }

    #[test]
    fn the_members_are_asked_again_where_the_shortest_damage_ends() {
        let until = |last| {
            let key = BatchKey {
                incarnation: Incarnation(1),
                last_offset: Offset(last),
                timestamp: TimestampMs(0),
                bytes_before: 0,
                saved_before: 0,
            };
            CopyReply { key: key.key().to_vec().into(), ..CopyReply::default() }
        };
        let replies = [until(30), until(24), CopyReply::default()];
        assert_eq!(next_question(&replies, Offset(20)), Offset(25));
    }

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
            let allowed = allowed(verdicts, true);
            assert_eq!(allowed, expected, "{verdicts:?}");
        }
        assert!(!may_lack(&[], 1, 3, true), "an older sender has no answer");
    }
}
