//! Follows the store's list of chains, begins new chains, and deletes expired ones.

use std::time::Instant;

use quorate_kit::exit::Failure;
use quorate_proto::patterns::topics_in;

use super::{
    archiver::Archiver,
    problem::{Problem, warn},
};
use crate::{chains, restore};

/// Damage or a wrong time begins at most one chain in this many checks, so that a store that damages
/// everything doesn't get full copies without a pause.
const CHECKS_PER_REPLACEMENT: u32 = 10;

/// Returns only after a fatal problem.
pub async fn keep_up(archiver: &Archiver) -> Failure {
    let mut trouble = archiver.trouble("manage the archive's chains");
    let mut replaced = None;
    loop {
        match check(archiver, &mut replaced).await {
            Ok(()) => {
                trouble.succeeded();
                tokio::select! {
                    () = tokio::time::sleep(archiver.timing.upkeep) => {}
                    () = archiver.damage_found.notified() => {}
                }
            }
            Err(problem) if problem.is_fatal(&archiver.args) => return problem.into(),
            Err(problem) => trouble.back_off(problem).await,
        }
    }
}

/// `replaced` is when a damaged chain was last replaced.
async fn check(archiver: &Archiver, replaced: &mut Option<Instant>) -> Result<(), Problem> {
    refresh(archiver).await?;
    let is_faulty = archiver.chains().last().is_some_and(|newest| newest.damaged.is_some())
        || is_in_future(archiver)
        || is_outgrown(archiver);
    let pause = archiver.timing.upkeep * CHECKS_PER_REPLACEMENT;
    let must_wait = is_faulty && replaced.is_some_and(|at| at.elapsed() < pause);
    // A full store can't begin a chain until another is deleted.
    let begun = if must_wait { Ok(None) } else { begin_if_due(archiver).await };
    if is_faulty && matches!(begun, Ok(Some(_))) {
        *replaced = Some(Instant::now());
    }
    delete_expired(archiver).await?;
    begun.map(drop)
}

/// Lists the chains, which other archivers and `accept-gap` change too.
async fn refresh(archiver: &Archiver) -> Result<(), Problem> {
    let marked = archiver.marked.borrow().clone();
    let mut listed = archiver.archive.chains().await?;
    // A folder that is not mounted lists no chains, but has no manifest either.
    let stored = archiver.archive.reopen().await?;
    if stored.manifest().id != archiver.archive.manifest().id {
        let what =
            format!("another archive has taken the place of {}", archiver.archive.location());
        return Err(Failure::refused(what).advise("check the store, and start again").into());
    }
    if stored.manifest().cluster_id != archiver.archive.manifest().cluster_id {
        let what = format!("cluster {} has adopted the archive", stored.manifest().cluster_id);
        let advice = "if that was a mistake, take it back with quorate archive adopt";
        return Err(Failure::refused(what).advise(advice).into());
    }
    if stored.manifest().excluded != archiver.archive.manifest().excluded {
        let what = "another archiver has changed which logs the archive excludes";
        return Err(Failure::refused(what).advise("give all archivers the same --exclude").into());
    }
    let damaged = listed.iter().filter(|chain| chain.damaged.is_some());
    archiver.marked.borrow_mut().retain(|chain| !marked.contains(chain));
    archiver.marked.borrow_mut().extend(damaged.map(|chain| chain.number));
    // Another archiver has extended the archive, or has closed its chains.
    if topics_in(&stored.manifest().patterns) != topics_in(&archiver.args.logs)
        || stored.manifest().first_chain != archiver.archive.manifest().first_chain
    {
        archiver.start_over().await;
    }
    archiver.chains.send_modify(|known| {
        for chain in &mut listed {
            // What happened during the listing.
            if let Some(known) = known.iter().find(|known| known.number == chain.number) {
                if chain.last_round == 0 {
                    chain.first_ms = known.first_ms;
                }
                chain.current_ms = chain.current_ms.max(known.current_ms);
                chain.last_round = chain.last_round.max(known.last_round);
                if chain.damaged.is_none() && !marked.contains(&chain.number) {
                    chain.damaged = known.damaged.clone();
                }
            }
        }
        *known = listed;
    });
    Ok(())
}

fn is_outgrown(archiver: &Archiver) -> bool {
    archiver
        .chains
        .borrow()
        .last()
        .is_some_and(|newest| newest.number == archiver.outgrown_chain.get())
}

fn is_in_future(archiver: &Archiver) -> bool {
    let Some(now_ms) = archiver.clock.confirmed_ms() else { return false };
    archiver.chains.borrow().last().is_some_and(|newest| chains::is_in_future(newest, now_ms))
}

/// Returns the number of the new chain.
pub async fn begin_if_due(archiver: &Archiver) -> Result<Option<u64>, Problem> {
    let chains = archiver.chains();
    // A sound chain is replaced only by one that can have all its logs.
    let has_all =
        archiver.missing_groups.borrow().is_empty() && archiver.unreadable_logs.borrow().is_empty();
    let must_wait = chains.last().is_some_and(chains::is_sound) && !has_all;
    let is_closed =
        chains.last().is_some_and(|newest| archiver.archive.manifest().is_closed(newest.number));
    let is_in_future = is_in_future(archiver);
    let now_ms = archiver.clock.reached_by_all_ms();
    let is_due = is_in_future
        || is_outgrown(archiver)
        || chains::needs_new(&chains, archiver.args.period_to_keep(), now_ms);
    if !is_closed && (must_wait || !is_due) {
        return Ok(None);
    }
    let after = chains.last().map_or(0, |newest| newest.number);
    if is_in_future {
        warn(archiver.output, &format!("a wrong clock has dated chain {after} in the future"));
    }
    let number = archiver.archive.begin_chain(after).await?;
    if after > 0 {
        archiver.output.note(&format!("Beginning chain {number} with a full copy."));
    }
    refresh(archiver).await?;
    Ok(Some(number))
}

pub async fn delete_expired(archiver: &Archiver) -> Result<(), Problem> {
    archiver.archive.finish_deletions().await?;
    let expired = chains::expired(
        &archiver.chains(),
        archiver.args.period_to_keep(),
        archiver.clock.reached_by_all_ms(),
    );
    let Some(&last) = expired.last() else { return Ok(()) };
    let successor = archiver.chains().iter().map(|chain| chain.number).find(|chain| *chain > last);
    if let Some(successor) = successor
        && !archiver.archive.verification(successor).await?.failure.is_empty()
    {
        archiver.output.note(&format!(
            "Keeping the chains before {successor}, because its last verification has failed."
        ));
        return Ok(());
    }
    let restoring = restore::chain_being_restored(&archiver.client, &archiver.archive).await?;
    for chain in expired {
        if chain <= restoring || archiver.archive.is_pinned(chain).await? {
            archiver.output.note(&format!("Keeping chain {chain} for an unfinished restore."));
            continue;
        }
        archiver.forget_chain(chain);
        if archiver.archive.delete_chain(chain).await? {
            archiver.output.note(&format!("Deleted chain {chain}, which is older than --keep."));
        }
    }
    Ok(())
}
