//! Scheduled records: the cluster appends them to a log later, exactly once.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use quorate_client::{Client, schedule::When};
//!
//! # async fn tour(client: Client) -> Result<(), quorate_client::Error> {
//! let jobs = client.schedule("jobs");
//! let in_three_days = When::After(Duration::from_secs(3 * 86_400));
//! let id = jobs.append("remind ada", in_three_days, None).await?;
//! if !jobs.cancel(id).await? {
//!     println!("too late: it is in the log already");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! Until they are due, the records are the rows of a table, the log's *schedule*. Each partition of
//! a topic has its own. In the source, `tables` finds and creates those tables, `row` converts
//! between records and rows, `change` adds and cancels records, `replace` keeps one
//! record for each id in a topic, and `list` reads them.

mod change;
mod list;
mod replace;
mod row;
mod tables;

use std::sync::Arc;

pub use list::ScheduledPage;
pub use row::{Scheduled, When};

use crate::{Client, ProducerId};

/// A handle to the scheduled records of a log or topic; from [`Client::schedule`]. It is cheap to
/// create and to clone.
#[derive(Clone, Debug)]
pub struct Schedule {
    client: Client,
    log: Arc<str>,
    producer_id: Option<ProducerId>,
}

impl Client {
    /// Returns a handle to the scheduled records of a log or topic. It makes no call.
    #[must_use]
    pub fn schedule(&self, log: &str) -> Schedule {
        Schedule { client: self.clone(), log: log.into(), producer_id: None }
    }
}

impl Schedule {
    /// Makes one call safe to repeat, also from another process: an append or a cancellation with
    /// the same producer id takes effect once, and gives the same answer. Use another id for each call.
    #[must_use]
    pub fn producer_id(self, id: ProducerId) -> Self {
        Self { producer_id: Some(id), ..self }
    }
}
