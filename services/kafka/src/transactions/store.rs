//! Reading a row, and writing it if it hasn't changed.

use std::time::Duration;

use kafka_protocol::ResponseError;
use prost::Message;
use quorate_client::{
    Attributes, Client, Consistency, Error, ErrorKind, LogOptions, OnFull, Record, Retention,
    table::{self, Expect, Scanner, TableLimits, TableOptions},
};
use quorate_proto::kafka::{COMMITTING, DRAIN_KEY, OPEN, OWNER_ATTRIBUTE, UNFINISHED};

use super::{
    names,
    row::{Place, Row, Staging, State},
    transitions::StagingEnd,
};
use crate::{
    call::{Call, Gateway},
    refusal::Refusal,
    start,
};

/// For one call to the cluster. Longer than most elections, and far shorter than a client's timeout.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// Flink's default is an hour, and its transactions have to outlast its outages.
pub const MAX_TRANSACTION_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3600);
/// A row that is at rest expires after this time.
const ROW_LIFETIME: Duration = MAX_TRANSACTION_TIMEOUT.saturating_mul(2);
pub const MAX_STAGED_BYTES: u64 = 1 << 30;
/// How long a table remembers that a row has expired. The sweep reads the table every second.
const KEEP_DELETIONS: Duration = Duration::from_secs(600);
/// A row has one regular writer, so it takes a misbehaving client to lose this many races in a row.
pub const MAX_ATTEMPTS: usize = 16;

/// What a failed call to the gateway's own logs means for a client.
pub fn unavailable(error: Error) -> Refusal {
    let code = ResponseError::TransactionalIdAuthorizationFailed;
    let message = error.message();
    match error.kind() {
        ErrorKind::NotAllowed => {
            Refusal::new(code, format!("{message}; for transactions, {}", start::permissions()))
        }
        _ => Refusal::new(ResponseError::CoordinatorNotAvailable, message),
    }
}

pub fn contended() -> Refusal {
    Refusal::new(ResponseError::ConcurrentTransactions, "other requests keep changing the id")
}

/// One of the tables, at the site that was the gateway's home when this was created.
#[derive(Clone)]
pub struct Table {
    pub client: Client,
    pub index: usize,
    term: u64,
}

/// A row as it was read.
#[derive(Clone)]
pub struct Seen {
    pub row: Row,
    /// `None`: the id has no row.
    pub version: Option<u64>,
    /// The stored row is from another place, and `row` has the consequences.
    pub has_moved: bool,
}

impl Table {
    pub fn new(gateway: &Gateway, index: usize) -> Self {
        let home = gateway.sites.home();
        let client = gateway.sites.client(home).with_timeout(CALL_TIMEOUT);
        // Links begin with term 1, so creating one changes nothing.
        Self { client, index, term: home.term.map_or(1, |term| term.number) }
    }

    pub fn name(&self) -> String {
        names::table(self.index)
    }

    pub fn rows(&self) -> table::Table {
        self.client.table(&self.name())
    }

    pub fn entry(&self, id: &str) -> Entry {
        Entry { table: self.clone(), id: id.to_owned() }
    }

    /// The sweep trims its log. To an archive, records that a retention has trimmed would be a loss.
    pub async fn create(&self) -> Result<(), Error> {
        let options = TableOptions {
            if_absent: true,
            limits: TableLimits { max_bytes: None, keep_deletions: Some(KEEP_DELETIONS) },
            ..TableOptions::default()
        };
        self.client.create_table(&self.name(), &options).await.map(drop)
    }

    /// The rows that were written from this offset on. `None`: the table doesn't exist.
    pub async fn scan(&self, from_offset: u64) -> Result<Option<Scanner>, Error> {
        let scan = self.rows().scan().from_offset(from_offset);
        match scan.consistency(Consistency::linearizable()).open().await {
            Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(None),
            scanner => scanner.map(Some),
        }
    }

    /// Decodes a row of this incarnation of the table.
    pub fn decode(&self, stored: &table::Row, incarnation: u64) -> Result<Seen, Refusal> {
        let invalid = |why: &str| {
            let offset = stored.offset;
            let table = self.name();
            let message =
                format!("the row at offset {offset} of {table} is not a transaction's: {why}");
            Refusal::new(ResponseError::UnknownServerError, message)
        };
        let mut row = Row::decode(stored.value.clone()).map_err(|why| invalid(&why.to_string()))?;
        if row.producer.is_none() || !State::is_valid(row.state) {
            return Err(invalid("it has no producer, or an unknown state"));
        }
        // A gateway that has not noticed the latest switch yet must not undo it.
        let place = Place { incarnation, term: self.term.max(row.place.term) };
        let has_moved = row.place != place;
        row.arrive_at(place);
        Ok(Seen { row, version: Some(stored.offset), has_moved })
    }

    pub fn staging_log(&self, nonce: u64) -> String {
        names::staging_log(self.index, nonce)
    }

    /// The log counts in the quotas of `owner`. Empty: in the gateway's own.
    pub async fn create_staging(&self, owner: &str) -> Result<StagingEnd, Refusal> {
        let retention = Retention {
            max_bytes: Some(MAX_STAGED_BYTES),
            on_full: OnFull::RefuseAppends,
            // For a log that never gets into a row. Nothing is appended to such a log, so it is empty.
            delete_idle: Some(ROW_LIFETIME),
            ..Retention::default()
        };
        let options =
            LogOptions { if_absent: true, retention: Some(retention), ..LogOptions::default() };
        let nonce = rand::random();
        let named = (!owner.is_empty()).then(|| (OWNER_ATTRIBUTE.to_owned(), owner.to_owned()));
        let attributes: Attributes = named.into_iter().collect();
        let name = self.staging_log(nonce);
        let created = self.client.create_log_with_attributes(&name, &options, &attributes).await;
        let log = created.map_err(unavailable)?.log;
        let staging = Staging { nonce, incarnation: log.incarnation };
        Ok(StagingEnd { staging, next_offset: log.next_offset, stored_bytes: log.stored_bytes })
    }

