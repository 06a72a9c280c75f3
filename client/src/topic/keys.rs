//! Where the rows of a key are, in a topic whose partitions are tables.
//!
//! Kafka's clients use different partitioners, and growth moves keys. So a key can be in any
//! partition, or in several, and only the answers of all partitions prove that it has no row.
//! [`Table`] follows these rules.

use std::{cmp::Reverse, collections::BTreeMap};

use bytes::Bytes;
use futures::future::{BoxFuture, Either, select};

use super::{Pending, Topic, TopicError, Topics, Unanswered, logs};
use crate::{
    Consistency, Effect, Error, ErrorKind, Level, ReadHeader, Session,
    table::{Expect, FoundMany, Row, Table},
};

/// One partition's answer in a [`Search`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Searched {
    /// The partition.
    pub index: u32,
    /// Its rows for the keys.
    pub rows: Vec<Row>,
    /// Which state of the partition they show.
    pub header: ReadHeader,
    /// The offset of the newest deletion that it remembers of the keys without a row.
    pub(super) newest_deletion: Option<u64>,
    /// When writers have deleted keys here.
    deleted_ms: BTreeMap<Bytes, u64>,
}

/// The result of [`Topics::search`]. The partitions are read at different moments.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Search {
    /// The partitions that have answered, in order. There is at least one.
    pub answers: Vec<Searched>,
    /// The others. They may have further rows, also newer ones.
    pub unanswered: Vec<Unanswered>,
}

/// The result of [`Topics::get_or_search`].
#[derive(Clone, Debug)]
pub enum Lookup {
    /// The answer of a table with one partition.
    Plain(Box<FoundMany>),
    /// The answers of several partitions.
    Searched(Search),
}

/// A row, and the partition that has it.
#[derive(Clone, Copy, Debug)]
pub struct Held<'a> {
    /// The row.
    pub row: &'a Row,
    /// The partition's answer.
    pub partition: &'a Searched,
}

/// A write of one key, for [`Topics::logs_for`].
#[derive(Clone, Debug, Default)]
pub struct KeyChange {
    /// The key.
    pub key: Bytes,
    /// The write deletes the key.
    pub deletes: bool,
    /// The write gives the row a time to live of its own.
    pub expires: bool,
    /// Its condition on the row.
    pub expect: Option<Expect>,
    /// The incarnation that it requires of the partition.
    pub incarnation: Option<u64>,
    /// It depends on one log's writer epoch, end or producer sequence.
    pub needs_one_log: bool,
}

/// The result of [`Topics::logs_for`].
#[derive(Clone, Debug)]
pub struct KeyLogs {
    /// The logs to which the change is written, in order. There is at least one.
    pub logs: Vec<String>,
    /// The partitions that could not be searched. They may keep older rows of the key.
    pub unanswered: Vec<u32>,
}

impl KeyLogs {
    /// One log, which needed no search.
    #[must_use]
    pub fn only(log: String) -> Self {
        Self { logs: vec![log], unanswered: Vec::new() }
    }
}

impl KeyChange {
    /// Explains why a search that has failed prevents this change.
    fn refusal(&self, topic: &Topic, error: Error) -> TopicError {
        let mut parts = vec![error.message().to_owned()];
        if self.expires {
            parts.push(
                "nothing was written, because an older row could come back when this one expires \
                 (to accept that, name the partition)"
                    .to_owned(),
            );
        }
        let rule = format!("read:{}/#", topic.name());
        if error.kind() == ErrorKind::NotAllowed {
            parts.push(format!("all partitions are searched, and the rule for that is {rule}"));
        }
        error.with_missing_rule(rule).with_message(parts.join("; ")).into()
    }

    fn is_conditional(&self) -> bool {
        self.expect.is_some() || self.incarnation.is_some()
    }

    /// Whether all rows of the key must be known. A plain put becomes the newest wherever it goes.
    pub(crate) fn needs_proof(&self) -> bool {
        self.deletes || self.is_conditional()
    }
}

/// Sorts the records of one key so that the valid one comes first: the newest. In a tie, a row comes before a deletion,
/// and then the lowest partition.
pub(super) fn precedence(row: &Row, partition: u32) -> (Reverse<u64>, bool, u32) {
    (Reverse(row.timestamp_ms), row.deleted, partition)
}

