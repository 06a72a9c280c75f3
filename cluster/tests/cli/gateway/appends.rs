//! Appending and reading, and the settings of logs.

use std::{
    io::{Read as _, Write as _},
    thread,
    time::{Duration, Instant},
};

use serde_json::json;

use super::client::Gateway;
use crate::cluster::{Cluster, text};

const TEXT: &str = "text/plain";
const JSON: &str = "application/json";

#[test]
fn records_come_back_as_they_were_sent() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    assert_eq!(gateway.get("/v1/logs/l").with(404)["kind"], "LOG_NOT_FOUND");
    assert_eq!(gateway.send("PUT", "/v1/logs/l", &[], b"").with(201)["name"], "l");

    // A text file as Windows saves it, JSON, and bytes that are no text.
    let appended = gateway.post("l", TEXT, "\u{feff}größer\r\nzwei\r\n").with(200);
    assert_eq!((&appended["first_offset"], &appended["next_offset"]), (&json!(0), &json!(2)));
    let full = json!({
        "value": "drei", "key": "k", "headers": [{"name": "h", "value_base64": "/w=="}],
    });
    gateway.post("l", JSON, json!([full, {"value_base64": "AP8="}, "fünf"]).to_string()).with(200);
    gateway.post("l", "application/octet-stream", b"s\r\n\xff").with(200);

    let answer = gateway.get("/v1/logs/l/records?from=0");
    assert_eq!(answer.header("quorate-next-offset"), Some("6"));
    assert!(answer.header("quorate-age-ms").is_some_and(|age| age.parse::<u64>().is_ok()));
    let mut records = answer.json();
    for (offset, record) in (0_u64..).zip(records.as_array_mut().unwrap()) {
        let record = record.as_object_mut().unwrap();
        assert_eq!(record.remove("offset"), Some(offset.into()));
        assert!(record.remove("timestamp_ms").is_some_and(|time| time.is_u64()));
    }
    // For each record, whether it is text.
    let want = json!([
        {"value": "größer"}, {"value": "zwei"}, full, {"value_base64": "AP8="}, {"value": "fünf"},
        {"value_base64": "cw0K/w=="},
    ]);
    assert_eq!(records, want);
    assert_eq!(
        cluster.ok(&["read", "l", "--limit", "2"]),
        "größer\nzwei\n",
        "the SDK sees the same"
    );

    // What was read can be sent to another log, from here and from the command line.
    gateway.send("PUT", "/v1/logs/copy", &[], b"").with(201);
    gateway.post("copy", JSON, &answer.body).with(200);
    gateway
        .post("copy", "application/x-ndjson", cluster.ok(&["read", "l", "--format", "json"]))
        .with(200);
    let copy = gateway.get("/v1/logs/copy/records").with(200);
    let copied: Vec<_> =
        copy.as_array().unwrap().iter().map(|r| (&r["value"], &r["headers"])).collect();
    assert_eq!((copied.len(), &copied[..6]), (12, &copied[6..]));

    let output =
        cluster.quorate_with(&["append", "back", "--create", "--format", "json"], &answer.body);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(cluster.ok_bytes(&["read", "back"]), cluster.ok_bytes(&["read", "l"]));

    let page = gateway.get("/v1/logs/l/records?last=3&limit=2");
    assert_eq!(
        (page.header("quorate-next-offset"), page.json().as_array().unwrap().len()),
        (Some("5"), 2)
    );
    assert_eq!(gateway.get("/v1/logs/l/records?from=7").with(416)["next_offset"], 6);
}

