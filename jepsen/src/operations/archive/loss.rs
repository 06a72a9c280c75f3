//! Destroys disks under load, and restores what is left into a new cluster.

use std::{process::Command, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::{history::Event, ids::Node, restore::Restore};
use quorate_local::Process;
use quorate_proto::route::Layout;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{install_target, printed::Plan};
use crate::{
    checks::archive::{
        ledger::{Ledger, WallClock},
        restored::{self, Extent, Promise, Shown},
        watch,
    },
    operations::Context,
    wait::TIMEOUT,
    workload::archive::{ArchiveLoad, MIXED},
    world::{
        archive::{Archive, now_ms},
        cluster::Cluster,
    },
};

/// The node whose disk survives.
#[derive(Clone, Copy, Debug)]
pub(super) enum Survivor {
    Nobody,
    Follower,
    LaggingFollower,
    Leader,
    DeposedLeader,
}

/// The site that is destroyed.
struct Doomed<'a> {
    context: &'a Context<'a>,
    site: Arc<Cluster>,
    archive: Arc<Archive>,
    layout: Layout,
}

/// What is known about a loss.
struct Loss {
    /// When the operation began, and when the cluster lost its last quorum.
    began_ms: u64,
    at_ms: u64,
    /// When the survivor was last part of a quorum.
    quorum_until_ms: u64,
}

/// What `salvage` prints.
#[derive(Deserialize)]
struct Salvaged {
    profile: String,
}

/// Adds a line with the recovery point and the recovery time to the results, for each choice of
/// sources.
pub(super) async fn lose(context: &Context<'_>, survivor: Survivor) -> Result<()> {
    let archive = context.world.archive()?;
    let site = context.world.site(archive.site);
    let layout = site.view().await.layout();
    let doomed = Doomed { context, site, archive, layout };
    let mut load = context.loads.archive.lock().await.take().context("the load has ended")?;

    let began_ms = now_ms();
    watch(&doomed.archive, Duration::from_secs(1)).await?;
    doomed.archive.until_current().await?;
    let (survivor, quorum_until_ms) = doomed.destroy(survivor, &mut load).await?;
    let loss = Loss { began_ms, at_ms: now_ms(), quorum_until_ms };
    load.abandon().await?;
    doomed.archive.archiver()?.machine.kill().await?;
    for node in doomed.site.nodes().into_iter().filter(|node| Some(*node) != survivor) {
        doomed.site.machine(node).scrap();
    }
    doomed.recover_from_each(survivor, &loss).await?;
    doomed.site.remove_data();
    Ok(())
}

