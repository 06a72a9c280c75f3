//! The archive in a folder or a bucket.

use std::time::Duration;

use async_trait::async_trait;
use quorate_archive::{Answer, Error, Lookup, Store, StoreOptions};
use quorate_proto::v1 as wire;
use quorate_state_machine::{
    outcome::LogDescription,
    types::{GroupId, Offset, TimestampMs},
};
use tokio::sync::Mutex;

use super::{Archive, Batches};
use crate::{
    api::{errors::ApiError, logs, read::cursor::MESSAGE_BYTES},
    config, runtime,
};

/// Also how long the store may be silent. Short, because clients retry as well.
const RETRY_FOR: Duration = Duration::from_secs(5);

/// The archive of the setting `archive.url`. It is opened when it is needed, so it may be created after the node has
/// started.
pub struct StoredArchive {
    url: String,
    options: StoreOptions,
    cache_bytes: usize,
    cluster: [u8; 16],
    lookup: Mutex<Option<Lookup>>,
}

impl StoredArchive {
    /// `None` if the settings name no archive. Touches neither files nor the network.
    #[must_use]
    pub fn new(settings: &config::Archive, cluster: [u8; 16]) -> Option<Self> {
        let options = StoreOptions {
            endpoint: settings.s3_endpoint.clone(),
            region: settings.s3_region.clone(),
            ca_file: settings.s3_ca.clone(),
            credentials_file: settings.s3_credentials.clone(),
            instance_credentials: settings.s3_instance_credentials,
            virtual_hosted: settings.s3_virtual_hosted,
            retry_for: Some(RETRY_FOR),
            ..StoreOptions::default()
        };
        let cache_bytes = usize::try_from(settings.cache_bytes()).unwrap_or(usize::MAX);
        Some(Self {
            url: settings.url.clone()?,
            options,
            cache_bytes,
            cluster,
            lookup: Mutex::default(),
        })
    }

    /// Loads the newest index before the first read needs it. Wrong settings then show in the node's log at its start.
    pub async fn warm_up(&self) {
        let refreshed = async {
            let lookup = self.lookup().await?;
            lookup.refresh().await?;
            self.check_own(&lookup).await
        }
        .await;
        if let Err(error) = refreshed {
            self.failed(&error).await;
        }
    }

    async fn lookup(&self) -> Result<Lookup, Error> {
        let mut opened = self.lookup.lock().await;
        if let Some(lookup) = &*opened {
            return Ok(lookup.clone());
        }
        let url = self.url.clone();
        let options = self.options.clone();
        let store = runtime::blocking(move || Store::new(&url, &options)).await?;
        Ok(opened.insert(Lookup::new(store, self.cache_bytes)).clone())
    }

    /// Another cluster's archive can supply records, but can't show that this cluster's are gone.
    async fn check_own(&self, lookup: &Lookup) -> Result<(), Error> {
        let archive = lookup.archive().await?;
        if !archive.manifest().is_of(&self.cluster) {
            let (location, other) = (archive.location(), &archive.manifest().cluster_id);
            let problem = format!(
                "{location} is the archive of another cluster, {other}, so it has only the records \
                 that were restored or mirrored from there"
            );
            return Err(Error::BadOption { problem });
        }
        Ok(())
    }

    /// Logs a failure. After one that waiting does not fix, the next read starts over, so that new credentials or a
    /// replaced archive need no restart.
    async fn failed(&self, error: &Error) {
        tracing::warn!(%error, "can't read the archive");
        if !error.is_retryable() && error.damage().is_none() {
            *self.lookup.lock().await = None;
        }
    }

    /// `is_inherited`: the question is about records from before the log's last fork.
    async fn answer<T>(
        &self,
        mut answer: Result<Answer<T>, Error>,
        is_inherited: bool,
    ) -> Result<Option<T>, ApiError> {
        if !is_inherited && !matches!(answer, Ok(Answer::Found(_)) | Err(_)) {
            answer = async { self.check_own(&self.lookup().await?).await }.await.and(answer);
        }
        let error = match answer {
            Ok(Answer::Found(found)) => return Ok(Some(found)),
            // The cluster has dropped these records, so no later round will bring them.
            Ok(Answer::Absent | Answer::OtherIncarnation | Answer::NotYet) => return Ok(None),
            Err(error) => error,
        };
        self.failed(&error).await;
        Err(match error.damage() {
            // The whole error may name logs that this caller may not see.
            Some(damage) => {
                ApiError::archive_damaged(&format!("{}: {}", damage.object, damage.problem))
            }
            None => ApiError::archive_failed(&error),
        })
    }
}

/// The log as an archive knows it. Lookups ignore the group.
fn identity(log: &LogDescription) -> wire::LogInfo {
    logs::info(GroupId(0), log)
}

/// Whether the log has inherited all records below this offset.
fn inherits_below(log: &LogDescription, end: Offset) -> bool {
    log.lineage.last().is_some_and(|fork| end <= fork.next_offset)
}

#[async_trait]
impl Archive for StoredArchive {
    async fn batches(
        &self,
        log: &LogDescription,
        offset: Offset,
    ) -> Result<Option<Batches>, ApiError> {
        let info = identity(log);
        let read = async { self.lookup().await?.read(&info, offset.0, MESSAGE_BYTES).await };
        let found = self.answer(read.await, inherits_below(log, Offset(offset.0 + 1))).await?;
        Ok(found.map(|found| Batches {
            original: (*found.log != *info.name).then(|| found.log.to_string()),
            batches: found.batches,
        }))
    }

    async fn first_from(
        &self,
        log: &LogDescription,
        offset: Offset,
    ) -> Result<Option<Offset>, ApiError> {
        let info = identity(log);
        let first = async { self.lookup().await?.first_from(&info, offset.0).await };
        Ok(self.answer(first.await, inherits_below(log, log.start_offset)).await?.map(Offset))
    }

    async fn first_since(
        &self,
        log: &LogDescription,
        time: TimestampMs,
    ) -> Result<Option<Offset>, ApiError> {
        let info = identity(log);
        let first = async { self.lookup().await?.offset_at(&info, time.0).await };
        Ok(self.answer(first.await, inherits_below(log, log.start_offset)).await?.map(Offset))
    }
}
