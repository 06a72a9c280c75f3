//! Clients, gateways and services with JWTs. `services/kafka/clients` has the check with a real provider.

mod http;
mod kafka;
mod many;
mod renewal;

use std::time::Duration;

use quorate_client::AccessToken;
use quorate_local::issuer::Issuer;

use crate::cluster::Cluster;

const HOUR: Duration = Duration::from_secs(3600);

/// The log of the principal `app`, whose JWTs have the subject `app`.
const LOG: &str = "orders";

/// A secured node that accepts the issuer's tokens until `clock_skew_s` after their expiry.
fn cluster_for(issuer: &Issuer, clock_skew_s: u64) -> Cluster {
    let mut cluster = Cluster::secured_as("7d1e4b90-52c6-4f08-b3a7-9c20e6f1d845", 1);
    cluster.restart_node_in(1, vec![("QUORATE_AUTH_ISSUERS", issuer.setting(clock_skew_s))]);
    cluster.wait("the node", |cluster| cluster.quorate(&["status"]).status.success());
    cluster.ok(&["log", "create", LOG]);
    let rule = format!("read,append:{LOG}");
    cluster.ok(&["access", "add", "app", "--allow", &rule, "--login", "test:sub=app"]);
    cluster
}

/// A token of `app` that is within a few bytes of the limit.
fn longest_token(issuer: &Issuer) -> String {
    let mut claims = issuer.claims("app", HOUR);
    claims["filler"] = "".into();
    let missing = AccessToken::MAX_JWT_BYTES - issuer.sign(&claims).len();
    claims["filler"] = "x".repeat(missing / 4 * 3).into();
    issuer.sign(&claims)
}

/// A token of `app` for another service.
fn misdirected_token(issuer: &Issuer) -> String {
    let mut claims = issuer.claims("app", HOUR);
    claims["aud"] = "another-service".into();
    issuer.sign(&claims)
}

#[track_caller]
fn assert_hidden(token: &str, text: &str) {
    assert!(token.split('.').all(|part| !text.contains(part)), "a token is in: {text}");
}
