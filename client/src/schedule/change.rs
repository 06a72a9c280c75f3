//! Adds and cancels scheduled records.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};

use super::{
    Schedule, When, row,
    tables::{CONCURRENCY, is_gone},
};
use crate::{
    AppendOptions, Appended, Consistency, ProducerId,
    batch::{Batch, BatchBuilder, Record, RecordDetails, Records},
    errors::{Effect, Error, ErrorKind, Result},
    topic::{Topic, partition_for},
};

fn id_of(producer: ProducerId) -> Bytes {
    producer.to_string().into()
}

impl Schedule {
    /// Schedules a record, exactly once, and returns its id. Without an `id` it draws a random one.
    /// A record that waits under the same id is replaced. In a topic, the record's key chooses the
    /// partition, or else its id does.
    ///
    /// It needs the permission `append` on the log. In a topic, an `id` also needs `read`.
    ///
    /// # Errors
    /// - [`LogNotFound`](ErrorKind::LogNotFound)
    /// - [`Invalid`](ErrorKind::Invalid) if the log is a table, compacted or fenced, or if the id is empty
    /// - those of [`Write::commit`](crate::table::Write::commit)
    pub async fn append(
        &self,
        record: impl Into<Record>,
        when: When,
        id: Option<Bytes>,
    ) -> Result<Bytes> {
        self.append_detailed(record.into(), &RecordDetails::default(), when, id).await
    }

    /// Like [`Self::append`], for a record with its own timestamp, or with null headers.
    ///
    /// # Errors
    /// The same as [`Self::append`].
    pub async fn append_detailed(
        &self,
        record: Record,
        details: &RecordDetails,
        when: When,
        id: Option<Bytes>,
    ) -> Result<Bytes> {
        let chosen_id = id.or(self.producer_id.map(id_of));
        let may_be_waiting = chosen_id.is_some();
        let id = chosen_id.unwrap_or_else(|| id_of(ProducerId::random()));
        let routed_by = record.key.clone().unwrap_or_else(|| id.clone());
        let mut rows = BatchBuilder::new();
        row::push(&mut rows, id.clone(), record, details.clone(), when)?;
        let topic = self.topic().boxed().await?;
        let row = rows.build()?;
        let partition = self.partition_of(&topic, &routed_by, &row).boxed().await?;
        if may_be_waiting && topic.partitions > 1 {
            self.replace(&topic, partition, &id, row).boxed().await?;
        } else {
            self.write(&topic, partition, row).boxed().await?;
        }
        Ok(id)
    }

    /// Schedules the records of a batch for the same time, and returns their random ids in order.
    /// Each partition gets its records in that order, all or none.
    ///
    /// # Errors
    /// The same as [`Self::append`]. The effect is unknown if other partitions have got their records.
    pub async fn append_batch(&self, batch: &Batch, when: When) -> Result<Vec<Bytes>> {
        if self.producer_id.is_some() {
            return Err(Error::invalid("with a producer id, schedule one record in each call"));
        }
        let topic = self.topic().boxed().await?;
        let mut ids = Vec::new();
        let mut parts = BTreeMap::<u32, BatchBuilder>::new();
        let mut records = Records::of(batch.bytes().clone());
        while let Some(record) = records.next_wire().transpose()? {
            let id = id_of(ProducerId::random());
            let partition = partition_for(record.key.as_ref().unwrap_or(&id), topic.partitions);
            let details = RecordDetails::of(&record);
            let rows = parts.entry(partition).or_default();
            row::push(rows, id.clone(), Record::from_wire(record), details, when)?;
            ids.push(id);
        }
        for (written, (partition, rows)) in parts.into_iter().enumerate() {
            let result = self.write(&topic, partition, rows.build()?).boxed().await;
            result.map_err(|error| match written {
                0 => error,
                _ => error.with_effect(Effect::Unknown),
            })?;
        }
        Ok(ids)
    }

    /// Like [`Self::append`] with an id, for the one record in a batch.
    ///
    /// # Errors
    /// The same as [`Self::append`], and [`Invalid`](ErrorKind::Invalid) unless the batch has one record.
    pub async fn append_encoded(&self, batch: &Batch, when: When, id: Bytes) -> Result<Bytes> {
        let first = Records::of(batch.bytes().clone()).next_wire().transpose()?;
        let Some(record) = first.filter(|_| batch.record_count() == 1) else {
            return Err(Error::invalid("an id names exactly one record"));
        };
        let details = RecordDetails::of(&record);
        self.append_detailed(Record::from_wire(record), &details, when, Some(id)).await
    }

