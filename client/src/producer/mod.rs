//! Producers: appending exactly once and in order, with many batches in flight.
//!
//! - `builder`: settings, and opening a producer
//! - `driver`: the task behind a producer
//! - `window` (no I/O): the unanswered appends, how they are combined, and what refusals mean
//! - `connection`: what the task sends, and how it handles answers and failures; `link`: the stream
//! - `ticket`: the future results of appends
//! - `done`: ending producers, so that logs forget them
//! - `shared`: [`Client::append`], where all callers share one producer for each log

mod builder;
mod connection;
mod done;
mod driver;
mod link;
mod shared;
mod ticket;
mod window;

use std::sync::{
    Arc, Mutex, OnceLock,
    atomic::{AtomicU64, Ordering},
};

use tokio::sync::{Semaphore, mpsc, oneshot, watch};

pub use builder::ProducerBuilder;
pub(crate) use shared::SharedProducers;
pub use ticket::{AppendTicket, ReceiptTicket};

use crate::{
    append::{Appended, IntoBatch, Receipt},
    batch::Batch,
    client::Client,
    errors::{Effect, Error, ErrorKind, Result},
    position::ProducerId,
    runtime::{self, Instant},
    waiting::FailedAttempts,
};
use driver::Command;
use window::{Caller, Submission};

/// Maximum number of batches that a producer can have in flight. A log remembers twice as many batches of each
/// producer, so it can still give the offsets of all of them after a failure.
pub const MAX_BATCHES_IN_FLIGHT: usize = 32;

/// Cost of a submission in addition to its bytes. Limits the number of very small ones.
const OVERHEAD_BYTES: usize = 64;

/// Why a producer can't continue. Set once.
type Failure = Arc<OnceLock<Error>>;

struct Shared {
    log: String,
    incarnation: u64,
    bytes: Arc<Semaphore>,
    max_bytes: usize,
    acknowledged: Arc<AtomicU64>,
    failure: Failure,
    failed_attempts: Arc<Mutex<FailedAttempts>>,
    /// The log's next offset when the producer was opened. `None` if the producer did not look.
    found: Option<u64>,
    /// The producer has looked at the log, and it is a table.
    table: bool,
    commands: mpsc::UnboundedSender<Command>,
    /// Closed when everything is answered and no more appends are accepted.
    ended: watch::Receiver<()>,
}

/// Appends to one log: every record exactly once and in order, whatever happens to connections and
/// leaders. You don't have to wait for an answer before the next append, so many can be in flight.
///
/// ```no_run
/// # use quorate_client::{Client, Effect};
/// # async fn pipelined(client: Client) -> Result<(), quorate_client::Error> {
/// let producer = client.producer("orders").open().await?;
/// let mut tickets = Vec::new();
/// for n in 0..1000 {
///     // Waits only if too many bytes are in flight.
///     tickets.push(producer.append([format!("order {n}")]).await?);
/// }
/// for ticket in tickets {
///     match ticket.await {
///         Ok(appended) => println!("offset {}", appended.first_offset),
///         Err(error) if error.effect() == Effect::None => println!("not appended: {error}"),
///         Err(error) => println!("perhaps appended: {error}"),
///     }
/// }
/// producer.close().await
/// # }
/// ```
///
/// If an append fails, the producer can't continue, and all later appends fail, too. Otherwise the
/// order could change. Open another producer, and look at the [effects](Error::effect) of the
/// errors to find out what to append again.
///
/// Clones are the same producer. When the last one is dropped, everything that was accepted is
/// still delivered in the background. To wait for that, call [`Self::close`].
#[derive(Clone)]
pub struct Producer {
    id: ProducerId,
    shared: Arc<Shared>,
}

impl std::fmt::Debug for Producer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Producer").field("log", &self.shared.log).field("id", &self.id).finish()
    }
}

impl Producer {
    /// Opens the producer `id` of `log`, whose next batch has the sequence `next_sequence`. Short
    /// for [`ProducerBuilder::resume`] and [`ProducerBuilder::open`].
    ///
    /// # Errors
    /// The same as [`ProducerBuilder::open`].
    pub async fn resume(
        client: &Client,
        log: &str,
        id: ProducerId,
        next_sequence: u64,
    ) -> Result<Self> {
        client.producer(log).resume(id, next_sequence).open().await
    }

    /// Returns the id with which the producer started.
    ///
    /// If the id was random, the producer takes another one when the log has forgotten the first.
    /// That happens after a day without appends.
    #[must_use]
    pub fn id(&self) -> ProducerId {
        self.id
    }

    /// Returns the name of the log.
    #[must_use]
    pub fn log(&self) -> &str {
        &self.shared.log
    }

    /// Returns the incarnation of the log that the producer appends to.
    #[must_use]
    pub fn incarnation(&self) -> u64 {
        self.shared.incarnation
    }

