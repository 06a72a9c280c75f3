//! `jepsen swarm`: runs random plans, so that every feature meets every fault.
//!
//! - `feature`, `stored`, `grid`, `render`: which pairs the runs of a store have covered.
//! - `draw`: a plan for pairs that are missing.
//! - `child`, `reduce`: runs a plan, and makes it smaller if it fails.

mod child;
mod draw;
mod feature;
mod grid;
mod reduce;
mod render;
mod stored;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use clap::{Args, value_parser};
use futures::{StreamExt as _, stream::FuturesUnordered};

pub use self::render::PAGE;
use self::{
    feature::{Line, Pair},
    grid::{Grid, State},
    reduce::Attempt,
    stored::{REDUCED, Stored},
};
use super::{
    doctor,
    exit::{BAD_ARGUMENTS, worse},
    mutants::Output,
    options::Backend,
    repeat_command::quoted,
};
use crate::{
    nemesis::fault::Kind,
    plan::{self, Plan},
    run::chosen_seed,
    say::say,
    world::programs,
};

/// A pair that this many plans have failed to cover is not preferred any more.
const ATTEMPTS: usize = 4;

/// The options of `jepsen swarm`.
#[derive(Debug, Args)]
pub struct Swarm {
    /// Seconds in which new plans are started. With 0, the grid is only shown.
    #[arg(long, default_value_t = 1800)]
    time_limit: u64,
    /// Stop earlier, when every possible pair has run. Exit with 2 if some have not.
    #[arg(long)]
    until_covered: bool,
    /// Draw plans only for these rows and columns of the grid, separated by commas.
    #[arg(long, value_name = "FAULTS,FEATURES", value_delimiter = ',')]
    only: Vec<Line>,
    /// A folder with quorate and quorate-node of an earlier release, which write every other past.
    #[arg(long, value_name = "FOLDER")]
    past_programs: Option<PathBuf>,
    /// How many plans run at a time.
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    parallel: u8,
    /// Operations a second, by all clients of a plan together.
    #[arg(long, default_value_t = draw::RATE, value_parser = value_parser!(u64).range(1..))]
    rate: u64,
    /// Seconds in which smaller versions of each failing plan are tried.
    #[arg(long, default_value_t = 600)]
    reduce_limit: u64,
    /// Only reduce the plan of this failed run.
    #[arg(long, value_name = "RUN", conflicts_with_all = ["time_limit", "until_covered", "parallel"])]
    reduce: Option<PathBuf>,
    /// The seed of the first plan [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// How nodes are connected [default: netns if this machine supports it, else process].
    #[arg(long, value_enum)]
    backend: Option<Backend>,
    /// The format of the grid.
    #[arg(long, value_enum, default_value = "table")]
    output: Output,
    /// Where runs are stored. All runs in it count for the grid.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
}

impl Swarm {
    /// Runs plans, prints the grid, and returns the exit code.
    pub async fn run(&self) -> Result<u8> {
        if self.backend == Some(Backend::Ssh) {
            eprintln!("error: swarm needs services and sites, which --backend ssh does not have");
            return Ok(BAD_ARGUMENTS);
        }
        if let Some(dir) = &self.reduce {
            let Some(run) = Stored::read(dir)?.filter(|run| !run.symptoms().is_empty()) else {
                eprintln!(
                    "error: {} is not the folder of an invalid run; see `jepsen list`",
                    dir.display()
                );
                return Ok(BAD_ARGUMENTS);
            };
            return self.reduce(&run).await.map(|()| 0);
        }
        eprintln!("Trying which faults this machine can inject");
        let lacking = self.lacking()?;
        let mut code = self.explore(&lacking).await?;
        let grid = self.grid(&lacking)?;
        match self.output {
            Output::Table => {
                say(&format!("\n{}{}\n", grid.text(), self.store.join(PAGE).display()))
            }
            Output::Json => {
                let cells: Vec<_> = grid.cells.values().collect();
                say(&(serde_json::to_string_pretty(&cells)? + "\n"));
            }
        }
        let mut asked = grid.cells.iter().filter(|(pair, _)| pair.is_in(&self.only));
        if self.until_covered && asked.any(|(_, cell)| cell.state == State::NeverRun) {
            code = worse(code, 2);
        }
        Ok(worse(code, u8::from(grid.count(State::Invalid) > 0)))
    }

    /// The faults that this machine can't inject, with the reasons.
    fn lacking(&self) -> Result<BTreeMap<Kind, String>> {
        let mut lacking = BTreeMap::new();
        let needs: BTreeSet<_> = Kind::ALL.iter().flat_map(|kind| kind.needs()).copied().collect();
        for need in needs {
            for reason in doctor::missing(&self.store, &[need].into())? {
                let kinds = Kind::ALL.iter().filter(|kind| kind.needs().contains(&need));
                lacking.extend(kinds.map(|kind| (*kind, format!("not on this machine: {reason}"))));
            }
        }
        Ok(lacking)
    }

