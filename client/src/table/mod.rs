//! Tables: logs that also keep the latest record of each key, as a [`Row`].
//!
//! ```no_run
//! use quorate_client::{Client, Consistency, table::{Expect, TableOptions}};
//!
//! # async fn tour(client: Client) -> Result<(), quorate_client::Error> {
//! client.create_table("users", &TableOptions::default()).await?;
//! let users = client.table("users");
//! users.put_if("ada", "ada@example.org", Expect::Absent).await?;
//!
//! // Changes the row only if nobody else has changed it in the meantime.
//! if let Some(row) = users.get("ada", &Consistency::linearizable()).await?.row {
//!     users.put_if("ada", "ada@example.com", Expect::Offset(row.offset)).await?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! | you want to | use |
//! |---|---|
//! | read some keys | [`Table::get`], [`Table::get_many`] |
//! | read a prefix or a range | [`Table::scan`] |
//! | change one key | [`Table::put`], [`Table::delete`], [`Table::put_if`], [`Table::delete_if`] |
//! | change several keys, all or none | [`Table::write`]; in several tables [`Client::write_tables`] |
//! | let keys expire | [`Table::put_with_ttl`], [`Client::create_table_with_ttl`], [`Client::set_default_ttl`] |
//! | delete all keys with a prefix | [`Table::delete_prefix`] |
//! | see the changes of some keys | [`Tail::filter`](crate::Tail::filter) |
//! | keep a copy up to date | [`Table::follow`] |
//! | read from memory, with a proven age | [`Table::cached`] |
//!
//! # Topics
//!
//! The partitions of a compacted [topic](crate::topic) are tables. With the topic's name, gets and writes search all
//! partitions for their keys. A get returns the row that was written last. A write changes every partition that has its
//! key, and a new key goes to [its usual partition](crate::topic::partition_for). Scans, followers and caches cover
//! only partition 0. [`Table::partition`] names one partition.
//!
//! In the source, `writers` has the producer ids that make writes safe to repeat, and `route` finds a write's partition.

mod cache;
mod commit;
mod create;
mod expiry;
mod follow;
mod get;
mod prefix;
mod route;
mod row;
mod scan;
mod version;
mod write;
mod writers;

use std::sync::Arc;

pub use cache::Cache;
pub use create::{TableLimits, TableLimitsChange, TableOptions};
pub use follow::{Follow, FollowEvent, Follower};
pub use get::{Found, FoundMany};
pub use prefix::DeletedRows;
pub use quorate_proto::v1::{RowBatch, TableInfo};
pub use row::{KeyFilter, Row};
pub use scan::{Scan, Scanner};
pub use version::{InvalidVersion, RowVersion};
pub use write::{Committed, Expect, Write};
pub(crate) use writers::Writers;

use crate::{
    client::Client,
    consistency::Consistency,
    session::Session,
    topic::{Topics, log_name},
};

/// Longest key of a row, in bytes.
pub const MAX_TABLE_KEY_BYTES: usize = 4 * 1024;
/// Maximum number of keys in one [`Table::get_many`].
pub const MAX_GET_KEYS: usize = 1000;
/// Maximum number of keys that one [`Write`] can have conditions for.
pub const MAX_KEY_CONDITIONS: usize = 64;

/// A handle to a table; from [`Client::table`] or [`Session::table`]. It is cheap to create and to
/// clone, and has the settings of its client.
#[derive(Clone, Debug)]
pub struct Table {
    client: Client,
    name: Arc<str>,
    incarnation: Option<u64>,
    session: Option<Session>,
    looks_up_partitions: bool,
}

impl Client {
    /// Returns a handle to a table, without checking that the table exists.
    #[must_use]
    pub fn table(&self, name: &str) -> Table {
        Table {
            client: self.clone(),
            name: name.into(),
            incarnation: None,
            session: None,
            looks_up_partitions: false,
        }
    }
}

impl Table {
    /// Returns the table's name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Reads and writes only this incarnation of the table. Calls fail with
    /// [`LogRecreated`](crate::ErrorKind::LogRecreated) if it has another one.
    #[must_use]
    pub fn incarnation(mut self, incarnation: u64) -> Self {
        self.incarnation = Some(incarnation);
        self
    }

    /// Returns a handle to one partition of the topic that has this table's name. Its calls search no other
    /// partition. Partition 0 of a plain table is that table.
    #[must_use]
    pub fn partition(&self, index: u32) -> Self {
        Self {
            client: self.client.single_logs(),
            name: log_name(&self.name, index).into(),
            ..self.clone()
        }
    }

    /// Asks any replica with each get and write whether the table is a topic. That costs a call, but a topic's other
    /// partitions can then be used while partition 0 has no leader.
    #[must_use]
    pub fn look_up_partitions(mut self) -> Self {
        self.looks_up_partitions = true;
        self
    }

    fn topics(&self) -> Topics {
        self.client.topics().within(self.session.clone())
    }

    /// Makes all reads and writes part of a session.
    pub(crate) fn within(mut self, session: &Session) -> Self {
        self.session = Some(session.clone());
        self
    }

    /// The same as for reads of logs.
    fn default_consistency(&self) -> Consistency {
        if self.session.is_some() { Consistency::eventual() } else { Consistency::of_log() }
    }
}
