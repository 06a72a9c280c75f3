//! `quorate append --outbox`.

use std::{path::Path, time::Duration};

use quorate_client::{ErrorKind, OutboxBuilder, OutboxError, OutboxFolder, OutboxStatus, Staged};
use quorate_kit::{
    detail::Detail,
    exit::{Exit, Failure, interrupt},
    input::{batches::BatchRule, source::Source},
    output::{progress::Progress, units},
    shell,
};
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout};

use super::{
    Run,
    pump::{self, Stop},
    shared_outbox::SharedOutbox,
};
use crate::commands::outbox::{SKIP_ADVICE, failure, records, turns::POLL};

/// How long `--create` may delay staging.
const CREATE: Duration = Duration::from_secs(2);

/// A delivery has this long, even if every node was unreachable before it began.
const SHORTEST_DELIVERY: Duration = Duration::from_millis(300);

/// The fields of `--output json`.
#[derive(Serialize)]
struct Summary<'a> {
    log: &'a str,
    /// Records of this input, which are all staged, delivered or set aside.
    records: u64,
    /// Records that this run has delivered, including those of earlier runs.
    delivered: u64,
    /// Records that are only staged.
    staged: u64,
    /// Refused records in the folder, including those of earlier runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    set_aside: Option<u64>,
    /// After this input, if it was delivered.
    bookmark: Option<String>,
}

/// Adds what has happened to the input, of which `new` records were staged.
fn after_staging(failure: Failure, new: u64, undelivered: u64) -> Failure {
    let taken = format!(
        "the outbox has taken {} of this input, which must not be staged again",
        records(new)
    );
    let taken = if new == 0 { "nothing new was staged" } else { &taken };
    let mut what = format!("{}; {taken}", failure.what);
    if undelivered > 0 {
        what = format!("{what}; {} undelivered", records(undelivered));
    }
    // What was staged may still be delivered, so a script must not simply repeat the command.
    match failure.exit {
        Exit::Refused if new > 0 => Failure { advice: failure.advice, ..Failure::unknown(what) },
        _ => Failure { what, ..failure },
    }
}

