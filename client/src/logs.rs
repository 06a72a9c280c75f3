//! Creating, describing, listing, trimming, fencing and deleting logs.

use std::borrow::Cow;

use futures::future::BoxFuture;
use quorate_proto::v1 as wire;
pub use quorate_proto::v1::{LogInfo, ReadHeader};

use crate::{
    attributes::{self, Attributes},
    call::Call,
    client::Client,
    consistency::{Consistency, Level},
    errors::{Error, Leader, Result, Stamp},
    position::Position,
    retention::{Retention, RetentionPolicy},
    retry::Safety,
};

/// The result of [`Client::create_log`].
#[derive(Clone, Debug)]
pub struct CreatedLog {
    /// The log.
    pub log: LogInfo,
    /// Whether this call created it. `false` if it existed before.
    pub created: bool,
    /// Pass it to a read ([`Consistency::at_least`]) that has to find the log.
    pub position: Position,
}

/// Settings of a new log, for [`Client::create_log_from`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LogOptions {
    /// If the log exists, return it instead of an error. The call can then be retried after a lost
    /// answer.
    pub if_absent: bool,
    /// The log's own consistency level, for reads that don't name one.
    pub read_level: Level,
    /// The log's retention limits. `None`: it keeps everything.
    pub retention: Option<Retention>,
}

/// The result of [`Client::fence`].
#[derive(Clone, Debug)]
pub struct Fenced {
    /// The new writer epoch. Appends with a lower one, or without one, are refused from now on.
    pub writer_epoch: u64,
    /// The log's incarnation.
    pub incarnation: u64,
    /// The log's next offset at that moment. All records of earlier writers are below it.
    pub next_offset: u64,
    /// Pass it to a read ([`Consistency::at_least`]) that has to see all records of earlier
    /// writers.
    pub position: Position,
    /// The position of the decision in the history of the log's group.
    pub stamp: Option<Stamp>,
}

/// The result of [`Client::trim_log`].
#[derive(Clone, Debug)]
pub struct Trimmed {
    /// Offset of the first record that can be read from now on.
    pub start_offset: u64,
    /// Pass it to a read ([`Consistency::at_least`]) that must not see the trimmed records.
    pub position: Position,
}

/// One page of logs, from [`Client::list_logs`].
#[derive(Clone, Debug)]
pub struct LogsPage {
    /// The logs, sorted by name.
    pub logs: Vec<LogInfo>,
    /// Pass it to [`Client::list_logs`] to get the next page. `None` on the last page.
    pub next_page: Option<String>,
    /// How fresh the answer is: one header for each group.
    pub headers: Vec<ReadHeader>,
}

/// A field that must not be missing in an answer.
pub(crate) fn present<T>(part: Option<T>, what: &str) -> Result<T> {
    // Not retryable: another attempt would get the same answer.
    part.ok_or_else(|| {
        let message = format!("the answer has no {what}; is this a Quorate node of this version?");
        Error::new(crate::ErrorKind::Internal, false, crate::Effect::Unknown, message)
    })
}

impl Client {
    /// Creates a log.
    ///
    /// With `if_absent`, an existing log of this name is returned instead of an error. The call can
    /// then be retried after a lost answer; without `if_absent` it is not.
    ///
    /// # Errors
    /// - [`LogExists`](crate::ErrorKind::LogExists) if the name is taken and `if_absent` is not set
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the name is not valid
    pub async fn create_log(&self, name: &str, if_absent: bool) -> Result<CreatedLog> {
        self.create_log_with(name, if_absent, Level::OfLog).await
    }

    /// Creates a log with its own consistency level, which applies to reads that don't name one
    /// ([`Level::OfLog`]). If you pass [`Level::OfLog`] here, the log gets no level of its own, and
    /// such reads are linearizable. A log that exists already keeps its level.
    ///
    /// # Errors
    /// The same as [`Self::create_log`].
    pub async fn create_log_with(
        &self,
        name: &str,
        if_absent: bool,
        read_level: Level,
    ) -> Result<CreatedLog> {
        let options = LogOptions { if_absent, read_level, retention: None };
        self.create_log_from(name, &options).await
    }

    /// Creates a log with these settings. A log that exists already keeps its own.
    ///
    /// ```no_run
    /// # use std::time::Duration;
    /// # use quorate_client::{Client, LogOptions, Retention};
    /// # async fn create(client: Client) -> Result<(), quorate_client::Error> {
    /// let week = Retention { max_age: Some(Duration::from_secs(7 * 86_400)), ..Retention::default() };
    /// let options = LogOptions { if_absent: true, retention: Some(week), ..LogOptions::default() };
    /// client.create_log_from("clicks", &options).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The same as [`Self::create_log`].
    pub async fn create_log_from(&self, name: &str, options: &LogOptions) -> Result<CreatedLog> {
        self.create_log_with_policy(name, options, options.retention.map(Into::into).as_ref()).await
    }

