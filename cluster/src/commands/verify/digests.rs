//! Compares the digests of all replicas at the same log index.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::future::join_all;
use quorate_client::{Client, DigestAtResponse, Error, LogDigest, MarkDigestResponse};
use quorate_kit::exit::Failure;

use super::{classes, name_nodes, odd_ones};
use crate::commands::nodes::{Node, is_refusal};

/// Between two tries to write a marker, which fail during an election.
pub const PAUSE: Duration = Duration::from_millis(200);

/// The most logs that a digest lists, ordered by name. The digest itself covers all logs.
pub const LISTED: usize = 10_000;

/// The digests of one group at one marker.
#[derive(Default)]
pub struct Group {
    pub number: u32,
    /// The marker's log index.
    pub log_index: u64,
    /// The digests of each replica.
    pub digests: Vec<(Node, DigestAtResponse)>,
    /// Replicas without an answer, and why.
    pub unanswered: Vec<String>,
}

/// A log, and the offsets that every replica should have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogRange {
    pub name: String,
    pub incarnation: u64,
    /// The first offset.
    pub from: u64,
    /// One past the last.
    pub to: u64,
}

/// Writes a marker to the group's Raft log and asks every replica for its digests at that index. Each
/// answers when it has applied the marker, or the client's timeout ends.
///
/// # Errors
/// The caller is not allowed to write a marker.
pub async fn collect(client: &Client, nodes: &[Node], group: u32) -> Result<Group, Failure> {
    let mark = match mark(client, nodes, group).await {
        Ok(mark) => mark,
        Err(Some(error)) if is_refusal(&error) => return Err(error.into()),
        Err(error) => {
            let why = error.map_or("no replica answered".to_owned(), |error| error.to_string());
            return Ok(Group {
                number: group,
                unanswered: vec![format!("group {group}: {why}")],
                ..Group::default()
            });
        }
    };
    let asked = nodes
        .iter()
        .map(|node| async move { (node, node.admin.digest_at(group, mark.log_index).await) });
    let mut digests = Vec::new();
    let mut unanswered = Vec::new();
    for (node, answer) in join_all(asked).await {
        match answer {
            Ok(digest) => digests.push((node.clone(), digest)),
            Err(error) => unanswered.push(format!("group {group}, node {}: {error}", node.id)),
        }
    }
    Ok(Group { number: group, log_index: mark.log_index, digests, unanswered })
}

