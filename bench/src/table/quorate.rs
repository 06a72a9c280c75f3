//! A table as a [`Store`]. The version of a key is the offset of its row.

use std::ops::Range;

use bytes::Bytes;
use quorate_client::{
    Consistency,
    table::{Expect, Table, TableOptions},
};
use quorate_kit::exit::Failure;

use super::Store;
use crate::{etcd::key, payload::Payload, plan::Plan};

const TABLE: &str = "bench";

/// Creates the table, and returns a handle for each connection.
pub(super) async fn create(plan: &Plan) -> Result<Vec<Table>, Failure> {
    let clients = plan.clients()?;
    let options = TableOptions { if_absent: true, ..TableOptions::default() };
    clients[0].create_table(TABLE, &options).await?;
    Ok(clients.iter().map(|client| client.table(TABLE)).collect())
}

impl Store for Table {
    async fn fill(&self, keys: Range<u64>, payload: &Payload) -> Result<Vec<u64>, Failure> {
        let write = keys.fold(self.write(), |write, n| write.put(key(n), payload.of(n)));
        let appended = write.commit().await?;
        Ok((appended.first_offset..appended.next_offset).collect())
    }

    async fn get(&self, n: u64) -> Result<Option<Bytes>, Failure> {
        let found = Table::get(self, key(n), &Consistency::linearizable()).await?;
        Ok(found.row.map(|row| row.value))
    }

    async fn swap(&self, n: u64, version: u64, value: Bytes) -> Result<u64, Failure> {
        Ok(self.put_if(key(n), value, Expect::Offset(version)).await?.first_offset)
    }
}
