//! `quorate append --outbox`.

use std::{path::Path, time::Duration};

use quorate_client::{ErrorKind, Outbox, OutboxError, Staged};
use quorate_kit::{
    detail::Detail,
    exit::{Exit, Failure, interrupt},
    input::{batches::BatchRule, source::Source},
    output::{progress::Progress, units},
};
use serde::Serialize;

use super::{
    Run,
    pump::{self, Stop},
};

/// How long `--create` may delay staging.
const CREATE: Duration = Duration::from_secs(2);

/// The fields of `--output json`.
#[derive(Serialize)]
struct Summary<'a> {
    log: &'a str,
    /// Records of this input, which are all staged or delivered.
    records: u64,
    /// Records that this run has delivered, including those of earlier runs.
    delivered: u64,
    /// Records that are only staged.
    staged: u64,
    /// After this input, if it was delivered.
    bookmark: Option<String>,
}

fn records(count: u64) -> String {
    format!("{} record{}", units::grouped(count), if count == 1 { "" } else { "s" })
}

fn failure(error: OutboxError, dir: &Path) -> Failure {
    let advice = match error {
        OutboxError::Refused(error) => return Failure { exit: Exit::Refused, ..error.into() },
        OutboxError::Full { .. } => Some("deliver what is staged, or raise --outbox-max-bytes"),
        OutboxError::Diverged | OutboxError::ProgressLost | OutboxError::Lost { .. } => Some(
            "check the endpoints and the log; to continue anyway, run it once with --outbox-recover and no input, \
             which may append staged records a second time",
        ),
        OutboxError::Damaged { .. } => Some(
            "keep a copy of the folder; to deliver the batches before the damage, cut the file at that byte \
             with `truncate -s`. That works for the newest file; otherwise stage into a new folder",
        ),
        _ => None,
    };
    Failure { advice: advice.map(str::to_owned), ..Failure::refused(error.to_string()) }
        .at(dir.display())
}

impl Run<'_> {
    /// Stages the input, and delivers what the outbox holds.
    pub(super) async fn through_outbox(&self, dir: &Path, source: Source) -> Result<(), Failure> {
        let (args, output) = (self.args, self.output);
        if args.create {
            match self
                .client
                .with_timeout(CREATE.min(self.global.timeout()))
                .create_log(&args.log, true)
                .await
            {
                Ok(_) => {}
                Err(error) if error.is_retryable() || error.kind() == ErrorKind::ReadOnly => {
                    output.note("can't create the log now; use --create again when you deliver");
                }
                Err(error) => return Err(error.into()),
            }
        }
        let mut outbox = self.client.outbox(dir, &args.log).recover(args.outbox_recover);
        outbox =
            args.outbox_max_bytes.into_iter().fold(outbox, |outbox, bytes| outbox.max_bytes(bytes));
        outbox =
            args.writer_epoch.into_iter().fold(outbox, |outbox, epoch| outbox.writer_epoch(epoch));
        let outbox = outbox.open().await.map_err(|error| failure(error, dir))?;
        let before = outbox.status();
        if before.repaired_bytes > 0 {
            output.note(&format!(
                "removed an incomplete batch of {} from the outbox",
                units::bytes(before.repaired_bytes)
            ));
        }
        let progress = self
            .waits
            .progress
            .get_or_init(|| Progress::bytes(output, source.text_len(args.input.encoding)));
        let mut last = None;
        let work = async {
            last = self.stage(&outbox, dir, source, progress).await?;
            self.deliver(&outbox, progress).await.map_err(|error| failure(error, dir))
        };
        let ended = tokio::select! {
            ended = work => ended,
            interrupted = interrupt() => Err(Failure { what: "interrupted".into(), ..interrupted }),
        };
        progress.done();
        outbox.close().await;
        self.client.close().await;
        let status = outbox.status();
        let (new, staged) = (status.staged - before.staged, status.staged - status.delivered);
        let verified = ended.map_err(|failure| {
            let taken = format!(
                "the outbox has taken {} of this input, which must not be staged again",
                records(new)
            );
            let taken = if new == 0 { "nothing new was staged" } else { &taken };
            let what = format!("{}; {taken}; {} undelivered", failure.what, records(staged));
            // What was staged may still be delivered, so a script must not simply repeat the command.
            match failure.exit {
                Exit::Refused if new > 0 => {
                    Failure { advice: failure.advice, ..Failure::unknown(what) }
                }
                _ => Failure { what, ..failure },
            }
        })?;
        let appended = match last {
            // Its only error is that it was not delivered, which `staged` reports.
            Some(last) => last.delivered().await.ok().flatten(),
            None => None,
        };
        let delivered = status.delivered.saturating_sub(before.delivered);
        let bookmark = appended.map(|appended| appended.bookmark().to_string());
        let summary = Summary { log: &args.log, records: new, delivered, staged, bookmark };
        output.answer(&summary, || {
            format!("staged {}; delivered {} to {}\n", records(new), records(delivered), args.log)
        })?;
        if staged == 0 {
            if !verified {
                output.note("could not check that the log still has what was delivered earlier");
            }
            return Ok(());
        }
        let why = status
            .waiting
            .map_or("the cluster did not answer in time".into(), |error| Failure::from(error).what);
        Err(Failure {
            what: format!("{} only staged on this disk, not acknowledged: {why}", records(staged)),
            advice: Some(
                "to deliver them, run the command again without input: < /dev/null".into(),
            ),
            exit: Exit::Staged,
            detail: Detail::of(Exit::Staged),
        })
    }

    /// Returns the last batch. A terminal is no input.
    async fn stage(
        &self,
        outbox: &Outbox,
        dir: &Path,
        source: Source,
        progress: &Progress,
    ) -> Result<Option<Staged>, Failure> {
        if source.typed {
            return Ok(None);
        }
        let (args, name) = (self.args, source.name.clone());
        let rule = BatchRule {
            max_bytes: args.batch_bytes,
            max_records: args.batch_records,
            eager: source.len.is_none(),
        };
        let (mut queue, mut last) = (pump::read(self.input(source, rule))?, None);
        while let Some(batch) = queue.recv().await {
            let batch = batch.map_err(|error| Stop::input(&error, &name).into_failure())?;
            batch.notices.iter().for_each(|notice| self.notice(notice));
            let mut staged = outbox.stage(batch.batch.clone()).await;
            if matches!(staged, Err(OutboxError::Full { .. })) {
                self.deliver(outbox, &Progress::none())
                    .await
                    .map_err(|error| failure(error, dir))?;
                staged = outbox.stage(batch.batch).await;
            }
            last = Some(staged.map_err(|error| failure(error, dir))?);
            progress.at(batch.input_end, batch.first_record + u64::from(batch.records));
            if let Some(error) = outbox.status().stopped {
                self.notice(&format!(
                    "delivery has stopped, so the input is only staged: {}",
                    failure(error, dir)
                ));
            }
        }
        Ok(last)
    }

    /// Waits as long as each `--timeout` brings progress. Returns whether everything is delivered.
    async fn deliver(&self, outbox: &Outbox, progress: &Progress) -> Result<bool, OutboxError> {
        loop {
            let before = outbox.status().delivered;
            if let Ok(flushed) = tokio::time::timeout(self.global.timeout(), outbox.flush()).await {
                return flushed.map(|()| true);
            }
            let status = outbox.status();
            if status.delivered == before {
                return Ok(false);
            }
            progress.note(
                self.output,
                &format!("{} left to deliver", records(status.staged - status.delivered)),
            );
        }
    }
}
