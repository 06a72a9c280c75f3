//! A log's retention.

use quorate_client::{LogInfo, OnFull, Retention};
use serde::Serialize;

/// Limits as `--output json` shows them.
#[derive(Serialize)]
pub struct View {
    max_age_ms: Option<u64>,
    max_bytes: Option<u64>,
    max_records: Option<u64>,
    /// `trim_oldest` or `refuse_appends`.
    on_full: &'static str,
    delete_idle_ms: Option<u64>,
    /// Absent unless it is set: programs compare this object with the limits that they have sent.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    trim_acknowledged: bool,
}

impl View {
    /// Those of a log.
    #[must_use]
    pub fn of(log: &LogInfo) -> Option<Self> {
        let limits = log.retention.as_ref()?;
        Some(Self {
            max_age_ms: limits.max_age_ms,
            max_bytes: limits.max_bytes,
            max_records: limits.max_records,
            on_full: match Retention::of(log)?.on_full {
                OnFull::TrimOldest => "trim_oldest",
                OnFull::RefuseAppends => "refuse_appends",
            },
            delete_idle_ms: limits.delete_idle_ms,
            trim_acknowledged: limits.trim_acknowledged,
        })
    }
}
