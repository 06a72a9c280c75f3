//! Working on the records of a log with others, or after a restart: claims, reads, renews and
//! acknowledges.
//!
//! - `builder`: settings.
//! - `work`: claims records and reads them.
//! - `keeper`: acknowledges and renews in the background.
//! - `results`: appends results and dead letters.
//! - `size`: how many records to claim.
//! - `outage`: waits while the cluster is unavailable.
//! - `missed`: reports records that were trimmed unread.

mod builder;
mod keeper;
mod missed;
mod outage;
mod results;
mod size;
mod work;

use std::{collections::HashMap, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;

pub use self::builder::Consume;
use self::{
    keeper::{Keeper, Lost},
    missed::MissedRecords,
    size::ClaimSize,
    work::Work,
};
use crate::{
    cursors::Missed,
    errors::Result,
    position::ProducerId,
    stored::{ReadBatch, ReadRecord},
};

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
}

impl Delivery {
    /// The records, one by one. They end early if the claim is lost, because another worker then has the rest.
    pub fn records(&self) -> impl Iterator<Item = Result<ReadRecord>> + Send + use<> {
        let lost = self.lost.clone();
        self.batch.records().take_while(move |_| !lost.get())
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

    /// The number of the claim. Several deliveries can belong to one claim.
    #[must_use]
    pub fn claim(&self) -> u64 {
        self.claim
    }
}

/// Works on a log; from [`Consume::open`].
///
/// Call [`Self::close`] at the end, so that others can take over at once. If the consumer is just dropped, they have to
/// wait for its lease to expire.
pub struct Consumer {
    settings: Consume,
    keeper: Arc<Keeper>,
    work: Work,
    /// The answer to the last claim is missing, so the cluster may have handed out records.
    claiming: bool,
    missed: MissedRecords,
    state: Bytes,
    /// Of the log, when records were claimed last.
    incarnation: u64,
    /// A delivery whose first record is being moved to the dead letters.
    burying: Option<Delivery>,
    dead_letters: u64,
    size: ClaimSize,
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
    /// time since the last call.
    pub fn missed(&mut self) -> Option<Missed> {
        self.missed.take()
    }

    /// Returns the state that any worker last stored with [`Self::set_state`].
    #[must_use]
    pub fn state(&self) -> &Bytes {
        &self.state
    }

    /// Waits for the next records. What is neither acknowledged nor given back stays with this worker for
    /// as long as it lives. It waits out an outage of any length: see [`Consume::on_outage`].
    ///
    /// This method is cancel safe: no records are lost if the future is dropped.
    ///
    /// # Errors
    /// - [`ClaimLost`](crate::ErrorKind::ClaimLost) if others have taken over, because this worker was silent
    ///   for longer than its lease. Discard the unacknowledged records, and call this method again.
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound) if the log was deleted
    /// - [`CursorNotFound`](crate::ErrorKind::CursorNotFound) if the cursor was deleted
    pub async fn next(&mut self) -> Result<Delivery> {
        let delivery = self.receive().await?;
        self.keeper.untried_from(delivery.claim, delivery.batch.offsets().end);
        Ok(delivery)
    }

    async fn receive(&mut self) -> Result<Delivery> {
        loop {
            if let Some(rest) = self.bury().await? {
                return Ok(rest);
            }
            let keeper = self.keeper.clone();
            let step = tokio::select! {
                biased;
                (claim, why) = keeper.lost() => {
                    self.stop(claim);
                    Err(why)
                }
                step = self.step() => step,
            };
            let delivery = match step {
                Ok(Some(delivery)) => delivery,
                Ok(None) => continue,
                // The tail of an ordered cursor waits out outages itself, so its errors are final.
                Err(error)
                    if error.is_retryable() && !matches!(self.work, Work::Ordered { .. }) =>
                {
                    self.keeper.outage.pause(&error).await;
                    continue;
                }
                Err(error) => return Err(error),
            };
            match &self.settings.dead_letter {
                Some((after, _)) if delivery.deliveries > *after => self.burying = Some(delivery),
                _ => return Ok(delivery),
            }
        }
    }

