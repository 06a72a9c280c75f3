//! The outbox: records are staged in a local folder, and delivered whenever the cluster can be reached.
//!
//! `format`, `files` and `store` are the folder, and `folder` reads it from outside. `deliver` moves
//! its batches into the log. `refusal` finds the records that the log won't take, and `aside` keeps
//! them. `origin` replaces a cursor that a promotion or a restore has lost. `repair` gives up
//! damaged batches, and `salvage` finds the intact ones for it.

mod aside;
mod deliver;
mod error;
mod files;
mod folder;
mod format;
mod origin;
mod refusal;
mod repair;
mod salvage;
mod store;

use std::{
    collections::VecDeque,
    ops::Range,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::sync::{oneshot, watch};

use self::{
    deliver::Deliverer,
    error::Result,
    format::{Manifest, Mark},
    store::Store,
};
pub use self::{
    error::OutboxError,
    folder::{OutboxFolder, SetAside},
    repair::OutboxRepair,
};
use crate::{Appended, Client, Error, IntoBatch, runtime};

/// Settings for an [`Outbox`]; from [`Client::outbox`].
#[derive(Clone, Debug)]
#[must_use]
pub struct OutboxBuilder {
    client: Client,
    dir: PathBuf,
    log: String,
    max_bytes: u64,
    keep_delivered: u64,
    writer_epoch: Option<u64>,
    recover: bool,
    split_batches: bool,
    skip_refused: bool,
    simulated: bool,
    #[cfg(feature = "planted")]
    planted: Option<String>,
}

impl Client {
    /// Prepares an [`Outbox`] for `log` in the folder `dir`, which is created if necessary.
    pub fn outbox(&self, dir: impl Into<PathBuf>, log: &str) -> OutboxBuilder {
        OutboxBuilder {
            client: self.detached(),
            dir: dir.into(),
            log: log.to_owned(),
            max_bytes: 256 << 20,
            keep_delivered: 1 << 20,
            writer_epoch: None,
            recover: false,
            split_batches: false,
            skip_refused: false,
            simulated: false,
            #[cfg(feature = "planted")]
            planted: None,
        }
    }
}

impl OutboxBuilder {
    /// Limits the size of the batches in the folder. Each takes 45 bytes more than its records. Default: 256 MiB.
    pub fn max_bytes(self, max_bytes: u64) -> Self {
        Self { max_bytes, ..self }
    }

    /// Keeps this many bytes of delivered batches while there is space, to send them again if a forced promotion
    /// loses them. Default: 1 MiB.
    pub fn keep_delivered(self, bytes: u64) -> Self {
        Self { keep_delivered: bytes, ..self }
    }

    /// Appends with this writer epoch, from [`Client::fence`].
    pub fn writer_epoch(self, epoch: u64) -> Self {
        Self { writer_epoch: Some(epoch), ..self }
    }

    /// Continues under a new cursor instead of stopping with [`OutboxError::Diverged`],
    /// [`OutboxError::ProgressLost`] or [`OutboxError::Lost`], and accepts a folder of another log. Batches that are
    /// not known to be delivered are sent, so **the log may get them twice**. Use it once, after such an error.
    pub fn recover(self, recover: bool) -> Self {
        Self { recover, ..self }
    }

    /// Sets aside only the records that the log can never accept, and delivers the rest of their
    /// batch. By default, the records of one [`Outbox::stage`] are delivered or set aside together.
    pub fn split_batches(self, split_batches: bool) -> Self {
        Self { split_batches, ..self }
    }

    /// Also sets aside batches that the log might accept later: those that exceed the limits of a
    /// full log or table, or a storage quota, or that need a newer release.
    pub fn skip_refused(self, skip_refused: bool) -> Self {
        Self { skip_refused, ..self }
    }

    /// Locks and checks the folder, cuts off a batch that a crash has left incomplete, and starts delivering in the
    /// background. It needs no network.
    ///
    /// # Errors
    /// [`OutboxError::Locked`], [`OutboxError::Unusable`], [`OutboxError::Damaged`], [`OutboxError::Io`]
    pub async fn open(self) -> Result<Outbox> {
        let settings = self.clone();
        let store = blocking(self.simulated, move || Store::open(settings)).await?;
        let mut status = OutboxStatus {
            verified: store.manifest.incarnation.is_none(),
            ..OutboxStatus::default()
        };
        status.update(&store);
        let reported = AtomicU64::new(status.set_aside);
        let open =
            Mutex::new(Some(Open { store, keep: self.keep_delivered, waiters: VecDeque::new() }));
        let shared = Arc::new(Shared { settings: self, open, status: watch::Sender::new(status) });
        let (task, running) = watch::channel(());
        let outbox = Outbox { shared: shared.clone(), task, reported };
        runtime::spawn(async move {
            let mut deliverer = Deliverer::new(shared.clone());
            tokio::select! {
                biased;
                _ = stopped(shared.status.subscribe()) => {}
                error = deliverer.run() => {
                    tracing::warn!(log = shared.settings.log, %error, "an outbox has stopped delivering");
                    shared.stop(error);
                }
            }
            deliverer.end_producer();
            drop(running);
        });
        Ok(outbox)
    }

    /// For simulations: uses no threads, and does not sync.
    #[doc(hidden)]
    pub fn simulated(self) -> Self {
        Self { simulated: true, ..self }
    }
}

#[cfg(feature = "planted")]
static PLANTED: std::sync::OnceLock<String> = std::sync::OnceLock::new();

/// Switches a fault on for the rest of the process, to prove that tests find it.
#[cfg(feature = "planted")]
pub fn plant(fault: String) {
    PLANTED.get_or_init(|| fault);
}

#[cfg(feature = "planted")]
impl OutboxBuilder {
    /// Switches a fault on for this outbox.
    pub fn planted(self, fault: &str) -> Self {
        Self { planted: Some(fault.to_owned()), ..self }
    }

    fn is_planted(&self, fault: &str) -> bool {
        self.planted.as_ref().or(PLANTED.get()).is_some_and(|planted| planted == fault)
    }
}

/// The state of an [`Outbox`]. Records are counted from the creation of its folder.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct OutboxStatus {
    /// The number of records that were staged, including delivered ones.
    pub staged: u64,
    /// How many of them are known to be in the log, or were set aside.
    pub delivered: u64,
    /// The number of refused records in the folder; see [`OutboxFolder::set_aside`].
    pub set_aside: u64,
    /// The size of the batches in the folder.
    pub bytes: u64,
    /// The size of the incomplete batch that was cut off when the folder was opened.
    pub repaired_bytes: u64,
    /// Why the last attempt to deliver failed. There will be another one.
    pub waiting: Option<Error>,
    /// Why nothing more is delivered until the outbox is reopened.
    pub stopped: Option<OutboxError>,
    /// Whether `delivered` was compared with the log, which may have lost records.
    verified: bool,
    last_refusal: String,
}

