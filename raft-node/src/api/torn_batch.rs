//! A planted fault: a batch that is sent again is stored as two. Compiled only for planted faults.

use std::collections::BTreeSet;

use parking_lot::Mutex;
use quorate_state_machine::{
    batch::{self, Body, RecordRef},
    command::{Append, AppendPart},
    outcome::{Appended, Outcome},
    types::{Batch, GroupId, ProducerId, Sequence},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
};

/// The batches that this process was asked to append, successfully or not.
static SEEN: Mutex<BTreeSet<([u8; 16], u64)>> = Mutex::new(BTreeSet::new());

fn seen_before((ProducerId(id), Sequence(sequence)): (ProducerId, Sequence)) -> bool {
    !SEEN.lock().insert((id, sequence))
}

/// The answer to both halves of a batch that was sent before; `None` for any other.
///
/// # Errors
/// As for any append.
pub(super) async fn append(
    context: &Context,
    caller: &Caller,
    group: GroupId,
    part: &AppendPart,
    deadline: Deadline,
) -> Result<Option<(Outcome, Vec<Appended>)>, ApiError> {
    let again = part.producer.is_some_and(seen_before);
    if !again || part.batch.count < 2 {
        return Ok(None);
    }
    let (first, second) = halves(&part.batch)?;
    let first = AppendPart { batch: first, ..part.clone() };
    let (outcome, mut parts) =
        context.execute(group, caller.asks(Append::one(first)), deadline).await?;
    if !parts[0].deduplicated {
        let second = AppendPart {
            batch: second,
            producer: None,
            counting: None,
            expected_offset: None,
            ..part.clone()
        };
        let (_, rest) = context.execute(group, caller.asks(Append::one(second)), deadline).await?;
        parts[0].next_offset = rest[0].next_offset;
    }
    Ok(Some((outcome, parts)))
}

fn halves(whole: &Batch) -> Result<(Batch, Batch), ApiError> {
    let bytes = match &whole.body {
        Body::Plain(plain) => plain.clone(),
        Body::Packed(packed) => packed.unpack().expect("the batch was checked"),
    };
    let records = batch::records(&bytes).collect::<Result<Vec<_>, _>>()?;
    let half = |records: &[batch::RecordView<'_>]| {
        let plain = records.iter().map(|r| RecordRef {
            value: r.value,
            key: r.key,
            headers: vec![],
            deleted: r.deleted,
        });
        Batch::validate(batch::encode(plain), None)
    };
    let (first, second) = records.split_at(records.len() / 2);
    Ok((half(first)?, half(second)?))
}
