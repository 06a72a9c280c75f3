//! Where a producer begins in a log that doesn't know it, because the log is new or has forgotten the producer.
//!
//! librdkafka takes the success of a batch as proof that all earlier ones were stored. So a log must never begin with a
//! batch whose predecessor is still to come. Waiting can't rule that out, and neither can the absence of a failure,
//! because the predecessor may have gone to another gateway. A log begins only
//!
//! - at sequence 0;
//! - at the sequence that the row of a transactional id has recorded; or
//! - with the batch that a client repeats first after a retriable error. Clients repeat their batches in order, from
//!   the oldest unacknowledged one on.
//!
//! `jepsen/model/src/staging.rs` is a model of these rules.

use kafka_protocol::ResponseError;

use super::ids::Sequence;

/// What is known about a producer, apart from what its log remembers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Beginning {
    /// All batches before this sequence belong to finished transactions.
    pub recorded: Option<u32>,
    /// The producer may have had batches of which neither the log nor `recorded` knows. Only then can the client choose
    /// the beginning. A wrong value can cause a sequence error, but no loss, so it may depend on a wall clock.
    pub may_be_forgotten: bool,
}

/// The latest consecutive batches of a producer that have failed on one connection.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failures {
    first: Sequence,
    /// The sequence after the last one.
    next: Sequence,
    /// The error of the last one.
    error: ResponseError,
}

impl Failures {
    /// Adds a batch. It replaces the earlier failures, unless it comes after one of them.
    pub fn with(
        earlier: Option<Self>,
        batch: Sequence,
        records: u32,
        error: ResponseError,
    ) -> Self {
        let continued = earlier.filter(|earlier| earlier.precede(batch));
        let first = continued.map_or(batch, |earlier| earlier.first);
        Self { first, next: batch.after(records), error }
    }

    /// Whether this batch would overtake one of them.
    pub fn precede(self, batch: Sequence) -> bool {
        let distance = batch.records_since(self.first);
        batch.epoch == self.first.epoch
            && (1..=self.next.records_since(self.first)).contains(&distance)
    }

    /// The error of the last failure, if that was this batch's predecessor.
    pub fn error_before(self, batch: Sequence) -> Option<ResponseError> {
        (batch == self.next).then_some(self.error)
    }

    /// Whether the client starts its retry with this batch, which shows that it has no older one.
    pub fn are_retried_from(self, batch: Sequence) -> bool {
        batch == self.first && self.error.is_retriable()
    }
}
