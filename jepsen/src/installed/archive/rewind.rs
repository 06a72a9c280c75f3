//! Archives under faults, then restores at random times.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_client::ErrorKind;
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{
    check::{self, Extent, Promise},
    ledger::{RETAINED, TRIMMED, now_ms},
    proxy::Trouble,
    reads,
    restore::{Plan, moment, read},
    stage::{Claim, GROUPS, Stage},
    store::Store,
};
use crate::{
    installed::{
        Finding, commands,
        site::{EVENTUALLY, Site},
    },
    wait::until,
};

/// The longest time until retention trims a log that exceeds its limits.
const RETENTION_ACTS: Duration = Duration::from_millis(2500);

/// `--exact` goes by timestamps. A leader that is descheduled between reading its two clocks stamps an entry that
/// much too early.
const CLOCK_LAG_MS: u64 = 50;

#[derive(Clone, Copy, Debug)]
enum Fault {
    KillLeader,
    KillArchiver,
    DoubleArchiver,
    /// An archiver can't commit its rounds, and dies.
    RefuseCommits,
    Proxy(Trouble),
}

/// What `archive status` prints.
#[derive(Deserialize)]
struct Status {
    complete_until_ms: u64,
    gaps: Vec<Gap>,
}

#[derive(Debug, Deserialize)]
struct Gap {
    log: String,
    from_offset: u64,
    to_offset: u64,
}

impl Stage {
    /// Injects each fault `passes` times, restores `restores` times, and returns a summary.
    pub(super) async fn rewind(&mut self, passes: u64, restores: u64) -> Result<String> {
        let began_ms = now_ms();
        let mut faults = vec![
            Fault::KillLeader,
            Fault::KillArchiver,
            Fault::DoubleArchiver,
            Fault::RefuseCommits,
        ];
        if matches!(self.store, Store::S3(..)) {
            faults.extend([Trouble::Slow, Trouble::LoseAnswers].map(Fault::Proxy));
        }
        for _ in 0..passes {
            self.seed.shuffle(&mut faults);
            for fault in &faults {
                self.site.note(format!("{fault:?}"));
                self.inject(*fault).await.with_context(|| format!("{fault:?}"))?;
                self.until_archived().await.with_context(|| format!("after {fault:?}"))?;
            }
        }
        let ended_ms = now_ms();
        self.load.stop().await?;
        self.until_archived().await?;
        self.kill_archiver()?;
        self.watch(Duration::ZERO).await?;
        self.read_originals().await?;

        let status = self.status().await?;
        self.check_gaps(&status.gaps)?;
        commands::run(self.store.for_reading(self.cli(&self.site, &["archive", "verify"])?))
            .await?;
        let target = self.install_target().await?;
        let claims = self.check_claims(&target, status.complete_until_ms).await?;
        let mut times = Vec::new();
        for number in 0..restores {
            let at_ms = began_ms + self.seed.below(ended_ms - began_ms);
            let extent = [Extent::Round, Extent::AllHistory, Extent::Exact][number as usize % 3];
            let restored = self.check_restore(&target, &format!("{number}/"), at_ms, extent).await;
            times.push(restored.with_context(|| format!("restoring {extent:?} at {at_ms}"))?);
        }
        times.sort();

        let all = self.load.ledger().life(RETAINED).records.clone();
        let client = self.site.client()?;
        reads::check(&client, &all, &mut self.seed).await.context("reading from the archive")?;
        self.store.check_refusals(|| self.cli(&self.site, &["archive", "run", "--to"])).await?;
        Ok(format!(
            "  {} appends, {claims} claims of exposure, {restores} restores with a median of {:.1?}\n",
            self.load.ledger().appends.len(),
            times[times.len() / 2]
        ))
    }

    async fn inject(&mut self, fault: Fault) -> Result<()> {
        let some_rounds = self.every * 2 + self.every.mul_f64(self.seed.below(100) as f64 / 100.0);
        match fault {
            Fault::KillLeader => {
                let group = self.seed.below(GROUPS.into()) as u32;
                let n = self.leader(group).await?;
                self.kill_node(n)?;
                self.until_archived().await?;
                self.site.start(n)?;
                self.site.until_ready(n).await
            }
            Fault::KillArchiver => {
                self.watch(some_rounds).await?;
                self.kill_archiver()?;
                self.start_archiver().await
            }
            Fault::DoubleArchiver => {
                self.start_archiver().await?;
                self.watch(some_rounds * 2).await?;
                self.kill_archiver()
            }
            Fault::RefuseCommits => {
                self.store.refuse_commits(true)?;
                sleep(some_rounds).await;
                self.kill_archiver()?;
                self.store.refuse_commits(false)?;
                self.watch(RETENTION_ACTS).await?;
                self.start_archiver().await
            }
            Fault::Proxy(trouble) => {
                let Store::S3(_, proxy) = &self.store else { unreachable!("it is one of S3") };
                proxy.set(Some(trouble));
                let has_hit = async || {
                    ensure!(proxy.hits() >= 10, "{} messages", proxy.hits());
                    Ok(())
                };
                until("the proxy affects the archiver", EVENTUALLY, has_hit).await?;
                proxy.set(None);
                Ok(())
            }
        }
    }

