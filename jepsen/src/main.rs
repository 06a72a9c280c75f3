//! `jepsen`: fault tests of Quorate on real processes.

use std::{collections::BTreeSet, path::PathBuf, process::ExitCode, sync::Arc};

use anyhow::{Context as _, Result};
use clap::{Args, Parser, Subcommand};
use quorate_jepsen::{
    plan::{Plan, schedule::Schedule},
    run::chosen_seed,
    say::say,
    sdk::Runner,
    suite::{
        backend,
        bystander::Benchmark,
        diagnosis, doctor, drive,
        exit::{BAD_ARGUMENTS, BROKEN, code, worse},
        hosts::HostOptions,
        listing,
        mutants::Hunt,
        nightly::Long,
        options::{Backend, Options},
        possible::{check_backend, check_possible, needs_of},
        presets::{self, archive::Archive, installed::Installed, scale::Scale, sites::Sites},
        scenarios::{self, Scenario},
        serve,
        swarm::Swarm,
    },
    verdict::results,
    workload::kinds::Workload,
    world::{needs::Need, network::Lab},
};

/// Fault tests of Quorate on real processes.
///
/// Exit codes: 0 valid, 1 invalid, 2 unknown (which is not a pass), 254 bad arguments, 255 the test
/// itself failed.
#[derive(Debug, Parser)]
#[command(name = "jepsen", version = quorate_proto::BUILD_VERSION)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one test: start a cluster, put load and faults on it, and check what its clients saw.
    #[command(after_help = "Examples:\n  jepsen/run.sh test --workload append --nemesis \
                            partition,kill,pause,reply-loss --time-limit 25\n  \
                            jepsen/run.sh test --install secured --nodes 6 --placement --sites 2 \\\n    \
                            --services archiver,mirror,kafka --workload table,queue \\\n    \
                            --nemesis partition,power-all --operations split,move,switch\n  \
                            jepsen/run.sh test --plan jepsen/store/latest/plan.json")]
    Test(Options),
    /// Run every workload once with the given faults, or run a part of a long profile.
    TestAll {
        #[command(flatten)]
        options: Options,
        #[command(flatten)]
        long: Long,
    },
    /// Run the combined plan of continuous integration, in about three minutes.
    #[command(after_help = "Examples:\n  jepsen/run.sh ci\n  jepsen/run.sh ci --basic --seed 7")]
    Ci {
        /// Do six short runs on one group without TLS instead.
        #[arg(long)]
        basic: bool,
        /// Run the plan with a past, neighbours and half-alive faults instead.
        #[arg(long, conflicts_with = "basic")]
        in_service: bool,
        #[command(flatten)]
        runs: Ci,
        /// The combined plan, once it was fitted to this machine.
        #[arg(skip)]
        plan: Option<Plan>,
    },
    /// Run scenarios with fixed faults, one after the other, half a minute each.
    Scenarios {
        /// Their names, as `jepsen list` shows them [default: all].
        names: Vec<String>,
        #[command(flatten)]
        runs: Ci,
    },
    /// Operate a secured cluster from init and join by the manual, under load, with commands that are killed.
    #[command(after_help = "Examples:\n  jepsen/run.sh installed --rounds 100\n  \
                            jepsen/run.sh installed --actions rebuild,drain --seed 7\n  \
                            jepsen/run.sh installed --mutants")]
    Installed(Installed),
    /// Archive an installed cluster under faults, restore it, and recover from lost disks.
    #[command(
        after_help = "Examples:\n  jepsen/run.sh archive --scenarios rewind --passes 15 --restores 50\n  \
                            jepsen/run.sh archive --scenarios all-disks,follower --every-ms 5000\n  \
                            jepsen/run.sh archive --mutants"
    )]
    Archive(Archive),
    /// Mirror between installed clusters under faults, with planned switches and forced promotions.
    #[command(after_help = "Examples:\n  jepsen/run.sh sites --rounds 10 --chain\n  \
                            jepsen/run.sh sites --faults cut,promote --seed 7\n  \
                            jepsen/run.sh sites --mutants")]
    Sites(Sites),
    /// Split, place and grow an installed cluster under load, then inject faults.
    #[command(after_help = "Examples:\n  jepsen/run.sh scale --rounds 3\n  \
                            jepsen/run.sh scale --nodes 6 --faults split,move,zone-loss")]
    Scale(Scale),
    /// Run random plans, so that every feature meets every fault, and show the grid of these pairs.
    #[command(after_help = "Examples:\n  jepsen/run.sh swarm --time-limit 3600 --parallel 2\n  \
                            jepsen/run.sh swarm --time-limit 0 --output json\n  \
                            jepsen/run.sh swarm --reduce jepsen/store/latest")]
    Swarm(Swarm),
    /// Measure how much each neighbour raises the bystander's p99. It judges nothing.
    #[command(after_help = "Examples:\n  jepsen/run.sh bystander\n  \
                            jepsen/run.sh bystander --neighbours stalled-readers --rounds 3")]
    Bystander(Benchmark),
    /// Check that the suite finds servers with planted faults.
    Mutants(Hunt),
    /// Check a stored run again.
    Analyze {
        /// Its folder [default: the latest run].
        run: Option<PathBuf>,
        /// Where runs are stored.
        #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
        store: PathBuf,
    },
    /// Serve a web page of the stored runs, for this machine only.
    Serve {
        /// The port on 127.0.0.1; 0 for any free one.
        #[arg(long, default_value_t = 8080)]
        port: u16,
        /// Where runs are stored.
        #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
        store: PathBuf,
    },
    /// Try which faults work on this machine.
    Doctor {
        /// The folder to try them in, on the disk that runs will use.
        #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
        store: PathBuf,
        /// With ssh, try the given hosts instead of this machine.
        #[arg(long, value_enum)]
        backend: Option<Backend>,
        #[command(flatten)]
        hosts: HostOptions,
    },
    /// List workloads, faults, scenarios and stored runs.
    List {
        /// Where runs are stored.
        #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
        store: PathBuf,
    },
}

