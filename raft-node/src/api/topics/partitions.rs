//! Creates the logs of a topic's partitions.

use std::sync::atomic::{AtomicU32, Ordering};

use quorate_client::{
    Attributes,
    topic::{Topic, TopicError},
};
use quorate_proto::{
    reserved::is_consumer,
    topics::{self, CREATING, Mark, PARTITION_OF},
    v1::{CreateLogResponse, CreatePartitionRequest, CursorInfo, ErrorKind, LogInfo},
};
use quorate_state_machine::{
    access::PrincipalName,
    command::{Inherited, InheritedCursor},
    cursor::{CursorName, Hold},
    types::WriterEpoch,
};

use super::{
    errors::refused,
    job::{Job, for_partitions, is_pending, replace_attributes},
    saved,
};
use crate::api::{
    access::Caller,
    context::{Context, Deadline},
    cursors,
    errors::ApiError,
    logs, read,
};

/// Serves `CreatePartition`.
pub(super) async fn create_log(
    context: &Context,
    caller: Caller,
    request: CreatePartitionRequest,
    deadline: Deadline,
) -> Result<CreateLogResponse, ApiError> {
    if !caller.is_topic_step {
        return Err(ApiError::invalid("only nodes create partitions; call CreateTopic"));
    }
    let CreatePartitionRequest { log, writer_epoch, archive_reads, expiry_off, owner, cursors } =
        request;
    let cursor = |cursor: CursorInfo| {
        let hold = cursor.hold.unwrap_or_default();
        Ok::<_, ApiError>(InheritedCursor {
            name: CursorName::new(&cursor.name)?,
            mode: cursors::mode(cursor.mode)?,
            hold: Hold { bytes: hold.max_bytes, age_ms: hold.max_age_ms },
        })
    };
    let inherited = Inherited {
        writer_epoch: writer_epoch.map(WriterEpoch),
        archive_reads,
        expiry_off,
        owner: (!owner.is_empty()).then(|| PrincipalName::new(&owner)).transpose()?,
        cursors: cursors.into_iter().map(cursor).collect::<Result<_, _>>()?,
    };
    let log = log.unwrap_or_default();
    context.unfinished_topics.note(&log.name);
    logs::create_inheriting(context, caller, log, inherited, deadline).await
}

/// Whether `log` was created for any topic of this name.
pub(super) fn is_marked_for(topic: &str, log: &LogInfo) -> bool {
    Mark::of(log).is_some_and(|mark| mark.topic == topic)
}

/// Whether the nodes create the topic's missing partitions. Earlier releases left that to whoever used the topic next.
pub(super) fn are_due(topic: &Topic) -> bool {
    let is_original = topic.log.lineage.is_empty() && !topic.is_copy();
    topic.creating && !topic.deleting && (is_original || is_pending(topic, CREATING))
}

/// Refuses a log that is not the topic's own, unless an earlier topic of that name left it behind empty.
fn check_replaceable(topic: &str, log: &LogInfo) -> Result<(), TopicError> {
    let is_empty = log.start_offset == log.next_offset
        && log.table.as_ref().is_none_or(|table| table.keys == 0);
    let why = match is_marked_for(topic, log) {
        true if is_empty => return Ok(()),
        true => {
            "has records of an earlier topic of that name; use another name, or delete the topic \
             again to delete them permanently"
        }
        false => "is not one of its partitions; use another name for the topic",
    };
    let message =
        format!("the topic {topic:?} needs the name of the log {:?}, which {why}", log.name);
    Err(TopicError::Blocked(message))
}

impl Job {
    /// Checks that no log is in the way of the partitions from this one on.
    pub(super) async fn check_free(&self, topic: &Topic, from: u32) -> Result<(), TopicError> {
        for_partitions(from..topic.partitions, |index| {
            Box::pin(async move {
                let log = self.describe(&topic.log_name(index)).await?;
                log.map_or(Ok(()), |log| check_replaceable(topic.name(), &log))
            })
        })
        .await
    }

    /// What a new partition takes from `model`, which is another one of its topic.
    pub(super) async fn inherited_from(
        &self,
        model: &LogInfo,
    ) -> Result<CreatePartitionRequest, TopicError> {
        // In a queue, the first cursor to arrive would let records be trimmed before the others have them.
        let is_queue = model.retention.is_some_and(|retention| retention.trim_acknowledged);
        let holds = |cursor: &CursorInfo| cursor.hold.is_some_and(|it| it != Default::default());
        let mut cursors = self.as_node.cursors(&model.name).await?;
        cursors.retain(|cursor| is_consumer(&cursor.name) && (is_queue || holds(cursor)));
        let bare = |CursorInfo { name, mode, hold, .. }| CursorInfo {
            name,
            mode,
            hold,
            ..Default::default()
        };
        Ok(CreatePartitionRequest {
            log: None,
            writer_epoch: model.writer_epoch,
            archive_reads: model.archive_reads,
            expiry_off: model.table.is_some_and(|table| table.expiry_off),
            owner: String::new(),
            cursors: cursors.into_iter().map(bare).collect(),
        })
    }

