//! `quorate status` says whether each archive and link protects what it should.

use std::cell::RefCell;

use quorate_client::{Client, Endpoint, ServiceKind, Shortfall};
use quorate_proto::admin::v1::{ReportServiceRequest, ServiceReport};
use serde_json::{Value, json};

use crate::{
    advice::command_in,
    cluster::{Cluster, TIMEOUT, text},
    placement_status::page,
    sites::{Site, block_on},
};

/// The kinds of the shortfalls of the only archive or link. `None`: none is listed.
fn shortfalls(cluster: &Cluster) -> Option<Vec<String>> {
    let status = cluster.json(&["status"]);
    let all = status["protection"][0]["shortfalls"].as_array()?;
    assert_eq!(status["protection"][0]["protects"], all.is_empty(), "{status}");
    Some(all.iter().map(|one| one["kind"].as_str().expect("a text").to_owned()).collect())
}

fn protects(cluster: &Cluster) -> bool {
    shortfalls(cluster).is_some_and(|kinds| kinds.is_empty())
}

fn is_suspended(cluster: &Cluster) -> bool {
    shortfalls(cluster).is_some_and(|kinds| kinds.iter().any(|kind| kind == "max_loss_suspended"))
}

/// The texts of the alarms about services.
fn service_alarms(cluster: &Cluster) -> Vec<Value> {
    let status = cluster.json(&["status"]);
    let alarms = status["alarms"].as_array().expect("a list").iter();
    let failing = alarms.filter(|alarm| alarm["name"] == "service_failing");
    failing.map(|alarm| alarm["text"].clone()).collect()
}

fn send(cluster: &Cluster, report: &ServiceReport) {
    let node = Endpoint::new(&cluster.address(1)).expect("an address");
    let request = ReportServiceRequest { report: Some(report.clone()) };
    let sent = block_on(async {
        let transport = Client::builder().endpoints([node.as_str()]).build_transport()?;
        transport.call(&node, request, TIMEOUT).await
    });
    sent.expect("the report is accepted");
}

#[test]
fn the_status_says_what_an_archiver_cannot_do_and_that_a_gateway_is_dead() {
    let site = Site::with_groups(1);
    site.ok(&["log", "create", "orders"]);
    let folder = site.path("archive");
    site.ok(&["archive", "run", "--to", folder.to_str().expect("UTF-8"), "--once"]);
    site.wait("the archive", protects);

    let location = site.json(&["status"])["protection"][0]["location"].take();
    let shortfall = Shortfall {
        kind: "no_holds".to_owned(),
        problem: "It holds nothing.\x1b[2J\n".to_owned(),
        action: "Allow it.".to_owned(),
    };
    let archiver = ServiceReport {
        instance: 1,
        kind: ServiceKind::Archiver.into(),
        name: location.as_str().expect("a text").to_owned(),
        host: "backup-1".to_owned(),
        silent_after_ms: u64::MAX,
        shortfalls: vec![shortfall],
        ..ServiceReport::default()
    };
    // It counts as silent at once.
    let gateway =
        ServiceReport { instance: 2, kind: ServiceKind::Kafka.into(), ..ServiceReport::default() };
    send(&site, &archiver);
    send(&site, &gateway);
    assert_eq!(shortfalls(&site).expect("the archive"), ["no_holds"]);
    let shown = site.ok(&["status"]);
    assert!(shown.contains("not protecting") && shown.contains("impaired"), "{shown}");
    assert!(
        shown.contains(r"on backup-1 reports: It holds nothing.\u{1b}[2J\n Allow it."),
        "{shown}"
    );
    let on_page = page(&site, 1)["protection"][0]["problems"].to_string();
    assert!(on_page.contains("It holds nothing."), "{on_page}");

    site.wait("the alarm", |site| !service_alarms(site).is_empty());
    let text = "1 Kafka gateway is silent; 1 archiver can't do all of its work.";
    assert_eq!(service_alarms(&site), [text]);

    send(&site, &ServiceReport { shortfalls: Vec::new(), ..archiver });
    send(&site, &ServiceReport { stopped: true, ..gateway });
    assert!(protects(&site) && service_alarms(&site).is_empty());
}

/// The bound in force at a site, and the suspended one.
fn bounds(site: &Site, link: &str) -> Value {
    let status = site.quorate(&["mirror", "status", link, "--output", "json"]);
    let status: Value = serde_json::from_slice(&status.stdout).expect("a document");
    let link = &status["links"][0];
    json!([link["max_loss_ms"], link["suspended_max_loss_ms"]])
}

