//! The tests of the state machine.
//!
//! They are one program, because linking takes longer than most of them do.

mod attributes;
mod commits;
mod compaction;
mod copies;
mod counting;
mod decided;
mod entry;
mod golden;
mod handover;
mod idempotency_keys;
mod large_records;
mod large_rows;
mod limit_changes;
mod locks;
mod lost;
mod mirror_contact;
mod mirrored_topics;
mod mirrors;
mod owners;
mod packed;
mod producers;
mod properties;
mod prost_agreement;
mod record_times;
mod retries;
mod rocks;
mod rocks_model;
mod row_removal;
mod schedule_rules;
mod schedules;
mod script;
mod size_limits;
mod skips;
mod splits;
mod sponsors;
mod stream;
mod tables;
mod ties;
mod topic_rules;
