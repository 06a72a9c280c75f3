//! Consumer groups and their offsets.
//!
//! Groups hash to 16 logs, and each log to one gateway, which coordinates its groups. Membership is stored in that
//! log. An offset is a cursor on the partition's log.
//!
//! | module | holds |
//! |---|---|
//! | `group`, `rebalance` | one group: its members, and the way to its next generation. Pure |
//! | `registry` | the groups of one log: their owners, their memory, and which ones must be stored. Pure |
//! | `stored`, `names` | a group's records; the names of logs and cursors |
//! | `journal` | fencing, reading, appending to and trimming a log of groups |
//! | `coordinator`, `tenure` | serving one log; taking it over and giving it up |
//! | `membership`, `commit`, `committed`, `listing`, `deletion` | the requests |
//! | `forks` | ending memberships from before a promotion or a restore. Pure |
//! | `handover` | taking the groups along to another site |
//! | `unrecorded` | groups of which this site has only the offsets |
//! | `partitions` | one call for each of many partitions |
//!
//! Every temporary failure is answered with `NOT_COORDINATOR`, because it is the only error that all clients retry in
//! all of these requests.

mod commit;
mod committed;
mod coordinator;
mod deletion;
mod forks;
mod group;
mod handover;
mod journal;
mod listing;
mod membership;
mod names;
mod partitions;
mod rebalance;
mod registry;
mod stored;
mod tenure;
#[cfg(test)]
mod tests;
mod unrecorded;

use kafka_protocol::{ResponseError, protocol::StrBytes};

pub(crate) use self::{
    commit::offset_commit,
    committed::offset_fetch,
    deletion::{delete_groups, offset_delete},
    listing::{describe_groups, list_groups},
    membership::{find_coordinator, heartbeat, join_group, leave_group, sync_group},
    tenure::{Groups, run},
};

/// Answers about groups have an error code, but no message.
type Answer<T> = Result<T, ResponseError>;

fn code<T>(answer: &Answer<T>) -> i16 {
    answer.as_ref().err().map_or(0, ResponseError::code)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
