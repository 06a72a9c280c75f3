//! [`Client::append`]: all callers share one producer for each log.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use tokio::sync::OnceCell;

use super::Producer;
use crate::{
    append::{AckLevel, AppendOptions, Appended, IntoBatch},
    batch::{Batch, Records},
    client::Client,
    errors::{Effect, Error, ErrorKind, ErrorReason, Result},
    runtime::{self, Instant},
    slow_line,
    table::MAX_TABLE_KEY_BYTES,
};

/// Maximum number of producers that are kept. When there are more, those that are not in use are dropped.
const MAX_KEPT: usize = 4096;

/// Maximum number of attempts of one append, each with another producer. The first producer may have failed long
/// ago, or belong to a log that was deleted and created again.
const ATTEMPTS: usize = 3;

type Slot = Arc<OnceCell<Producer>>;

/// The producers of a client and its clones. Those of [`Client::single_logs`] send other conditions.
#[derive(Default)]
pub(crate) struct SharedProducers {
    for_topics: Slots,
    for_single_logs: Slots,
}

impl SharedProducers {
    /// Removes all producers and returns them.
    pub(super) fn take(&self) -> Vec<Producer> {
        [self.for_topics.take(), self.for_single_logs.take()].concat()
    }
}

/// One producer for each log, opened when it is first needed.
#[derive(Default)]
struct Slots {
    slots: Mutex<HashMap<String, Slot>>,
}

impl Slots {
    fn slot(&self, log: &str) -> Slot {
        let mut slots = self.slots.lock().expect("nothing panics while holding it");
        if let Some(slot) = slots.get(log) {
            return slot.clone();
        }
        if slots.len() >= MAX_KEPT {
            slots.retain(|_, slot| Arc::strong_count(slot) > 1);
        }
        slots.entry(log.to_owned()).or_default().clone()
    }

    fn take(&self) -> Vec<Producer> {
        let mut slots = self.slots.lock().expect("nothing panics while holding it");
        slots.drain().filter_map(|(_, slot)| slot.get().cloned()).collect()
    }

    /// Removes `slot`, unless another one has replaced it.
    fn discard(&self, log: &str, slot: &Slot) {
        let mut slots = self.slots.lock().expect("nothing panics while holding it");
        if slots.get(log).is_some_and(|kept| Arc::ptr_eq(kept, slot)) {
            slots.remove(log);
        }
    }
}

/// Whether a table certainly accepts all keys of `batch`.
fn has_valid_keys(batch: &Batch) -> bool {
    Records::of(batch.bytes().clone()).all(|record| {
        let key = record.ok().and_then(|record| record.key);
        key.is_some_and(|key| (1..=MAX_TABLE_KEY_BYTES).contains(&key.len()))
    })
}

