//! Appending and acknowledging in one step: the program's results, and dead letters.

use std::{sync::atomic::Ordering, time::Duration};

use futures::future::BoxFuture;

use super::{
    Consume, Consumer, Delivery, TopicEvent,
    builder::Callback,
    keeper::{Back, Keeper},
    retry_delay,
};
use crate::{
    append::{AppendPart, Appended},
    cursors::Acknowledgement,
    dead_letter::DeadLetter,
    errors::{Effect, Error, ErrorKind, Result},
    position::ProducerId,
};

impl Consumer {
    /// Appends results and acknowledges the delivery in one atomic step: exactly once. If others have taken
    /// over, nothing is appended. All logs must be in one group; see
    /// [`Client::append_multi`](crate::Client::append_multi).
    ///
    /// The options of the parts must have no producer: the consumer has its own.
    ///
    /// It waits out an outage. If the future is dropped, both may have happened or neither. Calling it again appends nothing twice.
    ///
    /// # Errors
    /// The same as [`Client::append_and_acknowledge`](crate::Client::append_and_acknowledge).
    pub async fn append(
        &mut self,
        delivery: &Delivery,
        parts: Vec<AppendPart>,
    ) -> Result<Vec<Appended>> {
        // `Delivery::records` may have ended early, so the results may be incomplete.
        if let Some(why) = delivery.lost.why() {
            self.keeper(delivery).forget(delivery.claim, why);
            return Err(why.clone().with_effect(Effect::None));
        }
        match self.try_append(delivery, parts.clone()).await {
            // A log forgets a producer after a quiet day.
            Err(error) if error.kind() == ErrorKind::ProducerUnknown => {
                for part in &parts {
                    self.producers.remove(&part.log);
                }
                // If an earlier copy was appended, the acknowledgement is refused, and the results with it.
                let again = self.try_append(delivery, parts).await;
                again.map_err(|refusal| refusal.after_unknown(true, false))
            }
            appended => appended,
        }
    }

