//! `quorate cert revoke` for a node's certificate.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    sync::Arc,
};

use quorate_tls::{
    UnixTime,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use rustls::{ClientConnection, StreamOwned};

use super::{CLUSTER_ID, Certificate, path, run};
use crate::cluster::{Cluster, TIMEOUT, text};

/// Keeps a node's present certificate and key under the name `copy`.
fn keep(cluster: &Cluster, node: usize, copy: &str) {
    for extension in ["pem", "key"] {
        let original = cluster.path(&format!("certs/node-{node}.{extension}"));
        fs::copy(original, cluster.path(&format!("certs/{copy}.{extension}"))).expect("a file");
    }
}

/// Whether the server at `address` begins HTTP/2 with the holder of the certificate `name`.
fn is_admitted(cluster: &Cluster, name: &str, address: &str) -> bool {
    let file = |extension: &str| cluster.path(&format!("certs/{name}.{extension}"));
    let own = Some((file("pem"), file("key")));
    let files = Files { own, authorities: cluster.path("certs/ca.pem"), ..Files::default() };
    let material = Material::load(&files, UnixTime::now()).expect("valid files");
    let config = session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::Tls13);
    let host = "127.0.0.1".try_into().expect("an address");
    let session = ClientConnection::new(Arc::new(config.expect("valid settings")), host);
    let socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let mut stream = StreamOwned::new(session.expect("a session"), socket);
    // The client's preface, with empty settings.
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    stream.write_all(preface).is_ok() && stream.read_exact(&mut [0]).is_ok()
}

#[test]
fn a_nodes_certificate_is_revoked_once_no_member_presents_it() {
    let mut cluster = Cluster::secured_as(CLUSTER_ID, 3);
    run(&cluster, "log create l\naccess add clerk --allow access");
    keep(&cluster, 2, "old");
    let old = path(&cluster, "certs/old.pem");
    let revoke = ["cert", "revoke", &old];
    let refusal = cluster.fails(&revoke, 1);
    assert!(refusal.contains("node 2 still presents this certificate"), "{refusal}");

    run(&cluster, &format!("cert renew {}", path(&cluster, "certs/node-2.pem")));
    cluster.restart_node_in(2, Vec::new());
    let clerk = Certificate::issue(&cluster, "clerk", "clerk");
    let refusal = clerk.quorate(&cluster, &revoke);
    assert!(text(&refusal.stderr).contains("clerk is no administrator"), "{refusal:?}");
    assert!(is_admitted(&cluster, "old", &cluster.peer_address(1)));

    cluster.ok(&revoke);
    let checked = cluster.quorate(&["cert", "check", &old]);
    assert_eq!(checked.status.code(), Some(1), "{checked:?}");
    assert!(format!("{checked:?}").contains("revoked in the cluster"), "{checked:?}");
    // Node 3 must find the revocation in its own state.
    cluster.restart_node_in(3, Vec::new());
    cluster.ok(&["read", "l", "--endpoints", &cluster.address(3)]);
    for node in 1..=3 {
        for address in [cluster.peer_address(node), cluster.address(node)] {
            cluster.wait("the refusal", |cluster| !is_admitted(cluster, "old", &address));
            assert!(is_admitted(&cluster, "node-2", &address));
        }
    }
}
