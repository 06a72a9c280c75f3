//! Backup and restore: `quorate archive` and `quorate restore`.

pub mod store_args;
