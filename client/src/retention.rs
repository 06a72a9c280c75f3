//! Retention: which records a log trims automatically.

use std::time::Duration;

use quorate_proto::v1::{self as wire, LimitKind};

use crate::{
    client::Client,
    errors::Result,
    logs::{LogInfo, present},
};

/// What happens to an append when the log is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OnFull {
    /// It is accepted, and the oldest records are trimmed.
    #[default]
    TrimOldest,
    /// It is refused with [`LogFull`](crate::ErrorKind::LogFull).
    RefuseAppends,
}

/// Limits on what a log keeps. As soon as one limit is exceeded, whole batches are trimmed, oldest first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retention {
    /// Older records go.
    pub max_age: Option<Duration>,
    /// Size of the stored batches. The newest batch stays, whatever its size.
    pub max_bytes: Option<u64>,
    /// Number of records. The newest batch stays, whatever its size.
    pub max_records: Option<u64>,
    /// For the limits of bytes and records.
    pub on_full: OnFull,
    /// An empty log is deleted after this long without an append.
    pub delete_idle: Option<Duration>,
}

fn ms(time: Duration) -> u64 {
    // Only zero stays zero. Nodes refuse it, because it could mean "keep nothing" or "no limit".
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

impl Retention {
    pub(crate) fn to_wire(self) -> wire::Retention {
        let on_full = match self.on_full {
            OnFull::TrimOldest => wire::OnFull::TrimOldest,
            OnFull::RefuseAppends => wire::OnFull::RefuseAppends,
        };
        wire::Retention {
            max_age_ms: self.max_age.map(ms),
            max_bytes: self.max_bytes,
            max_records: self.max_records,
            on_full: on_full.into(),
            delete_idle_ms: self.delete_idle.map(ms),
            trim_acknowledged: false,
        }
    }

    /// The retention in [`LogInfo::retention`].
    #[must_use]
    pub fn of(log: &LogInfo) -> Option<Self> {
        let limits = log.retention.as_ref()?;
        Some(Self {
            max_age: limits.max_age_ms.map(Duration::from_millis),
            max_bytes: limits.max_bytes,
            max_records: limits.max_records,
            on_full: match limits.on_full() {
                wire::OnFull::RefuseAppends => OnFull::RefuseAppends,
                wire::OnFull::Unspecified | wire::OnFull::TrimOldest => OnFull::TrimOldest,
            },
            delete_idle: limits.delete_idle_ms.map(Duration::from_millis),
        })
    }
}

/// A log's whole retention: its limits, and whether it trims acknowledged records, like a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionPolicy {
    /// The limits.
    pub limits: Retention,
    /// Records are trimmed within seconds once every cursor of the log has acknowledged them and all earlier
    /// ones. A log without cursors loses nothing through this.
    pub trim_acknowledged: bool,
}

impl From<Retention> for RetentionPolicy {
    fn from(limits: Retention) -> Self {
        Self { limits, trim_acknowledged: false }
    }
}

impl RetentionPolicy {
    pub(crate) fn to_wire(self) -> wire::Retention {
        wire::Retention { trim_acknowledged: self.trim_acknowledged, ..self.limits.to_wire() }
    }

    /// The policy in [`LogInfo::retention`].
    #[must_use]
    pub fn of(log: &LogInfo) -> Option<Self> {
        let trim_acknowledged = log.retention.as_ref()?.trim_acknowledged;
        Some(Self { limits: Retention::of(log)?, trim_acknowledged })
    }
}

/// A change of a log's retention. The limits that it doesn't name stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RetentionChange {
    /// The limits to set. A field with its default value sets nothing.
    pub set: RetentionPolicy,
    /// The limits to remove.
    pub unset: Vec<LimitKind>,
}

impl RetentionChange {
    /// Removes every limit, so that the log keeps everything.
    #[must_use]
    pub fn remove_all() -> Self {
        let unset = vec![
            LimitKind::MaxAge,
            LimitKind::MaxBytes,
            LimitKind::MaxRecords,
            LimitKind::RefuseWhenFull,
            LimitKind::DeleteIdle,
            LimitKind::TrimAcknowledged,
        ];
        Self { set: RetentionPolicy::default(), unset }
    }
}

