//! Sends the batches of an input and waits for the answers.

use std::{cell::RefCell, time::Duration};

use quorate_client::{AppendTicket, Error, ErrorKind, Producer};
use quorate_kit::{
    exit::Failure,
    input::batches::{Batches, InputBatch, InputError},
    output::{progress::Progress, units},
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::Instant,
};

use super::{resume::Begin, tally::Tally};

/// How many batches to read ahead, so that sending never waits for the disk.
const READ_AHEAD: usize = 8;

/// How many batches may be unanswered. The producer limits their bytes.
const UNANSWERED: usize = 256;

/// The input, as batches.
pub type Input = Batches<'static>;

/// Why the input was not appended completely.
#[derive(Debug)]
pub enum Stop {
    /// The producer's batches in the log are not the input's first ones. Nothing new was sent.
    Differs(Failure),
    /// The input has an invalid record.
    Input(Failure),
    /// Any other reason.
    Failed(Failure),
}

impl<E: Into<Failure>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

impl Stop {
    /// For an error of the input.
    pub fn input(error: &InputError, name: &str) -> Self {
        let failure = Failure::refused(format!("{name}: {error}")).because(error.cause());
        let failure = Failure { advice: error.advice(), ..failure };
        if error.is_about_content() { Self::Input(failure) } else { Self::Failed(failure) }
    }

    pub fn into_failure(self) -> Failure {
        match self {
            Self::Differs(failure) | Self::Input(failure) | Self::Failed(failure) => failure,
        }
    }
}

/// A batch that was sent, until it is answered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sent {
    /// The producer's sequence number.
    pub sequence: u64,
    /// How many records of the input are before it.
    pub first_record: u64,
    /// How many records it has.
    pub records: u32,
    /// How many records of the input have a key, up to its end.
    pub keyed: u64,
    /// How many bytes of the input are read at its end.
    pub input_end: u64,
    /// The checksum of the input up to its end.
    pub crc32c: u32,
    /// Whether the log had it before this run.
    pub known: bool,
}

impl Sent {
    /// For a batch that is about to be sent.
    pub fn of(batch: &InputBatch, known: bool) -> Self {
        let &InputBatch { sequence, first_record, records, keyed, input_end, crc32c, .. } = batch;
        Self { sequence, first_record, records, keyed, input_end, crc32c, known }
    }
}

/// Appends an input.
pub struct Pump<'a> {
    /// Sends the batches.
    pub producer: Producer,
    /// Where to start.
    pub begin: Begin,
    /// The highest number of records per second.
    pub rate: Option<u64>,
    /// Counts acknowledgements.
    pub tally: &'a RefCell<Tally>,
    /// Shows them.
    pub progress: &'a Progress,
    /// When it becomes true, nothing more is sent. Outstanding answers are still waited for.
    pub stopped: watch::Receiver<bool>,
}

pub type Queue = mpsc::Receiver<Result<InputBatch, InputError>>;

