//! Restores the archive into a new site, at which the fault strikes. The original site continues.

use anyhow::Result;
use quorate_jepsen_core::{history::Event, restore::Restore};

use super::{TARGET_GROUPS, install_target, printed::Plan};
use crate::{
    checks::{
        self,
        archive::{
            ledger::{Ledger, WallClock},
            original,
            restored::{self, Extent, Promise},
        },
    },
    finding::Finding,
    operations::{Context, Place},
    workload::loads::Restored,
    world::{
        archive::{Archive, now_ms},
        cluster::Cluster,
    },
};

pub(super) async fn run(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let recorder = &world.recorder;
    let archive = world.archive()?;
    let archived_ms = now_ms();
    let (site, ()) = tokio::try_join!(install_target(world), archive.until_current())?;
    let target = world.site(site);

    let chain = archive.chain()?;
    let group = context.seed().below(TARGET_GROUPS.into()) as u32;
    context.begin(Place { site, group }).await;
    let plan = restore(context, &archive, &target).await?;
    // The runner knows this much without the archiver's clock.
    let mut promise = Promise::of_archive(archived_ms, now_ms(), Extent::Round);
    if let Some(round) = plan.archive.filter(|_| archive.has_true_times()) {
        promise.since_ms = promise.since_ms.max(round.complete_until_ms);
        promise.until_ms = round.completed_ms;
    }
    // The worst moment is now, when the operator relies on the result.
    context.healed().await;
    if let Some(round) = plan.archive.filter(|round| round.chain < chain) {
        let what = format!("a restore takes chain {} instead of chain {chain}", round.chain);
        return Err(Finding { name: "restore-outdated", what }.into());
    }

    let client = target.client()?;
    let read_back = async || plan.read_back(&client, "").await;
    let logs = context.until("reading the restored logs", read_back).await?;
    let ledger = Ledger::of(recorder)?;
    restored::logs(&ledger, &logs, |_| promise)?;
    plan.check_against(&logs)?;
    let source = world.site(archive.site).client()?;
    original::compare(&source, &ledger, &logs).await?;
    let records: u64 = logs.iter().map(|log| log.next_offset - log.start_offset).sum();
    context.note(format!("site {site} has {records} restored records in {} logs", logs.len()));

    let complete_until = WallClock::of(recorder).moment(promise.since_ms);
    recorder.add(Event::Restore(Restore {
        at: recorder.moment(),
        site,
        may_lack_since: complete_until,
        is_original_lost: false,
    }));
    context.loads.try_restored(world, Restored { site, complete_until }).await?;
    checks::before_retiring(world, &target).await?;
    target.remove_data();
    Ok(())
}

/// Runs the command, and repeats it if the fault interrupts it.
async fn restore(context: &Context<'_>, archive: &Archive, target: &Cluster) -> Result<Plan> {
    let mut words = vec!["--yes"];
    words.extend(context.world.carries_principals().then_some("--principals"));
    let mut attempts = 0;
    let attempt = async || {
        attempts += 1;
        match Plan::of(archive.restore(target, &words)?).await {
            // An existing log is never overwritten, even if only the last answer was lost.
            Err(why) if attempts > 1 && why.to_string().contains("the target already has") => {
                context.note(format!("the interrupted restore had finished: {why:#}"));
                Plan::of_finished(&target.client()?).await
            }
            plan => plan,
        }
    };
    context.step("restoring", attempt).await
}
