//! Tries which faults work on this machine.

use std::{collections::BTreeSet, path::Path, process::Command, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::seed::Seed;

use crate::{
    suite::options::Backend,
    world::{
        background,
        clock::Clock,
        cluster::{Cluster, Settings},
        commands,
        disk::{Fault, FaultyDisk, LoopDisk, SmallDisk},
        machine::collector,
        needs::Need,
        network::{hosts::Fleet, lab},
        programs::Programs,
        rack::{Between, Rack},
        threads::FrozenThreads,
    },
};

/// One requirement of faults, and whether this machine meets it.
#[derive(Debug)]
pub struct Probe {
    /// What was tried.
    pub name: &'static str,
    /// The backend that needs it; `None` if all do.
    pub backend: Option<Backend>,
    /// The need that it meets; `None` if every run has it.
    pub need: Option<Need>,
    /// What was seen to work, or why it does not.
    pub outcome: Result<String>,
}

/// A probe that is still to be done.
struct Trial {
    name: &'static str,
    backend: Option<Backend>,
    need: Option<Need>,
    run: fn(&Path) -> Result<String>,
}

const TRIALS: &[Trial] = &[
    Trial::any("server binary", None, |_| server()),
    Trial::netns("partitions", None, |_| lab::probe::partition()),
    Trial::netns("one-way partitions", Some(Need::Links), |_| lab::probe::one_way()),
    Trial::netns("lost replies", Some(Need::Links), |_| lab::probe::reply_loss()),
    Trial::netns("slow links", Some(Need::SlowLinks), |_| lab::probe::slow()),
    Trial::netns("ports and packet sizes", Some(Need::SelectiveLinks), |_| lab::probe::selective()),
    Trial::any("blocked stderr", Some(Need::LogCollectors), collector::try_blocking),
    Trial::any("paused commands", Some(Need::PausedCommands), |_| background::try_counting()),
    Trial::any("preloaded disk faults", Some(Need::FaultyDisks), preload),
    Trial::any("power loss", Some(Need::Power), power),
    Trial::any("paused threads", Some(Need::Tracing), |_| threads()),
    Trial::any("wrong clocks", Some(Need::Clocks), clocks),
    Trial::any("clocks of a past", Some(Need::Past), clocks),
    Trial::any("small disks", Some(Need::SmallDisks), small_disk),
    Trial::any("killed commands", Some(Need::KilledCommands), |_| commands::try_killing()),
];

impl Trial {
    const fn any(name: &'static str, need: Option<Need>, run: fn(&Path) -> Result<String>) -> Self {
        Self { name, backend: None, need, run }
    }

    const fn netns(
        name: &'static str,
        need: Option<Need>,
        run: fn(&Path) -> Result<String>,
    ) -> Self {
        Self { name, backend: Some(Backend::Netns), need, run }
    }
}

/// Tries everything.
///
/// # Errors
/// No folder can be made to try it in.
pub fn probe(store: &Path) -> Result<Vec<Probe>> {
    tried(store, |_| true)
}

fn tried(store: &Path, wanted: impl Fn(&Trial) -> bool) -> Result<Vec<Probe>> {
    std::fs::create_dir_all(store).with_context(|| format!("creating {}", store.display()))?;
    let dir = store.join(format!("doctor-{}", std::process::id()));
    std::fs::create_dir_all(&dir)?;
    let probe = |trial: &Trial| Probe {
        name: trial.name,
        backend: trial.backend,
        need: trial.need,
        outcome: (trial.run)(&dir),
    };
    let probes = TRIALS.iter().filter(|trial| wanted(trial)).map(probe).collect();
    // Leftovers are harmless.
    let _ = std::fs::remove_dir_all(&dir);
    Ok(probes)
}

/// Tries a cluster on the given hosts, and each way to cut its links. Returns what worked, and the error
/// that ended it.
pub fn hosts(store: &Path, fleet: &Arc<Fleet>) -> (Vec<(&'static str, String)>, Result<()>) {
    let mut worked = Vec::new();
    let outcome = on_hosts(store, fleet, &mut worked);
    (worked, outcome)
}

fn on_hosts(
    store: &Path,
    fleet: &Arc<Fleet>,
    worked: &mut Vec<(&'static str, String)>,
) -> Result<()> {
    let dir = store.join(format!("doctor-{}", std::process::id()));
    let rack = Rack::new(Between::Fleet(fleet.clone()), Programs::default(), BTreeSet::new())?;
    let settings = Settings { nodes: fleet.capacity(), ..Settings::default() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    // The cluster needs one.
    let _entered = runtime.enter();
    let cluster = Cluster::in_rack(rack, dir, settings, Seed::new(0))?;
    let nodes = cluster.nodes();
    nodes.iter().try_for_each(|node| cluster.start_node(*node))?;
    let outcome = (|| -> Result<()> {
        cluster.check_reach()?;
        worked.push(("nodes", "started; reachable from each other and from here".to_owned()));
        worked.extend(fleet.try_cuts()?);
        fleet.signal(&nodes, libc::SIGSTOP)?;
        for node in &nodes {
            ensure!(cluster.machine(*node).is_paused()?, "n{node} was not paused");
        }
        fleet.signal(&nodes, libc::SIGCONT)?;
        worked.push(("pauses", "paused and resumed".to_owned()));
        Ok(())
    })();
    runtime.block_on(cluster.kill(&nodes))?;
    outcome?;
    worked.push(("kill -9", "all nodes ended".to_owned()));
    cluster.finish();
    Ok(())
}

/// What is missing for these needs; empty if all are possible. Only what they need is tried. What a
/// backend needs was tried when it was chosen.
///
/// # Errors
/// As [`probe`].
pub fn missing(store: &Path, needs: &BTreeSet<Need>) -> Result<Vec<String>> {
    // A run does without killed commands if it has to.
    let is_required = |need| needs.contains(&need) && need != Need::KilledCommands;
    let probes =
        tried(store, |trial| trial.backend.is_none() && trial.need.is_none_or(is_required))?;
    Ok(probes
        .into_iter()
        .filter_map(|probe| probe.outcome.err().map(|why| format!("{}: {why:#}", probe.name)))
        .collect())
}

fn server() -> Result<String> {
    let path = quorate_local::program::node()?;
    let output = Command::new(&path).arg("--version").output();
    let output = output.with_context(|| format!("starting {}", path.display()))?;
    ensure!(output.status.success(), "{} --version: {}", path.display(), output.status);
    let version = String::from_utf8_lossy(&output.stdout);
    Ok(format!("{}, {}", path.display(), version.lines().next().unwrap_or_default()))
}

fn preload(dir: &Path) -> Result<String> {
    let below = dir.join("faulty");
    std::fs::create_dir_all(&below)?;
    let disk = FaultyDisk::new(dir, "doctor", &below)?;
    disk.set(Fault::WriteError(libc::EIO))?;
    let script = format!("echo x > '{}'", below.join("file").display());
    let status = Command::new("sh")
        .args(["-c", &script])
        .envs(disk.environment()?)
        .stderr(std::process::Stdio::null())
        .status()?;
    ensure!(!status.success() && disk.done()? > 0, "the preloaded library had no effect");
    Ok("a write failed on command".to_owned())
}

fn power(dir: &Path) -> Result<String> {
    use std::io::Write as _;
    let disk = LoopDisk::new(dir, "doctor")?;
    let path = disk.path().join("file");
    std::fs::File::create(&path)?.write_all(b"not synced")?;
    disk.cut()?;
    disk.reboot()?;
    let left = std::fs::read(&path).unwrap_or_default();
    ensure!(left.is_empty(), "data that was not synced survived");
    Ok("data that was not synced was gone".to_owned())
}

fn small_disk(dir: &Path) -> Result<String> {
    let below = dir.join("small");
    std::fs::create_dir_all(&below)?;
    let _disk = SmallDisk::at(&below)?;
    let size = rustix::fs::statvfs(&below)?;
    Ok(format!("a disk of {} MiB was mounted", (size.f_blocks * size.f_frsize) >> 20))
}

fn threads() -> Result<String> {
    let mut child = Command::new("sleep").arg("60").spawn().context("starting sleep")?;
    let start = std::time::Instant::now();
    let frozen = loop {
        // Until it has become `sleep`, it has this program's name.
        match FrozenThreads::freeze(child.id(), "sleep") {
            Err(why) if start.elapsed().as_secs() >= 5 => break Err(why),
            Err(_) => std::thread::yield_now(),
            frozen => break frozen,
        }
    };
    let standing = frozen.as_ref().map(FrozenThreads::paused).unwrap_or_default();
    drop(child.kill().and_then(|()| child.wait()));
    frozen?;
    ensure!(standing == 1, "a thread was not paused");
    Ok("a thread was paused".to_owned())
}

fn clocks(dir: &Path) -> Result<String> {
    let clock = Clock::new(dir, "doctor", Default::default())?;
    let now = || -> Result<i64> {
        let mut date = Command::new("date");
        let output = date.arg("+%s").envs(clock.environment()).output().context("starting date")?;
        Ok(String::from_utf8_lossy(&output.stdout).trim().parse()?)
    };
    let before = now()?;
    clock.set(-3600)?;
    let back = before - now()?;
    ensure!(
        (3500..=3600).contains(&back),
        "the clock was set back by an hour and went back {back} s"
    );
    Ok("a clock was set back by an hour".to_owned())
}
