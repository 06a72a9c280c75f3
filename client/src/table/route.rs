//! Takes a write on a topic's name to the partitions of its keys. `topic::keys` decides which those are.
//!
//! A write first goes to the log that it names, which refuses it if it is partition 0 of several. So a plain table
//! pays no extra call.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;

use super::{
    Expect, Write,
    commit::{Part, Step},
};
use crate::{
    append::{Appended, Receipt},
    batch::Records,
    client::Client,
    errors::{Effect, Error, ErrorKind, ErrorReason, Result},
    topic::{KeyChange, KeyLogs, TopicError},
};

/// What a step has written.
pub(super) struct Written {
    /// For each part.
    pub appended: Vec<Appended>,
    pub receipt: Receipt,
    /// Where the first part went, if it named a topic.
    pub route: Option<KeyLogs>,
}

impl Part {
    fn means_topic(&self) -> bool {
        self.wire.conditions.as_ref().is_some_and(|conditions| conditions.sole_partition)
    }

    /// Whether this refusal may have come only because the part belongs in another partition.
    fn may_belong_elsewhere(&self, refusal: &Error) -> bool {
        let incarnation = self.wire.conditions.as_ref().and_then(|all| all.incarnation);
        let is_misplaced = refusal.reason() == Some(&ErrorReason::Partitioned)
            || refusal.kind() == ErrorKind::LogRecreated && incarnation.is_some();
        self.means_topic() && is_misplaced && refusal.effect() == Effect::None
    }

    /// The same write for one partition.
    fn to_log(&self, log: &str) -> Self {
        let mut part = self.clone();
        log.clone_into(&mut part.wire.log);
        part.wire.conditions.get_or_insert_default().sole_partition = false;
        part
    }

    /// What it does to each key of its records and conditions.
    fn changes(&self) -> Result<Vec<KeyChange>> {
        let conditions = self.wire.conditions.clone().unwrap_or_default();
        let of_key = |key: &Bytes| KeyChange {
            key: key.clone(),
            incarnation: conditions.incarnation,
            needs_one_log: self.needs_one_log,
            ..KeyChange::default()
        };
        let mut changes = BTreeMap::<Bytes, KeyChange>::new();
        let mut records = Records::of(self.wire.batch.clone());
        while let Some(record) = records.next_wire().transpose()? {
            let Some(key) = record.key else { continue };
            let change = changes.entry(key).or_insert_with_key(of_key);
            change.deletes |= record.deleted;
            change.expires |= record.ttl_ms.is_some_and(|ms| ms > 0);
        }
        for condition in &conditions.keys {
            let change = changes.entry(condition.key.clone()).or_insert_with_key(of_key);
            change.expect = Some(Expect::from(condition.offset));
        }
        Ok(changes.into_values().collect())
    }
}

impl Client {
    /// Commits writes in one step, each in the partition of its keys.
    pub(super) async fn commit_writes(
        &self,
        writes: Vec<Write>,
        step: Step<'_>,
    ) -> Result<Written> {
        let mut parts: Vec<Part> =
            writes.into_iter().map(Write::into_part).collect::<Result<_>>()?;
        for conditions in parts.iter_mut().flat_map(|part| &mut part.wire.conditions) {
            conditions.means_topic &= !self.names_single_logs();
        }
        if parts.iter().any(|part| part.looks_up_partitions)
            && let Some(written) = self.commit_in_partitions(&parts, step, false).await?
        {
            return Ok(written);
        }
        match self.send_parts(&parts, step).await {
            Ok((appended, receipt)) => Ok(Written { appended, receipt, route: None }),
            Err(refusal) if parts.iter().any(|part| part.may_belong_elsewhere(&refusal)) => {
                self.commit_in_partitions(&parts, step, true).await?.ok_or(refusal)
            }
            Err(error) => Err(error),
        }
    }

