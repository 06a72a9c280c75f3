//! What a log means: the replicated state machine.
//!
//! [`apply`](mod@apply) maps a view of the state and committed entries to writes and outcomes. It
//! uses no clock, no randomness, no async and no hash-order iteration, so every replica computes
//! the same.
//!
//! | modules | what they hold |
//! |---|---|
//! | `types`, `limits`, `level` | the domain's types; every limit; which formats a group may use |
//! | `command`, `outcome` | the list of commands, and their answers and refusals |
//! | `edit` | what a change does to one limit |
//! | `batch`, `entry` | the bytes of a batch of records, and of a Raft entry |
//! | `keys`, `values`, `digest` | the stored state |
//! | `clock` | dates and ages |
//! | `apply`, `change`, `read` | how entries change the state, and how it is read |
//! | `view`, `memory`, `rocks`, `image`, `store` | where the state is kept |
//! | `topic` | which logs are the partitions of a topic, for rules and links |
//! | `lineage`, `history` | which incarnations a log continues; which points a group has passed |
//! | `simulation`, `planted` | the switch for simulated nodes; faults that tests switch on |
//!
//! Each feature has a folder. Its `commands.rs` has every command's definition, answer, codec, format
//! level, permission and apply.
//!
//! | feature | what it covers |
//! |---|---|
//! | `logs` | creating, deleting, trimming and fencing logs |
//! | `attributes` | names and values that programs keep with a log |
//! | `append` | appends and their conditions |
//! | `producers` | deduplication of retried appends |
//! | `record_times` | the index that finds records by their own timestamps |
//! | `retention` | when records expire |
//! | `lost` | placeholders for records without an intact copy |
//! | `cursor` | named positions in a log, and the workers' claims |
//! | `table` | the latest record of each key, and conditions on it |
//! | `schedule` | tables whose rows are appended to another log when they are due |
//! | `access` | principals and permissions |
//! | `copy` | logs that are copied from elsewhere, as in a restore |
//! | `archive` | archivers' reports, and which logs are read from an archive |
//! | `mirror` | links to other sites, and the copies that follow their logs |
//! | `split` | which logs a group owns, and how it hands half of them to a new group |
//! | `group` | digest marks, seals, the format level, accepting a jump of the clock, and forking a group |

pub mod access;
mod append;
pub mod apply;
pub mod archive;
pub mod attributes;
pub mod batch;
pub mod change;
pub mod clock;
mod codec;
pub mod command;
pub mod copy;
pub mod cursor;
pub mod digest;
pub mod edit;
pub mod entry;
mod group;
pub mod history;
pub mod image;
pub mod keys;
pub mod level;
pub mod limits;
pub mod lineage;
mod logs;
pub mod lost;
pub mod memory;
pub mod mirror;
pub mod outcome;
mod placement;
pub mod planted;
pub mod producers;
pub mod read;
pub mod record_times;
pub mod retention;
pub mod rocks;
pub mod schedule;
pub mod simulation;
pub mod split;
pub mod store;
pub mod table;
pub mod topic;
pub mod types;
pub mod values;
pub mod view;

pub use codec::Malformed;
