//! `quorate archive run`, the archiver.
//!
//! | module | holds |
//! |---|---|
//! | `start`, `cautions`, `archiver` | the checks at the start, and the state that the parts below share |
//! | `exports`, `rounds` | cuts of the cluster's groups, and storing them in a chain |
//! | `unreadable` | the groups that are left out because of damage |
//! | `topics` | extending the patterns to whole topics |
//! | `clock` | the time of rounds |
//! | `adopt` | the command that hands an archive to another cluster |
//! | `holds`, `standing` | the cursors that keep records until they are archived |
//! | `report` | the exposure, and telling the cluster about it |
//! | `upkeep` | beginning and deleting chains |
//! | `scrub` | reading back what is stored |
//! | `principals` | the principals' rules |
//! | `once` | all of that for a single round |
//! | `problem`, `timing` | failures and their messages; intervals and limits |
//!
//! The parts are loops in one task. None waits for another, so a store that hangs stops neither
//! reports nor new holds.

pub mod adopt;
mod archiver;
mod cautions;
mod clock;
mod exports;
mod holds;
mod once;
mod principals;
mod problem;
mod report;
mod rounds;
mod scrub;
mod standing;
mod start;
mod timing;
mod topics;
mod unreadable;
mod upkeep;

use quorate_archive::Store;
use quorate_kit::{
    exit::{Exit, Failure, interrupt},
    options::Global,
    output::{Output, units},
};

use self::{problem::Trouble, timing::Timing};
use crate::args::{self, RunArgs};

pub async fn run(args: &RunArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let timing = Timing::new(args.every, args.alarm_after, args.period_to_keep(), args.once)?;
    let store = args::store(&args.to, &args.store, global, args.single_writer)?;
    if args.once {
        loop {
            let (archiver, watcher) = start::start(args, timing, &store, global, output).await?;
            tokio::select! {
                ended = once::run(&archiver, watcher) => return ended,
                () = archiver.outdated.notified() => {}
            }
        }
    }
    let service = async {
        loop {
            if let Some(failure) = serve(args, timing, &store, global, output).await {
                return failure;
            }
        }
    };
    // A round exists only once it is committed, so the archiver can stop at any moment.
    tokio::select! {
        biased;
        _ = interrupt() => Ok(Exit::Ok),
        failure = service => Err(failure),
    }
}

/// Returns only after a failure that waiting can't fix, or with `None` to start over.
async fn serve(
    args: &RunArgs,
    timing: Timing,
    store: &Store,
    global: &Global,
    output: Output,
) -> Option<Failure> {
    let mut trouble = Trouble::new(output, "start", timing.max_backoff);
    let (archiver, mut watcher) = loop {
        match start::start(args, timing, store, global, output).await {
            Ok(started) => break started,
            Err(problem) if problem.is_transient() => trouble.back_off(problem).await,
            Err(problem) => return Some(problem.into()),
        }
    };
    output.note(&format!(
        "Archiving to {} every {}, as {}.",
        archiver.archive.location(),
        units::duration(timing.every),
        archiver.name
    ));
    if let Some(failure) = archiver.partial_failure() {
        problem::warn_of(output, failure);
    }
    let mut placer = holds::Placer::new(&archiver);
    let mut reporter = report::Reporter::new(&archiver);
    tokio::select! {
        () = archiver.outdated.notified() => None,
        failure = rounds::write_chains(&archiver) => Some(failure),
        failure = upkeep::keep_up(&archiver) => Some(failure),
        never = watcher.keep_watching(&archiver) => match never {},
        never = clock::keep_checking(&archiver) => match never {},
        never = placer.keep_placing() => match never {},
        never = reporter.keep_reporting() => match never {},
        never = scrub::keep_verifying(&archiver), if !args.no_verify => match never {},
    }
}