    /// Returns `None`, and writes nothing, if no part names a topic with several partitions.
    fn commit_in_partitions<'a>(
        &'a self,
        parts: &'a [Part],
        step: Step<'a>,
        was_refused: bool,
    ) -> BoxFuture<'a, Result<Option<Written>>> {
        Box::pin(async move {
            let may_take_steps =
                parts.len() == 1 && !matches!(step, Step::With { acknowledgements: [_, ..], .. });
            let mut routes = Vec::new();
            for part in parts {
                routes.push(self.route_part(part, may_take_steps, was_refused).await?);
            }
            if routes.iter().all(Option::is_none) {
                return Ok(None);
            }
            // Only a single part can have several logs.
            let logs = routes[0].as_ref().map_or(&[][..], |route| &route.logs[..]);
            let earlier = &logs[..logs.len().saturating_sub(1)];
            for (done, log) in earlier.iter().enumerate() {
                let sent = self.send_parts(&[parts[0].to_log(log)], step).await;
                sent.map_err(|error| interrupted(&earlier[..done], error))?;
            }
            let mut routed = Vec::new();
            for (part, route) in parts.iter().zip(&routes) {
                let last = route.as_ref().and_then(|route| route.logs.last());
                routed.push(last.map_or_else(|| part.clone(), |log| part.to_log(log)));
            }
            let sent = self.send_parts(&routed, step).await;
            let (appended, receipt) = sent.map_err(|error| interrupted(earlier, error))?;
            for (part, route) in parts.iter().zip(&routes) {
                if let Some(route) = route {
                    self.note_unanswered(&part.wire.log, "put", &route.unanswered);
                }
            }
            Ok(Some(Written { appended, receipt, route: routes.swap_remove(0) }))
        })
    }

    /// The logs of a part, if it names a topic. There are several only for a single key, and if it `may_take_steps`.
    async fn route_part(
        &self,
        part: &Part,
        may_take_steps: bool,
        was_refused: bool,
    ) -> Result<Option<KeyLogs>> {
        if !part.means_topic() {
            return Ok(None);
        }
        let name = &part.wire.log;
        let topics = self.topics();
        let changes = part.changes()?;
        let needs_proof = was_refused || changes.iter().any(KeyChange::needs_proof);
        let topic = topics.topic_to_change(name, needs_proof).await;
        let Some(topic) = topic.map_err(TopicError::into_error)? else { return Ok(None) };
        let Some((first, others)) = changes.split_first() else {
            let why = format!("a record for the topic {name:?} has no key; nothing was written");
            return Err(Error::invalid(why).with_reason(Some(ErrorReason::MissingKey)));
        };
        let mut route = topics.route(&topic, first).await.map_err(refused)?;
        if route.logs.len() > 1 && !(may_take_steps && others.is_empty()) {
            return Err(not_atomic(name, &route.logs));
        }
        for change in others {
            let other = topics.route(&topic, change).await.map_err(refused)?;
            if other.logs != route.logs {
                return Err(not_atomic(name, &[route.logs, other.logs].concat()));
            }
            route.unanswered.extend(other.unanswered);
        }
        if part.partition.is_some_and(|index| route.logs != [topic.log_name(index)]) {
            let why =
                "the key's row is no longer in the partition of this version; nothing was written";
            return Err(Error::of(ErrorKind::KeyMismatch, why));
        }
        route.unanswered.sort_unstable();
        route.unanswered.dedup();
        Ok(Some(route))
    }
}

fn refused(error: TopicError) -> Error {
    match error {
        TopicError::Blocked(_) => error.into_error().with_reason(Some(ErrorReason::Partitioned)),
        error => error.into_error(),
    }
}

fn not_atomic(topic: &str, logs: &[String]) -> Error {
    let why = format!(
        "this write needs several partitions of the topic {topic:?} ({}), and nothing is atomic \
         across partitions; nothing was written. Write each key by itself, or name the partition",
        logs.join(", ")
    );
    Error::invalid(why).with_reason(Some(ErrorReason::Partitioned))
}

/// The error of a write to one log, after the change has reached those in `done`.
fn interrupted(done: &[String], error: Error) -> Error {
    if done.is_empty() {
        return error;
    }
    let message = format!(
        "the key was changed only in {}, so repeat the write: {}",
        done.join(", "),
        error.message()
    );
    let unfinished = Error::of(ErrorKind::Unavailable, message);
    unfinished.with_effect(Effect::Unknown).with_reason(Some(ErrorReason::Partitioned))
}