    async fn check_not_draining(&self) -> Result<(), Refusal> {
        let found = self.rows().get(DRAIN_KEY, &Consistency::linearizable()).await;
        if found.map_err(unavailable)?.row.is_none() {
            return Ok(());
        }
        let message = "no transaction can begin while the sites are being switched";
        Err(Refusal::new(ResponseError::ConcurrentTransactions, message))
    }

    /// `None`: the log is gone.
    pub async fn end_of(&self, staging: Staging) -> Result<Option<StagingEnd>, Refusal> {
        let name = self.staging_log(staging.nonce);
        match self.client.describe_log(&name, &Consistency::linearizable()).await {
            Ok((log, _)) if log.incarnation == staging.incarnation => Ok(Some(StagingEnd {
                staging,
                next_offset: log.next_offset,
                stored_bytes: log.stored_bytes,
            })),
            Err(error) if error.kind() != ErrorKind::LogNotFound => Err(unavailable(error)),
            _ => Ok(None),
        }
    }
}

/// The row of one id.
#[derive(Clone)]
pub struct Entry {
    pub table: Table,
    pub id: String,
}

impl Entry {
    pub fn new(gateway: &Gateway, id: &str) -> Result<Self, Refusal> {
        if !(1..=names::MAX_ID_BYTES).contains(&id.len()) {
            let limit = names::MAX_ID_BYTES;
            let length = id.len();
            let message = format!("a transactional id has 1 to {limit} bytes, not {length}");
            return Err(Refusal::new(ResponseError::InvalidRequest, message));
        }
        Ok(Table::new(gateway, names::index_of(id)).entry(id))
    }

    /// For a producer's request.
    pub fn if_enabled(gateway: &Gateway, id: &str) -> Result<Self, Refusal> {
        gateway.transactions.check_enabled()?;
        Self::new(gateway, id)
    }

    /// `None`: the table doesn't exist.
    pub async fn read_if_table_exists(&self) -> Result<Option<Seen>, Refusal> {
        let rows = self.table.rows();
        let found = match rows.get(names::key(&self.id), &Consistency::linearizable()).await {
            Ok(found) => found,
            Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(None),
            Err(error) => return Err(unavailable(error)),
        };
        let incarnation = found.header.incarnation;
        if let Some(stored) = &found.row {
            return self.table.decode(stored, incarnation).map(Some);
        }
        let row = Row { place: Place { incarnation, term: self.table.term }, ..Row::default() };
        Ok(Some(Seen { row, version: None, has_moved: false }))
    }

    pub async fn read(&self) -> Result<Seen, Refusal> {
        let absent = || Seen { row: Row::default(), version: None, has_moved: false };
        Ok(self.read_if_table_exists().await?.unwrap_or_else(absent))
    }

    /// Replaces the row that was seen. `None`: it has changed since, and nothing was written.
    pub async fn write(&self, seen: &Seen, row: Row) -> Result<Option<Seen>, Refusal> {
        if row == seen.row && !seen.has_moved {
            return Ok(Some(seen.clone()));
        }
        assert!(row.producer.is_some(), "only InitProducerId creates a row");
        let key = names::key(&self.id);
        let mut record = Record::new(row.encode_to_vec()).with_key(key.clone());
        if row.is_unfinished() {
            let state = if row.state() == State::Open { OPEN } else { COMMITTING };
            record = record.with_header(UNFINISHED, state);
        }
        let rows = self.table.rows().incarnation(row.place.incarnation);
        let mut write = rows.write().expect(key, Expect::from(seen.version));
        let opens = row.state() == State::Open && seen.row.state() != State::Open;
        if opens {
            write = write.expect(DRAIN_KEY, Expect::from(None));
        }
        if row.is_at_rest() {
            write = write.ttl(ROW_LIFETIME);
        }
        match write.put_record(record).commit().await {
            Ok(done) => Ok(Some(Seen { row, version: Some(done.first_offset), has_moved: false })),
            Err(error) if error.kind() == ErrorKind::KeyMismatch => {
                if opens {
                    self.table.check_not_draining().await?;
                }
                Ok(None)
            }
            Err(error) => Err(unavailable(error)),
        }
    }

    /// Like [`Self::write`], for a caller's request, which can make the row larger.
    pub async fn write_for(
        &self,
        call: &Call,
        seen: &Seen,
        mut row: Row,
    ) -> Result<Option<Seen>, Refusal> {
        call.gateway.transactions.usage.admit(call, self, seen, &mut row).await?;
        self.write(seen, row).await
    }

    /// Makes a change that can't be refused, starting from `seen`, and again if somebody else was faster.
    pub async fn apply(&self, mut seen: Seen, change: impl Fn(&mut Row)) -> Result<Seen, Refusal> {
        for _ in 0..MAX_ATTEMPTS {
            let mut row = seen.row.clone();
            change(&mut row);
            if let Some(written) = self.write(&seen, row).await? {
                return Ok(written);
            }
            seen = self.read().await?;
        }
        Err(contended())
    }

    /// The same for a caller's request.
    pub async fn update_for(
        &self,
        call: &Call,
        mut change: impl FnMut(&mut Row) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        for _ in 0..MAX_ATTEMPTS {
            let seen = self.read().await?;
            let mut row = seen.row.clone();
            change(&mut row)?;
            if self.write_for(call, &seen, row).await?.is_some() {
                return Ok(());
            }
        }
        Err(contended())
    }
}
