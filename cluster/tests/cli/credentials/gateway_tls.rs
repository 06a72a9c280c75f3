//! TLS on the gateway's HTTP port, and on Kafka listeners with their own security.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    sync::Arc,
};

use quorate_local::{Ports, Process};
use quorate_tls::{
    UnixTime,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use rustls::{ClientConnection, StreamOwned};

use super::{CLUSTER_ID, Certificate, TlsClient, path, run};
use crate::{
    cluster::{Cluster, TIMEOUT},
    kafka::harness::Gateway,
};

const HOST: &str = "quorate.example.com";

/// Issues a certificate for the gateway, and returns its file and that of its key.
fn issue(cluster: &Cluster, number: u32) -> [String; 2] {
    let dir = path(cluster, "certs");
    run(cluster, &format!("cert node {number} --address 127.0.0.1 --address {HOST} --dir {dir}"));
    ["pem", "key"].map(|ending| format!("{dir}/node-{number}.{ending}"))
}

fn plain(address: &str) -> TcpStream {
    let socket = TcpStream::connect(address).expect("it listens");
    socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    socket
}

/// A TLS connection without a client certificate.
fn encrypted(cluster: &Cluster, address: &str) -> StreamOwned<ClientConnection, TcpStream> {
    let files = Files { authorities: cluster.path("certs/ca.pem"), ..Files::default() };
    let material = Material::load(&files, UnixTime::now()).expect("a valid file");
    let config = session::client(&material, Wanted::AnyNode, Protocol::Http1, Oldest::Tls13);
    let host = HOST.try_into().expect("a name");
    let session = ClientConnection::new(Arc::new(config.expect("valid settings")), host);
    StreamOwned::new(session.expect("a session"), plain(address))
}

/// The whole answer to a request for the list of logs. Each of `headers` ends its line.
fn list_logs(stream: &mut (impl Read + Write), host: &str, headers: &str) -> String {
    let head =
        format!("GET /v1/logs HTTP/1.1\r\nhost: {host}\r\nconnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).expect("it takes a request");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("the answer ends");
    answer
}

#[test]
fn each_kafka_listener_demands_its_own_login() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    run(&cluster, "access add billing --allow read:*");
    let billing = Certificate::issue(&cluster, "billing", "billing");
    let [certificate, key] = issue(&cluster, 9);
    let ports = Ports::reserve(3).expect("free ports");
    let addresses = [0, 1, 2].map(|n| format!("127.0.0.1:{}", ports.first() + n));
    let logins = ["optional", "required", "certificate"];
    let options = logins.iter().zip(&addresses).map(|(login, address)| {
        format!(
            "--kafka-listener={login}={address},login={login},certificate={certificate},key={key}"
        )
    });
    let options: Vec<String> = options.chain(["--share-credentials".to_owned()]).collect();
    let gateway = Gateway::start(&cluster, &options.iter().map(String::as_str).collect::<Vec<_>>());

    assert_eq!(gateway.brokers().len(), 1, "the default listener needs neither TLS nor a login");
    for (login, address) in logins.into_iter().zip(&addresses) {
        assert!(billing.connect(address, UnixTime::now()).is_served(), "{login}");
        let is_stranger_served = TlsClient(encrypted(&cluster, address)).is_served();
        assert_eq!(is_stranger_served, login == "optional", "{login}");
    }
    gateway.await_line("its listener demands a login");
    gateway.await_line("the TLS handshake failed");

    let elsewhere =
        format!("a=127.0.0.1:0,advertise=other.example:1,certificate={certificate},key={key}");
    let said =
        cluster.fails(&["gateway", "--kafka", "127.0.0.1:0", "--kafka-listener", &elsewhere], 2);
    assert!(said.contains("not valid for a server at other.example"), "{said}");
}

#[test]
fn the_http_port_serves_only_tls_and_follows_its_files() {
    let cluster = Cluster::secured_as(CLUSTER_ID, 1);
    run(&cluster, "log create orders");
    let files = issue(&cluster, 9);
    let ports = Ports::reserve(2).expect("free ports");
    let [address, metrics] = [0, 1].map(|n| format!("127.0.0.1:{}", ports.first() + n));
    let check_ready = ["gateway", "--check-ready", &metrics];
    assert!(cluster.fails(&check_ready, 1).contains("no answer from"));

    // Without its key, a monitored gateway waits, and says why.
    let key = path(&cluster, "web.key");
    let mut command = cluster.command(&["gateway", "--listen", &address, "--metrics", &metrics]);
    command.args(["--http-certificate", &files[0], "--http-key", &key, "--share-credentials"]);
    let mut process = Process::new(cluster.path("https.log"));
    process.start(command).expect("quorate runs");
    cluster.wait("the cause", |_| cluster.fails(&check_ready, 1).contains("credential_file"));
    fs::copy(&files[1], &key).expect("a file");
    cluster.wait("readiness", |_| cluster.quorate(&check_ready).status.success());
    let has_printed = |words: &str| process.output().expect("its log").contains(words);
    cluster.wait("its address", |_| has_printed(&format!("listening on https://{address}")));

    let mut silent = plain(&address);
    for (host, origin, status) in [
        (HOST, String::new(), 200),
        (HOST, format!("origin: https://{HOST}\r\n"), 200),
        (HOST, format!("origin: http://{HOST}\r\n"), 403),
        ("rebound.example.com", String::new(), 403),
    ] {
        let answer = list_logs(&mut encrypted(&cluster, &address), host, &origin);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{host} {origin}: {answer}");
        assert_eq!(answer.contains("orders"), status == 200, "{answer}");
    }
    let answer = list_logs(&mut plain(&address), &address, "");
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("use https://"), "{answer}");

    let presented = || {
        let mut stream = encrypted(&cluster, &address);
        list_logs(&mut stream, HOST, "");
        stream.conn.peer_certificates().expect("a chain")[0].to_vec()
    };
    let old = presented();
    let renewed = issue(&cluster, 10);
    fs::copy(&renewed[0], &files[0]).expect("a file");
    fs::copy(&renewed[1], &key).expect("a file");
    cluster.wait("the new certificate", |_| presented() != old);

    process.signal(libc::SIGTERM).expect("it runs");
    cluster.wait("the gateway to exit", |_| process.exited().is_some());
    assert!(process.exited().expect("a status").success(), "{}", process.last_lines(5));
    assert_eq!(silent.read(&mut [0]).expect("a close"), 0);
}
