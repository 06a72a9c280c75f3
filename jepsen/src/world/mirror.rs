//! The links between the sites, and their runners.
//!
//! Sites 0 and 1 take turns as the source. A third site always copies from site 1.

use std::{fs, path::PathBuf, process::Command, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_client::{Consistency, LogInfo};
use quorate_proto::patterns;

use super::{
    World,
    cluster::Cluster,
    commands,
    machine::Machine,
    network::{Caller, Condition, Gate},
    topology::Service,
};

/// The link between sites 0 and 1.
pub const LINK: &str = "dr";

/// The link from site 1 to site 2.
const CHAIN: &str = "onward";

/// The logs of all workloads; a link takes at most 16 patterns. Each site keeps its own logs of
/// faults and of Kafka's gateways. The offsets of consumer groups are cursors, so they are copied.
const PATTERNS: &[&str] = &[
    "app.sdk.*",
    "app/*",
    "archive/*",
    "dr/*",
    "session/*",
    "work/*",
    "topic",
    "topic/*",
    "shared",
    "fenced",
    "trimmed",
    "recreated",
    "table",
];

/// The application's topics. The links get only their names, before the topics exist.
const TOPICS: &[&str] = &["app.orders", "app.profiles"];

/// An age is counted in whole milliseconds at both of its ends.
pub const GRAIN_MS: u64 = 2;

/// The principal that may only replicate and verify.
const PRINCIPAL: &str = "mirror";

/// The principal that may also drain Kafka's transactions.
const DRAINER: &str = "drainer";

/// The state of the path from a machine to all nodes of a site.
#[derive(Clone, Copy, Debug)]
pub enum Route {
    Open,
    /// It has this round trip.
    Distant(Duration),
    Cut(Gate),
    /// Requests arrive, but answers don't.
    OneWay,
}

/// Creates the links, and starts a runner for each.
pub(super) async fn start(world: &World) -> Result<()> {
    let sites = sites(world);
    if sites.is_empty() {
        return Ok(());
    }
    add_principal(&sites, PRINCIPAL, &[]).await?;
    for (pair, link) in sites.windows(2).zip([LINK, CHAIN]) {
        let mut create = pair[1].cli(&["mirror", "create", link, "--from"])?;
        create.arg(pair[0].profile());
        create.args(PATTERNS.iter().chain(TOPICS).flat_map(|pattern| ["--logs", pattern]));
        commands::run(create).await?;
    }
    add_runner(world, world.seed.fork("runner").below(2) as usize)?;
    if sites.len() > 2 {
        run(world, &command(world, 2, Some(1), &["run", CHAIN])?)?;
    }
    Ok(())
}

/// Adds a principal that may replicate the links' logs, and has further rules.
async fn add_principal(sites: &[Arc<Cluster>], name: &str, further: &[&str]) -> Result<()> {
    let rules: Vec<_> = whole_patterns().map(|pattern| format!("replicate:{pattern}")).collect();
    let rules: Vec<_> = rules.iter().map(String::as_str).chain(further.iter().copied()).collect();
    try_join_all(sites.iter().map(|site| site.add_principal(name, &rules))).await.map(drop)
}

/// The sites that links join, by their numbers. There are none once one of them is destroyed.
#[must_use]
pub fn sites(world: &World) -> Vec<Arc<Cluster>> {
    let all: Vec<_> = (0..world.topology.sites).map(|site| world.site(site.into())).collect();
    if all.len() > 1 && all.iter().all(|site| !site.is_retired()) { all } else { Vec::new() }
}

/// Starts one more runner of [`LINK`], whose own site is 0 or 1.
pub fn add_runner(world: &World, site: usize) -> Result<()> {
    run(world, &command(world, site, Some(1 - site), &["run", LINK])?)
}

fn run(world: &World, command: &Command) -> Result<()> {
    let machine = world.add_machine(Some(Service::Mirror))?;
    machine.install(command);
    machine.start()
}

/// The runners of [`LINK`].
#[must_use]
pub fn runners(world: &World) -> Vec<Arc<Machine>> {
    let mut all = world.machines_of(Service::Mirror);
    if world.topology.sites > 2 {
        // `start` has added the runner of the chain second.
        all.remove(1);
    }
    all
}

/// `quorate mirror` at a site, as the principal that may only replicate.
pub fn command(world: &World, site: usize, from: Option<usize>, words: &[&str]) -> Result<Command> {
    command_as(PRINCIPAL, world, site, from, words)
}

/// The switch away from the current source, with the permissions to drain its transactions.
pub async fn draining_switch(world: &World) -> Result<Command> {
    add_principal(&sites(world), DRAINER, &["read,append:_kafka/*"]).await?;
    let source = world.source();
    command_as(DRAINER, world, 1 - source, Some(source), &["switch", LINK, "--timeout", "30s"])
}

fn command_as(
    principal: &str,
    world: &World,
    site: usize,
    from: Option<usize>,
    words: &[&str],
) -> Result<Command> {
    let site = world.site(site);
    let mut command = site.cli(&["mirror"])?;
    command.args(words).args(["--output", "json"]);
    command.env("QUORATE_PROFILE", profile(&site, principal)?);
    if let Some(from) = from {
        command.arg("--from").arg(profile(&world.site(from), principal)?);
    }
    Ok(command)
}

/// The profile of a principal, with the current members.
fn profile(site: &Cluster, principal: &str) -> Result<PathBuf> {
    if !site.is_secured() {
        return Ok(site.profile());
    }
    let path = site.own(&format!("{principal}.toml"));
    let text = fs::read_to_string(&path)?;
    let (_, credentials) = text.split_once('\n').context("a profile begins with its endpoints")?;
    // A runner may be reading it.
    let draft = path.with_extension("new");
    fs::write(&draft, format!("endpoints = {:?}\n{credentials}", site.urls()))?;
    fs::rename(draft, &path)?;
    Ok(path)
}

/// Changes the path from these machines to a site.
pub fn route(world: &World, from: &[Arc<Machine>], site: usize, route: Route) -> Result<()> {
    let names: Vec<_> = from.iter().map(|machine| machine.name.as_str()).collect();
    world.recorder.fault(format!("the path from {} to site {site}: {route:?}", names.join(", ")));
    let mut condition = Condition::default();
    match route {
        Route::Open => {}
        Route::Distant(round_trip) => condition.delay = round_trip / 2,
        Route::Cut(gate) => condition.calls = gate,
        Route::OneWay => condition.replies = Gate::Lose,
    }
    let mut links = Vec::new();
    for node in world.site(site).machines() {
        links.extend(from.iter().map(|machine| (Caller::Node(machine.number), node.number)));
    }
    world.rack.network()?.set(&links, &condition)
}

/// Whether the links copy this log.
#[must_use]
pub fn covers(log: &str) -> bool {
    whole_patterns().any(|pattern| patterns::matches(&pattern, log))
}

/// The links' patterns once the runners have extended them to the topics.
fn whole_patterns() -> impl Iterator<Item = String> {
    let topics = TOPICS.iter().copied().map(patterns::of_topic);
    PATTERNS.iter().map(ToString::to_string).chain(topics)
}

/// The logs of the links that a site has. This works while the links are down.
pub async fn logs(site: &Cluster) -> Result<Vec<LogInfo>> {
    let mut page = site.client()?.list_logs("", 1000, None, &Consistency::linearizable()).await?;
    ensure!(page.next_page.is_none(), "the logs of a run don't fit on one page");
    page.logs.retain(|log| covers(log.schedule_target().unwrap_or(&log.name)));
    Ok(page.logs)
}
