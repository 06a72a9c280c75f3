//! `quorate gateway` with real nodes. Every answer in these tests is compared with the gateway's own
//! description of its interface.

mod appends;
mod archived;
mod bookmarks;
pub mod client;
mod description;
mod keys;
mod limits;
mod pages;
mod placed;
mod table_reads;
mod tables;
mod tails;
mod tokens;
mod topics;
mod whole_topics;
mod workers;
