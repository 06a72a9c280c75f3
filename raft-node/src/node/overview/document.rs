//! What the status page shows.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::{
    admin::v1::{GroupStatus, LeaderChange, StatusResponse},
    alarms::NODE_DOWN,
    v1::Role,
};
use serde::Serialize;
use uuid::Uuid;

use super::{
    Answer, alarms,
    cursors::Cursors,
    history::{History, Size},
    logs::Logs,
    verdict::{self, Missing, Verdict},
};
use crate::{
    alarms::{
        archives::Archive,
        links::{self, Link},
    },
    member::NodeId,
    membership::caught_up,
    observe::health::ShownAlarm,
};

/// Changes of leader that are shown.
const CHANGES: usize = 50;

/// The page's data. Times are milliseconds since the Unix epoch.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Document {
    now_ms: u64,
    cluster: Uuid,
    /// The node that answers.
    node: NodeId,
    verdict: Verdict,
    pub alarms: Vec<ShownAlarm>,
    nodes: Vec<Node>,
    history: History,
    leader_changes: Vec<Change>,
    cursors: Cursors,
    archives: Vec<Archive>,
    logs: Logs,
    /// The worst of all nodes that answer.
    links: Vec<Link>,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Node {
    id: NodeId,
    client: String,
    answers: bool,
    zone: Option<String>,
    version: Option<String>,
    uptime_ms: Option<u64>,
    free_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    /// When its certificate expires.
    certificate_ms: Option<u64>,
    groups: Vec<Group>,
}

#[derive(Clone, Debug, Serialize)]
struct Group {
    group: u32,
    role: &'static str,
    term: u64,
    /// Proven; `None`: not known.
    age_ms: Option<u64>,
    /// Committed entries that are not applied here.
    behind: u64,
}

#[derive(Clone, Debug, Serialize)]
struct Change {
    at_ms: u64,
    group: u32,
    from: Option<NodeId>,
    to: NodeId,
    stood_still_ms: Option<u64>,
    why: String,
}

/// The latest changes of leader. They are kept between requests, because only the new leader knows how long
/// appends paused, and it may be the next node to fail.
#[derive(Default)]
pub(super) struct Changes(Vec<LeaderChange>);

impl Changes {
    /// Returns each change once, the newest first, preferring the new leader's report.
    fn update<'a>(&mut self, seen: impl Iterator<Item = &'a LeaderChange>) -> Vec<Change> {
        let mut by_term: BTreeMap<(u32, u64), LeaderChange> = BTreeMap::new();
        for change in self.0.drain(..).chain(seen.copied()) {
            let known = by_term.entry((change.group, change.term)).or_insert(change);
            if known.stood_still_ms.is_none() && change.stood_still_ms.is_some() {
                *known = change;
            }
        }
        self.0.extend(by_term.into_values());
        self.0.sort_by_key(|change| std::cmp::Reverse(change.at_ms));
        self.0.truncate(CHANGES);
        self.0.iter().map(change).collect()
    }
}

fn change(change: &LeaderChange) -> Change {
    let from = Some(change.from).filter(|id| *id != 0);
    let why = match from {
        None => "no leader was known before".to_owned(),
        Some(from) if from == change.to => format!("node {from} had lost its followers"),
        Some(from) if change.handed_over => format!("node {from} handed it over"),
        Some(from) if change.stood_still_ms.is_some() => format!("node {from} did not answer"),
        // The one that knows does not answer.
        Some(_) => format!("node {} took over", change.to),
    };
    let LeaderChange { at_ms, group, to, stood_still_ms, .. } = *change;
    Change { at_ms, group, from, to, stood_still_ms, why }
}

fn role(group: &GroupStatus) -> &'static str {
    match group.role() {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
        Role::Unspecified => "unknown",
    }
}

fn statuses(answers: &[Answer]) -> impl Iterator<Item = (NodeId, &StatusResponse)> {
    answers.iter().filter_map(|answer| Some((answer.id, answer.status.as_ref()?)))
}

fn node(answer: &Answer, committed: impl Fn(u32) -> u64) -> Node {
    let (id, client) = (answer.id, answer.client.clone());
    let Some(status) = &answer.status else { return Node { id, client, ..Node::default() } };
    let known = |bytes: u64| Some(bytes).filter(|bytes| *bytes != 0);
    let disk = status.disk.as_ref();
    Node {
        id,
        client,
        answers: true,
        zone: Some(status.zone.clone()).filter(|zone| !zone.is_empty()),
        version: Some(status.version.clone()),
        uptime_ms: Some(status.uptime_ms),
        free_bytes: disk.and_then(|disk| known(disk.free_bytes)),
        disk_bytes: disk.and_then(|disk| known(disk.total_bytes)),
        certificate_ms: status.certificate_ends_ms,
        groups: status
            .groups
            .iter()
            .map(|group| Group {
                group: group.group,
                role: role(group),
                term: group.term,
                age_ms: group.age_ms,
                behind: committed(group.group).saturating_sub(group.applied_index),
            })
            .collect(),
    }
}