/// Tries the nodes in turn until the leader has accepted the marker. Fails with the last error.
async fn mark(
    client: &Client,
    nodes: &[Node],
    group: u32,
) -> Result<MarkDigestResponse, Option<Error>> {
    let deadline = tokio::time::Instant::now() + client.timeout();
    loop {
        let mut last = None;
        for node in nodes {
            match node.admin.mark_digest(group).await {
                Ok(mark) => return Ok(mark),
                Err(error) => last = Some(error),
            }
        }
        if !last.as_ref().is_some_and(Error::is_retryable)
            || tokio::time::Instant::now() + PAUSE > deadline
        {
            return Err(last);
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl Group {
    /// Whether all replicas that answered have the same digests.
    pub fn is_identical(&self) -> bool {
        classes(self.by_node(|d| (&d.digest, &d.logs))).len() <= 1
    }

    /// The digest that most replicas have.
    pub fn majority(&self) -> Option<&DigestAtResponse> {
        let most = classes(self.by_node(|d| &d.digest)).into_iter().next()?.1;
        self.digests.iter().find(|(node, _)| most.contains(&node.id)).map(|(_, d)| d)
    }

    /// Which replicas differ, in words.
    pub fn classes(&self) -> String {
        odd_ones(self.by_node(|d| &d.digest))
    }

    fn by_node<'a, T>(
        &'a self,
        of: impl Fn(&'a DigestAtResponse) -> T + 'a,
    ) -> impl Iterator<Item = (u64, T)> + 'a {
        self.digests.iter().map(move |(node, d)| (node.id, of(d)))
    }

    /// Whether the list of logs may be incomplete.
    pub fn is_cut_off(&self) -> bool {
        self.digests.iter().any(|(_, digest)| digest.logs.len() >= LISTED)
    }

    /// The incarnations of the listed logs.
    pub fn incarnations(&self) -> BTreeSet<u64> {
        self.logs().into_keys().collect()
    }

    /// The last name that every list covers. After it, a log that only one replica lists may also be on
    /// the others.
    fn listed_to(&self) -> Option<&str> {
        let full = self.digests.iter().filter(|(_, digest)| digest.logs.len() >= LISTED);
        full.filter_map(|(_, digest)| digest.logs.iter().map(|log| log.name.as_str()).max()).min()
    }

    /// The listed logs by incarnation, each with the digests of the replicas that have it.
    fn logs(&self) -> BTreeMap<u64, Vec<(u64, &LogDigest)>> {
        let last = self.listed_to();
        let mut logs: BTreeMap<u64, Vec<(u64, &LogDigest)>> = BTreeMap::new();
        for (node, digest) in &self.digests {
            for log in digest.logs.iter().filter(|log| last.is_none_or(|l| *log.name <= *l)) {
                logs.entry(log.incarnation).or_default().push((node.id, log));
            }
        }
        logs
    }

    /// A sentence for each log that some replicas don't have.
    pub fn different_log_lists(&self) -> Vec<String> {
        let missing = |holders: &[(u64, &LogDigest)]| -> Vec<u64> {
            let has = |id: u64| holders.iter().any(|(h, _)| *h == id);
            self.digests.iter().map(|(n, _)| n.id).filter(|id| !has(*id)).collect()
        };
        let partial = self.logs().into_values().map(|h| (missing(&h), h[0].1.name.clone()));
        partial
            .filter(|(missing, _)| !missing.is_empty())
            .map(|(missing, name)| format!("log {name} does not exist on {}", name_nodes(&missing)))
            .collect()
    }

    /// Logs that all replicas have, with different content.
    pub fn different_logs(&self) -> Vec<LogRange> {
        self.shared_logs(|holders| holders.windows(2).any(|w| w[0].1 != w[1].1))
    }

    /// Logs that all replicas have.
    pub fn common_logs(&self) -> Vec<LogRange> {
        self.shared_logs(|_| true)
    }

    fn shared_logs(&self, wanted: impl Fn(&[(u64, &LogDigest)]) -> bool) -> Vec<LogRange> {
        let logs = self.logs().into_values();
        logs.filter(|holders| holders.len() == self.digests.len() && wanted(holders))
            .map(|holders| LogRange {
                name: holders[0].1.name.clone(),
                incarnation: holders[0].1.incarnation,
                from: holders.iter().map(|(_, l)| l.start_offset).min().unwrap_or(0),
                to: holders.iter().map(|(_, l)| l.next_offset).max().unwrap_or(0),
            })
            .collect()
    }

    /// Which replicas have another digest of `log`, in words.
    pub fn differing_replicas(&self, log: &LogRange) -> String {
        odd_ones(self.logs().remove(&log.incarnation).unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::Endpoint;

    use super::*;

    fn log(name: &str, incarnation: u64, next: u64, digest: u8) -> LogDigest {
        LogDigest {
            name: name.into(),
            incarnation,
            start_offset: 2,
            next_offset: next,
            digest: vec![digest].into(),
        }
    }

    fn group(replicas: &[(u8, &[LogDigest])]) -> Group {
        let client = Client::builder().endpoints(["127.0.0.1:1"]).build().unwrap();
        let admin = client.admin(&Endpoint::new("127.0.0.1:1").unwrap());
        let replica = |(i, (digest, logs)): (usize, &(u8, &[LogDigest]))| {
            let id = i as u64 + 1;
            let answer = DigestAtResponse {
                node_id: id,
                log_index: 9,
                digest: vec![*digest].into(),
                logs: logs.to_vec(),
            };
            (Node { id, admin: admin.clone() }, answer)
        };
        let digests = replicas.iter().enumerate().map(replica).collect();
        Group { number: 0, log_index: 9, digests, unanswered: vec![] }
    }

    #[test]
    fn the_same_everywhere() {
        let logs = [log("a", 5, 10, 1)];
        let g = group(&[(7, &logs), (7, &logs), (7, &logs)]);
        assert!(g.is_identical());
        assert_eq!(g.different_logs(), []);
        let range = LogRange { name: "a".into(), incarnation: 5, from: 2, to: 10 };
        assert_eq!(g.common_logs(), [range]);
    }

    #[test]
    fn narrowed_down_to_the_log() {
        let good = [log("a", 5, 10, 1), log("b", 6, 20, 1)];
        let odd = [log("a", 5, 10, 1), log("b", 6, 21, 2)];
        let g = group(&[(7, &good), (8, &odd), (7, &good)]);
        assert!(!g.is_identical());
        assert_eq!(g.classes(), "node 2 differs from nodes 1 and 3");
        let range = LogRange { name: "b".into(), incarnation: 6, from: 2, to: 21 };
        assert_eq!(g.different_logs(), std::slice::from_ref(&range));
        assert_eq!(g.differing_replicas(&range), "node 2 differs from nodes 1 and 3");
        assert_eq!(g.different_log_lists(), [""; 0]);
        assert_eq!(g.majority().unwrap().digest[0], 7);
    }

    #[test]
    fn a_log_that_is_missing() {
        let both = [log("a", 5, 10, 1), log("b", 6, 20, 1)];
        let g = group(&[(7, &both), (7, &both), (8, &both[..1])]);
        assert_eq!(g.different_log_lists(), ["log b does not exist on node 3"]);
        assert_eq!(g.different_logs(), []);
    }

    /// An incomplete list proves nothing about the logs after its end.
    #[test]
    fn more_logs_than_are_listed() {
        let all: Vec<LogDigest> =
            (0..=LISTED).map(|i| log(&format!("l{i:05}"), i as u64, 10, 1)).collect();
        let without_the_third: Vec<_> =
            all.iter().filter(|log| log.name != "l00002").cloned().collect();
        let g = group(&[(7, &all[..LISTED]), (8, &without_the_third), (7, &all[..LISTED])]);
        assert!(g.is_cut_off());
        assert_eq!(g.different_log_lists(), ["log l00002 does not exist on node 2"]);
        assert_eq!(g.incarnations().len(), LISTED);
    }
}
