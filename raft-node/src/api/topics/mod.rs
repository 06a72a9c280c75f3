//! A change that names a topic covers all its partitions.
//!
//! The leader of partition 0 checks that it can reach the others and that the caller may change them. It then changes
//! partition 0 like any log, and passes the change on. The number of partitions is read after that first step, and a
//! partition that is added later begins with the limits and the writer epoch of partition 0, so none is left out.
//!
//! - `turns`: one change of a topic at a time.
//! - `spread`: the steps in the other partitions.

mod spread;
mod turns;

use quorate_client::{
    Client, Error,
    topic::{Topic, TopicError},
};
use quorate_proto::{
    schedules,
    topics::{self, ID},
    v1::{DeleteLogResponse, Effect, ErrorKind, ErrorReason, LogInfo},
};
use quorate_state_machine::{
    access::Action, level::FormatLevel, schedule::Refusal, types::LogName,
};

use self::turns::Turn;
pub use self::turns::Turns;
use super::{
    access::{Caller, Needs},
    context::Context,
    errors::ApiError,
    logs, read,
    relay::Errand,
};
use crate::{raft::group::Role, runtime};

/// A change of whatever a name stands for: a plain log, or all partitions of a topic.
pub(super) struct Whole<'a> {
    errand: Errand<'a>,
    /// `None`: the request is about one log.
    name: Option<&'a str>,
    /// Set if the topic had several partitions at the start.
    turn: Option<Turn>,
    /// Their logs at the start, without those that are lost.
    partitions: Vec<LogInfo>,
}

/// The topic that begins with this log, as this node has applied it. The nodes of the previous release accept no write on
/// behalf of a principal, so there is none below this release's level.
fn applied_topic(context: &Context, name: &str) -> Result<Option<Topic>, ApiError> {
    if !topics::is_topic_name(name) || context.levels.of_cluster() < FormatLevel::V0_11 {
        return Ok(None);
    }
    let (name, group) = context.locate(name)?;
    let view = context.replicas.get(group)?.group().view()?;
    let Some(log) = view.log(&name)?.filter(|log| log.attributes_version > 0) else {
        return Ok(None);
    };
    let log = logs::info(group, &view.with_attributes(log)?);
    // A log with invalid attributes has no known partitions, and must remain deletable.
    Ok(topics::attribute(&log, ID).is_some().then(|| Topic::of(log).ok()).flatten())
}

/// Refuses a request that makes sense for only one partition, if `name` has several. `why` completes the message.
pub(super) fn refuse_several(context: &Context, name: &str, why: &str) -> Result<(), ApiError> {
    let Some(topic) = applied_topic(context, name)?.filter(|topic| topic.partitions > 1) else {
        return Ok(());
    };
    let partitions = topic.partitions;
    let message = format!(
        "{name:?} is a topic with {partitions} partitions, and {why}; nothing was changed. Name the partition"
    );
    let mut error = ApiError::invalid(message).with_reason(ErrorReason::Partitioned);
    error.0.log = name.to_owned();
    error.0.partitions = partitions;
    Err(error)
}

/// The failure of a step, as the caller gets it. What the step says about leaders doesn't apply to the caller's request.
fn failure(error: &Error, effect: Effect) -> ApiError {
    let kind = match error.is_retryable() {
        true => ErrorKind::Unavailable,
        false => error.kind().to_wire(),
    };
    let outcome = match effect {
        Effect::None => "nothing was changed",
        _ => "only some partitions may have changed, so repeat the request",
    };
    let mut failure = ApiError::of(kind, format!("{}; {outcome}", error.message()));
    failure.0.set_effect(effect);
    failure
}

/// A partition's log. `None`: it is lost, so it has nothing to change.
fn unless_lost(found: Result<LogInfo, TopicError>) -> Result<Option<LogInfo>, Error> {
    match found {
        Err(TopicError::Lost { .. } | TopicError::Blocked(_)) => Ok(None),
        found => found.map(Some).map_err(TopicError::into_error),
    }
}

