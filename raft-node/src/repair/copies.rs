//! Asks the members of a group whether they have an intact copy of a record.
//!
//! The answers decide whether the record may be given up, and whether a snapshot may lack it.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures::future::join_all;
use quorate_proto::raft::v1::{CopyQuestion, CopyReply, copy_reply::Verdict};
use quorate_state_machine::{
    entry::{EntryView, PartHeader},
    keys::BatchKey,
    limits::MAX_BATCH_RECORDS,
    read::{Holding, LogRange, Loss},
    store::ReadView,
    types::{GroupId, Incarnation, Offset},
    view::ViewError,
};

use super::Repair;
use crate::{
    log_store::GroupLog,
    member::NodeId,
    peer::{client::CallError, rows::RemoteView, transport::PeerAddress},
    raft::{
        group::Group,
        log_storage::{KIND_NORMAL, MAX_APPEND_BYTES},
        state_machine::{Recovered, Report},
    },
    replicas::Replica,
    runtime,
};

/// A member that takes longer counts as silent. The node that has asked for all answers waits longer.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(4);

fn reply(verdict: Verdict, reason: impl Into<String>) -> CopyReply {
    CopyReply { verdict: verdict.into(), reason: reason.into(), ..CopyReply::default() }
}

impl Repair {
    /// The answer of the node `asked`, or of this one.
    pub(super) async fn copies(
        &self,
        group: GroupId,
        asked: Option<NodeId>,
        question: CopyQuestion,
    ) -> Result<Vec<CopyReply>, String> {
        if let Some(node_id) = asked {
            // A replica without a state has no members list.
            let met = self.book.starts().newest(node_id).ok_or("its address is unknown")?;
            let peer = PeerAddress { node_id, address: met.address.peer };
            return self.ask_peer(group, &peer, question).await.map_err(|error| error.to_string());
        }
        let replicas = self.replicas.get().and_then(Weak::upgrade);
        let replica = replicas.and_then(|replicas| replicas.running_one(group));
        let replica = replica.ok_or("its replica is not running")?;
        if !question.all_members {
            return Ok(vec![own_reply(replica, question).await]);
        }
        let question = CopyQuestion { all_members: false, ..question };
        let mut replies = Vec::new();
        for (node_id, member) in replica.group().members().nodes {
            let peer = PeerAddress { node_id, address: member.address.peer };
            let voter = member.voter;
            let answer = self.ask_member(replica.clone(), peer, question);
            replies.push(async move { CopyReply { node_id, voter, ..answer.await } });
        }
        Ok(join_all(replies).await)
    }

    async fn ask_member(
        &self,
        replica: Arc<Replica>,
        member: PeerAddress,
        question: CopyQuestion,
    ) -> CopyReply {
        if member.node_id == self.client.me().node_id {
            return own_reply(replica, question).await;
        }
        let answer = self.ask_peer(replica.group().id, &member, question);
        match runtime::timeout(MEMBER_TIMEOUT, answer).await {
            Ok(Ok(mut replies)) => {
                replies.pop().unwrap_or_else(|| reply(Verdict::Unknown, "its answer is empty"))
            }
            Ok(Err(CallError::Remote { message, .. })) => reply(Verdict::Unknown, message),
            Ok(Err(error)) => reply(Verdict::Silent, format!("it does not answer ({error})")),
            Err(_) => reply(Verdict::Silent, "it does not answer"),
        }
    }

    async fn ask_peer(
        &self,
        group: GroupId,
        peer: &PeerAddress,
        question: CopyQuestion,
    ) -> Result<Vec<CopyReply>, CallError> {
        let mut view =
            RemoteView::open(self.client.clone(), self.client.route(peer), group).await?;
        view.copies(question).await
    }
}

async fn own_reply(replica: Arc<Replica>, question: CopyQuestion) -> CopyReply {
    let log = Incarnation(question.incarnation);
    let examined =
        runtime::blocking(move || examine(replica.group(), log, Offset(question.offset)));
    examined.await.unwrap_or_else(|error| reply(Verdict::Unknown, error.to_string()))
}

fn examine(group: &Group, log: Incarnation, offset: Offset) -> Result<CopyReply, ViewError> {
    // A batch moves from the Raft log to `recovered`, and from there to the state. They are read in
    // that order, so that it is seen in one of them.
    let vitals = group.vitals();
    let signals = &group.state().damage;
    let searched = signals.searched.lock().clone();
    let recovered = signals.recovered.lock().clone();
    let store = group.store();
    let view = store.view()?;
    let raft_log = signals.log.lock().upgrade();
    let loss = match view.holding(log, offset)? {
        Holding::Intact(key) => {
            let key = key.key().to_vec().into();
            return Ok(CopyReply { key, ..reply(Verdict::Intact, "it has an intact copy") });
        }
        Holding::Absent if !may_be_unapplied(raft_log.as_deref(), &view, log, offset)? => {
            return Ok(reply(Verdict::Absent, "it doesn't store that offset"));
        }
        Holding::Absent if vitals.applied_index < vitals.commit_index => {
            return Ok(reply(Verdict::Searching, "it is still applying its Raft log"));
        }
        Holding::Absent => {
            return Ok(reply(
                Verdict::Behind,
                "its Raft log may have the record in an entry that it has not applied",
            ));
        }
        Holding::LostWithoutEnd => {
            let why = format!(
                "it has lost the keys of more than {MAX_BATCH_RECORDS} records, which only \
                 `quorate log trim` can remove"
            );
            return Ok(reply(Verdict::Unknown, why));
        }
        Holding::Lost(loss) => loss,
    };
    if !is_searched(&loss, offset, &searched) {
        signals.report(Report::near(log, offset));
        return Ok(reply(Verdict::Searching, "it is still searching its Raft log"));
    }
    let can_rescue = !loss.has_key && view.can_rescue(&store.unverified_view()?, log, offset)?;
    let Some(loss) = not_recovered(loss, offset, &recovered).filter(|_| !can_rescue) else {
        return Ok(reply(Verdict::Searching, "it is still repairing its data"));
    };
    Ok(CopyReply {
        key: loss.key.key().to_vec().into(),
        has_key: loss.has_key,
        begins_batch: loss.begins_batch,
        ..reply(Verdict::Lost, "its copy is damaged")
    })
}

