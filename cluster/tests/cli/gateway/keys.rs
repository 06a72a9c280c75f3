//! Producing by key, and a topic's workers, over HTTP.

use serde_json::{Value, json};

use super::client::Gateway;
use crate::keys::{with_orders, words};

/// Of two partitions, the key `21` has the first and `abc` the second.
const RECORDS: &[u8] =
    br#"[{"key":"21","value":"a"},{"key":"abc","value":"b"},{"key":"21","value":"c"}]"#;
const JSON: (&str, &str) = ("content-type", "application/json");
const PATH: &str = "/v1/topics/orders/records";

fn post(gateway: &Gateway, path: &str, body: &Value) -> Value {
    gateway.send("POST", path, &[], body.to_string().as_bytes()).with(200)
}

#[test]
fn a_partial_append_says_so_and_its_repetition_adds_only_what_is_missing() {
    let cluster = with_orders(2);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&words("log delete orders/1 --yes"));
    let send = || gateway.send("POST", PATH, &[JSON, ("idempotency-key", "1")], RECORDS);
    assert_eq!(send().with(404)["effect"], "UNKNOWN");
    cluster.ok(&words("topic recreate orders --partition 1"));
    let partitions = send().with(200)["partitions"].take();
    assert_eq!([&partitions[0]["deduplicated"], &partitions[1]["deduplicated"]], [true, false]);
    assert_eq!(gateway.values("orders"), ["a", "c"]);
    assert_eq!(gateway.values("orders%2F1"), ["b"]);
}

#[test]
fn workers_get_pages_of_their_own_partitions_and_hand_them_over() {
    let cluster = with_orders(2);
    let gateway = Gateway::start(&cluster, &[]);
    let claim = |member: u32, mut body: Value| {
        body["member"] = format!("{member:032x}").into();
        body["lease_ms"] = 600_000.into();
        post(&gateway, "/v1/topics/orders/cursors/c/claims", &body)
    };
    cluster.wait("all for one", |_| claim(1, json!({}))["assigned"] == json!([0, 1]));
    cluster.wait("one for each", |_| claim(2, json!({}))["assigned"] == json!([1]));
    gateway.send("POST", PATH, &[JSON], RECORDS).with(200);
    let page = |member| claim(member, json!({"wait_ms": 30_000, "max_records": 1}))["page"].take();
    let first = page(1);
    let second = page(2);
    assert_eq!([&first["records"][0]["value"], &second["records"][0]["value"]], ["a", "b"]);

    let done = json!({"claim": first["claim"], "done": [0]});
    post(&gateway, "/v1/logs/orders/cursors/c/acknowledgements", &done);
    let dead = json!({"claim": second["claim"], "offset": 0, "log": "failed", "attempts": 1, "any_group": true});
    for _ in 0..2 {
        post(&gateway, "/v1/logs/orders%2F1/cursors/c/dead-letters", &dead);
    }
    assert_eq!(gateway.values("failed"), ["b"]);
    assert_eq!(cluster.json(&words("cursor show orders/1 c"))["dead_letters"], 1);

    cluster.wait("it has left", |_| claim(1, json!({"leave": true}))["unavailable"] == json!([]));
    let taken_over = page(2)["records"][0].take();
    assert_eq!((&taken_over["value"], &taken_over["deliveries"]), (&json!("c"), &json!(1)));
}
