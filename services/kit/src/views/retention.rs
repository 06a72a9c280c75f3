//! A log's retention.

use clap::ValueEnum;
use quorate_client::{LogInfo, OnFull, Retention, RetentionPolicy};
use serde::Serialize;

/// A part of a log's retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Limit {
    MaxAge,
    MaxBytes,
    MaxRecords,
    RefuseWhenFull,
    DeleteIdle,
    TrimAcknowledged,
}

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

/// `policy` without one limit.
pub fn without(mut policy: RetentionPolicy, limit: Limit) -> RetentionPolicy {
    match limit {
        Limit::MaxAge => policy.limits.max_age = None,
        Limit::MaxBytes => policy.limits.max_bytes = None,
        Limit::MaxRecords => policy.limits.max_records = None,
        Limit::RefuseWhenFull => policy.limits.on_full = OnFull::TrimOldest,
        Limit::DeleteIdle => policy.limits.delete_idle = None,
        Limit::TrimAcknowledged => policy.trim_acknowledged = false,
    }
    policy
}

/// The limits that `old` has and `new` does not.
pub fn removed(old: Option<RetentionPolicy>, new: Option<RetentionPolicy>) -> Vec<Limit> {
    let has =
        |policy: Option<RetentionPolicy>, limit| policy.is_some_and(|p| without(p, limit) != p);
    let all = Limit::value_variants().iter().copied();
    all.filter(|limit| has(old, *limit) && !has(new, *limit)).collect()
}

/// The field of [`View`] that shows a limit.
pub fn field(limit: Limit) -> &'static str {
    match limit {
        Limit::MaxAge => "max_age_ms",
        Limit::MaxBytes => "max_bytes",
        Limit::MaxRecords => "max_records",
        Limit::RefuseWhenFull => "on_full",
        Limit::DeleteIdle => "delete_idle_ms",
        Limit::TrimAcknowledged => "trim_acknowledged",
    }
}
