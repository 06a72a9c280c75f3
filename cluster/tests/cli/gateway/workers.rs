//! Cursors, claims, dead letters and atomic appends over HTTP.

use serde_json::{Value, json};

use super::client::{Answer, Gateway};
use crate::cluster::Cluster;

const CURSOR: &str = "/v1/logs/jobs/cursors/c";
const ATTEMPT: &str = "000102030405060708090a0b0c0d0e0f";

fn send(gateway: &Gateway, method: &str, path: &str, body: Value) -> Answer {
    gateway.send(method, path, &[], body.to_string().as_bytes())
}

fn post(gateway: &Gateway, to: &str, body: Value) -> Answer {
    send(gateway, "POST", &format!("{CURSOR}/{to}"), body)
}

/// `value:deliveries` of each record.
fn records(claim: &Value) -> String {
    let each =
        |record: &Value| format!("{}:{}", record["value"].as_str().unwrap(), record["deliveries"]);
    claim["records"].as_array().unwrap().iter().map(each).collect::<Vec<_>>().join(" ")
}

fn with_jobs() -> (Cluster, Gateway) {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    for log in ["jobs", "out"] {
        cluster.ok(&["log", "create", log]);
    }
    gateway.post("jobs", "text/plain", "a\nb\nc").with(200);
    (cluster, gateway)
}

#[test]
fn a_shared_cursor_hands_out_records_until_they_are_done_or_dead() {
    let (_cluster, gateway) = with_jobs();
    assert_eq!(post(&gateway, "claims", json!({})).with(404)["kind"], "CURSOR_NOT_FOUND");
    send(&gateway, "PUT", CURSOR, json!({"mode": "shared"})).with(201);
    let wrong = json!({"dead_letter": {"log": "typo", "attempts": 1}});
    assert_eq!(post(&gateway, "claims", wrong).with(404)["kind"], "LOG_NOT_FOUND");
    post(&gateway, "claims", json!({"max_record": 2})).with(400);

    let ask =
        json!({"attempt": ATTEMPT, "max_records": 3, "dead_letter": {"log": "out", "attempts": 1}});
    let first = post(&gateway, "claims", ask.clone()).with(200);
    assert_eq!(records(&first), "a:1 b:1 c:1");
    let claim = &first["claim"];
    post(&gateway, "acknowledgements", json!({"claim": claim, "done": [0], "state": "s"}))
        .with(200);
    let again = post(&gateway, "claims", ask.clone()).with(200);
    assert_eq!(
        (&again["claim"], &*records(&again), &again["state"]),
        (claim, "b:1 c:1", &json!("s"))
    );

    post(&gateway, "acknowledgements", json!({"claim": claim, "back": [2]})).with(200);
    let failed = json!({"claim": claim, "offset": 1, "log": "out", "attempts": 1, "error": "no"});
    for _ in 0..2 {
        post(&gateway, "dead-letters", failed.clone()).with(200);
    }
    let last = post(&gateway, "claims", ask).with(200);
    assert_eq!((&*records(&last), &last["dead_letters"][0]["offset"]), ("", &json!(2)));
    assert_eq!(gateway.values("out"), ["b", "c"]);
    let cursor = &gateway.get("/v1/logs/jobs/cursors").with(200)["cursors"][0];
    assert_eq!((&cursor["offset"], &cursor["dead_letters"]), (&json!(3), &json!(2)));
    for status in [204, 404] {
        gateway.send("DELETE", CURSOR, &[], b"").with(status);
    }
}

