//! Topics: streams whose records are divided among partitions.
//!
//! Partition 0 of the topic `T` is the log `T`, and partition n is the log `T/n`. A plain log is a
//! topic of one partition. Kafka's clients see the same topics.
//!
//! ```no_run
//! use quorate_client::topic::{Settings, Topic, TopicError};
//!
//! # async fn tour(client: quorate_client::Client) -> Result<(), TopicError> {
//! let topics = client.topics();
//! topics.create(&Topic::new("orders", 12, Settings::default())).await?;
//! let orders = topics.find("orders").await?;
//! for group in topics.lag(&topics.partitions(&orders).await).await.groups {
//!     println!("{} is {} records behind", group.name(), group.records());
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The nodes make and finish every change. They use this module's model of a topic.
//!
//! | module | holds |
//! |---|---|
//! | `definition`, `error` | what the attributes of a topic's logs mean; why a call fails |
//! | [`settings`], `limits` | the settings; the retention that they give a log |
//! | `defaults`, `differences` | the cluster's defaults; partitions with another retention |
//! | `inheritance`, `follow` | which settings follow the defaults; carrying a change of those to a topic |
//! | `deviations` | where a setting's effect differs from its value |
//! | `logs`, `cleanup` | the calls on single logs; giving one its limits |
//! | `find`, `list`, `lag` | reading topics, their partitions and their consumer groups |
//! | `change`, `configure` | the requests that change topics; what a change of settings results in |
//! | `missing` | whether a missing partition is lost, or has yet to be created |
//! | `producer`, `append`, `assignment`, `available` | producing by key; the single calls of workers; their lookup |
//! | `partitioner`, `keys` | where a key is sent; where its rows are |
//! | `read`, `tail`, `scan`, `rewind`; `start` | calls on all partitions; where they begin in each |
//! | `versions` | whether a condition on an offset may mean another partition |
//! | `growth` | the earlier numbers of partitions, for appends that are repeated |

mod append;
mod assignment;
mod available;
mod change;
mod cleanup;
mod configure;
mod defaults;
mod definition;
mod deviations;
mod differences;
mod error;
mod find;
mod follow;
mod growth;
mod inheritance;
mod keys;
mod lag;
mod limits;
mod list;
mod logs;
mod missing;
mod partitioner;
mod prefix;
mod producer;
mod read;
mod rewind;
mod scan;
mod scan_pages;
pub mod settings;
mod start;
mod tail;
mod versions;

pub use assignment::{Assignment, Candidate};
pub(crate) use available::REFRESH_INTERVAL;
pub use change::Grown;
pub use configure::{Change, Edit, Operation};
pub use defaults::{Defaults, DescribedDefault};
pub use definition::{Topic, check_count, check_index, check_name};
pub use deviations::{Deviation, Durability};
pub use differences::Difference;
pub use error::{TopicError, Unanswered};
pub use find::Partition;
use futures::future::BoxFuture;
pub use keys::{Held, KeyChange, KeyLogs, Lookup, Search, Searched};
pub use lag::{GroupLag, Lag, PartitionLag};
pub use list::{Listed, Listing, is_internal};
pub use partitioner::partition_for;
pub use prefix::PrefixDeletion;
pub use producer::{Sent, TopicProducer, split_by_key};
pub use quorate_proto::topics::{MAX_PARTITIONS, log_name};
pub use read::{PartitionBatch, TopicRead, TopicReader};
pub use rewind::Rewind;
pub use scan::{PartitionRow, TopicScan, TopicScanner};
pub use settings::Settings;
pub use tail::{PartitionEvent, TopicTail, TopicTailer};

use crate::{Client, Session};

/// The future of a call. It is boxed, so that it is compiled once and not for each caller.
type Pending<'a, T> = BoxFuture<'a, Result<T, TopicError>>;

/// Finds and changes the topics of a cluster; from [`Client::topics`].
#[derive(Clone, Debug)]
pub struct Topics {
    client: Client,
    dry_run: bool,
    /// The session that searches and deletions of keys are part of.
    session: Option<Session>,
    writer_epoch: Option<u64>,
}

impl Client {
    /// Returns a handle for the cluster's topics. It makes no call.
    #[must_use]
    pub fn topics(&self) -> Topics {
        Topics { client: self.single_logs(), dry_run: false, session: None, writer_epoch: None }
    }
}

impl Topics {
    /// Sets the writer epoch for [`Self::append`], as returned by [`Client::fence`].
    #[must_use]
    pub fn writer_epoch(self, writer_epoch: Option<u64>) -> Self {
        Self { writer_epoch, ..self }
    }

    /// With `true`, changes are checked but not made.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }
}
