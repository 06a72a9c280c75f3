//! Kafka's record batches (format 2), both ways.
//!
//! | module | holds |
//! |---|---|
//! | `header` | the fixed part of a batch |
//! | `decompress` | gzip, snappy, lz4 and zstd, into a buffer of a fixed size |
//! | `decode` | from Kafka's batch to the one that the log stores |
//! | `stored`, `writer` | from stored records to Kafka's batch |
//! | `input` | reading numbers and strings from untrusted bytes |

mod decode;
mod decompress;
mod header;
mod input;
mod stored;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use self::{
    decode::{Rules, decode},
    header::Header,
    stored::stored_records,
    writer::BatchWriter,
};
