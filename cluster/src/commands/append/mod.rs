//! `quorate append`.
//!
//! A thread reads the input and makes batches ([`quorate_kit::input`]). [`pump`] sends them with the SDK's
//! producer, which numbers them, and waits for the answers; [`tally`] counts. Before that, [`resume`]
//! asks the log which batches it has, and [`compare`] finds out by reading them if the input has
//! changed, or if the producer has expired and only its [`checkpoint`] is left. [`work`] runs these steps.
//! With [`outbox`], the batches go to a local folder instead. [`unchanged`] merges them into a table.
//! [`topic`] divides them among partitions, and [`schedule`] has them appended later.

mod checkpoint;
mod compare;
mod options;
mod outbox;
mod pump;
mod rest;
mod resume;
mod schedule;
mod sequences;
mod shared_outbox;
mod tally;
pub mod topic;
mod unchanged;
mod work;

use std::{
    cell::RefCell,
    collections::BTreeSet,
    sync::{
        Arc, Mutex, MutexGuard, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_client::{AppendOptions, Client, MAX_BATCH_RECORDS, ProducerId};
use quorate_kit::{
    exit::{Exit, Failure, interrupt},
    input::{
        batches::BatchRule,
        source::{self, Source},
        split::Framing,
    },
    options::Global,
    output::{Output, progress::Progress, units},
    sdk,
};
use tokio::sync::watch;

use self::{
    pump::{Input, Sent, Stop},
    resume::Begin,
    tally::Tally,
    work::Work,
};
use crate::{args::AppendArgs, commands::topic::naming::known_partitions};

/// The largest input for `--expected-offset`, which must be one batch: the server combines batches into
/// Raft entries up to this size.
const ONE_BATCH_BYTES: usize = 1 << 20;

/// How long to wait for outstanding answers after an interruption. They take milliseconds, unless the
/// cluster is in trouble.
const SETTLE: Duration = Duration::from_secs(3);

/// How long to wait for the log to forget a finished producer. Otherwise it does so after a day.
const END_PRODUCER: Duration = Duration::from_secs(1);

/// Runs `quorate append`.
///
/// # Errors
/// The input can't be read, or the cluster refuses it. Records that were acknowledged before stay.
pub async fn run(args: &AppendArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let framing = options::framing(&args.input)?;
    if let Some(by_key) = args.for_topic()
        && known_partitions(&sdk::listening_client(global, |_| {})?, &args.log).await > 1
    {
        return topic::run(&by_key, global, output).await;
    }
    let source = source::open(&args.file)?;
    let waits = Arc::<Waits>::default();
    let client = waits.clone().client(global, output)?.with_acknowledgement(args.ack.into());
    let created =
        args.create && args.outbox.is_none() && client.create_log(&args.log, true).await?.created;
    if created {
        output.note(&format!("created the log {}", args.log));
    }
    let run =
        Run { args, framing, created, global, output, client, waits, notices: RefCell::default() };
    if let Some(when) = args.when() {
        return run.schedule(when, source).await;
    }
    if let Some(offset) = args.unchanged_since {
        return run.unchanged_since(offset, source).await;
    }
    match (args.expected_offset, &args.outbox) {
        (Some(expected), _) => run.at_offset(expected, source).await,
        (None, Some(dir)) => run.through_outbox(dir, source).await,
        (None, None) => run.all(source).await,
    }
}

/// Handles waits, which the client reports from its own tasks.
#[derive(Default)]
struct Waits {
    /// Explanations are printed above it, once it exists.
    progress: OnceLock<Progress>,
    /// Whether anything was sent twice. The first copy may still arrive.
    repeated: AtomicBool,
    /// The nodes to which the latest attempts in a row could not connect.
    unreached: Mutex<BTreeSet<String>>,
}

impl Waits {
    fn unreached(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.unreached.lock().expect("nothing panics while holding it")
    }

    fn client(self: Arc<Self>, global: &Global, output: Output) -> Result<Client, Failure> {
        let explainer = sdk::Explainer::new(global);
        sdk::listening_client(global, move |waiting| {
            if waiting.rpc == "AppendStream" {
                self.repeated.store(true, Ordering::Relaxed);
            }
            if waiting.failure.is_some_and(|failure| failure.is_unreached()) {
                self.unreached().insert(waiting.endpoint.to_owned());
            } else {
                self.unreached().clear();
            }
            match (explainer.explain(waiting), self.progress.get()) {
                (Some(line), Some(progress)) => progress.note(output, &line),
                (Some(line), None) => output.note(&line),
                (None, _) => {}
            }
        })
    }
}

/// What to append, and where.
struct Run<'a> {
    args: &'a AppendArgs,
    framing: Framing,
    /// Whether this run created the log.
    created: bool,
    global: &'a Global,
    output: Output,
    client: Client,
    waits: Arc<Waits>,
    /// The notices that were printed.
    notices: RefCell<Vec<String>>,
}

impl Run<'_> {
    /// The batches of an input.
    fn input(&self, source: Source, rule: BatchRule) -> Input {
        options::batches(&self.args.input, self.framing, source, rule)
    }

    /// Prints a notice, unless it was printed already.
    fn notice(&self, notice: &str) {
        let mut printed = self.notices.borrow_mut();
        if printed.iter().any(|earlier| earlier == notice) {
            return;
        }
        printed.push(notice.to_owned());
        match self.waits.progress.get() {
            Some(progress) => progress.note(self.output, notice),
            None => self.output.note(notice),
        }
    }

    /// Appends the whole input as one batch, but only at this offset.
    async fn at_offset(&self, expected: u64, source: Source) -> Result<(), Failure> {
        let rule = BatchRule {
            max_bytes: ONE_BATCH_BYTES,
            max_records: MAX_BATCH_RECORDS as u32,
            eager: false,
        };
        let name = source.name.clone();
        let mut input = self.input(source, rule);
        let read = move || Ok((input.next_batch()?, input.next_batch()?.is_some()));
        let read = tokio::task::spawn_blocking(read).await;
        let read = read.map_err(|e| Failure::refused(format!("reading the input failed: {e}")))?;
        let (batch, more) =
            read.map_err(|e| invalid_input(Stop::input(&e, &name).into_failure(), 0, None))?;
        if more {
            return Err(Failure::refused(format!("{name} is too large for --expected-offset")).advise(
                "it appends one record, or one batch of at most 1MiB; split the input, and append the parts in turn",
            ));
        }
        let Some(batch) = batch else { return Err(Failure::refused(format!("{name} is empty"))) };
        let options = AppendOptions {
            expected_offset: Some(expected),
            writer_epoch: self.args.writer_epoch,
            ..AppendOptions::default()
        };
        let mut tally = Tally::new();
        let sent = Sent::of(&batch, false);
        tally.sent(&sent);
        let appended = self.client.append_once(&self.args.log, batch.batch, &options).await?;
        tally.acknowledged(&sent, &appended);
        self.client.close().await;
        self.sum_up(&tally, None)
    }

    /// Appends the input batch by batch.
    async fn all(&self, source: Source) -> Result<(), Failure> {
        let args = self.args;
        // With an id, the run must be resumable, so the batches depend only on the content. Without
        // one, a pipe may be interactive, and its lines should not wait for a full batch.
        let eager = source.len.is_none() && args.producer_id.is_none();
        let id = match (args.producer_id, eager) {
            (Some(id), _) => Some(ProducerId(id)),
            (None, true) => None,
            (None, false) => Some(resume::generate()),
        };
        let begin = resume::find(&self.client, args, id).await?;
        let progress = self.waits.progress.get_or_init(|| match source.typed {
            true => Progress::none(),
            // The bytes are counted after their conversion to JSON.
            false if self.framing == Framing::Csv => Progress::bytes(self.output, None),
            false => Progress::bytes(self.output, source.text_len(args.input.encoding)),
        });
        self.explain_start(progress, &source, id, begin);
        let tally = RefCell::new(Tally::new());
        let (stop, stopped) = watch::channel(false);
        let work = Work { run: self, id, eager, tally: &tally, progress, stopped };
        let mut working = std::pin::pin!(work.run(source, begin));
        let ended = tokio::select! {
            biased;
            ended = &mut working => ended,
            interrupted = interrupt() => {
                // Batches that were sent will be in the log, so they should be counted.
                stop.send_replace(true);
                tokio::select! {
                    // Its result doesn't matter: the append is incomplete because of the signal.
                    _ = &mut working => {}
                    _ = interrupt() => {}
                    () = tokio::time::sleep(SETTLE) => {}
                }
                Err(Stop::Failed(Failure { what: "interrupted".into(), ..interrupted }))
            }
        };
        progress.done();
        match ended {
            Ok(()) => {
                let incarnation = tally.borrow().incarnation();
                self.end_producer(id, incarnation).await;
                self.sum_up(&tally.borrow(), id)
            }
            Err(stop) => Err(self.explain_failure(stop, &tally.borrow(), id)),
        }
    }

    /// Prints what the user should know before it starts.
    fn explain_start(
        &self,
        progress: &Progress,
        source: &Source,
        id: Option<ProducerId>,
        begin: Begin,
    ) {
        let (args, note) = (self.args, |line: &str| progress.note(self.output, line));
        if let (Some(id), None) = (id, args.producer_id) {
            note(&format!(
                "producer id {id}; if this is interrupted, run the same command with --producer-id {id} \
                 --resume"
            ));
        }
        if let Some(known) = begin.known {
            let batches = if known == 1 { "batch" } else { "batches" };
            note(&format!("resuming: the log has {known} {batches} of this producer"));
        }
        if source.typed {
            let unit = match self.framing {
                Framing::Json | Framing::Documents => "JSON value",
                _ => "line",
            };
            note(&format!("each {unit} that you type becomes a record; Ctrl-D ends the input"));
        }
    }

    /// Lets the log forget a producer id that was generated for this run. Not if anything was sent twice:
    /// an old copy that arrives later would then be appended again.
    async fn end_producer(&self, id: Option<ProducerId>, incarnation: Option<u64>) {
        let (Some(id), None, Some(_)) = (id, self.args.producer_id, incarnation) else { return };
        if !self.waits.repeated.load(Ordering::Relaxed) {
            let client = self.client.with_timeout(END_PRODUCER);
            // If it fails, the log only forgets the producer later.
            let _ = client.end_producer(&self.args.log, id, incarnation).await;
        }
    }

    fn sum_up(&self, tally: &Tally, id: Option<ProducerId>) -> Result<(), Failure> {
        options::explain_no_rows(&self.args.input, tally.records(), self.output);
        tally.write(&self.args.log, id, self.created, &self.notices.borrow(), self.output)
    }

    /// Adds to the failure what was appended, and how to continue.
    fn explain_failure(&self, stop: Stop, tally: &Tally, id: Option<ProducerId>) -> Failure {
        let failure = match stop {
            // This is another input than the producer's, so none of it counts as appended.
            Stop::Differs(failure) if failure.advice.is_some() => return failure,
            Stop::Differs(failure) => {
                return failure.advise(
                    "to resume, use the input that this producer started with; to append all of this \
                     one, use another --producer-id or none",
                );
            }
            Stop::Input(failure) => return invalid_input(failure, tally.records(), id),
            Stop::Failed(failure) => failure,
        };
        if failure.exit == Exit::Ok || failure.exit == Exit::Usage {
            return failure;
        }
        let uncertain = failure.exit == Exit::Unknown || failure.exit == Exit::Interrupted;
        let resumable = uncertain || failure.advice.is_none();
        let unanswered = if uncertain { tally.unanswered() } else { 0 };
        let what = format!("{}{}", failure.what, tally.so_far(unanswered));
        match id {
            _ if resumable && !uncertain && failure.detail.is_invalid() => {
                let rest = id.filter(|_| tally.records() > 0);
                let rest = rest.map(|id| format!(", and append the rest with --producer-id {id}"));
                let keys = match failure.detail.is_about_key() {
                    true => " (keys come from --key-field or --key-separator)",
                    false => "",
                };
                Failure { what, ..failure }.advise(format!(
                    "correct the input or the options{keys}{}",
                    rest.unwrap_or_default()
                ))
            }
            Some(id) if resumable => Failure { what, ..failure }.advise(format!(
                "to continue without losing or repeating a record, run the same command with \
                 --producer-id {id}"
            )),
            _ => Failure { what, ..failure },
        }
    }
}

/// The failure for an invalid record. `appended` records before it are in the log.
fn invalid_input(failure: Failure, appended: u64, id: Option<ProducerId>) -> Failure {
    let before = match appended {
        0 => "nothing was appended".to_owned(),
        1 => "the record before it is in the log".to_owned(),
        n => format!("the {} records before it are in the log", units::grouped(n)),
    };
    let what = format!("{}; {before}", failure.what);
    let remedy = failure.advice.as_deref().unwrap_or("correct or remove it");
    let advice = match id {
        _ if appended == 0 => remedy.to_owned(),
        Some(id) => {
            format!("{remedy}, and append the rest with the same command and --producer-id {id}")
        }
        None => format!("{remedy}, and append the input from there on"),
    };
    Failure { what, ..failure }.advise(advice)
}
