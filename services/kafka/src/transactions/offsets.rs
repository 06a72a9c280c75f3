//! What the coordinator of a group needs: storing offsets in a transaction, and what is pending.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;

use super::{
    connection::Late,
    enlist::check_permitted,
    error_of,
    row::{Offset, Producer, Row, State, Transaction},
    store::Entry,
    transitions::Sender,
};
use crate::{
    call::{Call, Gateway},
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
}

/// Whether a TxnOffsetCommit request may name this id. A group lists it before its row is read.
pub(crate) fn check_id(call: &Call, id: &str) -> Result<(), ResponseError> {
    let entry = Entry::if_enabled(&call.gateway, id);
    entry.map(drop).map_err(|refusal| error_of(call, id, &refusal, i16::MAX))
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
    let add = |row: &mut Row| {
        call.connection.if_timely(Late::Offsets, row.transaction(), |via| {
            row.add_offsets(sender, via, sent_by, offsets)
        })
    };
    let added = async {
        let entry = Entry::if_enabled(&call.gateway, id)?;
        offsets.keys().try_for_each(|log| check_permitted(call, log, Action::Read))?;
        entry.update(entry.read().await?, add).await
    };
    // No version of this request has PRODUCER_FENCED.
    match added.await.map_err(|refusal| error_of(call, id, &refusal, i16::MAX)) {
        Ok(_) => Ok(()),
        Err(error @ ResponseError::CoordinatorLoadInProgress) => Err(error),
        Err(error) if error.is_retriable() => Err(ResponseError::CoordinatorNotAvailable),
        Err(error) => Err(error),
    }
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
    }))
}

/// Aborts a transaction and fences its producer, unless it has been decided. `why` is for the operator.
pub(crate) async fn abort(
    gateway: &Gateway,
    id: &str,
    transaction: Transaction,
    why: &str,
) -> Result<(), Refusal> {
    let entry = Entry::new(gateway, id)?;
    let seen = entry.read().await?;
    let was_open = seen.row.is_in(State::Open, transaction);
    let producer = seen.row.producer;
    let row = entry.apply(seen, |row| row.abort(transaction)).await?.row;
    if was_open && row.is_in(State::Aborted, transaction) && row.producer != producer {
        gateway.report(&format!("aborted the transaction of {id:?}: {why}"));
    }
    Ok(())
}
