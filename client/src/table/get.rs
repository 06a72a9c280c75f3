//! Reading rows by key.

use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, ready};
use quorate_proto::v1::{self as wire, ReadHeader};

use super::{Row, RowVersion, Table};
use crate::{
    bookmark::Bookmark,
    call::Call,
    consistency::Consistency,
    errors::Result,
    logs::present,
    position::Position,
    runtime,
    session::Reading,
    topic::{Lookup, TopicError},
};

/// How long a get waits for its bookmark before it checks whether that is of another partition.
const BOOKMARK_DELAY: Duration = Duration::from_millis(100);

/// The result of [`Table::get`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Found {
    /// The key's row, if it has one.
    pub row: Option<Row>,
    /// Which state of the table the answer shows, how old it may be, and which node it is from.
    pub header: ReadHeader,
    /// A [`Cache`](super::Cache) answered from memory.
    pub local: bool,
    /// The partitions of a topic that could not be searched. They may have newer rows.
    pub unanswered: Vec<u32>,
    /// The row's version, for [`Write::if_version`](super::Write::if_version).
    pub version: Option<RowVersion>,
}

/// The result of [`Table::get_many`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FoundMany {
    /// The rows, in the order of the keys. Keys without a row are left out.
    pub rows: Vec<Row>,
    /// Which state of the table the answer shows, how old it may be, and which node it is from.
    pub header: ReadHeader,
    /// A [`Cache`](super::Cache) answered from memory.
    pub local: bool,
    /// The partitions of a topic that could not be searched. They may have newer rows.
    pub unanswered: Vec<u32>,
    /// The offset of the newest deletion that one partition remembers of the keys without a row.
    pub(crate) newest_deletion: Option<u64>,
    /// Those that also count for a topic's other partitions.
    pub(crate) deletions: Vec<wire::KeyDeletion>,
    /// The partition of the first row, unless that is 0.
    pub(crate) partition: Option<u32>,
}

impl Found {
    /// Returns the greatest age that the answer had when it was requested, if that is known.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.header.age_ms.map(Duration::from_millis)
    }

    /// Returns the position of the answer, for [`Consistency::at_least`].
    #[must_use]
    pub fn position(&self) -> Position {
        Position::from_bytes(self.header.position.clone())
    }

    /// Returns the bookmark of the answer, for [`Consistency::bookmark`].
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        Bookmark::from(&self.header)
    }
}

impl FoundMany {
    /// Returns the greatest age that the answer had when it was requested, if that is known.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.header.age_ms.map(Duration::from_millis)
    }

    /// Returns the position of the answer, for [`Consistency::at_least`].
    #[must_use]
    pub fn position(&self) -> Position {
        Position::from_bytes(self.header.position.clone())
    }

    /// Returns the bookmark of the answer, for [`Consistency::bookmark`].
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        Bookmark::from(&self.header)
    }

    /// Returns the version of the first row.
    #[must_use]
    pub fn first_version(&self) -> Option<RowVersion> {
        let (incarnation, partition) = (self.header.incarnation, self.partition);
        Some(RowVersion { incarnation, offset: self.rows.first()?.offset, partition })
    }

    /// The answer to a request for one key.
    pub(super) fn into_one(mut self) -> Found {
        let version = self.first_version();
        let row = self.rows.pop();
        Found { row, header: self.header, local: self.local, unanswered: self.unanswered, version }
    }
}

impl Table {
    /// Returns the row of a key. Concurrent calls share a stream to each node.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the log is not a table, or the key is too long
    /// - [`Deadline`](crate::ErrorKind::Deadline) or [`TooStale`](crate::ErrorKind::TooStale) if
    ///   the consistency could not be met
    /// - in a topic, a partition's error if no other has the key
    pub async fn get(&self, key: impl Into<Bytes>, consistency: &Consistency) -> Result<Found> {
        Ok(self.get_keys(vec![key.into()], consistency).await?.into_one())
    }

