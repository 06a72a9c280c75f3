//! Raises a group that is below the floor (`FormatLevel::FLOOR`): a new one, or one with the data of
//! an old release. Until then it proposes nothing else, and serves no call (`api::levels`).
//!
//! The raise needs only a majority, and ignores `upgrade.hold`. No member can misapply it, because
//! peers that don't support the floor are refused (`peer::builds`). [`Levels::first_raise`] decides
//! whether it goes further at once.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, anyhow};
use quorate_state_machine::{entry::EntryBuilder, types::TimestampMs};
use tokio::sync::oneshot;

use super::{levels::Levels, stamps::Stamps};
use crate::{
    raft::{
        group::{Group, Role},
        replay::raise_to,
    },
    runtime,
};

/// The longest time between checks of who leads.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// The pause after a raise has failed.
const RETRY: Duration = Duration::from_millis(500);

/// Runs until the group has reached the floor, or its core stops.
pub async fn reach(group: Group, stamps: Arc<Stamps>, levels: Arc<Levels>) {
    while group.state().is_below_floor() && group.vitals().stopped.is_none() {
        let change = group.next_change();
        if !leads_with_current_state(&group) {
            let _unchanged = runtime::timeout(CHECK_EVERY, change).await;
        } else if let Err(why) = raise(&group, &stamps, &levels).await {
            tracing::warn!(group = group.id.0, "the format level is not raised yet: {why:#}");
            runtime::sleep(RETRY).await;
        }
    }
}

/// The stamp depends on the state. After a crash, a group with records may seem empty until it has
/// applied its whole log.
fn leads_with_current_state(group: &Group) -> bool {
    let vitals = group.vitals();
    vitals.role == Role::Leader && vitals.applied_index >= vitals.last_log_index
}

async fn raise(group: &Group, stamps: &Stamps, levels: &Levels) -> anyhow::Result<()> {
    // Every entry with a command has a time.
    let is_new = group.view()?.log_time() == TimestampMs(0);
    let level = levels.first_raise(group, is_new).await;
    stamps.prepare().await;
    // An earlier leader's raise may have been applied since the last check.
    if !group.state().is_below_floor() {
        return Ok(());
    }
    let stamp = stamps.of_raise(&group.view()?);
    let mut entry = EntryBuilder::for_stamp(stamp);
    entry.push(&raise_to(level).into());
    let (sender, answer) = oneshot::channel();
    // The receiver is gone only if this task was aborted.
    let proposed = group.propose(entry.finish(stamp.time), |result| drop(sender.send(result)));
    proposed.await.map_err(|failure| anyhow!("{failure:?}"))?;
    let outcomes = answer.await.context("the group has stopped")?;
    for outcome in outcomes.map_err(|failure| anyhow!("{failure:?}"))? {
        outcome.result.map_err(|why| anyhow!("it was refused: {why}"))?;
    }
    tracing::info!(group = group.id.0, level = level.0, "the format level was raised");
    Ok(())
}
