//! Gets the deliveries of one log, which may be a partition of a topic.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    Consume, Delivery, Origin,
    keeper::Keeper,
    missed::MissedRecords,
    outage::Outage,
    results::move_dead_letter,
    size::ClaimSize,
    turn::{Turn, Turns},
    work::Work,
};
use crate::{dead_letter::DeadLetter, errors::Result};

pub(super) struct Claimant {
    pub settings: Consume,
    pub keeper: Arc<Keeper>,
    pub work: Work,
    /// The answer to the last claim is missing, so the cluster may have handed out records.
    pub claiming: bool,
    /// That the cursor is full has been reported, and no new records have been claimed since.
    pub is_full: bool,
    pub missed: MissedRecords,
    pub state: Bytes,
    /// Of the last claim.
    pub origin: Arc<Origin>,
    pub size: ClaimSize,
    /// Set for the partitions of a topic with a dead-letter log.
    pub turns: Option<Turns>,
    /// Held during the last attempt of a record.
    pub turn: Option<Turn>,
    /// A delivery whose first record is being moved to the dead letters.
    burying: Option<Delivery>,
}

impl Claimant {
    /// It claims nothing yet.
    pub fn new(settings: Consume, partition: u32) -> Self {
        let outage = Outage::new(settings.on_outage.clone());
        Self {
            keeper: Keeper::start(&settings, outage),
            work: Work::None,
            claiming: false,
            is_full: false,
            missed: MissedRecords::new(settings.on_missed.clone()),
            state: Bytes::new(),
            origin: Arc::new(Origin { partition, ..Origin::default() }),
            size: ClaimSize::default(),
            turns: None,
            turn: None,
            burying: None,
            settings,
        }
    }

    /// Waits for the next records. It is cancel safe.
    pub async fn receive(&mut self) -> Result<Delivery> {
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

    /// Acknowledges what is done, gives back the rest, and ends all claims.
    pub async fn release(&mut self) -> Result<()> {
        self.work = Work::None;
        self.burying = None;
        self.turn = None;
        // The same attempt gets the same claim, which can then be given back.
        if self.claiming
            && let Err(error) = self.claim().await
        {
            tracing::debug!(%error, "a claim may stay until its lease is over");
        }
        self.keeper.release().await
    }

    /// Moves the first record of [`Self::burying`] to the dead letters, and returns the others.
    async fn bury(&mut self) -> Result<Option<Delivery>> {
        let (Some(mut delivery), Some((_, log))) =
            (self.burying.clone(), &self.settings.dead_letter)
        else {
            return Ok(None);
        };
        let first = delivery.batch.offsets().start;
        let letter = DeadLetter::unacknowledged(first, log, delivery.deliveries);
        if let Err(error) = move_dead_letter(&self.settings, &self.keeper, &delivery, &letter).await
        {
            self.burying.take_if(|_| error.is_lost_claim());
            return Err(error);
        }
        self.burying = None;
        delivery.batch.hide_before(first + 1);
        delivery.deliveries = 1;
        Ok((!delivery.batch.offsets().is_empty()).then_some(delivery))
    }
}
