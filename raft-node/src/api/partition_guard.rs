//! Refuses to create an unrelated log under the name of a topic's missing partition, where it would block the repair.
//! A log that is created as that partition inherits the topic's writer epoch and switches.
//!
//! Another log of the topic is the witness, and may be in another group, so apply can't decide this. If that group has no
//! majority, any of its replicas answers. If none does, the log is created: most names belong to no topic, and their
//! logs must not depend on another group. Restores and mirrors create their copies with other commands.

use std::time::Duration;

use quorate_proto::{
    topics::{self, CREATING, DELETING, ID, Mark, PARTITION_OF},
    v1::{Consistency, DescribeLogRequest, ErrorKind, Level, LogInfo, OnUnmet},
};
use quorate_state_machine::{
    attributes::Attributes,
    command::Inherited,
    level::FormatLevel,
    store::ReadView,
    types::{GroupId, LogName, WriterEpoch},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    logs, read,
    relay::{self, Errand},
};

/// How long each lookup may take. SDKs give up on a node after 3 s of silence.
const LOOKUP: Duration = Duration::from_millis(800);

/// The partition that has a log's name.
struct Place<'a> {
    topic: &'a str,
    index: u32,
}

impl Place<'_> {
    /// The log that shows whether the topic has this partition.
    fn witness(&self) -> String {
        topics::log_name(self.topic, u32::from(self.index == 0))
    }

    fn is_reserved_by(&self, witness: &LogInfo) -> bool {
        if self.index == 0 {
            return Mark::of(witness).is_some();
        }
        topics::attribute(witness, DELETING).is_none()
            && topics::partition_count(witness).is_some_and(|count| self.index < count)
    }

    fn refusal(&self, witness: &LogInfo) -> ApiError {
        let Self { topic, index } = *self;
        let arguments = match topic.starts_with('-') {
            true => format!("--partition {index} -- {topic}"),
            false => format!("{topic} --partition {index}"),
        };
        let is_coming = !witness.mirror.is_empty()
            || !witness.copying.is_empty()
            || topics::attribute(witness, CREATING).is_some();
        let state = match is_coming {
            true => "has not been created or copied yet. Choose another name".to_owned(),
            false => format!(
                "is lost. Restore the topic from a backup, or replace the partition with an empty one: \
                 `quorate topic recreate {arguments}`"
            ),
        };
        let message = format!(
            "no log was created: the name belongs to partition {index} of the topic {topic}, which {state}"
        );
        ApiError::of(ErrorKind::Conflict, message)
    }
}

/// Checks the creation of a log with these attributes, and returns what it inherits.
pub(super) async fn check(
    context: &Context,
    caller: &Caller,
    name: &LogName,
    attributes: Option<&Attributes>,
    deadline: Deadline,
) -> Result<Inherited, ApiError> {
    let (topic, index) = topics::split_name(name.as_str()).unwrap_or((name.as_str(), 0));
    let mark = if index == 0 { ID } else { PARTITION_OF };
    let is_marked = attributes.is_some_and(|all| all.entries().contains_key(mark));
    let lookup = Lookup { context, caller, deadline };
    if !topics::is_topic_name(topic) || is_marked && index == 0 {
        return Ok(Inherited::NOTHING);
    }
    if is_marked {
        return lookup.inherited_from(topic, name).await;
    }
    let place = Place { topic, index };
    let witness = place.witness();
    // Apply answers for a log that exists.
    if matches!(lookup.find(name.as_str(), Level::Eventual).await, Ok(Some(_))) {
        return Ok(Inherited::NOTHING);
    }
    let reserves = |log: &LogInfo| place.is_reserved_by(log);
    let seen = lookup.find(&witness, Level::Eventual).await.ok().flatten().filter(reserves);
    // Nearly every name could be that of a partition 0, so those wait for no quorum without a reason.
    if index == 0 && seen.is_none() {
        return Ok(Inherited::NOTHING);
    }
    let found = lookup.find(&witness, Level::Linearizable).await.unwrap_or(seen).filter(reserves);
    let Some(found) = found else { return Ok(Inherited::NOTHING) };
    // A relayed lookup has the caller's permissions, and the answer must not depend on where the group runs.
    if !context.access.may_see(context, caller, &witness)? {
        return Ok(Inherited::NOTHING);
    }
    // This replica may have been behind. Without a majority, the creation would fail too.
    let (_, group) = context.locate(name.as_str())?;
    match read::view(context, group, None, deadline).await?.state.log(name)? {
        Some(_) => Ok(Inherited::NOTHING),
        None => Err(place.refusal(&found)),
    }
}

struct Lookup<'a> {
    context: &'a Context,
    caller: &'a Caller,
    deadline: Deadline,
}

impl Lookup<'_> {
    /// A topic counts a partition before that is created. So a change that this read doesn't show covers the partition.
    async fn inherited_from(
        &self,
        topic: &str,
        partition: &LogName,
    ) -> Result<Inherited, ApiError> {
        let (_, group) = self.context.locate(partition.as_str())?;
        if self.context.replicas.get(group)?.group().state().level() < FormatLevel::V0_11 {
            return Ok(Inherited::NOTHING);
        }
        match self.find(topic, Level::Linearizable).await {
            Ok(Some(first)) => Ok(Inherited {
                writer_epoch: first.writer_epoch.map(WriterEpoch),
                read_level: read::read_level(first.read_level)?,
                archive_reads: first.archive_reads,
                expiry_off: first.table.is_some_and(|table| table.expiry_off),
            }),
            Ok(None) => Ok(Inherited::NOTHING),
            // Only a new topic is created by a caller that can't see it.
            Err(error) if error.0.kind() == ErrorKind::NotAllowed => Ok(Inherited::NOTHING),
            Err(error) => {
                let message = format!(
                    "no log was created, because its topic can't be read: {}",
                    error.0.message
                );
                Err(ApiError::of(ErrorKind::Unavailable, message))
            }
        }
    }

    /// The log with this name. An error means that it is unknown whether there is one.
    async fn find(&self, log: &str, level: Level) -> Result<Option<LogInfo>, ApiError> {
        let context = self.context;
        let (name, group) = context.locate(log)?;
        let deadline = Deadline::within(LOOKUP.min(self.deadline.left() / 4));
        if relay::is_needed(context, group) {
            let on_unmet =
                if level == Level::Eventual { OnUnmet::ServeAndMark } else { OnUnmet::Wait };
            let consistency = Consistency {
                level: level.into(),
                on_unmet: on_unmet.into(),
                ..Consistency::default()
            };
            let request =
                DescribeLogRequest { name: log.to_owned(), consistency: Some(consistency) };
            let errand = Errand::new(context, self.caller, deadline);
            return match relay::reads::ask(errand, group, &request).await {
                Ok((_, answer, _)) => Ok(answer.log),
                Err(error) if error.0.kind() == ErrorKind::LogNotFound => Ok(None),
                Err(error) => Err(error),
            };
        }
        match level {
            Level::Eventual => {
                describe(&context.replicas.get(group)?.group().view()?, group, &name)
            }
            _ => describe(&read::view(context, group, None, deadline).await?.state, group, &name),
        }
    }
}

fn describe(view: &ReadView, group: GroupId, name: &LogName) -> Result<Option<LogInfo>, ApiError> {
    let Some(log) = view.log(name)? else { return Ok(None) };
    Ok(Some(logs::info(group, &view.with_attributes(log)?)))
}