/// The groups as far as their members answer, by the newest list of members that anybody knows.
fn groups(answers: &[Answer], alarms: &[ShownAlarm]) -> Vec<verdict::Group> {
    let full = verdict::full_nodes(alarms);
    let of = |id| {
        let seen = move |(node, status): (NodeId, &'_ StatusResponse)| {
            let group = status.groups.iter().find(|group| group.group == id)?.clone();
            Some((node, group))
        };
        statuses(answers).filter_map(seen).collect::<Vec<_>>()
    };
    let numbers = statuses(answers).flat_map(|(_, status)| &status.groups).map(|g| g.group);
    let numbers: std::collections::BTreeSet<u32> = numbers.collect();
    let groups = numbers.into_iter().filter_map(|id| {
        let seen = of(id);
        let index = |group: &GroupStatus| group.members.as_ref().map_or(0, |list| list.log_index);
        let (_, newest) = seen.iter().max_by_key(|(_, group)| index(group))?;
        let up = seen.iter().filter(|(node, _)| newest.voters.contains(node)).count();
        let leader = seen.iter().find(|(_, group)| group.role() == Role::Leader);
        let is_behind = |(node, group): &&(NodeId, GroupStatus)| {
            let age = group.age_ms.map(Duration::from_millis);
            newest.voters.contains(node) && caught_up::by_age(age).is_err()
        };
        let behind: Vec<NodeId> = seen.iter().filter(is_behind).map(|(node, _)| *node).collect();
        Some(verdict::Group {
            behind: behind.len(),
            first_behind: behind.first().copied(),
            voters: newest.voters.len(),
            up,
            has_leader: leader.is_some(),
            full: newest.voters.iter().filter(|node| full.contains(node)).count(),
            leader_is_full: leader.is_some_and(|(node, _)| full.contains(node)),
        })
    });
    groups.filter(|group| group.voters > 0).collect()
}

impl Document {
    pub(super) fn of(
        (node_id, cluster): (NodeId, [u8; 16]),
        now_ms: u64,
        answers: &[Answer],
        logs: Logs,
        archives: Vec<Archive>,
        changes: &mut Changes,
    ) -> Self {
        let alarms = alarms(answers);
        let since = |node: NodeId| {
            let down = |alarm: &&ShownAlarm| alarm.name == NODE_DOWN;
            let mut of_node = alarms.iter().filter(down).filter(|alarm| alarm.node == Some(node));
            of_node.next().map(|alarm| alarm.since_ms)
        };
        let missing = answers.iter().filter(|answer| answer.status.is_none());
        let missing: Vec<Missing> = missing.map(|answer| (answer.id, since(answer.id))).collect();
        let committed = |id: u32| {
            let groups = statuses(answers).flat_map(|(_, status)| &status.groups);
            groups.filter(|g| g.group == id).map(|g| g.commit_index).max().unwrap_or_default()
        };
        let recent = answers.iter().filter_map(|answer| answer.recent.as_ref());
        let group_count = statuses(answers).map(|(_, status)| status.groups.len()).max();
        let size = Size { nodes: answers.len(), groups: group_count.unwrap_or_default() };
        let mut links = links::summarize(statuses(answers).flat_map(|(_, status)| &status.links));
        // A runner's text may name logs and addresses.
        for link in links.iter_mut().filter(|_| !logs.shown) {
            link.problem = None;
        }
        Self {
            now_ms,
            cluster: Uuid::from_bytes(cluster),
            node: node_id,
            verdict: verdict::summarize(now_ms, &groups(answers, &alarms), &missing, &alarms),
            nodes: answers.iter().map(|answer| node(answer, committed)).collect(),
            leader_changes: changes
                .update(recent.clone().flat_map(|recent| &recent.leader_changes)),
            cursors: Cursors::of(recent.clone(), size.groups, logs.shown),
            history: History::of(recent, size),
            alarms,
            archives,
            logs,
            links,
        }
    }

    /// Of the last 15 minutes only what came after `since_ms`.
    pub(super) fn json(&self, since_ms: Option<u64>) -> String {
        let shown = match since_ms {
            Some(since_ms) => Self { history: self.history.after(since_ms), ..self.clone() },
            None => self.clone(),
        };
        serde_json::to_string(&shown).expect("all keys are text")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_shown_as_the_new_leader_reported_it_even_after_its_loss() {
        let seen = |term, at_ms, stood_still_ms| LeaderChange {
            at_ms,
            term,
            from: 1,
            to: 2,
            stood_still_ms,
            ..LeaderChange::default()
        };
        let all = [seen(7, 100, None), seen(8, 300, None), seen(7, 110, Some(812))];
        let mut changes = Changes::default();
        changes.update(all.iter());
        // Node 2, which measured the pause, is down.
        let shown = changes.update(all[..2].iter());
        let shown: Vec<_> = shown.iter().map(|c| (c.stood_still_ms, c.why.as_str())).collect();
        assert_eq!(shown, [(None, "node 2 took over"), (Some(812), "node 1 did not answer")]);
    }
}
