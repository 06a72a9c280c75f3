//! Produce and InitProducerId. One Kafka batch becomes one append, or if it is too large for that, an append for
//! each of its *pieces*. To a window, each piece is a batch with its own sequence.
//!
//! | module | holds |
//! |---|---|
//! | `request` | from a request to batches, and from their outcomes to the answer |
//! | `budget` | the memory for decoded batches, shared by all connections |
//! | `turns` | keeping the pieces of a batch together |
//! | `window` | the unanswered batches of a producer in a partition: what to send again, and what to answer. No I/O |
//! | `beginning` | where a producer begins in a log that doesn't know it |
//! | `lane` | the task that drives a connection's windows, and sends the batches of a request together |
//! | `outcome` | from the outcomes of a batch's pieces to that of the batch |
//! | `ids` | producer ids and sequences |

mod beginning;
mod budget;
mod ids;
mod lane;
mod outcome;
mod request;
mod turns;
mod window;
#[cfg(test)]
mod window_tests;

use std::time::Duration;

use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, TransactionalId};

pub(crate) use self::{
    beginning::Beginning,
    ids::{REMEMBERED_HOURS, issue as issue_producer_id, stored as stored_producer},
    request::Pipeline,
    window::Destination,
};
use self::{budget::Batches, ids::Spares, turns::Turns};
use crate::{call::Call, transactions};

/// How long a gateway that stops waits for batches that it has accepted.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the connections of a gateway share for producing.
#[derive(Default)]
pub(crate) struct Producers {
    budget: Batches,
    turns: Turns,
    spares: Spares,
}

impl Producers {
    /// Waits for the batches in flight. With `acks=0`, no client would send them again.
    pub async fn close(&self) {
        // Batches that take longer have not been acknowledged, so no promise is broken.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.budget.unused()).await;
    }
}

/// Without a transactional id, it stores nothing: a producer that presents its previous id gets a new one, as from Kafka.
pub(crate) async fn init_producer_id(
    call: &Call,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    if let Some(id) = transactional_id(request.transactional_id.as_ref()) {
        return transactions::init_producer_id(call, id, &request).await;
    }
    InitProducerIdResponse::default().with_producer_id(ids::issue().into()).with_producer_epoch(0)
}

/// Some clients send an empty id in place of none.
fn transactional_id(id: Option<&TransactionalId>) -> Option<&str> {
    id.map(|id| id.as_str()).filter(|id| !id.is_empty())
}
