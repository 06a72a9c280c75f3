//! Tables: records with keys, gets and scans.

use bytes::Bytes;
use quorate_jepsen_core::{
    ids::Offset,
    op::Answer,
    payload,
    table::{Keyed, Query, Row},
};
use quorate_proto::v1::{
    self as wire, GetKeysRequest, GetKeysResponse, Header, KeyCondition, ReadHeader, Record,
    ScanTableRequest, TaggedRead, read_answer::Result as OnStream,
};
use tonic::Status;

use super::{Asked, Direct, Failure, Shown};
use crate::wire::{header_stamp, id_of};

impl Direct {
    /// Gets or scans rows.
    ///
    /// # Errors
    /// The failure.
    ///
    /// # Panics
    /// The query is a follower's, which needs the SDK.
    pub async fn rows(
        &mut self,
        log: &str,
        query: &Query,
        asked: &Asked,
    ) -> Result<Shown, Failure> {
        let (log, consistency) = (log.to_owned(), Some(asked.consistency()));
        let answer = match query {
            Query::Get(keys) => {
                let keys = keys.iter().cloned().map(Bytes::from).collect();
                self.get(GetKeysRequest { log, keys, consistency, incarnation: None }).await
            }
            Query::Scan(prefix) => {
                let prefix = prefix.clone().into();
                self.scan(ScanTableRequest { log, prefix, consistency, ..Default::default() }).await
            }
            Query::Follow(_) => panic!("only the SDK follows a table"),
        };
        let shown = answer.and_then(|(header, rows)| {
            let headless = || Failure::of(&Status::data_loss("rows without a header"));
            Ok(shown(header.ok_or_else(headless)?, rows))
        });
        shown.map_err(|failure| self.learn(failure))
    }

    /// Gets on a stream of reads and with a call of its own, in turns, as the SDK does both.
    async fn get(
        &mut self,
        message: GetKeysRequest,
    ) -> Result<(Option<ReadHeader>, Vec<wire::Row>), Failure> {
        let read = TaggedRead { get: Some(message.clone()), ..TaggedRead::default() };
        let GetKeysResponse { header, rows, .. } = match self.sometimes_on_stream(read).await? {
            Some(OnStream::Rows(answer)) => answer,
            Some(other) => return Err(Failure::unexpected(&other)),
            None => {
                let answer = self.client().get_keys(self.request(message)).await;
                answer.map_err(|status| Failure::of(&status))?.into_inner()
            }
        };
        Ok((header, rows))
    }

    async fn scan(
        &self,
        message: ScanTableRequest,
    ) -> Result<(Option<ReadHeader>, Vec<wire::Row>), Failure> {
        let scanned = async {
            let mut stream = self.client().scan_table(self.request(message)).await?.into_inner();
            let (mut header, mut rows) = (None, Vec::new());
            while let Some(message) = stream.message().await? {
                header = header.or(message.header);
                rows.extend(message.rows);
            }
            Ok((header, rows))
        };
        self.in_time(scanned).await
    }
}

fn shown(header: ReadHeader, rows: Vec<wire::Row>) -> Shown {
    let row = |row: wire::Row| {
        let record = row.record.unwrap_or_default();
        row_of(&record.key.unwrap_or_default(), row.offset, &record.value)
    };
    let (next_offset, stamp) = (Offset(header.next_offset), Some(header_stamp(&header)));
    let answer = Answer::Rows { rows: rows.into_iter().map(row).collect(), next_offset, stamp };
    Shown::new(header, next_offset, answer)
}

/// Converts a row for the history.
#[must_use]
pub fn row_of(key: &[u8], offset: u64, value: &[u8]) -> Row {
    let key = String::from_utf8_lossy(key).into_owned();
    Row { key, offset: Offset(offset), record: payload::decode(value) }
}

/// Gives the records their keys, and returns the conditions.
pub(super) fn add_keys(records: &mut [Record], keyed: &Keyed) -> Vec<KeyCondition> {
    for (record, change) in records.iter_mut().zip(&keyed.changes) {
        record.key = Some(change.key.clone().into());
        if change.deleted {
            let id = id_of(record).expect("the record has its payload");
            let header = Header {
                key: "id".to_owned(),
                value: payload::encode(id, 0).into(),
                null_value: false,
            };
            (record.deleted, record.value, record.headers) = (true, Bytes::new(), vec![header]);
        }
    }
    let conditions = keyed.conditions.iter().map(|condition| KeyCondition {
        key: condition.key.clone().into(),
        offset: condition.offset.map(|offset| offset.0),
    });
    conditions.collect()
}