    /// Returns the sequence after the last acknowledged batch, where [`Self::resume`] can continue.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Acquire)
    }

    /// Returns whether the records were in the log before this producer was opened, so an earlier
    /// run has appended them. [`Appended::deduplicated`] does not tell that: it is also `true` if
    /// this producer sent the records twice, because the first answer was lost.
    ///
    /// ```no_run
    /// # use quorate_client::{Batch, Producer};
    /// # async fn count(producer: Producer, batches: Vec<Batch>) -> Result<(), quorate_client::Error> {
    /// let mut already = 0;
    /// for batch in batches {
    ///     let records = batch.record_count();
    ///     let appended = producer.append_batch(batch).await?.await?;
    ///     already += if producer.was_there(&appended) { records } else { 0 };
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn was_there(&self, appended: &Appended) -> bool {
        match self.shared.found {
            Some(next_offset) => appended.first_offset < next_offset,
            // The incarnation was given, so the producer did not look at the log.
            None => appended.deduplicated,
        }
    }

    /// Returns why the producer has failed, if it has.
    #[must_use]
    pub fn failure(&self) -> Option<&Error> {
        self.shared.failure.get()
    }

    /// Accepts records and returns a ticket. Await the ticket to get the result.
    ///
    /// This method waits only if too many bytes are in flight
    /// ([`ProducerBuilder::max_bytes_in_flight`]). If its future is dropped before it is ready,
    /// nothing is appended. Dropping the ticket does not stop the append.
    ///
    /// The records of one call get consecutive offsets. Records of several calls may be combined
    /// into one batch.
    ///
    /// # Errors
    /// All of them have [`Effect::None`]:
    /// - [`Invalid`](ErrorKind::Invalid) if there is no record, or if a limit is exceeded
    /// - the producer has failed or was closed
    pub async fn append(&self, records: impl IntoBatch) -> Result<AppendTicket> {
        self.submit(records.into_batch()?, false, runtime::now(), None).await
    }

    /// Like [`Self::append`], but the ticket also reports which nodes have the records on disk.
    ///
    /// # Errors
    /// The same as [`Self::append`].
    pub async fn append_with_receipt(&self, records: impl IntoBatch) -> Result<ReceiptTicket> {
        self.submit_with_receipt(records.into_batch()?, false).await
    }

    /// Accepts a batch that is not combined with other records, so that it gets the next sequence
    /// for itself.
    ///
    /// With this method, a program can copy an input exactly once, even if it crashes and runs
    /// again. It has to divide the input into the same batches each time, and to append them under
    /// the same producer id from sequence 0 ([`Self::resume`]). For a batch that the log already
    /// has, the ticket returns one of these:
    /// - the original offsets, with [`Appended::deduplicated`], if it is among the last 64 batches
    /// - the error [`SequenceStale`](ErrorKind::SequenceStale) with [`Effect::Applied`], if it is
    ///   older; the producer continues, and [`Error::next_sequence`] is the first sequence that the
    ///   log does not have, where you can resume another producer to save time
    ///
    /// # Errors
    /// The producer has failed or was closed. The batch is not appended.
    pub async fn append_batch(&self, batch: Batch) -> Result<AppendTicket> {
        self.submit(batch, true, runtime::now(), None).await
    }

    /// Like [`Self::append_batch`], but the ticket also reports which nodes have the batch on disk.
    ///
    /// # Errors
    /// The same as [`Self::append_batch`].
    pub async fn append_batch_with_receipt(&self, batch: Batch) -> Result<ReceiptTicket> {
        self.submit_with_receipt(batch, true).await
    }

    async fn submit_with_receipt(&self, batch: Batch, exact: bool) -> Result<ReceiptTicket> {
        let (sender, receipt) = oneshot::channel();
        let ticket = self.submit(batch, exact, runtime::now(), Some(sender)).await?;
        Ok(ReceiptTicket { ticket, receipt })
    }

    /// `at` is when the caller began to wait. The delivery timeout counts from then.
    async fn submit(
        &self,
        batch: Batch,
        exact: bool,
        at: Instant,
        receipt: Option<oneshot::Sender<Receipt>>,
    ) -> Result<AppendTicket> {
        let shared = &self.shared;
        self.check_usable()?;
        // A batch that is larger than the whole limit may be in flight alone.
        let cost = (batch.bytes().len() + OVERHEAD_BYTES).min(shared.max_bytes);
        let cost = u32::try_from(cost).expect("the bound is below 4 GiB");
        let bytes = shared.bytes.clone().acquire_many_owned(cost).await;
        let bytes = bytes.expect("the semaphore is never closed");
        let (answer, receiver) = oneshot::channel();
        let caller = Caller { answer, receipt, _bytes: bytes };
        let submission = Submission { batch, exact, at, caller };
        if shared.commands.send(Command::Append(submission)).is_err() {
            self.check_usable()?;
            return Err(closed());
        }
        Ok(AppendTicket { receiver })
    }

    fn check_usable(&self) -> Result<()> {
        match self.failure() {
            Some(error) => Err(window::secondary(error, Effect::None)),
            None if self.shared.commands.is_closed() => Err(closed()),
            None => Ok(()),
        }
    }

    /// Waits until all earlier appends are answered.
    ///
    /// # Errors
    /// The producer has failed. The tickets have the result of each append.
    pub async fn flush(&self) -> Result<()> {
        let (done, answer) = oneshot::channel();
        if self.shared.commands.send(Command::Flush(done)).is_ok()
            && let Ok(result) = answer.await
        {
            return result;
        }
        self.ended().await
    }

    /// Waits until all earlier appends are answered, and closes the producer and its clones.
    ///
    /// The log then forgets the producer, unless you have chosen its id
    /// ([`ProducerBuilder::resume`]): in that case, call [`Client::end_producer`] when nothing will
    /// be repeated.
    ///
    /// # Errors
    /// The producer has failed. The tickets have the result of each append.
    pub async fn close(&self) -> Result<()> {
        // If this fails, the producer is closed already, but may still have to deliver appends.
        let _ = self.shared.commands.send(Command::Close);
        self.ended().await
    }

    /// Adds to `error` what the producer is waiting for.
    fn explain(&self, error: Error) -> Error {
        self.shared.failed_attempts.lock().expect("nothing panics while holding it").explain(error)
    }

    async fn ended(&self) -> Result<()> {
        let mut ended = self.shared.ended.clone();
        while ended.changed().await.is_ok() {}
        self.failure().cloned().map_or(Ok(()), Err)
    }
}

fn closed() -> Error {
    Error::new(ErrorKind::ShuttingDown, false, Effect::None, "the producer was closed")
}
