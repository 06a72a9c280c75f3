//! Working on the records of a log with others, or after a restart: claims, reads, renews and
//! acknowledges.
//!
//! - `builder`: settings.
//! - `claimant`: gets the deliveries of one log; `work`: claims its records and reads them.
//! - `partitions`: gets the deliveries of a topic, from a task for each `partition`; `turn`: keeps
//!   their last attempts apart.
//! - `keeper`: acknowledges and renews in the background.
//! - `progress`: which records the program has begun; `retry_delay`: how long a failed one waits.
//! - `results`: appends results and dead letters.
//! - `size`: how many records to claim.
//! - `outage`: waits while the cluster is unavailable.
//! - `missed`: reports records that were trimmed unread.

mod builder;
mod claimant;
mod keeper;
mod missed;
mod outage;
mod partition;
mod partitions;
mod progress;
mod results;
mod retry_delay;
mod size;
mod turn;
mod work;

use std::{collections::HashMap, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;

pub use self::{
    builder::Consume,
    partitions::TopicEvent,
    progress::Jobs,
    retry_delay::{MAX_DELAY, RetryDelay},
};
use self::{
    claimant::Claimant,
    keeper::{Back, Keeper, Lost},
    partitions::Partitions,
    progress::{Loops, Progress},
};
use crate::{
    cursors::Missed,
    errors::Result,
    position::ProducerId,
    runtime,
    stored::{ReadBatch, ReadRecord},
};

/// How long a call about one partition may keep a topic's worker from the other partitions.
const PARTITION_TIMEOUT: Duration = Duration::from_secs(2);

/// Where the records of a claim come from.
#[derive(Debug, Default)]
struct Origin {
    log: String,
    partition: u32,
    incarnation: u64,
}

/// Records to work on.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Delivery {
    /// The records; see [`Self::records`].
    pub batch: ReadBatch,
    /// How often the first one was delivered, including this time.
    pub deliveries: u32,
    claim: u64,
    ordered: bool,
    lost: Lost,
    origin: Arc<Origin>,
    /// All deliveries of a claim share it.
    progress: Progress,
    state: Bytes,
}

impl Delivery {
    /// The records, one by one. They end early if the claim is lost, because another worker then has the rest.
    /// On an ordered cursor or a topic, they also end when one is given back, so that no later record overtakes it.
    ///
    /// On a shared cursor, they end once the claim has taken a second, and idle workers get the rest. That applies if
    /// the consumer has a [time limit](Consume::job_timeout), or has acknowledged records and never appended results.
    pub fn records(&self) -> impl Iterator<Item = Result<ReadRecord>> + Send + use<> {
        let lost = self.lost.clone();
        let mut jobs = self.progress.jobs(self.batch.offsets(), None);
        self.batch.records().take_while(move |_| !lost.get() && jobs.next().is_some())
    }

    /// The offsets of the same records, for a program that reads [`Self::batch`] itself. Take each one when its work
    /// begins. They don't end when the claim is lost. On a shared cursor, they always end once the claim has taken a
    /// second, so append results only for those that you got.
    #[must_use]
    pub fn jobs(&self) -> Jobs {
        self.progress.jobs(self.batch.offsets(), Some(Loops::Agreed))
    }

    /// Whether the claim is known to be lost: another worker took over, or the cursor was moved or deleted. The worker
    /// finds out with its next acknowledgement or renewal; [`Consumer::confirm`] waits for those.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lost.get()
    }

    /// How often the record at `offset` was delivered, including this time. An ordered cursor counts only for its
    /// first unacknowledged record.
    #[must_use]
    pub fn attempts(&self, offset: u64) -> u32 {
        if self.ordered && offset != self.batch.offsets().start { 1 } else { self.deliveries }
    }

    /// The partition that the records come from; 0 unless the consumer is a topic's.
    #[must_use]
    pub fn partition(&self) -> u32 {
        self.origin.partition
    }

    /// The log that the records come from.
    #[must_use]
    pub fn log(&self) -> &str {
        &self.origin.log
    }

    /// The state of that log's cursor before this delivery; see [`Consumer::set_state`].
    #[must_use]
    pub fn state(&self) -> &Bytes {
        &self.state
    }

    /// The number of the claim. Several deliveries can belong to one claim.
    #[must_use]
    pub fn claim(&self) -> u64 {
        self.claim
    }
}

enum Source {
    Log(Box<Claimant>),
    Topic(Partitions),
}

/// Works on a log or a topic; from [`Consume::open`].
///
/// Call [`Self::close`] at the end, so that others can take over at once. If the consumer is just dropped, they have to
/// wait for its lease to expire.
pub struct Consumer {
    settings: Consume,
    source: Source,
    /// Of the partition that a topic's consumer has delivered last.
    state: Bytes,
    /// For [`Self::append`]: by log.
    producers: HashMap<String, (ProducerId, u64)>,
}