impl Run<'_> {
    /// Stages the input, and delivers what the outbox holds.
    pub(super) async fn through_outbox(&self, dir: &Path, source: Source) -> Result<(), Failure> {
        if self.args.create {
            self.create_if_online().await?;
        }
        let mut outbox = SharedOutbox::new(dir, self.global, self.outbox_settings(dir));
        outbox.take().await.map_err(|error| self.open_failure(error, dir))?;
        let before = outbox.status.clone();
        if before.repaired_bytes > 0 {
            self.output.note(&format!(
                "removed an incomplete batch of {} from the outbox",
                units::bytes(before.repaired_bytes)
            ));
        }
        let length = source.text_len(self.args.input.encoding);
        let progress = self.waits.progress.get_or_init(|| Progress::bytes(self.output, length));
        let mut last = None;
        let work = async {
            last = self.stage(&mut outbox, source, progress).await?;
            self.deliver(&mut outbox, progress).await.map_err(|error| failure(error, dir))
        };
        let ended = tokio::select! {
            ended = work => ended,
            interrupted = interrupt() => Err(Failure { what: "interrupted".into(), ..interrupted }),
        };
        progress.done();
        outbox.close().await;
        self.client.close().await;
        let appended = match last {
            // Its only errors are that it was not delivered or was set aside, which are reported.
            Some(last) => last.delivered().await.ok().flatten(),
            None => None,
        };
        let bookmark = appended.map(|appended| appended.bookmark().to_string());
        self.report_outbox(&outbox, &before, ended, bookmark)
    }

    async fn create_if_online(&self) -> Result<(), Failure> {
        let client = self.client.with_timeout(CREATE.min(self.global.timeout()));
        match client.create_log(&self.args.log, true).await {
            Ok(_) => {}
            Err(error) if error.is_retryable() || error.kind() == ErrorKind::ReadOnly => {
                self.output.note("can't create the log now; use --create again when you deliver");
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    fn outbox_settings(&self, dir: &Path) -> OutboxBuilder {
        let args = self.args;
        // Which lines share a batch is chance, so one bad line must not take the others along.
        let mut settings = self.client.outbox(dir, &args.log).split_batches(true);
        settings = settings.recover(args.outbox_recover).skip_refused(args.outbox_skip);
        settings = args.outbox_max_bytes.into_iter().fold(settings, OutboxBuilder::max_bytes);
        args.writer_epoch.into_iter().fold(settings, OutboxBuilder::writer_epoch)
    }

    fn open_failure(&self, error: OutboxError, dir: &Path) -> Failure {
        let failure = failure(error, dir);
        match OutboxFolder::new(dir).log() {
            Ok(log) if log != self.args.log => failure.advise(format!(
                "nothing was staged. If the outbox's log is the wrong one: quorate outbox redirect {} {}",
                shell::path(dir),
                shell::operand(&self.args.log)
            )),
            _ => failure,
        }
    }

    /// `ended` is the result of [`Self::deliver`].
    fn report_outbox(
        &self,
        outbox: &SharedOutbox<'_>,
        before: &OutboxStatus,
        ended: Result<bool, Failure>,
        bookmark: Option<String>,
    ) -> Result<(), Failure> {
        let new = outbox.staged;
        let unreadable = |error| after_staging(failure(error, outbox.dir), new, 0);
        let done = outbox.delivered().map_err(unreadable)?;
        let refused = OutboxFolder::new(outbox.dir).set_aside().map_err(unreadable)?;
        let staged = outbox.end().saturating_sub(done);
        let verified = ended.map_err(|failure| after_staging(failure, new, staged))?;
        let set_aside = refused.len() as u64;
        let newly_set_aside = set_aside.saturating_sub(before.set_aside);
        let delivered = done.saturating_sub(before.delivered + newly_set_aside);
        let log = &self.args.log;
        let summary = Summary {
            log,
            records: new,
            delivered,
            staged,
            set_aside: (set_aside > 0).then_some(set_aside),
            bookmark,
        };
        self.output.answer(&summary, || {
            format!("staged {}; delivered {} to {log}\n", records(new), records(delivered))
        })?;
        if let Some(latest) = refused.last() {
            let dir = shell::path(outbox.dir);
            let advice = format!("to list them: quorate outbox status {dir}");
            if newly_set_aside > 0 {
                let what = format!(
                    "set aside {} that the log refuses ({})",
                    records(newly_set_aside),
                    latest.reason
                );
                return Err(after_staging(Failure::refused(what).advise(advice), new, staged));
            }
            self.output.note(&format!("the outbox has {} set aside; {advice}", records(set_aside)));
        }
        if staged > 0 {
            return Err(self.only_staged(staged, &outbox.status));
        }
        if !verified {
            self.output.note("could not check that the log still has what was delivered earlier");
        }
        Ok(())
    }

    fn only_staged(&self, staged: u64, status: &OutboxStatus) -> Failure {
        let why = match status.waiting.clone() {
            Some(error) => Failure::from(error).what,
            None if self.is_offline() => "no node can be reached".into(),
            None => "the cluster did not answer in time".into(),
        };
        let advice = match status.waiting.as_ref().map(|error| error.kind()) {
            Some(ErrorKind::LogFull | ErrorKind::QuotaExceeded) => SKIP_ADVICE,
            _ => "to deliver them, run the command again without input: < /dev/null",
        };
        Failure {
            what: format!("{} only staged on this disk, not acknowledged: {why}", records(staged)),
            advice: Some(advice.into()),
            exit: Exit::Staged,
            detail: Detail::of(Exit::Staged),
        }
    }

    /// Returns the last batch. A terminal is no input.
    async fn stage(
        &self,
        outbox: &mut SharedOutbox<'_>,
        source: Source,
        progress: &Progress,
    ) -> Result<Option<Staged>, Failure> {
        if source.typed {
            return Ok(None);
        }
        let dir = outbox.dir;
        let failed = |error| failure(error, dir);
        let name = source.name.clone();
        let is_pipe = source.len.is_none();
        let rule = BatchRule {
            max_bytes: self.args.batch_bytes,
            max_records: self.args.batch_records,
            eager: is_pipe,
        };
        let mut queue = pump::read(self.input(source, rule))?;
        let mut last = None;
        let mut shared_at = Instant::now();
        loop {
            // A file's records stay together, but a pipe may never end.
            if is_pipe && shared_at.elapsed() >= POLL {
                outbox.share().await.map_err(failed)?;
                shared_at = Instant::now();
            }
            let Ok(batch) = timeout(POLL, queue.recv()).await else { continue };
            let Some(batch) = batch else { return Ok(last) };
            let batch = batch.map_err(|error| Stop::input(&error, &name).into_failure())?;
            let mut staged = outbox.take().await.map_err(failed)?.stage(batch.batch.clone()).await;
            if matches!(staged, Err(OutboxError::Full { .. })) {
                self.deliver(outbox, &Progress::none()).await.map_err(failed)?;
                staged = outbox.take().await.map_err(failed)?.stage(batch.batch).await;
            }
            last = Some(staged.map_err(failed)?);
            progress.at(batch.input_end, batch.first_record + u64::from(batch.records));
            let status = outbox.take().await.map_err(failed)?.status();
            if status.set_aside > outbox.status.set_aside {
                self.notice("the log refuses some records, which are set aside");
            }
            if let Some(error) = status.stopped {
                let why = failed(error);
                self.notice(&format!("delivery has stopped, so the input is only staged: {why}"));
            }
        }
    }

    /// Whether the latest attempts could connect to no node.
    fn is_offline(&self) -> bool {
        let nodes: usize = self.client.each_site().iter().map(|site| site.endpoints().len()).sum();
        self.waits.unreached().len() >= nodes
    }

    /// Waits as long as each `--timeout` brings progress. Without that option, it doesn't wait for a
    /// cluster that it can't connect to. Returns whether everything is delivered or set aside.
    async fn deliver(
        &self,
        outbox: &mut SharedOutbox<'_>,
        progress: &Progress,
    ) -> Result<bool, OutboxError> {
        self.waits.unreached().clear();
        let mut delivered = outbox.delivered()?;
        let mut advanced_at = Instant::now();
        let mut noted_at = Instant::now();
        loop {
            match &outbox.open {
                Some(open) => match timeout(POLL, open.flush()).await {
                    Ok(Ok(()) | Err(OutboxError::SetAside { .. })) => return Ok(true),
                    Ok(Err(error)) => return Err(error),
                    Err(_) => {}
                },
                None if delivered >= outbox.end() => return Ok(true),
                None => sleep(POLL).await,
            }
            let before = std::mem::replace(&mut delivered, outbox.delivered()?);
            if delivered != before || outbox.is_transferring() {
                advanced_at = Instant::now();
                self.waits.unreached().clear();
            }
            let limit = match self.global.given_timeout {
                None if self.is_offline() => SHORTEST_DELIVERY,
                _ => self.global.timeout(),
            };
            if advanced_at.elapsed() >= limit {
                return Ok(false);
            }
            if noted_at.elapsed() >= self.global.timeout() {
                noted_at = Instant::now();
                let left = outbox.end().saturating_sub(delivered);
                progress.note(self.output, &format!("{} left to deliver", records(left)));
            }
            outbox.share().await?;
        }
    }
}