    /// Sends the acknowledgements so far, renews the lease if that is due, and returns whether the claim is still
    /// valid. It waits during an outage. Call it before each record that must not be processed concurrently with
    /// another worker.
    pub async fn confirm(&self, delivery: &Delivery) -> bool {
        self.keeper.outage.wait_out(|| self.keeper.send_all()).await.is_ok() && !delivery.is_lost()
    }

    /// Fixes the size of later claims, as [`Consume::max_records`] does.
    pub fn set_max_records(&mut self, records: u32) {
        self.settings.max_records = Some(records);
    }

    /// Ends the claim of a delivery and gives back all its unacknowledged records. Those from `untried_from` on don't
    /// count as delivered. For a worker that finds that it has claimed too much.
    ///
    /// # Errors
    /// The cluster refuses it, for another reason than a lost claim.
    pub async fn release(&mut self, delivery: &Delivery, untried_from: u64) -> Result<()> {
        self.keeper.untried_from(delivery.claim, untried_from);
        self.stop(delivery.claim);
        self.keeper.outage.wait_out(|| self.keeper.release_claim(delivery.claim)).await
    }

    /// Acknowledges records. It is sent within a moment; [`Self::flush`] waits for it.
    pub fn done(&self, delivery: &Delivery) {
        self.keeper.done(delivery.claim, delivery.batch.offsets());
    }

    /// Acknowledges some of the records of a delivery. For an ordered cursor, all before them are
    /// acknowledged too.
    pub fn done_with(&self, delivery: &Delivery, offsets: Range<u64>) {
        if !offsets.is_empty() {
            self.keeper.done(delivery.claim, offsets);
        }
    }

    /// Gives records back, to be delivered again after `delay`. For an ordered cursor, to the next worker that claims
    /// it; it is too late for that once the acknowledgement of a later record was sent.
    pub fn give_back(&mut self, delivery: &Delivery, offsets: Range<u64>, delay: Duration) {
        if offsets.is_empty() {
            return;
        }
        self.keeper.back(delivery.claim, offsets, delay);
        if matches!(self.work, Work::Ordered { .. }) {
            self.stop(delivery.claim);
        }
    }

    /// Declares that the program has not tried what is left of its newest delivery, so that
    /// [`Self::close`] does not count it as delivered.
    pub fn untried(&self, delivery: &Delivery) {
        self.keeper.untried_from(delivery.claim, delivery.batch.offsets().start);
    }

    /// Stores up to 4 KiB of state with the cursor, for the next worker. It is stored together with the next
    /// acknowledgement.
    pub fn set_state(&mut self, delivery: &Delivery, state: impl Into<Bytes>) {
        self.state = state.into();
        self.keeper.state(delivery.claim, self.state.clone());
    }

    /// Sends what is acknowledged, and then nothing more: when the lease expires, others may take over.
    /// For a worker that stops without giving its records back.
    pub async fn suspend(&mut self) {
        // What does not arrive is handed out again, like all the rest.
        if let Err(error) = self.keeper.flush().await {
            tracing::debug!(%error, "not acknowledged");
        }
        self.keeper.forget_all();
    }

    /// Waits until everything is acknowledged, also through an outage.
    ///
    /// # Errors
    /// [`ClaimLost`](crate::ErrorKind::ClaimLost) if others have taken over: what was not acknowledged until then
    /// is theirs.
    pub async fn flush(&self) -> Result<()> {
        self.keeper.outage.wait_out(|| self.keeper.flush()).await
    }

    /// Acknowledges what is done, and gives back the rest, so that others can take over at once. Records that
    /// [`Self::next`] has not returned don't count as delivered.
    ///
    /// # Errors
    /// The last acknowledgements did not arrive. The records come again when the lease expires.
    pub async fn close(mut self) -> Result<()> {
        // The same attempt gets the same claim, which can then be given back.
        if self.claiming
            && let Err(error) = self.claim().await
        {
            tracing::debug!(%error, "a claim may stay until its lease is over");
        }
        let released = self.keeper.release().await;
        for (log, (id, sequence)) in self.producers {
            if sequence > 0 {
                self.settings.client.end_in_background(&log, id, None).await;
            }
        }
        released
    }
}
