//! Server-sent events, and what happens to them when something ends.

use std::{thread, time::Duration};

use super::client::Gateway;
use crate::cluster::Cluster;

#[test]
fn a_tail_resumes_without_loss_or_repetition() {
    let mut cluster = Cluster::start();
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    gateway.post("l", "text/plain", "before").with(200);

    // The connection is lost before the first record, so what comes in the meantime must not be missing.
    let mut tail = gateway.tail("/v1/logs/l/tail", None);
    let state = tail.next().expect("a state comes first");
    assert_eq!((state.name.as_str(), state.json()["next_offset"].as_u64()), ("state", Some(1)));
    drop(tail);
    let (mut sent, mut seen, mut id) = (0..1000, Vec::new(), state.id);
    let mut send = |count| {
        let lines: Vec<String> = sent.by_ref().take(count).map(|n| n.to_string()).collect();
        gateway.post("l", "text/plain", lines.join("\n")).with(200);
    };
    send(100);

    // It is lost again and again, also in the middle of a batch; the leader exits, and then the gateway.
    for round in 0..6 {
        let mut tail = gateway.tail("/v1/logs/l/tail", Some(&id));
        assert_eq!(tail.status, 200);
        for record in 0..31 {
            if record == 30 {
                if round == 2 {
                    cluster.kill_node(cluster.leader());
                }
                send(30);
            }
            let (value, next) = tail.record();
            seen.push(value);
            id = next;
        }
    }
    let gateway = Gateway::start(&cluster, &[]);
    let mut tail = gateway.tail("/v1/logs/l/tail?from=0", Some(&id));
    while seen.len() < 280 {
        seen.push(tail.record().0);
    }
    let want: Vec<String> = (0..280).map(|n| n.to_string()).collect();
    assert_eq!(seen, want);

    // An id belongs to one log, not to a later one of the same name.
    cluster.ok(&["log", "delete", "l", "--yes"]);
    let last = tail.by_ref().last().expect("the reason");
    assert_eq!(
        (last.name.as_str(), last.json()["kind"].as_str()),
        ("problem", Some("LOG_NOT_FOUND"))
    );
    cluster.ok(&["log", "create", "l"]);
    assert_eq!(gateway.tail("/v1/logs/l/tail", Some(&id)).status, 412);
    assert_eq!(gateway.tail("/v1/logs/l/tail", Some("nonsense")).status, 400);
}

#[test]
fn without_a_majority_tails_are_refused_as_reads_are() {
    let mut cluster = Cluster::start();
    let gateway = Gateway::start(&cluster, &["--timeout", "1s"]);
    cluster.ok(&["topic", "create", "l", "--partitions", "1"]);
    gateway.post("l", "text/plain", "old").with(200);
    let survivor = cluster.leader();
    (1..=3).filter(|node| *node != survivor).for_each(|node| cluster.kill_node(node));
    let tail = ["tail", "l", "--last", "1", "--limit", "1", "--timeout", "1s"];
    assert!(!cluster.quorate(&tail).status.success());
    for path in ["/v1/logs/l/tail?last=1", "/v1/topics/l/tail?from=oldest"] {
        assert!(gateway.tail(path, None).status >= 500, "{path}");
    }
    assert_eq!(cluster.ok(&[&tail[..], &["--consistency", "eventual"]].concat()), "old\n");
    assert_eq!(gateway.tail("/v1/logs/l/tail?last=1&max_staleness=any", None).record().0, "old");
}

#[test]
fn without_nodes() {
    let mut cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &["--timeout", "1s"]);
    cluster.ok(&["log", "create", "l"]);
    let mut tail = gateway.tail("/v1/logs/l/tail", None);
    let id = tail.next().expect("a state").id;
    cluster.kill_node(1);
    // A program may repeat what was answered with 5xx, so an append with an unknown effect gets another
    // status unless it has a key.
    for key in [&[][..], &[("idempotency-key", "a")]] {
        let answer = gateway.append("l", "text/plain", key, "x");
        let problem = answer.json();
        let repeatable = problem["effect"] == "NONE" || !key.is_empty();
        assert_eq!(answer.status >= 500, repeatable, "{problem}");
    }
    // A browser gives up after any status but 200.
    assert!(gateway.tail("/v1/logs/l/tail", None).status >= 500);
    let mut resumed = gateway.tail("/v1/logs/l/tail", Some(&id));
    assert_eq!((resumed.status, resumed.next().expect("an event").name), (200, "problem".into()));
    assert_eq!(resumed.next(), None, "it then tries again");

    // A tail that has begun resumes automatically.
    cluster.start_node(1);
    cluster.wait("an append", |_| {
        gateway.append("l", "text/plain", &[("idempotency-key", "b")], "again").status == 200
    });
    assert!(["x", "again"].contains(&tail.record().0.as_str()));
}

