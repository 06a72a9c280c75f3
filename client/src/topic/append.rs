//! One append to a topic, for callers that keep no producer.

use std::collections::BTreeMap;

use futures::future::join_all;
use sha2::{Digest as _, Sha256};

use super::{Pending, Topic, TopicError, Topics, split_by_key};
use crate::{AppendOptions, Appended, Batch, Effect, ProducerId, Result};

impl Topics {
    /// Appends each record to its key's partition, and returns the offsets by partition.
    ///
    /// It is not atomic. If it is repeated with the same `id` and records, only the partitions that
    /// lack them get them. After the topic has grown, all of them are appended again.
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
            // Another count gives a partition other records, which it must not take for a repetition.
            let hash = Sha256::new().chain_update(id.unwrap_or_else(ProducerId::random).0);
            let hash = hash.chain_update(topic.partitions.to_le_bytes()).finalize();
            let producer =
                id.map(|_| ProducerId(*hash.first_chunk().expect("a hash has 32 bytes")));
            let turn = u32::from_le_bytes(*hash.last_chunk().expect("a hash has 32 bytes"));
            let parts = split_by_key(batch, topic.partitions, turn)?;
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

    async fn append_part(
        &self,
        topic: &Topic,
        index: u32,
        part: Batch,
        producer: Option<ProducerId>,
    ) -> Result<Appended> {
        let log = self.partition(topic, index).await.map_err(TopicError::into_error)?;
        let Some(id) = producer else { return self.client.append(&log.name, part).await };
        let options = AppendOptions { producer: Some((id, 0)), ..AppendOptions::default() };
        self.client.append_with(&log.name, part, &options).await
    }
}