    /// Reads the grid from the store, and writes its page.
    fn grid(&self, lacking: &BTreeMap<Kind, String>) -> Result<Grid> {
        let mut grid = Grid::new(lacking);
        grid.add_store(&self.store)?;
        std::fs::write(self.store.join(PAGE), grid.page())?;
        Ok(grid)
    }

    /// Runs plans until the time is up. Returns the worst of their exit codes.
    async fn explore(&self, lacking: &BTreeMap<Kind, String>) -> Result<u8> {
        let began = Instant::now();
        let mut seed = self.seed.map_or_else(chosen_seed, Ok)?;
        let mut attempts: BTreeMap<Pair, usize> = BTreeMap::new();
        let mut in_flight = BTreeSet::new();
        let mut running = FuturesUnordered::new();
        let mut worst = 0;
        loop {
            let build = programs::build()?;
            let grid = self.grid(lacking)?;
            eprintln!("{:>5} s  {}", began.elapsed().as_secs(), grid.totals());
            while running.len() < self.parallel.into()
                && began.elapsed().as_secs() < self.time_limit
            {
                let open = grid.open(&build).filter(|pair| attempts.get(pair) < Some(&ATTEMPTS));
                let open = open.filter(|pair| pair.is_in(&self.only));
                let mut wanted = &open.cloned().collect::<BTreeSet<_>>() - &in_flight;
                if wanted.is_empty() && !self.until_covered {
                    wanted = least_run(&grid, &self.only);
                }
                if wanted.is_empty() {
                    break;
                }
                let mut drawn = draw::plan(seed, &wanted);
                drawn.plan.clients.rate = self.rate;
                if drawn.plan.topology.past && seed.is_multiple_of(2) {
                    drawn.plan.topology.past_programs.clone_from(&self.past_programs);
                }
                seed = seed.wrapping_add(1);
                drawn.pairs.iter().for_each(|pair| *attempts.entry(pair.clone()).or_default() += 1);
                in_flight.extend(drawn.pairs.iter().cloned());
                running.push(async move { (self.try_plan(&drawn.plan).await, drawn.pairs) });
            }
            let Some((code, pairs)) = running.next().await else { return Ok(worst) };
            // A run that has covered too little only leaves its pairs open.
            worst = worse(worst, Some(code?).filter(|code| *code != 2).unwrap_or(0));
            in_flight = &in_flight - &pairs;
        }
    }

    async fn try_plan(&self, plan: &Plan) -> Result<u8> {
        eprintln!("plan {}: {plan}", plan.seed);
        let name = format!("swarm-{}", plan.seed);
        let ended = child::run(plan, &self.store, &name, self.backend).await?;
        let verdict = match (&ended.run, ended.code) {
            (None, _) => "the suite FAILED".to_owned(),
            (_, 0) => "valid".to_owned(),
            (Some(run), 1) => format!("INVALID ({})", run.symptoms().join(", ")),
            _ => "unknown".to_owned(),
        };
        eprintln!("plan {}: {verdict}: {}", plan.seed, ended.last_line);
        for (_, what) in ended.run.iter().flat_map(Stored::known) {
            eprintln!("plan {}: {what}", plan.seed);
        }
        if let Some(run) = ended.run.filter(|_| ended.code == 1 && self.reduce_limit > 0) {
            self.reduce(&run).await?;
        }
        Ok(ended.code)
    }

    async fn reduce(&self, run: &Stored) -> Result<()> {
        let began = Instant::now();
        let symptom = *run.symptoms().first().context("the run has not failed")?;
        let seed = run.plan.seed;
        let mut last_failed = run.dir.clone();
        let attempt = async |plan: &Plan| {
            if began.elapsed() >= Duration::from_secs(self.reduce_limit) {
                return Ok(Attempt::OutOfTime);
            }
            eprintln!("plan {seed}: looking for {symptom} in: {plan}");
            let ended =
                child::run(plan, &self.store, &format!("reduced-{seed}"), self.backend).await?;
            let Some(smaller) = ended.run.filter(|run| run.symptoms().contains(&symptom)) else {
                return Ok(Attempt::Passes);
            };
            for dir in [&run.dir, &last_failed] {
                std::fs::write(dir.join(REDUCED), serde_json::to_string_pretty(plan)?)?;
            }
            last_failed = smaller.dir;
            Ok(Attempt::Fails)
        };
        let reduced = reduce::reduce(run.plan.clone(), run.failed_turn(), attempt).await?;
        eprintln!("plan {seed}: the smallest that was seen to fail is: {reduced}");
        eprintln!(
            "  jepsen/run.sh test --plan {}",
            quoted(&last_failed.join(plan::FILE).to_string_lossy())
        );
        Ok(())
    }
}

/// The half of the possible pairs that has run least often.
fn least_run(grid: &Grid, only: &[Line]) -> BTreeSet<Pair> {
    let mut cells: Vec<_> = grid
        .cells
        .iter()
        .filter(|(pair, cell)| cell.reason.is_none() && pair.is_in(only))
        .collect();
    cells.sort_by_key(|(_, cell)| cell.turns);
    cells[..cells.len().div_ceil(2)].iter().map(|(pair, _)| (*pair).clone()).collect()
}
