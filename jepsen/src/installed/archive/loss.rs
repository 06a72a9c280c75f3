//! Destroys disks under load, and restores what is left into a new cluster.

use std::{fs, process::Command, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_local::Process;
use quorate_proto::route::group_of;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{
    Scenario,
    check::{self, Extent, Promise, Shown},
    ledger::{Ledger, MIXED, RECREATED, now_ms},
    restore::Plan,
    stage::{GROUPS, Stage},
};
use crate::installed::site::{EVENTUALLY, MACHINES, Site};

/// What is known about a loss.
struct Loss {
    /// When the load began, and when the cluster lost its last quorum.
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

impl Stage {
    /// Returns a line with the recovery point and the recovery time for each choice of sources.
    pub(super) async fn lose(&mut self, scenario: Scenario) -> Result<String> {
        let began_ms = now_ms();
        self.watch(Duration::from_secs(1)).await?;
        self.until_archived().await?;
        let (survivor, quorum_until_ms) = self.destroy(scenario).await?;
        let loss = Loss { began_ms, at_ms: now_ms(), quorum_until_ms };
        self.load.stop().await?;
        self.kill_archiver()?;
        for n in (0..MACHINES).filter(|n| Some(*n) != survivor) {
            fs::remove_dir_all(self.site.dir(n))?;
        }

        let began = Instant::now();
        let target = self.install_target().await?;
        let mut sources = vec![("archive", began.elapsed(), self.restore(&target, &[])?)];
        let mut salvage = Process::new(self.dir.join("salvage.log"));
        if let Some(n) = survivor {
            let profile = self.salvage(n, &mut salvage).await?;
            let both = self.restore(&target, &["--survivors", &profile])?;
            sources.insert(0, ("archive and survivor", began.elapsed(), both));
            let alone = self.cli(&target, &["restore", "--survivors", &profile])?;
            sources.insert(1, ("survivor", began.elapsed(), alone));
        }
        let mut lines = String::new();
        for (number, (from, prepared, restore)) in sources.into_iter().enumerate() {
            let prefix = if number == 0 { String::new() } else { format!("{number}/") };
            let recovered = self.recover(&target, restore, &prefix, &loss, prepared).await;
            lines += &format!("  from {from:<22}{}\n", recovered.context(from)?);
        }
        Ok(lines)
    }

    /// Kills all nodes. Returns the machine whose disk survives, and when its node was last part of a quorum.
    async fn destroy(&mut self, scenario: Scenario) -> Result<(Option<usize>, u64)> {
        let in_a_round = self.every.mul_f64(self.seed.below(100) as f64 / 100.0);
        self.watch(in_a_round).await?;
        let leader = self.leader(group_of(MIXED, GROUPS)).await?;
        let mut followers = [1, 2].map(|step| (leader + step) % MACHINES);
        self.seed.shuffle(&mut followers);
        let [a, b] = followers;
        let (survivor, quorum_until_ms, rest) = match scenario {
            Scenario::Rewind => unreachable!("it loses no disk"),
            Scenario::AllDisks => (None, u64::MAX, vec![leader, a, b]),
            Scenario::Follower => (Some(a), u64::MAX, vec![leader, b, a]),
            Scenario::LaggingFollower => {
                self.kill_node(a)?;
                let left_ms = now_ms();
                self.watch(Duration::from_millis(1500) + in_a_round).await?;
                (Some(a), left_ms, vec![leader, b])
            }
            Scenario::Leader => (Some(leader), self.isolate(leader, followers).await?, vec![]),
            Scenario::DeposedLeader => {
                let left_ms = self.isolate(leader, followers).await?;
                followers.into_iter().try_for_each(|n| self.site.start(n))?;
                self.until_archived().await?;
                self.watch(Duration::from_secs(1) + in_a_round).await?;
                (Some(leader), left_ms, vec![a, b])
            }
        };
        rest.into_iter().try_for_each(|n| self.kill_node(n))?;
        Ok((survivor, quorum_until_ms))
    }

    /// Kills the followers, lets the leader accept an append that it can't commit, and kills it. Returns when it lost
    /// its quorum.
    async fn isolate(&mut self, leader: usize, followers: [usize; 2]) -> Result<u64> {
        let client = self.site.client()?;
        let node = client.node_at(&self.site.endpoints.urls()[leader])?;
        // Connects now, because a leader without a quorum soon refuses appends.
        client.admin(&node).status().await?;
        followers.into_iter().try_for_each(|n| self.kill_node(n))?;
        let lost_ms = now_ms();
        sleep(Duration::from_millis(2)).await;
        self.load.append_through(client.pinned_to(&node));
        sleep(Duration::from_millis(300)).await;
        self.kill_node(leader)?;
        Ok(lost_ms)
    }

    /// Starts `salvage` on a machine, and returns the profile that it prints.
    async fn salvage(&self, n: usize, process: &mut Process) -> Result<String> {
        let mut command =
            self.site.server(&["salvage", "--listen", "127.0.0.1:0", "--output", "json"])?;
        command.arg("--config").arg(self.site.dir(n).join("node.toml"));
        process.start(command)?;
        let serves = async || {
            let output = process.output()?;
            let printed = output.lines().find_map(|line| serde_json::from_str(line).ok());
            printed.map(|printed: Salvaged| printed.profile).context("it has printed no profile")
        };
        Ok(quorate_local::ready(std::slice::from_ref(process), EVENTUALLY, serves).await?)
    }

    /// Restores, checks the plan's statements, and appends. `prepared` is the time for installing and salvaging.
    async fn recover(
        &self,
        target: &Site,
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
        let client = target.client()?;
        let restored = plan.read_back(&client, prefix).await?;
        let began = Instant::now();
        client.append(&format!("{prefix}{MIXED}"), ["back in service"]).await?;
        let recovery = prepared + restoring + began.elapsed();

        let promises = (0..GROUPS).map(|group| promise(&plan, group, loss));
        let promises = promises.collect::<Result<Vec<_>>>()?;
        let ledger = self.load.ledger();
        check::logs(&ledger, &restored, |name| promises[group_of(name, GROUPS) as usize])?;
        plan.check_against(&restored)?;
        let stated_ms = promises.iter().map(|promise| promise.since_ms).min().unwrap_or(0);
        ensure!(stated_ms >= loss.began_ms, "the plan promises nothing after {stated_ms}");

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
    let logs = restored.iter().filter(|log| log.original != RECREATED);
    let lost = logs.flat_map(|log| {
        let life = ledger.life(&log.original);
        let has = move |offset: &u64| log.records.as_ref().and_then(|records| records.get(offset));
        let acknowledged = ledger.acknowledged(life, log.start_offset);
        acknowledged.filter(move |(offset, _)| has(offset) != life.records.get(offset))
    });
    lost.map(|(_, ms)| ms).collect()
}