#[test]
fn json_events_get_their_keys() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    let post = |query: &str, encoding: &str, body: &[u8]| {
        let headers = [("content-type", JSON), ("content-encoding", encoding)];
        gateway.send("POST", &format!("/v1/logs/l/records?{query}"), &headers, body)
    };
    post("", "identity", br#"{"key": "7", "value": {"id": 7}}"#).with(200);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(br#"[{"id":7}]"#).unwrap();
    post("key_field=id", "gzip", &gzip.finish().unwrap()).with(200);
    let problem = post("key_field=id", "identity", b"{\"id\":7}\n{}").with(400);
    assert!(problem["detail"].as_str().unwrap().starts_with("line 2: the key field"), "{problem}");
    post("key_field=id&format=records", "identity", b"{\"id\":7}").with(400);

    let records = gateway.get("/v1/logs/l/records").with(200);
    let records = records.as_array().unwrap().iter().map(|r| json!([r["key"], r["value"]]));
    assert_eq!(records.collect::<Vec<_>>(), vec![json!(["7", "{\"id\":7}"]); 2]);
}

#[test]
fn slow_senders_do_not_block_others() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    let start = |length: &str| {
        let mut stream = gateway.connect();
        let head = format!(
            "POST /v1/logs/l/records HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\n\
             content-type: {JSON}\r\n{length}\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).unwrap();
        // The gateway sends this when it starts to read the body.
        let mut status = [0; 12];
        stream.read_exact(&mut status).unwrap();
        assert_eq!(&status, b"HTTP/1.1 100");
        stream
    };
    let began = Instant::now();
    let lengths = ["transfer-encoding: chunked", "content-length: 16000000"];
    let _slow: Vec<_> = lengths.into_iter().cycle().take(40).map(start).collect();
    gateway.post("l", TEXT, "x".repeat(500_000)).with(200);
    assert!(began.elapsed() < Duration::from_secs(25), "it waited for silent senders to time out");
}

#[test]
fn a_name_may_have_slashes() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    for (path, name) in [("orders%2Feu", "orders/eu"), ("a%2Frecords", "a/records"), ("a", "a")] {
        gateway.send("PUT", &format!("/v1/logs/{path}"), &[], b"").with(201);
        gateway.post(path, TEXT, name).with(200);
    }
    assert_eq!(cluster.ok(&["read", "orders/eu"]), "orders/eu\n");
    assert_eq!(
        (gateway.values("a%2Frecords"), gateway.values("a")),
        (vec!["a/records".into()], vec!["a".into()])
    );
    let advice = gateway.get("/v1/logs/orders/eu/records").with(404)["advice"].to_string();
    assert!(advice.contains("write / as %2F"), "{advice}");
    assert_eq!(
        gateway.send("PUT", "/v1/logs/no%20spaces", &[], b"").with(400)["limit"]["name"],
        "log_name"
    );

    let (mut names, mut next) = (Vec::new(), Some(String::new()));
    while let Some(page) = next {
        let page = gateway.get(&format!("/v1/logs?prefix=a&limit=1&page={page}")).with(200);
        let logs = page["logs"].as_array().expect("an array").iter();
        names.extend(logs.map(|log| log["name"].as_str().expect("text").to_owned()));
        next = page["next_page"].as_str().map(|next| next.replace('/', "%2F"));
    }
    assert_eq!(names, ["a", "a/records"]);

    assert_eq!(
        gateway.send("DELETE", "/v1/logs/a", &[("quorate-incarnation", "1")], b"").status,
        412
    );
    assert_eq!(gateway.send("DELETE", "/v1/logs/a", &[], b"").status, 204);
    assert_eq!(gateway.get("/v1/logs/a").status, 404);
    assert_eq!(gateway.get("/v1/logs/a%2Frecords").status, 200);
    assert_eq!(gateway.send("DELETE", "/v1/logs", &[], b"").status, 405);
}