#[derive(Debug, Args)]
struct Ci {
    /// The first seed [default: QUORATE_SEED, or a new one].
    #[arg(long)]
    seed: Option<u64>,
    /// How nodes are connected [default: netns if this machine supports it, else process].
    #[arg(long, value_enum)]
    backend: Option<Backend>,
    /// Where runs are stored.
    #[arg(long, env = "QUORATE_JEPSEN_STORE", default_value = "jepsen/store")]
    store: PathBuf,
    /// The hosts of the netns backend, once they exist.
    #[arg(skip)]
    lab: Option<Arc<Lab>>,
}

fn main() -> ExitCode {
    let mut cli = match Cli::try_parse() {
        Ok(cli) => cli,
        Err(error) => {
            // The reader may have closed the pipe.
            let _ = error.print();
            return ExitCode::from(if error.use_stderr() { BAD_ARGUMENTS } else { 0 });
        }
    };
    if let Err(why) = prepare(&mut cli.command) {
        eprintln!("error: {why:#}");
        return ExitCode::from(BAD_ARGUMENTS);
    }
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let outcome = runtime.context("starting the runtime").and_then(|runtime| match cli.command {
        Command::Test(options) => runtime.block_on(test(&options)),
        Command::TestAll { options, long } if long.is_asked() => {
            runtime.block_on(long.run(&options))
        }
        Command::TestAll { options, .. } => runtime.block_on(test_all(&options)),
        Command::Ci { runs, plan, .. } => runtime.block_on(ci(&runs, plan.as_ref())),
        Command::Scenarios { names, runs } => runtime.block_on(scenarios(&names, &runs)),
        Command::Installed(installed) => runtime.block_on(installed.run()),
        Command::Archive(archive) => runtime.block_on(archive.run()),
        Command::Sites(sites) => runtime.block_on(sites.run()),
        Command::Scale(scale) => runtime.block_on(scale.run()),
        Command::Swarm(swarm) => runtime.block_on(swarm.run()),
        Command::Bystander(benchmark) => runtime.block_on(benchmark.run()).map(|()| 0),
        Command::Mutants(hunt) => runtime.block_on(hunt.run()),
        Command::Analyze { run, store } => analyze(&run.unwrap_or_else(|| store.join("latest"))),
        Command::Serve { port, store } => runtime.block_on(serve::serve(&store, port)).map(|()| 0),
        Command::Doctor { store, backend, hosts } => diagnosis::print(&store, backend, hosts),
        Command::List { store } => listing::print(&store).map(|()| 0),
    });
    match outcome {
        Ok(code) => ExitCode::from(code),
        Err(why) => {
            eprintln!("error: {why:#}");
            ExitCode::from(BROKEN)
        }
    }
}

