//! Produce and InitProducerId. One Kafka batch becomes one append, or if it is too large for that, an append for
//! each of its *pieces*. To a window, each piece is a batch with its own sequence.
//!
//! | module | holds |
//! |---|---|
//! | `request` | from a request to batches, and from their outcomes to the answer |
//! | `budget` | the memory and the threads for decoding, shared by all connections |
//! | `window` | the unanswered batches of a producer in a partition: what to send again, and what to answer. No I/O |
//! | `lane` | the task that drives a connection's windows, and sends the batches of a request together |
//! | `outcome` | from the outcomes of a batch's pieces to that of the batch |
//! | `ids` | producer ids and sequences |

mod budget;
mod ids;
mod lane;
mod outcome;
mod request;
mod window;
#[cfg(test)]
mod window_tests;

use std::time::Duration;

use kafka_protocol::{
    ResponseError,
    messages::{InitProducerIdRequest, InitProducerIdResponse, TransactionalId},
};

pub(crate) use self::request::Pipeline;
use self::{budget::Budget, ids::Spares};
use crate::{call::Call, refusal::Refusal};

/// How long a gateway that stops waits for batches that it has accepted.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What the connections of a gateway share for producing.
#[derive(Default)]
pub(crate) struct Producers {
    budget: Budget,
    spares: Spares,
}

impl Producers {
    /// Waits for the batches in flight. With `acks=0`, no client would send them again.
    pub async fn close(&self) {
        // Batches that take longer have not been acknowledged, so no promise is broken.
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, self.budget.unused()).await;
    }
}

/// Stores nothing. A producer that presents its previous id gets a new one, as from Kafka.
pub(crate) async fn init_producer_id(
    _call: &Call,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let answer = InitProducerIdResponse::default();
    match refuse_transaction(request.transactional_id.as_ref()) {
        Ok(()) => answer.with_producer_id(ids::issue().into()).with_producer_epoch(0),
        Err(refusal) => answer
            .with_error_code(refusal.code())
            .with_producer_id((-1).into())
            .with_producer_epoch(-1),
    }
}

fn refuse_transaction(id: Option<&TransactionalId>) -> Result<(), Refusal> {
    if id.is_none_or(|id| id.is_empty()) {
        return Ok(());
    }
    let code = ResponseError::TransactionalIdAuthorizationFailed;
    Err(Refusal::new(code, "transactions are not supported"))
}