#[test]
fn the_bound_on_loss_returns_after_a_rejoin_and_with_a_new_source() {
    const HOUR_MS: u64 = 3_600_000;
    let [eu, us, asia] = [1, 2, 3].map(Site::with_groups);
    eu.ok(&["log", "create", "orders"]);
    for (site, link) in [(&us, "dr"), (&asia, "far")] {
        site.mirror(link, &eu, "orders").stop();
        site.ok(&["mirror", "set", link, "--from", &eu.profile, "--max-loss", "1h"]);
    }
    us.ok(&["mirror", "promote", "dr", "--force"]);
    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--discard-lost"]);
    us.ok(&["mirror", "set", "dr", "--max-age", "10m"]);
    assert_eq!(bounds(&us, "dr"), json!([0, HOUR_MS]));
    us.wait("the shortfall", is_suspended);
    let _runner = us.run("dr", &eu, &[]);
    us.wait("the link's protection", protects);
    assert_eq!(bounds(&us, "dr"), json!([HOUR_MS, null]));

    let followed = asia.ok(&["mirror", "follow", "far", "--from", &us.profile, "--discard-lost"]);
    assert!(followed.contains("--max-loss (1h 00m) is suspended"), "{followed}");
    assert_eq!(bounds(&us, "far"), json!([0, HOUR_MS]));
    let _far = asia.run("far", &us, &[]);
    us.wait("the new source's bound", |_| bounds(&us, "far") == json!([HOUR_MS, null]));
}

#[test]
fn a_suspended_bound_can_be_given_up() {
    let (eu, us) = Site::pair();
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "a", "--max-loss", "1s"]);
    us.ok(&["mirror", "promote", "dr", "--force"]);
    assert_eq!(shortfalls(&us).expect("the link"), ["behind", "max_loss_suspended"], "at once");
    assert_eq!(bounds(&us, "dr"), json!([0, 1000]));
    us.ok(&["mirror", "set", "dr", "--max-loss", "0"]);
    assert_eq!(bounds(&us, "dr"), json!([0, null]));
}

#[test]
fn a_bound_that_only_the_old_source_has_survives_a_failover_and_a_switch() {
    const HOUR_MS: u64 = 3_600_000;
    let (eu, us) = Site::pair();
    us.mirror("dr", &eu, "a").stop();
    eu.ok(&["mirror", "set", "dr", "--max-loss", "1h"]);
    let compare = |site: &Site, other: &Site| {
        text(&site.quorate(&["mirror", "status", "--other-site", &other.profile]).stdout)
    };
    let shown = compare(&us, &eu);
    assert!(shown.contains("--max-loss is none here and 1h 00m at the other site"), "{shown}");
    us.ok(&["mirror", "promote", "dr", "--force"]);
    let rejoined = eu.ok(&["mirror", "rejoin", "dr", "--from", &us.profile]);
    assert!(rejoined.contains("--max-loss (1h 00m) is suspended"), "{rejoined}");
    assert_eq!(bounds(&us, "dr"), json!([0, HOUR_MS]));
    let mut runner = us.run("dr", &eu, &[]);
    us.wait("the bound", |_| bounds(&us, "dr") == json!([HOUR_MS, null]));
    runner.stop();

    eu.ok(&["mirror", "set", "dr", "--max-loss", "0"]);
    let switched = eu.ok(&["mirror", "switch", "dr", "--from", &us.profile]);
    assert!(switched.contains("--max-loss (1h 00m), in place of its own (none)"), "{switched}");
    assert_eq!(bounds(&eu, "dr"), json!([HOUR_MS, null]));

    us.ok(&["mirror", "set", "dr", "--max-loss", "2h"]);
    us.ok(&["mirror", "promote", "dr", "--force"]);
    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile]);
    assert_eq!(bounds(&us, "dr"), json!([0, 2 * HOUR_MS]), "its own bound stays");
    let shown = compare(&us, &eu);
    assert!(shown.contains("is 2h 00m here and 1h 00m at the other site"), "{shown}");
}

#[test]
fn the_command_in_a_refused_append_lifts_the_bound() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a"]);
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "a", "--max-loss", "1ms"]);
    let append = || eu.quorate_with(&["append", "a", "--timeout", "1s"], b"1\n");
    let refusal = RefCell::new(String::new());
    eu.wait("the refusal", |_| {
        refusal.replace(text(&append().stderr));
        refusal.borrow().contains("can lift the bound")
    });
    eu.paste_ok(command_in(&refusal.borrow(), "quorate mirror set", "`"));
    assert_eq!(bounds(&eu, "dr"), json!([0, null]));
}
