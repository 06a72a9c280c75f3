//! Kafka's record batches (format 2), both ways.
//!
//! | module | holds |
//! |---|---|
//! | `decode` | from Kafka's batch to the one that the log stores |
//! | `stored`, `writer` | from stored records to Kafka's batch |
//! | `verbatim` | serving the batches that were stored as their producers compressed them |
//!
//! Nodes read this format too, so its parser is in `quorate_packing::kafka`.

mod decode;
mod stored;
#[cfg(test)]
mod tests;
mod verbatim;
mod writer;

pub(crate) use quorate_packing::kafka::Header;

pub(crate) use self::{
    decode::{Rules, decode},
    stored::stored_records,
    verbatim::{has_zstd, write_verbatim},
    writer::BatchWriter,
};
