//! What the coordinator of a group needs: storing offsets in a transaction, and what is pending.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, TryStreamExt, stream};
use kafka_protocol::ResponseError;
use xxhash_rust::xxh3::xxh3_64;

use super::{
    CONCURRENCY, access, admission, error_of,
    row::{Offset, Producer, Row, State, Transaction},
    store::{CALL_TIMEOUT, Entry},
    transitions::{Sender, is_untrusted},
};
use crate::{
    call::{Call, Gateway},
    groups,
    refusal::Refusal,
    security::Action,
};

/// What an id's row means for one group.
#[derive(Clone, Debug)]
pub(crate) enum Standing {
    /// The id has no row.
    Expired,
    /// It has no transaction that concerns the group.
    Settled,
    Pending(Pending),
}

/// A transaction that has offsets of the group, or that is being published.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub transaction: Transaction,
    pub is_decided: bool,
    /// The member that has sent the offsets, if it has named itself.
    pub member: Option<String>,
    /// The logs in which the group's offsets may still change.
    pub logs: BTreeSet<String>,
    /// The logs that it writes to.
    pub targets: BTreeSet<String>,
}

/// Whether a TxnOffsetCommit request may name this id. A group lists it before its row is read.
pub(crate) fn check_id(call: &Call, id: &str) -> Result<(), ResponseError> {
    let checked = Entry::if_enabled(&call.gateway, id).and_then(|_| access::check_id(call, id));
    checked.map(drop).map_err(|refusal| error_of(call, id, &refusal, i16::MAX))
}

/// Writes the offsets of a TxnOffsetCommit request into its transaction. `sent_by` is the group and its member.
pub(crate) async fn add_offsets(
    call: &Call,
    id: &str,
    producer: Producer,
    sent_by: (&str, &str),
    offsets: &BTreeMap<String, Offset>,
) -> Result<(), ResponseError> {
    let sender = Sender { principal: &call.caller.principal, producer };
    let added = async {
        let entry = Entry::if_enabled(&call.gateway, id)?;
        admit(call, sent_by.0, offsets).await?;
        let mut untrusted_in = None;
        let add = |row: &mut Row| {
            untrusted_in = Some(row.transaction());
            row.add_offsets(sender, call.connection.via(None), sent_by, offsets)
        };
        match entry.update_for(call, add).await {
            Err(refusal) if is_untrusted(&refusal) => call.connection.hold().await?,
            added => return added,
        }
        let via = call.connection.via(untrusted_in);
        entry.update_for(call, |row| row.add_offsets(sender, via, sent_by, offsets)).await
    };
    // No version of this request has PRODUCER_FENCED.
    match added.await.map_err(|refusal| error_of(call, id, &refusal, i16::MAX)) {
        Ok(()) => Ok(()),
        Err(error @ ResponseError::CoordinatorLoadInProgress) => Err(error),
        Err(error) if error.is_retriable() => Err(ResponseError::CoordinatorNotAvailable),
        Err(error) => Err(error),
    }
}

/// Refuses offsets that a plain commit couldn't store. A connection checks each cursor until it exists.
async fn admit(
    call: &Call,
    group: &str,
    offsets: &BTreeMap<String, Offset>,
) -> Result<(), Refusal> {
    let cursor = &groups::cursor_name(group);
    let client = &call.caller.client.with_timeout(CALL_TIMEOUT);
    let mut unchecked = Vec::new();
    for (log, offset) in offsets {
        access::check_log(call, log, Action::Read)?;
        let hash = xxh3_64(format!("{cursor} {log} {}", offset.incarnation).as_bytes());
        if !call.connection.knows_cursor(hash) {
            unchecked.push((log, hash));
        }
    }
    let unchecked = &unchecked;
    let check = |at: usize| async move {
        let (log, hash) = unchecked[at];
        if admission::check_cursor(client, log, cursor).await? {
            call.connection.note_cursor(hash);
        }
        Ok(())
    };
    stream::iter(0..unchecked.len()).map(check).buffer_unordered(CONCURRENCY).try_collect().await
}

pub(crate) async fn standing(
    gateway: &Gateway,
    id: &str,
    group: &str,
) -> Result<Standing, Refusal> {
    let row = Entry::new(gateway, id)?.read().await?.row;
    if row.producer.is_none() {
        return Ok(Standing::Expired);
    }
    let pending = row.groups.get(group).filter(|pending| !pending.offsets.is_empty());
    // A commit without offsets may still be writing what the group's next member restores its state from.
    let is_decided = row.state() == State::Committing;
    if pending.is_none() && !is_decided {
        return Ok(Standing::Settled);
    }
    Ok(Standing::Pending(Pending {
        transaction: row.transaction(),
        is_decided,
        member: pending.map(|pending| pending.member.clone()).filter(|member| !member.is_empty()),
        logs: pending.iter().flat_map(|pending| pending.offsets.keys().cloned()).collect(),
        targets: row.targets.keys().cloned().collect(),
    }))
}