    /// Settles the appends without an answer. The archive has nothing that is newer than these reads.
    async fn read_originals(&self) -> Result<()> {
        let client = self.site.client()?;
        let mut newest = BTreeMap::new();
        for (index, life) in self.load.ledger().lives.iter().enumerate() {
            newest.insert(life.name, index);
        }
        for (name, index) in newest {
            // Retention may trim while the log is read.
            let read_all = async || match read(client.read(name)).await {
                Err(why) if why.kind() == ErrorKind::LogNotFound => Ok(BTreeMap::new()),
                records => Ok(records?),
            };
            let records = until("reading an original log", EVENTUALLY, read_all).await?;
            let mut ledger = self.load.ledger();
            for (offset, record) in records {
                let known = ledger.lives[index].records.entry(offset).or_insert(record.clone());
                if *known != record {
                    let what = format!("offset {offset} of {name} is not what was acknowledged");
                    return Err(Finding { name: "lost-append", what }.into());
                }
            }
        }
        self.load.ledger().is_complete = true;
        Ok(())
    }

    async fn status(&self) -> Result<Status> {
        let status = self.cli(&self.site, &["archive", "status", "--output", "json"])?;
        // It exits with 1 if there is a gap.
        let ended = commands::output(self.store.for_reading(status)).await?;
        let said = || format!("archive status: {}", String::from_utf8_lossy(&ended.stderr));
        serde_json::from_slice(&ended.stdout).with_context(said)
    }

    /// The hold is far from its limit, so only a trim on request may cause a gap.
    fn check_gaps(&self, gaps: &[Gap]) -> Result<(), Finding> {
        let trimmed = self.load.ledger().life(TRIMMED).trimmed(|_| true);
        let Some(gap) = gaps.iter().find(|gap| gap.log != TRIMMED || gap.to_offset > trimmed)
        else {
            return Ok(());
        };
        let name = if gap.log == RETAINED { "hold-ignored" } else { "gap-invented" };
        let what =
            format!("the archive lacks {}..{} of {}", gap.from_offset, gap.to_offset, gap.log);
        Err(Finding { name, what })
    }

    /// Checks each claim against the plan of its round, and returns their number.
    async fn check_claims(&self, target: &Site, by_status_ms: u64) -> Result<usize> {
        let mut plans = BTreeMap::new();
        let mut plan = Plan::of(self.restore(target, &["--dry-run"])?).await?;
        let newest = plan.round()?.round;
        loop {
            let round = plan.round()?;
            let promise =
                Promise::of_archive(round.complete_until_ms, round.completed_ms, Extent::Round);
            check::logs(&self.load.ledger(), &plan.logs, |_| promise)
                .with_context(|| format!("the plan of round {}", round.round))?;
            plans.insert(round.round, plan.logs);
            if round.round == 1 {
                break;
            }
            let earlier = moment(round.completed_ms - 1)?;
            plan = Plan::of(self.restore(target, &["--dry-run", "--at", &earlier])?).await?;
            ensure!(
                plan.round()?.round < round.round,
                "round {} is not before itself",
                round.round
            );
        }
        let mut claims = self.claims()?;
        claims.push(Claim {
            chain: 1,
            round: newest,
            stored: false,
            complete_until_ms: by_status_ms,
        });
        for claim in &claims {
            // Of two rounds that were completed in the same millisecond, only the later has a plan.
            let logs = plans.range(claim.round..).next().map_or(&[][..], |(_, logs)| logs);
            let promise = Promise::of_archive(claim.complete_until_ms, u64::MAX, Extent::Round);
            check::logs(&self.load.ledger(), logs, |_| promise)
                .with_context(|| format!("{claim:?}"))?;
        }
        Ok(claims.len())
    }

    /// Returns the time that the command took.
    async fn check_restore(
        &self,
        target: &Site,
        prefix: &str,
        at_ms: u64,
        extent: Extent,
    ) -> Result<Duration> {
        let mut restore = self.restore(target, &["--yes", "--prefix", prefix, "--at"])?;
        restore.arg(moment(at_ms)?).args(match extent {
            Extent::Round => None,
            Extent::AllHistory => Some("--all-history"),
            Extent::Exact => Some("--exact"),
        });
        let began = Instant::now();
        let plan = Plan::of(restore).await?;
        let took = began.elapsed();
        let restored = plan.read_back(&target.client()?, prefix).await?;
        let until_ms = at_ms + if extent == Extent::Exact { CLOCK_LAG_MS } else { 0 };
        let promise = Promise::of_archive(plan.round()?.complete_until_ms, until_ms, extent);
        check::logs(&self.load.ledger(), &restored, |_| promise)?;
        plan.check_against(&restored)?;
        Ok(took)
    }
}
