use super::*;
use crate::{
    admin::v1::{GroupStatus, ServiceKind, ServiceReport, ServiceStatus, Shortfall},
    v1::Role,
};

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
    let names: Vec<_> = found.iter().map(|a| (a.name.as_str(), a.node_id, a.since_ms)).collect();
    assert_eq!(names, [("disk_full", 1, 30), (NODE_DOWN, 3, 10)], "node 1 has answered");
}

#[test]
fn a_node_that_is_cut_off_does_not_declare_zones_or_groups_down() {
    let mut statuses =
        [1, 2, 3].map(|node_id| StatusResponse { node_id, ..StatusResponse::default() });
    let lost = Alarm { group: Some(7), ..alarm("no_leader", 0, 0, true) };
    statuses[0].alarms = vec![alarm("zone_down", 0, 0, false), lost, alarm(NODE_DOWN, 2, 0, false)];
    assert_eq!(joined(statuses.iter()).len(), 2);
    statuses[0].alarms.push(alarm(NODE_DOWN, 3, 0, false));
    assert_eq!(joined(statuses.iter()), []);
}

/// Three voters of group 0, which node 1 leads.
fn cluster() -> [StatusResponse; 3] {
    [1, 2, 3].map(|node_id| {
        let role = if node_id == 1 { Role::Leader } else { Role::Follower };
        let replica = GroupStatus {
            role: role.into(),
            voters: vec![1, 2, 3],
            age_ms: Some(40),
            ..GroupStatus::default()
        };
        StatusResponse { node_id, uptime_ms: 60_000, groups: vec![replica], ..Default::default() }
    })
}

fn of_first_group(name: &str) -> Alarm {
    Alarm { group: Some(0), ..alarm(name, 0, 0, false) }
}

/// The name and the node of each alarm.
fn shown(statuses: &[StatusResponse]) -> Vec<String> {
    let alarms = joined(statuses.iter());
    alarms.iter().map(|alarm| format!("{} {}", alarm.name, alarm.node_id)).collect()
}

#[test]
fn a_voter_that_is_cut_off_has_one_alarm_and_declares_no_outage() {
    let down = |node_id| alarm(NODE_DOWN, node_id, 0, false);
    let mut nodes = cluster();
    nodes[0].alarms = vec![down(2)];
    nodes[1].alarms = vec![of_first_group(NO_LEADER), down(1), down(3)];
    nodes[1].groups[0].age_ms = Some(15_000);
    nodes[2].alarms = vec![down(2)];
    assert_eq!(shown(&nodes), ["node_down 2"]);
    assert_eq!(joined(nodes.iter())[0].text, "Nodes 1, 3 can't reach node 2, which is up.");

    // Node 1 still believes that it leads.
    nodes[0].alarms.push(down(3));
    nodes[2].alarms.push(down(1));
    nodes[0].groups[0].age_ms = Some(LED_WITHIN_MS);
    nodes[2].groups[0].age_ms = None;
    assert_eq!(shown(&nodes), ["no_leader 0", "node_down 1", "node_down 2", "node_down 3"]);
}

#[test]
fn a_node_that_is_down_explains_the_missing_voter() {
    let mut nodes = cluster();
    nodes[0].alarms = vec![of_first_group("voters_missing")];
    assert_eq!(shown(&nodes[..2]), ["voters_missing 0"], "node 3 was replaced");
    nodes[0].alarms.push(alarm(NODE_DOWN, 3, 0, false));
    assert_eq!(shown(&nodes[..2]), ["node_down 3"]);
}

#[test]
fn a_repair_is_reported_once_its_node_has_no_damage_left() {
    let mut nodes = cluster();
    let repaired = |node_id| alarm("damage_repaired", node_id, 0, false);
    nodes[0].alarms = vec![repaired(1), alarm(DATA_DAMAGED, 1, 0, false)];
    nodes[1].alarms = vec![repaired(2)];
    assert_eq!(shown(&nodes), ["damage_repaired 2", "data_damaged 1"]);
}

#[test]
fn a_service_that_another_node_hears_raises_no_alarm() {
    let heard = |heard_ago_ms| {
        let report = ServiceReport { silent_after_ms: 20, ..ServiceReport::default() };
        vec![ServiceStatus { report: Some(report), principal: String::new(), heard_ago_ms }]
    };
    let mut nodes = cluster();
    nodes[0].alarms = vec![alarm(SERVICE_FAILING, 0, 0, false)];
    nodes[0].services = heard(900);
    assert_eq!(shown(&nodes), ["service_failing 0"]);
    nodes[1].services = heard(5);
    assert_eq!(shown(&nodes), [""; 0]);
}

#[test]
fn an_archive_that_waits_for_a_group_adds_no_alarm_to_its_outage() {
    let archive = |kinds: &[&str]| {
        let shortfall = |kind: &&str| Shortfall { kind: (*kind).to_owned(), ..Default::default() };
        let shortfalls = kinds.iter().map(shortfall).collect();
        Protection { kind: ServiceKind::Archiver.into(), shortfalls, ..Default::default() }
    };
    let mut nodes = cluster();
    nodes[0].protections = vec![archive(&[protection::MISSING_GROUPS, protection::BEHIND])];
    nodes[0].alarms = vec![alarm("archive_behind", 0, 0, false)];
    assert_eq!(shown(&nodes), ["archive_behind 0"], "the group is back");
    nodes[0].alarms.push(Alarm { group: Some(7), ..alarm(NO_LEADER, 0, 0, true) });
    assert_eq!(shown(&nodes), ["no_leader 0"]);
    nodes[0].protections.push(archive(&[protection::BEHIND]));
    assert_eq!(shown(&nodes), ["no_leader 0", "archive_behind 0"]);
}
