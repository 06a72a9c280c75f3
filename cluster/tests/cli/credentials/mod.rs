//! Tokens and certificates: their expiry is announced, and they can be replaced and revoked.

mod expiry;
mod gateway_tls;
mod lists;
mod nodes;
mod renewal;
mod revocation;
mod year;

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    path::PathBuf,
    process::{Command, Output},
    sync::Arc,
};

use quorate_client::{Client, ClientBuilder};
use quorate_tls::{
    UnixTime,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use rustls::{ClientConnection, StreamOwned};
use serde_json::Value;

use crate::{
    cluster::{Cluster, TIMEOUT},
    kafka::harness::Gateway,
};

const CLUSTER_ID: &str = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10";

/// Runs each line as the arguments of a command, which must succeed.
#[track_caller]
fn run(cluster: &Cluster, lines: &str) {
    for line in lines.lines() {
        cluster.ok(&line.split_whitespace().collect::<Vec<_>>());
    }
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.path(name).display().to_string()
}

/// The alarms with this name that `quorate status` shows.
fn alarms(cluster: &Cluster, name: &str) -> Vec<Value> {
    let status = cluster.json(&["status"]);
    let all = status["alarms"].as_array().expect("a list").iter();
    all.filter(|alarm| alarm["name"] == name).cloned().collect()
}

/// The files of a client's certificate.
struct Certificate {
    file: PathBuf,
    key: PathBuf,
    authority: PathBuf,
    id: String,
}

impl Certificate {
    /// Issues one into a directory of its own, with these words after `quorate cert client`.
    fn issue(cluster: &Cluster, directory: &str, words: &str) -> Self {
        let dir = cluster.path(directory);
        std::fs::create_dir_all(&dir).expect("a directory");
        let authority = dir.join("ca.pem");
        std::fs::copy(cluster.path("certs/ca.pem"), &authority).expect("a file");
        std::fs::copy(cluster.path("certs/ca.key"), dir.join("ca.key")).expect("a file");
        let line = format!("cert client {words} --dir {}", dir.display());
        let written = cluster.json(&line.split(' ').collect::<Vec<_>>());
        let field = |name: &str| written[name].as_str().expect("a text").to_owned();
        Self {
            file: field("certificate").into(),
            key: field("key").into(),
            authority,
            id: field("id"),
        }
    }

    fn name(&self) -> &str {
        self.file.to_str().expect("UTF-8")
    }

    fn command(&self, cluster: &Cluster, args: &[&str]) -> Command {
        let mut command = cluster.command(args);
        command.env("QUORATE_CERTIFICATE", &self.file).env("QUORATE_KEY", &self.key);
        command
    }

    fn quorate(&self, cluster: &Cluster, args: &[&str]) -> Output {
        self.command(cluster, args).output().expect("quorate runs")
    }

    /// Whether it is accepted. If not, the reason must be its revocation.
    #[track_caller]
    fn works_at(&self, cluster: &Cluster) -> bool {
        let output = self.quorate(cluster, &["log", "list"]);
        let is_revoked =
            crate::cluster::text(&output.stderr).contains("was revoked; get a new one");
        assert!(output.status.success() || is_revoked, "{output:?}");
        output.status.success()
    }

    fn builder(&self, cluster: &Cluster) -> ClientBuilder {
        let builder = Client::builder().endpoints(cluster.endpoints().split(','));
        builder
            .ca_file(&self.authority)
            .certificate_files(&self.file, &self.key)
            .request_timeout(TIMEOUT)
    }

    /// Connects with it, if it was valid at `then`.
    fn connect(&self, address: &str, then: UnixTime) -> TlsClient {
        let own = Some((self.file.clone(), self.key.clone()));
        let files = Files { own, authorities: self.authority.clone(), ..Files::default() };
        let material = Material::load(&files, then).expect("valid files");
        let config = session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::Tls13);
        let host = "127.0.0.1".try_into().expect("an address");
        let session = ClientConnection::new(Arc::new(config.expect("valid settings")), host);
        let socket = TcpStream::connect(address).expect("it listens");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        TlsClient(StreamOwned::new(session.expect("a session"), socket))
    }
}

struct TlsClient(StreamOwned<ClientConnection, TcpStream>);

impl TlsClient {
    /// Whether Kafka's Metadata request gets an answer. If not, the server has closed the connection.
    fn is_served(&mut self) -> bool {
        // Version 4, without a client id or topics.
        let request = [0, 0, 0, 15, 0, 3, 0, 4, 0, 0, 0, 1, 255, 255, 0, 0, 0, 0, 0];
        self.0.write_all(&request).is_ok() && self.receives()
    }

    /// Waits for a frame, or for the end of the connection.
    fn receives(&mut self) -> bool {
        let mut length = [0; 4];
        if let Err(why) = self.0.read_exact(&mut length) {
            assert_ne!(why.kind(), std::io::ErrorKind::WouldBlock, "nothing happens in time");
            return false;
        }
        let mut frame = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut frame).expect("a whole frame");
        true
    }
}

/// A Kafka gateway that accepts clients' certificates.
fn gateway_with_tls(cluster: &Cluster) -> Gateway {
    let dir = path(cluster, "certs");
    run(cluster, &format!("cert node 9 --address 127.0.0.1 --dir {dir}"));
    let certificate = format!("{dir}/node-9.pem");
    let key = format!("{dir}/node-9.key");
    Gateway::start(
        cluster,
        &["--require-token", "--kafka-certificate", &certificate, "--kafka-key", &key],
    )
}
