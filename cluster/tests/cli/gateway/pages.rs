//! Web pages: a browser sends requests to this machine for every page that it shows.

use super::client::Gateway;
use crate::cluster::Cluster;

const APP: &str = "http://app.example:3000";

#[test]
fn other_web_pages_can_not_write() {
    let cluster = Cluster::of(1);
    let (closed, open) = (
        Gateway::start(&cluster, &[]),
        Gateway::start(&cluster, &["--allow-origin", APP, "--allow-origin", "https://b.example"]),
    );
    cluster.ok(&["log", "create", "l"]);
    // Browsers send such a request without asking first.
    let append = |gateway: &Gateway, headers: &[(&str, &str)]| {
        gateway.append("l", "text/plain", headers, "x")
    };
    let own = format!("http://{}", closed.address);
    for (headers, why) in [
        (&[("origin", APP)][..], "--allow-origin http://app.example:3000"),
        (&[("origin", "null")], "web pages from null"),
        // A page that gave this address a name of its own.
        (
            &[("origin", "http://app.example"), ("host", "app.example")],
            "does not answer to the name",
        ),
    ] {
        let problem = append(&closed, headers).with(403).to_string();
        assert!(problem.contains(why) && problem.contains("NOT_ALLOWED"), "{problem}");
    }
    assert_eq!(
        closed.send("GET", "/v1/logs/l/records", &[("host", "app.example")], b"").status,
        403
    );
    assert_eq!(closed.send("DELETE", "/v1/logs/l", &[("origin", APP)], b"").status, 403);
    assert_eq!(closed.values("l").len(), 0);
    append(&closed, &[("origin", &own)]).with(200);

    let answer = append(&open, &[("origin", APP)]);
    assert_eq!(answer.header("access-control-allow-origin"), Some(APP));
    assert!(
        answer.header("access-control-expose-headers").unwrap().contains("quorate-next-offset")
    );
    answer.with(200);
    append(&open, &[("origin", "http://other.example")]).with(403);

    // What a browser asks before a request with other headers.
    let ask = [
        ("origin", APP),
        ("access-control-request-method", "POST"),
        ("access-control-request-headers", "authorization,idempotency-key"),
    ];
    let asked = |gateway: &Gateway| {
        let answer = gateway.preflight("/v1/logs/l/records", &ask);
        let allowed = answer.header("access-control-allow-headers").unwrap_or_default().to_owned();
        (answer.status, ["authorization", "idempotency-key"].map(|name| allowed.contains(name)))
    };
    assert_eq!(asked(&open), (204, [true, true]));
    assert_eq!(asked(&closed), (403, [false, false]));
}