impl Search {
    /// The rows of a key, the one that was written last first. There are none if its newest record is a deletion.
    #[must_use]
    pub fn rows_of(&self, key: &[u8]) -> Vec<Held<'_>> {
        match self.deleted_in(key) {
            Some(_) => Vec::new(),
            None => self.stored_rows_of(key),
        }
    }

    /// The partition of the key's newest record, if that is a deletion.
    fn deleted_in(&self, key: &[u8]) -> Option<u32> {
        let deletions =
            self.answers.iter().filter_map(|it| Some((*it.deleted_ms.get(key)?, it.index)));
        let (deleted_ms, index) = deletions.max()?;
        let rows = self.stored_rows_of(key);
        rows.first().is_none_or(|newest| newest.row.timestamp_ms < deleted_ms).then_some(index)
    }

    fn stored_rows_of(&self, key: &[u8]) -> Vec<Held<'_>> {
        let held = self.answers.iter().filter_map(|partition| {
            Some(Held { row: partition.rows.iter().find(|row| row.key == key)?, partition })
        });
        let mut held: Vec<_> = held.collect();
        held.sort_by_key(|held| precedence(held.row, held.partition.index));
        held
    }

    /// The newest row of each key. The header is that of the first row's partition, with the greatest age among all.
    ///
    /// # Errors
    /// A key has no row, and [`Self::check_complete`] fails.
    pub fn found(&self, keys: &[Bytes]) -> Result<FoundMany, Error> {
        let newest: Vec<Held<'_>> =
            keys.iter().filter_map(|key| self.rows_of(key).first().copied()).collect();
        if newest.len() < keys.len() {
            self.check_complete()?;
        }
        let shown = newest.first().map_or(&self.answers[0], |held| held.partition);
        let mut ages = self.answers.iter().map(|answer| answer.header.age_ms);
        let greatest_age = ages.try_fold(0, |greatest: u64, age| Some(greatest.max(age?)));
        let age_ms = greatest_age.filter(|_| self.unanswered.is_empty());
        Ok(FoundMany {
            rows: newest.iter().map(|held| held.row.clone()).collect(),
            header: ReadHeader {
                age_ms,
                age_known: age_ms.is_some(),
                partitions: 0,
                ..shown.header.clone()
            },
            local: false,
            unanswered: self.unanswered.iter().map(|left| left.index).collect(),
            newest_deletion: None,
            deletions: Vec::new(),
            partition: Some(shown.index).filter(|index| *index > 0),
        })
    }

    /// Checks that all partitions have answered, which is the proof that other rows don't exist.
    ///
    /// # Errors
    /// The error of the first partition that has not. It is never
    /// [`LogNotFound`](ErrorKind::LogNotFound), which a caller could take for that proof.
    pub fn check_complete(&self) -> Result<(), Error> {
        let Some(Unanswered { index, error }) = self.unanswered.first() else { return Ok(()) };
        let error = error.clone().into_error();
        let message =
            format!("a key may be in partition {index}, which can't be read: {}", error.message());
        Err(if logs::is_gone(&error) {
            Error::new(ErrorKind::Unavailable, false, Effect::None, message)
        } else {
            error.with_message(message)
        })
    }

    /// Checks that one of the partitions has this incarnation.
    ///
    /// # Errors
    /// [`LogRecreated`](ErrorKind::LogRecreated), or those of [`Self::check_complete`].
    pub fn check_incarnation(&self, incarnation: u64) -> Result<(), Error> {
        if self.answers.iter().any(|answer| answer.header.incarnation == incarnation) {
            return Ok(());
        }
        self.check_complete()?;
        let message = format!("no partition of the topic has the incarnation {incarnation}");
        Err(Error::of(ErrorKind::LogRecreated, message))
    }
}

impl Topics {
    /// Makes searches and deletions part of a session.
    pub(crate) fn within(self, session: Option<Session>) -> Self {
        Self { session, ..self }
    }

    /// The table of one partition.
    pub(super) fn partition_table(&self, log: &str) -> Table {
        let table = self.client.table(log);
        self.session.iter().fold(table, Table::within)
    }

