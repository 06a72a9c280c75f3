//! What the nodes of one site know about its links. Ages and runners' reports differ from node to node.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures::future::join_all;
use quorate_client::{
    Client,
    copy::{LinkContact, LinkStatus, ListLinksResponse, RunnerStatus},
};

use crate::{Limits, Result, links::limits_of, site::is_copy};

/// A node answers from memory, so one that takes longer is down.
const NODE_TIMEOUT: Duration = Duration::from_secs(2);

/// The links of one site.
#[derive(Clone, Debug)]
pub struct Status {
    pub cluster_id: Bytes,
    pub groups: u32,
    /// Sorted by name.
    pub links: Vec<Link>,
    /// The nodes that didn't answer, and why.
    pub unreachable: Vec<(u64, String)>,
}

/// One site's side of a link.
#[derive(Clone, Debug)]
pub struct Link {
    pub name: String,
    pub id: u64,
    pub patterns: Vec<String>,
    pub peer_cluster_id: Bytes,
    pub role: Role,
    /// The highest of any group.
    pub term: u64,
    pub limits: Limits,
    /// The site has everything that the writing site acknowledged longer ago. `None`: unknown, or not a copy.
    pub age_ms: Option<u64>,
    /// The same for each node that answered.
    pub node_ages_ms: Vec<(u64, Option<u64>)>,
    /// At a source with a bound on loss: the age of the oldest unconfirmed append.
    pub unconfirmed_ms: Option<u64>,
    /// At a source: the contact of the group that has heard least recently from the mirror.
    pub contact: Option<LinkContact>,
    /// Records that the source trimmed before they were copied.
    pub skipped_records: u64,
    /// The latest report of a runner.
    pub runner: Option<RunnerStatus>,
    /// The newest row of each group that has the link.
    pub groups: Vec<LinkStatus>,
}

/// What a site is to a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Source,
    Copy,
    /// The source after a forced promotion, until the other site has rejoined.
    Forced,
    /// The groups differ, because a command is running or was interrupted.
    Mixed,
}

impl Role {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Source => "source",
            Self::Copy => "copy",
            Self::Forced => "forced",
            Self::Mixed => "mixed",
        }
    }

    fn of(row: &LinkStatus) -> Self {
        match (is_copy(row), row.forced) {
            (true, _) => Self::Copy,
            (false, true) => Self::Forced,
            (false, false) => Self::Source,
        }
    }
}

/// Asks every node of a site. Needs no quorum.
pub async fn status(site: &Client) -> Result<Status> {
    let first = site.list_available_links(false).await?;
    let quick = site.with_timeout(NODE_TIMEOUT.min(site.timeout()));
    let (mut ids, mut calls) = (Vec::new(), Vec::new());
    for node in first.nodes.iter().filter(|node| node.node_id != first.node_id) {
        let client = quick.node_at(&node.address).map(|endpoint| quick.pinned_to(&endpoint));
        ids.push(node.node_id);
        calls.push(async move { client?.list_available_links(false).await });
    }
    let (cluster_id, groups) = (first.cluster_id.clone(), first.groups);
    let (mut answers, mut unreachable) = (vec![first], Vec::new());
    let results = join_all(calls).await;
    for (id, result) in ids.into_iter().zip(results) {
        match result {
            Ok(answer) if answer.cluster_id == cluster_id => answers.push(answer),
            Ok(_) => unreachable.push((id, "another cluster answers at its address".to_owned())),
            Err(error) => unreachable.push((id, error.to_string())),
        }
    }
    answers.sort_by_key(|answer| answer.node_id);
    Ok(Status { cluster_id, groups, links: merge(&answers, groups), unreachable })
}

/// The groups of a site for which no node finds a majority.
pub(crate) async fn missing_groups(site: &Client) -> Result<Vec<u32>> {
    let first = site.list_available_links(true).await?;
    let mut missing = first.missing_groups;
    if missing.is_empty() {
        return Ok(missing);
    }
    // That node may be cut off, or the group may have been electing a leader.
    let quick = site.with_timeout(NODE_TIMEOUT.min(site.timeout()));
    let mut calls = Vec::new();
    for node in &first.nodes {
        let client = quick.pinned_to(&quick.node_at(&node.address)?);
        calls.push(async move { client.list_available_links(true).await });
    }
    // A node that doesn't answer has found no majority either.
    for answer in join_all(calls).await.into_iter().flatten() {
        if answer.cluster_id == first.cluster_id {
            missing.retain(|group| answer.missing_groups.contains(group));
        }
    }
    Ok(missing)
}

