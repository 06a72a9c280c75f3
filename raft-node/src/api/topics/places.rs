//! Refuses to create an unrelated log under the name of a topic's missing partition, where it would block the repair.
//!
//! Another log of the topic is the witness, and may be in another group, so apply can't decide this. If that group has no
//! majority, any of its replicas answers. If none does, the log is created: most names belong to no topic, and their
//! logs must not depend on another group. Restores and mirrors create their copies with other commands.

use std::time::Duration;

use quorate_proto::{
    topics::{self, CREATING, DELETING, Mark},
    v1::{Consistency, DescribeLogRequest, ErrorKind, Level, LogInfo, OnUnmet},
};
use quorate_state_machine::{
    store::ReadView,
    types::{GroupId, LogName},
};

use crate::api::{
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

/// Checks the creation of a log that is no partition.
pub(super) async fn check(
    context: &Context,
    caller: &Caller,
    name: &LogName,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let (topic, index) = topics::split_name(name.as_str()).unwrap_or((name.as_str(), 0));
    if !topics::is_topic_name(topic) {
        return Ok(());
    }
    let lookup = Lookup { context, caller, deadline };
    let place = Place { topic, index };
    let witness = place.witness();
    // Apply answers for a log that exists.
    if matches!(lookup.find(name.as_str(), Level::Eventual).await, Ok(Some(_))) {
        return Ok(());
    }
    let reserves = |log: &LogInfo| place.is_reserved_by(log);
    let seen = lookup.find(&witness, Level::Eventual).await.ok().flatten().filter(reserves);
    // Nearly every name could be that of a partition 0, so those wait for no quorum without a reason.
    if index == 0 && seen.is_none() {
        return Ok(());
    }
    let found = lookup.find(&witness, Level::Linearizable).await.unwrap_or(seen).filter(reserves);
    let Some(found) = found else { return Ok(()) };
    // A relayed lookup has the caller's permissions, and the answer must not depend on where the group runs.
    if !context.access.may_see(context, caller, &witness)? {
        return Ok(());
    }
    // This replica may have been behind. Without a majority, the creation would fail too.
    let (_, group) = context.locate(name.as_str())?;
    match read::view(context, group, None, deadline).await?.state.log(name)? {
        Some(_) => Ok(()),
        None => Err(place.refusal(&found)),
    }
}

struct Lookup<'a> {
    context: &'a Context,
    caller: &'a Caller,
    deadline: Deadline,
}

impl Lookup<'_> {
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
