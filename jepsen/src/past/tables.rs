//! The tables of a past.

use std::time::Duration;

use anyhow::{Result, ensure};
use quorate_client::{
    Client, Retention, RetentionPolicy,
    table::{Table, TableOptions},
};
use quorate_jepsen_core::seed::Seed;

use super::{LIFETIME, inventory::Part, noise};
use crate::wait::{TIMEOUT, until_slowly};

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
        delete(&table, keys).await?;
    }
    let have_expired = async || {
        let rows = table.scan().keys_only().open().await?.collect().await?.len();
        ensure!(rows == KEPT_ROWS, "{CHURNED} has {rows} rows instead of {KEPT_ROWS}");
        Ok(())
    };
    until_slowly("waiting for rows to expire", TIMEOUT, have_expired).await?;
    Ok(Part::Rows(CHURNED.to_owned()))
}

/// Writes a table whose rows would expire if the outage counted toward their age.
pub(super) async fn write_expiring(client: &Client, name: &str) -> Result<Part> {
    let table = create(client, name).await?;
    put(&table, &keys("session/", KEPT_ROWS), SMALL_BYTES, Some(LIFETIME)).await?;
    Ok(Part::Rows(name.to_owned()))
}

/// The table's log keeps only the last write, so that the rows are not stored twice.
async fn create(client: &Client, name: &str) -> Result<Table> {
    let limits = Retention { max_records: Some(ROWS_PER_WRITE as u64), ..Retention::default() };
    let retention = Some(RetentionPolicy { limits, trim_acknowledged: false });
    let options = TableOptions { if_absent: true, retention, ..TableOptions::default() };
    client.create_table(name, &options).await?;
    Ok(client.table(name))
}

/// Writes these rows of [`COLD`].
pub async fn put_cold(client: &Client, keys: &[String]) -> Result<()> {
    put(&client.table(COLD), keys, COLD_BYTES, None).await
}

async fn put(table: &Table, keys: &[String], bytes: usize, ttl: Option<Duration>) -> Result<()> {
    for keys in keys.chunks(ROWS_PER_WRITE) {
        let mut write = table.write();
        for key in keys {
            let value = noise(&mut Seed::new(0).fork(key), bytes);
            write = match ttl {
                Some(ttl) => write.put_with_ttl(key.clone(), value, ttl),
                None => write.put(key.clone(), value),
            };
        }
        write.commit().await?;
    }
    Ok(())
}

/// Deletes rows with one request.
pub async fn delete(table: &Table, keys: &[String]) -> Result<()> {
    keys.iter().fold(table.write(), |write, key| write.delete(key.clone())).commit().await?;
    Ok(())
}