impl Client {
    /// Appends records exactly once. This is the method for most appends.
    ///
    /// Returns when a quorum has the records on disk. The records of one call get consecutive
    /// offsets. Calls made one after the other keep their order. Concurrent calls, also of clones,
    /// are combined into batches, so hundreds of them cost little more than one.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # async fn append(client: Client) -> Result<(), quorate_client::Error> {
    /// let appended = client.append("orders", ["first", "second"]).await?;
    /// println!("offsets {} to {}", appended.first_offset, appended.next_offset - 1);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// - [`LogNotFound`](ErrorKind::LogNotFound)
    /// - [`Invalid`](ErrorKind::Invalid) if there is no record, or if a limit is exceeded
    /// - the reason [`Partitioned`](ErrorReason::Partitioned) if a record has a key, and the log is a topic with several
    ///   partitions; use [`Self::topic_producer`]
    /// - [`Fenced`](ErrorKind::Fenced) if the log was fenced; append with a
    ///   [`Producer`](crate::Producer) and its writer epoch instead
    /// - [`Deadline`](ErrorKind::Deadline) if it takes too long; with [`Effect::Unknown`], the
    ///   records may still be appended
    pub async fn append(&self, log: &str, records: impl IntoBatch) -> Result<Appended> {
        let batch = records.into_batch()?;
        if self.pinned().is_some() {
            return self.append_with(log, batch, &AppendOptions::default()).await;
        }
        // A separate call has the caller's deadline, so the node can say which copies are missing.
        if self.acknowledgement() != AckLevel::Quorum {
            return self.append_once(log, batch, &AppendOptions::default()).await;
        }
        // Read the clock only once: with a thousand callers, that is a good part of the cost.
        let began = runtime::now();
        let deadline = began + self.timeout();
        let mut attempt = 1;
        loop {
            let slot = self.slots().slot(log);
            let producer = match slot.get() {
                Some(producer) => producer,
                // On the heap, so that it does not enlarge the future of every call.
                None => Box::pin(self.open_shared(log, &slot, deadline)).await?,
            };
            // A table refuses a whole batch because of one bad key.
            if producer.shared.table && !has_valid_keys(&batch) {
                return Box::pin(self.append_alone(log, batch, deadline)).await;
            }
            let mut admitted = false;
            let answer = {
                let mut appended = std::pin::pin!(async {
                    let ticket = producer.submit(batch.clone(), false, began, None).await?;
                    admitted = true;
                    ticket.await
                });
                let since_progress = || {
                    let to = self.writer(log);
                    self.shared.transport_to(&to).since_progress(&to)
                };
                match runtime::timeout_at(deadline, appended.as_mut()).await {
                    None => slow_line::overtime(self.timeout(), since_progress, appended).await,
                    answer => answer,
                }
            };
            let error = match answer {
                Some(Ok(appended)) => return Ok(appended),
                Some(Err(error)) => error,
                None if admitted => {
                    let message =
                        "the append was not acknowledged in time, but may still take effect";
                    return Err(producer.explain(Error::deadline(Effect::Unknown, message)));
                }
                None => {
                    let message = "too many bytes are waiting to be appended; nothing was appended";
                    return Err(producer.explain(Error::deadline(Effect::None, message)));
                }
            };
            // A failed producer can't be used again. The next call gets another one.
            self.slots().discard(log, &slot);
            // The records of another caller may be the ones that don't fit, or that have keys.
            let is_about_size = error.kind() == ErrorKind::TableFull || error.never_fits();
            let is_about_keys = error.reason() == Some(&ErrorReason::Partitioned);
            if (is_about_size || is_about_keys) && error.effect() == Effect::None {
                return Box::pin(self.append_alone(log, batch, deadline)).await;
            }
            // The cause is not this append: another append failed, the log was deleted and created
            // again, or the client was closed.
            let closed = error.kind() == ErrorKind::ShuttingDown && !error.is_from_node();
            let not_ours =
                error.is_secondary() || error.kind() == ErrorKind::LogRecreated || closed;
            if !not_ours || error.effect() != Effect::None || attempt == ATTEMPTS {
                return Err(error);
            }
            attempt += 1;
        }
    }

    fn slots(&self) -> &Slots {
        match self.names_single_logs() {
            true => &self.producers.for_single_logs,
            false => &self.producers.for_topics,
        }
    }

    async fn append_alone(&self, log: &str, batch: Batch, deadline: Instant) -> Result<Appended> {
        let left = deadline.saturating_duration_since(runtime::now());
        self.with_timeout(left).append_once(log, batch, &AppendOptions::default()).await
    }

    async fn open_shared<'a>(
        &self,
        log: &str,
        slot: &'a Slot,
        deadline: Instant,
    ) -> Result<&'a Producer> {
        let left = deadline.saturating_duration_since(runtime::now());
        let open = || self.with_timeout(left).producer(log).open();
        // Another caller may be opening it, with another deadline.
        match runtime::timeout_at(deadline, slot.get_or_try_init(open)).await {
            Some(Ok(producer)) => Ok(producer),
            Some(Err(error)) => {
                self.slots().discard(log, slot);
                Err(error)
            }
            None => {
                let message = "the log could not be looked up in time; nothing was appended";
                Err(Error::deadline(Effect::None, message))
            }
        }
    }
}
