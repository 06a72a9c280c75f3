//! The alarms of a cluster, from what its nodes report.

use std::{collections::BTreeMap, iter::once};

use crate::admin::v1::{Alarm, StatusResponse};

/// Name of the alarm that a member does not answer.
pub const NODE_DOWN: &str = "node_down";

/// Name of the alarm that the clock of a node or of a group is wrong.
pub const CLOCK_WRONG: &str = "clock_wrong";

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

/// The alarm that `node` runs, but that some of the others can't call it.
fn broken_links<'a>(
    node: &StatusResponse,
    statuses: impl Iterator<Item = &'a StatusResponse>,
) -> Option<Alarm> {
    let node_id = node.node_id;
    let callers: Vec<&StatusResponse> =
        statuses.filter(|by| unreached(by, once(node)).contains(&node_id)).collect();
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

/// The alarms of all nodes that answered, without duplicates: critical ones first, then the oldest. An alarm that a
/// node doesn't answer names the broken links instead, if that node is among those that did. The conclusions of a
/// node that is cut off from at least half of them are dropped.
#[must_use]
pub fn joined<'a>(statuses: impl Iterator<Item = &'a StatusResponse> + Clone) -> Vec<Alarm> {
    let up = |id: u64| statuses.clone().any(|status| status.node_id == id);
    let mut alarms: BTreeMap<_, Alarm> = BTreeMap::new();
    let credible = |status: &'a StatusResponse| {
        let is_refuted = |alarm: &&Alarm| alarm.name == NODE_DOWN && up(alarm.node_id);
        let is_cut_off =
            status.alarms.iter().filter(is_refuted).count() * 2 >= statuses.clone().count();
        let is_doubtful =
            |alarm: &&Alarm| is_refuted(alarm) || (is_cut_off && is_inferred(alarm, status));
        status.alarms.iter().filter(|alarm| !is_doubtful(alarm)).collect::<Vec<_>>()
    };
    for alarm in statuses.clone().flat_map(credible) {
        let about = (alarm.name.as_str(), alarm.node_id, alarm.group);
        let known = alarms.entry(about).or_insert_with(|| alarm.clone());
        known.since_ms = known.since_ms.min(alarm.since_ms);
    }
    let mut alarms: Vec<Alarm> = alarms.into_values().collect();
    alarms.extend(statuses.clone().filter_map(|node| broken_links(node, statuses.clone())));
    alarms.sort_by_key(|alarm| (!alarm.critical, alarm.since_ms));
    alarms
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alarm(name: &str, node_id: u64, since_ms: u64, critical: bool) -> Alarm {
        Alarm { name: name.to_owned(), node_id, since_ms, critical, ..Alarm::default() }
    }

    #[test]
    fn each_alarm_is_there_once_since_it_was_first_seen() {
        let status = |node_id, alarms: &[Alarm]| StatusResponse {
            node_id,
            alarms: alarms.to_vec(),
            ..StatusResponse::default()
        };
        let statuses = [
            status(1, &[alarm(NODE_DOWN, 3, 20, false), alarm("disk_full", 1, 30, true)]),
            status(2, &[alarm(NODE_DOWN, 3, 10, false), alarm(NODE_DOWN, 1, 5, false)]),
        ];
        let found = joined(statuses.iter());
        let names: Vec<_> =
            found.iter().map(|a| (a.name.as_str(), a.node_id, a.since_ms)).collect();
        assert_eq!(names, [("disk_full", 1, 30), (NODE_DOWN, 3, 10)], "node 1 has answered");
    }

    #[test]
    fn a_node_that_is_cut_off_does_not_declare_zones_or_groups_down() {
        let mut statuses =
            [1, 2, 3].map(|node_id| StatusResponse { node_id, ..StatusResponse::default() });
        let lost = Alarm { group: Some(7), ..alarm("no_leader", 0, 0, true) };
        statuses[0].alarms =
            vec![alarm("zone_down", 0, 0, false), lost, alarm(NODE_DOWN, 2, 0, false)];
        assert_eq!(joined(statuses.iter()).len(), 2);
        statuses[0].alarms.push(alarm(NODE_DOWN, 3, 0, false));
        assert_eq!(joined(statuses.iter()), []);
    }
}