#[test]
fn a_claim_waits_for_records_and_results_are_appended_once() {
    let (_cluster, gateway) = with_jobs();
    let ask = json!({"attempt": ATTEMPT, "wait_ms": 60_000, "create": {"start": "end"}});
    let claim = std::thread::scope(|scope| {
        let waiting = scope.spawn(|| post(&gateway, "claims", ask).with(200));
        while gateway.get(CURSOR).status != 200 && !waiting.is_finished() {}
        gateway.post("jobs", "text/plain", "d").with(200);
        waiting.join().unwrap()
    });
    assert_eq!((&*records(&claim), &claim["mode"]), ("d:1", &json!("ordered")));
    assert!(post(&gateway, "claims", json!({"wait_ms": 50})).with(200)["claim"].is_null());

    let ack = json!({"log": "jobs", "cursor": "c", "claim": claim["claim"], "done": [3]});
    let step = json!({"parts": [{"log": "out", "records": [{"value": {"n": 1}}]}], "acknowledgements": [ack]});
    let append = |key| {
        gateway.send(
            "POST",
            "/v1/appends?receipt=true",
            &[("idempotency-key", key)],
            step.to_string().as_bytes(),
        )
    };
    for repeated in [false, true] {
        let answer = append("one").with(200);
        assert_eq!(
            (&answer["parts"][0]["deduplicated"], &answer["durable_on"]),
            (&json!(repeated), &json!([1]))
        );
    }
    assert_eq!(append("two").with(409)["kind"], "ALREADY_ACKNOWLEDGED");
    send(&gateway, "PUT", CURSOR, json!({"to": 3})).with(200);
    assert_eq!(append("three").with(409)["kind"], "CLAIM_LOST");
    assert_eq!(gateway.values("out"), [r#"{"n":1}"#]);
}

#[test]
fn an_atomic_append_is_refused_as_a_whole_when_one_log_is_fenced() {
    let (_cluster, gateway) = with_jobs();
    let epoch = &gateway.send("POST", "/v1/logs/out/fence", &[], b"").with(200)["writer_epoch"];
    let both = |epoch: &Value, records: Value| {
        let parts = json!([{"log": "jobs", "records": ["d"]}, {"log": "out", "records": records, "writer_epoch": epoch}]);
        send(&gateway, "POST", "/v1/appends", json!({"parts": parts}))
    };
    assert_eq!(both(&Value::Null, json!(["x"])).with(412)["kind"], "FENCED");
    assert!(
        both(epoch, json!([{"id": 1}])).with(400)["detail"]
            .as_str()
            .unwrap()
            .starts_with("part 2: ")
    );
    assert_eq!(both(epoch, json!(["x"])).with(200)["parts"][0]["first_offset"], 3);
}

#[test]
fn put_and_patch_change_only_the_limits_that_they_name() {
    let (_cluster, gateway) = with_jobs();
    let set = |method, limits: Value| {
        send(&gateway, method, "/v1/logs/jobs", json!({"retention": limits})).with(200)
    };
    set(
        "PUT",
        json!({"max_records": 3, "max_bytes": 999, "on_full": "refuse_appends", "trim_acknowledged": true}),
    );
    for (method, max_records) in [("PUT", 9), ("PATCH", 10)] {
        let log = set(method, json!({"max_records": max_records, "max_bytes": null}));
        let expected = json!({
            "max_age_ms": null, "max_bytes": null, "max_records": max_records,
            "on_full": "refuse_appends", "delete_idle_ms": null, "trim_acknowledged": true,
        });
        assert_eq!(log["retention"], expected, "{method}");
    }
    assert_eq!(
        set("PUT", json!({"on_full": "trim_oldest"}))["retention"]["on_full"],
        "trim_oldest"
    );
    assert_eq!(set("PUT", Value::Null)["retention"], Value::Null);

    for (change, expected) in [
        (json!({"max_bytes": 5}), json!({"max_bytes": 5, "max_age_ms": null})),
        (json!({"max_age_ms": 7}), json!({"max_bytes": 5, "max_age_ms": 7})),
        (json!({"max_bytes": null}), json!({"max_bytes": null, "max_age_ms": 7})),
    ] {
        let path = "/v1/logs/jobs/cursors/held";
        send(&gateway, "PUT", path, json!({"hold": change}));
        assert_eq!(gateway.get(path).with(200)["hold"], expected);
    }
    send(&gateway, "PATCH", "/v1/logs/typo", json!({})).with(404);
}
