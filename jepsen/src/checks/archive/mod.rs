//! An archive has what it claims (G16). The checks in this file apply whenever an archiver runs.
//!
//! - [`ledger`], `derive`: what clients were told, according to the history.
//! - [`restored`], [`original`]: whether a restore agrees with that, and with the original logs.
//! - [`reads`]: records that only the archive has.

mod derive;
pub mod ledger;
pub mod original;
pub mod reads;
pub mod restored;

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Result, bail};
use futures::future::try_join_all;
use tokio::time::{Instant, sleep};

use self::ledger::Ledger;
use crate::{
    finding::Finding,
    nemesis::strike::{OWN_LOGS, OWN_TOPICS},
    workload::archive::RETAINED,
    world::{
        World,
        archive::{Archive, Gap, Status, now_ms, store::Store},
    },
};

const FORKED: &str = "archive-forked";

/// An archiver compares clocks once a minute, and pauses before it replaces a second chain.
const RECOVERY: Duration = Duration::from_secs(150);

/// Whether a log belongs to a fault, the bystander, the application or the product. The history doesn't have
/// all calls about such a log.
fn is_foreign(log: &str) -> bool {
    [OWN_LOGS, OWN_TOPICS, super::bystander::LOGS, "app", "_"]
        .iter()
        .any(|prefix| log.trim_start_matches('{').starts_with(prefix))
}

/// Checks that each archive catches up, and has not forked.
pub(super) async fn after_healing(world: &World) -> Result<()> {
    let mut archives = world.archives();
    archives.retain(|archive| !world.site(archive.site).is_retired());
    let checks = archives.iter().map(async |archive| {
        archive.until_current().await?;
        rounds(archive).await
    });
    try_join_all(checks).await.map(drop)
}

/// Checks that each archive is intact, and lacks only records that clients have trimmed.
pub async fn at_end(world: &World) -> Result<()> {
    for archive in world.archives() {
        rounds(&archive).await?;
        if let Some(damage) = archive.verify(world, Store::for_reading).await?.first() {
            let what = format!("site {}: {}: {}", archive.site, damage.object, damage.problem);
            bail!(Finding { name: "archive-damaged", what });
        }
        let Status { gaps, .. } = present_status(world, &archive).await?;
        let ledger = Ledger::of(&world.recorder)?;
        // A mirror never gets the records that its source trims before they are copied.
        let has_holds = world.topology.sites == 1;
        gaps.iter().try_for_each(|gap| explain(&ledger, gap, has_holds))?;
    }
    Ok(())
}

/// The status, once it claims no time in the future. A running archiver recovers from wrong clocks.
async fn present_status(world: &World, archive: &Archive) -> Result<Status> {
    let end = Instant::now() + RECOVERY;
    loop {
        let status = archive.status(world).await?;
        let ahead_ms = status.complete_until_ms.unwrap_or(0).saturating_sub(now_ms());
        if ahead_ms == 0 || archive.archivers().is_empty() || world.site(archive.site).is_retired()
        {
            return Ok(status);
        }
        if Instant::now() > end {
            let what = format!("the archive claims to have the next {ahead_ms} ms");
            bail!(Finding { name: "archive-in-future", what });
        }
        sleep(Duration::from_millis(500)).await;
    }
}

/// Lets this time pass, and checks the rounds meanwhile.
pub async fn watch(archive: &Archive, time: Duration) -> Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        sleep(Duration::from_millis(50)).await;
        rounds(archive).await?;
        archive.archivers().iter().try_for_each(|archiver| archiver.machine.check_alive())?;
    }
    Ok(())
}

/// Checks that no round was written twice, and that only damage has begun a chain.
async fn rounds(archive: &Archive) -> Result<()> {
    if let Some(name) = archive.changed_round().await? {
        bail!(Finding { name: FORKED, what: format!("the object {name} has changed") });
    }
    let mut stored = BTreeSet::new();
    let claims = archive.claims()?;
    let chain = archive.chain()?;
    for claim in claims {
        if claim.stored && !stored.insert((claim.chain, claim.round)) {
            let what = format!("round {} of chain {} was stored twice", claim.round, claim.chain);
            bail!(Finding { name: FORKED, what });
        }
        if claim.chain > chain {
            let what = format!("an archiver has begun chain {} without damage", claim.chain);
            bail!(Finding { name: "chain-unasked", what });
        }
    }
    Ok(())
}

/// Holds are far from their limit, so only a trim on request may cause a gap.
fn explain(ledger: &Ledger, gap: &Gap, has_holds: bool) -> Result<(), Finding> {
    let lives = || ledger.lives.iter().filter(|life| life.name == gap.log);
    let Some(trimmed) = lives().map(|life| life.trimmed(|_| true)).max() else { return Ok(()) };
    let has_retention = lives().any(|life| life.kept.is_some());
    // Other clients append to a new log without waiting for its hold.
    let was_held = has_holds && (gap.from_offset > 0 || gap.log == RETAINED);
    if gap.to_offset <= trimmed || (has_retention && !was_held) {
        return Ok(());
    }
    let name = if has_retention { "hold-ignored" } else { "gap-invented" };
    let what = format!("the archive lacks {}..{} of {}", gap.from_offset, gap.to_offset, gap.log);
    Err(Finding { name, what })
}
