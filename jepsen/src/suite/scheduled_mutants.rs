//! The planted faults of scheduled records, each with the run that must find it.

use super::mutants::Mutant;
use crate::{
    plan::{Plan, schedule::Schedule},
    workload::kinds::{Clients, Workload},
    world::{programs::Program, topology::Topology},
};

/// These faults show without a nemesis, because clients cancel records, and their log is often full.
fn plan(sites: u8, seed: u64) -> Plan {
    Plan {
        topology: Topology { sites, ..Topology::default() },
        clients: Clients::of(&[Workload::Scheduled], 50),
        schedule: Schedule::default(),
        time_limit: 10,
        seed,
        mutant: None,
    }
}

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "delivery_in_second_entry",
        what: "a scheduled record is appended in one entry, and its row is deleted in another",
        breaks: "G27",
        program: Program::Node,
        plan: |seed| plan(1, seed),
        caught_as: &["cancelled-delivered", "scheduled-lost", "scheduled-twice"],
    },
    Mutant {
        name: "full_target_drops_rows",
        what: "a due row is deleted although its log is full",
        breaks: "G27",
        program: Program::Node,
        plan: |seed| plan(1, seed),
        caught_as: &["scheduled-lost"],
    },
    Mutant {
        name: "copy_delivers",
        what: "a mirror's copy of a schedule delivers its rows",
        breaks: "G27",
        program: Program::Node,
        plan: |seed| plan(2, seed),
        caught_as: &["copy-behind", "sites-differ"],
    },
];
