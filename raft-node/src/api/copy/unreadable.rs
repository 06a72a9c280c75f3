//! The logs that an export leaves out, because its caller needs a batch that has no intact copy.
//!
//! The caller has kept an unknown part of such a log's changes. So the log continues only in a new
//! export, which begins with what the caller has.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::{copy::v1::UnreadableLog, v1::ErrorKind};
use quorate_state_machine::{read::LogRange, store::ReadView, types::LogName};

use super::rest::ReadBatches;
use crate::{
    api::errors::ApiError,
    runtime::{self, Instant},
};

/// One log is tried again at this interval. An attempt asks all other replicas, and delays its cut.
const RETRY_EVERY: Duration = Duration::from_secs(3);

pub(super) struct Unreadable {
    /// The record that each log waits for.
    logs: BTreeMap<LogName, LogRange>,
    attempts: usize,
    last_attempt: Instant,
}

impl Unreadable {
    pub(super) fn new() -> Self {
        Self { logs: BTreeMap::new(), attempts: 0, last_attempt: runtime::now() }
    }

    pub(super) fn add(&mut self, name: LogName, record: LogRange) {
        self.logs.insert(name, record);
    }

    pub(super) fn has(&self, name: &LogName) -> bool {
        self.logs.contains_key(name)
    }

    pub(super) fn to_wire(&self) -> Vec<UnreadableLog> {
        let logs = self.logs.iter().map(|(name, record)| UnreadableLog {
            name: name.to_string(),
            offset: record.offsets.start.0,
        });
        logs.collect()
    }

    /// Fails once a record was repaired, given up or trimmed.
    pub(super) fn check(&mut self, view: &ReadView, read: ReadBatches<'_>) -> Result<(), ApiError> {
        if self.logs.is_empty() || self.last_attempt.elapsed() < RETRY_EVERY {
            return Ok(());
        }
        self.attempts += 1;
        let turn = self.attempts % self.logs.len();
        let (name, record) = self.logs.iter().nth(turn).expect("it is below their number");
        if view.still_stored(record)?.is_none() || read(record, 0).is_ok() {
            let why = format!("log {name:?} can be copied again, which takes a new export");
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
        self.last_attempt = runtime::now();
        Ok(())
    }
}