impl From<RetentionPolicy> for RetentionChange {
    fn from(set: RetentionPolicy) -> Self {
        Self { set, unset: Vec::new() }
    }
}

pub(crate) fn unset_to_wire(limits: &[LimitKind]) -> wire::UnsetLimits {
    wire::UnsetLimits { limits: limits.iter().map(|limit| i32::from(*limit)).collect() }
}

/// The result of [`Client::set_retention`].
#[derive(Clone, Debug)]
pub struct Retained {
    /// The log after the change; from [`Client::preview_retention`], as it is.
    pub log: LogInfo,
    /// The first offset that the limits keep. Records below it are trimmed within a few seconds.
    pub first_kept_offset: u64,
}

/// The result of [`Client::preview_retention_change`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RetentionPreview {
    /// The log, and what would be trimmed at once.
    pub retained: Retained,
    /// The further records that are past the limits, and stay only while cursors hold them. `None`
    /// if the node has not counted them.
    pub held_records: Option<u64>,
}

impl Client {
    /// Sets the given limits of a log, and keeps its others. `None` removes all limits.
    ///
    /// # Errors
    /// The same as [`Self::change_retention`].
    pub async fn set_retention(
        &self,
        name: &str,
        retention: Option<&Retention>,
        incarnation: Option<u64>,
    ) -> Result<Retained> {
        let change = match retention {
            Some(limits) => RetentionPolicy::from(*limits).into(),
            None => RetentionChange::remove_all(),
        };
        self.change_retention(name, &change, incarnation).await
    }

    /// Sets and removes the named limits of a log in one step, and keeps its others. In a topic, it changes every
    /// partition, and the answer describes partition 0.
    ///
    /// If `incarnation` is given, only that incarnation of the log is changed.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    /// - [`Invalid`](crate::ErrorKind::Invalid) if a limit is both set and removed
    pub async fn change_retention(
        &self,
        name: &str,
        change: &RetentionChange,
        incarnation: Option<u64>,
    ) -> Result<Retained> {
        Ok(self.call_retention(name, change, incarnation, false).await?.retained)
    }

    /// Returns what the log would trim with these limits set, and changes nothing.
    ///
    /// # Errors
    /// The same as [`Self::change_retention`].
    pub async fn preview_retention(&self, name: &str, retention: &Retention) -> Result<Retained> {
        let change = RetentionPolicy::from(*retention).into();
        Ok(self.preview_retention_change(name, &change).await?.retained)
    }

    /// Returns what the log would trim after the change, also once no cursor holds records, and
    /// changes nothing.
    ///
    /// # Errors
    /// The same as [`Self::change_retention`].
    pub async fn preview_retention_change(
        &self,
        name: &str,
        change: &RetentionChange,
    ) -> Result<RetentionPreview> {
        self.call_retention(name, change, None, true).await
    }

    async fn call_retention(
        &self,
        name: &str,
        change: &RetentionChange,
        incarnation: Option<u64>,
        dry_run: bool,
    ) -> Result<RetentionPreview> {
        let request = wire::SetRetentionRequest {
            name: name.to_owned(),
            retention: Some(change.set.to_wire()),
            unset: Some(unset_to_wire(&change.unset)),
            incarnation,
            dry_run,
            single_log: self.names_single_logs(),
        };
        let (answer, endpoint) = self.call_leader(&request.name, &request).await?;
        self.confirm(&request.name, &endpoint, answer.stamp.as_ref());
        let log = present(answer.log, "log")?;
        let first_kept_offset = answer.first_kept_offset;
        let held_records =
            answer.first_kept_without_holds.map(|offset| offset.saturating_sub(first_kept_offset));
        Ok(RetentionPreview { retained: Retained { log, first_kept_offset }, held_records })
    }
}
