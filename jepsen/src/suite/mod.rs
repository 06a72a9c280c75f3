//! The `jepsen` program: options, runs, their store and their results.

pub mod backend;
pub mod bystander;
pub mod counterpart;
pub mod diagnosis;
pub mod doctor;
pub mod drive;
pub mod exit;
pub mod hosts;
pub mod listing;
mod login_mutants;
pub mod mutant_table;
pub mod mutants;
pub mod nightly;
pub mod options;
mod play;
pub mod possible;
pub mod presets;
pub mod repeat_command;
pub mod scenarios;
mod scheduled_mutants;
pub mod serve;
mod settings;
pub mod store;
pub mod summary;
pub mod swarm;
