//! Tables: their limits, single rows with their conditions, and atomic appends.

use serde_json::{Value, json};

use super::client::{Answer, Gateway};
use crate::cluster::Cluster;

/// The table `t/u`.
pub const TABLE: &str = "/v1/logs/t%2Fu";

/// A node and a gateway, with an empty [`TABLE`].
pub fn with_table() -> (Cluster, Gateway) {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    // A new cluster takes a moment to reach the format level.
    cluster.wait("the format level", |_| {
        let answer = gateway.send("PUT", TABLE, &[], br#"{"table": {}}"#);
        assert!(answer.status < 300 || answer.status > 500, "{}", answer.json());
        answer.status < 300
    });
    (cluster, gateway)
}

/// A request for a row of [`TABLE`]. The key is percent-encoded.
#[track_caller]
pub fn row(
    gateway: &Gateway,
    method: &str,
    key: &str,
    headers: &[(&str, &str)],
    value: &str,
) -> Answer {
    gateway.send(method, &format!("{TABLE}/row?key={key}"), headers, value.as_bytes())
}

#[track_caller]
fn etag(answer: &Answer) -> String {
    answer.header("etag").unwrap_or_else(|| panic!("no ETag: {answer:?}")).to_owned()
}

#[test]
fn limits_change_only_if_they_are_named() {
    let (_cluster, gateway) = with_table();
    let set = |method, log, table: Value| {
        gateway.send(method, log, &[], json!({ "table": table }).to_string().as_bytes())
    };
    set("PATCH", TABLE, json!({ "max_bytes": 50 })).with(200);
    set("PUT", TABLE, json!({ "keep_deletions_ms": 60_000 })).with(200);
    assert_eq!(
        set("PUT", TABLE, json!({})).with(200)["table"],
        json!({ "keys": 0, "bytes": 0, "max_bytes": 50, "keep_deletions_ms": 60_000, "incomplete": false })
    );
    let large = "v".repeat(60);
    assert_eq!(row(&gateway, "PUT", "k", &[], &large).with(507)["kind"], "TABLE_FULL");
    set("PATCH", TABLE, json!({ "max_bytes": null })).with(200);
    row(&gateway, "PUT", "k", &[], &large).with(200);
    for wrong in [json!(null), json!(true), json!({ "max_bytes": 0 }), json!({ "max_keys": 1 })] {
        set("PATCH", TABLE, wrong).with(400);
    }
    assert_eq!(
        set("PUT", "/v1/logs/new", json!({ "max_bytes": 9 })).with(201)["table"]["max_bytes"],
        9
    );

    assert_eq!(gateway.send("PUT", "/v1/logs/l", &[], b"").with(201)["table"], Value::Null);
    assert_eq!(set("PUT", "/v1/logs/l", json!({})).with(409)["kind"], "LOG_EXISTS");
    set("PATCH", "/v1/logs/l", json!({})).with(400);
    for method in ["GET", "PUT", "DELETE"] {
        assert_eq!(
            gateway.send(method, "/v1/logs/l/row?key=k", &[], b"").with(400)["kind"],
            "INVALID"
        );
    }
    assert_eq!(gateway.get("/v1/logs/l").with(200)["next_offset"], 0);
}

#[test]
fn any_bytes_are_a_key() {
    let (_cluster, gateway) = with_table();
    let longest = "%ff".repeat(4096);
    let keys = [
        "",
        ".",
        "..",
        "a/b",
        "a%252Fb",
        "a+b",
        "a%2Bb",
        "%00",
        "%fe",
        "%ff",
        "%EF%BF%BD",
        &longest,
    ];
    for key in keys {
        row(&gateway, "PUT", key, &[], key).with(200);
    }
    for key in keys {
        let answer = row(&gateway, "GET", key, &[], "");
        assert_eq!((answer.status, &answer.body[..]), (200, key.as_bytes()));
        row(&gateway, "DELETE", key, &[], "").with(200);
        assert_eq!(row(&gateway, "GET", key, &[], "").with(404)["kind"], "KEY_NOT_FOUND");
    }
    let too_long = row(&gateway, "PUT", &"k".repeat(4097), &[], "v").json();
    assert_eq!((&too_long["kind"], &too_long["effect"]), (&json!("INVALID"), &json!("NONE")));
    row(&gateway, "PUT", "100%", &[], "v").with(400);
    gateway.send("DELETE", &format!("{TABLE}/row"), &[], b"").with(400);
    assert_eq!(gateway.get("/v1/logs/missing/row?key=k").with(404)["kind"], "LOG_NOT_FOUND");
}

#[test]
fn an_etag_names_one_version_of_one_table() {
    let (_cluster, gateway) = with_table();
    let absent = [("if-none-match", "*")];
    let first = etag(&row(&gateway, "PUT", "%ff", &absent, "1"));
    let problem = row(&gateway, "PUT", "%ff", &absent, "2").with(412);
    assert_eq!((&problem["key_base64"], &problem["key_offset"]), (&json!("/w=="), &json!(0)));
    assert_eq!(etag(&row(&gateway, "GET", "%ff", &[], "")), first);
    assert_eq!(row(&gateway, "GET", "%ff", &[("if-none-match", &first)], "").status, 304);

    let (old, second) =
        ([("if-match", &*first)], row(&gateway, "PUT", "%ff", &[("if-match", &first)], "2"));
    for method in ["GET", "PUT", "DELETE"] {
        assert_eq!(row(&gateway, method, "%ff", &old, "").with(412)["kind"], "KEY_MISMATCH");
    }
    assert_eq!(row(&gateway, "GET", "%ff", &[("if-none-match", &first)], "").body, b"2");
    for wrong in [
        &[("if-match", "")][..],
        &[("if-match", "*"), ("if-none-match", "*")],
        &[("if-none-match", &first)],
        &[old[0], absent[0]],
        &[old[0], ("quorate-incarnation", "1")],
    ] {
        row(&gateway, "PUT", "%ff", wrong, "3").with(400);
    }
    row(&gateway, "DELETE", "%ff", &[("if-match", &etag(&second))], "").with(200);

    // The row of the new table has the same offset as the first one.
    gateway.send("DELETE", TABLE, &[], b"").with(204);
    gateway.send("PUT", TABLE, &[], br#"{"table": {}}"#).with(201);
    assert_eq!(row(&gateway, "PUT", "%ff", &[], "new").with(200)["first_offset"], 0);
    assert_eq!(row(&gateway, "PUT", "%ff", &old, "3").with(412)["kind"], "LOG_RECREATED");
    assert_eq!(row(&gateway, "GET", "%ff", &[("if-none-match", &first)], "").body, b"new");
}

#[test]
fn a_repeated_write_gets_its_first_answer() {
    let (_cluster, gateway) = with_table();
    let create = [("idempotency-key", "create"), ("if-none-match", "*")];
    let tag = etag(&row(&gateway, "PUT", "k", &create, "1"));
    let delete = [("idempotency-key", "delete"), ("if-match", &*tag)];
    row(&gateway, "DELETE", "k", &delete, "").with(200);
    row(&gateway, "PUT", "k", &[], "2").with(200);

    let again = row(&gateway, "PUT", "k", &create, "1");
    assert_eq!((etag(&again), &again.with(200)["deduplicated"]), (tag.clone(), &json!(true)));
    assert_eq!(row(&gateway, "DELETE", "k", &delete, "").with(200)["deduplicated"], true);
    assert_eq!(row(&gateway, "PUT", "other", &create, "1").with(422)["kind"], "SEQUENCE_REUSED");
    row(&gateway, "PUT", "k", &[("idempotency-key", "")], "3").with(400);
    assert_eq!(row(&gateway, "GET", "k", &[], "").body, b"2");
}

#[test]
fn a_key_without_a_row_has_a_state_too() {
    let (_cluster, gateway) = with_table();
    let written = row(&gateway, "PUT", "k&ack=all&receipt=true", &[], "v");
    assert_eq!(written.json()["durable_on"], json!([1]));
    let bookmark = written.header("quorate-bookmark").unwrap();
    let position = [("quorate-position", written.header("quorate-position").unwrap())];
    for (key, status) in [("k", 200), ("missing", 404)] {
        let answer = row(
            &gateway,
            "GET",
            &format!("{key}&max_staleness=1m&bookmark={bookmark}"),
            &position,
            "",
        );
        assert_eq!((answer.status, answer.header("quorate-bookmark")), (status, Some(bookmark)));
        assert!(answer.header("quorate-age-ms").is_some(), "{answer:?}");
    }
}

#[test]
fn a_key_condition_guards_all_parts_of_an_atomic_append() {
    let (_cluster, gateway) = with_table();
    gateway.send("PUT", "/v1/logs/%7Bb%7D:t", &[], br#"{"table": {}}"#).with(201);
    gateway.send("PUT", "/v1/logs/%7Bb%7D:l", &[], b"").with(201);
    let send = |parts: Value| {
        gateway.send("POST", "/v1/appends", &[], json!({ "parts": parts }).to_string().as_bytes())
    };
    let append = |keys: Value| {
        let records = json!([{ "key": "a", "value": "v" }]);
        send(
            json!([{ "log": "{b}:l", "records": ["x"] }, { "log": "{b}:t", "records": records, "keys": keys }]),
        )
    };
    append(json!([{ "key": "a", "offset": null }])).with(200);
    let problem =
        append(json!([{ "key": "a", "offset": 0 }, { "key": "b", "offset": 0 }])).with(412);
    assert_eq!((&problem["key"], &problem["key_offset"]), (&json!("b"), &Value::Null));
    for wrong in [json!({ "key": "b" }), json!({ "offset": 0 })] {
        append(json!([wrong])).with(400);
    }
    send(json!([{ "log": "{b}:l", "table": true, "records": [{ "key": "a", "value": "v" }] }]))
        .with(400);
    append(json!([{ "key_base64": "YQ==", "offset": 0 }])).with(200);
    assert_eq!(gateway.values("%7Bb%7D:l"), ["x", "x"]);
}

#[test]
fn keys_expire_and_are_deleted_by_prefix() {
    let (cluster, gateway) = with_table();
    for key in ["a/1&ttl=never", "a/2&ttl=1h", "b&ttl=1h", "own&ttl=1ms", "default"] {
        row(&gateway, "PUT", key, &[], "v").with(200);
    }
    for wrong in ["k&ttl=0s", "k&ttl=30", "k&ttl=soon"] {
        row(&gateway, "PUT", wrong, &[], "v").with(400);
    }
    gateway.send("PATCH", TABLE, &[], br#"{"table": {"default_ttl_ms": 1}}"#).with(200);
    cluster.wait("expiry", |_| gateway.get(TABLE).with(200)["table"]["keys"] == 3);
    let scan = format!("{TABLE}/rows?reverse=true&keys_only=true&limit=2");
    let first = gateway.get(&scan).with(200);
    let second =
        gateway.get(&format!("{scan}&page={}", first["next_page"].as_str().unwrap())).with(200);
    let rows = [&first, &second].into_iter().flat_map(|page| page["rows"].as_array().unwrap());
    let rows: Value = rows.map(|row| json!([row["key"], row["ttl_ms"], row["value"]])).collect();
    assert_eq!(rows, json!([["b", 3_600_000, null], ["a/2", 3_600_000, null], ["a/1", 0, null]]));

    let delete = |query| gateway.send("DELETE", &format!("{TABLE}/rows{query}"), &[], b"");
    for wrong in ["", "?prefix=", "?prefix=a&all=true"] {
        delete(wrong).with(400);
    }
    assert_eq!(delete("?prefix=a/").with(200)["deleted"], 2);
    assert_eq!(delete("?all=true").with(200)["deleted"], 1);
}

#[test]
fn a_write_can_require_any_row_also_of_a_table_that_it_does_not_change() {
    let (cluster, gateway) = with_table();
    gateway.send("PUT", "/v1/logs/l", &[], b"").with(201);
    let guarded = |offset: Value| {
        let guard = json!({ "log": "t/u", "keys": [{ "key": "k", "offset": offset }] });
        let body = json!({ "parts": [guard, { "log": "l", "records": ["x"] }] });
        gateway.send("POST", "/v1/appends", &[], body.to_string().as_bytes())
    };
    row(&gateway, "PUT", "k", &[("if-match", "*")], "1").with(412);
    guarded(json!("any")).with(412);
    row(&gateway, "PUT", "k", &[], "1").with(200);
    guarded(json!(0)).with(200);
    row(&gateway, "PUT", "k", &[("if-match", "*")], "2").with(200);
    guarded(json!(0)).with(412);
    guarded(json!("any")).with(200);
    assert_eq!((cluster.next_offset("t/u"), cluster.next_offset("l")), (2, 2));
}
