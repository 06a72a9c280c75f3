//! The HTTP gateway passes JWTs on.

use std::time::Duration;

use quorate_local::issuer::{Algorithm, Issuer};

use super::{HOUR, LOG, assert_hidden, cluster_for, longest_token, misdirected_token};
use crate::gateway::client::Gateway;

#[test]
fn a_jwt_gives_its_principals_permissions_and_a_refusal_has_its_reason() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 0);
    let gateway = Gateway::start(&cluster, &["--require-token"]);
    let send = |method: &str, log: &str, token: &str| {
        let shown = format!("Bearer {token}");
        let headers = [("authorization", shown.as_str()), ("content-type", "text/plain")];
        let body = if method == "POST" { "x" } else { "" };
        gateway.send(method, &format!("/v1/logs/{log}/records"), &headers, body.as_bytes())
    };
    let longest = longest_token(&issuer);
    send("POST", LOG, &longest).with(200);
    assert_eq!(send("GET", LOG, &longest).with(200)[0]["value"], "x");
    assert_eq!(send("GET", "payroll", &longest).with(403)["kind"], "NOT_ALLOWED");

    let mut expired = issuer.claims("app", Duration::ZERO);
    expired["exp"] = 1_000_000_000.into();
    for (token, why) in [
        (misdirected_token(&issuer), "audience"),
        (issuer.sign(&expired), "expired"),
        (format!("{longest}AAAAAAAA"), "the limit is 12288"),
    ] {
        let problem = send("GET", LOG, &token).with(401);
        assert!(problem["detail"].as_str().unwrap().contains(why), "{problem}");
        assert_hidden(&token, &problem.to_string());
    }

    let same_principal = issuer.token("app", HOUR);
    send("GET", LOG, &same_principal).with(200);
    issuer.set_down(true);
    issuer.rotate(Algorithm::EdDsa);
    let impatient = Gateway::start(&cluster, &["--timeout", "1s"]);
    let shown = format!("Bearer {}", issuer.token("app", HOUR));
    let unchecked = impatient.send("GET", "/v1/logs", &[("authorization", &shown)], b"");
    assert_eq!(unchecked.json()["retryable"], true, "the nodes can't get the new key");

    cluster.ok(&["access", "revoke", "app", "--login", "test:sub=app"]);
    assert_eq!(send("GET", LOG, &same_principal).with(401)["kind"], "NOT_AUTHENTICATED");
}
