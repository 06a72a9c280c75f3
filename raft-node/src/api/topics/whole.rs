//! A call about a log that names a topic covers all its partitions.
//!
//! The leader of partition 0 checks that it can reach the others and that the caller may change them. It then changes
//! partition 0 like any log, and passes the change on. The number of partitions is read after that first step, and a
//! partition that is added later begins with the state of partition 0, so none is left out.

use quorate_client::{
    Client, Error,
    topic::{Topic, TopicError},
};
use quorate_proto::{
    schedules,
    v1::{Effect, LogInfo},
};
use quorate_state_machine::{schedule::Refusal, types::LogName};

use super::{
    applied_topic,
    errors::of_step,
    job::{Job, check_permission},
    spread,
    turns::Turn,
};
use crate::{
    api::{access::Needs, errors::ApiError, relay::Errand},
    raft::group::Role,
    runtime,
};

/// A change of whatever a name stands for: a plain log, or all partitions of a topic.
pub(in crate::api) struct Whole<'a> {
    pub(super) errand: Errand<'a>,
    /// `None`: the request is about one log.
    name: Option<&'a str>,
    /// Set if the topic had several partitions at the start.
    turn: Option<Turn>,
    /// Their logs at the start, without those that are lost.
    partitions: Vec<LogInfo>,
}

impl<'a> Whole<'a> {
    /// Waits for the topic's turn, and checks that the change can reach every partition. It changes nothing.
    pub(in crate::api) async fn begin(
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
        let mut needs = Vec::new();
        request.needs(&mut needs);
        for (action, _) in needs {
            let check =
                |action| check_permission(context, caller, action, &topic, 1..topic.partitions);
            check(action).or_else(|refusal| request.instead().map_or(Err(refusal), check))?;
        }
        let turn = async { Ok(context.topic_turns.take(topic.name()).await) };
        whole.turn = Some(deadline.run(turn, Effect::None).await?);
        if !topic.deleting {
            // The controller would wait for the turn.
            Job::of(errand, false)?
                .finish_creation(&topic)
                .await
                .map_err(|error: TopicError| of_step(&error.into_error(), Effect::None))?;
            let found = describe(&whole.patient_client()?, &topic).await;
            whole.partitions = found.map_err(|error| of_step(&error, Effect::None))?;
        }
        Ok(whole)
    }

    pub(super) fn topic(&self) -> Result<Option<Topic>, ApiError> {
        self.name.map_or(Ok(None), |name| applied_topic(self.errand.context, name))
    }

    /// Its calls end early enough for the answer to name a partition that is down.
    fn patient_client(&self) -> Result<Client, ApiError> {
        Ok(self.errand.client()?.with_timeout(self.errand.deadline.left() * 3 / 4))
    }

    /// Refuses a change of the age or the size in a topic that both compacts and deletes. There they are only the
    /// thresholds of compaction, and a higher one would keep no record from being deleted.
    pub(in crate::api) fn refuse_thresholds(&self) -> Result<(), ApiError> {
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
    pub(in crate::api) fn highest_epoch(&self) -> Option<u64> {
        self.partitions.iter().filter_map(|log| log.writer_epoch).max()
    }

    /// Refuses the change if scheduled records wait for a partition. Apply would refuse it only halfway.
    pub(in crate::api) async fn refuse_waiting(
        &self,
        refusal: fn(LogName, LogName, u64) -> Refusal,
    ) -> Result<(), ApiError> {
        if self.partitions.is_empty() {
            return Ok(());
        }
        let client = self.patient_client()?;
        let found = spread::first_with_waiting_records(&client, &self.partitions).await;
        let Some(schedule) = found.map_err(|error| of_step(&error, Effect::None))? else {
            return Ok(());
        };
        let log = LogName::new(schedules::target_of(&schedule.name).unwrap_or_default())?;
        let records = schedule.table.map_or(0, |table| table.keys);
        Err(ApiError::invalid(refusal(log, LogName::new(&schedule.name)?, records).to_string()))
    }

    /// Runs `work` in a task of its own, so that it ends even if the caller goes away.
    pub(super) async fn detached<T: Send + 'static>(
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
            result.map_err(|error| of_step(&error, Effect::Unknown))
        };
        self.errand.deadline.run(ended, Effect::Unknown).await
    }
}

/// The logs of all partitions that exist.
async fn describe(client: &Client, topic: &Topic) -> Result<Vec<LogInfo>, Error> {
    let mut logs =
        spread::in_later_partitions(client, topic, |_, log| Box::pin(async { Ok(log) })).await?;
    logs.push(topic.log.clone());
    Ok(logs)
}
