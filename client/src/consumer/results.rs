//! Appending and acknowledging in one step: the program's results, and dead letters.

use std::{ops::Range, time::Duration};

use futures::future::BoxFuture;

use super::{Consume, Consumer, Delivery, builder::Callback};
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
            self.keeper.forget(delivery.claim, why);
            return Err(why.clone().with_effect(Effect::None));
        }
        self.append_for(delivery.claim, delivery.batch.offsets(), parts).await
    }

    async fn append_for(
        &mut self,
        claim: u64,
        done: Range<u64>,
        parts: Vec<AppendPart>,
    ) -> Result<Vec<Appended>> {
        match self.try_append(claim, done.clone(), parts.clone()).await {
            // A log forgets a producer after a quiet day, or earlier if it has too many.
            Err(error) if error.kind() == ErrorKind::ProducerUnknown => {
                for part in &parts {
                    self.producers.remove(&part.log);
                }
                // If an earlier copy was appended, the acknowledgement is refused, and the results with it.
                let again = self.try_append(claim, done, parts).await;
                again.map_err(|refusal| refusal.after_unknown(true, false))
            }
            appended => appended,
        }
    }

    fn try_append(
        &mut self,
        claim: u64,
        done: Range<u64>,
        mut parts: Vec<AppendPart>,
    ) -> BoxFuture<'_, Result<Vec<Appended>>> {
        Box::pin(async move {
            if self.keeper.come_again(claim, &done) {
                let message =
                    "these records come again, because they or earlier ones were given back";
                return Err(Error::of(ErrorKind::ClaimLost, message));
            }
            self.keeper.outage.wait_out(|| self.keeper.flush_states()).await?;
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
                state: self.keeper.next_state(claim),
                ..self.acknowledgement(claim)
            }];
            let send =
                || self.settings.client.append_and_acknowledge(parts.clone(), &acknowledgement);
            let appended = self.keeper.outage.wait_out(send).await;
            self.keeper.outage.note(None);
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
                Ok(_) => self.keeper.was_done(claim, &done),
                Err(error) if error.is_lost_claim() => {
                    self.keeper.forget(claim, error);
                    self.stop(claim);
                }
                Err(_) => {}
            }
            appended
        })
    }

    /// An acknowledgement that only renews the lease.
    fn acknowledgement(&self, claim: u64) -> Acknowledgement {
        Acknowledgement {
            log: self.settings.log.clone(),
            cursor: self.settings.cursor.clone(),
            claim,
            incarnation: Some(self.incarnation),
            lease: Some(self.settings.claim.lease),
            ..Acknowledgement::default()
        }
    }

    /// Reports that the record at `offset` has failed. If that was its last attempt ([`Consume::dead_letter`]), it is
    /// moved to the dead-letter log with `error`, and the move is returned. Otherwise it is given back, as by
    /// [`Self::give_back`].
    ///
    /// # Errors
    /// - [`Invalid`](ErrorKind::Invalid) if the delivery has no such record
    /// - any error of [`Client::move_dead_letter`](crate::Client::move_dead_letter)
    pub async fn fail(
        &mut self,
        delivery: &Delivery,
        offset: u64,
        error: &str,
        delay: Duration,
    ) -> Result<Option<DeadLetter>> {
        if !delivery.batch.offsets().contains(&offset) {
            return Err(Error::invalid(format!("the delivery has no record at offset {offset}")));
        }
        let (attempts, one) = (delivery.attempts(offset), offset..offset + 1);
        // On an ordered cursor, a move would also acknowledge an earlier record that was given back.
        let can_move = !delivery.is_lost() && !self.keeper.come_again(delivery.claim, &one);
        match &self.settings.dead_letter {
            Some((after, log)) if attempts >= *after && can_move => {
                let letter =
                    DeadLetter { offset, log: log.clone(), attempts, error: error.to_owned() };
                self.move_dead_letter(delivery, &letter).await?;
                Ok(Some(letter))
            }
            _ => {
                self.give_back(delivery, one, delay);
                Ok(None)
            }
        }
    }

    /// How many records this worker has moved to the dead-letter log.
    #[must_use]
    pub fn dead_letters(&self) -> u64 {
        self.dead_letters
    }

    async fn move_dead_letter(&mut self, delivery: &Delivery, letter: &DeadLetter) -> Result<()> {
        let (outage, claim) = (&self.keeper.outage, self.acknowledgement(delivery.claim));
        outage.wait_out(|| self.keeper.flush_states()).await?;
        let send = || self.settings.client.move_dead_letter(&claim, &delivery.batch, letter);
        let moved = outage.wait_out(send).await;
        outage.note(None);
        if let Err(error) = &moved
            && error.is_lost_claim()
        {
            self.keeper.forget(delivery.claim, error);
            self.stop(delivery.claim);
        }
        moved?;
        let DeadLetter { offset, attempts, log: target, error } = letter;
        self.keeper.was_done(delivery.claim, &(*offset..offset + 1));
        self.dead_letters += 1;
        let Consume { log, cursor, on_dead_letter, .. } = &self.settings;
        tracing::warn!(log, cursor, offset, attempts, error, "a record was moved to {target}");
        if let Some(Callback(report)) = on_dead_letter {
            report(letter);
        }
        Ok(())
    }

    /// Moves the first record of [`Self::burying`] to the dead letters, and returns the others.
    pub(super) async fn bury(&mut self) -> Result<Option<Delivery>> {
        let (Some(mut delivery), Some((_, log))) =
            (self.burying.clone(), &self.settings.dead_letter)
        else {
            return Ok(None);
        };
        let first = delivery.batch.offsets().start;
        let letter = DeadLetter::unacknowledged(first, log, delivery.deliveries);
        if let Err(error) = self.move_dead_letter(&delivery, &letter).await {
            self.burying.take_if(|_| error.is_lost_claim());
            return Err(error);
        }
        self.burying = None;
        delivery.batch.hide_before(first + 1);
        delivery.deliveries = 1;
        Ok((!delivery.batch.offsets().is_empty()).then_some(delivery))
    }
}
