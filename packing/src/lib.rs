//! The compressed forms in which a batch travels and is stored.
//!
//! A batch always means its plain `RecordBatch`. What [`Packed::unpack`] returns is therefore a stored format: it
//! must never change for input that it once accepted. Its input is untrusted, and a panic aborts a node
//! (docs/adr/0031).
//!
//! | module | holds |
//! |---|---|
//! | `packed` | [`pack`] and [`Packed::unpack`] |
//! | [`kafka`] | Kafka's record batches and their codecs |
//! | `zstd` | zstd frames, for both packings |
//! | `record` | writing a record of a plain batch, and the size that its limit counts |
//! | [`input`] | reading numbers and strings from untrusted bytes |
//! | `pool` | contexts and buffers that are used again |

#![forbid(unsafe_code)]

mod error;
pub mod input;
pub mod kafka;
mod packed;
mod pool;
mod record;
mod zstd;

pub use self::{
    error::UnpackError,
    packed::{MAX_PLAIN_BYTES, MIN_PACKED_BYTES, Packed, Packing, is_promising, pack},
    record::{
        FREE_HEADERS, HEADER_OVERHEAD_BYTES, MAX_LARGE_BATCH_BYTES, MAX_RECORD_BYTES,
        MAX_RECORD_HEADERS, MAX_SMALL_RECORD_BYTES, Record, record_bytes,
    },
};
