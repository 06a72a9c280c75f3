//! Kafka clients have the permissions of their own principals. Real clients test TLS and certificates.

use kafka_protocol::{
    ResponseError,
    messages::{
        CreateTopicsRequest, MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
        create_topics_request::CreatableTopic,
    },
};

use super::harness::{Connection, Gateway, text, topic};
use crate::cluster::Cluster;

pub fn log_in(gateway: &Gateway, user: &str, password: &str) -> Result<Connection, String> {
    let mut connection = gateway.connect();
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    assert_eq!(connection.call(1, &handshake).error_code, 0);
    let message = format!("\0{user}\0{password}");
    let answer =
        connection.call(2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()));
    if answer.error_code == 0 {
        return Ok(connection);
    }
    assert_eq!(answer.error_code, ResponseError::SaslAuthenticationFailed.code());
    assert_eq!(connection.receive_frame(), None);
    Err(answer.error_message.unwrap().to_string())
}

#[test]
fn a_token_gives_its_principals_permissions_until_it_is_revoked() {
    let cluster = Cluster::secured_as("4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10", 1);
    let own = "read,append,create,fence,trim,configure:_kafka/*";
    cluster.ok(&["access", "add", "kafka", "--allow", own]);
    cluster.ok(&["access", "add", "billing", "--allow", "read,append,create,configure:billing.*"]);
    let file = cluster.path("kafka.token");
    std::fs::write(&file, cluster.ok(&["access", "token", "kafka"])).unwrap();
    let token = cluster.ok(&["access", "token", "billing"]).trim().to_owned();
    let options = ["--token-file", file.to_str().unwrap(), "--require-token"];
    let gateway = Gateway::start(&cluster, &options);

    let mut anonymous = gateway.connect();
    anonymous.send(9, &MetadataRequest::default());
    assert_eq!(anonymous.receive_frame(), None);
    let scram = SaslHandshakeRequest::default().with_mechanism(text("SCRAM-SHA-256"));
    let answer = gateway.connect().call(1, &scram);
    assert_eq!(
        (answer.error_code, answer.mechanisms),
        (33, vec![text("PLAIN"), text("OAUTHBEARER")])
    );
    let refusal = |user, password| log_in(&gateway, user, password).err().expect("a refusal");
    assert!(refusal("root", &token).contains("not the token's principal"));
    assert!(refusal("billing", "secret").contains("must be a token"));

    // After version 0 of the handshake, the password comes in a bare frame.
    let mut old = gateway.connect();
    old.call(0, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")));
    old.send_frame(format!("\0billing\0{token}").as_bytes());
    assert!(old.receive_frame().unwrap().is_empty());
    old.create_topic("billing.invoices", 2, &[]);

    let mut billing = log_in(&gateway, "billing", &token).unwrap();
    let other = CreatableTopic::default().with_name(topic("payroll")).with_num_partitions(1);
    let request = CreateTopicsRequest::default().with_timeout_ms(60_000);
    let answer = billing.call(5, &request.with_topics(vec![other.with_replication_factor(1)]));
    assert_eq!(answer.topics[0].error_code, ResponseError::TopicAuthorizationFailed.code());

    cluster.ok(&["access", "revoke", "billing"]);
    assert!(refusal("billing", &token).contains("revoked"));
    assert_eq!(billing.receive_frame(), None, "an idle connection is closed too");
    assert!(!gateway.process.output().unwrap().contains(&token));
}