    /// Returns the topic if `name` is a table with several partitions, and `None` for another log.
    ///
    /// # Errors
    /// Those of [`Client::describe_log`](crate::Client::describe_log), and [`TopicError::Unknown`]
    /// if the topic is being deleted.
    pub fn partitioned_table<'a>(
        &'a self,
        name: &'a str,
        consistency: &'a Consistency,
    ) -> Pending<'a, Option<Topic>> {
        Box::pin(async move {
            let any_log = consistency.clone().without_bookmark();
            self.described_table(name, &any_log).await
        })
    }

    fn described_table<'a>(
        &'a self,
        name: &'a str,
        consistency: &'a Consistency,
    ) -> Pending<'a, Option<Topic>> {
        Box::pin(async move {
            let topic = Topic::of(self.client.describe_log(name, consistency).await?.0)?;
            if topic.deleting {
                return Err(TopicError::unknown(name));
            }
            Ok((topic.is_table() && topic.partitions > 1).then_some(topic))
        })
    }

    /// Searches all partitions if `name` has several, and otherwise returns the result of `plain`,
    /// which reads the keys from the table `name`. That read starts at once, so that a plain table
    /// answers in one round trip.
    ///
    /// # Errors
    /// Those of `plain`, [`Self::partitioned_table`] and [`Self::search`].
    pub fn get_or_search<'a>(
        &'a self,
        name: &'a str,
        keys: &'a [Bytes],
        consistency: &'a Consistency,
        plain: BoxFuture<'a, Result<FoundMany, Error>>,
    ) -> Pending<'a, Lookup> {
        Box::pin(async move {
            let (mut topic, found) =
                match select(self.partitioned_table(name, consistency), plain).await {
                    Either::Left((Ok(Some(topic)), _)) => {
                        return self.search(&topic, keys, consistency).await.map(Lookup::Searched);
                    }
                    Either::Left((topic, plain)) => (topic, plain.await),
                    Either::Right((found, topic)) => (topic.await, found),
                };
            // The description may be from an earlier state than the read, which has also waited for its bookmark.
            if let Ok(found) = &found
                && (topic.is_err() || matches!(topic, Ok(None)) && found.header.partitions > 1)
            {
                let as_new = consistency.clone().at_least(found.position());
                topic = self.described_table(name, &as_new).await;
            }
            match topic {
                Ok(Some(topic)) => {
                    self.search(&topic, keys, consistency).await.map(Lookup::Searched)
                }
                Ok(None) => Ok(Lookup::Plain(Box::new(found?))),
                Err(error) => Err(found.err().map_or(error, TopicError::Cluster)),
            }
        })
    }

    /// Asks every partition for the keys, for at most half of the client's timeout. A bookmark in
    /// `consistency` applies to the partition that it is from.
    ///
    /// # Errors
    /// No partition has answered, or that of the bookmark has not.
    pub fn search<'a>(
        &'a self,
        topic: &'a Topic,
        keys: &'a [Bytes],
        consistency: &'a Consistency,
    ) -> Pending<'a, Search> {
        Box::pin(async move {
            let client = self.client.with_timeout(self.client.timeout() / 2);
            let quick = &client.topics().within(self.session.clone());
            let ask = |index| quick.search_partition(topic, index, keys, consistency);
            let answers = logs::read_each(topic.partitions, ask).await;
            let mut search = Search { answers: Vec::new(), unanswered: Vec::new() };
            for (index, answer) in (0..).zip(answers) {
                match answer {
                    Ok(answer) => search.answers.push(answer),
                    Err(error) => search.unanswered.push(Unanswered { index, error }),
                }
            }
            if search.answers.is_empty() {
                return Err(search.unanswered.swap_remove(0).error);
            }
            if let Some(bookmark) = consistency.required_bookmark() {
                search.check_incarnation(bookmark.incarnation)?;
            }
            Ok(search)
        })
    }

    async fn search_partition(
        &self,
        topic: &Topic,
        index: u32,
        keys: &[Bytes],
        consistency: &Consistency,
    ) -> Result<Searched, TopicError> {
        let name = topic.log_name(index);
        let any_log = consistency.clone().without_bookmark();
        let incarnation = match index {
            0 => topic.log.incarnation,
            _ => match self.client.describe_log(&name, &any_log).await {
                Ok((log, _)) if topic.owns(&log) => log.incarnation,
                Err(error) if !logs::is_gone(&error) => return Err(error.into()),
                _ => self.inspect(topic, index).await?.incarnation,
            },
        };
        let required = match consistency.required_bookmark() {
            Some(bookmark) if bookmark.incarnation == incarnation => consistency,
            _ => &any_log,
        };
        let table = self.partition_table(&name).incarnation(incarnation);
        let found = table.get_many(keys.to_vec(), required).await?;
        let FoundMany { rows, header, newest_deletion, deletions, .. } = found;
        let deletions = deletions.into_iter();
        let deleted_ms = deletions
            .filter_map(|it| Some((keys.get(it.key_index as usize)?.clone(), it.timestamp_ms)))
            .collect();
        Ok(Searched { index, rows, header, newest_deletion, deleted_ms })
    }

    /// Returns the logs to which a change must be written, in order: all partitions that have a row
    /// of the key or its newest deletion, or else the one of [`Topic::partition_for`]. The newest row comes last, so that
    /// an interrupted deletion uncovers no older value.
    ///
    /// # Errors
    /// A deletion, an expiry or a condition needs the answers of all partitions. A condition is
    /// [`TopicError::Blocked`] if the key is in several, because no write is atomic across them.
    pub fn logs_for<'a>(&'a self, name: &'a str, change: &'a KeyChange) -> Pending<'a, KeyLogs> {
        Box::pin(async move {
            match self.topic_to_change(name, change.needs_proof()).await? {
                Some(topic) => self.route(&topic, change).await,
                None => Ok(KeyLogs::only(name.to_owned())),
            }
        })
    }

    /// The topic, if a write to `name` has to be routed. Unless it `needs_proof`, any replica may deny that.
    pub(crate) fn topic_to_change<'a>(
        &'a self,
        name: &'a str,
        needs_proof: bool,
    ) -> Pending<'a, Option<Topic>> {
        Box::pin(async move {
            let levels = [Consistency::eventual(), Consistency::linearizable()];
            for level in &levels[usize::from(needs_proof)..] {
                match self.partitioned_table(name, level).await {
                    Ok(None) => break,
                    // The write is refused too, and its error names the permission that it needs.
                    Err(error) if error.is_not_allowed() => break,
                    Err(error) if error.is_outage() => return Err(error),
                    // Only a plain table is taken from a replica that may lag.
                    _ if level.level() == Level::Eventual => {}
                    Err(error) => return Err(error),
                    Ok(Some(topic)) => return Ok(Some(topic)),
                }
            }
            Ok(None)
        })
    }

    pub(crate) fn route<'a>(
        &'a self,
        topic: &'a Topic,
        change: &'a KeyChange,
    ) -> Pending<'a, KeyLogs> {
        Box::pin(async move {
            if change.needs_one_log {
                return Err(TopicError::Blocked(format!(
                    "{:?} has {} partitions, each with its own writer epoch, offsets and producer \
                     sequences; nothing was written. Name the partition",
                    topic.name(),
                    topic.partitions
                )));
            }
            let needs_proof = change.needs_proof() || change.expires;
            let keys = std::slice::from_ref(&change.key);
            let usual = topic.partition_for(&change.key);
            let search = match self.search(topic, keys, &Consistency::linearizable()).await {
                Err(error) if error.is_not_allowed() && !needs_proof => {
                    let logs = vec![self.partition(topic, usual).await?.name];
                    return Ok(KeyLogs { logs, unanswered: (0..topic.partitions).collect() });
                }
                Err(TopicError::Cluster(error)) => return Err(change.refusal(topic, error)),
                search => search?,
            };
            if needs_proof {
                search.check_complete().map_err(|error| change.refusal(topic, error))?;
            }
            if let Some(Expect::Offset(offset)) = change.expect {
                self.check_unambiguous(topic, &search, &change.key, offset).await?;
            }
            let rows = search.stored_rows_of(&change.key);
            let mut holders: Vec<u32> =
                rows.iter().rev().map(|held| held.partition.index).collect();
            // Only there is the write certain to be later than the deletion, whatever the leaders' clocks say.
            let deleted_in = search.deleted_in(&change.key);
            holders.extend(deleted_in);
            // The partition of the newest record judges a condition. But a deletion has to reach the hidden rows too.
            let is_absent = change.expect == Some(Expect::Absent);
            let is_judged_by_last = match deleted_in {
                Some(_) => change.expect.is_some() && !(is_absent && change.deletes),
                None => is_absent,
            };
            let indexes = match holders[..] {
                [] => self.partition(topic, usual).await.map(|_| vec![usual]),
                [.., last] if is_judged_by_last => Ok(vec![last]),
                [_, _, ..] if change.is_conditional() => Err(TopicError::Blocked(format!(
                    "the key has rows in the partitions {holders:?} of {:?}, and a condition holds \
                     for only one; nothing was written. Name the partition, or omit the condition",
                    topic.name()
                ))),
                _ => Ok(holders),
            }?;
            Ok(KeyLogs {
                logs: indexes.into_iter().map(|index| topic.log_name(index)).collect(),
                unanswered: search.unanswered.iter().map(|left| left.index).collect(),
            })
        })
    }
}
