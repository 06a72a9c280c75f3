//! Decides whether records are lost, so that an operator may give them up.

use quorate_proto::raft::v1::{CopyQuestion, CopyReply, copy_reply::Verdict};
use quorate_state_machine::{
    keys::BatchKey,
    read::LogRange,
    store::ReadView,
    types::{GroupId, Incarnation, Offset},
    view::ViewError,
};

use super::{Repair, RepairError};
use crate::{
    advice::{Destructive, command},
    member::NodeId,
    raft::state_machine::GroupState,
};

/// Why a batch can't be given up.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotLost {
    #[error("{0} has an intact copy, from which damaged replicas repair themselves")]
    Intact(String),
    #[error("{holder} may have an intact copy: {why}")]
    Uncertain { holder: String, why: String },
    #[error(
        "node {0} does not answer, and may have an intact copy. Start it, or add `--lost-node {0}` \
         if it will never return"
    )]
    Silent(NodeId),
    #[error("no lost batch begins there. The alarm data_damaged names the offsets")]
    NoBatch,
}

impl Repair {
    /// The key for the placeholders of the lost batch that begins at `offset`.
    ///
    /// # Errors
    /// A member or this node's archive has a copy, or may have one. Silent `lost_nodes` don't count.
    pub async fn confirm_loss(
        &self,
        group: GroupId,
        view: &ReadView,
        log: Incarnation,
        offset: Offset,
        lost_nodes: &[NodeId],
    ) -> Result<BatchKey, NotLost> {
        let uncertain = |why| NotLost::Uncertain { holder: "this node".to_owned(), why };
        let question = CopyQuestion { incarnation: log.0, offset: offset.0, all_members: true };
        let replies = self.copies(group, None, question).await;
        let replies = replies.map_err(uncertain)?;
        let key = agreed_key(&replies, lost_nodes)?;
        for end in [offset, key.last_offset] {
            if self.is_archived(view, log, end).await? {
                return Err(NotLost::Intact("the archive".to_owned()));
            }
        }
        // Among lost keys, only the archive may know where its last batch ends.
        let begins_batch = replies.iter().any(|reply| reply.begins_batch)
            || offset.0 > 0 && self.is_archived(view, log, Offset(offset.0 - 1)).await?;
        if begins_batch { Ok(key) } else { Err(NotLost::NoBatch) }
    }

    async fn is_archived(
        &self,
        view: &ReadView,
        log: Incarnation,
        offset: Offset,
    ) -> Result<bool, NotLost> {
        match self.archived(view, &LogRange::at(log, offset)).await {
            Ok(_) => Ok(true),
            Err(RepairError::NoCopy(_)) => Ok(false),
            Err(error) => {
                Err(NotLost::Uncertain { holder: "the archive".to_owned(), why: error.to_string() })
            }
        }
    }
}

/// The key that covers only records which every member lacks.
fn agreed_key(replies: &[CopyReply], lost_nodes: &[NodeId]) -> Result<BatchKey, NotLost> {
    let holder = |reply: &CopyReply| format!("node {}", reply.node_id);
    if let Some(intact) = replies.iter().find(|reply| reply.verdict() == Verdict::Intact) {
        return Err(NotLost::Intact(holder(intact)));
    }
    let mut losses = Vec::new();
    for reply in replies {
        let uncertain = |why| NotLost::Uncertain { holder: holder(reply), why };
        match reply.verdict() {
            Verdict::Absent => {}
            Verdict::Silent if lost_nodes.contains(&reply.node_id) => {}
            Verdict::Silent => return Err(NotLost::Silent(reply.node_id)),
            Verdict::Lost => {
                let key = BatchKey::parse(&reply.key).map_err(|why| uncertain(why.to_string()))?;
                losses.push((reply, key));
            }
            _ => return Err(uncertain(reply.reason.clone())),
        }
    }
    let best = losses.iter().min_by_key(|(reply, key)| (!reply.has_key, key.last_offset));
    best.map(|(_, key)| *key).ok_or(NotLost::NoBatch)
}

/// What an operator can do about records of which no copy is found. It names no log.
pub(super) fn advice(state: &GroupState, lost: &LogRange) -> Result<String, ViewError> {
    const SEARCH: &str =
        "Start the nodes that are down, and set `archive.url` if there is an archive";
    let view = state.store().view()?;
    let log = view.name_of(lost.log)?.map(|name| view.log(&name)).transpose()?.flatten();
    if log.as_ref().is_some_and(|log| log.mirroring.copy.is_some()) {
        let delete = command(Destructive::MirrorDelete, "LINK --delete-copies");
        return Ok(format!(
            "{SEARCH}. Otherwise, while its source has all records, run `{delete}`, and create the \
             link again"
        ));
    }
    let table = log.and_then(|log| log.table);
    let from = lost.offsets.start;
    let before = lost.offsets.end;
    let give_up = command(Destructive::LogGiveUp, &format!("LOG --from {from} --before {before}"));
    let remedy = if table.is_some_and(|table| table.may_have_rows_in(&lost.offsets)) {
        format!(
            "run `{give_up} --compact`. That keeps this table's rows, but also removes \
             the earlier records from its log"
        )
    } else {
        format!("run `{give_up}`")
    };
    Ok(format!(
        "{SEARCH}. If the log has a mirror, save the records from there. Only if no other copy is \
         left: get the log's name from `quorate verify --deep`, and {remedy}"
    ))
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::TimestampMs;

    use super::*;

    fn lost(last: u64, has_key: bool) -> CopyReply {
        let key = BatchKey {
            incarnation: Incarnation(1),
            last_offset: Offset(last),
            timestamp: TimestampMs(0),
            bytes_before: 0,
            saved_before: 0,
        };
        let key = key.key().to_vec().into();
        CopyReply { node_id: 1, key, has_key, begins_batch: true, ..other(Verdict::Lost) }
    }

    fn other(verdict: Verdict) -> CopyReply {
        CopyReply { node_id: 2, verdict: verdict.into(), ..CopyReply::default() }
    }

    fn last(replies: &[CopyReply], lost_nodes: &[NodeId]) -> Option<u64> {
        agreed_key(replies, lost_nodes).ok().map(|key| key.last_offset.0)
    }

    #[test]
    fn nothing_is_lost_while_a_member_may_have_it() {
        use Verdict::{Absent, Behind, Intact, Searching, Silent, Unknown};
        for verdict in [Absent, Behind, Intact, Searching, Silent, Unknown] {
            let replies = [lost(9, true), other(verdict)];
            assert_eq!(last(&replies, &[]).is_some(), verdict == Absent, "{verdict:?}");
            let is_excused = matches!(verdict, Absent | Silent);
            assert_eq!(last(&replies, &[2]).is_some(), is_excused, "{verdict:?}");
        }
    }

    #[test]
    fn only_whole_batches_that_every_member_lacks_are_lost() {
        assert_eq!(last(&[lost(30, false), lost(20, false)], &[]), Some(20));
        assert_eq!(last(&[lost(5, false), lost(9, true)], &[]), Some(9));
        assert_eq!(last(&[other(Verdict::Absent)], &[]), None);
    }
}
