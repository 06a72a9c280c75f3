//! Ends the load, checks what the archivers have claimed, and restores at random times.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use anyhow::{Context as _, Result, ensure};
use tokio::time::Instant;

use super::{
    install_target,
    printed::{Plan, moment},
};
use crate::{
    checks::{
        self,
        archive::{
            ledger::Ledger,
            original, reads,
            restored::{self, Extent, Promise},
        },
    },
    operations::Context,
    world::{
        archive::{Archive, archiver::Claim, now_ms},
        cluster::Cluster,
    },
};

/// `--at` goes by timestamps. A leader that is descheduled between reading its two clocks stamps
/// an entry that much too early.
const CLOCK_LAG_MS: u64 = 50;

/// An archive that gets no more rounds, and a site to restore into.
struct Rewind<'a> {
    context: &'a Context<'a>,
    archive: &'a Archive,
    target: &'a Cluster,
    ledger: &'a Ledger,
    /// When the clients ran.
    load_ms: Range<u64>,
}

pub(super) async fn run(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let archive = world.archive()?;
    let ended_ms = now_ms();
    context.loads.archive.lock().await.as_mut().context("the load has ended")?.finish().await?;
    archive.until_current().await?;
    archive.archiver()?.machine.kill().await?;
    checks::archive::at_end(world).await?;

    let ledger = Ledger::of(&world.recorder)?;
    let began_ms = ledger.appends.values().map(|append| append.span.invoked_ms).min();
    let load_ms = began_ms.context("nothing was appended")?..ended_ms;
    let target = world.site(install_target(world).await?);
    let rewind = Rewind { context, archive: &archive, target: &target, ledger: &ledger, load_ms };
    let claims = rewind.check_claims().await?;
    let times = rewind.check_restores().await?;

    let site = world.site(archive.site);
    let read = reads::check(&site.client()?, &ledger, &mut context.seed()).await;
    read.context("reading from the archive")?;
    archive.store.check_refusals(|| site.cli(&["archive", "run", "--to"])).await?;
    world.recorder.summarize(format!(
        "{} appends, {claims} claims of exposure, {} restores with a median of {:.1?}",
        world.recorder.acknowledged(),
        times.len(),
        times.get(times.len() / 2).context("the plan asks for no restore")?
    ));
    Ok(())
}

impl Rewind<'_> {
    async fn plan(&self, words: &[&str]) -> Result<Plan> {
        Plan::of(self.archive.restore(self.target, words)?).await
    }

    /// The value of `--round` for the last round that was completed by this time.
    async fn round_at(&self, ms: u64) -> Result<String> {
        let round = self.plan(&["--dry-run", "--at", &moment(ms)?]).await?.round()?;
        Ok(format!("{}:{}", round.chain, round.round))
    }

    /// Checks each claim against the plan of its round, and returns their number.
    async fn check_claims(&self) -> Result<usize> {
        let mut plans = BTreeMap::new();
        let mut plan = self.plan(&["--dry-run"]).await?;
        let newest = plan.round()?.round;
        loop {
            let round = plan.round()?;
            let number = round.round;
            let promise =
                Promise::of_archive(round.complete_until_ms, round.completed_ms, Extent::Round);
            restored::logs(self.ledger, &plan.logs, |_| promise)
                .with_context(|| format!("the plan of round {number}"))?;
            plans.insert(number, plan.logs);
            // Earlier rounds have no records, and perhaps no logs.
            if round.completed_ms <= self.load_ms.start {
                break;
            }
            let previous = self.round_at(round.completed_ms - 1).await?;
            plan = self.plan(&["--dry-run", "--round", &previous]).await?;
            ensure!(plan.round()?.round < number, "round {number} is not before itself");
        }
        let status = self.archive.status(self.context.world).await?;
        let complete_until_ms = status.complete_until_ms.context("the status has no exposure")?;
        let mut claims = self.archive.claims()?;
        claims.push(Claim { chain: 1, round: newest, complete_until_ms, ..Claim::default() });
        for claim in &claims {
            // Of two rounds that were completed in the same millisecond, only the later has a plan.
            let logs = plans.range(claim.round..).next().map_or(&[][..], |(_, logs)| logs);
            let promise = Promise::of_archive(claim.complete_until_ms, u64::MAX, Extent::Round);
            restored::logs(self.ledger, logs, |_| promise).with_context(|| format!("{claim:?}"))?;
        }
        Ok(claims.len())
    }

    /// Returns the times that the commands took, sorted.
    async fn check_restores(&self) -> Result<Vec<Duration>> {
        let mut seed = self.context.seed();
        let mut times = Vec::new();
        for number in 0..self.context.world.topology.archiving.restores {
            let at_ms = self.load_ms.start + seed.below(self.load_ms.end - self.load_ms.start);
            let extent = [Extent::Round, Extent::AllHistory, Extent::Exact][number as usize % 3];
            let restored = self.check_restore(&format!("{number}/"), at_ms, extent).await;
            times.push(restored.with_context(|| format!("restoring {extent:?} at {at_ms}"))?);
        }
        times.sort();
        Ok(times)
    }

    async fn check_restore(&self, prefix: &str, at_ms: u64, extent: Extent) -> Result<Duration> {
        let (option, point) = match extent {
            Extent::Exact => ("--at", moment(at_ms)?),
            Extent::Round | Extent::AllHistory => ("--round", self.round_at(at_ms).await?),
        };
        let mut words = vec!["--yes", "--prefix", prefix, option, &point];
        words.extend((extent == Extent::AllHistory).then_some("--all-history"));
        let began = Instant::now();
        let plan = self.plan(&words).await?;
        let took = began.elapsed();
        let logs = plan.read_back(&self.target.client()?, prefix).await?;
        let until_ms = at_ms + if extent == Extent::Exact { CLOCK_LAG_MS } else { 0 };
        let promise = Promise::of_archive(plan.round()?.complete_until_ms, until_ms, extent);
        restored::logs(self.ledger, &logs, |_| promise)?;
        plan.check_against(&logs)?;
        let source = self.context.world.site(self.archive.site).client()?;
        original::compare(&source, self.ledger, &logs).await?;
        Ok(took)
    }
}