/// Checks that the requested runs are possible here, and makes the hosts that they need.
fn prepare(command: &mut Command) -> Result<()> {
    if !matches!(command, Command::Analyze { .. } | Command::Serve { .. } | Command::List { .. }) {
        backend::own_mounts()?;
    }
    if let Command::TestAll { options, .. } = command {
        anyhow::ensure!(options.clients.sdk.is_none(), "--sdk is for the command test");
    }
    match command {
        Command::TestAll { options, long } if long.is_asked() => {
            let kinds = long.kinds();
            let needs = needs_of(&kinds);
            let missing = doctor::missing(&options.store, &needs)?;
            anyhow::ensure!(
                missing.is_empty(),
                "not possible on this machine: {} (see --without)",
                missing.join("; ")
            );
            check_backend(options, &Schedule::default(), &kinds)?;
            backend::settle(options, &needs)
        }
        Command::Test(options) | Command::TestAll { options, .. } => {
            if let Some(path) = &options.plan {
                options.seed = options.seed.or(Some(Plan::read(path)?.seed));
            }
            let needs = check_possible(options)?;
            // Before this program moves to a host of its own, where it can't download anything.
            options.runner =
                options.plan(0)?.clients.sdk.map(Runner::find).transpose()?.map(Arc::new);
            backend::settle(options, &needs)
        }
        Command::Ci { basic: true, runs, .. } => runs.settle(&[Need::SlowLinks].into()),
        Command::Ci { runs, plan, in_service, .. } => {
            let fitted = if *in_service { presets::ci::in_service } else { presets::ci::plan };
            let seed = runs.seed.map_or_else(chosen_seed, Ok)?;
            runs.settle(&plan.insert(fitted(&runs.store, seed)?).needs())
        }
        Command::Scenarios { names, runs } => {
            if names.is_empty() {
                names.extend(scenarios::ALL.iter().map(|scenario| scenario.name.to_owned()));
            }
            for name in names.iter() {
                check_possible(&Scenario::named(name)?.options(&runs.options()))?;
            }
            runs.settle(&[Need::SlowLinks].into())
        }
        _ => Ok(()),
    }
}

async fn test(options: &Options) -> Result<u8> {
    let first = options.seed.map_or_else(chosen_seed, Ok)?;
    let mut worst = 0;
    for number in 0..options.test_count {
        let finished = drive::run(options, first.wrapping_add(number)).await?;
        say(&format!("\n{}{}\n", finished.results, finished.dir.display()));
        worst = worse(worst, code(finished.results.verdict()));
    }
    Ok(worst)
}

/// Does runs one after the other, then prints their verdicts as a table.
async fn series(all: Vec<Options>, first: u64) -> Result<u8> {
    let mut table = String::new();
    let mut worst = 0;
    for options in all {
        for number in 0..options.test_count {
            let finished = drive::run(&options, first.wrapping_add(number)).await?;
            say(&format!("\n{}", finished.results));
            let verdict = finished.results.verdict();
            worst = worse(worst, code(verdict));
            table += &format!(
                "{:<8} {:<40} {}\n",
                results::name(verdict),
                options.name().map_err(anyhow::Error::msg)?,
                finished.dir.display()
            );
        }
    }
    say(&format!("\n{table}"));
    Ok(worst)
}

async fn test_all(options: &Options) -> Result<u8> {
    let all =
        Workload::basic().into_iter().map(|workload| options.with_workload(workload)).collect();
    series(all, options.seed.map_or_else(chosen_seed, Ok)?).await
}

impl Ci {
    fn settle(&mut self, needs: &BTreeSet<Need>) -> Result<()> {
        anyhow::ensure!(
            self.backend != Some(Backend::Ssh),
            "this command does not support ssh; use: test --scenario NAME --hosts ..."
        );
        let mut common = self.options();
        backend::settle(&mut common, needs)?;
        (self.backend, self.lab) = (common.backend, common.lab);
        Ok(())
    }

    /// The options that all runs share.
    fn options(&self) -> Options {
        Options {
            store: self.store.clone(),
            backend: self.backend,
            lab: self.lab.clone(),
            nemesis_interval: 4.0,
            ..Options::default()
        }
    }
}

async fn scenarios(names: &[String], runs: &Ci) -> Result<u8> {
    let common = runs.options();
    let all = names.iter().map(|name| Ok(Scenario::named(name)?.options(&common)));
    series(all.collect::<Result<_>>()?, runs.seed.map_or_else(chosen_seed, Ok)?).await
}

async fn ci(runs: &Ci, plan: Option<&Plan>) -> Result<u8> {
    let Some(plan) = plan else {
        let all = presets::ci::basic_runs(&runs.options())?;
        return series(all, runs.seed.map_or_else(chosen_seed, Ok)?).await;
    };
    let options = Options { name: Some("ci".to_owned()), ..runs.options() };
    let finished = drive::run_plan(&options, plan).await?;
    say(&format!("\n{}{}\n", finished.results, finished.dir.display()));
    Ok(code(finished.results.verdict()))
}

fn analyze(run: &std::path::Path) -> Result<u8> {
    let (_, results) = drive::analyze(run)?;
    say(&results.to_string());
    Ok(code(results.verdict()))
}