fn merge(answers: &[ListLinksResponse], groups: u32) -> Vec<Link> {
    let is_seen = |group: &u32| answers.iter().any(|answer| !answer.missing_groups.contains(group));
    let seen = (0..groups).filter(is_seen).count();
    let mut links = BTreeMap::<&str, BTreeMap<u32, Vec<&LinkStatus>>>::new();
    for row in answers.iter().flat_map(|answer| &answer.links) {
        links.entry(&row.name).or_default().entry(row.group).or_default().push(row);
    }
    let link = |replicas: BTreeMap<u32, Vec<&LinkStatus>>| {
        let rows: Vec<LinkStatus> = replicas.values().filter_map(|rows| newest(rows)).collect();
        let (first, term) = (rows.first()?, rows.iter().map(|row| row.term).max()?);
        let alike = rows.iter().all(|row| Role::of(row) == Role::of(first) && row.term == term);
        let node_age = |answer: &ListLinksResponse| {
            let rows = answer.links.iter().filter(|row| row.name == first.name);
            (answer.node_id, worst_age(rows, groups))
        };
        let runners = rows.iter().filter_map(|row| row.runner.clone());
        Some(Link {
            name: first.name.clone(),
            id: first.id,
            patterns: first.patterns.clone(),
            peer_cluster_id: first.peer_cluster_id.clone(),
            role: if alike && rows.len() == seen { Role::of(first) } else { Role::Mixed },
            term,
            limits: limits_of(first),
            age_ms: worst_age(rows.iter(), groups),
            node_ages_ms: answers.iter().map(node_age).collect(),
            unconfirmed_ms: rows.iter().filter_map(|row| row.unconfirmed_ms).max(),
            contact: rows.iter().filter_map(|row| row.contact).max_by_key(|it| it.silent_ms),
            skipped_records: rows.iter().map(|row| row.skipped_records).sum(),
            runner: runners.min_by_key(|runner| runner.silent_ms),
            groups: rows.clone(),
        })
    };
    links.into_values().filter_map(link).collect()
}

/// The newest of a group's rows, with the best age and the latest report that any replica has in its term.
fn newest(replicas: &[&LinkStatus]) -> Option<LinkStatus> {
    let row = *replicas.iter().max_by_key(|row| (row.term, !row.forced, row.run))?;
    let current = || replicas.iter().filter(|replica| replica.term == row.term);
    let runners = current().filter_map(|replica| replica.runner.clone());
    // A node that has just restarted must not hide a long silence.
    let contacts = || current().filter_map(|replica| replica.contact);
    let heard = contacts().filter(|it| !it.none_yet).min_by_key(|it| it.silent_ms);
    Some(LinkStatus {
        contact: heard.or_else(|| contacts().max_by_key(|it| it.silent_ms)),
        age_ms: current().filter_map(|replica| replica.age_ms).min(),
        runner: runners.min_by_key(|runner| runner.silent_ms),
        ..row.clone()
    })
}

/// Unknown unless every group has an age.
fn worst_age<'a>(rows: impl Iterator<Item = &'a LinkStatus>, groups: u32) -> Option<u64> {
    let ages: Vec<u64> = rows.filter_map(|row| row.age_ms).collect();
    ages.iter().copied().max().filter(|_| ages.len() == groups as usize)
}

#[cfg(test)]
mod tests {
    use quorate_client::copy::LinkRole;

    use super::*;

    fn node(node_id: u64, rows: [(LinkRole, u64, Option<u64>); 2]) -> ListLinksResponse {
        let row = |(group, (role, term, age_ms)): (u32, (LinkRole, u64, Option<u64>))| LinkStatus {
            group,
            role: role.into(),
            term,
            age_ms,
            ..LinkStatus::default()
        };
        let links = (0..).zip(rows).map(row).collect();
        ListLinksResponse { node_id, links, ..ListLinksResponse::default() }
    }

    #[test]
    fn a_site_is_as_old_as_the_best_replica_of_its_worst_group() {
        let copy = |age| (LinkRole::Copy, 1, age);
        let nodes =
            [node(1, [copy(Some(5)), copy(None)]), node(2, [copy(Some(90)), copy(Some(7))])];
        let link = &merge(&nodes, 2)[0];
        assert_eq!((link.role, link.age_ms), (Role::Copy, Some(7)));
        assert_eq!(link.node_ages_ms, [(1, None), (2, Some(90))]);
    }

    #[test]
    fn a_lagging_node_does_not_hide_a_new_term() {
        let (old, new) = ((LinkRole::Copy, 1, Some(5)), (LinkRole::Source, 2, None));
        let link = &merge(&[node(1, [old, old]), node(2, [new, old])], 2)[0];
        assert_eq!((link.role, link.term, link.age_ms), (Role::Mixed, 2, None));
    }
}
