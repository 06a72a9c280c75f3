//! `quorate consume` and `quorate topic consume`: prints records, or runs a command for each.
//!
//! | module | holds |
//! |---|---|
//! | `worker` | which record starts when, and what its result means |
//! | `topic` | opens a topic's consumer, and reports on its partitions |
//! | `dead_letters` | the advice when the dead-letter log is refused |
//! | `job` | one run of the command, and stopping its process group |
//! | `watchdog` | stops commands whose worker was killed |
//! | `variables` | the command's environment |
//! | `scripts` | refuses `{}` where a record would become code |

mod dead_letters;
mod job;
mod scripts;
mod topic;
mod variables;
pub mod watchdog;
mod worker;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use quorate_client::{Consumer, CursorMode, CursorPlace, DeadLetter, Delivery, ErrorKind, Missed};
use quorate_kit::{
    exit::{Failure, interrupt},
    options::Global,
    output::{
        Output,
        records::{RecordWriter, Show},
        units,
    },
    sdk, views,
};

use self::worker::Worker;
pub use self::{topic::growth_notice, variables::key_file_variable};
use super::topic::notice;
use crate::args::{ConsumeArgs, Place};

/// Stands for the value in the command's arguments.
const VALUE: &str = "{}";

/// With the default grace period, a worker then exits within the 30 s that Kubernetes allows.
const CLOSE_WITHIN: std::time::Duration = std::time::Duration::from_secs(5);

/// What the name on the command line stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One log, even if it is a partition.
    Log,
    /// All partitions.
    Topic,
}

/// Runs the command until it is interrupted, or `--limit` is reached.
///
/// # Errors
/// The cluster refuses it, or the command can't be started.
pub async fn run(
    args: &ConsumeArgs,
    scope: Scope,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    scripts::check(&args.command)?;
    if args.concurrency > 1 && !args.shared && scope == Scope::Log {
        let what = "--concurrency needs --shared: an ordered cursor runs one record at a time";
        return Err(Failure::usage(what));
    }
    if args.shared && scope == Scope::Topic {
        let what = "--shared keeps no order; a topic's workers share its partitions without it";
        return Err(Failure::usage(what));
    }
    if args.reject_on.is_some() && args.reject_on == args.postpone_on {
        return Err(Failure::usage("--reject-on and --postpone-on need different exit codes"));
    }
    // Listens from here on, so that a signal during the first claim does not leave it behind.
    let mut signal = std::pin::pin!(interrupt());
    let mut consumer = tokio::select! {
        biased;
        interrupted = &mut signal => return Err(interrupted),
        opened = open(args, scope, global, output) => opened?,
    };
    let ended = if args.command.is_empty() {
        tokio::select! {
            ended = print(args, scope, &mut consumer, output) => ended,
            interrupted = signal => Err(interrupted),
        }
    } else {
        let mut worker = Worker::new(args, scope, &mut consumer, output);
        let ended = tokio::select! {
            biased;
            interrupted = signal => Err(interrupted),
            ended = worker.work() => ended,
        };
        worker.finish().await;
        ended
    };
    if let (moved @ 1.., Some(log)) = (consumer.dead_letters(), &args.dead_letter) {
        output.remark(&format!("dead letters moved to {log}: {}", units::grouped(moved)));
    }
    // Other workers can continue at once.
    let closed = tokio::select! {
        closed = tokio::time::timeout(CLOSE_WITHIN, consumer.close()) => closed.ok(),
        interrupted = interrupt() => return Err(interrupted),
    };
    match closed.filter(|closed| !closed.as_ref().is_err_and(quorate_client::Error::is_retryable)) {
        Some(closed) => ended.and(closed.map_err(Failure::from)),
        None => {
            output.remark(
                "the cluster does not answer, so other workers must wait until the lease expires",
            );
            ended
        }
    }
}

