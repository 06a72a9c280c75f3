//! Reading whole topics, listing cursors and scheduling records over HTTP, in pages.

use serde_json::{Value, json};

use super::client::{Answer, Gateway};
use crate::cluster::Cluster;

const TOPIC: &str = "/v1/topics/users";
const JSON: (&str, &str) = ("content-type", "application/json");

fn send(gateway: &Gateway, method: &str, path: &str, body: &Value) -> Value {
    gateway.send(method, path, &[JSON], body.to_string().as_bytes()).with(200)
}

/// A compacted topic. Its first partition has the keys `eve` and `cy`, and its second `ada`.
fn with_users() -> (Cluster, Gateway) {
    let cluster = Cluster::another(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["topic", "create", "users", "--partitions", "2", "--table"]);
    let records = ["cy", "eve", "cy", "ada"].map(|key| json!({"key": key, "value": key}));
    send(&gateway, "POST", &format!("{TOPIC}/records"), &json!(records));
    (cluster, gateway)
}

/// One field of all items of a list, which is fetched with one item on each page.
fn paged(gateway: &Gateway, path: &str, list: &str, field: &str) -> Vec<Value> {
    let mut all = Vec::new();
    let mut target = format!("{path}limit=1");
    loop {
        let page = gateway.get(&target).with(200);
        all.extend(page[list].as_array().expect("a list").iter().map(|item| item[field].clone()));
        match page["next_page"].as_str().filter(|_| page["at_end"] != true) {
            Some(next) => target = format!("{path}limit=1&page={next}"),
            None => return all,
        }
    }
}

#[test]
fn pages_of_a_topic_have_each_record_row_and_cursor_once() {
    let (_cluster, gateway) = with_users();
    let keys = |path: &str, list| paged(&gateway, &format!("{TOPIC}/{path}"), list, "key");
    assert_eq!(keys("records?", "records"), ["cy", "eve", "cy", "ada"]);
    assert_eq!(keys("records?last=1&", "records"), ["cy", "ada"]);
    assert_eq!(keys("rows?", "rows"), ["ada", "cy", "eve"]);
    assert_eq!(keys("rows?reverse=true&keys_only=true&", "rows"), ["eve", "cy", "ada"]);
    for wrong in ["records?from=1", "records?from=end&last=1", "records?page=x", "rows?page=*"] {
        gateway.get(&format!("{TOPIC}/{wrong}")).with(400);
    }

    let beyond = gateway.get("/v1/logs/users/row?key=cy&partition=9").with(404);
    assert_eq!(beyond["advice"], "GET /v1/topics/NAME shows which partitions the topic has");

    let rewound = send(&gateway, "PUT", &format!("{TOPIC}/cursors/c"), &json!({"to": "end"}));
    assert_eq!(rewound["partitions"][1], json!({"partition": 1, "offset": 1}));
    assert_eq!(paged(&gateway, "/v1/cursors?topic=users&", "cursors", "log"), ["users", "users/1"]);
    gateway.get("/v1/cursors?topic=users&log_prefix=u").with(400);
}

#[test]
fn readers_and_a_topics_worker_get_the_compacted_records() {
    let (cluster, gateway) = with_users();
    cluster.ok(&["log", "trim", "users", "--partition", "0", "--before", "3"]);
    for (start, first) in [("", 1), ("&from=2", 2)] {
        let read = gateway.get(&format!("/v1/logs/users/records?partition=0{start}"));
        assert_eq!(read.with(200)[0]["offset"], first);
    }
    gateway.get("/v1/logs/users/records?partition=0&from=2&compacted=false").with(410);

    gateway.send("PUT", "/v1/logs/users%2F1/cursors/c", &[], br#"{"to": "end"}"#).with(201);
    let claim = json!({"member": format!("{:032x}", 1), "wait_ms": 30_000});
    let page = send(&gateway, "POST", &format!("{TOPIC}/cursors/c/claims"), &claim)["page"].take();
    assert_eq!([&page["records"][0]["offset"], &page["records"][1]["offset"]], [1, 2]);
    assert_eq!(page["missed"], Value::Null);
}

#[test]
fn an_etag_does_not_match_the_same_offset_in_another_partition() {
    let cluster = Cluster::another(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["topic", "create", "users", "--partitions", "2", "--table"]);
    let row = "/v1/logs/users/row?key=ada";
    let tag_of = |answer: Answer| answer.header("etag").expect("a tag").to_owned();
    let put_if = |tag: &str| gateway.send("PUT", row, &[("if-match", tag)], b"changed");
    let misplaced = tag_of(gateway.send("PUT", &format!("{row}&partition=0"), &[], b"first"));
    assert_eq!(tag_of(gateway.get(row)), misplaced);
    gateway.send("DELETE", row, &[], b"").with(200);
    let moved = tag_of(gateway.send("PUT", &format!("{row}&partition=1"), &[], b"second"));
    assert_eq!(tag_of(gateway.get(row)), moved);

    // The two tags then differ only in their partition, as they can in a cluster with several groups.
    let stale = moved.replace("-1\"", "-0\"");
    for wrong in [&misplaced, &stale] {
        put_if(wrong).with(412);
        gateway.send("GET", row, &[("if-match", wrong)], b"").with(412);
    }
    let changed = tag_of(put_if(&moved));
    let released = changed.replace("-1\"", "\"");
    assert_eq!(gateway.send("GET", row, &[("if-none-match", &released)], b"").status, 304);
}

#[test]
fn scheduled_records_are_listed_in_pages_and_a_repetition_gets_the_same_id() {
    let cluster = Cluster::another(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["topic", "create", "jobs", "--partitions", "2"]);
    let path = "/v1/logs/jobs/scheduled";
    let post = |query: &str, body: &[u8]| {
        gateway.send("POST", &format!("{path}?{query}"), &[JSON, ("idempotency-key", query)], body)
    };
    let drawn = post("after=3d", br#""v""#).with(200);
    assert_eq!(post("after=3d", br#""v""#).with(200), drawn);
    post("at=2100-01-01T00:00:00Z&id=z", br#"{"key": "k", "value": "v"}"#).with(200);
    post("after=1h", br#"["one", "two"]"#).with(400);
    let ids = paged(&gateway, &format!("{path}?"), "scheduled", "id");
    assert_eq!(ids, [drawn["id"].clone(), json!("z")]);
    assert_eq!(
        gateway.send("DELETE", &format!("{path}?id=z"), &[], b"").with(200)["cancelled"],
        true
    );
}