impl<'a> Whole<'a> {
    /// Waits for the topic's turn, and checks that the change can reach every partition. It changes nothing.
    pub(super) async fn begin(
        errand: Errand<'a>,
        name: Option<&'a str>,
        request: &(dyn Needs + 'a),
    ) -> Result<Self, ApiError> {
        let mut whole = Self { errand, name, turn: None, partitions: Vec::new() };
        let Errand { context, caller, deadline, .. } = errand;
        let Some(topic) = whole.topic()?.filter(|topic| topic.partitions > 1) else {
            return Ok(whole);
        };
        // In these cases, the step in partition 0 is refused with the details that an SDK needs.
        let (_, group) = context.locate(topic.name())?;
        if context.replicas.get(group)?.group().role() != Role::Leader || topic.is_copy() {
            return Ok(whole);
        }
        check_permission(context, caller, &topic, request)?;
        let turn = async { Ok(context.topic_turns.take(topic.name()).await) };
        whole.turn = Some(deadline.run(turn, Effect::None).await?);
        if !topic.deleting {
            let found = describe(&whole.patient_client()?, &topic).await;
            whole.partitions = found.map_err(|error| failure(&error, Effect::None))?;
        }
        Ok(whole)
    }

    fn topic(&self) -> Result<Option<Topic>, ApiError> {
        self.name.map_or(Ok(None), |name| applied_topic(self.errand.context, name))
    }

    /// Its calls end early enough for the answer to name a partition that is down.
    fn patient_client(&self) -> Result<Client, ApiError> {
        Ok(self.errand.client()?.with_timeout(self.errand.deadline.left() * 3 / 4))
    }

    /// Refuses a change of the age or the size in a topic that both compacts and deletes. There they are only the
    /// thresholds of compaction, and a higher one would keep no record from being deleted.
    pub(super) fn refuse_thresholds(&self) -> Result<(), ApiError> {
        let does_both = |topic: &Topic| {
            topic.is_table() && topic.settings.compacts() && topic.settings.deletes()
        };
        let Some(topic) = self.topic()?.filter(does_both) else { return Ok(()) };
        Err(ApiError::invalid(format!(
            "the topic {:?} has cleanup.policy=compact,delete, so its settings retention.ms and \
             retention.bytes decide what it keeps; nothing was changed. Set them with `quorate topic configure`",
            topic.name()
        )))
    }

    /// The highest writer epoch that a partition had at the start.
    pub(super) fn highest_epoch(&self) -> Option<u64> {
        self.partitions.iter().filter_map(|log| log.writer_epoch).max()
    }

    /// Refuses the change if scheduled records wait for a partition. Apply would refuse it only halfway.
    pub(super) async fn refuse_waiting(
        &self,
        refusal: fn(LogName, LogName, u64) -> Refusal,
    ) -> Result<(), ApiError> {
        if self.partitions.is_empty() {
            return Ok(());
        }
        let client = self.patient_client()?;
        let found = spread::first_with_waiting_records(&client, &self.partitions).await;
        let Some(schedule) = found.map_err(|error| failure(&error, Effect::None))? else {
            return Ok(());
        };
        let log = LogName::new(schedules::target_of(&schedule.name).unwrap_or_default())?;
        let records = schedule.table.map_or(0, |table| table.keys);
        Err(ApiError::invalid(refusal(log, LogName::new(&schedule.name)?, records).to_string()))
    }

    /// Runs `work` in a task of its own, so that it ends even if the caller goes away.
    async fn detached<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Error>> + Send + 'static,
    ) -> Result<T, ApiError> {
        let turn = self.turn.clone();
        let task = runtime::spawn(async move {
            let _turn = turn;
            work.await
        });
        let ended = async {
            let result = task.await.map_err(|why| ApiError::write_lost(&why.to_string()))?;
            result.map_err(|error| failure(&error, Effect::Unknown))
        };
        self.errand.deadline.run(ended, Effect::Unknown).await
    }

    /// Deletes the topic, if it has several partitions. `None`: the request is about one log.
    pub(super) async fn delete(
        &self,
        incarnation: Option<u64>,
    ) -> Result<Option<DeleteLogResponse>, ApiError> {
        let is_meant = |topic: &Topic| incarnation.is_none_or(|it| it == topic.log.incarnation);
        let Some(topic) = self.topic()?.filter(|topic| self.turn.is_some() && is_meant(topic))
        else {
            return Ok(None);
        };
        self.refuse_waiting(|log, schedule, records| Refusal::Waiting { log, schedule, records })
            .await?;
        let Errand { context, caller, deadline, .. } = self.errand;
        if !topic.deleting
            && !context.access.may(context, caller, Action::Configure, Some(topic.name()))?
        {
            return Err(not_allowed(caller, Action::Configure, &topic));
        }
        let (_, group) = context.locate(topic.name())?;
        let topics = self.errand.client()?.topics().administrator(true);
        self.detached(async move { topics.remove(&topic).await.map_err(TopicError::into_error) })
            .await?;
        let view = read::view(context, group, None, deadline)
            .await
            .map_err(ApiError::of_unknown_effect)?;
        let position = read::header(context, group, &view.provenance, None).position;
        Ok(Some(DeleteLogResponse { position, stamp: None }))
    }
}

fn not_allowed(caller: &Caller, action: Action, topic: &Topic) -> ApiError {
    let principal = caller.name().unwrap_or_default();
    let name = topic.name();
    let message = format!(
        "{name:?} is a topic, and no rule allows {principal} to {action} all its partitions; nothing was changed"
    );
    let all = format!("{name}/#");
    ApiError::of(ErrorKind::NotAllowed, message).with_missing_rule(principal, action, Some(&all))
}

/// Rules for `T/#` and `T/*` cover all later partitions alike, so the last one stands for them.
fn check_permission(
    context: &Context,
    caller: &Caller,
    topic: &Topic,
    request: &dyn Needs,
) -> Result<(), ApiError> {
    let last = topic.log_name(topic.partitions - 1);
    let may = |action| context.access.may(context, caller, action, Some(&last));
    let mut needs = Vec::new();
    request.needs(&mut needs);
    for (action, _) in needs {
        if !may(action)? && !request.instead().map_or(Ok(false), may)? {
            return Err(not_allowed(caller, action, topic));
        }
    }
    Ok(())
}

/// The logs of all partitions that exist. Those that have yet to be created are created.
async fn describe(client: &Client, topic: &Topic) -> Result<Vec<LogInfo>, Error> {
    let mut logs =
        spread::in_later_partitions(client, topic, |_, log| Box::pin(async { Ok(log) })).await?;
    logs.push(topic.log.clone());
    Ok(logs)
}
