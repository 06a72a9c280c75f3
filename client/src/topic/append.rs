//! One append to a topic, for callers that keep no producer.

use std::collections::BTreeMap;

use futures::future::join_all;
use sha2::{Digest as _, Sha256};

use super::{Pending, Topic, TopicError, Topics, split_by_key};
use crate::{AppendOptions, Appended, Batch, Effect, ErrorKind, ProducerId, Result};

/// The records of an append, divided among some number of partitions.
struct Division {
    parts: BTreeMap<u32, Batch>,
    producer: ProducerId,
}

impl Division {
    fn of(batch: &Batch, partitions: u32, id: ProducerId) -> Result<Self> {
        // Another count gives a partition other records, which it must not take for a repetition.
        let hash =
            Sha256::new().chain_update(id.0).chain_update(partitions.to_le_bytes()).finalize();
        let producer = ProducerId(*hash.first_chunk().expect("a hash has 32 bytes"));
        let turn = u32::from_le_bytes(*hash.last_chunk().expect("a hash has 32 bytes"));
        Ok(Self { parts: split_by_key(batch, partitions, turn)?, producer })
    }
}

impl Topics {
    /// Appends each record to its key's partition, and returns the offsets by partition.
    ///
    /// It is not atomic. If it is repeated with the same `id` and records, only the partitions that
    /// lack them get them, even if the topic has grown since. For a day after a growth, an append
    /// with an `id` therefore first asks the earlier partitions whether they have its records.
    ///
    /// # Errors
    /// That of the first partition that fails, with [`Effect::Unknown`] if others may have succeeded.
    pub fn append<'a>(
        &'a self,
        topic: &'a Topic,
        batch: &'a Batch,
        id: Option<ProducerId>,
    ) -> Pending<'a, BTreeMap<u32, Appended>> {
        Box::pin(async move {
            let Division { parts, producer } = match id {
                Some(id) => self.first_division(topic, batch, id).await?,
                None => Division::of(batch, topic.partitions, ProducerId::random())?,
            };
            let producer = id.map(|_| producer);
            let appends = parts
                .iter()
                .map(|(index, part)| self.append_part(topic, *index, part.clone(), producer));
            let results = join_all(appends).await;
            let had_no_effect = results
                .iter()
                .all(|result| result.as_ref().is_err_and(|error| error.effect() == Effect::None));
            let mut appended = BTreeMap::new();
            for (index, result) in parts.keys().zip(results) {
                let offsets = result.map_err(|error| {
                    let message = format!("partition {index}: {}", error.message());
                    if had_no_effect || parts.len() == 1 {
                        return error.with_message(message);
                    }
                    let message = format!("{message}; other partitions may have got their records");
                    error.with_message(message).with_effect(Effect::Unknown)
                })?;
                appended.insert(*index, offsets);
            }
            Ok(appended)
        })
    }

    /// The division that an earlier attempt has begun to append, or else the one for the current partitions.
    async fn first_division(
        &self,
        topic: &Topic,
        batch: &Batch,
        id: ProducerId,
    ) -> Result<Division> {
        for count in topic.earlier_counts() {
            let division = Division::of(batch, count, id)?;
            let ask = |(index, part): (&u32, &Batch)| {
                self.has_part(topic.log_name(*index), part.clone(), division.producer)
            };
            let answers = join_all(division.parts.iter().map(ask)).await;
            if answers.iter().any(|answer| matches!(answer, Ok(true))) {
                return Ok(division);
            }
            if let Some(error) = answers.into_iter().find_map(Result::err) {
                let message = format!(
                    "the topic has grown, and a partition can't tell whether it has these records \
                     already: {}",
                    error.message()
                );
                return Err(error.with_message(message).with_effect(Effect::None));
            }
        }
        Division::of(batch, topic.partitions, id)
    }

    /// Whether a log knows the producer. It appends nothing: no log ends at that offset, and a log recognises a
    /// repetition before it checks the offset.
    async fn has_part(&self, log: String, part: Batch, producer: ProducerId) -> Result<bool> {
        let options = AppendOptions {
            producer: Some((producer, 0)),
            expected_offset: Some(u64::MAX),
            writer_epoch: self.writer_epoch,
            ..AppendOptions::default()
        };
        match self.client.append_with(&log, part, &options).await {
            Ok(_) => Ok(true),
            Err(error) => match error.kind() {
                ErrorKind::SequenceReused => Ok(true),
                ErrorKind::OffsetMismatch | ErrorKind::LogNotFound => Ok(false),
                _ => Err(error),
            },
        }
    }

    async fn append_part(
        &self,
        topic: &Topic,
        index: u32,
        part: Batch,
        producer: Option<ProducerId>,
    ) -> Result<Appended> {
        let log = self.partition(topic, index).await.map_err(TopicError::into_error)?;
        let options = AppendOptions {
            producer: producer.map(|id| (id, 0)),
            writer_epoch: self.writer_epoch,
            ..AppendOptions::default()
        };
        match (producer, self.writer_epoch) {
            (Some(_), _) => self.client.append_with(&log.name, part, &options).await,
            (None, Some(_)) => self.client.append_once(&log.name, part, &options).await,
            (None, None) => self.client.append(&log.name, part).await,
        }
    }
}
