//! Checks the batches of appends and copies, and decides in which form they are proposed.
//!
//! A batch means its plain bytes. Apply never unpacks, so a packed batch is unpacked and checked
//! here. The work is done within the caller's task, which keeps the order of a stream's requests.

use bytes::Bytes;
use prost::Message;
use quorate_packing::{Packed, Packing, UnpackError};
use quorate_proto::v1::{self as wire, RecordBatch};
use quorate_state_machine::{
    batch::Body,
    limits,
    types::{Batch, GroupId, LogName},
};

use super::{context::Context, errors::ApiError};
use crate::{observe::metrics::Name, raft::group::Role, runtime, write::admission::Permit};

/// Packing or unpacking this many plain bytes takes about a millisecond, which other calls should
/// not wait for. For less, moving them to another thread costs too much.
const LONG_WORK_BYTES: usize = 256 << 10;

/// The size that a caller reports as sent can't be verified. A batch counts for at least its stored
/// size divided by this, so that a false size can't switch a topic's retention off.
const MAX_STORED_PER_SENT: usize = 32;

/// Runs work that packs or unpacks `plain_bytes`, without delaying the other tasks of this thread.
pub(super) fn run_codec<T>(plain_bytes: usize, work: impl FnOnce() -> T) -> T {
    if plain_bytes < LONG_WORK_BYTES { work() } else { runtime::in_place(work) }
}

/// The work of unpacking, for [`run_codec`]. A decoder can be slow on input that yields few bytes,
/// so the packed size counts too.
pub(super) fn unpacking_work(packed: &Packed) -> usize {
    (packed.plain_bytes as usize).max(8 * packed.bytes.len())
}

/// Reserves memory for unpacking these batches. The caller keeps the permit while it has the
/// results, and drops it right before it submits its command, which is admitted on its own.
pub(super) fn reserve<'a>(
    context: &Context,
    batches: impl IntoIterator<Item = &'a wire::Packed>,
) -> Result<Option<Permit>, ApiError> {
    let mut total = 0;
    for packed in batches {
        limits::check_batch_bytes(packed.plain_bytes as usize)?;
        total += packed.plain_bytes as usize;
        limits::check_entry_bytes(total)?;
    }
    (total > 0).then(|| context.admit(total)).transpose()
}

/// A batch as it has arrived, unchecked.
pub(super) struct Sent {
    body: Body,
    /// The checksum of the plain batch.
    crc32c: Option<u32>,
    size: SentSize,
}

/// The size of a batch as a Kafka producer sent it.
#[derive(Clone, Copy)]
enum SentSize {
    Plain,
    /// Measured here, or recorded by the cluster that has the original.
    Exact(u32),
    /// Reported by a gateway that has converted the batch.
    Reported(u32),
}

fn invalid_packing(why: UnpackError) -> ApiError {
    ApiError::invalid(format!("the packed batch is invalid: {why}. The request had no effect"))
}

fn body_of(plain: Bytes, packed: Option<wire::Packed>) -> Result<Body, ApiError> {
    match packed {
        None => Ok(Body::Plain(plain)),
        Some(packed) if plain.is_empty() => {
            Packed::try_from(packed).map(Body::Packed).map_err(invalid_packing)
        }
        Some(_) => Err(ApiError::invalid("a batch is both plain and `packed`; send only one form")),
    }
}

impl Sent {
    /// The batch as the client encoded it, or one encoded here from plain records.
    pub(super) fn appended(part: wire::AppendPart) -> Result<Self, ApiError> {
        let (plain, crc32c) = match (part.batch.is_empty(), part.records.is_empty()) {
            (true, true) if part.packed.is_none() => {
                return Err(ApiError::invalid("the append has no record; it needs at least one"));
            }
            (_, true) => (part.batch, part.batch_crc32c),
            (true, false) => (RecordBatch { records: part.records }.encode_to_vec().into(), None),
            (false, false) => {
                return Err(ApiError::invalid(
                    "the append has both `batch` and `records`; set only one of them",
                ));
            }
        };
        let body = body_of(plain, part.packed)?;
        let size = match &body {
            Body::Packed(packed) if packed.packing == Packing::Kafka => {
                SentSize::Exact(packed.bytes.len() as u32)
            }
            _ => part.sent_bytes.map_or(SentSize::Plain, SentSize::Reported),
        };
        Ok(Self { body, crc32c, size })
    }