    fn try_append<'a>(
        &'a mut self,
        delivery: &'a Delivery,
        mut parts: Vec<AppendPart>,
    ) -> BoxFuture<'a, Result<Vec<Appended>>> {
        Box::pin(async move {
            let keeper = self.keeper(delivery);
            let claim = delivery.claim;
            keeper.has_appended.store(true, Ordering::Relaxed);
            // Other workers may have the records that a loop has left out.
            let kept = delivery.progress.begin(delivery.batch.offsets());
            let is_incomplete = keeper.is_overdue(claim, &kept)
                || !delivery.ordered && delivery.progress.has_surprised(&delivery.batch.offsets());
            if is_incomplete {
                keeper.back(claim, Back { span: kept, delay: Duration::ZERO, untried: true });
                let message = "nothing was appended: some of these records have gone to other workers, \
                               so all come again";
                return Err(Error::of(ErrorKind::ClaimLost, message));
            }
            let done = if delivery.ordered { delivery.batch.offsets() } else { kept };
            if done.is_empty() || keeper.come_again(claim, &done) {
                let message =
                    "these records come again, because they or earlier ones were given back";
                return Err(Error::of(ErrorKind::ClaimLost, message));
            }
            keeper.outage.wait_out(|| keeper.flush_states()).await?;
            // They are put back only if it is certain which sequence is next, which it is not if this future is dropped.
            let mut producers = Vec::with_capacity(parts.len());
            for part in &mut parts {
                let producer =
                    self.producers.remove(&part.log).unwrap_or((ProducerId::random(), 0));
                part.options.producer = Some(producer);
                producers.push((part.log.clone(), producer));
            }
            let acknowledgement = [Acknowledgement {
                done: vec![done.clone()],
                state: keeper.next_state(claim),
                ..renewal(&self.settings, delivery)
            }];
            let send =
                || self.settings.client.append_and_acknowledge(parts.clone(), &acknowledgement);
            let appended = keeper.outage.wait_out(send).await;
            keeper.outage.note(None);
            for (log, (id, sequence)) in producers {
                match &appended {
                    Ok(_) => self.producers.insert(log, (id, sequence + 1)),
                    Err(error) if error.effect() == Effect::None => {
                        self.producers.insert(log, (id, sequence))
                    }
                    Err(_) => continue,
                };
            }
            match &appended {
                Ok(_) => keeper.was_done(claim, &done),
                Err(error) if error.is_lost_claim() => {
                    keeper.forget(claim, error);
                    self.stop(delivery);
                }
                Err(_) => {}
            }
            appended
        })
    }

    /// Reports that the record at `offset` has failed. If that was its last attempt ([`Consume::dead_letter`]), it is
    /// moved to the dead-letter log with `error`, and the move is returned. Otherwise it is given back, as by
    /// [`Self::give_back`].
    ///
    /// If a move takes a topic's consumer more than two seconds, it continues in the background. The
    /// result is `None` then, and the delivery's later records come again.
    ///
    /// # Errors
    /// - [`Invalid`](ErrorKind::Invalid) if the delivery has no such record, or the delay is above
    ///   [`MAX_DELAY`](super::MAX_DELAY)
    /// - any error of [`Client::move_dead_letter`](crate::Client::move_dead_letter)
    pub async fn fail(
        &mut self,
        delivery: &Delivery,
        offset: u64,
        error: &str,
        delay: Duration,
    ) -> Result<Option<DeadLetter>> {
        retry_delay::check(delay)?;
        let is_last = delivery.attempts(offset) >= self.settings.max_deliveries();
        self.settle_failure(delivery, offset, error, delay, is_last).await
    }

    /// Like [`Self::fail`], with the delay of [`Self::retry_delay`].
    ///
    /// # Errors
    /// The same as [`Self::fail`].
    pub async fn retry(
        &mut self,
        delivery: &Delivery,
        offset: u64,
        error: &str,
    ) -> Result<Option<DeadLetter>> {
        self.fail(delivery, offset, error, self.retry_delay(delivery, offset)).await
    }

    /// How long a record should wait if this attempt fails, by [`Consume::retry_delay`].
    #[must_use]
    pub fn retry_delay(&self, delivery: &Delivery, offset: u64) -> Duration {
        self.settings.retry_delay.after(delivery.attempts(offset), delivery.progress.jitter())
    }

    /// Like [`Self::fail`] in a record's last attempt: it is moved to the dead-letter log, and not tried again.
    ///
    /// # Errors
    /// The same as [`Self::fail`], and [`Invalid`](ErrorKind::Invalid) if this consumer has no dead-letter log.
    pub async fn reject(
        &mut self,
        delivery: &Delivery,
        offset: u64,
        error: &str,
    ) -> Result<Option<DeadLetter>> {
        if self.settings.dead_letter.is_none() {
            return Err(Error::invalid(
                "rejecting a record needs a dead-letter log; nothing was changed. Set one, or \
                 acknowledge the record to drop it",
            ));
        }
        self.settle_failure(delivery, offset, error, Duration::ZERO, true).await
    }

    async fn settle_failure(
        &mut self,
        delivery: &Delivery,
        offset: u64,
        error: &str,
        delay: Duration,
        is_last: bool,
    ) -> Result<Option<DeadLetter>> {
        if !delivery.batch.offsets().contains(&offset) {
            return Err(Error::invalid(format!("the delivery has no record at offset {offset}")));
        }
        let (attempts, one) = (delivery.attempts(offset), offset..offset + 1);
        let keeper = self.keeper(delivery);
        // On an ordered cursor, a move would also acknowledge an earlier record that was given back.
        let can_move = !delivery.is_lost()
            && !keeper.come_again(delivery.claim, &one)
            && !keeper.is_overdue(delivery.claim, &one);
        if let Some((_, log)) = &self.settings.dead_letter
            && is_last
            && can_move
        {
            let letter = DeadLetter { offset, log: log.clone(), attempts, error: error.to_owned() };
            let settings = self.settings.clone();
            let failed = delivery.clone();
            let mover = keeper.clone();
            let mut moving = Box::pin(async move {
                move_dead_letter(&settings, &mover, &failed, &letter).await.map(|()| letter)
            });
            if let Some(moved) = self.unless_delayed(&mut moving).await {
                return moved.map(Some);
            }
            delivery.progress.return_from(offset);
            keeper.withdraw_after(delivery.claim, offset, moving);
            return Ok(None);
        }
        self.give_back(delivery, one, delay);
        Ok(None)
    }

    /// How many records this worker has moved to the dead-letter log.
    #[must_use]
    pub fn dead_letters(&self) -> u64 {
        self.keepers().iter().map(|keeper| keeper.dead_letters.load(Ordering::Relaxed)).sum()
    }
}

/// Moves a record of `delivery` to the dead-letter log, also through an outage, and reports it.
pub(super) async fn move_dead_letter(
    settings: &Consume,
    keeper: &Keeper,
    delivery: &Delivery,
    letter: &DeadLetter,
) -> Result<()> {
    let Consume { client, cursor, .. } = settings;
    let claim = renewal(settings, delivery);
    keeper.outage.wait_out(|| keeper.flush_states()).await?;
    let send = || async {
        match settings.is_topic {
            true => client.move_dead_letter_in_steps(&claim, &delivery.batch, letter).await,
            false => client.move_dead_letter(&claim, &delivery.batch, letter).await,
        }
    };
    let moved = keeper.outage.wait_out(send).await;
    keeper.outage.note(None);
    if let Err(error) = &moved
        && error.is_lost_claim()
    {
        keeper.forget(delivery.claim, error);
    }
    moved?;
    let DeadLetter { offset, attempts, log: target, error } = letter;
    keeper.was_done(delivery.claim, &(*offset..offset + 1));
    keeper.dead_letters.fetch_add(1, Ordering::Relaxed);
    let log = delivery.log();
    tracing::warn!(log, cursor, offset, attempts, error, "a record was moved to {target}");
    if let Some(Callback(report)) = &settings.on_dead_letter {
        report(letter);
    }
    let partition = delivery.partition();
    settings.report(&TopicEvent::DeadLetter { partition, letter: letter.clone() });
    Ok(())
}

/// An acknowledgement that only renews the lease.
fn renewal(settings: &Consume, delivery: &Delivery) -> Acknowledgement {
    Acknowledgement {
        log: delivery.log().to_owned(),
        cursor: settings.cursor.clone(),
        claim: delivery.claim,
        incarnation: Some(delivery.origin.incarnation),
        lease: Some(settings.claim.lease),
        ..Acknowledgement::default()
    }
}
