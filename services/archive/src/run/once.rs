//! `--once`: the archiver's steps in sequence, for one round.

use quorate_archive::Error;
use quorate_kit::{
    exit::{Exit, Failure},
    output::{progress::Progress, units},
    target::{self, Destructive},
};

use super::{
    archiver::Archiver,
    holds::{Placer, Watcher},
    left_out::{damaged, incomplete},
    problem::{Problem, warn},
    report::Reporter,
    rounds::{Rounds, counted},
    scrub::{self, Scrub},
    shortfalls, upkeep,
};
use crate::chains;

/// How often a round is tried. A node may stop, or another archiver may commit first.
const ATTEMPTS: u32 = 3;

pub async fn run(archiver: &Archiver, mut watcher: Watcher) -> Result<Exit, Failure> {
    let (mut placer, mut reporter) = (Placer::new(archiver), Reporter::new(archiver));
    let done = tokio::select! {
        done = work(archiver) => done,
        never = watcher.keep_watching(archiver) => match never {},
        never = placer.keep_placing() => match never {},
        never = reporter.keep_reporting() => match never {},
    };
    if !matches!(done, Err(Problem::Cluster(_) | Problem::Stalled(_))) {
        watcher.look(archiver).await;
        let are_placed = placer.place_finally().await;
        reporter.report().await;
        let held = placer.held() as u64;
        if held > 0 && are_placed {
            archiver.output.note(&format!(
                "Until the next run, new records of {} are held back from retention, up to {} for \
                 each log. If there will be none, let them expire unarchived with {}",
                counted(held, "log"),
                units::bytes(archiver.args.hold_bytes),
                target::command(Destructive::ArchiveForget, &archiver.name)
            ));
        }
    }
    done?;
    let missing = archiver.missing_groups.take();
    if !missing.is_empty() {
        return Err(incomplete(&missing));
    }
    let unreadable = archiver.unreadable_logs.take();
    if !unreadable.is_empty() {
        return Err(damaged(&unreadable));
    }
    if chains::has_open_damage(&archiver.chains()) {
        warn(archiver.output, "the new copy is damaged; check the store");
        return Ok(Exit::Differs);
    }
    if let Some(failure) = archiver.partial_failure() {
        return Err(failure);
    }
    shortfalls::check_protection(&archiver.service)?;
    Ok(Exit::Ok)
}

async fn work(archiver: &Archiver) -> Result<(), Problem> {
    let earlier = archiver.chains();
    for chain in archiver.written() {
        store(archiver, chain).await?;
    }
    if !archiver.args.no_verify {
        let mut scrub = Scrub::new(archiver, Progress::bytes(archiver.output, None));
        let is_sound =
            |number| archiver.chains().iter().any(|c| c.number == number && chains::is_sound(c));
        for chain in earlier.iter().filter(|chain| chain.last_round > 0 && is_sound(chain.number)) {
            if let Err(problem) = scrub.sweep(chain, archiver.downtime).await {
                return Err(scrub::record_failure(archiver, chain.number, problem).await);
            }
        }
    }
    if !archiver.args.no_verify {
        archiver.unverified.set(false);
    }
    // A full store can't take a new chain until an old one is deleted.
    upkeep::delete_expired(archiver).await?;
    if let Some(chain) = upkeep::begin_if_due(archiver).await? {
        store(archiver, chain).await?;
    }
    Ok(())
}

/// Adds a round to a chain, and reads it back. Damage is no error: it makes a new chain due.
async fn store(archiver: &Archiver, chain: u64) -> Result<(), Problem> {
    let mut rounds = Rounds::new(archiver, chain)?;
    let mut trouble = archiver.trouble("store a round");
    let mut attempt = 0;
    let round = loop {
        attempt += 1;
        match rounds.take().await {
            Ok(Some(round)) => break round,
            Ok(None) if attempt < ATTEMPTS => {}
            Ok(None) => {
                let what = "another archiver keeps writing to this archive";
                return Err(Failure::refused(what).advise("run only one of them").into());
            }
            Err(Problem::Store(Error::Damaged(damage))) => return archiver.condemn(&damage).await,
            // Requests to the store have been retried already.
            Err(problem @ Problem::Store(_)) => return Err(problem),
            Err(problem) if problem.is_transient() && attempt < ATTEMPTS => {
                trouble.back_off(problem).await;
            }
            Err(problem) => return Err(problem),
        }
    };
    drop(rounds);
    if round.stored && !archiver.args.no_verify {
        let mut scrub = Scrub::new(archiver, Progress::bytes(archiver.output, None));
        let is_intact = match scrub.verify_round(chain, round.round).await {
            Ok(is_intact) => is_intact,
            Err(problem) => return Err(scrub::record_failure(archiver, chain, problem).await),
        };
        let bytes = units::bytes(scrub.bytes);
        drop(scrub);
        if is_intact {
            archiver.output.note(&format!("Read back and verified the {bytes} that were written."));
        }
    }
    Ok(())
}
