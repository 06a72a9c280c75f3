//! The principal as which the gateway calls the cluster.

use super::client::Gateway;
use crate::cluster::Cluster;

#[test]
fn callers_act_with_their_own_tokens() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["access", "add", "billing", "--allow", "append:l"]);
    let token = cluster.ok(&["access", "token", "billing"]);
    let shown = format!("Bearer {}", token.trim());
    let gateway = Gateway::start(&cluster, &[]);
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
fn a_viewer_gets_records_and_cursors_but_no_claim() {
    let cluster = Cluster::secured();
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["cursor", "move", "l", "c", "--to", "oldest"]);
    cluster.ok(&["access", "add", "monitor", "--allow", "view:l"]);
    let shown = format!("Bearer {}", cluster.ok(&["access", "token", "monitor"]).trim());
    let gateway = Gateway::start(&cluster, &[]);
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
    assert_eq!((read(&gateway, &token), read(&gateway, "")), (200, 403));
    assert_eq!(read(&Gateway::start(&secured, &["--require-token"]), ""), 401);

    let open = Cluster::of(1);
    let gateway = Gateway::start(&open, &[]);
    assert_eq!(read(&gateway, &token), 403, "a page can make one up");
    open.ok(&["log", "create", "l"]);
    gateway.append("l", "text/plain", &[("host", "gateway.logs.svc")], "x").with(200);
    let console = gateway.send("GET", "/", &[("host", "gateway.logs.svc")], b"");
    assert!(console.header("content-security-policy").unwrap().starts_with("default-src 'none'"));
}
