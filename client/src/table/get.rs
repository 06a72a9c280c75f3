//! Reading rows by key.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use quorate_proto::v1::{self as wire, ReadHeader};

use super::{Row, Table};
use crate::{
    bookmark::Bookmark,
    call::{Call, read_rpc},
    consistency::Consistency,
    errors::Result,
    logs::present,
    position::Position,
    session::Reading,
};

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

    /// The answer to a request for one key.
    pub(super) fn into_one(mut self) -> Found {
        Found { row: self.rows.pop(), header: self.header, local: self.local }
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
    pub async fn get(&self, key: impl Into<Bytes>, consistency: &Consistency) -> Result<Found> {
        Ok(self.get_keys(vec![key.into()], consistency).await?.into_one())
    }

    /// Returns the rows of 1 to [`MAX_GET_KEYS`](super::MAX_GET_KEYS) keys, all from one state.
    ///
    /// # Errors
    /// The same as [`Self::get`], and [`Invalid`](crate::ErrorKind::Invalid) if there are no keys or
    /// too many, or if the rows have more than 4 MiB.
    pub async fn get_many(
        &self,
        keys: impl IntoIterator<Item: Into<Bytes>>,
        consistency: &Consistency,
    ) -> Result<FoundMany> {
        let keys = keys.into_iter().map(Into::into).collect();
        self.get_keys(keys, consistency).await
    }

    async fn get_keys(&self, keys: Vec<Bytes>, consistency: &Consistency) -> Result<FoundMany> {
        self.ask(keys, &mut Reading::new(self.session.as_ref(), &self.name, consistency)).await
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
                let answer = client.call_unboxed(call, read_rpc!(get_keys, request)).await;
                match answer {
                    Ok((answer, endpoint)) => {
                        let header = present(answer.header, "header")?;
                        client.saw_table();
                        client.learn(log, &endpoint, &header);
                        client.learn_level(log, reading.required(), &header);
                        reading.answered(&header);
                        let rows = Row::all_from_wire(answer.rows)?;
                        return Ok(FoundMany { rows, header, local: false });
                    }
                    Err(error) => reading.refused(error).await?,
                }
            }
        })
    }
}
