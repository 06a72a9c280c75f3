//! Kafka's record batches (format 2), both ways.
//!
//! | module | holds |
//! |---|---|
//! | `decode` | from Kafka's batch to what the log stores |
//! | `invalid` | the list of a refused batch's invalid records |
//! | `rules` | what a topic's settings require of a batch |
//! | `split` | dividing a batch that is too large for one append |
//! | `stored`, `writer` | from stored records to Kafka's batch |
//! | `verbatim` | serving the batches that were stored as their producers compressed them |
//!
//! Nodes read this format too, so its parser is in `quorate_packing::kafka`.

mod decode;
mod invalid;
mod rules;
mod split;
mod stored;
#[cfg(test)]
mod tests;
mod verbatim;
mod writer;

pub(crate) use quorate_packing::kafka::Header;

pub(crate) use self::{
    decode::decode,
    rules::Rules,
    stored::{StoredRecord, stored_records},
    verbatim::{has_zstd, write_verbatim},
    writer::{BatchWriter, Time},
};
