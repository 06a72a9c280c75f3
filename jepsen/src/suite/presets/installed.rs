//! `jepsen installed`: a cluster as people install it, operated by the manual.

use std::path::PathBuf;

use anyhow::Result;
use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser},
};
use quorate_jepsen_core::seed::Seed;

use crate::{
    operations::{Operation, nodes},
    plan::{
        Plan,
        schedule::{Schedule, Step},
    },
    run::chosen_seed,
    say::say,
    suite::{
        doctor,
        mutants::{Hunt, Mutant},
    },
    workload::kinds::{Clients, Workload},
    world::{
        needs::Need,
        programs::Program,
        topology::{Install, Topology},
    },
};

/// The number of actions in a round, unless they are given.
const ACTIONS: usize = 2;

const EVERY_ACTION: &str = "all";

pub const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "founder_founds_again",
        what: "the node of `init` creates its cluster again on an empty disk",
        breaks: "G2, G6",
        program: Program::Node,
        plan: |seed| plan(&[action("lose-first")], seed),
        caught_as: &["second-cluster"],
    },
    Mutant {
        name: "ready_by_local_commit",
        what: "a node is ready with what it knows itself to be committed",
        breaks: "G15",
        program: Program::Node,
        plan: |seed| plan(&[action("restart-behind")], seed),
        caught_as: &["ready-too-early"],
    },
    Mutant {
        name: "drain_counts_no_voters",
        what: "a node is drained although another voter is",
        breaks: "G15",
        program: Program::Node,
        plan: |seed| plan(&[action("drain")], seed),
        caught_as: &["drained-but-needed"],
    },
];

/// The options of `jepsen installed`.
#[derive(Debug, Args)]
pub struct Installed {
    /// How many clusters are installed and operated, each with the next seed.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// How many of them run at a time.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..))]
    parallel: u8,
    /// The actions of each round, separated by commas [default: two, drawn from the seed].
    #[arg(long, value_parser = action_names(), value_delimiter = ',')]
    actions: Vec<String>,
    /// Check instead that three planted faults are found.
    #[arg(long, conflicts_with_all = ["rounds", "actions"])]
    mutants: bool,
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

impl Installed {
    /// Does the rounds, and returns the exit code.
    pub async fn run(&self) -> Result<u8> {
        if self.mutants {
            return Hunt::of(MUTANTS, self.seed, &self.store).run().await;
        }
        let first = self.seed.map_or_else(chosen_seed, Ok)?;
        let can_mount = doctor::missing(&self.store, &[Need::SmallDisks].into())?.is_empty();
        let mut plans = Vec::new();
        for seed in (0..self.rounds).map(|round| first.wrapping_add(round)) {
            let mut actions = draw(&self.actions, seed);
            let fills_disks = |action: &Operation| action.needs.contains(&Need::SmallDisks);
            if !can_mount && actions.iter().any(fills_disks) {
                say("SKIPPED mount: full disks need the right to mount\n");
                actions.retain(|action| !fills_disks(action));
            }
            let mut plan = plan(&actions, seed);
            plan.topology.small_disks = can_mount;
            plans.push(plan);
        }
        super::run("installed", &self.store, plans, self.parallel.into()).await
    }
}

fn action_names() -> PossibleValuesParser {
    let every = PossibleValue::new(EVERY_ACTION).help("Each of the others, in a random order.");
    let each = nodes::ALL.iter().map(|action| PossibleValue::new(action.name).help(action.what));
    PossibleValuesParser::new([every].into_iter().chain(each))
}

fn action(name: &str) -> Operation {
    name.parse().expect("every action is an operation")
}

/// The actions of a round.
fn draw(given: &[String], seed: u64) -> Vec<Operation> {
    let mut all = nodes::ALL.to_vec();
    Seed::new(seed).fork("actions").shuffle(&mut all);
    match given {
        [] => all[..ACTIONS].to_vec(),
        _ if given.iter().any(|name| name == EVERY_ACTION) => all,
        _ => given.iter().map(|name| action(name)).collect(),
    }
}

fn plan(actions: &[Operation], seed: u64) -> Plan {
    let workloads = [Workload::Idempotent, Workload::Append, Workload::Fencing];
    let steps = actions.iter().copied().map(Step::alone).collect();
    Plan {
        topology: Topology { install: Install::Secured, ..Topology::default() },
        clients: Clients { concurrency: 9, ..Clients::of(&workloads, 135) },
        schedule: Schedule { windows: Vec::new(), steps },
        time_limit: 5,
        seed,
        mutant: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_has_the_given_actions_or_all_or_two() {
        let given = ["renew".to_owned(), "drain".to_owned()];
        assert_eq!(draw(&given, 1), [action("renew"), action("drain")]);
        assert_eq!(draw(&[], 1).len(), ACTIONS);
        let all = draw(&[EVERY_ACTION.to_owned()], 1);
        assert!(nodes::ALL.iter().all(|action| all.contains(action)));
        plan(&all, 1).check().unwrap();
    }
}
