//! Fetch, ListOffsets and OffsetForLeaderEpoch.
//!
//! Every read is linearizable and made with the caller's credentials. So no replica can show a consumer an older log
//! than it has seen, and the cluster authorizes every answer that has records. Only a mirror's
//! copies can have a weaker level, if the operator chooses one.
//!
//! | module | holds |
//! |---|---|
//! | `poll` | Fetch: when to answer |
//! | `gather` | which partitions get into an answer, and with how much |
//! | `offsets` | ListOffsets and OffsetForLeaderEpoch |
//! | `archived` | where a replay begins in a log with archive reads |
//! | `log` | a partition's log as one caller sees it, and the errors that consumers understand |
//! | `watch` | where a log ends, known without asking |
//! | `chunk` | records and rows as Kafka's batches |
//! | `ahead` | reading for a consumer's next request |
//! | `memory` | the budget for all of these records |

mod ahead;
mod archived;
mod chunk;
mod gather;
mod log;
mod memory;
mod offsets;
mod poll;
mod watch;

pub(crate) use self::{
    offsets::{list_offsets, offset_for_leader_epoch},
    poll::fetch,
};

/// For how many partitions one request asks the cluster at the same time. These small reads share one stream.
const CONCURRENT_CHECKS: usize = 256;

/// What all fetches share.
#[derive(Default)]
pub(crate) struct Fetcher {
    watches: watch::Watches,
    gaps: archived::Gaps,
    memory: memory::Memory,
}
