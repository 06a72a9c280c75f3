//! Kafka's transactions. The gateway stages a transaction's records in a log of its own, stores the decision in a
//! table, and then appends the records to their partitions. Nodes let nothing refuse that last step.
//!
//! Each transactional id has one row, and every change is conditional on the row's version. So any gateway can serve
//! any request, and there is no coordinator to load or fence. `jepsen/model` has a model of the protocol.
//!
//! | module | holds |
//! |---|---|
//! | `row`, `names` | what is stored, and where |
//! | `transitions` | every change of a row. Pure |
//! | `sequences` | where a transaction's batches begin in each partition. Pure |
//! | `store` | reading a row, and writing it if it hasn't changed |
//! | `connection` | what a connection remembers between requests |
//! | `init`, `enlist`, `staging`, `end`, `listing` | the requests |
//! | `access`, `admission`, `usage` | what is checked before the decision: permissions; the limits of logs; the quota for rows |
//! | `offsets` | what the coordinators of groups need |
//! | `finish`, `publish`, `leftovers` | from the decision to the end of a commit; deleting what it has used |
//! | `sweep` | timeouts, and the work of gateways that have died |
//! | `orphans` | deleting cursors that no row knows |
//! | `readiness`, `publisher` | whether all gateways serve transactions; as whom this one publishes |

mod access;
mod admission;
mod connection;
mod end;
mod enlist;
mod finish;
mod init;
mod leftovers;
mod listing;
mod names;
mod offsets;
mod orphans;
mod publish;
mod publisher;
mod readiness;
mod row;
mod sequences;
mod staging;
mod store;
mod sweep;
#[cfg(test)]
mod tests;
mod transitions;
mod usage;

use std::{convert::Infallible, sync::Arc};

use kafka_protocol::ResponseError;

#[cfg(test)]
pub(crate) use self::offsets::Pending;
pub(crate) use self::{
    connection::Connection,
    end::end_txn,
    enlist::{add_offsets_to_txn, add_partitions_to_txn},
    init::init_producer_id,
    listing::{describe_producers, describe_transactions, list_transactions},
    names::is_staging_log,
    offsets::{Standing, add_offsets, check_id, standing},
    row::{Offset, Producer, Transaction},
    staging::{Open, Prediction},
};
use self::{finish::Commits, publisher::Publishers, readiness::Readiness, usage::Usage};
use crate::{
    call::{Call, Gateway},
    refusal::Refusal,
};

/// Calls to the cluster that one request or commit makes at once. Enough to put many of them into one sync.
const CONCURRENCY: usize = 128;

/// What the connections of a gateway share for transactions.
pub(crate) struct Transactions {
    is_enabled: bool,
    readiness: Readiness,
    publishers: Publishers,
    commits: Commits,
    usage: Usage,
}

impl Transactions {
    /// `principal` is the gateway's own.
    pub fn new(is_enabled: bool, principal: &str) -> Self {
        Self {
            is_enabled,
            readiness: Readiness::default(),
            publishers: Publishers::new(principal),
            commits: Commits::default(),
            usage: Usage::default(),
        }
    }

    pub fn check_enabled(&self) -> Result<(), Refusal> {
        if self.is_enabled {
            return Ok(());
        }
        let message = "transactions are turned off; start every gateway with --kafka-transactions";
        Err(Refusal::new(ResponseError::TransactionalIdAuthorizationFailed, message))
    }
}

/// The background work at the gateway's current home. Commits are finished even if transactions have been turned off.
pub(crate) async fn run(gateway: &Arc<Gateway>) -> Infallible {
    tokio::select! {
        never = readiness::keep_registered(gateway) => never,
        never = sweep::keep_sweeping(gateway) => never,
        never = orphans::keep_deleting(gateway) => never,
    }
}

/// For FindCoordinator: the log whose gateway serves this id.
pub(crate) fn coordinating_log(call: &Call, id: &str) -> Result<String, Refusal> {
    let enabled = call.gateway.transactions.check_enabled();
    enabled.inspect_err(|refusal| report(call, id, refusal))?;
    Ok(names::table(names::index_of(id)))
}

/// Most answers about transactions have no message, so the operator gets it.
fn report(call: &Call, id: &str, refusal: &Refusal) {
    let peer = call.peer.ip();
    if refusal.error != ResponseError::ConcurrentTransactions {
        let id: String = id.chars().take(names::SHOWN_ID_CHARACTERS).collect();
        let why = &refusal.message;
        call.gateway.report(&format!("refused {peer} with the transactional id {id:?}: {why}"));
    }
}

/// The error in an answer without a message. Versions before `knows_fenced` have another code for a fenced producer.
fn error_of(call: &Call, id: &str, refusal: &Refusal, knows_fenced: i16) -> ResponseError {
    report(call, id, refusal);
    match refusal.error {
        ResponseError::ProducerFenced if call.version < knows_fenced => {
            ResponseError::InvalidProducerEpoch
        }
        error => error,
    }
}
