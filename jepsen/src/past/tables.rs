//! The tables of a past.

use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_client::{
    BatchBuilder, Client,
    table::{Table, TableOptions},
};
use quorate_jepsen_core::seed::Seed;

use super::{LIFETIME, inventory::Part, noise};
use crate::{
    wait::{TIMEOUT, until_slowly},
    workload::expiry::stored_rows,
};

/// A table that is much larger than the nodes' caches.
pub const COLD: &str = "fault/past/rows";

/// A table whose few rows come after many deleted and expired ones.
pub const CHURNED: &str = "fault/past/churned";

/// A run may delete the rows with this prefix.
pub(super) const DISPOSABLE: &str = "disposable/";

const DISPOSABLE_ROWS: usize = 12_000;
const DELETED_ROWS: usize = 20_000;
const EXPIRED_ROWS: usize = 5_000;
const KEPT_ROWS: usize = 100;

const COLD_BYTES: usize = 1024;
const SMALL_BYTES: usize = 16;

const ROWS_PER_WRITE: usize = 1_000;

/// The keys of [`COLD`] that a run may delete.
#[must_use]
pub fn disposable_keys() -> Vec<String> {
    keys(DISPOSABLE, DISPOSABLE_ROWS)
}

fn keys(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number:06}")).collect()
}

pub(super) async fn write(client: &Client) -> Result<Vec<Part>> {
    let parts = tokio::try_join!(
        write_cold(client),
        write_churned(client),
        write_expiring(client, "app/past/old-sessions"),
    )?;
    Ok(<[Part; 3]>::from(parts).into())
}

async fn write_cold(client: &Client) -> Result<Part> {
    create(client, COLD).await?;
    put_cold(client, &disposable_keys()).await?;
    put_cold(client, &keys("kept/", KEPT_ROWS)).await?;
    // Otherwise the rows would be stored twice.
    client.trim_log(COLD, DISPOSABLE_ROWS as u64, None).await?;
    Ok(Part::Rows(COLD.to_owned()))
}

async fn write_churned(client: &Client) -> Result<Part> {
    let table = create(client, CHURNED).await?;
    let brief = Some(Duration::from_millis(1));
    put(&table, &keys("expired/", EXPIRED_ROWS), SMALL_BYTES, brief).await?;
    put(&table, &keys("kept/", KEPT_ROWS), SMALL_BYTES, None).await?;
    let deleted = keys("deleted/", DELETED_ROWS);
    put(&table, &deleted, SMALL_BYTES, None).await?;
    for keys in deleted.chunks(ROWS_PER_WRITE) {
        delete(client, CHURNED, keys).await?;
    }
    let have_expired = async || {
        let rows = stored_rows(client, CHURNED).await?.0.len();
        ensure!(rows == KEPT_ROWS, "{CHURNED} has {rows} rows instead of {KEPT_ROWS}");
        Ok(())
    };
    until_slowly("waiting for rows to expire", TIMEOUT, have_expired).await?;
    Ok(Part::Rows(CHURNED.to_owned()))
}

/// Writes a table whose rows would be deleted if the outage counted toward their age.
pub(super) async fn write_expiring(client: &Client, name: &str) -> Result<Part> {
    let table = create(client, name).await?;
    put(&table, &keys("session/", KEPT_ROWS), SMALL_BYTES, Some(LIFETIME)).await?;
    Ok(Part::StoredRows(name.to_owned()))
}

async fn create(client: &Client, name: &str) -> Result<Table> {
    let options = TableOptions { if_absent: true, ..TableOptions::default() };
    client.create_table(name, &options).await?;
    Ok(client.table(name))
}

/// Writes these rows of [`COLD`].
pub async fn put_cold(client: &Client, keys: &[String]) -> Result<()> {
    put(&client.table(COLD), keys, COLD_BYTES, None).await
}

/// The value that [`put_cold`] gives this key.
pub(super) fn cold_value(key: &str) -> Vec<u8> {
    value(key, COLD_BYTES)
}

fn value(key: &str, bytes: usize) -> Vec<u8> {
    noise(&mut Seed::new(0).fork(key), bytes)
}

async fn put(table: &Table, keys: &[String], bytes: usize, ttl: Option<Duration>) -> Result<()> {
    for keys in keys.chunks(ROWS_PER_WRITE) {
        let mut write = table.write();
        for key in keys {
            let value = value(key, bytes);
            write = match ttl {
                Some(ttl) => write.put_with_ttl(key.clone(), value, ttl),
                None => write.put(key.clone(), value),
            };
        }
        write.commit().await?;
    }
    Ok(())
}

/// Deletes rows with one ordinary append, as `quorate append` does. Unlike a write of [`Table`], it
/// doesn't tell the node that rows have to be read.
pub async fn delete(client: &Client, table: &str, keys: &[String]) -> Result<()> {
    let mut batch = BatchBuilder::new();
    keys.iter().try_for_each(|key| batch.push_deletion(key.clone()))?;
    client.append(table, batch.build()?).await?;
    Ok(())
}
