//! SASL/OAUTHBEARER, and the end of a connection's token.

use std::time::Duration;

use kafka_protocol::{
    ResponseError,
    messages::{FetchRequest, ProduceRequest, SaslAuthenticateRequest, SaslHandshakeRequest},
};
use quorate_local::issuer::{Algorithm, Issuer};
use serde_json::Value;

use super::{HOUR, LOG, assert_hidden, cluster_for, longest_token, misdirected_token};
use crate::kafka::{
    fetch,
    harness::{Connection, Gateway, text},
    produce::{self, NO_ID},
};

fn message(user: &str, token: &str) -> String {
    format!("n,{user},\x01auth=Bearer {token}\x01logicalCluster=a\x01\x01")
}

fn authenticate(message: &str) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest::default().with_auth_bytes(message.to_owned().into())
}

fn after_handshake(gateway: &Gateway, version: i16, mechanism: &str) -> Connection {
    let mut connection = gateway.connect();
    let handshake = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
    assert_eq!(connection.call(version, &handshake).error_code, 0);
    connection
}

#[track_caller]
pub fn log_in(gateway: &Gateway, token: &str) -> Connection {
    let mut connection = after_handshake(gateway, 1, "OAUTHBEARER");
    let answer = connection.call(2, &authenticate(&message("", token)));
    assert!(answer.error_code == 0 && answer.auth_bytes.is_empty(), "{answer:?}");
    connection
}

/// The reason, which comes first as a challenge and then as an error.
#[track_caller]
fn refusal(gateway: &Gateway, message: &str) -> String {
    let mut connection = after_handshake(gateway, 1, "OAUTHBEARER");
    let answer = connection.call(2, &authenticate(message));
    assert_eq!(answer.error_code, 0);
    let challenge: Value = serde_json::from_slice(&answer.auth_bytes).expect("a challenge");
    let answer = connection.call(2, &authenticate("\x01"));
    assert_eq!(answer.error_code, ResponseError::SaslAuthenticationFailed.code());
    assert_eq!(connection.receive_frame(), None);
    let why = answer.error_message.expect("a reason").to_string();
    assert_eq!(challenge, serde_json::json!({"status": "invalid_token", "error_description": why}));
    why
}

#[test]
fn a_jwt_logs_in_and_a_refusal_has_its_reason_but_never_the_token() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 60);
    let gateway = Gateway::start(&cluster, &["--require-token", "--timeout", "3s"]);
    let token = longest_token(&issuer);
    let mut app = log_in(&gateway, &token);
    assert_eq!(app.append(LOG, NO_ID, &["a"]), Ok(0));
    assert_eq!(app.append("payroll", NO_ID, &["a"]), Err(ResponseError::TopicAuthorizationFailed));

    let mut plain = after_handshake(&gateway, 1, "PLAIN");
    assert_eq!(plain.call(2, &authenticate(&format!("\0app\0{token}"))).error_code, 0);
    let mut bare = after_handshake(&gateway, 0, "OAUTHBEARER");
    bare.send_frame(message("a=app", &token).as_bytes());
    assert!(bare.receive_frame().unwrap().is_empty());
    assert_eq!(bare.append(LOG, NO_ID, &["b"]), Ok(1));

    let misdirected = misdirected_token(&issuer);
    for (message, why) in [
        (message("", &misdirected), "audience"),
        (message("a=root", &token), "not the token's principal"),
        (format!("n,,\x01auth=Bearer {token}"), "malformed"),
    ] {
        let refusal = refusal(&gateway, &message);
        assert!(refusal.contains(why), "{refusal}");
        gateway.await_line(why);
    }
    let mut bare = after_handshake(&gateway, 0, "OAUTHBEARER");
    bare.send_frame(message("", &misdirected).as_bytes());
    assert!(bare.receive_frame().unwrap().starts_with(b"{"));
    bare.send_frame(b"\x01");
    assert_eq!(bare.receive_frame(), None);

    // Clients give up after a refusal, so a token that the nodes can't check only ends the connection.
    issuer.set_down(true);
    issuer.rotate(Algorithm::EdDsa);
    let unchecked = issuer.token("app", HOUR);
    let mut waiting = after_handshake(&gateway, 1, "OAUTHBEARER");
    waiting.send(2, &authenticate(&message("", &unchecked)));
    assert_eq!(waiting.receive_frame(), None);
    gateway.await_line("can't be checked");
    for token in [token, misdirected, unchecked] {
        assert_hidden(&token, &gateway.process.output().unwrap());
    }
}

