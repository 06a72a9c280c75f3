//! The alarms of a cluster, from what its nodes report.

use std::{collections::BTreeMap, iter::once};

use crate::{
    admin::v1::{Alarm, Protection, StatusResponse},
    groups, protection, services,
};

/// Name of the alarm that a member does not answer.
pub const NODE_DOWN: &str = "node_down";

/// Name of the alarm that the clock of a node or of a group is wrong.
pub const CLOCK_WRONG: &str = "clock_wrong";

/// Name of the alarm that a group has no leader.
pub const NO_LEADER: &str = "no_leader";

/// Name of the alarm that a gateway, an archiver or a mirror is silent, or has a shortfall.
pub const SERVICE_FAILING: &str = "service_failing";

/// Name of the alarm that a node has damage that is not repaired.
pub const DATA_DAMAGED: &str = "data_damaged";

/// A replica's age is proven by a leader that a majority has confirmed. A node raises [`NO_LEADER`]
/// only after this long without a leader, so a younger proof refutes it.
pub const LED_WITHIN_MS: u64 = 3_000;

/// The others may not have noticed yet that a node with less uptime is back.
const NOTICED_WITHIN_MS: u64 = 5_000;

/// The nodes that don't answer the node `by`, although they are among `statuses`. So the network
/// between the two is at fault.
#[must_use]
pub fn unreached<'a>(
    by: &StatusResponse,
    statuses: impl Iterator<Item = &'a StatusResponse>,
) -> Vec<u64> {
    let is_silent =
        |id: &u64| by.alarms.iter().any(|alarm| alarm.name == NODE_DOWN && alarm.node_id == *id);
    let running = statuses.filter(|status| status.uptime_ms >= NOTICED_WITHIN_MS);
    running.map(|status| status.node_id).filter(is_silent).collect()
}

/// The nodes that can't call `node`, which runs.
fn failed_callers<'a>(
    node: &StatusResponse,
    statuses: impl Iterator<Item = &'a StatusResponse>,
) -> Vec<&'a StatusResponse> {
    statuses.filter(|by| unreached(by, once(node)).contains(&node.node_id)).collect()
}

/// The alarm that `node` runs, but that some of the others can't call it. A node that most others
/// can't call has one such alarm, and adds none about the nodes that it can't call itself.
fn broken_links<'a>(
    node: &StatusResponse,
    statuses: impl Iterator<Item = &'a StatusResponse> + Clone,
) -> Option<Alarm> {
    let node_id = node.node_id;
    let callers = failed_callers(node, statuses.clone());
    let is_isolated = |one: &StatusResponse| {
        failed_callers(one, statuses.clone()).len() * 2 > statuses.clone().count()
    };
    if callers.iter().all(|caller| is_isolated(caller)) && !is_isolated(node) {
        return None;
    }
    let raised = callers.iter().flat_map(|caller| &caller.alarms);
    let first = raised
        .filter(|alarm| alarm.name == NODE_DOWN && alarm.node_id == node_id)
        .min_by_key(|alarm| alarm.since_ms)?;
    let ids: Vec<String> = callers.iter().map(|caller| caller.node_id.to_string()).collect();
    let noun = if ids.len() == 1 { "Node" } else { "Nodes" };
    Some(Alarm {
        text: format!("{noun} {} can't reach node {node_id}, which is up.", ids.join(", ")),
        action: "Check the network and the firewalls between their peer ports.".to_owned(),
        ..first.clone()
    })
}

/// Whether a node has concluded this alarm from the silence of other nodes.
fn is_inferred(alarm: &Alarm, by: &StatusResponse) -> bool {
    let is_elsewhere = |group| by.groups.iter().all(|own| own.group != group);
    alarm.name == "zone_down" || alarm.group.is_some_and(is_elsewhere)
}