/// Whether a search has covered the loss that begins at `offset`. Lost keys may be those of several
/// batches, of which a reader has reported only the first.
fn is_searched(loss: &Loss, offset: Offset, searched: &[LogRange]) -> bool {
    let log = loss.key.incarnation;
    let last = if loss.has_key { offset } else { loss.key.last_offset };
    searched.iter().any(|range| range.has(log, offset) && range.has(log, last))
}

/// The loss from `offset` up to the first recovered batch. `None`: that batch has the offset.
fn not_recovered(mut loss: Loss, offset: Offset, recovered: &[Recovered]) -> Option<Loss> {
    let log = loss.key.incarnation;
    for found in recovered.iter().filter(|found| found.records.log == log) {
        let offsets = &found.records.offsets;
        if offsets.contains(&offset) {
            return None;
        }
        loss.begins_batch |= offsets.end == offset;
        if offset < offsets.start && offsets.start < loss.next_offset() {
            let next = BatchKey::parse(&found.row.key).expect("a recovered batch was verified");
            loss.key = BatchKey { last_offset: Offset(offsets.start.0 - 1), ..next };
        }
    }
    Some(loss)
}

/// Whether the entries that `view` lacks may have this record. Installing a snapshot purges them.
fn may_be_unapplied(
    raft_log: Option<&GroupLog>,
    view: &ReadView,
    log: Incarnation,
    offset: Offset,
) -> Result<bool, ViewError> {
    let Some(raft_log) = raft_log else { return Ok(true) };
    let known = view.name_of(log)?.map(|name| view.log(&name)).transpose()?.flatten();
    // Tables add records of their own, and copies may skip offsets. Any batch of theirs may be the one.
    let records_before = match &known {
        Some(known) if known.table.is_none() && known.mirroring.copy.is_none() => {
            offset.0.saturating_sub(known.next_offset.0)
        }
        _ => 0,
    };
    let mut records = 0_u64;
    let mut next = view.applied().map_or(0, |at| at.index.0 + 1);
    while records <= records_before {
        let entries = raft_log.read(next, u64::MAX, MAX_APPEND_BYTES);
        let entries = entries.map_err(|error| ViewError::Storage(error.to_string()))?;
        let Some(last) = entries.last() else { return Ok(false) };
        next = last.index + 1;
        for entry in entries.iter().filter(|entry| entry.kind == KIND_NORMAL) {
            let Ok(entry) = EntryView::parse(&entry.payload) else { return Ok(true) };
            entry.visit_batches(&mut |name, row| {
                if known.as_ref().is_none_or(|known| known.name.as_str() == name)
                    && let Ok((header, _)) = PartHeader::parse(row)
                {
                    records += u64::from(header.count);
                }
            });
        }
    }
    Ok(true)
}

#[cfg(test)]
#[path = "unapplied_tests.rs"]
mod unapplied_tests;

#[cfg(test)]
mod tests {
    use quorate_state_machine::{
        read::StoredRow,
        types::{LogIndex, TimestampMs},
    };

    use super::*;

    fn records(from: u64, to: u64) -> LogRange {
        LogRange { log: Incarnation(1), offsets: Offset(from)..Offset(to) }
    }

    fn keys_lost_before(end: u64) -> Loss {
        let key = BatchKey {
            incarnation: Incarnation(1),
            last_offset: Offset(end - 1),
            timestamp: TimestampMs(0),
            bytes_before: 0,
            saved_before: 0,
        };
        Loss { key, has_key: false, begins_batch: false }
    }

    #[test]
    fn lost_keys_need_a_search_for_all_their_records() {
        let loss = keys_lost_before(30);
        assert!(!is_searched(&loss, Offset(20), &[records(20, 21)]));
        assert!(is_searched(&loss, Offset(20), &[records(20, 21), records(20, 30)]));
    }

    #[test]
    fn a_recovered_batch_divides_a_loss() {
        let loss = keys_lost_before(30);
        let key = BatchKey { last_offset: Offset(25), ..loss.key }.key();
        let row = StoredRow { key, value: bytes::Bytes::new() };
        let recovered = [Recovered { records: records(24, 26), cut: LogIndex(0), row }];
        let from = |offset| not_recovered(loss, Offset(offset), &recovered);
        assert_eq!(from(20), Some(keys_lost_before(24)));
        assert_eq!(from(24), None);
        assert_eq!(from(26), Some(Loss { begins_batch: true, ..loss }));
    }
}
