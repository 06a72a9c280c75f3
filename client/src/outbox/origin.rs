//! Where the log ended when the outbox's cursor was created. A log that has forked from before that
//! point has lost the cursor, and provably has none of the records that were delivered since.

use bytes::Bytes;
use prost::Message;
use quorate_proto::v1::LogInfo;

use super::format::{Manifest, Mark};

pub const FILE: &str = "origin";

#[derive(Message)]
pub struct Origin {
    #[prost(bytes = "vec", tag = "1")]
    id: Vec<u8>,
    #[prost(uint64, tag = "2")]
    incarnation: u64,
    /// Logs of unrelated clusters can have the same incarnation.
    #[prost(uint64, tag = "3")]
    created_ms: u64,
    #[prost(uint64, tag = "4")]
    next_offset: u64,
    /// The cursor's first state.
    #[prost(bytes = "bytes", tag = "5")]
    state: Bytes,
}

impl Origin {
    pub fn new(id: u128, log: &LogInfo, from: Mark) -> Self {
        let LogInfo { incarnation, created_ms, next_offset, .. } = *log;
        let id = id.to_be_bytes().to_vec();
        Self { id, incarnation, created_ms, next_offset, state: from.to_state() }
    }

    /// The state that the missing cursor of `log` would have, if the lineage proves one.
    pub fn state_in(self, log: &LogInfo, manifest: &Manifest) -> Option<Bytes> {
        let is_current =
            self.id == manifest.id.to_be_bytes() && manifest.incarnation == Some(self.incarnation);
        let fork = log.inherits_until(self.incarnation)?;
        (is_current && log.created_ms == self.created_ms && fork <= self.next_offset)
            .then_some(self.state)
    }
}
