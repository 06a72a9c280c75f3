//! Asks the log how much of an input it has.

use quorate_client::{
    AppendOptions, Batch, Client, Consistency, Error, ErrorKind, MAX_BATCHES_IN_FLIGHT, ProducerId,
};
use quorate_kit::{exit::Failure, output::units};

use super::{checkpoint::Checkpoint, compare};
use crate::args::AppendArgs;

/// A sequence number that no producer reaches. The log refuses an append with it, and the refusal has
/// the producer's next sequence number.
const BEYOND: u64 = u64::MAX - 1;

/// Send this many of the last batches that the log has again: it compares them and refuses them if they
/// differ, before anything new is appended. Not more than the log remembers (64), so that it answers
/// all of them.
const COMPARED: u64 = MAX_BATCHES_IN_FLIGHT as u64;

/// A generated id begins with these bytes and the minute of its creation. Its run stores no checkpoint.
const GENERATED: [u8; 4] = [0x9e, 0x17, 0xe4, 0xa7];

/// A new id.
pub fn generate() -> ProducerId {
    let mut id = ProducerId::random();
    id.0[..4].copy_from_slice(&GENERATED);
    id.0[4..8].copy_from_slice(&minute().to_be_bytes());
    id
}

fn minute() -> u32 {
    (units::now_ms() / 60_000) as u32
}

/// Whether the id was generated so long ago that the log may have forgotten it. Half a day allows for wrong clocks.
fn may_have_expired(id: ProducerId) -> bool {
    let generated = id.0.strip_prefix(&GENERATED).and_then(<[u8]>::first_chunk);
    generated.is_some_and(|at| minute().abs_diff(u32::from_be_bytes(*at)) > 12 * 60)
}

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

    /// For a producer without batches.
    pub const START: Self = Self { before: 0, sequence: 0, known: None };
}

/// Asks for the producer's last batch, without changing anything.
///
/// # Errors
/// The log refuses this writer.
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
    let error = match client.single_logs().append_with(&args.log, batch, &options).await {
        Err(error) => error,
        Ok(_) => {
            return Err(Failure::unknown(
                "the log accepted a batch with an impossible sequence number",
            ));
        }
    };
    match (error.kind(), error.next_sequence()) {
        (ErrorKind::SequenceGap, Some(known)) => Ok(Begin::with(known)),
        (ErrorKind::ProducerUnknown, _) => Ok(Begin::START),
        _ => Err(error.into()),
    }
}

/// The checkpoint to continue from. `None` if `--resume` has found nothing to resume.
pub async fn checkpoint(
    client: &Client,
    args: &AppendArgs,
    id: ProducerId,
    begin: Begin,
) -> Result<Option<Checkpoint>, Error> {
    let (info, _) = client.describe_log(&args.log, &Consistency::linearizable()).await?;
    if let Some(checkpoint) = Checkpoint::load(client, &args.log, id).await? {
        return Ok(Some(checkpoint));
    }
    let offset = if begin.known.is_some() {
        Some(0)
    } else if args.resume || may_have_expired(id) {
        // Its batches may be among those that were trimmed.
        let otherwise = if info.start_offset > 0 { 0 } else { info.next_offset };
        compare::first_offset(client, &args.log, id).await?.or((!args.resume).then_some(otherwise))
    } else {
        return Ok(Some(Checkpoint {
            offset: info.next_offset,
            finished: true,
            ..Checkpoint::default()
        }));
    };
    Ok(offset.map(|offset| Checkpoint { offset, ..Checkpoint::default() }))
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
