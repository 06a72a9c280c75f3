//! How a call names the cluster that it is meant for.
//!
//! A node puts its cluster's *mark* on every answer. A caller that sends a mark back is refused by
//! the nodes of any other cluster. A mark is `CLUSTER` or `CLUSTER/NODE/DISK`: the cluster's id, and
//! the id and the disk of one member. The member tells apart two clusters that were configured with
//! the same id, because disks get random ids.

use crate::{
    refusals::Refusal,
    v1::{ErrorDetail, ErrorKind},
};

/// The header with a mark, in calls and in answers.
pub const MARK: &str = "quorate-cluster";

/// The header of an answer that refuses a call because of its mark.
pub const WRONG_CLUSTER: &str = "quorate-wrong-cluster";

/// The cluster id in a mark.
#[must_use]
pub fn id_in(mark: &str) -> &str {
    mark.split_once('/').map_or(mark, |(id, _)| id)
}

/// The refusal of a call that was meant for the cluster with the id `expected`. It is retryable,
/// because another address may lead to the right cluster.
#[must_use]
pub fn refusal(expected: &str, found: &str) -> ErrorDetail {
    let which = match expected == found {
        true => format!("which was configured with the same cluster id, {found}"),
        false => format!("{found} instead of {expected}"),
    };
    Refusal::of(ErrorKind::Unavailable).detail(format!(
        "this address leads to another cluster, {which}; nothing was done there. List all nodes \
         of the right cluster as endpoints, or have them advertise addresses that lead to them \
         from here (listen.advertise_client)"
    ))
}
