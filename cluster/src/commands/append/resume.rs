//! Asks the log how much of an input it has.

use quorate_client::{AppendOptions, Batch, Client, ErrorKind, MAX_BATCHES_IN_FLIGHT, ProducerId};
use quorate_kit::exit::Failure;

use crate::args::AppendArgs;

/// A sequence number that no producer reaches. The log refuses an append with it, and the refusal has
/// the producer's next sequence number.
const BEYOND: u64 = u64::MAX - 1;

/// Send this many of the last batches that the log has again: it compares them and refuses them if they
/// differ, before anything new is appended. Not more than the log remembers (64), so that it answers
/// all of them.
const COMPARED: u64 = MAX_BATCHES_IN_FLIGHT as u64;

/// Where to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Begin {
    /// How many batches of the log the input has already passed.
    pub before: u64,
    /// The first batch to send.
    pub sequence: u64,
    /// How many batches the log has; `None` if it does not know the producer.
    pub known: Option<u64>,
}

impl Begin {
    fn with(known: u64) -> Self {
        Self { before: 0, sequence: known.saturating_sub(COMPARED), known: Some(known) }
    }

    /// For an input that is already past the log's batches.
    pub fn after(known: u64) -> Self {
        Self { before: known, sequence: known, known: Some(known) }
    }

    /// Whether to send batches that the log has, for comparison.
    pub fn compares(self) -> bool {
        self.known.is_some_and(|known| known > self.sequence)
    }

    const START: Self = Self { before: 0, sequence: 0, known: None };
}

/// Asks for the producer's last batch, without changing anything.
///
/// # Errors
/// The log refuses this writer, or, with `--resume`, does not know the producer.
pub async fn find(
    client: &Client,
    args: &AppendArgs,
    id: Option<ProducerId>,
) -> Result<Begin, Failure> {
    // The log can't know an id that was just generated.
    let (Some(id), Some(_)) = (id, args.producer_id) else { return Ok(Begin::START) };
    let options = AppendOptions {
        producer: Some((id, BEYOND)),
        writer_epoch: args.writer_epoch,
        ..AppendOptions::default()
    };
    let batch = Batch::of([&b""[..]])?;
    let error = match client.append_with(&args.log, batch, &options).await {
        Err(error) => error,
        Ok(_) => {
            return Err(Failure::unknown(
                "the log accepted a batch with an impossible sequence number",
            ));
        }
    };
    match (error.kind(), error.next_sequence()) {
        (ErrorKind::SequenceGap, Some(known)) => Ok(Begin::with(known)),
        (ErrorKind::ProducerUnknown, _) if args.resume => {
            Err(Failure::refused(format!("log {} does not know producer {id}", args.log))
                .advise("check the id; without --resume, the whole input is appended"))
        }
        (ErrorKind::ProducerUnknown, _) => Ok(Begin::START),
        _ => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_batches_are_compared() {
        for (known, sequence) in [(0, 0), (1, 0), (32, 0), (33, 1), (1000, 968)] {
            assert_eq!(Begin::with(known), Begin { before: 0, sequence, known: Some(known) });
            assert_eq!(Begin::with(known).compares(), known > 0);
        }
        assert!(!Begin::after(7).compares());
    }
}
