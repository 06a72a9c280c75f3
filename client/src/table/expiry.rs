//! Keys that expire.

use std::time::Duration;

use bytes::Bytes;

use super::{Table, TableLimitsChange, TableOptions};
use crate::{
    append::Appended,
    attributes::Attributes,
    client::Client,
    errors::{Error, Result},
    logs::{CreatedLog, LogInfo},
};

/// Rounds up, so that no row expires early. On the wire, 0 would mean never.
pub(super) fn ttl_ms(ttl: Duration) -> Result<u64> {
    match ttl.as_nanos().div_ceil(1_000_000) {
        0 => Err(Error::invalid("a time to live can't be 0")),
        ms => Ok(u64::try_from(ms).unwrap_or(u64::MAX)),
    }
}

impl Table {
    /// Sets the value of a key that expires after `ttl`, unless it is written again. The row
    /// is then absent for reads and conditions, and the cluster later appends its deletion.
    ///
    /// # Errors
    /// The same as [`Write::commit`](super::Write::commit). It is refused if `ttl` is zero.
    pub async fn put_with_ttl(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
        ttl: Duration,
    ) -> Result<Appended> {
        self.write().put_with_ttl(key, value, ttl).commit().await
    }
}

impl Client {
    /// Like [`Self::create_table`], for a table whose rows expire `ttl` after their last put, unless
    /// that has a time to live of its own.
    ///
    /// # Errors
    /// The same as [`Self::create_table`].
    pub async fn create_table_with_ttl(
        &self,
        name: &str,
        options: &TableOptions,
        ttl: Duration,
    ) -> Result<CreatedLog> {
        self.create_any_table(name, options, &Attributes::new(), Some(ttl_ms(ttl)?)).await
    }

    /// Sets or removes a table's default time to live. It applies to existing rows too: those that
    /// are older, and have no time to live of their own, expire at once.
    ///
    /// # Errors
    /// The same as [`Self::change_table_limits`].
    pub async fn set_default_ttl(
        &self,
        name: &str,
        ttl: Option<Duration>,
        incarnation: Option<u64>,
    ) -> Result<LogInfo> {
        let unset = ttl.is_none().then_some(crate::LimitKind::DefaultTtl).into_iter().collect();
        let change = TableLimitsChange { default_ttl: ttl, unset, ..TableLimitsChange::default() };
        self.change_table_limits(name, &change, incarnation).await
    }

    /// Turns the deletion of a table's expired rows on or off. A restore leaves it off. Such rows read
    /// as absent either way.
    ///
    /// # Errors
    /// The same as [`Self::describe_log`] and [`Self::set_table_limits`].
    pub async fn set_expiry(
        &self,
        name: &str,
        on: bool,
        incarnation: Option<u64>,
    ) -> Result<LogInfo> {
        let request = quorate_proto::v1::SetTableLimitsRequest {
            name: name.to_owned(),
            incarnation,
            expiry: Some(on),
            ..Default::default()
        };
        self.change_table(name, request).await
    }
}