impl OutboxStatus {
    fn update(&mut self, store: &Store) {
        (self.staged, self.delivered) = (store.end.records, store.manifest.delivered.records);
        (self.bytes, self.repaired_bytes) = (store.bytes(), store.repaired_bytes);
        self.set_aside = store.aside.records;
        self.last_refusal.clone_from(&store.aside.last_reason);
    }
}

/// Stages records on the local disk, and delivers them to one log exactly once and in order, after any time offline.
///
/// ```no_run
/// # async fn sell(client: quorate_client::Client) -> Result<(), quorate_client::OutboxError> {
/// let outbox = client.outbox("/var/lib/till", "sales").open().await?;
/// let staged = outbox.stage(["sale 17"]).await?; // On this disk only.
/// staged.delivered().await?; // In the log.
/// outbox.close().await;
/// # Ok(())
/// # }
/// ```
///
/// Its progress is the state of a cursor named `_progress.ID` on the log, which needs only permission to append.
/// It waits while the log is unreachable,
/// full, read-only or too far ahead of its mirror. To follow the log to another site, reopen the folder with a
/// client of that site.
pub struct Outbox {
    shared: Arc<Shared>,
    /// The delivering task holds the receiver.
    task: watch::Sender<()>,
    /// [`OutboxStatus::set_aside`] at the last flush.
    reported: AtomicU64,
}

impl Outbox {
    /// Writes the records to the folder and syncs it: all or none. **They are not in the log yet.** If this future
    /// is dropped, they may still be staged.
    ///
    /// # Errors
    /// [`OutboxError::Full`], [`OutboxError::Io`], [`OutboxError::Closed`]; [`OutboxError::Refused`] for an invalid batch.
    pub async fn stage(&self, records: impl IntoBatch) -> Result<Staged> {
        let (batch, status) = (records.into_batch()?, self.shared.status.subscribe());
        let stage = self.shared.disk(move |open| {
            let first = open.store.end.records;
            open.store.append(batch)?;
            let (records, (sender, answer)) = (first..open.store.end.records, oneshot::channel());
            open.waiters.push_back((records.clone(), sender));
            Ok(Staged { records, answer, status })
        });
        stage.await
    }

    /// Waits, without a time limit, until the log has everything that was staged before, also by earlier runs.
    ///
    /// # Errors
    /// Delivery has stopped; see [`OutboxStatus::stopped`]. [`OutboxError::SetAside`] if the log has
    /// everything except for records that were set aside since the last flush.
    pub async fn flush(&self) -> Result<()> {
        let mut status = self.shared.status.subscribe();
        let staged = status.borrow().staged;
        let is_done = |status: &OutboxStatus| status.verified && status.delivered >= staged;
        let status = status.wait_for(|status| is_done(status) || status.stopped.is_some()).await;
        let status = status.map_err(|_| OutboxError::Closed)?;
        status.stopped.clone().filter(|_| !is_done(&status)).map_or(Ok(()), Err)?;
        let reported = self.reported.fetch_max(status.set_aside, Ordering::Relaxed);
        match status.set_aside.saturating_sub(reported) {
            0 => Ok(()),
            records => Err(OutboxError::SetAside { records, reason: status.last_refusal.clone() }),
        }
    }

