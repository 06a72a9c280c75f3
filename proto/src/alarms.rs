//! The alarms of a cluster, from what its nodes report.

use std::collections::BTreeMap;

use crate::admin::v1::{Alarm, StatusResponse};

/// Name of the alarm that a member does not answer.
pub const NODE_DOWN: &str = "node_down";

/// The alarms of all nodes that answered, without duplicates: critical ones first, then the oldest. An alarm that a
/// node doesn't answer is dropped if that node is among those that did.
#[must_use]
pub fn joined<'a>(statuses: impl Iterator<Item = &'a StatusResponse> + Clone) -> Vec<Alarm> {
    let up = |id: u64| statuses.clone().any(|status| status.node_id == id);
    let mut alarms: BTreeMap<_, Alarm> = BTreeMap::new();
    for alarm in statuses.clone().flat_map(|status| &status.alarms) {
        if alarm.name == NODE_DOWN && up(alarm.node_id) {
            continue;
        }
        let about = (alarm.name.as_str(), alarm.node_id, alarm.group);
        let known = alarms.entry(about).or_insert_with(|| alarm.clone());
        known.since_ms = known.since_ms.min(alarm.since_ms);
    }
    let mut alarms: Vec<Alarm> = alarms.into_values().collect();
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
}
