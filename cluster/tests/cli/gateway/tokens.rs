//! The principal as which the gateway calls the cluster.

use kafka_protocol::messages::MetadataRequest;

use super::client::Gateway;
use crate::{cluster::Cluster, kafka};

#[test]
fn callers_act_with_their_own_tokens() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["access", "add", "billing", "--allow", "append:l"]);
    let token = cluster.ok(&["access", "token", "billing"]);
    let shown = format!("Bearer {}", token.trim());
    let gateway = Gateway::start(&cluster, &["--share-credentials"]);
    let strict = Gateway::start(&cluster, &["--require-token"]);
    let append = |gateway: &Gateway, token: &str| {
        let headers = [("authorization", token), ("idempotency-key", &gateway.address)];
        gateway.append("l", "text/plain", if token.is_empty() { &[] } else { &headers }, "x")
    };
    // Without a token, this gateway acts as its user, who is an administrator here.
    append(&gateway, "").with(200);
    for gateway in [&gateway, &strict] {
        append(gateway, &shown).with(200);
        let read = gateway.send("GET", "/v1/logs/l/records", &[("authorization", &shown)], b"");
        assert_eq!(
            read.with(403)["kind"],
            "NOT_ALLOWED",
            "the gateway's own permissions don't count"
        );
        for wrong in ["Bearer qrt_nonsense", "Basic eDp5"] {
            let answer = append(gateway, wrong);
            assert_eq!(answer.header("www-authenticate"), Some("Bearer"));
            assert_eq!(answer.with(401)["kind"], "NOT_AUTHENTICATED");
        }
    }
    assert_eq!(append(&strict, "").with(401)["effect"], "NONE");
    assert_eq!(strict.get("/openapi.json").status, 200, "this is no secret");

    cluster.ok(&["access", "revoke", "billing"]);
    let status = append(&strict, &shown).status;
    assert!([401, 403].contains(&status), "{status}");
    assert_eq!(gateway.values("l").len(), 3);
}

#[test]
fn no_gateway_lends_its_credentials_whenever_the_cluster_becomes_secured() {
    let mut cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["access", "add", "root", "--allow", "admin"]);
    let file = cluster.path("root.token");
    let file = file.to_str().expect("UTF-8");
    cluster.ok(&["access", "token", "root", "--save", file]);
    let as_root = ["--token-file", file];
    let early = Gateway::start(&cluster, &as_root);
    let kafka = kafka::harness::Gateway::start(&cluster, &as_root);
    early.post("l", "text/plain", "secret").with(200);
    assert_eq!(kafka.brokers().len(), 1);

    cluster.ok(&["access", "enforce", "--token-file", file]);
    let mut stranger = kafka.connect();
    stranger.send(9, &MetadataRequest::default());
    assert_eq!(stranger.receive_frame(), None);
    kafka.await_line("--share-credentials");

    cluster.kill_node(1);
    let during_outage = Gateway::start(&cluster, &as_root);
    cluster.start_node(1);
    cluster.wait("the node serves", |it| {
        it.quorate(&["read", "l", "--token-file", file]).status.success()
    });
    for gateway in [&early, &during_outage] {
        assert_eq!(gateway.get("/v1/logs/l/records").status, 401);
        assert_eq!(gateway.send("DELETE", "/v1/logs/l", &[], b"").status, 401);
    }
}

#[test]
fn a_viewer_gets_records_and_cursors_but_no_claim() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["cursor", "move", "l", "c", "--to", "oldest"]);
    cluster.ok(&["access", "add", "monitor", "--allow", "view:l"]);
    let shown = format!("Bearer {}", cluster.ok(&["access", "token", "monitor"]).trim());
    let gateway = Gateway::start(&cluster, &["--share-credentials"]);
    gateway.post("l", "text/plain", "a").with(200);
    for (method, path, body, status) in [
        ("GET", "", "", 200),
        ("GET", "/records", "", 200),
        ("GET", "/cursors", "", 200),
        ("POST", "/cursors/c/claims", "{}", 403),
        ("PUT", "/cursors/c", r#"{"to": "end"}"#, 403),
        ("DELETE", "/cursors/c", "", 403),
    ] {
        let path = format!("/v1/logs/l{path}");
        let answer = gateway.send(method, &path, &[("authorization", &shown)], body.as_bytes());
        assert_eq!(answer.status, status, "{method} {path}");
    }
}

#[test]
fn under_any_name_a_read_needs_a_token_that_the_cluster_checks() {
    let read = |gateway: &Gateway, token: &str| {
        let headers = [("host", "gateway.logs.svc"), ("authorization", token)];
        gateway
            .send("GET", "/v1/logs", &headers[..if token.is_empty() { 1 } else { 2 }], b"")
            .status
    };
    let secured = Cluster::secured();
    secured.ok(&["access", "add", "reader", "--allow", "read:*"]);
    let token = format!("Bearer {}", secured.ok(&["access", "token", "reader"]).trim());
    let gateway = Gateway::start(&secured, &[]);
    assert_eq!((read(&gateway, &token), read(&gateway, "")), (200, 401));
    assert_eq!(read(&Gateway::start(&secured, &["--share-credentials"]), ""), 403);
    assert_eq!(read(&Gateway::start(&secured, &["--require-token"]), ""), 401);

    let open = Cluster::of(1);
    let gateway = Gateway::start(&open, &[]);
    assert_eq!(read(&gateway, &token), 403, "a page can make one up");
    open.ok(&["log", "create", "l"]);
    gateway.append("l", "text/plain", &[("host", "gateway.logs.svc")], "x").with(200);
    let console = gateway.send("GET", "/", &[("host", "gateway.logs.svc")], b"");
    assert!(console.header("content-security-policy").unwrap().starts_with("default-src 'none'"));
}

#[test]
fn a_refused_change_of_a_topic_has_no_effect() {
    let cluster = Cluster::secured();
    cluster.ok(&["access", "add", "blind", "--allow", "create,configure:t/#"]);
    let shown = format!("Bearer {}", cluster.ok(&["access", "token", "blind"]).trim());
    let gateway = Gateway::start(&cluster, &[]);
    let ask = |method| {
        gateway.send(method, "/v1/topics/t", &[("authorization", &shown)], br#"{"partitions": 3}"#)
    };
    ask("PUT").with(403);
    cluster.ok(&["topic", "create", "t", "--partitions", "2"]);
    ask("PATCH").with(403);
    assert_eq!(cluster.json(&["topic", "describe", "t"])["partition_count"], 2);
    cluster.ok(&["access", "add", "blind", "--allow", "view:t/#"]);
    assert_eq!(ask("PATCH").with(200)["partition_count"], 3);
}
