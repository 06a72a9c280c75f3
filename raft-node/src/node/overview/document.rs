//! What the status page shows.

use std::collections::BTreeMap;

use quorate_proto::{
    admin::v1::{
        DamageReport, GroupStatus, LeaderChange, PlacementMap, ScrubStatus, StatusResponse,
    },
    alarms::{NODE_DOWN, unreached},
    groups,
    v1::Role,
};
use serde::Serialize;
use uuid::Uuid;

use super::{
    Answer, alarms,
    cursors::Cursors,
    history::{History, Size},
    logs::Logs,
    placement::{Placement, is_behind},
    protection::{Protection, protections},
    services::{Service, services},
    topics::{Gateway, Topics, gateways},
    verdict::{self, Missing, Verdict},
};
use crate::{
    alarms::{
        alarm::AlarmKind,
        archives::Archive,
        links::{self, Link},
    },
    member::NodeId,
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
    placement: Option<Placement>,
    history: History,
    leader_changes: Vec<Change>,
    cursors: Cursors,
    topics: Topics,
    services: Vec<Service>,
    kafka_gateways: Vec<Gateway>,
    archives: Vec<Archive>,
    logs: Logs,
    /// The worst of all nodes that answer.
    links: Vec<Link>,
    protection: Vec<Protection>,
}

#[derive(Clone, Debug, Default, Serialize)]
struct Node {
    id: NodeId,
    client: String,
    answers: bool,
    /// The nodes that run, but don't answer this one.
    unreached: Vec<NodeId>,
    zone: Option<String>,
    version: Option<String>,
    uptime_ms: Option<u64>,
    free_bytes: Option<u64>,
    disk_bytes: Option<u64>,
    /// When its certificate expires.
    certificate_ms: Option<u64>,
    groups: Vec<Group>,
    scrub: Option<Scrub>,
}

#[derive(Clone, Debug, Serialize)]
struct Scrub {
    last_pass_ms: Option<u64>,
    damage: Vec<Damage>,
}

#[derive(Clone, Debug, Serialize)]
struct Damage {
    found_ms: u64,
    what: String,
    repaired_ms: Option<u64>,
    outcome: String,
}

fn scrub(status: ScrubStatus) -> Scrub {
    let shown = |DamageReport { found_ms, what, repaired_ms, outcome, .. }| Damage {
        found_ms,
        what,
        repaired_ms,
        outcome,
    };
    Scrub {
        last_pass_ms: status.last_pass_ms,
        damage: status.damage.into_iter().map(shown).collect(),
    }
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

fn statuses(answers: &[Answer]) -> impl Iterator<Item = (NodeId, &StatusResponse)> + Clone {
    answers.iter().filter_map(|answer| Some((answer.id, answer.status.as_ref()?)))
}

fn node(
    answer: &Answer,
    all: &[Answer],
    map: Option<&PlacementMap>,
    committed: impl Fn(u32) -> u64,
) -> Node {
    let (id, client) = (answer.id, answer.client.clone());
    let Some(status) = &answer.status else {
        let placed = map.and_then(|map| map.nodes.iter().find(|node| node.node_id == id));
        let zone = placed.map(|node| node.zone.clone()).filter(|zone| !zone.is_empty());
        return Node { id, client, zone, ..Node::default() };
    };
    let known = |bytes: u64| Some(bytes).filter(|bytes| *bytes != 0);
    let disk = status.disk.as_ref();
    Node {
        id,
        client,
        answers: true,
        unreached: unreached(status, statuses(all).map(|(_, other)| other)),
        zone: Some(status.zone.clone()).filter(|zone| !zone.is_empty()),
        version: Some(status.version.clone()),
        uptime_ms: Some(status.uptime_ms),
        free_bytes: disk.and_then(|disk| known(disk.free_bytes)),
        disk_bytes: disk.and_then(|disk| known(disk.total_bytes)),
        certificate_ms: status.certificate_ends_ms,
        scrub: status.scrub.clone().map(scrub),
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

/// The groups that have members, for the verdict.
fn standings(
    groups: &[groups::Group<'_>],
    is_placed: bool,
    alarms: &[ShownAlarm],
) -> Vec<verdict::Group> {
    let full = verdict::full_nodes(alarms);
    // If no replica of a group can be opened, its members are unknown.
    let is_damaged = |number: u32| {
        let name = AlarmKind::DataDamaged.name();
        alarms.iter().any(|alarm| alarm.name == name && alarm.group == Some(number))
    };
    let existing =
        groups.iter().filter(|group| !group.voters.is_empty() || is_damaged(group.number));
    let standings = existing.map(|group| {
        let lags = |node: &NodeId| is_behind(group, *node) || verdict::is_stalled(alarms, *node);
        let mut behind = group.voters.iter().copied().filter(lags);
        verdict::Group {
            number: group.number,
            has_logs: !is_placed || group.number != 0,
            behind: behind.clone().count(),
            first_behind: behind.next(),
            voters: group.voters.len(),
            wanted: group.wanted_voters,
            up: group.live_voters(),
            has_leader: group.leader.is_some(),
            full: group.voters.iter().filter(|node| full.contains(node)).count(),
            leader_is_full: group.leader.is_some_and(|node| full.contains(&node)),
        }
    });
    standings.collect()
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
        let answered = answers.iter().filter_map(|answer| answer.status.as_ref());
        let (map, groups) = (groups::newest_map(answered.clone()), groups::joined(answered));
        let committed = |id: u32| {
            let reports = groups
                .iter()
                .filter(|group| group.number == id)
                .flat_map(|group| group.reports.values());
            reports.map(|report| report.commit_index).max().unwrap_or_default()
        };
        let recent = answers.iter().filter_map(|answer| answer.recent.as_ref());
        let size = Size { nodes: answers.len(), groups: groups.len() };
        let standings = standings(&groups, map.is_some(), &alarms);
        let mut links = links::summarize(statuses(answers).flat_map(|(_, status)| &status.links));
        // A runner's text may name logs and addresses.
        for link in links.iter_mut().filter(|_| !logs.shown) {
            link.problem = None;
        }
        Self {
            now_ms,
            cluster: Uuid::from_bytes(cluster),
            node: node_id,
            verdict: verdict::summarize(now_ms, &standings, &missing, &alarms),
            nodes: answers.iter().map(|answer| node(answer, answers, map, committed)).collect(),
            placement: map.map(|map| Placement::of(map, &groups)),
            leader_changes: changes
                .update(recent.clone().flat_map(|recent| &recent.leader_changes)),
            cursors: Cursors::of(recent.clone(), size.groups, logs.shown),
            topics: Topics::of(recent.clone(), logs.shown),
            services: services(statuses(answers).map(|(_, status)| status), logs.shown),
            protection: protections(
                answers.iter().filter_map(|answer| answer.status.as_ref()),
                logs.shown,
            ),
            kafka_gateways: gateways(recent.clone(), logs.shown),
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
