//! What a join token gives to the services on a member's machine.

use quorate_proto::admin::v1::ServiceCertificate;
use quorate_raft_node::{
    clock::{Clock, SystemClock},
    join::{invitations::Invitations, services::Principal},
};
use quorate_tls::{CertificateDer, certificate::Certificate, identity::Identity};
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::*;

#[tokio::test]
async fn a_token_certifies_only_its_services_at_a_members_address_and_is_used_up() {
    let machines = Machines::new();
    let (_first, plain) = first_node(&machines).await;
    let plain: JoinToken = plain.parse().unwrap();
    let invitations = Invitations::of(&machines.dir(1).join("node"));
    let for_kafka = invitations.invite(1, &[Principal::Kafka], TIMEOUT, SystemClock.wall_ms());
    let for_kafka = for_kafka.unwrap();

    let member = plain.addresses[0].as_str();
    let config = Arc::new(pinned::client(plain.authority).unwrap());
    let connector = Connector::new(Some(Arc::new(move || Ok(config.clone()))));
    let endpoint = Endpoint::from_shared(format!("https://{member}")).unwrap();
    let node = AdminServiceClient::new(endpoint.connect_with_connector_lazy(connector));
    let ask = async |secret: [u8; 16], address: &str, principal: &str| {
        let pem = authority::request().unwrap().certificate;
        let request = JoinRequest {
            secret: secret.to_vec().into(),
            client_address: address.to_owned(),
            services: vec![ServiceCertificate { principal: principal.to_owned(), pem }],
            ..JoinRequest::default()
        };
        node.clone().join(request).await.map(tonic::Response::into_inner)
    };
    until("the node knows itself as a member", &[], async || {
        let refusal = ask(plain.secret, member, "kafka").await.unwrap_err();
        refusal.message().contains("allows no certificate")
    })
    .await;

    for (secret, address, principal, why) in [
        (for_kafka, member, "root", "allows no certificate"),
        (for_kafka, member, "archiver", "allows no certificate"),
        (for_kafka, "127.0.0.2:1", "kafka", "no member has the address"),
        ([0; 16], member, "kafka", "knows no such join token"),
    ] {
        let refusal = ask(secret, address, principal).await.unwrap_err();
        assert!(refusal.message().contains(why), "{principal} at {address}: {refusal:?}");
    }

    let answer = ask(for_kafka, member, "kafka").await.expect("refusals don't use up the token");
    assert_eq!((answer.node_id, answer.certificate.as_str()), (0, ""), "it gets no node");
    let der = CertificateDer::from_pem_slice(answer.services[0].pem.as_bytes()).unwrap();
    let issued = Certificate::parse(&der).unwrap();
    assert!(matches!(issued.identity, Some(Identity::Client { name, .. }) if name == "kafka"));
    assert_eq!(issued.addresses, [std::net::IpAddr::from([127, 0, 0, 1])]);

    let refusal = ask(for_kafka, member, "kafka").await.unwrap_err();
    assert!(refusal.message().contains("as many nodes as it allows"), "{refusal:?}");
}