#[test]
fn a_repeated_append_is_in_the_log_once() {
    let cluster = Cluster::of(1);
    let (gateway, other) = (Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[]));
    cluster.ok(&["log", "create", "l"]);
    let key = |key| [("idempotency-key", key)];
    let first = gateway.append("l", TEXT, &key("a"), "one\ntwo").with(200);
    // Any gateway recognises it, because the log does. The key is text, with or without quotes.
    for key in [key("a"), key("\"a\"")] {
        let again = other.append("l", TEXT, &key, "one\ntwo").with(200);
        assert_eq!(
            (&again["first_offset"], &again["deduplicated"]),
            (&first["first_offset"], &json!(true))
        );
    }
    assert_eq!(gateway.append("l", TEXT, &key("a"), "three").with(422)["kind"], "SEQUENCE_REUSED");
    gateway.append("l", TEXT, &key("b"), "three").with(200);

    // The caller loses its connection before the answer, and tries again until it gets one.
    let body = "four";
    let path = "/v1/logs/l/records";
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: x\r\ncontent-type: text/plain\r\nidempotency-key: c\r\ncontent-length: 4\r\n\r\n"
    );
    for _ in 0..20 {
        gateway.connect().write_all(format!("{head}{body}").as_bytes()).unwrap();
    }
    gateway.append("l", TEXT, &key("c"), body).with(200);

    // A producer numbers its appends.
    let id = "67e55044-10b1-426f-9247-bb680e5fe0c8";
    let numbered = |sequence, body: &str| {
        gateway.append("l", TEXT, &[("quorate-producer", id), ("quorate-sequence", sequence)], body)
    };
    for _ in 0..2 {
        numbered("0", "five").with(200);
        numbered("1", "six").with(200);
    }
    assert_eq!(numbered("3", "eight").with(409)["next_sequence"], 2);
    assert_eq!(gateway.append("l", TEXT, &[("quorate-producer", id)], "x").status, 400);
    assert_eq!(gateway.values("l"), ["one", "two", "three", "four", "five", "six"]);
}

#[test]
fn conditions_are_headers() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let log = gateway.send("PUT", "/v1/logs/l", &[], b"").with(201);
    let append = |name, value: &str| gateway.append("l", TEXT, &[(name, value)], "x");
    let offset = "quorate-expected-offset";
    append(offset, "0").with(200);
    assert_eq!(append(offset, "0").with(412)["next_offset"], 1);
    append("quorate-incarnation", log["incarnation"].as_str().unwrap()).with(200);
    assert_eq!(append("quorate-incarnation", "7").with(412)["kind"], "LOG_RECREATED");
    // A mistyped condition is not ignored.
    assert_eq!(append("quorate-expected-ofset", "0").status, 400);
    cluster.ok(&["fence", "l"]);
    assert_eq!(gateway.post("l", TEXT, "x").with(412)["kind"], "FENCED");
    append("quorate-writer-epoch", "1").with(200);
    assert_eq!(gateway.values("l").len(), 3);
}

#[test]
fn settings_of_a_log() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let put = |settings: &str| gateway.send("PUT", "/v1/logs/l", &[], settings.as_bytes());
    let all = "{\"read_level\":\"bounded:500ms\",\"retention\":{\"max_records\":5}}";
    // A cluster that has just started does not know retention yet.
    cluster.wait("the newest format level", |_| put(all).status == 201);
    let log = gateway.get("/v1/logs/l").with(200);
    assert_eq!(
        (&log["read_level"], &log["retention"]["max_records"]),
        (&json!("bounded:500ms"), &json!(5))
    );
    // What is left out stays; null removes it.
    assert_eq!(put("").with(200)["read_level"], "bounded:500ms");
    let log = put("{\"read_level\":null}").with(200);
    assert_eq!((&log["read_level"], &log["retention"]["max_records"]), (&json!(null), &json!(5)));
    assert_eq!(put("{\"retention\":null}").with(200)["retention"], json!(null));
    assert!(
        put("{\"retentoin\":null}").with(400)["detail"].as_str().unwrap().contains("retentoin")
    );
    assert_eq!(gateway.get("/v1/logs/l?max_staleness=any").with(200)["name"], "l");
}

