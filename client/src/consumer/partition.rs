//! The task of one partition. It keeps asking whether the partition is assigned to this worker, and
//! holds the claim while it is. It depends on no other partition's group.

use std::{
    convert::Infallible,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use tokio::sync::{mpsc, watch};

use super::{
    Delivery, PARTITION_TIMEOUT,
    claimant::Claimant,
    keeper::{Keeper, Settled},
    partitions::{Phase, Shared},
};
use crate::{
    cursors::CursorPlace,
    errors::{Error, ErrorKind, Result},
    runtime,
    topic::{Topic, TopicError},
};

/// How often a partition that is missing is looked for.
const MISSING_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Partition {
    pub shared: Arc<Shared>,
    pub topic: Arc<Topic>,
    pub index: u32,
    pub claimant: Claimant,
    pub assigned: watch::Sender<bool>,
    /// Dropped when the cursor exists, or when the task has reported its failure.
    pub opening: Option<mpsc::Sender<Infallible>>,
    /// Gets the deliveries, and an error of closing. Dropped when the task has ended.
    pub deliveries: mpsc::UnboundedSender<Result<Delivery>>,
}

impl Partition {
    pub async fn run(mut self) {
        let shared = self.shared.clone();
        let failure = tokio::select! {
            biased;
            _ = shared.stopped() => None,
            error = self.serve() => Some(error),
        };
        if let Some(error) = failure {
            shared.fail(error);
        }
        self.opening = None;
        // The program may still work on a delivery, so the claim stays until it closes the consumer.
        if shared.stopped().await == Phase::Closing
            && let Err(error) = self.close().await
        {
            // The program may have stopped waiting.
            let _ = self.deliveries.send(Err(error));
        }
        self.claimant.keeper.forget_moves();
    }

    async fn close(&mut self) -> Result<()> {
        let had_unsent = self.claimant.keeper.has_unsent();
        let mut released = self.claimant.release().await;
        if had_unsent {
            released = released.and(self.claimant.keeper.check());
        }
        let client = self.shared.settings.client.with_timeout(PARTITION_TIMEOUT);
        if let Err(error) = client.leave_partition(&self.shared.candidate(self.index)).await {
            tracing::debug!(%error, "the worker counts until its registration expires");
        }
        released
    }

    /// Returns the error that ends the worker.
    async fn serve(&mut self) -> Error {
        let shared = self.shared.clone();
        let keeper = self.claimant.keeper.clone();
        let assigned = self.assigned.clone();
        let index = self.index;
        loop {
            let Err(error) = match self.prepare().await {
                Ok(()) => tokio::select! {
                    ended = keep_asking(&shared, index, &keeper, &assigned) => ended,
                    ended = self.work() => ended,
                },
                Err(error) if error.is_retryable() => Err(error),
                Err(error) => return error,
            };
            // The next round finds out whether the partition or the whole topic is gone. If the
            // log is deleted between a claim and its read, the claim's position is what is refused.
            let is_gone = matches!(
                error.kind(),
                ErrorKind::LogNotFound | ErrorKind::LogRecreated | ErrorKind::BadPosition
            );
            if !is_gone && !error.is_retryable() {
                return error;
            }
            assigned.send_replace(false);
            if let Err(error) = self.claimant.release().await {
                tracing::debug!(%error, "the claim on a missing partition was not released");
            }
            keeper.forget_all();
            keeper.outage.note(Some(&error));
            runtime::sleep(MISSING_INTERVAL).await;
        }
    }

    /// Checks the partition's log, and creates its cursor if there is none.
    async fn prepare(&mut self) -> Result<()> {
        let settings = &self.claimant.settings;
        match settings.client.topics().partition(&self.topic, self.index).await {
            Ok(_) => {}
            // The other partitions continue until an operator has restored this one.
            Err(error @ (TopicError::Lost { .. } | TopicError::Blocked(_))) => {
                return Err(error.into_error().into_retryable());
            }
            Err(error) => return Err(error.into()),
        }
        settings
            .client
            .ensure_ordered_cursor(&settings.log, &settings.cursor, CursorPlace::Oldest)
            .await
            .map_err(|error| match error.kind() {
                // The log was deleted since the check, which the next round explains.
                ErrorKind::LogNotFound | ErrorKind::LogRecreated => error.into_retryable(),
                _ => error,
            })?;
        self.opening = None;
        Ok(())
    }

    async fn work(&mut self) -> Result<Infallible> {
        let assigned = self.assigned.clone();
        loop {
            becomes(&assigned, true).await;
            let max_records = self.shared.max_records.load(Ordering::Relaxed);
            self.claimant.settings.max_records = (max_records > 0).then_some(max_records);
            let received = tokio::select! {
                biased;
                () = becomes(&assigned, false) => None,
                received = self.claimant.receive() => Some(received),
            };
            let keeps_claim = match received {
                Some(Ok(delivery)) => self.offer(delivery).await,
                Some(Err(error)) => Err(error),
                None => Ok(false),
            };
            match keeps_claim {
                Ok(true) if *assigned.borrow() => {}
                Err(error) if !error.is_lost_claim() => return Err(error),
                _ => self.release().await?,
            }
        }
    }

    /// Passes a delivery to the program, and returns whether it has acknowledged all of it.
    async fn offer(&mut self, delivery: Delivery) -> Result<bool> {
        let keeper = self.claimant.keeper.clone();
        let claim = delivery.claim;
        let offsets = delivery.batch.offsets();
        // It fails only if the consumer was dropped, which also ends this task.
        let _ = self.deliveries.send(Ok(delivery));
        let settled = tokio::select! {
            settled = keeper.settled(claim, offsets.end) => settled,
            () = becomes(&self.assigned, false) => {
                keeper.withdraw_unless_taken(claim);
                keeper.settled(claim, offsets.end).await
            }
        };
        match settled {
            Settled::Done { took, state } => {
                self.claimant.size.worked((offsets.end - offsets.start) as u32, took);
                if let Some(state) = state {
                    self.claimant.state = state;
                }
                if let Some(_turn) = self.claimant.turn.take() {
                    keeper.outage.wait_out(|| keeper.send_all()).await?;
                }
                Ok(true)
            }
            Settled::Ended(moving) => {
                self.claimant.turn = None;
                if let Some(moving) = moving {
                    moving.await?;
                }
                Ok(false)
            }
        }
    }

    async fn release(&mut self) -> Result<()> {
        loop {
            match self.claimant.release().await {
                Err(error) if error.is_retryable() => {
                    self.claimant.keeper.outage.pause(&error).await
                }
                released => return released,
            }
        }
    }
}

async fn becomes(assigned: &watch::Sender<bool>, wanted: bool) {
    // It fails only without a sender, and `assigned` is one.
    let _ = assigned.subscribe().wait_for(|assigned| *assigned == wanted).await;
}

/// During an outage, the last answer stays valid.
async fn keep_asking(
    shared: &Shared,
    index: u32,
    keeper: &Keeper,
    assigned: &watch::Sender<bool>,
) -> Result<Infallible> {
    let client = &shared.settings.client;
    let mut was_answered = false;
    loop {
        match client.assign_partition(&shared.candidate(index), shared.ttl()).await {
            Ok(assignment) => {
                assigned.send_replace(assignment.assigned);
                // Otherwise an outage concerns the dead-letter log, and its move reports the end.
                if !std::mem::replace(&mut was_answered, true) || !assignment.assigned {
                    keeper.outage.note(None);
                }
            }
            Err(error) if error.is_retryable() => {
                was_answered = false;
                keeper.outage.note(Some(&error));
            }
            Err(error) => return Err(error),
        }
        runtime::sleep(shared.interval()).await;
    }
}