    /// Returns the rows of 1 to [`MAX_GET_KEYS`](super::MAX_GET_KEYS) keys, all from one state. In a topic, each
    /// partition is read at its own moment.
    ///
    /// # Errors
    /// The same as [`Self::get`], and [`Invalid`](crate::ErrorKind::Invalid) if there are no keys or
    /// too many, or if there are several rows with more than 4 MiB in all.
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item: Into<Bytes>>,
        consistency: &Consistency,
    ) -> Result<FoundMany> {
        let keys = keys.into_iter().map(Into::into).collect();
        self.get_keys(keys, consistency).await
    }

    async fn get_keys(&self, keys: Vec<Bytes>, consistency: &Consistency) -> Result<FoundMany> {
        let found = match self.look_up(&keys, consistency).await? {
            Lookup::Plain(found) => *found,
            Lookup::Searched(search) => search.found(&keys)?,
        };
        self.client.note_unanswered(self.name(), "get", &found.unanswered);
        Ok(found)
    }

    /// Like [`Self::get_many`], but returns the answer of each partition if the table is a topic.
    ///
    /// # Errors
    /// The same as [`Self::get_many`]. In a topic, it is enough that one partition answers.
    pub fn look_up<'a>(
        &'a self,
        keys: &'a [Bytes],
        consistency: &'a Consistency,
    ) -> BoxFuture<'a, Result<Lookup>> {
        Box::pin(async move {
            let mut reading = Reading::new(self.session.as_ref(), &self.name, consistency);
            let mut plain = self.ask(keys.to_vec(), &mut reading);
            if self.client.names_single_logs() {
                return Ok(Lookup::Plain(Box::new(plain.await?)));
            }
            // Partition 0 refuses the incarnation of another partition, and waits for its bookmark.
            let may_mean_another =
                self.incarnation.is_some() || consistency.required_bookmark().is_some();
            let answer = if self.looks_up_partitions {
                None
            } else if may_mean_another {
                runtime::timeout(BOOKMARK_DELAY, &mut plain).await
            } else {
                Some((&mut plain).await)
            };
            match answer {
                Some(Ok(found)) if found.header.partitions <= 1 => {
                    return Ok(Lookup::Plain(Box::new(found)));
                }
                Some(Err(error)) if !may_mean_another => return Err(error),
                Some(answer) => plain = Box::pin(ready(answer)),
                None => {}
            }
            let topics = self.topics();
            let lookup = topics.get_or_search(self.name(), keys, consistency, plain).await;
            let lookup = lookup.map_err(TopicError::into_error)?;
            if let (Lookup::Searched(search), Some(incarnation)) = (&lookup, self.incarnation) {
                search.check_incarnation(incarnation)?;
            }
            Ok(lookup)
        })
    }

    /// Asks the cluster.
    pub(super) fn ask<'a>(
        &'a self,
        keys: Vec<Bytes>,
        reading: &'a mut Reading<'_>,
    ) -> BoxFuture<'a, Result<FoundMany>> {
        Box::pin(async move {
            let (client, log, incarnation) = (&self.client, self.name(), self.incarnation);
            let mut request =
                wire::GetKeysRequest { log: log.to_owned(), keys, consistency: None, incarnation };
            loop {
                request.consistency = Some(reading.required().to_wire());
                let call = Call::read("GetKeys", log, reading.required());
                let answer = client
                    .call_unboxed(call, |transport, to, timeout| {
                        let request = request.clone();
                        async move { transport.call(&to, request, timeout).await }
                    })
                    .await;
                match answer {
                    Ok((answer, endpoint)) => {
                        let header = present(answer.header, "header")?;
                        client.learn(log, &endpoint, &header);
                        client.learn_level(log, reading.required(), &header);
                        reading.answered(&header);
                        return Ok(FoundMany {
                            rows: Row::all_from_wire(answer.rows)?,
                            header,
                            local: false,
                            unanswered: Vec::new(),
                            newest_deletion: answer.newest_deletion,
                            deletions: answer.deletions,
                            partition: None,
                        });
                    }
                    Err(error) => reading.refused(error).await?,
                }
            }
        })
    }
}