impl std::fmt::Debug for Consumer {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").field("settings", &self.settings).finish_non_exhaustive()
    }
}

impl Consumer {
    /// Returns the records that were trimmed, explicitly or by retention, before any worker processed them. Covers the
    /// time since the last call. For a topic, it is the sum of all partitions.
    pub fn missed(&mut self) -> Option<Missed> {
        match &mut self.source {
            Source::Log(claimant) => claimant.missed.take(),
            Source::Topic(partitions) => partitions.take_missed(),
        }
    }

    /// The partitions that are assigned to this worker, in order. A log is partition 0.
    #[must_use]
    pub fn partitions(&self) -> Vec<u32> {
        match &self.source {
            Source::Log(_) => vec![0],
            Source::Topic(partitions) => partitions.assigned(),
        }
    }

    fn keeper(&self, delivery: &Delivery) -> Arc<Keeper> {
        match &self.source {
            Source::Log(claimant) => claimant.keeper.clone(),
            Source::Topic(partitions) => partitions.keeper(delivery.partition()),
        }
    }

    fn keepers(&self) -> Vec<Arc<Keeper>> {
        match &self.source {
            Source::Log(claimant) => vec![claimant.keeper.clone()],
            Source::Topic(partitions) => partitions.keepers(),
        }
    }

    /// Delivers nothing more under the claim of this delivery.
    fn stop(&mut self, delivery: &Delivery) {
        match &mut self.source {
            Source::Log(claimant) => claimant.stop(delivery.claim),
            Source::Topic(_) => self.keeper(delivery).withdraw(delivery.claim),
        }
    }

    /// Returns the state that any worker last stored with [`Self::set_state`]. Each partition of a
    /// topic has its own, and this is the state of the last delivery's partition.
    #[must_use]
    pub fn state(&self) -> &Bytes {
        match &self.source {
            Source::Log(claimant) => &claimant.state,
            Source::Topic(_) => &self.state,
        }
    }

