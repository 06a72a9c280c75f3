//! What all changes of a topic share: the turn, the permissions, and the write that decides.

use std::{
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use quorate_client::{
    Attributes, Client, Consistency, Error, attributes_of,
    topic::{Topic, TopicError, Topics},
};
use quorate_proto::{
    topics::attribute,
    v1::{Effect, ErrorKind, LogInfo},
};
use quorate_state_machine::{access::Action, level::FormatLevel};

use super::errors::{after_decision, refused};
use crate::{
    api::{
        access::Caller,
        context::{Context, Deadline},
        errors::ApiError,
        relay::Errand,
    },
    raft::group::Role,
    runtime,
};

/// Steps in flight for one topic. They share the cluster's syncs.
const CONCURRENCY: usize = 64;

/// How long one step waits for its group. It is longer than an election.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) type Pending<'a, T> = BoxFuture<'a, Result<T, TopicError>>;

/// One change of one topic.
pub(super) struct Job {
    pub context: Arc<Context>,
    pub caller: Caller,
    /// Calls with the caller's permissions.
    pub as_caller: Client,
    /// Calls without restrictions, for the steps of what the caller was allowed to begin.
    pub as_node: Client,
    pub dry_run: bool,
    is_decided: AtomicBool,
}

/// The value of a flag whose steps the nodes take by themselves. A restore or a forced promotion changes it, because the
/// copy of an unfinished change must not delete or replace what was just brought back.
fn pending_value(first: &LogInfo) -> String {
    format!("pending:{}", first.lineage.last().map_or(0, |ancestor| ancestor.incarnation))
}

/// Whether the nodes take the steps of this flag by themselves.
pub(super) fn is_pending(topic: &Topic, flag: &str) -> bool {
    !topic.is_copy() && attribute(&topic.log, flag) == Some(&pending_value(&topic.log))
}

/// The topic's attributes, with a flag whose steps begin.
pub(super) fn attributes_with(topic: &Topic, flag: &str) -> Attributes {
    let mut attributes = topic.attributes();
    attributes.insert(flag.to_owned(), pending_value(&topic.log));
    attributes
}

/// Refuses a caller that lacks the permission for one of these partitions.
pub(super) fn check_permission(
    context: &Context,
    caller: &Caller,
    action: Action,
    topic: &Topic,
    partitions: Range<u32>,
) -> Result<(), ApiError> {
    let (principal, name) = (caller.name().unwrap_or_default(), topic.name());
    for index in partitions {
        let log = topic.log_name(index);
        if !context.access.may_as_partition(context, caller, action, &log)? {
            let rule = if topic.partitions == 1 { log.clone() } else { format!("{name}/#") };
            let message = format!(
                "{name:?} is a topic, and no rule allows {principal} to {action} its partition {log:?}; \
                 nothing was changed"
            );
            let refusal = ApiError::of(ErrorKind::NotAllowed, message);
            return Err(refusal.with_missing_rule(principal, action, Some(&rule)));
        }
    }
    Ok(())
}

/// Takes `step` for each of the partitions, until one fails.
pub(super) async fn for_partitions<'a>(
    indexes: Range<u32>,
    step: impl FnMut(u32) -> Pending<'a, ()>,
) -> Result<(), TopicError> {
    stream::iter(indexes).map(step).buffer_unordered(CONCURRENCY).try_collect().await
}

pub(super) fn is_gone(error: &Error) -> bool {
    matches!(error.kind().to_wire(), ErrorKind::LogNotFound | ErrorKind::LogRecreated)
}

/// Replaces the attributes of a log. `None`: it was changed or deleted after `log` was read.
pub(super) async fn replace_attributes(
    client: &Client,
    log: &LogInfo,
    attributes: &Attributes,
) -> Result<Option<LogInfo>, TopicError> {
    let version = attributes_of(log).1;
    match client.set_attributes(&log.name, attributes, Some(log.incarnation), Some(version)).await {
        Ok(log) => Ok(Some(log)),
        Err(error) if is_gone(&error) || error.kind().to_wire() == ErrorKind::Conflict => Ok(None),
        Err(error) => Err(error.into()),
    }
}

impl Job {
    /// For a caller's request. Its steps end early enough for the answer to name a group that is down.
    pub(super) fn of(errand: Errand<'_>, dry_run: bool) -> Result<Self, ApiError> {
        let timeout = STEP_TIMEOUT.min(errand.deadline.left() * 3 / 4);
        let client = |caller: &Caller| {
            Errand::new(errand.context, caller, errand.deadline)
                .client()
                .map(|it| it.with_timeout(timeout))
        };
        Ok(Self {
            context: errand.context.relay.host()?,
            caller: errand.caller.clone(),
            as_caller: client(&errand.caller.taking_steps())?,
            as_node: client(&Caller::node())?,
            dry_run,
            is_decided: AtomicBool::new(false),
        })
    }