    /// Returns how long ago a transfer advanced on a slow line, where one append can take minutes.
    #[must_use]
    pub fn since_progress(&self) -> Option<Duration> {
        let OutboxBuilder { client, log, .. } = &self.shared.settings;
        let leader = client.writer(log);
        client.shared.transport_to(&leader).since_progress(&leader)
    }

    /// Returns how much is staged and delivered, and what delivery is waiting for.
    #[must_use]
    pub fn status(&self) -> OutboxStatus {
        self.shared.status.borrow().clone()
    }

    /// Stops delivering and unlocks the folder. It does not wait for deliveries: see [`Self::flush`].
    pub async fn close(&self) {
        self.shared.stop(OutboxError::Closed);
        self.task.closed().await;
        let shared = self.shared.clone();
        blocking(shared.settings.simulated, move || {
            drop(shared.open.lock().map(|mut open| open.take()))
        })
        .await;
    }
}

impl Drop for Outbox {
    fn drop(&mut self) {
        self.shared.stop(OutboxError::Closed);
    }
}

type Delivery = Result<Option<Appended>>;

/// Records that are on the local disk; from [`Outbox::stage`]. Dropping it does not affect their delivery.
#[derive(Debug)]
pub struct Staged {
    records: Range<u64>,
    answer: oneshot::Receiver<Delivery>,
    status: watch::Receiver<OutboxStatus>,
}

impl Staged {
    /// Returns their numbers within the outbox, from 0. These are not offsets.
    #[must_use]
    pub fn records(&self) -> Range<u64> {
        self.records.clone()
    }

    /// Waits, without a time limit, until they are in the log, and returns where. `None` means that they are in the
    /// log at unknown offsets: the answer was lost, and the log could not repeat it.
    ///
    /// # Errors
    /// Delivery has stopped; see [`OutboxStatus::stopped`]. The records stay staged.
    /// [`OutboxError::SetAside`] if the log has refused them.
    pub async fn delivered(self) -> Result<Option<Appended>> {
        tokio::select! {
            biased;
            Ok(delivery) = self.answer => delivery,
            error = stopped(self.status) => Err(error),
        }
    }
}

async fn stopped(mut status: watch::Receiver<OutboxStatus>) -> OutboxError {
    let status = status.wait_for(|status| status.stopped.is_some()).await;
    status.ok().and_then(|status| status.stopped.clone()).unwrap_or(OutboxError::Closed)
}

/// All file I/O goes through here.
async fn blocking<T: Send + 'static>(
    in_place: bool,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if in_place {
        return work();
    }
    match tokio::task::spawn_blocking(work).await.map_err(tokio::task::JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and will drop this future.
        Err(Err(_)) => std::future::pending().await,
    }
}

struct Shared {
    settings: OutboxBuilder,
    open: Mutex<Option<Open>>,
    status: watch::Sender<OutboxStatus>,
}

impl Shared {
    /// Works on the folder, and publishes the new status even if the caller has gone.
    async fn disk<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&mut Open) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let this = self.clone();
        let work = move || {
            let mut open = this.open.lock().expect("nothing panics while holding it");
            let open = open.as_mut().ok_or(OutboxError::Closed)?;
            let result = work(open);
            this.status.send_modify(|status| status.update(&open.store));
            result
        };
        blocking(self.settings.simulated, work).await
    }

    fn stop(&self, error: OutboxError) {
        self.status.send_modify(|status| status.stopped = status.stopped.take().or(Some(error)));
    }
}

struct Open {
    store: Store,
    keep: u64,
    waiters: VecDeque<(Range<u64>, oneshot::Sender<Delivery>)>,
}

impl Open {
    /// The log has everything up to `delivered`. `append`: the number of the last append's first record, and its answer.
    fn confirm(
        &mut self,
        delivered: Mark,
        incarnation: u64,
        append: Option<(u64, Appended)>,
    ) -> Result<()> {
        let manifest = self.store.manifest.clone();
        self.store.save(Manifest { delivered, incarnation: Some(incarnation), ..manifest })?;
        let done = self.waiters.partition_point(|(records, _)| records.end <= delivered.records);
        for (records, waiter) in self.waiters.drain(..done) {
            let aside = &self.store.aside;
            let delivery = match aside.count(records.clone()) {
                0 => Ok(append.as_ref().map(|(first, appended)| {
                    let earlier = records.start - first - aside.count(*first..records.start);
                    let first_offset = appended.first_offset + earlier;
                    let next_offset = first_offset + (records.end - records.start);
                    Appended { first_offset, next_offset, ..appended.clone() }
                })),
                records => {
                    Err(OutboxError::SetAside { records, reason: aside.last_reason.clone() })
                }
            };
            // Nobody has to wait.
            let _ = waiter.send(delivery);
        }
        self.store.reclaim(self.keep)
    }
}
