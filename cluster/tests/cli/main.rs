//! The command line with real nodes. Each test has its own cluster, which is stopped at its end.

mod access;
mod append;
mod archive;
mod archived_reads;
mod benchmarks;
mod cluster;
mod commands;
mod consume;
mod copies;
mod cursors;
mod dead_letters;
mod docs;
mod endings;
mod examples;
mod gateway;
mod member;
mod proxy;
mod released;
mod restore;
mod retention;
mod scripts;
mod stored;
mod terminal;
mod text_in_out;
mod trouble;
mod workers;