    /// For finishing a change.
    pub(super) fn of_node(context: &Context) -> Result<Self, ApiError> {
        Self::of(Errand::new(context, &Caller::node(), Deadline::default_for_streams()), false)
    }

    /// Runs a request's change when the topic has its turn. It goes on if the caller leaves.
    pub(super) async fn run<T: Send + 'static>(
        errand: Errand<'_>,
        name: &str,
        dry_run: bool,
        change: impl for<'j> FnOnce(&'j Self) -> Pending<'j, T> + Send + 'static,
    ) -> Result<T, ApiError> {
        let Errand { context, deadline, .. } = errand;
        let (_, group) = context.locate(name)?;
        context.await_writable(group, deadline).await?;
        if context.served_level().await < FormatLevel::V0_11 {
            let why = "topics can't be changed yet; finish the cluster's upgrade first";
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
        let standing = context.replicas.get(group)?.group().standing();
        if standing.role != Role::Leader {
            return Err(ApiError::not_leader(standing.leader, Effect::None).in_group(group));
        }
        let turn = async { Ok(context.topic_turns.take(name).await) };
        let turn = deadline.run(turn, Effect::None).await?;
        let job = Self::of(errand, dry_run)?;
        let task = runtime::spawn(async move {
            let _turn = turn;
            change(&job).await.map_err(|error| match job.is_decided.load(Ordering::Relaxed) {
                true => after_decision(error),
                false => error.into(),
            })
        });
        let ended = async { task.await.map_err(|why| ApiError::write_lost(&why.to_string()))? };
        deadline.run(ended, if dry_run { Effect::None } else { Effect::Unknown }).await
    }

    pub(super) fn topics(&self) -> Topics {
        self.as_node.topics()
    }

    /// The topic, unless it is being deleted.
    pub(super) async fn find(&self, name: &str) -> Result<Topic, TopicError> {
        let found = self.topics().lookup(name).await?;
        found.filter(|topic| !topic.deleting).ok_or_else(|| TopicError::unknown(name))
    }

    pub(super) async fn describe(&self, log: &str) -> Result<Option<LogInfo>, TopicError> {
        match self.as_node.describe_log(log, &Consistency::linearizable()).await {
            Ok((log, _)) => Ok(Some(log)),
            Err(error) if error.kind().to_wire() == ErrorKind::LogNotFound => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn permit(
        &self,
        action: Action,
        topic: &Topic,
        partitions: Range<u32>,
    ) -> Result<(), TopicError> {
        check_permission(&self.context, &self.caller, action, topic, partitions).map_err(refused)
    }

    /// Notes that the change has taken effect, whatever fails from here on.
    pub(super) fn note_decided(&self) {
        self.is_decided.store(true, Ordering::Relaxed);
    }

    /// Stores a changed topic as the caller, so that apply checks its permission once more. `flag` names the steps
    /// that follow. `None`: the topic was changed or deleted after it was read.
    pub(super) async fn decide(
        &self,
        topic: &Topic,
        flag: Option<&str>,
    ) -> Result<Option<Topic>, TopicError> {
        let attributes =
            flag.map_or_else(|| topic.attributes(), |flag| attributes_with(topic, flag));
        let stored = replace_attributes(&self.as_caller, &topic.log, &attributes).await?;
        if stored.is_some() {
            self.note_decided();
        }
        stored.map(Topic::of).transpose()
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::{
        topics::APPLYING,
        v1::{self as wire, Ancestor},
    };

    use super::*;

    #[test]
    fn the_nodes_finish_no_change_in_a_copy_or_after_a_restore() {
        let entries =
            attributes_with(&Topic::new("t", 2, Default::default()), APPLYING).into_iter();
        let entries = entries.map(|(name, value)| wire::Attribute { name, value }).collect();
        let attributes = Some(wire::Attributes { entries, version: 1 });
        let first = LogInfo { name: "t".into(), attributes, ..LogInfo::default() };
        let pending = |log: LogInfo| is_pending(&Topic::of(log).unwrap(), APPLYING);
        assert!(pending(first.clone()));
        assert!(!pending(LogInfo { mirror: "dr".into(), ..first.clone() }));
        let lineage = vec![Ancestor { incarnation: 7, ..Ancestor::default() }];
        assert!(!pending(LogInfo { lineage, ..first }));
    }
}
