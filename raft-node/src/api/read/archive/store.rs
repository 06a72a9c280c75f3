//! The archive in a folder or a bucket.

use std::time::Duration;

use async_trait::async_trait;
use quorate_archive::{Answer, Error, Lookup, Store, StoreOptions};
use quorate_proto::v1 as wire;
use quorate_state_machine::{
    outcome::LogDescription,
    types::{Offset, TimestampMs},
};
use tokio::sync::Mutex;

use super::Archive;
use crate::{
    api::{errors::ApiError, read::cursor::MESSAGE_BYTES},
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
        let refreshed = async { self.lookup().await?.refresh().await }.await;
        if let Err(error) = refreshed {
            self.failed(&error).await;
        }
    }

    async fn lookup(&self) -> Result<Lookup, Error> {
        let lookup = {
            let mut opened = self.lookup.lock().await;
            match &*opened {
                Some(lookup) => lookup.clone(),
                None => {
                    let (url, options) = (self.url.clone(), self.options.clone());
                    let store = runtime::blocking(move || Store::new(&url, &options)).await?;
                    opened.insert(Lookup::new(store, self.cache_bytes)).clone()
                }
            }
        };
        let archive = lookup.archive().await?;
        if !archive.manifest().is_of(&self.cluster) {
            let (location, other) = (archive.location(), &archive.manifest().cluster_id);
            let problem = format!("{location} is the archive of another cluster, {other}");
            return Err(Error::BadOption { problem });
        }
        Ok(lookup)
    }

    /// Logs a failure. After one that waiting does not fix, the next read starts over, so that new credentials or a
    /// replaced archive need no restart.
    async fn failed(&self, error: &Error) {
        tracing::warn!(%error, "can't read the archive");
        if !error.is_retryable() && error.damage().is_none() {
            *self.lookup.lock().await = None;
        }
    }

    async fn answer<T>(&self, answer: Result<Answer<T>, Error>) -> Result<Option<T>, ApiError> {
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

#[async_trait]
impl Archive for StoredArchive {
    async fn batches(
        &self,
        log: &LogDescription,
        offset: Offset,
    ) -> Result<Option<Vec<wire::StoredBatch>>, ApiError> {
        let (name, incarnation) = (log.name.as_str(), log.shown().0);
        let read =
            async { self.lookup().await?.read(name, incarnation, offset.0, MESSAGE_BYTES).await };
        self.answer(read.await).await
    }

    async fn first_from(
        &self,
        log: &LogDescription,
        offset: Offset,
    ) -> Result<Option<Offset>, ApiError> {
        let (name, incarnation) = (log.name.as_str(), log.shown().0);
        let first = async { self.lookup().await?.first_from(name, incarnation, offset.0).await };
        Ok(self.answer(first.await).await?.map(Offset))
    }

    async fn first_since(
        &self,
        log: &LogDescription,
        time: TimestampMs,
    ) -> Result<Option<Offset>, ApiError> {
        let (name, incarnation) = (log.name.as_str(), log.shown().0);
        let first = async { self.lookup().await?.offset_at(name, incarnation, time.0).await };
        Ok(self.answer(first.await).await?.map(Offset))
    }
}