/// Whether other nodes know better than the node `by`, which may be cut off from a group's leader or
/// from a service.
fn is_disproved<'a>(
    alarm: &Alarm,
    by: &StatusResponse,
    statuses: impl Iterator<Item = &'a StatusResponse> + Clone,
) -> bool {
    let cluster = statuses.filter(|status| status.cluster_id == by.cluster_id);
    match alarm.name.as_str() {
        NO_LEADER => cluster.flat_map(|status| &status.groups).any(|replica| {
            alarm.group == Some(replica.group)
                && replica.age_ms.is_some_and(|age_ms| age_ms < LED_WITHIN_MS)
        }),
        SERVICE_FAILING => {
            let protections = protection::of_nodes(cluster.clone());
            let listed = services::joined(cluster);
            !listed.iter().any(|one| protection::is_failing(one, protections.iter().copied()))
        }
        _ => false,
    }
}

/// Whether one of the `raised` alarms names the cause of this one.
fn is_symptom(
    alarm: &Alarm,
    raised: &[Alarm],
    groups: &[groups::Group<'_>],
    protections: &[&Protection],
) -> bool {
    let has = |name: &str, node_id: u64| {
        raised.iter().any(|other| other.name == name && other.node_id == node_id)
    };
    match alarm.name.as_str() {
        "archive_behind" => {
            raised.iter().any(|other| other.name == NO_LEADER)
                && protection::are_behind_for_missing_groups(protections)
        }
        "damage_repaired" => has(DATA_DAMAGED, alarm.node_id),
        "voters_missing" => groups.iter().any(|group| {
            let down = group.voters.iter().filter(|node| group.down.contains(node));
            let named = down.filter(|node| has(NODE_DOWN, **node)).count();
            alarm.group == Some(group.number)
                && named > 0
                && group.live_voters() + named >= group.wanted_voters
        }),
        _ => false,
    }
}

/// The alarms of all nodes that answered, without duplicates: critical ones first, then the oldest. An alarm that a
/// node doesn't answer names the broken links instead, if that node is among those that did. The conclusions of a
/// node that is cut off from at least half of them are dropped, and so are alarms that other nodes disprove, or
/// whose cause has an alarm of its own.
#[must_use]
pub fn joined<'a>(statuses: impl Iterator<Item = &'a StatusResponse> + Clone) -> Vec<Alarm> {
    let up = |id: u64| statuses.clone().any(|status| status.node_id == id);
    let mut alarms: BTreeMap<_, Alarm> = BTreeMap::new();
    let credible = |status: &'a StatusResponse| {
        let is_refuted = |alarm: &&Alarm| alarm.name == NODE_DOWN && up(alarm.node_id);
        let is_cut_off =
            status.alarms.iter().filter(is_refuted).count() * 2 >= statuses.clone().count();
        let is_doubtful = |alarm: &&Alarm| {
            is_refuted(alarm)
                || (is_cut_off && is_inferred(alarm, status))
                || is_disproved(alarm, status, statuses.clone())
        };
        status.alarms.iter().filter(|alarm| !is_doubtful(alarm)).collect::<Vec<_>>()
    };
    for alarm in statuses.clone().flat_map(credible) {
        let about = (alarm.name.as_str(), alarm.node_id, alarm.group);
        let known = alarms.entry(about).or_insert_with(|| alarm.clone());
        known.since_ms = known.since_ms.min(alarm.since_ms);
    }
    let raised: Vec<Alarm> = alarms.into_values().collect();
    let groups = groups::joined(statuses.clone());
    let protections = protection::of_nodes(statuses.clone());
    let causes = raised.iter().filter(|alarm| !is_symptom(alarm, &raised, &groups, &protections));
    let mut alarms: Vec<Alarm> = causes.cloned().collect();
    alarms.extend(statuses.clone().filter_map(|node| broken_links(node, statuses.clone())));
    alarms.sort_by_key(|alarm| (!alarm.critical, alarm.since_ms));
    alarms
}

#[cfg(test)]
mod tests;