impl Doomed<'_> {
    async fn recover_from_each(&self, survivor: Option<Node>, loss: &Loss) -> Result<()> {
        let world = self.context.world;
        let began = Instant::now();
        let site = install_target(world).await?;
        let target = world.site(site);
        let mut sources = vec![("archive", began.elapsed(), self.archive.restore(&target, &[])?)];
        let mut salvage = Process::new(world.dir.join("salvage.log"));
        if let Some(node) = survivor {
            let profile = self.salvage(node, &mut salvage).await?;
            let both = self.archive.restore(&target, &["--survivors", &profile])?;
            sources.insert(0, ("archive and survivor", began.elapsed(), both));
            let alone = target.cli(&["restore", "--survivors", &profile])?;
            sources.insert(1, ("survivor", began.elapsed(), alone));
        }
        for (number, (from, prepared, restore)) in sources.into_iter().enumerate() {
            let prefix = if number == 0 { String::new() } else { format!("{number}/") };
            let recovered = self.recover(site, restore, &prefix, loss, prepared).await;
            world.recorder.summarize(format!("from {from:<22}{}", recovered.context(from)?));
        }
        Ok(())
    }

    async fn kill(&self, nodes: &[Node]) -> Result<()> {
        nodes.iter().for_each(|node| self.context.note(format!("kill n{node}")));
        self.site.kill(nodes).await
    }

    /// Kills all nodes. Returns the one whose disk survives, and when it was last part of a quorum.
    async fn destroy(
        &self,
        survivor: Survivor,
        load: &mut ArchiveLoad,
    ) -> Result<(Option<Node>, u64)> {
        let mut seed = self.context.seed();
        let in_a_round = self.archive.every.mul_f64(seed.below(100) as f64 / 100.0);
        watch(&self.archive, in_a_round).await?;
        let leader = self.site.wait_leader(self.layout.group_of(MIXED)).await?.node;
        let mut followers = self.site.nodes();
        followers.retain(|node| *node != leader);
        seed.shuffle(&mut followers);
        let left = match survivor {
            Survivor::Nobody => (None, u64::MAX),
            Survivor::Follower => (Some(followers[0]), u64::MAX),
            Survivor::LaggingFollower => {
                self.kill(&followers[..1]).await?;
                let left_ms = now_ms();
                watch(&self.archive, Duration::from_millis(1500) + in_a_round).await?;
                (Some(followers[0]), left_ms)
            }
            Survivor::Leader => (Some(leader), self.isolate(leader, &followers, load).await?),
            Survivor::DeposedLeader => {
                let left_ms = self.isolate(leader, &followers, load).await?;
                followers.iter().try_for_each(|node| self.site.start_node(*node))?;
                self.archive.until_current().await?;
                watch(&self.archive, Duration::from_secs(1) + in_a_round).await?;
                (Some(leader), left_ms)
            }
        };
        // A surviving follower is the last to go, so it has all that was sent to it.
        for node in [leader].into_iter().chain(followers.into_iter().rev()) {
            if self.site.machine(node).is_running() {
                self.kill(&[node]).await?;
            }
        }
        Ok(left)
    }

    /// Kills the followers, lets the leader accept an append that it can't commit, and kills it.
    /// Returns when it lost its quorum.
    async fn isolate(
        &self,
        leader: Node,
        followers: &[Node],
        load: &mut ArchiveLoad,
    ) -> Result<u64> {
        let client = self.site.client()?;
        let node = client.node_at(&self.site.url(leader))?;
        // Connects now, because a leader without a quorum soon refuses appends.
        client.admin(&node).status().await?;
        self.kill(followers).await?;
        let lost_ms = now_ms();
        sleep(Duration::from_millis(2)).await;
        load.append_through(client.pinned_to(&node));
        sleep(Duration::from_millis(300)).await;
        self.kill(&[leader]).await?;
        Ok(lost_ms)
    }

    /// Starts `salvage` on a node's disk, and returns the profile that it prints.
    async fn salvage(&self, node: Node, process: &mut Process) -> Result<String> {
        let mut command =
            self.site.server(&["salvage", "--listen", "127.0.0.1:0", "--output", "json"])?;
        command.arg("--config").arg(self.site.config_path(node));
        process.start(command)?;
        let serves = async || {
            let output = process.output()?;
            let printed = output.lines().find_map(|line| serde_json::from_str(line).ok());
            printed.map(|printed: Salvaged| printed.profile).context("it has printed no profile")
        };
        Ok(quorate_local::ready(std::slice::from_ref(process), TIMEOUT, serves).await?)
    }

    /// Restores, checks the plan's statements, and appends. `prepared` is the time for installing
    /// and salvaging.
    async fn recover(
        &self,
        site: usize,
        mut restore: Command,
        prefix: &str,
        loss: &Loss,
        prepared: Duration,
    ) -> Result<String> {
        restore.arg("--yes");
        if !prefix.is_empty() {
            restore.args(["--prefix", prefix]);
        }
        let began = Instant::now();
        let plan = Plan::of(restore).await?;
        let restoring = began.elapsed();
        let client = self.context.world.site(site).client()?;
        let restored = plan.read_back(&client, prefix).await?;
        let began = Instant::now();
        client.append(&format!("{prefix}{MIXED}"), ["back in service"]).await?;
        let recovery = prepared + restoring + began.elapsed();

        let promises = (0..self.layout.groups()).map(|group| promise(&plan, group, loss));
        let promises = promises.collect::<Result<Vec<_>>>()?;
        let recorder = &self.context.world.recorder;
        let ledger = Ledger::of(recorder)?;
        restored::logs(&ledger, &restored, |name| promises[self.layout.group_of(name) as usize])?;
        plan.check_against(&restored)?;
        let stated_ms = promises.iter().map(|promise| promise.since_ms).min().unwrap_or(0);
        ensure!(stated_ms >= loss.began_ms, "the plan promises nothing after {stated_ms}");
        recorder.add(Event::Restore(Restore {
            at: recorder.moment(),
            site,
            may_lack_since: WallClock::of(recorder).moment(stated_ms),
            is_original_lost: true,
        }));

        let missing = missing(&ledger, &restored);
        let seconds = |since_ms: u64| loss.at_ms.saturating_sub(since_ms) as f64 / 1000.0;
        let unconfirmed = |log: &Shown| Some(log.next_offset - log.unconfirmed_from?);
        Ok(format!(
            "lost {} records of the last {:.2} s (stated: {:.2} s), {} unconfirmed; \
             in service after {:.1} s (restore: {:.1} s)",
            missing.len(),
            missing.iter().copied().min().map_or(0.0, seconds),
            seconds(stated_ms),
            restored.iter().filter_map(unconfirmed).sum::<u64>(),
            recovery.as_secs_f64(),
            restoring.as_secs_f64()
        ))
    }
}

/// What the plan states about a group.
fn promise(plan: &Plan, group: u32, loss: &Loss) -> Result<Promise> {
    if plan.groups.is_empty() {
        let round = plan.round()?;
        return Ok(Promise::of_archive(round.complete_until_ms, round.completed_ms, Extent::Round));
    }
    let stated = plan.groups.iter().find(|stated| stated.group == group);
    let stated = stated.with_context(|| format!("the plan lacks group {group}"))?;
    Ok(Promise {
        since_ms: stated.missing_after_ms,
        broken_as: "loss-understated",
        until_ms: u64::MAX,
        quorum_until_ms: if stated.source == "archive" { u64::MAX } else { loss.quorum_until_ms },
        extent: Extent::Round,
    })
}

/// The times at which the records that are not restored were acknowledged.
fn missing(ledger: &Ledger, restored: &[Shown]) -> Vec<u64> {
    let mut times = Vec::new();
    for log in restored {
        let Some(life) = ledger.only_life(&log.original) else { continue };
        for (offset, ms) in ledger.acknowledged(life, log.start_offset) {
            let record = log.records.as_ref().and_then(|records| records.get(&offset));
            if !record.is_some_and(|record| ledger.confirms(life, offset, record)) {
                times.push(ms);
            }
        }
    }
    times
}