impl Pump<'_> {
    /// Runs until the whole input is acknowledged.
    ///
    /// # Errors
    /// The first failure. Later batches are not acknowledged either.
    pub async fn run(self, input: Input, name: &str) -> Result<(), Stop> {
        let queue = read(input)?;
        let (tickets, answers) = mpsc::channel(UNANSWERED);
        let (same, compared) = oneshot::channel();
        self.tally.borrow_mut().start();
        let mut stopped = self.stopped.clone();
        let sending = async {
            tokio::select! {
                biased;
                // An error means that nobody can stop it any more.
                Ok(_) = stopped.wait_for(|stopped| *stopped) => Ok(None),
                sent = self.send(queue, name, tickets, compared) => sent.map(Some),
            }
        };
        let (sent, answered) = tokio::join!(sending, self.wait(answers, same));
        // If both failed, sending failed because of the answer.
        answered?;
        let batches = sent?;
        self.producer.close().await?;
        match (self.begin.known, batches) {
            (Some(known), Some(batches)) if known > batches => {
                Err(Stop::Differs(Failure::refused(format!(
                    "the log has {known} batches of this producer, but the input has only {batches}"
                ))))
            }
            _ => Ok(()),
        }
    }

    /// Sends the input, and returns the number of its batches.
    async fn send(
        &self,
        mut queue: Queue,
        name: &str,
        tickets: mpsc::Sender<(Sent, AppendTicket)>,
        compared: oneshot::Receiver<()>,
    ) -> Result<u64, Stop> {
        let mut compared = self.begin.compares().then_some(compared);
        let mut pace = Pace::new(self.rate);
        let mut batches = self.begin.before;
        let mut repeated = Vec::new();
        loop {
            let next = tokio::select! {
                next = queue.recv() => next,
                // An append was refused. Report that now: there may never be more input.
                () = tickets.closed() => return Ok(batches),
            };
            let Some(batch) = next else { return Ok(batches) };
            let batch = batch.map_err(|e| Stop::input(&e, name))?;
            batches += 1;
            let known = self.begin.known.is_some_and(|known| batch.sequence < known);
            let sent = Sent::of(&batch, known);
            if batch.sequence < self.begin.sequence {
                self.progress.skipped(sent.input_end);
                let records = sent.first_record + u64::from(sent.records);
                self.tally.borrow_mut().skipped(records, sent.keyed, sent.input_end);
                continue;
            }
            if known {
                repeated.push((sent.records, batch.batch.crc32c()));
                if Some(batches) == self.begin.known
                    && self.begin.sequence > 0
                    && is_ambiguous(&repeated)
                {
                    return Err(Stop::Differs(Failure::refused(
                        "this producer's last batches are too similar to locate in the input",
                    )));
                }
            }
            // Sends nothing new before the log has confirmed that the old batches are the same. If it
            // refused one of them, the next new one would still have the right number.
            if !known
                && let Some(compared) = compared.take()
                && compared.await.is_err()
            {
                return Ok(batches);
            }
            pace.wait_for(sent.records).await;
            // Reserves the slot for its answer first, so that every batch that is sent is also counted,
            // even if this future is dropped while it waits.
            let Ok(slot) = tickets.reserve().await else { return Ok(batches) };
            let ticket = self.producer.append_batch(batch.batch).await?;
            self.tally.borrow_mut().sent(&sent);
            slot.send((sent, ticket));
        }
    }

    /// Waits for the answers, which arrive in order.
    async fn wait(
        &self,
        mut answers: mpsc::Receiver<(Sent, AppendTicket)>,
        same: oneshot::Sender<()>,
    ) -> Result<(), Stop> {
        let mut same = Some(same);
        while let Some((sent, ticket)) = answers.recv().await {
            let appended = ticket.await.map_err(|error| refusal(error, &sent))?;
            let mut tally = self.tally.borrow_mut();
            tally.acknowledged(&sent, &appended);
            self.progress.at(sent.input_end, tally.records());
            if self.begin.known == Some(sent.sequence + 1)
                && let Some(same) = same.take()
            {
                // Nobody waits for it if the input ended here.
                let _ = same.send(());
            }
        }
        Ok(())
    }
}

/// Whether these batches of the log (number of records, checksum) could also be earlier ones of the
/// input. If a file grew by one large record before each run, the log may have the same batches as the
/// rule makes, but with other numbers (see [`Batches::end_late`]); equal records would hide that.
fn is_ambiguous(batches: &[(u32, u32)]) -> bool {
    let mut checksums: Vec<u32> = batches.iter().map(|(_, checksum)| *checksum).collect();
    checksums.sort_unstable();
    checksums.dedup();
    batches.iter().all(|(records, _)| *records == 1) && checksums.len() < batches.len()
}

fn refusal(error: Error, sent: &Sent) -> Stop {
    if error.kind() != ErrorKind::SequenceReused {
        return error.into();
    }
    let what = differs(sent.first_record, u64::from(sent.records));
    Stop::Differs(Failure { what, ..error.into() })
}

/// The message for records that are not the same as the log's.
pub fn differs(before: u64, records: u64) -> String {
    format!(
        "records {} to {} are not those that this producer has appended",
        units::grouped(before + 1),
        units::grouped(before + records)
    )
}

/// Reads on a separate thread: a pipe or a terminal can block without limit, and the program must be
/// able to end meanwhile.
pub fn read(mut input: Input) -> Result<Queue, Failure> {
    let (batches, queue) = mpsc::channel(READ_AHEAD);
    let read = move || {
        loop {
            let (item, last) = match input.next_batch() {
                Ok(Some(batch)) => (Ok(batch), false),
                Ok(None) => return,
                Err(error) => (Err(error), true),
            };
            // The receiver is gone if sending failed.
            if batches.blocking_send(item).is_err() || last {
                return;
            }
        }
    };
    let thread = std::thread::Builder::new().name("input".into()).spawn(read);
    thread.map_err(|e| Failure::refused(format!("can't start a thread: {e}")))?;
    Ok(queue)
}

/// Limits the rate.
struct Pace {
    rate: Option<u64>,
    started: Instant,
    records: u64,
}

impl Pace {
    fn new(rate: Option<u64>) -> Self {
        Self { rate, started: Instant::now(), records: 0 }
    }

    /// Waits until this many records may be sent.
    async fn wait_for(&mut self, records: u32) {
        let Some(rate) = self.rate else { return };
        let due = Duration::from_secs_f64(self.records as f64 / rate as f64);
        tokio::time::sleep_until(self.started + due).await;
        self.records += u64::from(records);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_is_kept() {
        let mut pace = Pace::new(Some(100));
        let began = Instant::now();
        for _ in 0..11 {
            pace.wait_for(50).await;
        }
        // The first batch is sent at once; each other one waits for the time of those before it.
        assert_eq!(began.elapsed().as_millis() / 10, 500);
    }
}
