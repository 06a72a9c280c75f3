//! Tests of packing and unpacking.
//!
//! The files in `golden/` all hold the same records, with every kind of null. They were written without this crate.
//! `plain` is what the `.kafka` and `.zstd` files unpack to, and `uncompressed` is Kafka's batch. They must never
//! change, because such batches are stored.

mod allocations;
mod batches;
mod mutations;
mod refusals;
mod round_trips;
