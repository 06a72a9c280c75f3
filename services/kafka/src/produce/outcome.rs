//! From the outcomes of a batch's pieces to that of the batch.

use kafka_protocol::ResponseError;
use quorate_client::Appended;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use super::window::Failed;
use crate::refusal::Refusal;

/// The outcome of one piece, once its window knows it.
pub(super) type Outcome = oneshot::Receiver<Result<Appended, Failed>>;

/// All records of a batch are in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stored {
    /// Clients compute each record's offset from it. So it is `None` if other records lie between the pieces, or if
    /// the log has forgotten where a piece is.
    pub first_offset: Option<u64>,
    pub timestamp_ms: u64,
    /// The log had its first piece already.
    pub is_repeated: bool,
}

pub(super) fn timed_out() -> Refusal {
    let message = "the cluster did not answer in time; the batch may have been appended";
    Refusal::new(ResponseError::RequestTimedOut, message)
}

/// Waits for the pieces of one batch, of which there is at least one.
pub(super) async fn of_batch(pieces: Vec<Outcome>, deadline: Instant) -> Result<Stored, Failed> {
    let mut stored: Option<Stored> = None;
    let mut next_offset = None;
    let mut is_consecutive = true;
    // The answer to a piece that was appended too long ago for the log to know its offset.
    let mut duplicate = None;
    for piece in pieces {
        let outcome = match timeout_at(deadline, piece).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) | Err(_) => Err(Failed { refusal: timed_out(), forgotten: false }),
        };
        match outcome {
            Ok(appended) => {
                is_consecutive &= next_offset.is_none_or(|next| next == appended.first_offset);
                next_offset = Some(appended.next_offset);
                let first_offset = Some(appended.first_offset);
                let timestamp_ms = appended.timestamp_ms;
                let is_repeated = appended.deduplicated || duplicate.is_some();
                stored.get_or_insert(Stored { first_offset, timestamp_ms, is_repeated });
            }
            Err(failed) if failed.refusal.error == ResponseError::DuplicateSequenceNumber => {
                duplicate = Some(failed);
            }
            Err(failed) if stored.is_none() && duplicate.is_none() => return Err(failed),
            Err(failed) => return Err(partly_appended(&failed.refusal)),
        }
    }
    match (stored, duplicate) {
        (Some(stored), None) if is_consecutive => Ok(stored),
        (Some(stored), _) => Ok(Stored { first_offset: None, ..stored }),
        (None, duplicate) => Err(duplicate.expect("a batch has a piece")),
    }
}

/// Any other code would tell the client that nothing was appended.
fn partly_appended(refusal: &Refusal) -> Failed {
    let message = format!(
        "the first records of this large batch were appended, and a retry appends the others; {}",
        refusal.message
    );
    Failed { refusal: Refusal::new(ResponseError::RequestTimedOut, message), forgotten: false }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ResponseError::{DuplicateSequenceNumber, PolicyViolation, RequestTimedOut};
    use quorate_client::Position;

    use super::*;

    /// A piece of ten records at this offset.
    fn piece(outcome: Result<u64, ResponseError>) -> Outcome {
        let appended = |first_offset| Appended {
            first_offset,
            next_offset: first_offset + 10,
            timestamp_ms: 0,
            deduplicated: false,
            incarnation: 1,
            position: Position::from_bytes(Default::default()),
            stamp: None,
        };
        let failed = |code| Failed { refusal: Refusal::new(code, "refused"), forgotten: false };
        let (reply, receiver) = oneshot::channel();
        reply.send(outcome.map(appended).map_err(failed)).unwrap();
        receiver
    }

    #[tokio::test]
    async fn a_batch_has_an_offset_only_if_that_is_right_for_all_its_records() {
        let duplicate = Err(DuplicateSequenceNumber);
        let cases = [
            (vec![Ok(5)], Ok(Some(5))),
            (vec![Ok(5), Ok(15), Ok(25)], Ok(Some(5))),
            (vec![Ok(5), Ok(16), Ok(26)], Ok(None)),
            (vec![duplicate, Ok(15)], Ok(None)),
            (vec![duplicate, duplicate], Err(DuplicateSequenceNumber)),
            (vec![Err(PolicyViolation), Err(PolicyViolation)], Err(PolicyViolation)),
            (vec![Ok(5), Err(PolicyViolation)], Err(RequestTimedOut)),
            (vec![duplicate, Err(PolicyViolation)], Err(RequestTimedOut)),
        ];
        for (outcomes, expected) in cases {
            let pieces = outcomes.iter().copied().map(piece).collect();
            let outcome = of_batch(pieces, Instant::now() + Duration::from_secs(60)).await;
            let outcome = outcome.map(|stored| stored.first_offset);
            assert_eq!(outcome.map_err(|failed| failed.refusal.error), expected, "{outcomes:?}");
        }
    }
}