#[test]
fn a_connection_ends_with_its_token_after_its_outstanding_answers() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 300);
    let gateway = Gateway::start(&cluster, &["--require-token"]);
    let token = issuer.token("app", Duration::from_secs(1));
    let mut consumer = log_in(&gateway, &token);
    consumer.send(12, &fetch::waiting(LOG, &[0], 30_000));
    let mut lasting = log_in(&gateway, &issuer.token("app", HOUR));
    let mut idle = log_in(&gateway, &token);

    assert_eq!(idle.receive_frame(), None);
    assert_eq!(lasting.append(LOG, NO_ID, &["a"]), Ok(0));
    let answer = consumer.receive::<FetchRequest>();
    assert_eq!(fetch::records(&answer.responses[0].partitions[0]).len(), 1);
    assert_eq!(consumer.receive_frame(), None);
    // The nodes still accept the token, and its client may have no other.
    assert_eq!(log_in(&gateway, &token).append(LOG, NO_ID, &["b"]), Ok(1));
    let output = gateway.process.output().unwrap();
    assert!(!output.contains("closed the connection"), "an expiry is no problem: {output}");
}

#[test]
fn a_connection_that_logs_in_again_outlives_its_first_token() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 300);
    let gateway = Gateway::start(&cluster, &["--require-token"]);
    let first = issuer.token("app", Duration::from_secs(1));
    let mut producer = after_handshake(&gateway, 1, "OAUTHBEARER");
    let answer = producer.call(2, &authenticate(&message("", &first)));
    assert!((1..=4000).contains(&answer.session_lifetime_ms), "{answer:?}");

    // The answers keep their order.
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("OAUTHBEARER"));
    producer.send(9, &produce::request(LOG, NO_ID, &["a"]));
    producer.send(1, &handshake);
    let appended = producer.receive::<ProduceRequest>();
    assert_eq!(appended.responses[0].partition_responses[0].error_code, 0);
    assert_eq!(producer.receive::<SaslHandshakeRequest>().error_code, 0);
    let answer = producer.call(2, &authenticate(&message("", &issuer.token("app", HOUR))));
    assert!((3_500_000..=3_600_000).contains(&answer.session_lifetime_ms), "{answer:?}");
    assert_eq!(log_in(&gateway, &first).receive_frame(), None);
    assert_eq!(producer.append(LOG, NO_ID, &["b"]), Ok(1));

    // A refused token doesn't leave the previous one in force.
    assert_eq!(producer.call(1, &handshake).error_code, 0);
    producer.call(2, &authenticate(&message("", &misdirected_token(&issuer))));
    producer.send(9, &produce::request(LOG, NO_ID, &["c"]));
    assert_eq!(producer.receive_frame(), None);
}

#[test]
fn a_refusal_by_the_nodes_ends_the_connection_instead_of_becoming_a_topics_error() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 60);
    let gateway = Gateway::start(&cluster, &["--require-token"]);
    let mut producer = log_in(&gateway, &issuer.token("app", HOUR));
    let mut consumer = log_in(&gateway, &issuer.token("app", 2 * HOUR));
    assert_eq!(producer.append(LOG, NO_ID, &["a"]), Ok(0));
    cluster.ok(&["access", "revoke", "app", "--login", "test:sub=app"]);

    producer.send(9, &produce::request(LOG, NO_ID, &["b"]));
    consumer.send(12, &fetch::waiting(LOG, &[0], 0));
    assert_eq!((producer.receive_frame(), consumer.receive_frame()), (None, None));
    assert_eq!(cluster.next_offset(LOG), 1);
}
