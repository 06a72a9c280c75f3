//! Listings, tokens, errors, the status and health checks.

use std::thread;

use kafka_protocol::messages::MetadataRequest;
use serde_json::json;

use super::{fails_with, lose_group, probe, with_logs};
use crate::{
    cluster::{Cluster, text},
    gateway, kafka,
};

#[test]
fn commands_and_gateways_continue_and_name_the_group() {
    let mut cluster = with_logs();
    cluster.ok(&["access", "add", "app", "--allow", "read:*"]);
    let kafka = kafka::harness::Gateway::start(&cluster, &[]);
    lose_group(&mut cluster);
    let cluster = &cluster;
    // Each check waits for the missing group, so they run at the same time.
    let checks = [
        a_list_is_marked_as_partial,
        http_lists_in_part_only_on_request,
        a_token_is_issued_but_a_revocation_is_not_confirmed,
        the_status_says_what_is_unavailable,
        the_last_replica_stays_in_the_balancer,
    ];
    thread::scope(|scope| {
        for check in checks {
            scope.spawn(move || check(cluster));
        }
        for command in ["read", "append", "fence"] {
            let args = [command, "yonder", "--timeout", "4s"];
            scope.spawn(move || fails_with(cluster, &args, "group 2"));
        }
    });
    let topics = kafka.connect().call(9, &MetadataRequest::default().with_topics(None)).topics;
    let names: Vec<_> = topics.into_iter().map(|topic| topic.name.unwrap().to_string()).collect();
    assert_eq!(names, ["here", "yonder"]);
}

fn a_list_is_marked_as_partial(cluster: &Cluster) {
    let list = cluster.json(&["log", "list", "h"]);
    assert!(list["logs"][0]["name"] == "here" && list["missing_groups"] == json!([2]), "{list}");
    fails_with(cluster, &["log", "list", "--timeout", "2s"], "group 2 is unavailable");
    // No log with this tag can be in group 2.
    cluster.ok(&["log", "list", "{here}"]);
}

fn http_lists_in_part_only_on_request(cluster: &Cluster) {
    let gateway = gateway::client::Gateway::start(cluster, &["--timeout", "5s"]);
    let path = "/v1/logs?prefix=h&limit=1&allow_partial=true";
    let first = gateway.get(path).with(200);
    assert_eq!(first["logs"][0]["name"], "here");
    let token = first["next_page"].as_str().expect("a full page has a successor");
    let last = gateway.get(&format!("{path}&page={token}")).with(200);
    assert_eq!(last, json!({ "logs": [], "next_page": null, "missing_groups": [2] }));
    assert!(gateway.get("/v1/logs").status >= 500);
}

fn a_token_is_issued_but_a_revocation_is_not_confirmed(cluster: &Cluster) {
    let issued = cluster.quorate(&["access", "token", "app"]);
    assert!(issued.status.success() && text(&issued.stderr).contains("2, node"), "{issued:?}");
    text(&issued.stdout).parse::<quorate_client::AccessToken>().expect("a token");
    cluster.fails(&["access", "revoke", "app", "--timeout", "4s"], 3);
}

fn the_status_says_what_is_unavailable(cluster: &Cluster) {
    cluster.wait("the cause in the status", |c| {
        let status = text(&c.quorate(&["status"]).stdout);
        status.starts_with("NODE  GROUPS 0-2\n")
            && status.contains("group 2 has no majority (voters down: 4, 5)")
    });
    let leaders = cluster.json(&["leaders"]);
    assert!(leaders["leaders"][1]["group"] == 1 && leaders["missing_groups"][0] == 2, "{leaders}");
}

fn the_last_replica_stays_in_the_balancer(cluster: &Cluster) {
    cluster.wait("node 3 to serve without group 2", |c| {
        probe(c, 3, "/replica?max_lag=2s").starts_with("serve\ngroup 2 has no majority")
    });
    assert!(!probe(cluster, 3, "/readyz").starts_with("ready"));
}
