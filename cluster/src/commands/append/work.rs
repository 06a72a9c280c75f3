//! Finds where an input continues, and appends the rest.

use std::{cell::RefCell, time::Duration};

use quorate_client::{Error, ErrorKind, ProducerId};
use quorate_kit::{
    exit::Failure,
    input::{
        batches::BatchRule,
        source::{self, Source},
    },
    output::progress::Progress,
};
use tokio::sync::watch;

use super::{
    Run,
    checkpoint::Checkpoint,
    compare,
    pump::{Input, Pump, Stop},
    resume::{self, Begin},
    tally::Tally,
};

/// After an interruption, the log must still have the records of this much time.
const CHECKPOINT_EVERY: Duration = Duration::from_secs(2);

/// The appending itself, which an interruption can stop.
pub(super) struct Work<'a> {
    pub run: &'a Run<'a>,
    pub id: Option<ProducerId>,
    pub eager: bool,
    pub tally: &'a RefCell<Tally>,
    pub progress: &'a Progress,
    pub stopped: watch::Receiver<bool>,
}

impl Work<'_> {
    pub async fn run(&self, source: Source, begin: Begin) -> Result<(), Stop> {
        let Run { args, client, .. } = self.run;
        let Some(id) = args.producer_id.map(ProducerId) else {
            return self.by_sequence(source, begin).await;
        };
        let checkpoint = match resume::checkpoint(client, args, id, begin).await {
            // The search needs the permission to read.
            Err(error) if error.kind() == ErrorKind::NotAllowed => None,
            checkpoint => checkpoint?,
        };
        let Some(checkpoint) = checkpoint else {
            if args.resume && begin.known.is_none() {
                let unknown =
                    Failure::refused(format!("log {} does not know producer {id}", args.log));
                return Err(unknown
                    .advise("check the id; without --resume, the whole input is appended")
                    .into());
            }
            return self.by_sequence(source, begin).await;
        };
        if begin.known.is_some() && !checkpoint.restarted {
            return self.with_checkpoints(id, checkpoint, self.by_sequence(source, begin)).await;
        }
        if !checkpoint.finished || checkpoint.records > 0 {
            self.progress.note(
                self.run.output,
                "resuming: comparing the input with what this producer has appended",
            );
        }
        let name = source.name.clone();
        let mut input = self.input(source);
        let found = compare::skip_from(
            client,
            &args.log,
            (id, checkpoint),
            &mut input,
            &name,
            self.progress,
        )
        .await?;
        if found.records > checkpoint.records
            && resume::find(client, args, Some(id)).await? != begin
        {
            let busy = Failure::refused(format!("another run is appending as producer {id}"));
            return Err(busy.advise("run the same command when it has ended").into());
        }
        if found.restarted {
            input.end_late();
        }
        self.tally.borrow_mut().skipped(found.records, input.keyed(), input.consumed_bytes());
        self.with_checkpoints(
            id,
            found,
            self.pump(input, Begin::START, begin.known.unwrap_or(0), &name),
        )
        .await
    }

    /// Stores a checkpoint before, during and after `appending`.
    async fn with_checkpoints(
        &self,
        id: ProducerId,
        first: Checkpoint,
        appending: impl Future<Output = Result<(), Stop>>,
    ) -> Result<(), Stop> {
        let save =
            |checkpoint: Checkpoint| checkpoint.save(&self.run.client, &self.run.args.log, id);
        // An older checkpoint is still true. It only leaves more to compare.
        let warn = |error: Error| {
            self.run.notice(&format!("can't store a checkpoint: {}", Failure::from(error)))
        };
        match save(Checkpoint { finished: false, ..first }).await {
            Ok(()) => {}
            Err(error) if first.restarted || error.is_retryable() => return Err(error.into()),
            Err(error) => warn(error),
        }
        let latest = |finished| self.tally.borrow().checkpoint(first.restarted, finished);
        let mut appending = std::pin::pin!(appending);
        let mut previous = None;
        let ended = loop {
            if let Ok(ended) = tokio::time::timeout(CHECKPOINT_EVERY, &mut appending).await {
                break ended;
            }
            let Some(checkpoint) = latest(false).filter(|new| previous.replace(*new) != Some(*new))
            else {
                continue;
            };
            tokio::select! {
                saved = save(checkpoint) => saved.unwrap_or_else(warn),
                ended = &mut appending => break ended,
            }
        };
        let last = match ended {
            Ok(()) if !*self.stopped.borrow() => latest(true).unwrap_or(first),
            Err(Stop::Differs(_)) => first,
            _ => return ended,
        };
        save(last).await.unwrap_or_else(warn);
        ended
    }

    /// For a producer whose sequences are the numbers of the input's batches.
    async fn by_sequence(&self, source: Source, begin: Begin) -> Result<(), Stop> {
        let name = source.name.clone();
        let differs = match self.pump(self.input(source), begin, begin.sequence, &name).await {
            Err(Stop::Differs(failure)) => failure,
            ended => return ended,
        };
        let args = self.run.args;
        let (Some(id), Some(known)) = (self.id, begin.known) else {
            return Err(Stop::Differs(differs));
        };
        // A pipe can't be read again, and stdin may not be at its start.
        let source = source::open(&args.file)?;
        if source.len.is_none() || source.is_stdin {
            return Err(Stop::Differs(differs.advise(
                "if the input has changed or grown, save it in a file and append that: quorate then \
                 compares it with the log, and appends what is new",
            )));
        }
        self.progress.note(
            self.run.output,
            "the input has changed or grown: comparing it with the records in the log",
        );
        let input = self.input(source);
        let input = compare::skip(&self.run.client, &args.log, (id, known), input, &name).await?;
        self.tally.replace(Tally::new());
        let (records, keyed) = (input.records(), input.keyed());
        self.tally.borrow_mut().skipped(records, keyed, input.consumed_bytes());
        self.pump(input, Begin::after(known), known, &name).await
    }

    fn input(&self, source: Source) -> Input {
        let rule = BatchRule {
            max_bytes: self.run.args.batch_bytes,
            max_records: self.run.args.batch_records,
            eager: self.eager,
        };
        self.run.input(source, rule)
    }

    async fn pump(
        &self,
        input: Input,
        begin: Begin,
        sequence: u64,
        name: &str,
    ) -> Result<(), Stop> {
        let Run { args, global, client, .. } = self.run;
        let producer = client.producer(&args.log).delivery_timeout(Some(global.append_timeout()));
        let producer = match args.writer_epoch {
            Some(epoch) => producer.writer_epoch(epoch),
            None => producer,
        };
        let producer = match self.id {
            Some(id) => producer.resume(id, sequence),
            None => producer,
        };
        let producer = producer.open().await?;
        let pump = Pump {
            producer,
            begin,
            rate: args.rate,
            tally: self.tally,
            progress: self.progress,
            stopped: self.stopped.clone(),
        };
        pump.run(input, name).await
    }
}
