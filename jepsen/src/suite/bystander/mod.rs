//! `jepsen bystander`: how much each neighbour slows the bystander (jepsen/docs/bystander.md). It only reports.

mod figures;

use std::{path::PathBuf, sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use clap::{Args, value_parser};
use quorate_jepsen_core::seed::Seed;
use tokio::{sync::watch, time::sleep};

use self::figures::Turn;
use super::{options::Options, settings, store};
use crate::{
    checks::bystander::TimedCalls,
    nemesis::{
        fault::{Fault, Kind},
        strike::{Phase, Strike, Trace},
    },
    plan::{Plan, schedule::Schedule},
    record::Recorder,
    run::chosen_seed,
    say::say,
    workload::kinds::Clients,
    world::{
        World,
        topology::{Install, Service, Topology},
    },
};

const NAME: &str = "bystander";

/// Before each quiet turn, so that it doesn't measure the deletion of a neighbour's data.
const SETTLE: Duration = Duration::from_secs(3);

/// The options of `jepsen bystander`.
#[derive(Debug, Args)]
pub struct Benchmark {
    /// The neighbours, separated by commas. The default has those with a quota.
    #[arg(long, value_delimiter = ',', value_parser = neighbour)]
    #[arg(default_value = "rate-quota,storage-quota,open-transactions")]
    neighbours: Vec<Kind>,
    /// How many turns each neighbour gets.
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// The length of a turn, and of the quiet one before it.
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u64).range(1..))]
    seconds: u64,
    /// The bystander's records a second, through the SDK and again through Kafka.
    #[arg(long, default_value_t = 50, value_parser = value_parser!(u32).range(1..))]
    rate: u32,
    /// Determines the neighbours' data and quotas [default: QUORATE_SEED, or a new seed].
    #[arg(long)]
    seed: Option<u64>,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

fn topology() -> Topology {
    Topology {
        install: Install::Secured,
        services: vec![Service::Kafka],
        kafka_transactions: true,
        ..Topology::default()
    }
}

fn neighbour(name: &str) -> Result<Kind, String> {
    let mut possible = Kind::possible_in(&topology());
    possible.retain(|kind| kind.is_neighbour());
    possible.iter().copied().find(|kind| kind.name() == name).ok_or_else(|| {
        let names: Vec<_> = possible.iter().map(|kind| kind.name()).collect();
        format!("the neighbours are {}", names.join(", "))
    })
}

impl Benchmark {
    /// Measures, and prints the figures.
    pub async fn run(&self) -> Result<()> {
        let plan = Plan {
            topology: topology(),
            clients: Clients::of(&[], self.rate.into()),
            schedule: Schedule::default(),
            time_limit: 0,
            seed: self.seed.map_or_else(chosen_seed, Ok)?,
            mutant: None,
        };
        let dir = store::begin(&self.store, NAME)?;
        eprintln!("{NAME}: --seed {}, in {}", plan.seed, dir.display());
        let rack = settings::rack(&Options::default(), &plan)?;
        let recorder = Recorder::new(&dir, NAME, plan.seed)?;
        let world = World::new(plan.topology, rack, dir.clone(), recorder, Seed::new(plan.seed));
        let measured = self.measure(&world).await;
        world.machines().iter().for_each(|machine| machine.switch_off());
        let table = measured.with_context(|| format!("the run in {} failed", dir.display()))?;
        world.remove_data();
        std::fs::write(dir.join("results.txt"), &table)?;
        say(&format!("\n{table}{}\n", dir.display()));
        Ok(())
    }

    async fn measure(&self, world: &Arc<World>) -> Result<String> {
        world.start(0, settings::sections(&self.neighbours), None).await?;
        world.site(0).wait_leader(0).await?;
        world.start_services().await?;
        let calls = TimedCalls::start(world, self.rate).await?;
        let mut turns = Vec::new();
        for round in 0..self.rounds as usize {
            for &kind in &self.neighbours {
                turns.push(self.take_turn(world, kind, round).await?);
            }
        }
        Ok(figures::table(&turns, &calls.stop().await?))
    }

    async fn take_turn(&self, world: &World, neighbour: Kind, round: usize) -> Result<Turn> {
        let length = Duration::from_secs(self.seconds);
        sleep(SETTLE).await;
        let quiet_from = world.recorder.moment();
        sleep(length).await;
        let quiet = quiet_from..world.recorder.moment();

        let mut seed = world.seed.fork(&format!("{neighbour} {round}"));
        let fault = Fault::draw(neighbour, round, &world.topology, &mut seed);
        let mut strike = Strike {
            world,
            site: world.site(0),
            group: 0,
            seed,
            what: fault.to_string(),
            length,
            is_during_operation: false,
            phase: &watch::Sender::new(Phase::Injecting),
            trace: Trace::default(),
        };
        let effect = fault.inject(&mut strike).await.with_context(|| format!("during {fault}"))?;
        world.recorder.fault(format!("healed {neighbour} ({})", effect.what));
        let from = strike.trace.from.context("the fault never began")?;
        let noisy = from..strike.trace.healing.context("the fault never ended")?;
        Ok(Turn { neighbour, quiet, noisy, had_effect: effect.count > 0 })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Typed {
        #[command(flatten)]
        benchmark: Benchmark,
    }

    #[test]
    fn only_a_possible_neighbour_is_accepted() {
        let neighbours = Typed::parse_from(["bystander"]).benchmark.neighbours;
        assert_eq!(neighbours, [Kind::RateQuota, Kind::StorageQuota, Kind::OpenTransactions]);
        for other in ["kill", "cold-rows"] {
            assert!(neighbour(other).unwrap_err().contains("stalled-readers"));
        }
    }
}
