//! What a worker is owed while no fault strikes. A worker is replaced after any error, so the logs
//! can't show errors that a restart clears.

use std::time::Duration;

use crate::finding::Finding;

/// It is shorter than a gateway's longest pause.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(6);

/// Kafka's error codes.
const COORDINATOR_LOAD_IN_PROGRESS: i64 = 14;
const INVALID_PRODUCER_EPOCH: i64 = 47;
const PRODUCER_FENCED: i64 = 90;

/// librdkafka has a code of its own for the last two.
const LIBRDKAFKA_FENCED: i64 = -144;

/// How a step of a transaction has failed. Times count from before the transaction's first request.
#[derive(Clone, Copy, Debug)]
pub(super) enum Failure {
    Refused { code: i64, after: Duration },
    Hung { since: Duration },
}

/// For a worker whose transactional id nobody else has used since it started.
pub(super) fn judge(id: &str, failure: Failure) -> Option<Finding> {
    let finding =
        |name, what: &str| Some(Finding { name, what: format!("{id} {what}: {failure:?}") });
    match failure {
        Failure::Refused { code: COORDINATOR_LOAD_IN_PROGRESS, .. } => {
            finding("txn-asked-to-repeat", "was asked to repeat a request without a fault")
        }
        Failure::Refused {
            code: INVALID_PRODUCER_EPOCH | PRODUCER_FENCED | LIBRDKAFKA_FENCED,
            after,
        } if after < TRANSACTION_TIMEOUT => {
            finding("txn-fenced-early", "was fenced before its timeout, without a fault")
        }
        Failure::Hung { since } if since < TRANSACTION_TIMEOUT => {
            finding("txn-hung", "got no answer without a fault")
        }
        // A member that has lost its partitions is refused too.
        Failure::Refused { .. } | Failure::Hung { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_timeout_or_a_rebalance_explains_an_error() {
        const ILLEGAL_GENERATION: i64 = 22;
        let refused = |code, after| Failure::Refused { code, after };
        let soon = Duration::from_secs(1);
        for (failure, name) in [
            (refused(COORDINATOR_LOAD_IN_PROGRESS, soon), Some("txn-asked-to-repeat")),
            (refused(PRODUCER_FENCED, soon), Some("txn-fenced-early")),
            (refused(PRODUCER_FENCED, TRANSACTION_TIMEOUT), None),
            (refused(ILLEGAL_GENERATION, soon), None),
            (Failure::Hung { since: soon }, Some("txn-hung")),
            (Failure::Hung { since: TRANSACTION_TIMEOUT }, None),
        ] {
            assert_eq!(judge("worker", failure).map(|finding| finding.name), name, "{failure:?}");
        }
    }
}
