//! Reading a range of rows from one state.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, future::BoxFuture};
use quorate_proto::v1::{self as wire, ReadHeader, RowBatch};

use super::{Row, Table};
use crate::{
    bookmark::Bookmark,
    call::Call,
    consistency::Consistency,
    errors::{Effect, Error, Result},
    logs::present,
    position::Position,
    session::Reading,
    slow_line,
    transport::{Answers, Endpoint, Transport},
};

/// A stream that is silent for this long counts as broken. It is longer than for reads, because a
/// scan can't be resumed.
const IDLE: Duration = Duration::from_secs(30);

/// Describes a scan; from [`Table::scan`]. Without further settings it covers all rows, sorted by
/// the bytes of their keys. [`Self::open`] starts it.
#[derive(Clone, Debug)]
#[must_use = "nothing is read before `open`"]
pub struct Scan {
    table: Table,
    request: wire::ScanTableRequest,
    consistency: Consistency,
}

impl Table {
    /// Reads many rows, all from one state of the table. For all partitions of a topic, use
    /// [`Topics::scan`](crate::topic::Topics::scan).
    ///
    /// ```no_run
    /// # async fn list(users: quorate_client::table::Table) -> Result<(), quorate_client::Error> {
    /// let mut scanner = users.scan().prefix("a").open().await?;
    /// while let Some(row) = scanner.next().await? {
    ///     println!("{:?} {:?}", row.key, row.value);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn scan(&self) -> Scan {
        let (log, incarnation) = (self.name().to_owned(), self.incarnation);
        let request = wire::ScanTableRequest { log, incarnation, ..Default::default() };
        Scan { table: self.clone(), request, consistency: self.default_consistency() }
    }
}

impl Scan {
    /// Reads the deletions that also count for a topic's other partitions, instead of rows.
    pub(crate) fn deletions(mut self) -> Self {
        self.request.deletions = true;
        self
    }

    /// Reads only keys that start with `prefix`.
    pub fn prefix(mut self, prefix: impl Into<Bytes>) -> Self {
        self.request.prefix = prefix.into();
        self
    }

    /// Starts at this key, or at the first one after it.
    pub fn from_key(mut self, key: impl Into<Bytes>) -> Self {
        self.request.from_key = key.into();
        self
    }

    /// Stops before this key.
    pub fn to_key(mut self, key: impl Into<Bytes>) -> Self {
        self.request.to_key = Some(key.into());
        self
    }

    /// Leaves out values and headers.
    pub fn keys_only(mut self) -> Self {
        self.request.keys_only = true;
        self
    }

    /// Reads the same range from its last key to its first.
    pub fn reverse(mut self) -> Self {
        self.request.reverse = true;
        self
    }

    /// Stops after this many rows. 0: no limit.
    pub fn max_rows(mut self, rows: u64) -> Self {
        self.request.max_rows = rows;
        self
    }

    /// Stops after the row with which this many bytes are reached. 0: no limit.
    pub fn max_bytes(mut self, bytes: u64) -> Self {
        self.request.max_bytes = bytes;
        self
    }

    /// Reads the rows from this offset on, sorted by offset, with the deletions that the table
    /// remembers and the expired rows that it still stores. Can't be combined with a prefix or a
    /// range of keys.
    pub fn from_offset(mut self, offset: u64) -> Self {
        self.request.from_offset = Some(offset);
        self
    }

    /// Sets how fresh the answer must be. Default: the table's own level, or linearizable if it has
    /// none; in a session, eventual.
    pub fn consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// Starts the scan, and returns when the first part of the answer arrives.
    ///
    /// # Errors
    /// The same as [`Table::get`].
    pub async fn open(self) -> Result<Scanner> {
        self.open_boxed().await
    }

    /// Reads the rows from offset `from` up to the log's start, without decoding their records. They
    /// have to fit into memory, so set [`Self::max_bytes`]. [`Self::keys_only`] has no effect here.
    ///
    /// # Errors
    /// The same as [`Self::open`] and [`Scanner::next`].
    pub async fn compacted(mut self, from: u64) -> Result<(ReadHeader, Vec<RowBatch>)> {
        self.request.compacted_only = true;
        self.request.keys_only = false;
        let mut scanner = self.from_offset(from).open().await?;
        let mut batches = Vec::new();
        while let Some(message) = scanner.next_message().await? {
            batches.extend(message.batch);
        }
        batches.retain(|batch| !batch.offsets.is_empty());
        Ok((scanner.header, batches))
    }

    fn open_boxed(self) -> BoxFuture<'static, Result<Scanner>> {
        Box::pin(async move {
            let (client, log) = (&self.table.client, self.table.name());
            let mut reading = Reading::new(self.table.session.as_ref(), log, &self.consistency);
            let ((answers, header, first), endpoint) = loop {
                let consistency = Some(reading.required().to_wire());
                let request = wire::ScanTableRequest { consistency, ..self.request.clone() };
                let call = Call::read("ScanTable", log, reading.required());
                let attempt =
                    |transport, to, timeout| begin(transport, to, request.clone(), timeout);
                let began = client.call(call, attempt).await;
                match began {
                    Ok(began) => break began,
                    Err(error) => reading.refused(error).await?,
                }
            };
            client.learn(log, &endpoint, &header);
            client.learn_level(log, reading.required(), &header);
            reading.answered(&header);
            client.check_whole(log, &header)?;
            let answers = Ok(Some(answers.into()));
            let rows = Vec::new().into_iter();
            let transport = client.shared.transport_to(&endpoint).clone();
            Ok(Scanner { answers, first: Some(first), rows, header, endpoint, transport })
        })
    }
}

