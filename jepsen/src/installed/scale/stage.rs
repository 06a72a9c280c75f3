//! The cluster, its growth, and what must hold between faults.

use std::{collections::BTreeMap, fs, path::Path, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_client::Client;
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_local::Process;
use quorate_proto::{admin::v1::StatusResponse, route};
use serde::Deserialize;

use crate::{
    installed::{
        Finding, commands,
        site::{EVENTUALLY, Layout, MACHINES, Site},
    },
    record::Recorder,
    world::{machine::was_killed, node_api::NodeApi},
};

pub(super) const REPLICAS: usize = 3;

/// A round with all faults has at most this many groups with logs.
const MOST_GROUPS: u32 = 16;

/// The number of groups when placement is enabled, and so the heir of group 0.
const HEIR: u32 = 2;

const SETTINGS: [&str; 6] = [
    // Nine nodes may share two cores.
    "raft.heartbeat_ms=500",
    "raft.election_min_ms=1500",
    "raft.election_max_ms=3000",
    "raft.threads=2",
    "membership.replace_after_s=20",
    // All nodes share a disk, which may be nearly full.
    "placement.max_disk_percent=100",
];

/// A node that is silent for this long is past `membership.replace_after_s`, and a repair would have shown.
pub(super) const LOST_AFTER_MS: u64 = 25_000;

/// Several elections, but less than `membership.replace_after_s`.
const APPENDS_WITHIN: Duration = Duration::from_secs(15);

/// What `quorate placement` prints.
#[derive(Deserialize)]
pub(super) struct Placement {
    pub groups: Vec<Group>,
    pub nodes: Vec<Member>,
}

#[derive(Deserialize)]
pub(super) struct Member {
    pub silent_ms: Option<u64>,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Group {
    pub group: u32,
    pub leader: Option<u64>,
    pub voters: Vec<u64>,
}

impl Placement {
    pub(super) fn layout(&self) -> route::Layout {
        let groups = self.groups.len() as u32;
        route::Layout::new(groups, groups - 1).with_heir(HEIR)
    }

    /// The groups with logs in which a node votes.
    pub(super) fn groups_of(&self, id: u64) -> Vec<u32> {
        let own = self.groups[1..].iter().filter(|group| group.voters.contains(&id));
        own.map(|group| group.group).collect()
    }
}

/// Names of logs, with at least one in each group that a round can have.
pub(super) fn in_all_groups(prefix: &str) -> Vec<String> {
    let names = || (0..u32::MAX).map(|n| format!("{prefix}/{n}"));
    let name = |group| names().find(|name| route::group_of(name, MOST_GROUPS) == group);
    (0..MOST_GROUPS).filter_map(name).collect()
}

/// As [`crate::wait::until`], for attempts that would slow the nodes down if they were frequent.
pub(super) async fn until<T>(
    what: &str,
    within: Duration,
    mut attempt: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let paced = async || {
        let result = attempt().await;
        if result.is_err() {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        result
    };
    crate::wait::until(what, within, paced).await
}

pub(super) struct Stage {
    pub site: Site,
    /// By machine.
    pub members: BTreeMap<usize, NodeApi>,
    pub client: Client,
}

impl Stage {
    pub(super) async fn install(
        dir: &Path,
        seed: Seed,
        recorder: &Recorder,
        nodes: usize,
        is_open: bool,
    ) -> Result<Self> {
        let settings = SETTINGS.map(String::from).into();
        let layout =
            Layout { groups: 1, settings, spares: nodes - MACHINES, is_open, ..Layout::default() };
        let site = Site::install(dir, seed, recorder, None, layout).await?;
        let client = site.client()?.with_timeout(APPENDS_WITHIN);
        for log in in_all_groups("probe") {
            client.create_log(&log, true).await?;
        }
        Ok(Self { members: (0..).zip(site.replicas().await?).collect(), client, site })
    }

    /// Splits before and after enabling placement, and adds the spare machines.
    pub(super) async fn grow(&mut self) -> Result<()> {
        self.run(&format!("group split --until {HEIR}")).await?;
        self.run(&format!("placement enable --replicas {REPLICAS} --wait 1m")).await?;
        self.run("group split --until 4").await?;
        for n in MACHINES..self.site.nodes.len() {
            self.site.add(n).await?;
            self.site.until_ready(n).await?;
            self.members.insert(n, self.site.replica(n).await?);
            self.site.endpoints.add(Node(n as u64 + 1));
        }
        self.settle().await
    }

    fn command(&self, line: &str) -> Result<std::process::Command> {
        let mut command = self.site.cli(&line.split(' ').collect::<Vec<_>>())?;
        let urls: Vec<_> = self.members.keys().map(|n| &*self.site.endpoints.urls()[*n]).collect();
        command.env("QUORATE_ENDPOINTS", urls.join(","));
        Ok(command)
    }

    /// Runs `quorate`, which has to succeed.
    pub(super) async fn run(&self, line: &str) -> Result<String> {
        self.site.note(format!("quorate {line}"));
        commands::run(self.command(line)?).await
    }

    /// Repeats a command that may be refused for a while.
    pub(super) async fn insist(&self, line: &str) -> Result<String> {
        let attempt = async || {
            self.run(line)
                .await
                .inspect_err(|why| self.site.note(why.to_string().trim().to_owned()))
        };
        until(line, 2 * EVENTUALLY, attempt).await
    }

    /// Starts `quorate`, which is killed when the result is dropped.
    pub(super) fn spawn(&self, line: &str) -> Result<Process> {
        self.site.note(format!("quorate {line} &"));
        let mut process = Process::new(self.site.own("commands.log"));
        process.start(self.command(line)?)?;
        Ok(process)
    }

    /// Kills `quorate` when the status of node `id` shows that it has begun. Returns false if it had succeeded by then.
    pub(super) async fn interrupt(
        &self,
        line: &str,
        id: u64,
        has_begun: impl Fn(StatusResponse) -> bool,
    ) -> Result<bool> {
        let (mut node, mut process) = (self.members[&self.machine(id)?].clone(), self.spawn(line)?);
        let begun = async || {
            ensure!(!process.is_running() || has_begun(node.status().await?), "it has no effect");
            Ok(())
        };
        crate::wait::until(line, EVENTUALLY, begun).await?;
        let status = process.kill()?;
        ensure!(
            status.success() || was_killed(status),
            "`{line}` has failed: {}",
            process.last_lines(5)
        );
        self.site.note(format!("the command has ended with {status}"));
        Ok(was_killed(status))
    }

    pub(super) fn id(&self, n: usize) -> u64 {
        self.members[&n].node().0
    }

    pub(super) fn machine(&self, id: u64) -> Result<usize> {
        self.members
            .keys()
            .copied()
            .find(|n| self.id(*n) == id)
            .with_context(|| format!("node {id} is no member"))
    }

    /// The placement, once no move is left. While it is paused, `settled` must be false.
    pub(super) async fn placement(&self, settled: bool) -> Result<Placement> {
        let wait = if settled { " --wait 3m" } else { "" };
        let printed =
            commands::run(self.command(&format!("placement --output json{wait}"))?).await?;
        Ok(serde_json::from_str(&printed)?)
    }

    /// Checks that every group accepts appends.
    pub(super) async fn check_appends(&self, name: &'static str) -> Result<()> {
        let append = async |log: String| {
            let appended = self.client.append(&log, ["x"]).await;
            appended.map_err(|why| Finding { name, what: format!("appending to {log}: {why}") })
        };
        Ok(try_join_all(in_all_groups("probe").into_iter().map(append)).await.map(drop)?)
    }

    /// Waits until all members are ready and no move is left, and checks the placement.
    pub(super) async fn settle(&self) -> Result<()> {
        for n in self.members.keys() {
            self.site.until_ready(*n).await?;
        }
        let placement = self.placement(true).await?;
        let placed =
            until("checking the replicas", EVENTUALLY, async || self.check(&placement).await).await;
        placed.map_err(|why| Finding { name: "misplaced", what: format!("{why:#}") })?;
        let voters: Vec<_> = placement.groups.iter().map(|group| &group.voters).collect();
        self.site.note(format!("the groups' voters are {voters:?}"));
        Ok(())
    }

    /// Each group has a voter in each zone, and each node has replicas.
    async fn check(&self, placement: &Placement) -> Result<()> {
        for n in self.members.keys().copied() {
            ensure!(!placement.groups_of(self.id(n)).is_empty(), "machine {n} has no replicas");
            self.check_files(n, placement).await?;
        }
        self.check_zones(placement)
    }

    pub(super) fn check_zones(&self, placement: &Placement) -> Result<()> {
        for group in &placement.groups[1..] {
            let zones = group.voters.iter().map(|id| self.machine(*id).map(Site::zone));
            let mut zones = zones.collect::<Result<Vec<_>>>()?;
            zones.sort_unstable();
            ensure!(
                zones == (0..REPLICAS).map(Site::zone).collect::<Vec<_>>(),
                "{group:?} is in {zones:?}"
            );
        }
        Ok(())
    }

    /// A node runs and stores exactly its own replicas.
    pub(super) async fn check_files(&self, n: usize, placement: &Placement) -> Result<()> {
        let (own, status) =
            (placement.groups_of(self.id(n)), self.members[&n].clone().status().await?);
        let running: Vec<_> = status.groups.iter().skip(1).map(|group| group.group).collect();
        ensure!(running == own, "machine {n} has the groups {own:?}, and runs {running:?}");
        let stored = fs::read_dir(self.site.dir(n).join("node/groups"))?;
        let stored = stored.map(|entry| Ok(entry?.file_name())).collect::<Result<Vec<_>>>()?;
        ensure!(
            stored.len() == 1 + own.len(),
            "machine {n} has the groups {own:?}, and stores {stored:?}"
        );
        Ok(())
    }
}
