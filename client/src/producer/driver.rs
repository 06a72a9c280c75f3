//! The task behind a producer: accepts appends, and sends them on one stream to the leader.

use std::{
    sync::{Arc, Mutex, MutexGuard, atomic::AtomicU64},
    time::Duration,
};

use tokio::sync::{mpsc, oneshot, watch};

use super::{
    Failure,
    connection::Connection,
    link::{Event, Link},
    window::{self, Submission, Window},
};
use crate::{
    append::AppendOptions,
    client::Client,
    errors::{Effect, Error, Result},
    position::ProducerId,
    runtime::{self, Moment},
    waiting::FailedAttempts,
};

/// Nothing is sent again after this time. A log forgets a producer 24 hours after its last append,
/// and would then append a retry of its first batch as new records. Half of that allows for clocks that run at
/// different rates.
pub(super) const MAX_AGE: Duration = Duration::from_secs(12 * 60 * 60);

/// Maximum number of commands that are taken from the queue at once.
const DRAIN: usize = 256;

/// Maximum number of turns that other tasks get between an answer and the next batch. Only a limit, for callers
/// that neither stop appending nor fill a batch.
const TURNS: usize = 64;

/// After this many turns without a new append, the batch is sent. In one turn, every task that is
/// ready on this thread runs once; callers on other threads may need a few turns.
const QUIET_TURNS: usize = 3;

pub(super) enum Command {
    Append(Submission),
    Flush(oneshot::Sender<Result<()>>),
    /// Deliver what was accepted, and accept no more.
    Close,
}

pub(super) struct Driver {
    pub(super) client: Client,
    pub(super) log: String,
    pub(super) id: ProducerId,
    /// The id was not chosen by the caller, so this task may replace it and end it.
    pub(super) renewable: bool,
    /// Epoch and incarnation. The producer's sequence is added for each batch.
    pub(super) options: AppendOptions,
    pub(super) delivery_timeout: Duration,
    /// The log's group as last reported, if the producer may use its trunk.
    pub(super) trunk_group: Option<u32>,
    pub(super) window: Window,
    pub(super) commands: mpsc::UnboundedReceiver<Command>,
    pub(super) acknowledged: Arc<AtomicU64>,
    pub(super) failure: Failure,
    /// What the producer is waiting for. For the errors of callers that time out earlier.
    pub(super) failed_attempts: Arc<Mutex<FailedAttempts>>,
    /// Dropped at the end, which wakes the callers that wait for it.
    pub(super) _running: watch::Sender<()>,
}

impl Driver {
    pub(super) async fn run(mut self) {
        self.client.await_sites().await;
        let mut connection = Connection::new(self.client.writer(&self.log));
        let mut open_queue = true;
        let mut buffer = Vec::with_capacity(DRAIN);
        loop {
            self.renew_after_silence(&connection);
            self.window.pack();
            if let Err(fatal) = self.send(&mut connection) {
                self.give_up(&fatal).await;
                return;
            }
            if !open_queue && self.window.is_empty() {
                if self.renewable && self.window.may_end() {
                    let (log, incarnation) = (&self.log, self.options.incarnation);
                    self.client.end_in_background(log, self.id, incarnation).await;
                }
                return;
            }
            let (wake, why) = self.next_timer(&connection);
            let outcome = tokio::select! {
                event = connection.link.event() => {
                    self.gather(&mut connection, event, &mut buffer).await
                }
                taken = self.commands.recv_many(&mut buffer, DRAIN), if open_queue => {
                    open_queue = taken > 0;
                    self.take(&mut buffer);
                    Ok(())
                }
                () = runtime::sleep_until(wake) => self.on_timer(&mut connection, why),
            };
            if let Err(fatal) = outcome {
                self.give_up(&fatal).await;
                return;
            }
        }
    }

    fn take(&mut self, buffer: &mut Vec<Command>) {
        for command in buffer.drain(..) {
            match command {
                Command::Append(submission) => self.window.submit(submission),
                Command::Flush(done) => self.window.flush(done),
                // Appends that are in the queue already are still delivered.
                Command::Close => self.commands.close(),
            }
        }
    }

    /// Handles `event`, and everything that follows from it at once, before the next batch is
    /// formed.
    ///
    /// A batch has the records of many callers. When it is answered, most of them append again at
    /// once. If each of these appends were sent as soon as it came, there would be many small
    /// batches from then on. So the callers get the chance to run, until as many have appended as
    /// were answered, or until no more appends come. That takes microseconds and needs no timer.
    async fn gather(
        &mut self,
        connection: &mut Connection,
        event: Event,
        buffer: &mut Vec<Command>,
    ) -> Result<()> {
        let (answered, submitted) = (self.window.answered(), self.window.submitted());
        self.on_event(connection, event)?;
        let mut quiet = 0;
        for _ in 0..TURNS {
            let before = (self.window.answered(), self.window.submitted());
            while let Link::Open(..) | Link::Shared(_) = connection.link
                && let Some(event) = runtime::at_once(connection.link.event())
            {
                self.on_event(connection, event)?;
            }
            if runtime::at_once(self.commands.recv_many(buffer, DRAIN)).is_some() {
                self.take(buffer);
            }
            let now = (self.window.answered(), self.window.submitted());
            if now.1 - submitted >= now.0 - answered || self.window.has_full_batch() {
                break;
            }
            quiet = if now == before { quiet + 1 } else { 0 };
            if quiet > QUIET_TURNS {
                break;
            }
            runtime::yield_now().await;
        }
        Ok(())
    }

    pub(super) fn failed_attempts(&self) -> MutexGuard<'_, FailedAttempts> {
        self.failed_attempts.lock().expect("nothing panics while holding it")
    }

    /// Takes a new id after a long time without appends, because the log may have forgotten the old
    /// one. With the old id, the next append would be refused; and if its answer were lost, its
    /// effect could not be found out.
    fn renew_after_silence(&mut self, connection: &Connection) {
        let about_to_send = self.window.is_idle() && !self.window.is_empty();
        if self.renewable
            && about_to_send
            && self.window.acknowledged() > 0
            && connection.answered.until(&Moment::now()) > MAX_AGE
        {
            if self.window.may_end() {
                drop(self.client.end_in_background(&self.log, self.id, self.options.incarnation));
            }
            self.renew();
        }
    }

    /// Continues under a new id, from sequence 0.
    pub(super) fn renew(&mut self) {
        self.id = ProducerId::random();
        tracing::debug!(log = self.log, producer = %self.id, "a new producer id");
        self.window.renumber();
    }

    /// Answers all callers with the error, including those that are still in the queue.
    async fn give_up(mut self, error: &Error) {
        tracing::debug!(log = self.log, producer = %self.id, %error, "a producer failed");
        let _ = self.failure.set(error.clone());
        self.window.fail(error);
        self.commands.close();
        while let Some(command) = self.commands.recv().await {
            match command {
                Command::Append(submission) => {
                    let error = window::secondary(error, Effect::None);
                    let _ = submission.caller.answer.send(Err(error));
                }
                Command::Flush(done) => drop(done.send(Err(error.clone()))),
                Command::Close => {}
            }
        }
    }
}
