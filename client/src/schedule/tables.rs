//! Finds and creates the schedules of a log's partitions.

use quorate_proto::{schedules, v1 as wire};

use super::Schedule;
use crate::{
    Attributes, Consistency, LogInfo, LogOptions,
    errors::{Error, ErrorKind, Result},
    logs::present,
    table::Table,
    topic::{Topic, TopicError, log_name},
};

/// Partitions that are asked at the same time.
pub(super) const CONCURRENCY: usize = 32;

/// Whether a schedule was deleted after it was found. An empty one is deleted with its log.
pub(super) fn is_gone(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::LogRecreated)
}

impl Schedule {
    pub(super) async fn topic(&self) -> Result<Topic> {
        let found = self.client.topics().find(&self.log).await;
        found.map_err(|error| self.about(0, error.into_error()))
    }

    fn name_of(&self, partition: u32) -> Result<String> {
        let log = log_name(&self.log, partition);
        schedules::name_for(&log).ok_or_else(|| {
            Error::invalid(format!(
                "log {log:?} can't have scheduled records: its name is too long for the name of a \
                 schedule, or has a }} without a {{tag}}"
            ))
        })
    }

    /// Only this incarnation is known to be a schedule. In another table, the rows would expire
    /// without being delivered.
    fn pinned(&self, log: &LogInfo) -> Option<Table> {
        log.schedule_target().map(|_| self.client.table(&log.name).incarnation(log.incarnation))
    }

    pub(super) async fn find(&self, partition: u32) -> Result<Option<Table>> {
        let name = self.name_of(partition)?;
        match self.client.describe_log(&name, &Consistency::linearizable()).await {
            Ok((log, _)) => Ok(self.pinned(&log)),
            Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// How many partitions can have a schedule. A restore can bring back a schedule without its log.
    pub(super) async fn partitions(&self) -> Result<u32> {
        match self.topic().await {
            Ok(topic) => Ok(topic.partitions),
            Err(error) if error.kind() == ErrorKind::LogNotFound => {
                self.find(0).await?.map(|_| 1).ok_or(error)
            }
            Err(error) => Err(error),
        }
    }

    /// Names the partition in an error, unless it is the first.
    pub(super) fn about(&self, partition: u32, error: Error) -> Error {
        if partition == 0 {
            return error;
        }
        let message = format!("partition {partition} of {}: {}", self.log, error.message());
        error.with_message(message)
    }

    pub(super) async fn find_or_create(&self, topic: &Topic, partition: u32) -> Result<Table> {
        if let Some(table) = self.find(partition).await? {
            return Ok(table);
        }
        // Another log may have the name of a lost partition.
        self.client.topics().partition(topic, partition).await.map_err(TopicError::into_error)?;
        let name = self.name_of(partition)?;
        let options = LogOptions { if_absent: true, ..LogOptions::default() };
        let limits = wire::TableLimits { schedule: true, ..Default::default() };
        let attributes = Attributes::new();
        let created = self.client.create(&name, &options, None, Some(limits), &attributes).await;
        let created = created.map_err(|error| match error.kind() {
            ErrorKind::LogExists => error.with_message(format!(
                "a log that is not a schedule has the name {name:?}, so nothing was scheduled; \
                 delete it, or use another log"
            )),
            _ => error,
        })?;
        present(self.pinned(&created.log), "schedule")
    }
}