    /// Waits for the next records. What is neither acknowledged nor given back stays with this worker for
    /// as long as it lives. It waits out an outage of any length: see [`Consume::on_outage`].
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// - [`ClaimLost`](crate::ErrorKind::ClaimLost) if others have taken over, because this worker was silent
    ///   for longer than its lease. Discard the unacknowledged records, and call this method again.
    ///   A topic's consumer continues instead, and only [`Delivery::is_lost`] shows the loss.
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound) if the log was deleted
    /// - [`CursorNotFound`](crate::ErrorKind::CursorNotFound) if the cursor was deleted
    pub async fn next(&mut self) -> Result<Delivery> {
        let delivery = match &mut self.source {
            Source::Log(claimant) => {
                let delivery = claimant.receive().await?;
                claimant.keeper.untried_from(delivery.claim, delivery.batch.offsets().end);
                delivery
            }
            Source::Topic(partitions) => {
                let delivery = partitions.next().await?;
                self.state = delivery.state.clone();
                delivery
            }
        };
        delivery.progress.begin(delivery.batch.offsets());
        Ok(delivery)
    }

    /// Sends the acknowledgements so far, renews the lease if that is due, and returns whether the claim is still
    /// valid. It waits during an outage. Call it before each record that must not be processed concurrently with
    /// another worker.
    ///
    /// A topic's consumer waits for two seconds at most. Then it gives back the rest of the delivery,
    /// and returns false.
    pub async fn confirm(&self, delivery: &Delivery) -> bool {
        let keeper = self.keeper(delivery);
        let sent = self.unless_delayed(keeper.outage.wait_out(|| keeper.send_all())).await;
        if sent.is_none() {
            self.untried(delivery);
            keeper.withdraw(delivery.claim);
        }
        matches!(sent, Some(Ok(()))) && !delivery.is_lost()
    }

    /// Waits for a call. `None` if this is a topic's consumer, and [`PARTITION_TIMEOUT`] has passed.
    async fn unless_delayed<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        match self.source {
            Source::Log(_) => Some(call.await),
            Source::Topic(_) => runtime::timeout(PARTITION_TIMEOUT, call).await,
        }
    }

    /// Fixes the size of later claims, as [`Consume::max_records`] does.
    pub fn set_max_records(&mut self, records: u32) {
        match &mut self.source {
            Source::Log(claimant) => claimant.settings.max_records = Some(records),
            Source::Topic(partitions) => partitions.set_max_records(records),
        }
    }

    /// Ends the claim of a delivery and gives back all its unacknowledged records. Those from `untried_from` on don't
    /// count as delivered. For a worker that finds that it has claimed too much.
    ///
    /// # Errors
    /// The cluster refuses it, for another reason than a lost claim.
    pub async fn release(&mut self, delivery: &Delivery, untried_from: u64) -> Result<()> {
        let keeper = self.keeper(delivery);
        keeper.untried_from(delivery.claim, untried_from);
        self.stop(delivery);
        let release = keeper.outage.wait_out(|| keeper.release_claim(delivery.claim));
        // The partition's task finishes a release that is delayed.
        self.unless_delayed(release).await.unwrap_or(Ok(()))
    }

    /// Acknowledges records. It is sent within a moment; [`Self::flush`] waits for it.
    pub fn done(&self, delivery: &Delivery) {
        self.keeper(delivery).done(delivery.claim, delivery.batch.offsets());
    }

    /// Acknowledges some of the records of a delivery. For an ordered cursor, all before them are
    /// acknowledged too.
    pub fn done_with(&self, delivery: &Delivery, offsets: Range<u64>) {
        if !offsets.is_empty() {
            self.keeper(delivery).done(delivery.claim, offsets);
        }
    }

    /// Gives records back, to be delivered again after `delay`. For an ordered cursor, to the next worker that claims
    /// it; it is too late for that once the acknowledgement of a later record was sent.
    ///
    /// A delay above [`MAX_DELAY`] is shortened to that.
    pub fn give_back(&mut self, delivery: &Delivery, offsets: Range<u64>, delay: Duration) {
        if delay > MAX_DELAY {
            tracing::warn!(?delay, "records come again after 24 hours, which is the longest delay");
        }
        self.back(delivery, Back { span: offsets, delay: delay.min(MAX_DELAY), untried: false });
    }

    /// Like [`Self::give_back`], but this delivery does not count as an attempt. For a job that can't run yet.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if the delay is above [`MAX_DELAY`].
    pub fn postpone(
        &mut self,
        delivery: &Delivery,
        offsets: Range<u64>,
        delay: Duration,
    ) -> Result<()> {
        retry_delay::check(delay)?;
        self.back(delivery, Back { span: offsets, delay, untried: true });
        Ok(())
    }

    fn back(&mut self, delivery: &Delivery, back: Back) {
        if back.span.is_empty() {
            return;
        }
        if delivery.ordered {
            delivery.progress.return_from(back.span.start);
        }
        self.keeper(delivery).back(delivery.claim, back);
        if delivery.ordered {
            self.stop(delivery);
        }
    }

    /// Declares that the program has not tried what is left of its newest delivery, so that
    /// [`Self::close`] does not count it as delivered.
    pub fn untried(&self, delivery: &Delivery) {
        self.keeper(delivery).untried_from(delivery.claim, delivery.batch.offsets().start);
    }

    /// Stores up to 4 KiB of state with the cursor, for the next worker. It is stored together with the next
    /// acknowledgement.
    pub fn set_state(&mut self, delivery: &Delivery, state: impl Into<Bytes>) {
        self.state = state.into();
        self.keeper(delivery).state(delivery.claim, self.state.clone());
        if let Source::Log(claimant) = &mut self.source {
            claimant.state = self.state.clone();
        }
    }

    /// Sends what is acknowledged, and then nothing more: when the lease expires, others may take over.
    /// For a worker that stops without giving its records back.
    pub async fn suspend(&mut self) {
        if let Source::Topic(partitions) = &self.source {
            partitions.abandon();
        }
        let suspend = |keeper: Arc<Keeper>| async move {
            // What does not arrive is handed out again, like all the rest.
            if let Err(error) = keeper.flush().await {
                tracing::debug!(%error, "not acknowledged");
            }
            keeper.forget_all();
        };
        futures::future::join_all(self.keepers().into_iter().map(suspend)).await;
    }

    /// Waits until everything is acknowledged, also through an outage.
    ///
    /// # Errors
    /// [`ClaimLost`](crate::ErrorKind::ClaimLost) if others have taken over: what was not acknowledged until then
    /// is theirs.
    pub async fn flush(&self) -> Result<()> {
        match &self.source {
            Source::Log(claimant) => {
                claimant.keeper.outage.wait_out(|| claimant.keeper.flush()).await
            }
            Source::Topic(partitions) => partitions.flush().await,
        }
    }

    /// Acknowledges what is done, and gives back the rest, so that others can take over at once. Records that
    /// [`Self::next`] has not returned don't count as delivered.
    ///
    /// # Errors
    /// The last acknowledgements did not arrive. The records come again when the lease expires.
    pub async fn close(mut self) -> Result<()> {
        let released = match &mut self.source {
            Source::Log(claimant) => {
                claimant.release().await.and_then(|()| claimant.keeper.check())
            }
            Source::Topic(partitions) => partitions.close().await,
        };
        for (log, (id, sequence)) in self.producers {
            if sequence > 0 {
                self.settings.client.end_in_background(&log, id, None).await;
            }
        }
        released
    }
}
