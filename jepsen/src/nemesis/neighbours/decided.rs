//! A neighbour that loses its capacity and its permissions in the middle of its commits.
//!
//! The suite stops each commit after its first partition, by claiming the cursor with which the
//! gateway would publish the second one. So the changes always come between the decision and the end.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use prost::Message;
use quorate_client::{
    ClaimOptions, Client, Consistency, CursorMode, CursorPlace, OnFull, Record, Retention,
    topic::log_name,
};
use quorate_proto::kafka::{
    TRANSACTION_CURSOR_PREFIX, TRANSACTION_KEY_PREFIX, TRANSACTION_TABLES, transaction_table,
};

use super::{
    host,
    tenant::{Gateway, Quota, Tenant, Terms, aim_at_gateways},
};
use crate::{
    finding::Finding,
    nemesis::strike::{Effect, Strike},
    wait::{TIMEOUT, until_slowly},
    world::kafka::Connection,
};

const PARTITIONS: [i32; 2] = [0, 1];

/// The record that fills the second partition.
const FILLER: &str = "filler";

/// The holder of the claims that stop the commits.
const WORKER: &str = "the fault suite";

/// A claim ends even if an operation keeps the suite from deleting it.
const LEASE: Duration = TIMEOUT;

/// The fields of a transaction's row that name its cursors.
#[derive(Message)]
struct Row {
    #[prost(uint64, tag = "7")]
    number: u64,
    #[prost(message, optional, tag = "10")]
    staging: Option<Staging>,
}

#[derive(Message)]
struct Staging {
    #[prost(fixed64, tag = "1")]
    nonce: u64,
}

/// A commit that waits for the suite's claim.
struct Stopped {
    /// Its transactional id, which is also the value of its records.
    id: String,
    cursor: String,
    _connection: Connection,
}

/// Restricts the tenant during one commit at each gateway. The commits must finish.
pub async fn restrict(strike: &mut Strike<'_>) -> Result<Effect> {
    aim_at_gateways(strike);
    let terms = Terms { partitions: PARTITIONS.len() as u32, quota: None };
    host(strike, terms, async |strike, tenant| {
        strike.begin();
        let commits = Commits::new(tenant)?;
        let mut stopped = Vec::new();
        for gateway in &tenant.gateways {
            let stop = async || commits.stop_halfway(gateway).await;
            stopped.push(until_slowly("beginning a commit", TIMEOUT, stop).await?);
        }
        let ids: Vec<_> = stopped.iter().map(|commit| commit.id.clone()).collect();
        let are_decided = async || commits.has_once(&commits.first, &ids).await;
        until_slowly("the commits' first partition", TIMEOUT, are_decided).await?;

        commits.restrict().await?;
        for commit in &stopped {
            commits.release(commit).await?;
        }
        let have_ended = async || commits.has_once(&commits.second, &ids).await;
        match until_slowly("the commits' second partition", TIMEOUT, have_ended).await {
            Ok(()) => ids.iter().for_each(|_| tenant.tally.count("restricted commits finished")),
            Err(why) if strike.is_during_operation => return Err(why),
            Err(why) => {
                let what = format!("{why:#}");
                strike.world.recorder.found(&Finding { name: "txn-commit-stopped", what });
            }
        }
        strike.last().await;
        Ok(())
    })
    .await
}

struct Commits<'a> {
    tenant: &'a Tenant,
    admin: Client,
    /// The logs of the two partitions.
    first: String,
    second: String,
}

impl<'a> Commits<'a> {
    fn new(tenant: &'a Tenant) -> Result<Self> {
        Ok(Self {
            tenant,
            admin: tenant.site.client()?,
            first: log_name(&tenant.topic, 0),
            second: log_name(&tenant.topic, 1),
        })
    }

    /// A repeated attempt has a new epoch, and so another cursor.
    async fn stop_halfway(&self, gateway: &Gateway) -> Result<Stopped> {
        let id = format!("{}{}", self.tenant.prefix, gateway.name);
        let mut producer = self.tenant.start_producer(gateway, &id, TIMEOUT).await?;
        producer.add_partitions(&PARTITIONS).await?;
        for partition in PARTITIONS {
            producer.stage(partition, &Bytes::from(id.clone())).await?;
        }
        let cursor = self.cursor_of(&id).await?;
        let options = ClaimOptions {
            worker: WORKER.to_owned(),
            lease: LEASE,
            create: Some((CursorMode::Ordered, CursorPlace::End)),
            ..ClaimOptions::default()
        };
        self.admin.claim(&self.second, &cursor, &options).await?;
        Ok(Stopped { id, cursor, _connection: producer.request_commit().await? })
    }

    async fn cursor_of(&self, id: &str) -> Result<String> {
        let table = transaction_table(crc32c::crc32c(id.as_bytes()) as usize % TRANSACTION_TABLES);
        let key = format!("{TRANSACTION_KEY_PREFIX}{id}");
        let found = self.admin.table(&table).get(key, &Consistency::linearizable()).await?;
        let row = Row::decode(found.row.with_context(|| format!("{table} has no row"))?.value)?;
        let staging = row.staging.context("the row names no staging log")?;
        Ok(format!("{TRANSACTION_CURSOR_PREFIX}{:016x}.{}", staging.nonce, row.number))
    }

    /// Each of these would refuse an ordinary append to the second partition.
    async fn restrict(&self) -> Result<()> {
        let full = Retention {
            max_records: Some(1),
            on_full: OnFull::RefuseAppends,
            ..Retention::default()
        };
        let fill = async || {
            if self.values(&self.second).await?.is_empty() {
                self.admin.append(&self.second, [Record::new(FILLER)]).await?;
            }
            Ok(self.admin.set_retention(&self.second, Some(&full), None).await?)
        };
        until_slowly("filling the second partition", TIMEOUT, fill).await?;
        self.tenant.set_quota(Quota::StoredBytes(1)).await?;
        self.tenant.set_quota(Quota::BytesPerSecond(1)).await?;
        self.tenant.revoke().await
    }

    /// It deletes the cursor only while the claim is the suite's, because a gateway's may have published.
    async fn release(&self, commit: &Stopped) -> Result<()> {
        let release = async || {
            let cursors = self.admin.cursors(&self.second).await?;
            let own = cursors.iter().filter(|cursor| cursor.name == commit.cursor);
            if own.flat_map(|cursor| &cursor.claims).any(|claim| claim.worker == WORKER) {
                self.admin.delete_cursor(&self.second, &commit.cursor).await?;
            }
            Ok(())
        };
        until_slowly("releasing a commit", TIMEOUT, release).await
    }

    async fn values(&self, log: &str) -> Result<Vec<String>> {
        let records = self.admin.read(log).from_offset(0).open().await?.collect().await?;
        Ok(records.iter().map(|read| String::from_utf8_lossy(&read.record.value).into()).collect())
    }

    async fn has_once(&self, log: &str, ids: &[String]) -> Result<()> {
        let values = self.values(log).await?;
        for id in ids {
            let count = values.iter().filter(|value| *value == id).count();
            ensure!(count == 1, "{log} has {count} records of {id}");
        }
        Ok(())
    }
}
