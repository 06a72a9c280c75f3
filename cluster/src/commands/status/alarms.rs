//! The alarms of the cluster.

use std::collections::BTreeSet;

use jiff::Timestamp;
use quorate_kit::target;
use quorate_proto::{
    admin::v1::Alarm,
    alarms::{DATA_DAMAGED, NO_LEADER},
};
use serde::Serialize;

use super::groups::name_groups;

/// An alarm in JSON.
#[derive(Serialize)]
pub(super) struct AlarmView {
    name: String,
    critical: bool,
    since_ms: u64,
    node_id: Option<u64>,
    group: Option<u32>,
    text: String,
    action: String,
}

impl From<Alarm> for AlarmView {
    fn from(alarm: Alarm) -> Self {
        let Alarm { name, critical, since_ms, node_id, group, text, action } = alarm;
        let node_id = Some(node_id).filter(|id| *id != 0);
        let action = target::qualify(&action);
        Self { name, critical, since_ms, node_id, group, text, action }
    }
}

/// The critical alarms as a problem. Groups without a leader have their own line, which is more
/// recent than their alarm.
pub(super) fn problem(alarms: &[Alarm]) -> Option<String> {
    let critical = alarms.iter().filter(|alarm| alarm.critical && alarm.name != NO_LEADER);
    let names: BTreeSet<&str> = critical.map(|alarm| alarm.name.as_str()).collect();
    let names = Vec::from_iter(names).join(", ");
    (!names.is_empty()).then(|| format!("critical alarms are raised: {names}"))
}

/// Whether both alarms are about the same thing. Every node that sees a credential raises its alarm.
fn share_a_line(first: &Alarm, other: &Alarm) -> bool {
    if first.name == DATA_DAMAGED && other.name == DATA_DAMAGED {
        let finding =
            |alarm: &Alarm| alarm.text.replacen(&format!("Node {} ", alarm.node_id), "", 1);
        return first.group == other.group && finding(first) == finding(other);
    }
    let is_same_credential = first.name.starts_with("credential_") && first.text == other.text;
    first.name == other.name && (first.node_id == other.node_id || is_same_credential)
}

/// Lines for people. Alarms that differ only in their groups share one. So do those of one credential,
/// and those of damage that several replicas have in the same place.
pub(super) fn lines(alarms: &[Alarm]) -> Vec<String> {
    let mut merged: Vec<(&Alarm, Vec<&Alarm>)> = Vec::new();
    for alarm in alarms {
        match merged.iter_mut().find(|(first, _)| share_a_line(first, alarm)) {
            Some((_, more)) => more.push(alarm),
            None => merged.push((alarm, Vec::new())),
        }
    }
    merged.into_iter().map(|(alarm, more)| line(alarm, &more)).collect()
}

/// Names the nodes or the groups of the alarms that share the line of `first`.
fn also_affected(first: &Alarm, more: &[&Alarm]) -> Option<String> {
    if first.name == DATA_DAMAGED {
        let nodes: Vec<String> = more.iter().map(|it| format!("node {}", it.node_id)).collect();
        return (!nodes.is_empty()).then(|| nodes.join(", "));
    }
    let groups: Vec<u32> = more.iter().filter_map(|alarm| alarm.group).collect();
    (!groups.is_empty()).then(|| name_groups(groups))
}

fn line(alarm: &Alarm, more: &[&Alarm]) -> String {
    let level = if alarm.critical { "critical" } else { "warning" };
    let at = i64::try_from(alarm.since_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
    let since = at.map_or_else(String::new, |at| format!(" since {}", at.strftime("%F %H:%M UTC")));
    let more = also_affected(alarm, more)
        .map_or_else(String::new, |names| format!(" Also affected: {names}."));
    let is_about_disk = alarm.name.starts_with("disk_f") || alarm.name == "slow_disk";
    let lacks_node = is_about_disk && alarm.node_id != 0;
    let node = if lacks_node { format!(" on node {}", alarm.node_id) } else { String::new() };
    format!("{level}{since}{node}: {}{more} {}\n", alarm.text, alarm.action)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_all_replicas_have_lost_has_one_line() {
        let damage = |(node_id, offset): (u64, u64)| Alarm {
            name: DATA_DAMAGED.to_owned(),
            node_id,
            group: Some(0),
            text: format!("Node {node_id} found damage in offset {offset}."),
            ..Alarm::default()
        };
        let shown = lines(&[(1, 7), (2, 7), (3, 7), (4, 8)].map(damage));
        assert_eq!(shown.len(), 2, "{shown:?}");
        assert!(shown[0].contains("offset 7. Also affected: node 2, node 3."), "{shown:?}");
    }

    #[test]
    fn a_credential_has_one_line_and_a_disk_one_for_each_node() {
        let alarm = |name: &str, node_id, text: &str| Alarm {
            name: name.to_owned(),
            node_id,
            text: text.to_owned(),
            ..Alarm::default()
        };
        let credentials = [(1, "Ada's."), (2, "Ada's."), (3, "Bob's.")]
            .map(|(node, text)| alarm("credential_expired", node, text));
        let shown = lines(&credentials);
        assert!(shown.len() == 2 && shown[1].contains("Bob's."), "{shown:?}");
        assert_eq!(lines(&[1, 2].map(|node| alarm("disk_full", node, "Full."))).len(), 2);
        assert!(lines(&[alarm("slow_disk", 2, "Slow.")])[0].contains(" on node 2: Slow."));
    }
}
