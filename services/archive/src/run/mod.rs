//! `quorate archive run`, the archiver.
//!
//! | module | holds |
//! |---|---|
//! | `start`, `cautions`, `archiver` | the checks at the start, and the state that the parts below share |
//! | `creation` | the checks before a new archive is begun |
//! | `exports`, `rounds` | cuts of the cluster's groups, and storing them in a chain |
//! | `forks` | the archived records that a restored group lacks |
//! | `unreadable`, `left_out` | the groups that are left out because of damage, and the messages about what a round lacks |
//! | `topics` | extending the patterns to whole topics |
//! | `clock` | the time of rounds |
//! | `adopt` | the command that hands an archive to another cluster |
//! | `holds`, `standing` | the cursors that keep records until they are archived |
//! | `report` | the exposure, and telling the cluster about it |
//! | `shortfalls` | what the archiver can't do, for `quorate status` |
//! | `upkeep` | beginning and deleting chains |
//! | `scrub` | reading back what is stored |
//! | `principals` | the principals' rules |
//! | `keys`, `metrics` | the file with the bucket's keys; what is measured |
//! | `once` | all of that for a single round |
//! | `problem`, `timing` | failures and their messages; intervals and limits |
//!
//! The parts are loops in one task. None waits for another, so a store that hangs stops neither
//! reports nor new holds.

pub mod adopt;
mod archiver;
mod cautions;
mod clock;
mod creation;
mod exports;
mod forks;
mod holds;
mod keys;
mod left_out;
pub mod metrics;
mod once;
mod principals;
mod problem;
mod report;
mod rounds;
mod scrub;
mod shortfalls;
mod standing;
mod start;
mod timing;
mod topics;
mod unreadable;
mod upkeep;

use std::time::Duration;

use quorate_archive::Store;
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Output, units},
    service::{Runtime, Service, ServiceKind, Site},
};

use self::{problem::Trouble, shortfalls::Duty, timing::Timing};
use crate::args::{self, RunArgs};

pub async fn run(args: &RunArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let timing = Timing::new(args.every, args.alarm_after, args.period_to_keep(), args.once)?;
    if args.tokens && args.no_principals {
        return Err(Failure::usage("--tokens can't be combined with --no-principals"));
    }
    if args.once {
        let service = Runtime::for_one_run(&args.service, output)?.service(ServiceKind::Archiver);
        let store = args::store(&args.to, &args.store, global, args.single_writer)?;
        loop {
            let (archiver, watcher) =
                start::start(args, timing, &store, global, output, &service).await?;
            tokio::select! {
                ended = once::run(&archiver, watcher) => return ended,
                () = archiver.outdated.notified() => {}
            }
        }
    }
    let runtime = Runtime::start(&args.service, Duration::ZERO, output).await?;
    let service = runtime.service(ServiceKind::Archiver);
    metrics::begin(&service, timing);
    // A round exists only once it is committed, so the archiver can stop at any moment.
    let ended = tokio::select! {
        biased;
        () = service.stopping() => Ok(Exit::Ok),
        failure = keep_serving(args, timing, global, output, &service) => Err(failure),
    };
    runtime.finish(ended).await
}

/// Returns only after a failure that waiting can't fix.
async fn keep_serving(
    args: &RunArgs,
    timing: Timing,
    global: &Global,
    output: Output,
    service: &Service,
) -> Failure {
    let store = match keys::open_store(args, global, service, output).await {
        Ok(store) => store,
        Err(failure) => return failure,
    };
    service.wait_for_credentials(global, Site::Own).await;
    service.watch_cluster(global, Site::Own);
    service.announce(global, store.location());
    let serving = async {
        loop {
            if let Some(failure) = serve(args, timing, &store, global, output, service).await {
                return failure;
            }
        }
    };
    tokio::select! {
        failure = serving => failure,
        never = keys::keep_checking(args, global, service, output) => match never {},
    }
}

/// Returns only after a failure that waiting can't fix, or with `None` to start over.
async fn serve(
    args: &RunArgs,
    timing: Timing,
    store: &Store,
    global: &Global,
    output: Output,
    service: &Service,
) -> Option<Failure> {
    let mut trouble = Trouble::new(service.step(), output, "start", timing.max_backoff);
    let (archiver, mut watcher) = loop {
        service.wait_for_credentials(global, Site::Own).await;
        let started = start::start(args, timing, store, global, output, service).await;
        Duty::Start.note(service, args, started.as_ref().err());
        match started {
            Ok(started) => break started,
            Err(problem) if problem.is_transient() => trouble.back_off(problem).await,
            Err(problem) if service.is_monitored() && problem.cause().is_refusal() => {
                trouble.back_off(problem).await;
            }
            Err(problem) => return Some(problem.into()),
        }
    };
    // That withdraws the cause of the last failure to start.
    drop(trouble);
    service.set_ready(true);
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
        never = metrics::keep_publishing(&archiver) => match never {},
        never = scrub::keep_verifying(&archiver), if !args.no_verify => match never {},
    }
}
