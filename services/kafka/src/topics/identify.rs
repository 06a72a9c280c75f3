//! Lookups between the names and the ids of topics, with the caller's permissions.

use kafka_protocol::{ResponseError, messages::TopicName, protocol::StrBytes};
use uuid::Uuid;

use super::{
    cache::{Partition, Summary, Topics},
    ids::unknown_id,
};
use crate::{call::Call, refusal::Refusal};

/// A topic that the caller may see.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identified {
    pub name: TopicName,
    pub id: Uuid,
    pub partitions: i32,
}

impl Identified {
    pub(super) fn of(topic: &Summary) -> Self {
        let name = TopicName(StrBytes::from_string(topic.first.log.to_string()));
        Self { name, id: topic.first.topic_id, partitions: topic.partitions }
    }
}

impl Topics {
    /// The topic of this name. It may lack the changes of the last few seconds.
    pub async fn identify(&self, call: &Call, topic: &str) -> Result<Identified, Refusal> {
        let topic = match self.recent(call, topic)? {
            Some(recent) => recent,
            None => Box::pin(self.current(call, topic)).await?,
        };
        Ok(Identified::of(&topic))
    }

    /// The topic with this id. It may lack the changes of the last few seconds, but only a
    /// linearizable read reports the id as unknown.
    pub async fn resolve(&self, call: &Call, id: Uuid) -> Result<Identified, Refusal> {
        let name = self.directory.name_of(call, id).await?;
        let topic = match self.recent(call, &name)? {
            Some(recent) if recent.first.topic_id == id => recent,
            _ => Box::pin(self.current_by_id(call, id)).await?,
        };
        Ok(Identified { name, id, partitions: topic.partitions })
    }

    /// The id that the topic has after this call began, or during an outage, its last known one.
    pub async fn current_id(&self, call: &Call, topic: &str) -> Result<Uuid, Refusal> {
        Ok(self.current(call, topic).await?.first.topic_id)
    }

    /// Like [`Self::current`]. A refusal never has the topic's name.
    pub(super) async fn current_by_id(&self, call: &Call, id: Uuid) -> Result<Summary, Refusal> {
        let name = self.directory.name_of(call, id).await?;
        match self.current(call, &name).await {
            Ok(topic) if topic.first.topic_id == id => Ok(topic),
            Ok(_) => Err(unknown_id(id)),
            Err(refusal) if refusal.error == ResponseError::UnknownTopicOrPartition => {
                Err(unknown_id(id))
            }
            Err(Refusal { error, message, is_group_missing, .. }) => {
                let quoted = format!("{:?}", name.as_str());
                let message = match error {
                    ResponseError::TopicAuthorizationFailed => {
                        format!("the principal may neither read nor append to the topic {id}")
                    }
                    _ => message.replace(&quoted, &id.to_string()),
                };
                Err(Refusal { is_group_missing, ..Refusal::new(error, message) })
            }
        }
    }

    /// Like [`Self::partition`]. The result is never a partition of another topic of the same name.
    pub async fn partition_by_id(
        &self,
        call: &Call,
        id: Uuid,
        index: i32,
    ) -> Result<Partition, Refusal> {
        let name = self.resolve(call, id).await?.name;
        let partition = self.partition(call, &name, index).await?;
        if partition.topic_id == id { Ok(partition) } else { Err(unknown_id(id)) }
    }

    /// The name behind an id that was looked up, for the gateway's own use. Not for the caller.
    pub fn name_behind(&self, id: Uuid) -> Option<TopicName> {
        self.directory.get(id)
    }
}