    /// The batch of a restore or a mirror.
    pub(super) fn copied(stored: &wire::StoredBatch) -> Result<Self, ApiError> {
        Ok(Self {
            body: body_of(stored.batch.clone(), stored.packed.clone())?,
            crc32c: Some(stored.batch_crc32c),
            size: stored.sent_bytes.map_or(SentSize::Plain, SentSize::Exact),
        })
    }
}

/// Takes in batches for the logs of one group.
#[derive(Clone, Copy)]
pub(super) struct Intake<'a> {
    pub context: &'a Context,
    pub group: GroupId,
}

impl Intake<'_> {
    /// Returns the batch to propose, and whether a record has a key. `may_pack` tells whether its log can store packed
    /// batches, and is called only if that matters.
    pub(super) fn check(
        self,
        sent: Sent,
        may_pack: impl FnOnce() -> bool,
    ) -> Result<(Batch, bool), ApiError> {
        let mut has_key = false;
        let Sent { body, crc32c, size } = sent;
        let plain_bytes = body.plain_len();
        let mut batch = match &body {
            Body::Plain(plain) => Batch::validate_noting_keys(plain.clone(), crc32c, &mut has_key)?,
            Body::Packed(packed) => run_codec(unpacking_work(packed), || {
                let plain = packed.unpack().map_err(invalid_packing)?;
                Ok::<_, ApiError>(Batch::validate_noting_keys(plain, crc32c, &mut has_key)?)
            })?,
        };
        let is_candidate = body
            .as_plain()
            .is_none_or(|plain| self.context.pack_batches && quorate_packing::is_promising(plain));
        if is_candidate && may_pack() {
            let packed = match body {
                Body::Packed(packed) => Some(packed),
                Body::Plain(_) if self.expects_refusal(plain_bytes) => None,
                Body::Plain(plain) => run_codec(plain_bytes, || quorate_packing::pack(&plain)),
            };
            if let Some(packed) = packed {
                batch = batch.packed_as(packed);
            }
        }
        let stored_bytes = batch.body.stored_len();
        let sent_bytes = match size {
            SentSize::Plain | SentSize::Reported(0) => None,
            SentSize::Exact(bytes) => Some(bytes),
            SentSize::Reported(bytes) => {
                Some(bytes.max((stored_bytes / MAX_STORED_PER_SENT) as u32))
            }
        };
        self.context.metrics.add(Name::BatchBytes, "plain", plain_bytes as u64);
        self.context.metrics.add(Name::BatchBytes, "stored", stored_bytes as u64);
        Ok((batch.sent_as(sent_bytes), has_key))
    }

    /// A follower or an overloaded node should not spend time on packing a batch that it refuses.
    fn expects_refusal(self, plain_bytes: usize) -> bool {
        let replica = self.context.replicas.get(self.group);
        self.context.admission.is_nearly_full(plain_bytes)
            || !replica.is_ok_and(|replica| replica.group().role() == Role::Leader)
    }

    /// Whether the log is known not to be a table, whose records apply has to read.
    ///
    /// A plain batch suits every log. So a log that can't be read is left to apply, which reports
    /// the failure or waits for the repair.
    pub(super) fn may_pack(self, name: &LogName) -> bool {
        let Ok(replica) = self.context.replicas.get(self.group) else { return false };
        if let Some(cached) = replica.group().recent().cached_log(name) {
            return cached.log.table.is_none();
        }
        let stored = replica.group().view().and_then(|view| view.log(name));
        matches!(stored, Ok(Some(log)) if log.table.is_none())
    }
}
