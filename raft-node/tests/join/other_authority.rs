//! Nodes with certificates of an authority that knows nothing of clusters: each is known by the address for
//! which its certificate is valid.

use std::{fs, path::Path, sync::Arc};

use quorate_proto::raft::v1::{HelloRequest, Identity, peer_service_client::PeerServiceClient};
use quorate_tls::{
    UnixTime,
    authority::Authority,
    connector::Connector,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, Issuer, KeyPair};
use tonic::{Code, transport::Endpoint};
use uuid::Uuid;

use super::{
    by_name::{Nodes, one_cluster},
    until,
};

/// Writes a certificate for these addresses. One that is named `neighbour` can't serve.
fn issue(dir: &Path, issuer: &Issuer<'_, KeyPair>, name: &str, common: &str, addresses: &[String]) {
    let mut params = CertificateParams::new(addresses).unwrap();
    params.distinguished_name.push(DnType::CommonName, common);
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    if name == "neighbour" {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
    }
    let key = KeyPair::generate().unwrap();
    let certificate = params.signed_by(&key, issuer).unwrap();
    fs::write(dir.join(format!("{name}.pem")), certificate.pem()).unwrap();
    fs::write(dir.join(format!("{name}.key")), key.serialize_pem()).unwrap();
}

fn host(n: u16) -> String {
    format!("127.0.0.{}", n + 2)
}

/// The answer to a Hello in the name of `node`, with this certificate.
async fn hello(nodes: &Nodes, certificate: &str, cluster: &[u8], node: u64) -> Result<(), Code> {
    let file = |end| nodes.path().join(format!("{certificate}.{end}"));
    let own = Some((file("pem"), file("key")));
    let files = Files { own, authorities: nodes.path().join("ca.pem"), ..Files::default() };
    let material = Material::load(&files, UnixTime::now()).unwrap();
    let config =
        session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::Tls13).unwrap();
    let config = Arc::new(config);
    let connector = Connector::new(Some(Arc::new(move || Ok(config.clone()))));
    let endpoint = Endpoint::from_shared(format!("https://{}", nodes.address(0, 1))).unwrap();
    let mut peer = PeerServiceClient::new(endpoint.connect_with_connector_lazy(connector));
    let identity = Identity {
        cluster_id: cluster.to_vec().into(),
        from_uuid: vec![7; 16].into(),
        from: node,
        target: 1,
        ..Identity::default()
    };
    let request = HelloRequest { identity: Some(identity), groups: 2, ..HelloRequest::default() };
    peer.hello(request).await.map(drop).map_err(|status| status.code())
}

/// Three nodes with principals, whose certificates have common names, and a stranger. None is started.
fn certified_nodes() -> Nodes {
    let mut nodes = Nodes::new(3, host);
    let authority = Authority::create(Uuid::new_v4(), 9).unwrap();
    fs::write(nodes.path().join("ca.pem"), &authority.certificate).unwrap();
    let key = KeyPair::from_pem(&authority.key).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&authority.certificate, key).unwrap();
    for n in 0..3 {
        issue(nodes.path(), &issuer, &format!("node-{n}"), &format!("n{n}"), &[host(n)]);
    }
    // Of the same authority, for another machine.
    issue(nodes.path(), &issuer, "node-3", "n3", &[host(90)]);
    issue(nodes.path(), &issuer, "client", "root", &[]);
    // Of a program on a node's machine.
    issue(nodes.path(), &issuer, "neighbour", "shop", &[host(1)]);
    (nodes.has_certificates, nodes.has_principals) = (true, true);
    nodes
}

#[tokio::test]
async fn a_node_is_known_by_the_address_in_its_certificate() {
    let nodes = certified_nodes();
    let all = [0, 1, 2].map(|n| nodes.start(n));
    let names = ["node-0", "node-1", "node-2"];
    let ids = one_cluster(&nodes, &all.each_ref(), &[0, 1, 2], &names).await;
    nodes.client(1).create_log("orders", true).await.expect("the administrator may");

    let stranger = nodes.start(3);
    until("the stranger is refused", &[&stranger], async || {
        stranger.output().unwrap().contains("can't call node-3 back")
    })
    .await;
    one_cluster(&nodes, &all.each_ref(), &[0, 1, 2], &names).await;

    let client = nodes.client(0);
    let status = client.admin(&client.endpoints()[0]).status().await.unwrap();
    let hello =
        async |certificate, node| hello(&nodes, certificate, &status.cluster_id, node).await;
    assert_eq!(hello("node-1", ids["node-1"]).await, Ok(()), "it speaks for itself");
    for (certificate, node) in [
        ("node-1", ids["node-2"]),
        ("node-3", ids["node-1"]),
        ("node-3", 9),
        ("client", 9),
        ("neighbour", ids["node-1"]),
    ] {
        let refused = hello(certificate, node).await;
        assert_eq!(refused, Err(Code::PermissionDenied), "{certificate} for node {node}");
    }
}

#[tokio::test]
async fn the_member_list_follows_the_client_address_of_a_node_with_a_common_name() {
    let mut nodes = certified_nodes();
    let mut all = [0, 1, 2].map(|n| nodes.start(n));
    one_cluster(&nodes, &all.each_ref(), &[0, 1, 2], &["node-0", "node-1", "node-2"]).await;
    nodes.client(1).create_log("orders", true).await.expect("the administrator may");

    all[2].kill().unwrap();
    let moved = nodes.address(3, 0).replace(&host(3), &host(2));
    nodes.client_address = Some(moved.clone());
    all[2] = nodes.start(2);
    until("all groups list the new address", &all.each_ref(), async || {
        let Some(status) = nodes.status(0).await else { return false };
        status.groups.iter().all(|group| {
            let mut members = group.members.iter().flat_map(|members| &members.nodes);
            members.any(|member| member.client_address == moved)
        })
    })
    .await;
}