async fn open(
    args: &ConsumeArgs,
    scope: Scope,
    global: &Global,
    output: Output,
) -> Result<Consumer, Failure> {
    let ConsumeArgs { log, cursor, .. } = args;
    // The explanations name a time limit, which only the start has.
    let (opened, explainer) = (Arc::new(AtomicBool::new(false)), sdk::Explainer::new(global));
    let is_open = opened.clone();
    let mut global = global.clone();
    global.other_sites.wait_for_switch = args.wait_for_switch;
    let builder = match scope {
        Scope::Log => sdk::builder(&global).on_notice(notice::listener(output)),
        Scope::Topic => sdk::builder(&global),
    };
    let builder = builder.on_waiting(move |waiting| {
        if let Some(line) = explainer.explain(waiting).filter(|_| !is_open.load(Ordering::Relaxed))
        {
            output.note(&line);
        }
    });
    let client = sdk::build(builder, &global)?;
    if let Err(error) = client.writing_site(log).await {
        output.remark(&format!("waiting: {}", sdk::plain(error.message())));
        client.await_writing_site(log).await?;
    }
    if scope == Scope::Topic {
        let consumer = topic::open(args, &client.single_logs(), output).await?;
        opened.store(true, Ordering::Relaxed);
        return Ok(consumer);
    }
    let mode =
        views::cursor::find(&client.single_logs(), log, cursor).await?.as_ref().map(CursorMode::of);
    if mode.is_none() {
        super::table::note_trimmed_rows(&client, log, output).await;
    }
    let worker = args.worker.clone().unwrap_or_else(worker_name);
    let mut consume = client.consume(log, cursor).worker(&worker).lease(args.lease);
    let start = match (&args.start, mode) {
        (Place::Time(_), Some(_)) => {
            output
                .note("the cursor exists, so --from has no effect; see quorate cursor move --help");
            CursorPlace::Oldest
        }
        (start, _) => super::place::of_cursor(&client, log, start, output).await?,
    };
    consume = consume.start_at(start).on_missed(move |missed| {
        output.remark(&describe_missed(missed));
    });
    consume =
        consume.on_outage(move |error| match error.map(|error| sdk::plain(error.message())) {
            Some(why) => {
                output.remark(&format!("the cluster is unavailable; waiting for it: {why}"))
            }
            None => output.remark("the cluster is available again"),
        });
    consume = consume.retry_delay(args.retry_after);
    if args.shared {
        let full = format!("the cursor is full: {}", super::cursors::FULL);
        consume = consume.shared().on_full(move || output.remark(&full));
    }
    if let Some(size) = args.claim_size.filter(|_| args.command.is_empty()) {
        consume = consume.max_records(size);
    }
    if let Some(log) = &args.dead_letter {
        consume = consume.dead_letter(args.attempts, log).on_dead_letter(move |letter| {
            output.remark(&describe_dead_letter(letter));
        });
    }
    let consumer = consume.open().await.map_err(|error| match error.kind() {
        ErrorKind::CrossGroup => Failure::from(error).advise(dead_letters::advice_on_group(log)),
        ErrorKind::NotAllowed | ErrorKind::LogNotFound => match &args.dead_letter {
            Some(target) => dead_letters::explain(error, log, target),
            None => error.into(),
        },
        ErrorKind::Fenced => {
            Failure::from(error).advise("choose a --dead-letter log that is not fenced")
        }
        ErrorKind::Invalid
            if mode.is_some_and(|mode| (mode == CursorMode::Shared) != args.shared) =>
        {
            let change = if args.shared { "leave out" } else { "add" };
            Failure::from(error).advise(format!("{change} --shared, or choose another name"))
        }
        _ => error.into(),
    })?;
    opened.store(true, Ordering::Relaxed);
    if mode.is_none() {
        output.note(&format!("created the new cursor {cursor} of {log}"));
    }
    Ok(consumer)
}

fn describe_missed(missed: &Missed) -> String {
    format!(
        "{} records with offsets from {} to {} were trimmed before they were acknowledged",
        units::grouped(missed.records),
        missed.offsets.start,
        missed.offsets.end.saturating_sub(1)
    )
}

fn describe_dead_letter(letter: &DeadLetter) -> String {
    let attempts = if letter.attempts == 1 { "attempt" } else { "attempts" };
    format!(
        "offset {}: {}; moved to {} after {} {attempts}",
        letter.offset, letter.error, letter.log, letter.attempts
    )
}

/// At most 64 bytes.
pub(super) fn worker_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host: String = host.trim().chars().filter(char::is_ascii).take(40).collect();
    format!("{host}:{}", std::process::id())
}

/// The next records, also after a lost claim. Cancel safe.
async fn next(consumer: &mut Consumer, output: Output) -> Result<Delivery, Failure> {
    loop {
        match consumer.next().await {
            // The cursor was moved, or this program was paused for longer than its lease.
            Err(error) if error.kind() == ErrorKind::ClaimLost => report_loss(&error, output),
            Err(error) if error.kind() == ErrorKind::CursorNotFound => {
                let advice = "it was deleted while this worker ran; starting the worker again creates a new one";
                return Err(Failure::from(error).advise(advice));
            }
            delivery => {
                let delivery = delivery?;
                // A record that fails is given back. Whatever else stops this program is not the records' fault.
                consumer.untried(&delivery);
                return Ok(delivery);
            }
        }
    }
}

fn report_loss(error: &quorate_client::Error, output: Output) {
    output.remark(&format!("{}; claiming again", error.message()));
}

async fn print(
    args: &ConsumeArgs,
    scope: Scope,
    consumer: &mut Consumer,
    output: Output,
) -> Result<(), Failure> {
    let format = args.format.unwrap_or(if output.is_json() { Show::Json } else { Show::Value });
    let mut writer = RecordWriter::stdout(format)?;
    let mut left = args.limit.unwrap_or(u64::MAX);
    while left > 0 {
        let delivery = next(consumer, output).await?;
        let offsets = delivery.batch.offsets();
        writer.set_partition((scope == Scope::Topic).then(|| delivery.partition()));
        writer.batch(&delivery.batch, left)?;
        writer.flush()?;
        let printed = (offsets.end - offsets.start).min(left);
        left -= printed;
        consumer.done_with(&delivery, offsets.start..offsets.start + printed);
    }
    flush(consumer, scope, output).await
}

/// Waits for the last acknowledgements. Closing would not wait out an outage.
async fn flush(consumer: &Consumer, scope: Scope, output: Output) -> Result<(), Failure> {
    match consumer.flush().await {
        // A topic's consumer has continued after the loss, which may be long ago.
        Err(error) if scope == Scope::Topic && error.kind() == ErrorKind::ClaimLost => {
            output.remark(&format!("{}; some records may be delivered again", error.message()));
            Ok(())
        }
        flushed => Ok(flushed?),
    }
}