/// Opens the stream and waits for its first message.
async fn begin(
    transport: Arc<dyn Transport>,
    to: Endpoint,
    request: wire::ScanTableRequest,
    timeout: Duration,
) -> Result<(Answers<wire::ScanTableResponse>, ReadHeader, wire::ScanTableResponse)> {
    let began = async {
        let mut answers = transport.stream(&to, request, timeout).await?;
        let ended = || Err(Error::broken(Effect::None, "the stream ended before its header"));
        let mut first = answers.next().await.unwrap_or_else(ended)?;
        Ok((answers, present(first.header.take(), "header")?, first))
    };
    let began = std::pin::pin!(began);
    let began = slow_line::timeout(timeout, || transport.since_progress(&to), began).await;
    let began = began.unwrap_or_else(|| Err(silent(timeout)));
    began.map_err(|error| error.at(to.as_str()))
}

fn silent(time: Duration) -> Error {
    Error::deadline(Effect::None, format!("no answer within {} ms", time.as_millis()))
}

/// A scan in progress; from [`Scan::open`].
///
/// A scan is never resumed, because the remaining rows would come from another state. Read it
/// promptly: a node ends it after five minutes. If several scans of one client are not being read,
/// some of them may fail.
pub struct Scanner {
    /// `None` at the end. The mutex is only for `Sync`: it is never locked.
    answers: Result<Option<tokio::sync::Mutex<Answers<wire::ScanTableResponse>>>>,
    /// The message that came with the header, until it is taken.
    first: Option<wire::ScanTableResponse>,
    /// Received, but not yet returned.
    rows: std::vec::IntoIter<Row>,
    header: ReadHeader,
    endpoint: Endpoint,
    transport: Arc<dyn Transport>,
}

impl Scanner {
    /// Returns which state the rows are from. A tail continues at its `next_offset`.
    #[must_use]
    pub fn header(&self) -> &ReadHeader {
        &self.header
    }

    /// Returns the position of that state, for [`Consistency::at_least`].
    #[must_use]
    pub fn position(&self) -> Position {
        Position::from_bytes(self.header.position.clone())
    }

    /// Returns the bookmark of that state, for [`Consistency::bookmark`].
    #[must_use]
    pub fn bookmark(&self) -> Bookmark {
        Bookmark::from(&self.header)
    }

    /// Returns the node that sends the rows.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Returns the next row, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    /// The stream broke, so the scan is incomplete. Later calls return the same error.
    pub async fn next(&mut self) -> Result<Option<Row>> {
        self.receive().await?;
        Ok(self.rows.next())
    }

    /// Returns at least one more row, or `None` at the end. This method is cancel safe.
    ///
    /// # Errors
    /// The same as [`Self::next`].
    pub async fn next_rows(&mut self) -> Result<Option<Vec<Row>>> {
        self.receive().await?;
        let rows: Vec<_> = std::mem::take(&mut self.rows).collect();
        Ok((!rows.is_empty()).then_some(rows))
    }

    /// Returns all remaining rows at once. They have to fit into memory.
    ///
    /// # Errors
    /// The same as [`Self::next`].
    pub async fn collect(mut self) -> Result<Vec<Row>> {
        let mut all = Vec::new();
        while let Some(rows) = self.next_rows().await? {
            all.extend(rows);
        }
        Ok(all)
    }

    /// Waits until there is a row to return, or the scan has ended.
    async fn receive(&mut self) -> Result<()> {
        while self.rows.as_slice().is_empty() {
            let Some(message) = self.next_message().await? else { break };
            let rows = Row::all_from_wire(message.rows).map_err(|error| self.fail(error))?;
            self.rows = rows.into_iter();
        }
        Ok(())
    }

    async fn next_message(&mut self) -> Result<Option<wire::ScanTableResponse>> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        let Some(answers) = self.answers.as_mut().map_err(|error| error.clone())? else {
            return Ok(None);
        };
        let since_progress = || self.transport.since_progress(&self.endpoint);
        let message = slow_line::timeout(IDLE, since_progress, answers.get_mut().next()).await;
        let message = message.unwrap_or_else(|| Some(Err(silent(IDLE))));
        if message.is_none() {
            self.answers = Ok(None);
        }
        message.transpose().map_err(|error| self.fail(error))
    }

    /// Returns the error that all later calls get too.
    fn fail(&mut self, error: Error) -> Error {
        let why = format!("the scan is incomplete; scan again: {}", error.message());
        let error = error.with_message(why).at(self.endpoint.as_str());
        self.answers = Err(error.clone());
        error
    }
}

impl fmt::Debug for Scanner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Scanner").field("header", &self.header).finish_non_exhaustive()
    }
}
