//! The planted fault of logins, with the run that must find it.

use super::mutants::Mutant;
use crate::{
    plan::{Plan, schedule::Schedule},
    workload::kinds::{Clients, Workload},
    world::{
        programs::Program,
        topology::{Install, Topology},
    },
};

pub(super) const MUTANTS: &[Mutant] = &[Mutant {
    name: "login_expiry_ignored",
    what: "a JWT that was verified once is accepted after it has expired",
    breaks: "G12",
    program: Program::Node,
    plan: |seed| Plan {
        topology: Topology { install: Install::Secured, ..Topology::default() },
        clients: Clients::of(&[Workload::Logins], 50),
        schedule: Schedule::default(),
        time_limit: 10,
        seed,
        mutant: None,
    },
    caught_as: &["expired-login-accepted"],
}];