    /// Like [`Self::create_log_from`], with `policy` instead of [`LogOptions::retention`].
    ///
    /// # Errors
    /// The same as [`Self::create_log_from`].
    pub async fn create_log_with_policy(
        &self,
        name: &str,
        options: &LogOptions,
        policy: Option<&RetentionPolicy>,
    ) -> Result<CreatedLog> {
        self.create(name, options, policy, None, &Attributes::new()).await
    }

    pub(crate) fn create<'a>(
        &'a self,
        name: &'a str,
        options: &'a LogOptions,
        policy: Option<&'a RetentionPolicy>,
        table: Option<wire::TableLimits>,
        attributes: &'a Attributes,
    ) -> BoxFuture<'a, Result<CreatedLog>> {
        Box::pin(async move {
            let safety = if options.if_absent { Safety::Repeatable } else { Safety::Once };
            let request = wire::CreateLogRequest {
                name: name.to_owned(),
                if_absent: options.if_absent,
                read_level: options.read_level.to_log(),
                retention: policy.map(|policy| policy.to_wire()),
                table,
                attributes: attributes::to_wire(attributes),
            };
            let call = Call::write("CreateLog", name, safety);
            let (answer, endpoint) = self.send(call, &request).await?;
            self.confirm(name, &endpoint, answer.stamp.as_ref());
            let log = present(answer.log, "log")?;
            Ok(CreatedLog {
                log,
                created: answer.created,
                position: Position::from_bytes(answer.position),
            })
        })
    }

    /// Changes a log's own consistency level, which applies to reads that don't name one.
    /// [`Level::OfLog`] removes it. Each replica uses the new level from the moment it applies the
    /// change.
    ///
    /// If `incarnation` is given, only that incarnation of the log is changed.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    pub async fn set_read_level(
        &self,
        name: &str,
        read_level: Level,
        incarnation: Option<u64>,
    ) -> Result<LogInfo> {
        let read_level = read_level.to_log();
        let request = wire::SetReadLevelRequest {
            name: name.to_owned(),
            read_level,
            incarnation,
            single_log: self.names_single_logs(),
        };
        let (answer, endpoint) = self.call_leader(name, &request).await?;
        self.confirm(name, &endpoint, answer.stamp.as_ref());
        present(answer.log, "log")
    }

    /// Returns a log's offsets, writer epoch, size and settings, and a header that shows how fresh
    /// they are.
    ///
    /// # Errors
    /// [`LogNotFound`](crate::ErrorKind::LogNotFound), or the consistency could not be met in time.
    pub async fn describe_log(
        &self,
        name: &str,
        consistency: &Consistency,
    ) -> Result<(LogInfo, ReadHeader)> {
        let request = wire::DescribeLogRequest {
            name: name.to_owned(),
            consistency: Some(consistency.to_wire()),
        };
        let (answer, endpoint) = self.call_replica(name, consistency, &request).await?;
        let header = present(answer.header, "header")?;
        self.learn(name, &endpoint, &header);
        self.learn_level(name, consistency, &header);
        self.shared.routing_of(&endpoint).learn_group(name, header.group);
        Ok((present(answer.log, "log")?, header))
    }

    /// Lists the logs whose names start with `prefix`, one page at a time. A `page_size` of 0 means
    /// 1000, which is also the maximum. A page of logs with large attributes may be shorter.
    ///
    /// ```no_run
    /// # use quorate_client::{Client, Consistency};
    /// # async fn list(client: Client) -> Result<(), quorate_client::Error> {
    /// let consistency = Consistency::linearizable();
    /// let mut page = client.list_logs("tenant-7/", 0, None, &consistency).await?;
    /// loop {
    ///     for log in &page.logs {
    ///         println!("{} has {} records", log.name, log.next_offset - log.start_offset);
    ///     }
    ///     let Some(next) = page.next_page else { break };
    ///     page = client.list_logs("tenant-7/", 0, Some(&next), &consistency).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// The consistency could not be met in time in every group, or the first of several sites is
    /// down and may have such logs. [`Self::list_available_logs`] lists the other logs then.
    pub async fn list_logs(
        &self,
        prefix: &str,
        page_size: u32,
        page: Option<&str>,
        consistency: &Consistency,
    ) -> Result<LogsPage> {
        let request = wire::ListLogsRequest {
            prefix: prefix.to_owned(),
            page_size,
            page_token: page.unwrap_or_default().to_owned(),
            consistency: Some(consistency.to_wire()),
            ..Default::default()
        };
        let answer = self.list_page(&request, consistency).await?.answer;
        Ok(LogsPage {
            logs: answer.logs,
            next_page: (!answer.next_page.is_empty()).then_some(answer.next_page),
            headers: answer.headers,
        })
    }

    /// Removes all records below `before_offset` permanently and frees their space. The other
    /// records keep their offsets.
    ///
    /// If `incarnation` is given, only that incarnation of the log is trimmed.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    /// - [`OutOfRange`](crate::ErrorKind::OutOfRange) if `before_offset` is beyond the end of the
    ///   log
    pub async fn trim_log(
        &self,
        name: &str,
        before_offset: u64,
        incarnation: Option<u64>,
    ) -> Result<Trimmed> {
        let request = wire::TrimLogRequest {
            name: name.to_owned(),
            before_offset,
            incarnation,
            single_log: self.names_single_logs(),
        };
        let (answer, endpoint) = self.call_leader(name, &request).await?;
        self.confirm(name, &endpoint, answer.stamp.as_ref());
        Ok(Trimmed {
            start_offset: answer.start_offset,
            position: Position::from_bytes(answer.position),
        })
    }

    /// Deletes a log with all its records, or a topic with all its partitions.
    ///
    /// If `incarnation` is given, only that incarnation of the log is deleted. The call is not
    /// retried after a lost answer, because it could delete a log that was created in the meantime.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    pub async fn delete_log(&self, name: &str, incarnation: Option<u64>) -> Result<Position> {
        let request = wire::DeleteLogRequest {
            name: name.to_owned(),
            incarnation,
            single_log: self.names_single_logs(),
        };
        let call = Call::write("DeleteLog", name, Safety::Once);
        let (answer, endpoint) = self.send(call, &request).await?;
        self.confirm(name, &endpoint, answer.stamp.as_ref());
        Ok(Position::from_bytes(answer.position))
    }

    /// Raises a log's writer epoch, so that earlier writers can't append any more. Use it to make
    /// sure that a log has one writer at a time: the new writer fences the log, then appends with
    /// the returned epoch
    /// ([`ProducerBuilder::writer_epoch`](crate::ProducerBuilder::writer_epoch)).
    ///
    /// All partitions of a topic get the same epoch, for
    /// [`TopicProducer::writer_epoch`](crate::topic::TopicProducer::writer_epoch). The rest of the answer describes
    /// partition 0.
    ///
    /// The new epoch is at least `min_epoch`, and higher than any before. If `incarnation` is
    /// given, only that incarnation of the log is fenced. After a lost answer the call is retried,
    /// which may raise the epoch more than once; the returned epoch is the current one.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    pub async fn fence(
        &self,
        log: &str,
        min_epoch: Option<u64>,
        incarnation: Option<u64>,
    ) -> Result<Fenced> {
        let request = wire::FenceRequest { log: log.to_owned(), min_epoch, incarnation };
        let call = Call::write("Fence", log, Safety::Repeatable);
        let (answer, endpoint) = self.send(call, &request).await?;
        self.confirm(log, &endpoint, answer.stamp.as_ref());
        Ok(Fenced {
            writer_epoch: answer.writer_epoch,
            incarnation: answer.incarnation,
            next_offset: answer.next_offset,
            position: Position::from_bytes(answer.position),
            stamp: answer.stamp,
        })
    }

    /// Remembers that this node accepted a write, so it leads.
    pub(crate) fn confirm(&self, log: &str, endpoint: &crate::Endpoint, stamp: Option<&Stamp>) {
        if let Some(stamp) = stamp {
            let routing = self.shared.routing_of(endpoint);
            routing.confirm(log, endpoint, stamp.term);
            routing.learn_group(log, stamp.group);
        }
    }

    /// Remembers the leader that a read header names, and whether its sender is drained.
    pub(crate) fn learn(&self, log: &str, from: &crate::Endpoint, header: &ReadHeader) {
        let routing = self.shared.routing_of(from);
        // Only a probe ends that: the header of a forwarded read is the leader's.
        if header.drained {
            routing.set_drained(from, true);
        }
        if !header.replicas.is_empty() {
            routing.learn_holders(log, &header.replicas);
        }
        if let Some(hint) = header.leader.clone().and_then(Leader::from_wire) {
            routing.learn(log, &hint);
        }
    }

    /// Remembers the log's own level, if the read used it.
    pub(crate) fn learn_level(&self, log: &str, requested: &Consistency, header: &ReadHeader) {
        if requested.level() == Level::OfLog
            && let Some(level) = header.given.as_ref().and_then(Level::from_wire)
        {
            self.shared.routing.learn_level(log, level);
        }
    }

    /// The requested consistency with the log's own level filled in, if it is known. Only the
    /// choice of a replica depends on it.
    pub(crate) fn routed<'a>(&self, log: &str, requested: &'a Consistency) -> Cow<'a, Consistency> {
        let known = || self.shared.routing.level(log);
        match requested.level() {
            Level::OfLog => known().map_or(Cow::Borrowed(requested), |level| {
                Cow::Owned(requested.clone().with_level(level))
            }),
            _ => Cow::Borrowed(requested),
        }
    }
}
