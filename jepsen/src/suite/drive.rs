//! Does one run, from its plan to the stored result.

use std::{
    io::{self, BufWriter, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::{check::Verdict, edn, history::History, seed::Seed};

use super::{mutants, options::Options, play::Player, repeat_command, settings, store};
use crate::{
    checks::{self, watch::Watch},
    finding::as_result,
    past::Past,
    plan::{self, Plan},
    record::{Recorder, Remark},
    report::{self, About, Counterpart, Planted, PlantedFault},
    verdict::{
        results::{self, Results},
        timeline::{self, Mark, Timeline},
    },
    workload::loads::Loads,
    world::{
        World,
        programs::{self, Program},
    },
};

/// A stored run and its verdict.
#[derive(Debug)]
pub struct Finished {
    pub dir: PathBuf,
    pub results: Results,
}

/// Does one run.
///
/// # Errors
/// The run itself failed. Failures of the servers are in the results instead.
pub async fn run(options: &Options, seed: u64) -> Result<Finished> {
    let plan = options.plan(seed)?;
    if options.plan.is_none() && options.schedule.is_none() && options.scenario.is_none() {
        let mut left_out = options.kinds().map_err(anyhow::Error::msg)?;
        left_out.retain(|kind| !plan.schedule.kinds().contains(kind));
        if !left_out.is_empty() {
            let names: Vec<_> = left_out.iter().map(|kind| kind.name()).collect();
            eprintln!("warning: no time is left for {}; raise --time-limit", names.join(", "));
        }
    }
    run_plan(options, &plan).await
}

/// Does one run of this plan. The options give only its backend and its place in the store.
pub async fn run_plan(options: &Options, plan: &Plan) -> Result<Finished> {
    plan.check()?;
    let name = options.name().map_err(anyhow::Error::msg)?;
    let dir = store::begin(&options.store, &name)?;
    let mut options = Options { mutant: plan.mutant.clone(), ..options.clone() };
    if options.plan.is_some() || options.plan(plan.seed)? != *plan {
        // No flags give this plan, so its file repeats the run.
        options.plan = Some(dir.join(plan::FILE));
    }
    let write = |file: &str, value: &serde_json::Value| -> Result<()> {
        Ok(std::fs::write(dir.join(file), serde_json::to_string_pretty(value)? + "\n")?)
    };
    write(plan::FILE, &serde_json::to_value(plan)?)?;
    write("schedule.json", &serde_json::to_value(&plan.schedule)?)?;
    write("options.json", &serde_json::to_value(&options)?)?;
    let recorder = Recorder::new(&dir, &name, plan.seed)?;
    let timeline = Timeline::create(&dir)?;
    let rack = settings::rack(&options, plan)?;
    let world = World::new(
        settings::topology(plan),
        rack,
        dir.clone(),
        recorder.clone(),
        Seed::new(plan.seed),
    );
    write("versions.json", &versions(&world)?)?;
    eprintln!("{name}: --seed {}, in {}", plan.seed, dir.display());

    let driven = drive(&world, &timeline, &options, plan).await;
    world.machines().iter().for_each(|machine| machine.switch_off());
    let driven = record(&recorder, driven);
    for remark in recorder.remarks() {
        timeline.add(&match remark {
            Remark::Failure(at, what) => Mark::Failure { at, what },
            Remark::Known(at, what) => Mark::Known { at, what },
            Remark::Gap(what) => Mark::Gap { what },
            Remark::Summary(what) => Mark::Summary { what },
        })?;
    }
    let history = recorder.history()?;
    driven.with_context(|| format!("the run in {} failed", dir.display()))?;
    let results = evaluate(&dir, &history, &options)?;
    // The data of all hunted mutants would take tens of gigabytes.
    let is_hunted = plan.mutant.is_some() && mutants::hunted(&options).is_some();
    let needs_diagnosis = results.verdict() != Verdict::Valid && !is_hunted;
    if !needs_diagnosis && !options.keep_data {
        world.remove_data();
    }
    Ok(Finished { dir, results })
}

async fn drive(
    world: &Arc<World>,
    timeline: &Timeline,
    options: &Options,
    plan: &Plan,
) -> Result<()> {
    let recorder = &world.recorder;
    let sections = settings::sections(&plan.schedule.kinds());
    let mut past =
        Past::start_world(world, &options.store, plan.schedule.newcomers(), sections).await?;
    let leader = world.site(0).wait_leader(0).await?;
    recorder.fault(format!("n{} leads term {}", leader.node, leader.term));
    world.start_services().await?;
    if let Some(past) = &mut past {
        past.resume(world).await?;
    }
    let loads =
        Loads::start(world, &plan.clients, options.runner.clone(), settings::hazards(plan)).await?;
    let from = recorder.moment();
    let watch = Watch::start(world, timeline, settings::hazards(plan)).await?;
    let played = Player { world, loads: &loads, timeline }.play(plan).await;
    let has_failed = played.is_err();
    let played = record(recorder, played);
    watch.stop().await?;
    played?;

    let finish = async {
        if let Ok(network) = world.rack.network() {
            network.heal()?;
        }
        let stopped = record(recorder, loads.stop(world).await);
        timeline.add(&Mark::Load { from, to: recorder.moment() })?;
        if let Some(past) = past {
            record(recorder, past.finish(world).await)?;
        }
        checks::at_end(world, &loads).await.and(stopped)
    };
    match finish.await {
        // The replicas may show more than the first failure. If they can't be read, the history has
        // no replicas, which the checkers report.
        Err(why) if has_failed && as_result(&why).is_none() => {
            recorder.fault(format!("not read back: {why:#}"));
            Ok(())
        }
        finished => finished,
    }
}

/// Records a failure of the servers as a result. Any other error is one of the suite, and remains.
fn record(recorder: &Recorder, outcome: Result<()>) -> Result<()> {
    let Some(what) = outcome.as_ref().err().and_then(as_result) else { return outcome };
    recorder.failed(what);
    Ok(())
}

/// Checks a stored run again.
///
/// # Errors
/// It can't be read.
pub fn analyze(dir: &Path) -> Result<(History, Results)> {
    let path = dir.join("history.jsonl");
    anyhow::ensure!(
        path.exists(),
        "{} has no history: it is not the folder of a run, or the run has not ended; see `jepsen list`",
        dir.display()
    );
    let file = std::fs::File::open(&path).with_context(|| format!("opening {}", path.display()))?;
    let history = History::read(std::io::BufReader::new(file))?;
    let options: Options = serde_json::from_slice(&std::fs::read(dir.join("options.json"))?)?;
    let results = evaluate(dir, &history, &options)?;
    Ok((history, results))
}

/// Checks a run, and writes all files that are derived from its history and timeline.
fn evaluate(dir: &Path, history: &History, options: &Options) -> Result<Results> {
    let marks = timeline::read(dir)?;
    let results = Results::of(history, &marks, options.recovery_limit * 1000);
    let json = serde_json::to_string_pretty(&results.json(history))?;
    std::fs::write(dir.join("results.json"), json + "\n")?;
    let mut text = String::new();
    for op in &history.ops {
        text += &results::line(op);
        text.push('\n');
    }
    std::fs::write(dir.join("history.txt"), text)?;
    let edn = |file: &str, write: fn(&History, &mut dyn Write) -> io::Result<()>| -> Result<()> {
        let mut to = BufWriter::new(std::fs::File::create(dir.join(file))?);
        write(history, &mut to)?;
        Ok(to.flush()?)
    };
    edn("history.edn", |history, to| edn::plain::write(history, to))?;
    edn("elle.edn", |history, to| edn::elle::write(history, to))?;
    std::fs::write(dir.join("results.txt"), results.to_string())?;
    let about = About {
        planted: options.mutant.as_ref().map(|name| Planted {
            name: name.clone(),
            fault: mutants::known(name)
                .ok()
                .map(|mutant| PlantedFault { what: mutant.what, breaks: mutant.breaks }),
        }),
        counterpart: Counterpart::read(dir)?,
        repeat: repeat_command::of(options, history.seed)?,
    };
    let page = report::page(history, &marks, &results, &about);
    std::fs::write(dir.join("index.html"), page)?;
    Ok(results)
}

fn versions(world: &World) -> Result<serde_json::Value> {
    let output = world.rack.programs.command(Program::Node)?.arg("--version").output()?;
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    Ok(serde_json::json!({
        "node": String::from_utf8_lossy(&output.stdout).lines().next().unwrap_or_default(),
        "runner": env!("CARGO_PKG_VERSION"),
        "build": programs::build()?,
        "kernel": kernel.trim(),
    }))
}
