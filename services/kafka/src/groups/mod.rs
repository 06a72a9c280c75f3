//! Consumer groups and their offsets.
//!
//! Groups hash to 16 logs, and each log to one gateway, which coordinates its groups. Membership is stored in that
//! log. An offset is a cursor on the partition's log.
//!
//! | module | holds |
//! |---|---|
//! | `group`, `rebalance` | one group: its classic members, and the way to its next generation. Pure |
//! | `consumers` | its members of KIP-848, and their partitions. Pure |
//! | `access` | the permissions to use and to see a group. Pure |
//! | `owners` | keeping a group's owner and that of its cursors the same |
//! | `registry` | the groups of one log: their memory, and which ones must be stored. Pure |
//! | `charges` | which tenant pays for which part of that memory. Pure |
//! | `refusals` | the reasons for which a group refuses a principal, or doesn't grow |
//! | `idleness` | how long a group has been unused. Pure |
//! | `expiry`, `deleted_topics`, `observers` | removing what groups don't need any more; the clients that check for that |
//! | `stored`, `names` | a group's records; the names of logs and cursors |
//! | `journal` | fencing, reading, appending to and trimming a log of groups |
//! | `coordinator`, `tenure` | serving one log; taking it over and giving it up |
//! | `discovery`, `membership`, `heartbeats`, `commit`, `committed`, `listing`, `description`, `deletion` | the requests |
//! | `topic_ids` | OffsetCommit and OffsetFetch with the ids of topics |
//! | `transactional`, `pending` | TxnOffsetCommit; the transactional ids that may have offsets |
//! | `holds`, `assignment` | the partitions that wait for a transaction; those of a classic assignment |
//! | `forks` | ending memberships from before a promotion or a restore. Pure |
//! | `handover` | taking the groups along to another site |
//! | `unrecorded` | groups of which this site has only the offsets |
//! | `partitions` | one call for each of many partitions |
//!
//! Every temporary failure is answered with `NOT_COORDINATOR`, because it is the only error that all clients retry in
//! all of these requests. Only a partition whose Raft group is missing gets `COORDINATOR_LOAD_IN_PROGRESS`.

mod access;
mod assignment;
mod charges;
mod commit;
mod committed;
mod consumers;
mod coordinator;
mod deleted_topics;
mod deletion;
mod description;
mod discovery;
mod expiry;
mod forks;
mod group;
mod handover;
mod heartbeats;
mod holds;
mod idleness;
mod journal;
mod listing;
mod membership;
mod names;
mod observers;
mod owners;
mod partitions;
mod pending;
mod rebalance;
mod refusals;
mod registry;
mod stored;
mod tenure;
#[cfg(test)]
mod tests;
mod topic_ids;
mod transactional;
mod unrecorded;

use kafka_protocol::{ResponseError, protocol::StrBytes};

pub(crate) use self::{
    consumers::compile as compile_pattern,
    deletion::{delete_groups, offset_delete},
    description::{consumer_group_describe, describe_groups},
    discovery::find_coordinator,
    heartbeats::consumer_group_heartbeat,
    listing::list_groups,
    membership::{SESSION_TIMEOUT_MS, heartbeat, join_group, leave_group, sync_group},
    names::cursor_name,
    tenure::{Groups, may_see_name, run},
    topic_ids::{offset_commit, offset_fetch},
    transactional::{foreign_commit_epoch, txn_offset_commit},
};

use crate::refusal::Refusal;

/// Most answers about groups have an error code, but no message.
type Answer<T> = Result<T, ResponseError>;

/// For the answers that have a message.
impl From<ResponseError> for Refusal {
    fn from(error: ResponseError) -> Self {
        let message = match error {
            ResponseError::NotCoordinator => {
                "this gateway doesn't coordinate the group at the moment"
            }
            ResponseError::GroupAuthorizationFailed => {
                "the group belongs to another principal, or has topics that this one may not read; \
                 use another group.id, or allow the principal to read kafka:GROUP"
            }
            ResponseError::PolicyViolation => {
                "the group's offsets are copied from the site that writes, so it can't commit \
                 here; use another group.id at this site"
            }
            other => return Self::new(other, other.to_string()),
        };
        Self::new(error, message)
    }
}

fn code<T>(answer: &Answer<T>) -> i16 {
    answer.as_ref().err().map_or(0, ResponseError::code)
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
