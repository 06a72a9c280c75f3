//! Fetch, ListOffsets and OffsetForLeaderEpoch.
//!
//! Every read and tail is linearizable and made with the caller's credentials. So no replica can show a consumer an
//! older log than it has seen, and the cluster authorizes every record for the caller that gets it. Only a mirror's
//! copies can have a weaker level, if the operator chooses one. A gateway with a zone reads from a replica there, at the
//! same levels.
//!
//! | module | holds |
//! |---|---|
//! | `poll` | Fetch: when to answer |
//! | `sessions`, `session`, `slot` | all fetch sessions, the partitions of one, and one partition |
//! | `news` | the partitions of a session that need attention |
//! | `gather` | which partitions get into an answer, and with how much |
//! | `response` | the encoding of an answer |
//! | `offsets` | ListOffsets and OffsetForLeaderEpoch |
//! | `archived` | where a replay begins in a log with archive reads |
//! | `log` | a partition's log as one caller sees it, and the errors that consumers understand |
//! | `stalls` | logs that don't answer, and how long requests wait for them |
//! | `watch`, `follow` | what is known of a log without asking, and the tail that keeps it current |
//! | `recent` | the newest batches of all watched logs |
//! | `chunk` | reading records and rows |
//! | `batch`, `compression` | a stored batch in Kafka's format; the codec for a compacted topic |
//! | `ahead` | reading for a consumer's next request |
//! | `memory` | the budget for reads and answers |

mod ahead;
mod archived;
mod batch;
mod chunk;
mod compression;
mod follow;
mod gather;
mod log;
mod memory;
mod news;
mod offsets;
mod poll;
mod recent;
mod response;
mod session;
#[cfg(test)]
mod session_tests;
mod sessions;
mod slot;
mod stalls;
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
    memory: memory::Budgets,
    sessions: sessions::Sessions,
    stalls: stalls::Stalls,
}

impl Fetcher {
    pub fn is_short_of_memory(&self, tenant: &crate::security::Tenant) -> bool {
        self.memory.of(tenant).is_scarce()
    }

    /// Stops serving the records below `start` from memory, even before the log's tails report the trim.
    pub fn note_trim(&self, log: &str, incarnation: u64, start: u64) {
        self.watches.observe(log, incarnation, log::Bounds { start, end: start, rows_from: None });
    }
}
