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
//! In the source, `writers` has the producer ids that make writes safe to repeat.

mod cache;
mod commit;
mod create;
mod expiry;
mod follow;
mod get;
mod prefix;
mod row;
mod scan;
mod write;
mod writers;

use std::sync::Arc;

pub use cache::Cache;
pub use create::{TableLimits, TableOptions};
pub use follow::{Follow, FollowEvent, Follower};
pub use get::{Found, FoundMany};
pub use prefix::DeletedRows;
pub use quorate_proto::v1::{RowBatch, TableInfo};
pub use row::{KeyFilter, Row};
pub use scan::{Scan, Scanner};
pub use write::{Expect, Write};
pub(crate) use writers::Writers;

use crate::{client::Client, consistency::Consistency, session::Session};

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
}

impl Client {
    /// Returns a handle to a table, without checking that the table exists.
    #[must_use]
    pub fn table(&self, name: &str) -> Table {
        Table { client: self.clone(), name: name.into(), incarnation: None, session: None }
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
