//! What the status page shows of topics and gateways.

use serde_json::{Value, json};

use super::harness::Gateway;
use crate::{
    cluster::{Cluster, TIMEOUT},
    passing_time::{HOUR, MINUTE, Time},
    placement_status::page,
    sites::block_on,
};

#[test]
fn the_page_adds_up_the_lag_of_a_topic_and_notices_that_the_only_gateway_is_down() {
    let cluster = Cluster::another(4);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic("orders", 6, &[]);
    for log in ["orders", "orders/1", "orders/4"] {
        assert!(cluster.quorate_with(&["append", log], b"a\nb\nc\n").status.success());
    }
    cluster.ok(&["cursor", "move", "orders", "billing", "--to", "2", "--partition", "0"]);
    cluster.ok(&["cursor", "move", "orders/4", "billing", "--to", "end"]);
    cluster.wait("the page shows the topic", |cluster| {
        let topic = &page(cluster, 1)["topics"]["top"][0];
        topic["partitions"] == 6
            && topic["counted"] == 6
            && topic["consumers"] == json!([{"cursor": "billing", "behind_records": 4}])
    });

    let address = gateway.address.clone();
    let shows = |cluster: &Cluster, up: bool| {
        page(cluster, 1)["kafka_gateways"] == json!([{"id": 1, "address": address, "up": up}])
    };
    cluster.wait("the gateway is up", |cluster| shows(cluster, true));
    drop(gateway);
    cluster.wait("the gateway is down", |cluster| shows(cluster, false));
}

#[test]
fn a_gateway_that_was_shut_down_leaves_the_page_until_it_returns() {
    let cluster = Cluster::of(1);
    let mut gateway = Gateway::start(&cluster, &[]);
    let address = gateway.address.clone();
    let listed = |up: bool| json!([{"id": 1, "address": address, "up": up}]);
    let wait_for = |what: &str, wanted: Value| {
        cluster.wait(what, |cluster| page(cluster, 1)["kafka_gateways"] == wanted);
    };
    wait_for("the gateway is up", listed(true));
    assert!(block_on(gateway.process.stop(TIMEOUT)).unwrap().success());
    wait_for("the gateway has left", json!([]));

    gateway.restart(&cluster);
    wait_for("the gateway is back", listed(true));
    drop(gateway);
    wait_for("a crash is shown again", listed(false));
}

#[test]
fn a_gateway_that_does_not_return_is_forgotten_after_an_hour() {
    let mut cluster = Cluster::of(1);
    let time = Time::of(&mut cluster);
    let [first, second, third] = [(); 3].map(|()| Gateway::start(&cluster, &[]));
    let listed = |cluster: &Cluster| page(cluster, 1)["kafka_gateways"].as_array().unwrap().len();
    let cursors = |cluster: &Cluster| {
        let all = cluster.json(&["cursor", "list", "_kafka/brokers"]);
        let names = all["cursors"].as_array().unwrap().iter().map(|cursor| &cursor["name"]);
        names.map(|name| name.as_str().unwrap()).collect::<Vec<_>>().join(" ")
    };
    drop(first);
    cluster
        .wait("the others to notice", |_| [&second, &third].map(|it| it.brokers().len()) == [2, 2]);
    assert_eq!(listed(&cluster), 3);
    time.skip(HOUR + MINUTE);
    cluster.wait("the deletion", |cluster| cursors(cluster) == "2 3 options-2 options-3");
    cluster.wait("the page to have the others", |cluster| listed(cluster) == 2);

    // No gateway is left to delete these.
    drop([second, third]);
    time.skip(HOUR + MINUTE);
    cluster.wait("an empty list", |cluster| listed(cluster) == 0);
    cluster.wait("no services", |cluster| !cluster.ok(&["status"]).contains("kafka"));
}

#[test]
fn the_page_shows_the_lag_of_a_topic_with_many_consumer_groups() {
    let cluster = Cluster::of(1);
    cluster.ok(&["topic", "create", "orders", "--partitions", "1"]);
    assert!(cluster.quorate_with(&["append", "orders"], b"a\nb\nc\n").status.success());
    for n in 0..110 {
        cluster.ok(&["cursor", "move", "orders", &format!("group-{n}"), "--to", "end"]);
    }
    // By its name, the slowest one is the last.
    cluster.ok(&["cursor", "move", "orders", "slow", "--to", "1"]);
    cluster.wait("the page shows the slowest consumer", |cluster| {
        let slowest = &page(cluster, 1)["topics"]["top"][0]["consumers"][0];
        *slowest == json!({"cursor": "slow", "behind_records": 2})
    });
}