    /// Cancels a record. Returns `true` if that came in time, so that the log never gets it, and
    /// `false` if no record waits under this id. It needs `append` and `read` on the log.
    ///
    /// # Errors
    /// [`LogNotFound`](ErrorKind::LogNotFound), and those of [`Write::commit`](crate::table::Write::commit).
    pub async fn cancel(&self, id: impl Into<Bytes>) -> Result<bool> {
        let id = id.into();
        row::check_id(&id)?;
        let partitions = self.partitions().boxed().await?;
        // A repeated call has to reach the log's memory of the first one, although the row is gone.
        let looks_first = partitions > 1 && self.producer_id.is_none();
        self.remove((0..partitions).collect(), &id, looks_first).boxed().await
    }

    /// The partition for this key. A call that is repeated after a growth returns to that of its first attempt.
    async fn partition_of(&self, topic: &Topic, key: &[u8], row: &Batch) -> Result<u32> {
        let current = partition_for(key, topic.partitions);
        let counts = topic.earlier_counts().into_iter().filter(|_| self.producer_id.is_some());
        let earlier: BTreeSet<u32> = counts.map(|count| partition_for(key, count)).collect();
        for partition in earlier.into_iter().filter(|partition| *partition != current) {
            let Some(table) = self.find(partition).await? else { continue };
            // No log ends at this offset, and a log recognises a repetition before it checks that.
            let options = AppendOptions { expected_offset: Some(u64::MAX), ..self.options() };
            match table.write().batch(row.clone()).options(options).commit().await {
                Ok(_) => return Ok(partition),
                Err(error) if error.kind() == ErrorKind::OffsetMismatch || is_gone(&error) => {}
                Err(error) => return Err(self.about(partition, error)),
            }
        }
        Ok(current)
    }

    fn options(&self) -> AppendOptions {
        AppendOptions { producer: self.producer_id.map(|id| (id, 0)), ..AppendOptions::default() }
    }

    pub(super) async fn write(
        &self,
        topic: &Topic,
        partition: u32,
        rows: Batch,
    ) -> Result<Appended> {
        let attempt = || async {
            // Whatever has happened to the creation, no record was scheduled.
            let table = self.find_or_create(topic, partition).await;
            let table = table.map_err(|error| error.with_effect(Effect::None))?;
            table.write().batch(rows.clone()).options(self.options()).commit().await
        };
        let written = match attempt().await {
            Err(error) if is_gone(&error) && error.effect() == Effect::None => attempt().await,
            written => written,
        };
        written.map_err(|error| self.about(partition, error))
    }

    /// Returns whether any of the partitions had the row. One that is down matters only if none had.
    async fn remove(&self, partitions: Vec<u32>, id: &Bytes, looks_first: bool) -> Result<bool> {
        let remove = |partition| async move {
            let removed = self.remove_from(partition, id, looks_first).await;
            removed.map_err(|error| self.about(partition, error))
        };
        let results: Vec<Result<bool>> =
            stream::iter(partitions).map(remove).buffer_unordered(CONCURRENCY).collect().await;
        if results.iter().any(|result| matches!(result, Ok(true))) {
            return Ok(true);
        }
        let is_uncertain = |error: &Error| error.effect() != Effect::None;
        results.into_iter().filter_map(Result::err).max_by_key(is_uncertain).map_or(Ok(false), Err)
    }

    async fn remove_from(&self, partition: u32, id: &Bytes, looks_first: bool) -> Result<bool> {
        let removed = async {
            let Some(table) = self.find(partition).await? else { return Ok(false) };
            let current = Consistency::linearizable();
            if looks_first && table.get(id.clone(), &current).await?.row.is_none() {
                return Ok(false);
            }
            let write = table.write().if_present(id.clone()).delete(id.clone());
            write.options(self.options()).commit().await.map(|_| true)
        };
        match removed.await {
            // The log would have recognised an earlier attempt that had taken effect.
            Err(error) if error.kind() == ErrorKind::KeyMismatch => Ok(false),
            Err(error) if is_gone(&error) && error.effect() == Effect::None => Ok(false),
            removed => removed,
        }
    }
}
