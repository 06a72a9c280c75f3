//! Creating tables, and changing their limits.

use std::time::Duration;

use quorate_proto::v1::{self as wire, LimitKind};

use super::expiry::ttl_ms;
use crate::{
    attributes::Attributes,
    client::Client,
    consistency::Level,
    errors::Result,
    logs::{CreatedLog, LogInfo, LogOptions, present},
    retention::{RetentionPolicy, unset_to_wire},
};

/// Limits on a table's rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableLimits {
    /// A write that would make the rows grow past this size is refused with
    /// [`TableFull`](crate::ErrorKind::TableFull). `None`: no limit.
    pub max_bytes: Option<u64>,
    /// How long deletions are remembered after they were trimmed, for
    /// [`Scan::from_offset`](super::Scan::from_offset).
    /// `None`: one day.
    pub keep_deletions: Option<Duration>,
}

impl TableLimits {
    pub(crate) fn to_wire(self) -> wire::TableLimits {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let keep_deletions_ms = self.keep_deletions.map(ms);
        wire::TableLimits { max_bytes: self.max_bytes, keep_deletions_ms, ..Default::default() }
    }
}

impl From<&wire::TableLimits> for TableLimits {
    fn from(limits: &wire::TableLimits) -> Self {
        let keep_deletions = limits.keep_deletions_ms.map(Duration::from_millis);
        Self { max_bytes: limits.max_bytes, keep_deletions }
    }
}

/// A change of a table's limits. Those that it doesn't name stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableLimitsChange {
    /// The limits to set. `None` sets nothing.
    pub set: TableLimits,
    /// Sets the [default time to live](Client::set_default_ttl).
    pub default_ttl: Option<Duration>,
    /// The limits to return to their defaults.
    pub unset: Vec<LimitKind>,
    /// A longer default time to live brings back the rows that have expired and are not deleted yet. Followers and caches
    /// that are running don't notice those rows.
    pub revive: bool,
}

/// Settings of a new table, for [`Client::create_table`].
#[derive(Clone, Debug, PartialEq)]
pub struct TableOptions {
    /// If the table exists, return it instead of an error. The call can then be retried after a
    /// lost answer.
    pub if_absent: bool,
    /// The table's own consistency level, for reads that don't name one. Default:
    /// [`Level::OfLog`], which sets none.
    pub read_level: Level,
    /// Which records the log trims. Rows stay until their key is deleted. `None`: it keeps all.
    pub retention: Option<RetentionPolicy>,
    /// Limits on the rows.
    pub limits: TableLimits,
}

impl Default for TableOptions {
    fn default() -> Self {
        let limits = TableLimits::default();
        Self { if_absent: false, read_level: Level::OfLog, retention: None, limits }
    }
}

impl Client {
    /// Creates a table. A table that exists already keeps its own settings.
    ///
    /// # Errors
    /// - [`LogExists`](crate::ErrorKind::LogExists) if the name is taken; with `if_absent`, only if it is
    ///   taken by a log that is not a table
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the name or a limit is not valid
    pub async fn create_table(&self, name: &str, options: &TableOptions) -> Result<CreatedLog> {
        self.create_table_with_attributes(name, options, &Attributes::new()).await
    }

    /// Like [`Self::create_table`], and gives the table its attributes in the same step.
    ///
    /// # Errors
    /// The same as [`Self::create_table`].
    pub async fn create_table_with_attributes(
        &self,
        name: &str,
        options: &TableOptions,
        attributes: &Attributes,
    ) -> Result<CreatedLog> {
        self.create_any_table(name, options, attributes, None).await
    }

    pub(super) async fn create_any_table(
        &self,
        name: &str,
        options: &TableOptions,
        attributes: &Attributes,
        default_ttl_ms: Option<u64>,
    ) -> Result<CreatedLog> {
        let TableOptions { if_absent, read_level, retention, limits } = *options;
        let log = LogOptions { if_absent, read_level, retention: None };
        let limits = Some(wire::TableLimits { default_ttl_ms, ..limits.to_wire() });
        self.create(name, &log, retention.as_ref(), limits, attributes).await
    }

    /// Sets the given limits of a table, and keeps its others.
    ///
    /// # Errors
    /// The same as [`Self::change_table_limits`].
    pub async fn set_table_limits(
        &self,
        name: &str,
        limits: &TableLimits,
        incarnation: Option<u64>,
    ) -> Result<LogInfo> {
        let change = TableLimitsChange { set: *limits, ..TableLimitsChange::default() };
        self.change_table_limits(name, &change, incarnation).await
    }

    /// Sets and removes the named limits of a table in one step, and keeps its others.
    /// If `incarnation` is given, only that incarnation is changed.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the table has another incarnation
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the log is not a table, or if a limit is not valid
    pub async fn change_table_limits(
        &self,
        name: &str,
        change: &TableLimitsChange,
        incarnation: Option<u64>,
    ) -> Result<LogInfo> {
        let default_ttl_ms = change.default_ttl.map(ttl_ms).transpose()?;
        let request = wire::SetTableLimitsRequest {
            name: name.to_owned(),
            limits: Some(wire::TableLimits { default_ttl_ms, ..change.set.to_wire() }),
            unset: Some(unset_to_wire(&change.unset)),
            incarnation,
            revive: change.revive,
            ..Default::default()
        };
        self.change_table(name, request).await
    }

    pub(super) async fn change_table(
        &self,
        name: &str,
        request: wire::SetTableLimitsRequest,
    ) -> Result<LogInfo> {
        let request =
            wire::SetTableLimitsRequest { single_log: self.names_single_logs(), ..request };
        let (answer, endpoint) = self.call_leader(name, &request).await?;
        self.confirm(name, &endpoint, answer.stamp.as_ref());
        present(answer.log, "log")
    }
}
