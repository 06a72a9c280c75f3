//! Creating and growing topics.

use quorate_client::topic::{Defaults, Settings, Topic, TopicError, check_count, check_name};
use quorate_proto::{
    topics::{CREATING, DELETING},
    v1::{ChangeTopicResponse, CreatePartitionRequest, CreateTopicRequest},
};
use quorate_state_machine::access::Action;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::{
    job::{Job, attributes_with, is_pending},
    partitions::are_due,
};

/// The id depends on the name, so that no caller can give its topic the id of another.
fn id_of(request: &CreateTopicRequest) -> Uuid {
    if request.nonce.is_empty() {
        return Uuid::new_v4();
    }
    let hash =
        Sha256::new().chain_update(&request.name).chain_update("/").chain_update(&request.nonce);
    let bytes = hash.finalize()[..16].try_into().expect("a hash has 32 bytes");
    uuid::Builder::from_random_bytes(bytes).into_uuid()
}

/// The topic that a request asks for.
pub(super) fn plan(request: &CreateTopicRequest) -> Result<Topic, TopicError> {
    let name = &request.name;
    check_name(name)?;
    let partitions = check_count(request.partitions.max(1).into())?;
    let declared = Settings::from_wire(&request.settings)?;
    let mut topic = match request.defaults.as_ref().map(Defaults::from_wire).transpose()? {
        Some(defaults) => Topic::inheriting(name, partitions, declared, &defaults),
        None => Topic::new(name, partitions, declared),
    };
    topic.settings.check()?;
    topic.id = Some(id_of(request));
    Ok(topic.with_replicas(request.replicas))
}

impl Job {
    pub(super) async fn create(&self, topic: &Topic) -> Result<(), TopicError> {
        let name = topic.name();
        let attributes = match topic.partitions {
            1 => topic.attributes(),
            _ => attributes_with(topic, CREATING),
        };
        let mut found = self.topics().lookup(name).await?;
        loop {
            match found {
                Some(own) if own.id == topic.id && !own.deleting && !self.dry_run => {
                    self.note_decided();
                    return self.create_partitions(&own).await.map(drop);
                }
                Some(other) => self.make_way(&other).await?,
                None => {}
            }
            self.permit(Action::Create, topic, 0..topic.partitions)?;
            self.topics().check_not_lost(name).await.map_err(|error| match error {
                TopicError::Lost { .. } => TopicError::Blocked(format!(
                    "{error}. To start anew, delete the topic with its remaining partitions"
                )),
                error => error,
            })?;
            self.check_free(topic, 1).await?;
            if self.dry_run {
                return Ok(());
            }
            let nothing = CreatePartitionRequest::default();
            found = Some(Topic::of(self.create_log(topic, (0, &attributes), &nothing).await?.0)?);
        }
    }

    /// Finishes the deletion or the creation of a topic that has the name. Succeeds if the name is free afterwards.
    async fn make_way(&self, found: &Topic) -> Result<(), TopicError> {
        let may_delete = || self.permit(Action::Delete, found, 0..found.partitions).is_ok();
        let created = if self.dry_run || found.is_copy() {
            Ok(0)
        } else if !found.deleting {
            self.complete(found).await
        } else if is_pending(found, DELETING) || may_delete() {
            self.delete_logs(found).await.map(|()| 0)
        } else {
            Ok(0)
        };
        let state = match created {
            Err(error) if error.is_outage() => return Err(error),
            _ if found.deleting && self.describe(found.name()).await?.is_none() => return Ok(()),
            _ if found.deleting => {
                "is marked for deletion; delete it again to finish that".to_owned()
            }
            Ok(0) => "already exists".to_owned(),
            Ok(count) => format!(
                "already exists; it lacked {count} of its partitions, which this request created empty"
            ),
            Err(error @ TopicError::Lost { .. }) => format!("already exists, but {error}"),
            Err(error) => format!("already exists, but may lack partitions: {error}"),
        };
        Err(TopicError::Exists(format!("the topic {:?} {state}", found.name())))
    }

    /// For a creation or growth that is repeated. Returns how many partitions it has created, and fails if one is lost.
    async fn complete(&self, topic: &Topic) -> Result<u32, TopicError> {
        if topic.creating && !are_due(topic) {
            self.permit(Action::Create, topic, topic.created..topic.partitions)?;
        }
        let created = self.create_partitions(topic).await?;
        let partitions = self.topics().partitions(topic).await;
        partitions.into_iter().try_for_each(|partition| partition.log.map(drop))?;
        Ok(created)
    }

    pub(super) async fn grow(
        &self,
        name: &str,
        count: u32,
    ) -> Result<ChangeTopicResponse, TopicError> {
        check_name(name)?;
        check_count(count.into())?;
        loop {
            let mut topic = self.find(name).await?;
            let from = topic.partitions;
            let answer = |created_partitions| {
                Ok(ChangeTopicResponse { earlier_partitions: from, created_partitions })
            };
            if count < from {
                return Err(TopicError::InvalidCount(format!(
                    "{name:?} already has {from} partitions, and can only get more"
                )));
            }
            if count == from {
                let is_passive = self.dry_run || topic.is_copy();
                return answer(if is_passive { 0 } else { self.complete(&topic).await? });
            }
            topic.id = topic.id.or_else(|| Some(Uuid::new_v4()));
            if !topic.creating {
                topic.created = from;
            }
            topic.partitions = count;
            self.permit(Action::Configure, &topic, 0..1)?;
            self.permit(Action::Create, &topic, topic.created..count)?;
            self.check_free(&topic, from).await?;
            if self.dry_run {
                return answer(count - from);
            }
            if let Some(stored) = self.decide(&topic.grown_from(from), Some(CREATING)).await? {
                self.create_partitions(&stored).await?;
                return answer(count - from);
            }
        }
    }
}
