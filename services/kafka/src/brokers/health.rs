//! Which Raft groups lack replicas or a majority. Kafka's tools see that as the state of partitions.
//!
//! The gateway asks in the background, so that no request waits for a node that hangs. What it
//! learns is only reported: it never decides how a request is served.

use std::{
    collections::{BTreeMap, BTreeSet},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use futures::future::{join_all, join3};
use parking_lot::Mutex;
use quorate_client::{Client, Consistency, Error, ErrorKind, StatusResponse, topic::Durability};
use quorate_proto::groups::joined;
use tokio::time::sleep;

use super::lease;
use crate::call::Gateway;

const ASK_EVERY: Duration = Duration::from_secs(3);
/// A listing gives up a group after half of it, which is longer than an election.
const TIMEOUT: Duration = Duration::from_secs(4);
/// A replica whose state may be older is out of sync. Kafka's `replica.lag.time.max.ms` has this default.
const MAX_LAG_MS: u64 = 30_000;

/// The state of a group, or of a partition in it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    /// It can be neither read nor written.
    pub is_down: bool,
    /// The voters that are down or lag.
    pub failed_nodes: BTreeSet<u64>,
}

/// The result of asking once.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// Only the groups that are not healthy.
    groups: BTreeMap<u32, Condition>,
    /// No group answers.
    is_down: bool,
}

impl Findings {
    pub fn is_healthy(&self) -> bool {
        self.groups.is_empty() && !self.is_down
    }

    /// A log in an unknown group is taken to have the problems of all groups.
    pub fn of_group(&self, group: Option<u32>) -> Condition {
        let mut condition = Condition { is_down: self.is_down, ..Condition::default() };
        for (_, found) in self.groups.range(group.unwrap_or(0)..=group.unwrap_or(u32::MAX)) {
            condition.is_down |= found.is_down;
            condition.failed_nodes.extend(&found.failed_nodes);
        }
        condition
    }

    fn add(&mut self, statuses: &[StatusResponse]) {
        let serving = statuses.iter().filter(|status| status.out_of_service.is_empty());
        for group in joined(serving) {
            let lags = |node: &u64| {
                let report = group.reports.get(node);
                report.is_some_and(|report| report.age_ms.is_some_and(|age| age > MAX_LAG_MS))
            };
            for node in group.voters.iter().filter(|node| group.down.contains(node) || lags(node)) {
                self.groups.entry(group.number).or_default().failed_nodes.insert(*node);
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct Health {
    findings: Mutex<Arc<Findings>>,
    durability: Mutex<Durability>,
}

impl Health {
    /// A few seconds old.
    pub fn findings(&self) -> Arc<Findings> {
        self.findings.lock().clone()
    }

    /// What a node has last reported. Until one has, it is the least that any cluster has.
    pub fn durability(&self) -> Durability {
        *self.durability.lock()
    }

    async fn ask_durability(&self, client: &Client) {
        // A failure shows in the findings.
        if let Some(reported) = client.who_am_i().await.ok().as_ref().and_then(Durability::of) {
            *self.durability.lock() = reported;
        }
    }

    /// Keeps the findings current, until it is dropped.
    pub async fn follow(&self, gateway: &Gateway) -> Infallible {
        let mut has_explained = false;
        loop {
            let client = gateway.sites.client(gateway.sites.home()).with_timeout(TIMEOUT);
            // A listing needs no permission, and names the groups without a majority.
            let newest = Consistency::linearizable();
            let listing = client.list_available_logs(lease::LOG, 1, None, &newest);
            let (listed, statuses, ()) =
                join3(listing, ask_nodes(&client), self.ask_durability(&client)).await;
            let mut findings = Findings { is_down: listed.is_err(), ..Findings::default() };
            for group in listed.map(|page| page.missing_groups).unwrap_or_default() {
                findings.groups.entry(group).or_default().is_down = true;
            }
            match statuses {
                Ok(statuses) => findings.add(&statuses),
                Err(error) if error.kind() == ErrorKind::NotAllowed && !has_explained => {
                    has_explained = true;
                    gateway.report(
                        "Kafka's tools won't see under-replicated partitions, because the \
                         gateway's principal lacks the permission observe",
                    );
                }
                // If no node answers, the listing has failed too.
                Err(_) => {}
            }
            *self.findings.lock() = Arc::new(findings);
            sleep(ASK_EVERY).await;
        }
    }
}

/// The status of each member that answers. It fails if none does.
pub(crate) async fn ask_nodes(client: &Client) -> Result<Vec<StatusResponse>, Error> {
    let mut by_node = BTreeMap::new();
    let mut failure = None;
    let mut endpoints = client.endpoints();
    let mut asked = Vec::new();
    // The second round asks the members that the client didn't know.
    for _ in 0..2 {
        let ask = |endpoint| async move { client.admin(endpoint).status().await };
        for answer in join_all(endpoints.iter().map(ask)).await {
            match answer {
                Ok(status) => _ = by_node.insert(status.node_id, status),
                Err(error) if error.kind() == ErrorKind::NotAllowed => return Err(error),
                Err(error) => failure = Some(error),
            }
        }
        asked.append(&mut endpoints);
        let groups = by_node.values().filter_map(|status| status.groups.first());
        for member in groups.flat_map(|group| &group.members).flat_map(|members| &members.nodes) {
            if !by_node.contains_key(&member.node_id)
                && let Ok(endpoint) = client.node_at(&member.client_address)
                && !asked.contains(&endpoint)
                && !endpoints.contains(&endpoint)
            {
                endpoints.push(endpoint);
            }
        }
    }
    match failure {
        Some(error) if by_node.is_empty() => Err(error),
        _ => Ok(by_node.into_values().collect()),
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::GroupStatus;

    use super::*;

    /// The node has the groups 0 and 1, with these ages.
    fn status(node_id: u64, ages_ms: [u64; 2]) -> StatusResponse {
        let group = |(group, age_ms)| GroupStatus {
            group,
            voters: vec![1, 2, 3],
            age_ms: Some(age_ms),
            ..GroupStatus::default()
        };
        let groups = (0..).zip(ages_ms).map(group).collect();
        StatusResponse { node_id, groups, ..Default::default() }
    }

    #[test]
    fn a_replica_has_failed_if_it_is_down_out_of_service_or_far_behind() {
        let failed = |statuses: &[StatusResponse]| {
            let mut findings = Findings::default();
            findings.add(statuses);
            [Some(0), Some(1), None]
                .map(|group| Vec::from_iter(findings.of_group(group).failed_nodes))
        };
        let [first, second, third] = [1, 2, 3].map(|node| status(node, [0, MAX_LAG_MS]));
        assert!(failed(&[first.clone(), second.clone(), third.clone()]).iter().all(Vec::is_empty));
        assert_eq!(failed(&[first.clone(), second.clone()]), [[3], [3], [3]]);
        let behind = status(2, [0, MAX_LAG_MS + 1]);
        assert_eq!(failed(&[first.clone(), behind, third.clone()]), [vec![], vec![2], vec![2]]);
        let damaged = StatusResponse { out_of_service: "its disk has failed".to_owned(), ..first };
        assert_eq!(failed(&[damaged, second, third]), [[1], [1], [1]]);
    }
}
