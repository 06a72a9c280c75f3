//! Managing topics over HTTP.

use serde_json::{Value, json};

use super::client::{Answer, Gateway};
use crate::cluster::Cluster;

const ORDERS: &str = "/v1/topics/orders";

fn send(gateway: &Gateway, method: &str, body: Value) -> Answer {
    gateway.send(method, ORDERS, &[], body.to_string().as_bytes())
}

fn with_topic() -> (Cluster, Gateway) {
    let cluster = Cluster::another(4);
    let gateway = Gateway::start(&cluster, &[]);
    let topic = json!({"partitions": 3, "settings": {"retention.ms": 3_600_000}});
    send(&gateway, "PUT", topic.clone()).with(201);
    send(&gateway, "PUT", topic).with(200);
    (cluster, gateway)
}

#[test]
fn a_topic_is_created_grown_listed_and_deleted_whole() {
    let (_cluster, gateway) = with_topic();
    assert_eq!(send(&gateway, "PUT", json!({"partitions": 5})).with(409)["kind"], "LOG_EXISTS");
    for wrong in [
        json!({"partitions": 2, "settings": {"retention.ms": null}}),
        json!({"partitions": 9, "settings": {"retention": "1"}}),
        json!({"partitions": 0}),
        json!({"partition": 9}),
    ] {
        send(&gateway, "PATCH", wrong).with(400);
    }
    let grown = send(&gateway, "PATCH", json!({"partitions": 5})).with(200);
    assert_eq!(grown["partitions"][4]["log"]["retention"]["max_age_ms"], 3_600_000);
    let reset = send(&gateway, "PATCH", json!({"settings": {"retention.ms": null}})).with(200);
    assert_eq!(reset["partitions"][4]["log"]["retention"], Value::Null);

    let listed = gateway.get("/v1/topics?prefix=ord").with(200);
    assert_eq!(listed["topics"].as_array().unwrap().len(), 1);
    assert_eq!(listed["topics"][0]["partition_count"], 5);
    gateway.send("DELETE", "/v1/topics/orders%2F1", &[], b"").with(400);
    assert_eq!(gateway.send("DELETE", ORDERS, &[], b"").status, 204);
    gateway.get(ORDERS).with(404);
    assert_eq!(gateway.get("/v1/logs?prefix=orders").with(200)["logs"], json!([]));
}

#[test]
fn a_description_has_the_lag_and_names_a_lost_partition() {
    let (cluster, gateway) = with_topic();
    for log in ["orders", "orders/2"] {
        assert!(cluster.quorate_with(&["append", log], b"a\nb\nc\n").status.success());
    }
    cluster.ok(&["cursor", "move", "orders", "billing", "--to", "2", "--partition", "0"]);
    assert_eq!(gateway.get(ORDERS).with(200)["consumer_groups"][0]["lag"], 4);

    assert_eq!(gateway.send("DELETE", "/v1/logs/orders%2F2", &[], b"").status, 204);
    let damaged = send(&gateway, "PUT", json!({"partitions": 3})).with(200);
    assert_eq!(damaged["partitions"][2]["state"], "lost");
    assert_eq!(damaged["uncounted_partitions"], json!([2]));
    let route = |partition: u32| gateway.get(&format!("{ORDERS}/route?partition={partition}"));
    assert_eq!(route(1).with(200)["log"], "orders/1");
    assert!(route(2).with(404)["detail"].as_str().unwrap().contains("is lost"));
}
