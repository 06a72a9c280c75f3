//! `jepsen sites`: secured sites with a mirror between them, and clients that use all of them.

use std::path::PathBuf;

use anyhow::Result;
use clap::{Args, ValueEnum};
use quorate_jepsen_core::seed::Seed;

use crate::{
    nemesis::{fault::Fault, target::Target},
    plan::{
        Plan,
        schedule::{QUIET_MS, Schedule, Step, Window},
    },
    run::chosen_seed,
    suite::mutants::{Hunt, Mutant},
    workload::kinds::{Clients, Workload},
    world::{
        programs::Program,
        topology::{Install, Service, Topology},
    },
};

pub const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "ticket_after_cut",
        what: "a copy counts its age from the arrival of a proof",
        breaks: "P10",
        program: Program::Node,
        plan: |seed| plan(&[Case::Delay], 2, seed),
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "chain_drops_age",
        what: "the copy of a copy leaves out the age of its source",
        breaks: "P10",
        program: Program::Node,
        plan: |seed| plan(&[Case::Cut], 3, seed),
        caught_as: &["stale-beyond-bound"],
    },
    Mutant {
        name: "open_before_seal",
        what: "a switch opens the new source before it seals the old one",
        breaks: "P3",
        program: Program::Cli,
        plan: |seed| plan(&[Case::Switch], 2, seed),
        caught_as: &["lost-append"],
    },
    Mutant {
        name: "producers_not_copied",
        what: "a copy forgets the sequences of producers",
        breaks: "P4",
        program: Program::Node,
        plan: |seed| plan(&[Case::Switch], 2, seed),
        caught_as: &["duplicate-record"],
    },
    Mutant {
        name: "cursors_travel_separately",
        what: "cursors are copied later than their results",
        breaks: "P19",
        program: Program::Cli,
        plan: |seed| plan(&[Case::Promote], 2, seed),
        caught_as: &["result-doubled"],
    },
    Mutant {
        name: "promotion_keeps_incarnation",
        what: "a promoted log keeps the incarnation of its source",
        breaks: "P13",
        program: Program::Node,
        plan: |seed| plan(&[Case::Promote], 2, seed),
        caught_as: &["incarnations-mixed"],
    },
    Mutant {
        name: "outbox_relies_on_producer",
        what: "an outbox repeats what a forgotten producer has appended",
        breaks: "P4",
        program: Program::Cli,
        plan: |seed| plan(&[Case::Outbox], 2, seed),
        caught_as: &["duplicate-record"],
    },
];

/// A fault of the runner lasts longer than the largest bound of a read.
const FAULT_MS: u64 = 3_000;

/// The options of `jepsen sites`.
#[derive(Debug, Args)]
pub struct Sites {
    /// The faults, separated by commas [default: all, in an order drawn from the seed].
    #[arg(long, value_enum, value_delimiter = ',')]
    faults: Vec<Case>,
    /// How often the sites are installed and operated, each time with the next seed.
    #[arg(long, default_value_t = 1)]
    rounds: u64,
    /// Add a third site, which mirrors the second.
    #[arg(long)]
    chain: bool,
    /// Check instead that seven planted faults are found.
    #[arg(long, conflicts_with_all = ["faults", "rounds", "chain"])]
    mutants: bool,
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Case {
    /// A round trip of 200 ms from the runner to the sites.
    Delay,
    /// The runner can't reach the source.
    Cut,
    /// The runner reaches one of the sites, but gets no answers.
    OneWay,
    /// Kill node 1 of one site, and any node of the other.
    KillNodes,
    /// Pause node 1 of one site, and any node of the other.
    PauseNodes,
    /// Kill the runner, and start it again.
    KillRunner,
    /// Pause the runner until a second one has taken over, and let both run.
    TwoRunners,
    /// Set the wall clocks of all nodes forward or back.
    Clocks,
    /// A planned switch.
    Switch,
    /// A planned switch that is killed after the seal, and repeated.
    KilledSwitch,
    /// A planned switch while Kafka's transactional producers keep running (needs Go).
    DrainedSwitch,
    /// A forced promotion while the old site accepts appends, and a rejoin.
    Promote,
    /// The same with --max-loss.
    MaxLoss,
    /// An outbox is killed while an answer is lost, and the log forgets its producer.
    Outbox,
}

impl Sites {
    /// Does the rounds, and returns the exit code.
    pub async fn run(&self) -> Result<u8> {
        if self.mutants {
            return Hunt::of(MUTANTS, self.seed, &self.store).run().await;
        }
        let first = self.seed.map_or_else(chosen_seed, Ok)?;
        let plans = (0..self.rounds).map(|round| self.plan(first.wrapping_add(round)));
        super::run("sites", &self.store, plans.collect(), 1).await
    }

    fn plan(&self, seed: u64) -> Plan {
        let mut cases = self.faults.clone();
        if cases.is_empty() {
            cases = Case::value_variants().to_vec();
            if !super::can_run_kafka() {
                cases.retain(|case| *case != Case::DrainedSwitch);
            }
            Seed::new(seed).fork("order").shuffle(&mut cases);
        }
        plan(&cases, 2 + u8::from(self.chain), seed)
    }
}

impl Case {
    fn add_to(self, schedule: &mut Schedule, at_ms: u64) {
        let target = Target::Service(Service::Mirror, 0);
        let mut strike = |fault| schedule.windows.push(Window::new(at_ms, FAULT_MS, fault));
        let name = match self {
            Self::Delay => {
                return strike(Fault::SlowLine { target, delay_ms: 100, bytes_per_s: 0 });
            }
            Self::KillRunner => return strike(Fault::Kill { target }),
            Self::Cut => "cut-source",
            Self::OneWay => "mute-site",
            Self::KillNodes => "kill-at-both-sites",
            Self::PauseNodes => "pause-at-both-sites",
            Self::TwoRunners => "two-runners",
            Self::Clocks => "site-clocks",
            Self::Switch => "distant-switch",
            Self::KilledSwitch => "killed-switch",
            Self::DrainedSwitch => "drained-switch",
            Self::Promote => "promote",
            Self::MaxLoss => "max-loss",
            Self::Outbox => "outbox",
        };
        let operation = name.parse().expect("each case has its operation");
        schedule.steps.push(Step { at_ms, ..Step::alone(operation) });
    }
}

fn plan(cases: &[Case], sites: u8, seed: u64) -> Plan {
    let mut schedule = Schedule::default();
    // The times only give the order, because each turn waits for the one before it.
    for (at_ms, case) in (QUIET_MS..).zip(cases) {
        case.add_to(&mut schedule, at_ms);
    }
    Plan {
        topology: Topology { install: Install::Secured, sites, ..Topology::default() },
        clients: Clients::of(&[Workload::Sites], 500),
        schedule,
        time_limit: 0,
        seed,
        mutant: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_cases_make_a_possible_plan_in_their_order() {
        let plan = plan(Case::value_variants(), 3, 1);
        plan.check().unwrap();
        let turns: Vec<_> = plan.schedule.turns().iter().map(ToString::to_string).collect();
        assert_eq!(turns.len(), Case::value_variants().len());
        assert_eq!(turns[4..7], ["pause-at-both-sites", "kill-service", "two-runners"]);
    }
}