#[test]
fn a_body_over_a_limit_is_refused_at_once() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    // The announced length is enough: nothing of the body is sent.
    for (kind, limit) in [
        ("application/octet-stream", "MAX_RECORD_BYTES"),
        ("text/plain", "MAX_BATCH_BYTES"),
        ("application/json", "MAX_BODY_BYTES"),
    ] {
        let mut stream = gateway.connect();
        let head = format!(
            "POST /v1/logs/l/records HTTP/1.1\r\nhost: x\r\nexpect: 100-continue\r\ncontent-type: {kind}\r\n\
             content-length: 1000000000\r\n\r\n"
        );
        let began = Instant::now();
        stream.write_all(head.as_bytes()).unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).unwrap();
        let answer = text(&answer);
        assert!(answer.starts_with("HTTP/1.1 413") && answer.contains(limit), "{answer}");
        assert!(began.elapsed() < Duration::from_secs(2));
    }
    // A client that sends everything before it looks for an answer gets one, too.
    let large = vec![b'x'; 20 << 20];
    let problem = gateway.post("l", "application/octet-stream", &large).with(413);
    assert_eq!(problem["limit"], json!({"name": "MAX_RECORD_BYTES", "value": 10 << 20}));
    let line = [b"short\n", &large[..(10 << 20) + 1]].concat();
    assert!(
        gateway.post("l", TEXT, line).with(413)["detail"].as_str().unwrap().starts_with("line 2")
    );
    assert_eq!(gateway.values("l").len(), 0);
}

#[test]
fn a_read_can_wait_for_a_record() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    let began = Instant::now();
    let answer = gateway.get("/v1/logs/l/records?from=0&wait=300ms");
    assert_eq!((answer.header("quorate-next-offset"), answer.json()), (Some("0"), json!([])));
    assert!(began.elapsed() >= Duration::from_millis(300));
    thread::scope(|scope| {
        let waiting = scope.spawn(|| gateway.get("/v1/logs/l/records?from=0&wait=1m"));
        thread::sleep(Duration::from_millis(200));
        gateway.post("l", TEXT, "at last").with(200);
        let answer = waiting.join().unwrap();
        assert_eq!(answer.header("quorate-next-offset"), Some("1"));
        assert_eq!(answer.json()[0]["value"], "at last");
    });
    assert!(began.elapsed() < Duration::from_secs(50), "it does not wait longer than necessary");
    assert_eq!(gateway.get("/v1/logs/l/records?wait=1h").status, 400);
}

#[test]
fn an_append_waits_for_copies_and_names_them() {
    let mut cluster = Cluster::start();
    cluster.ok(&["log", "create", "l"]);
    let gateway = Gateway::start(&cluster, &["--timeout", "4s"]);
    let post = |query: &str| {
        gateway.send(
            "POST",
            &format!("/v1/logs/l/records?{query}"),
            &[("Content-Type", TEXT)],
            b"x",
        )
    };
    assert_eq!(post("ack=all-applied&receipt=true").with(200)["durable_on"], json!([1, 2, 3]));
    assert_eq!(post("ack=all").with(200).get("durable_on"), None);
    post("ack=most").with(400);

    let missing = cluster.leader() % 3 + 1;
    cluster.kill_node(missing);
    let others: Vec<_> = (1..=3).filter(|node| *node != missing).collect();
    assert_eq!(post("receipt=true").with(200)["durable_on"], json!(others));
    // After a 504, programs would send it again.
    let late = post("ack=all").with(409);
    assert_eq!((&late["kind"], &late["effect"]), (&json!("DEADLINE"), &json!("APPLIED")));
    assert_eq!(cluster.next_offset("l"), 4);
    post("ack=all&at_least_once=true").with(504);
    let fluent_bit = [("Content-Type", TEXT), ("User-Agent", "Fluent-Bit")];
    gateway.send("POST", "/v1/logs/l/records?ack=all", &fluent_bit, b"x").with(504);
}
