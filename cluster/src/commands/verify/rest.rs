//! Finds the logs that the digests don't list.

use std::collections::BTreeSet;

use quorate_client::{Client, Consistency, LogInfo};
use quorate_kit::{
    exit::Failure,
    listing::{Listing, unavailable},
};

use super::digests::{self, Group, LogRange};
use crate::commands::nodes::Node;

/// These logs, and the replicas that have all of their records.
pub struct Rest {
    /// The logs, without digests of their own.
    pub logs: Vec<LogRange>,
    /// The replicas, at a later log index.
    pub replicas: Group,
}

/// Finds the logs of `group` that its digests don't list.
///
/// # Errors
/// The logs can't be listed.
pub async fn find(client: &Client, nodes: &[Node], group: &Group) -> Result<Rest, Failure> {
    let listed = group.incarnations();
    let all = Listing::of(client, "", &Consistency::linearizable()).await?;
    if all.missing_groups.contains(&group.number) {
        return Err(unavailable(&[group.number], "its logs can't be listed"));
    }
    let logs = unlisted(&all.logs, group.number, &listed).collect();
    // A replica that has applied this later marker has everything that the list shows.
    let replicas = digests::collect(client, nodes, group.number).await?;
    Ok(Rest { logs, replicas })
}

/// The incarnation by which replicas know the log. A mirror's copy shows another one to clients.
pub fn stored_as(log: &LogInfo) -> u64 {
    if log.local_incarnation == 0 { log.incarnation } else { log.local_incarnation }
}

fn unlisted<'a>(
    logs: &'a [LogInfo],
    group: u32,
    listed: &'a BTreeSet<u64>,
) -> impl Iterator<Item = LogRange> + 'a {
    let wanted = move |log: &&LogInfo| log.group == group && !listed.contains(&stored_as(log));
    logs.iter().filter(wanted).map(|log| LogRange {
        name: log.name.clone(),
        incarnation: stored_as(log),
        from: log.start_offset,
        to: log.next_offset,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_of_this_group_that_were_not_compared() {
        let log = |group, incarnation| LogInfo {
            name: format!("l{incarnation}"),
            group,
            incarnation,
            start_offset: 1,
            next_offset: 3,
            ..Default::default()
        };
        let logs = [log(0, 5), log(1, 6), log(0, 7)];
        let found: Vec<_> = unlisted(&logs, 0, &BTreeSet::from([5])).collect();
        assert_eq!(found, [LogRange { name: "l7".into(), incarnation: 7, from: 1, to: 3 }]);
        let copies = [5, 8].map(|local_incarnation| LogInfo { local_incarnation, ..log(0, 5) });
        let found: Vec<_> = unlisted(&copies, 0, &BTreeSet::from([5])).collect();
        assert_eq!(found, [LogRange { name: "l5".into(), incarnation: 8, from: 1, to: 3 }]);
    }
}
