use super::*;
use crate::admin::v1::{GroupStatus, ServiceReport, ServiceStatus};

const HEARD: u64 = 0;
const OVERDUE: u64 = 21;

fn shortfalls(kinds: &[&str]) -> Vec<Shortfall> {
    kinds.iter().map(|kind| Shortfall { kind: (*kind).to_owned(), ..Default::default() }).collect()
}

/// The archive or link `a`. An archive's location is `a` too.
fn protection(kind: ServiceKind, kinds: &[&str]) -> Protection {
    let name = || "a".to_owned();
    Protection { kind: kind.into(), name: name(), location: name(), shortfalls: shortfalls(kinds) }
}

fn service(kind: ServiceKind, heard_ago_ms: u64, kinds: &[&str]) -> ServiceStatus {
    let report = ServiceReport {
        instance: heard_ago_ms,
        kind: kind.into(),
        name: "a".to_owned(),
        uptime_ms: 1000,
        silent_after_ms: 20,
        shortfalls: shortfalls(kinds),
        ..Default::default()
    };
    ServiceStatus { report: Some(report), principal: String::new(), heard_ago_ms }
}

fn node(applied_index: u64, protections: Vec<Protection>) -> StatusResponse {
    let groups = vec![GroupStatus { applied_index, ..Default::default() }];
    StatusResponse { groups, protections, ..Default::default() }
}

/// The kinds of the findings of each archive and link.
fn found(nodes: &[StatusResponse]) -> Vec<String> {
    let describe = |one: &Assessment<'_>| {
        let kinds: Vec<_> = one.findings.iter().map(|it| it.shortfall.kind.as_str()).collect();
        format!("{} {}: {}", one.label(), one.name.unwrap_or("?"), kinds.join(" "))
    };
    joined(nodes.iter()).iter().map(describe).collect()
}

#[test]
fn an_archive_is_judged_by_the_newest_replica_and_a_link_by_the_worst() {
    use ServiceKind::{Archiver, Mirror};
    let behind = || vec![protection(Archiver, &[BEHIND]), protection(Mirror, &[BEHIND])];
    let current = vec![protection(Archiver, &[]), protection(Mirror, &[])];
    let nodes = [node(1, behind()), node(2, current), node(1, behind())];
    assert_eq!(found(&nodes), ["archive a: ", "link a: behind"]);
}

#[test]
fn the_services_add_what_only_they_know() {
    use ServiceKind::Archiver;
    let with =
        |protections, services| found(&[StatusResponse { services, ..node(1, protections) }]);
    let known = || vec![protection(Archiver, &["gap"])];
    let unpermitted = || service(Archiver, HEARD, &["no_holds"]);
    let dead = || service(Archiver, OVERDUE, &[]);
    assert_eq!(with(known(), vec![unpermitted()]), ["archive a: no_holds gap"]);
    assert_eq!(with(Vec::new(), vec![unpermitted()]), ["archive ?: no_holds"]);
    assert_eq!(with(known(), vec![dead()]), ["archive a: silent gap"]);
    let standby = service(Archiver, HEARD, &[]);
    assert_eq!(with(known(), vec![dead(), standby]), ["archive a: gap"]);
    assert_eq!(with(Vec::new(), vec![dead()]), [""; 0], "it was forgotten");
}

#[test]
fn a_dead_service_raises_its_alarm_unless_another_one_says_so() {
    use ServiceKind::{Archiver, Kafka, Mirror};
    let current = |kind| Some(protection(kind, &[]));
    let behind = |kind| Some(protection(kind, &[BEHIND]));
    for (what, status, protection, expected) in [
        ("a gateway that runs", service(Kafka, HEARD, &[]), None, false),
        ("a dead gateway", service(Kafka, OVERDUE, &[]), None, true),
        ("a dead archiver", service(Archiver, OVERDUE, &[]), current(Archiver), true),
        ("its archive is behind", service(Archiver, OVERDUE, &[]), behind(Archiver), false),
        ("its archive was forgotten", service(Archiver, OVERDUE, &[]), None, false),
        ("it could never register", service(Archiver, OVERDUE, &["no_alarms"]), None, true),
        ("it lacks a permission", service(Archiver, HEARD, &["no_holds"]), behind(Archiver), true),
        ("a dead runner", service(Mirror, OVERDUE, &[]), current(Mirror), true),
        ("its link is behind", service(Mirror, OVERDUE, &[]), behind(Mirror), false),
        ("its link was deleted", service(Mirror, OVERDUE, &[]), None, false),
    ] {
        let nodes = [StatusResponse { services: vec![status], ..Default::default() }];
        let listed = services::joined(nodes.iter());
        assert_eq!(is_failing(&listed[0], &protection), expected, "{what}");
    }
}

#[test]
fn a_silent_service_leaves_the_list_with_its_archive_or_link() {
    use ServiceKind::{Archiver, Kafka, Mirror};
    let count = |kind, heard_ago_ms, node: StatusResponse| {
        let nodes = [StatusResponse { services: vec![service(kind, heard_ago_ms, &[])], ..node }];
        listed_services(nodes.iter()).len()
    };
    let empty = || node(1, Vec::new());
    for kind in [Archiver, Mirror] {
        assert_eq!(count(kind, OVERDUE, empty()), 0);
        assert_eq!(count(kind, HEARD, empty()), 1);
        assert_eq!(count(kind, OVERDUE, node(1, vec![protection(kind, &[BEHIND])])), 1);
        let without_group_0 = StatusResponse::default();
        assert_eq!(count(kind, OVERDUE, without_group_0), 1);
    }
    assert_eq!(count(Kafka, OVERDUE, empty()), 1);
}