#[test]
fn the_gateway_ends_what_is_in_progress() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    let mut tail = gateway.tail("/v1/logs/l/tail", None);
    tail.next().expect("a state");
    let stream = gateway.connect();
    thread::scope(|scope| {
        let waiting = scope.spawn(|| {
            use std::io::{Read as _, Write as _};
            let (mut stream, mut answer) = (&stream, String::new());
            let request = "GET /v1/logs/l/records?wait=5m HTTP/1.1\r\nhost: x\r\n\r\n";
            stream.write_all(request.as_bytes()).unwrap();
            stream.read_to_string(&mut answer).unwrap();
            answer
        });
        thread::sleep(Duration::from_millis(300));
        assert_eq!(gateway.end(), Some(0));
        let answer = waiting.join().unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("[]\n"), "{answer}");
    });
    tail.set_timeout(Duration::from_secs(5));
    assert_eq!(tail.find(|event| event.name != "state"), None, "the stream ends");
}

#[test]
fn reads_and_tails_start_at_a_time_and_can_skip_trimmed_records() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    cluster.ok(&["log", "create", "l"]);
    let early = gateway.post("l", "text/plain", "a\nb").with(200)["timestamp_ms"].as_u64().unwrap();
    let mut late = gateway.post("l", "text/plain", "c").with(200);
    while late["timestamp_ms"] == early {
        late = gateway.post("l", "text/plain", "c").with(200);
    }
    let since = format!("since={}", late["timestamp_ms"]);
    assert_eq!(
        gateway.get(&format!("/v1/logs/l/records?{since}")).with(200)[0]["offset"],
        late["first_offset"]
    );
    assert_eq!(gateway.tail(&format!("/v1/logs/l/tail?{since}"), None).record().0, "c");
    for since in ["1h", "2020-01-01T00:00:00+02:00"] {
        assert_eq!(
            gateway.get(&format!("/v1/logs/l/records?since={since}")).with(200)[0]["value"],
            "a"
        );
    }
    for query in ["since=yesterday+UTC", "since=2020-01-01+09:00+UTC&wait=1.5+min&max_staleness=0"]
    {
        assert_eq!(gateway.get(&format!("/v1/logs/l/records?{query}")).with(200)[0]["value"], "a");
    }
    for wrong in [
        "since=2020-01-01",
        "since=2020-01-01+09:00",
        "since=09:33:52",
        "since=1795249800",
        "since=tomorrow+12:00+UTC",
        "wait=5",
        "since=1h&from=0",
        "on_trimmed=maybe",
    ] {
        gateway.get(&format!("/v1/logs/l/records?{wrong}")).with(400);
    }

    let (_, id) = gateway.tail("/v1/logs/l/tail?from=0", None).record();
    assert_eq!(
        gateway.send("POST", "/v1/logs/l/trim", &[], br#"{"before_offset":2}"#).with(200)["start_offset"],
        2
    );
    gateway.get("/v1/logs/l/records?from=0").with(410);
    assert_eq!(gateway.get("/v1/logs/l/records?from=0&on_trimmed=skip").with(200)[0]["offset"], 2);
    for (id, from) in [(None, 0), (Some(id.as_str()), 1)] {
        let mut tail = gateway.tail("/v1/logs/l/tail?from=0&on_trimmed=skip", id);
        let gap = tail.find(|event| event.name != "state").expect("an event");
        assert_eq!(
            (&*gap.name, gap.json()),
            ("gap", serde_json::json!({"from_offset": from, "to_offset": 2}))
        );
        assert_eq!(tail.record().0, "c");
    }
}
