//! Appending and acknowledging in one step: the program's results, and dead letters.

use std::ops::Range;

use super::{Consume, Consumer, Delivery};
use crate::{
    append::{AppendOptions, AppendPart, Appended},
    batch::{Batch, Record},
    cursors::Acknowledgement,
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
    /// If the future is dropped, both may have happened or neither. Calling it again appends nothing twice.
    ///
    /// # Errors
    /// The same as [`Client::append_and_acknowledge`](crate::Client::append_and_acknowledge).
    pub async fn append(
        &mut self,
        delivery: &Delivery,
        parts: Vec<AppendPart>,
    ) -> Result<Vec<Appended>> {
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

    async fn try_append(
        &mut self,
        claim: u64,
        done: Range<u64>,
        mut parts: Vec<AppendPart>,
    ) -> Result<Vec<Appended>> {
        if self.keeper.come_again(claim, &done) {
            let message = "these records come again, because they or earlier ones were given back";
            return Err(Error::of(ErrorKind::ClaimLost, message));
        }
        self.keeper.flush_states().await.map_err(|error| error.with_effect(Effect::None))?;
        let Consume { client, log, cursor, .. } = &self.settings;
        // They are put back only if it is certain which sequence is next, which it is not if this future is dropped.
        let mut producers = Vec::with_capacity(parts.len());
        for part in &mut parts {
            let producer = self.producers.remove(&part.log).unwrap_or((ProducerId::random(), 0));
            part.options.producer = Some(producer);
            producers.push((part.log.clone(), producer));
        }
        let acknowledgement = Acknowledgement {
            log: log.clone(),
            cursor: cursor.clone(),
            claim,
            incarnation: Some(self.incarnation),
            done: vec![done.clone()],
            lease: Some(self.settings.claim.lease),
            state: self.keeper.next_state(claim),
            ..Acknowledgement::default()
        };
        let appended = client.append_and_acknowledge(parts, &[acknowledgement]).await;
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
                self.keeper.forget(claim);
                self.stop(claim);
            }
            Err(_) => {}
        }
        appended
    }

    /// Moves the first record of [`Self::burying`] to the dead letters, and returns the others.
    pub(super) async fn bury(&mut self) -> Result<Option<Delivery>> {
        let (Some(mut delivery), Some((_, log))) =
            (self.burying.clone(), self.settings.dead_letter.clone())
        else {
            return Ok(None);
        };
        let first = delivery.batch.offsets().start;
        if let Some(record) = delivery.batch.records().next() {
            let record: Record = record?.record;
            let part = AppendPart {
                log: log.clone(),
                batch: Batch::of([record])?,
                options: AppendOptions::default(),
            };
            tracing::warn!(
                log = self.settings.log,
                cursor = self.settings.cursor,
                offset = first,
                deliveries = delivery.deliveries,
                "a record was never acknowledged, and is moved to {log}"
            );
            match self.append_for(delivery.claim, first..first + 1, vec![part]).await {
                // An earlier attempt did both, and its answer was lost.
                Err(error) if error.kind() == ErrorKind::AlreadyAcknowledged => {}
                Err(error) if error.is_lost_claim() => {
                    self.burying = None;
                    return Err(error);
                }
                moved => drop(moved?),
            }
        }
        self.burying = None;
        delivery.batch.hide_before(first + 1);
        delivery.deliveries = 1;
        Ok((!delivery.batch.offsets().is_empty()).then_some(delivery))
    }
}