    /// The same for a partition after the first, which also takes the topic's owner.
    pub(super) async fn inherited(
        &self,
        topic: &Topic,
    ) -> Result<CreatePartitionRequest, TopicError> {
        let owner = self.owner_of(&topic.log).await.map_err(refused)?;
        let owner = owner.or(self.caller.name().map(str::to_owned)).unwrap_or_default();
        Ok(CreatePartitionRequest { owner, ..self.inherited_from(&topic.log).await? })
    }

    /// The principal in whose quota a log counts. Fails unless this node has a replica of the log.
    pub(super) async fn owner_of(&self, log: &LogInfo) -> Result<Option<String>, ApiError> {
        let (name, group) = self.context.locate(&log.name)?;
        let deadline = Deadline::within(self.as_node.timeout());
        let view = read::view(&self.context, group, None, deadline).await?;
        Ok(view.state.owner_of(&name)?.map(|name| name.to_string()))
    }

    /// Creates a partition's log. Returns the log that has its name afterwards, and whether this call has created it.
    pub(super) async fn create_log(
        &self,
        topic: &Topic,
        (index, attributes): (u32, &Attributes),
        inherited: &CreatePartitionRequest,
    ) -> Result<(LogInfo, bool), TopicError> {
        // Partition 0 decides a creation.
        let client = if index == 0 { &self.as_caller } else { &self.as_node };
        let name = topic.log_name(index);
        let log = Some(topic.creation_of(name.clone(), attributes));
        match client.call_leader(&name, &CreatePartitionRequest { log, ..inherited.clone() }).await
        {
            Ok((answer, _)) => Ok((answer.log.unwrap_or_default(), answer.created)),
            // An ordinary log has the table's name.
            Err(error) if error.kind().to_wire() == ErrorKind::LogExists => {
                Ok((self.describe(&name).await?.ok_or(error)?, false))
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Creates a partition after the first, unless it exists. Returns whether it was missing.
    pub(super) async fn create_partition(
        &self,
        topic: &Topic,
        index: u32,
        inherited: &CreatePartitionRequest,
    ) -> Result<bool, TopicError> {
        let id = topics::attribute(&topic.log, topics::ID).expect("a topic of several has an id");
        let mut attributes = saved::for_new(topic, index);
        attributes.insert(PARTITION_OF.to_owned(), id.to_owned());
        loop {
            let (log, is_new) = self.create_log(topic, (index, &attributes), inherited).await?;
            if topic.owns(&log) {
                return Ok(is_new);
            }
            // A partition is created after its topic. So if this topic still exists, the log is from an earlier one.
            if self.find(topic.name()).await?.id != topic.id {
                return Err(TopicError::unknown(topic.name()));
            }
            check_replaceable(topic.name(), &log)?;
            self.delete_log(&self.as_node, &log).await?;
        }
    }

    /// Creates the partitions that a creation or growth adds, and clears the flag. Returns how many were missing.
    pub(super) async fn create_partitions(&self, topic: &Topic) -> Result<u32, TopicError> {
        let mut topic = topic.clone();
        let missing = &AtomicU32::new(0);
        while topic.creating {
            let (current, inherited) = (&topic, &self.inherited(&topic).await?);
            for_partitions(topic.created..topic.partitions, |index| {
                Box::pin(async move {
                    let is_new = self.create_partition(current, index, inherited).await?;
                    missing.fetch_add(is_new.into(), Ordering::Relaxed);
                    Ok(())
                })
            })
            .await?;
            (topic.created, topic.creating) = (topic.partitions, false);
            if replace_attributes(&self.as_node, &topic.log, &topic.attributes()).await?.is_none() {
                let id = topic.id;
                topic = self.find(topic.name()).await?;
                topic.creating &= topic.id == id;
            }
        }
        Ok(missing.load(Ordering::Relaxed))
    }

    /// Finishes a creation or growth that the nodes have to finish.
    pub(super) async fn finish_creation(&self, topic: &Topic) -> Result<(), TopicError> {
        if are_due(topic) && !self.dry_run {
            self.create_partitions(&self.find(topic.name()).await?).await?;
        }
        Ok(())
    }
}
