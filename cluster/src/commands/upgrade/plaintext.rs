//! The nodes of the previous release that need the setting `listen.plaintext`.
//!
//! That release allows plaintext by default, and reports neither its settings nor the addresses that it has bound. So
//! this judges by the status pages and by the client ports, and can't tell whether a node has the setting already.

use std::{collections::BTreeSet, io, net::IpAddr, time::Duration};

use futures::future::join_all;
use quorate_kit::sdk;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    time::timeout,
};

use super::{
    obstacles::{Member, Obstacle},
    page::{Node, Overview},
    releases,
};

/// How a client begins HTTP/2: the preface, and an empty SETTINGS frame (RFC 9113, 3.4).
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node needs the setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exposure {
    /// It listens beyond loopback without certificates, so this release wouldn't start.
    NoCertificates,
    /// It has certificates, but also serves callers without TLS, which this release would refuse.
    AlsoPlaintext,
    /// It has certificates, and its client port doesn't answer this caller.
    Unknown,
}

/// An obstacle for each node that needs the setting.
pub async fn find(pages: &[Overview]) -> BTreeSet<Obstacle> {
    let mut seen = BTreeSet::new();
    let nodes = pages.iter().flat_map(|page| &page.nodes);
    let nodes = nodes.filter(|node| releases::is_previous(node) && seen.insert(node.id));
    let checks = nodes.map(|node| async move {
        Some(Obstacle::Plaintext(Member::of(node), exposure(node, pages).await?))
    });
    join_all(checks).await.into_iter().flatten().collect()
}

async fn exposure(node: &Node, pages: &[Overview]) -> Option<Exposure> {
    let client = sdk::short(&node.client);
    if node.certificate_ms.is_some() {
        return match timeout(PROBE_TIMEOUT, answers_plaintext(client)).await {
            Ok(Ok(answers)) => answers.then_some(Exposure::AlsoPlaintext),
            Ok(Err(_)) | Err(_) => Some(Exposure::Unknown),
        };
    }
    let client_host = client.rsplit_once(':').map_or(client, |(host, _)| host);
    let own_pages = pages.iter().filter(|page| page.node == Some(node.id));
    let mut hosts = own_pages.map(|page| page.host.as_str()).chain([client_host]);
    hosts.any(|host| !is_loopback(host)).then_some(Exposure::NoCertificates)
}

/// Like the node, this resolves no name.
fn is_loopback(host: &str) -> bool {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// A port that forbids plaintext closes the connection without a word.
async fn answers_plaintext(address: &str) -> io::Result<bool> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(PREFACE).await?;
    match stream.read(&mut [0]).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(false),
        read => Ok(read? > 0),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_node_without_certificates_needs_the_setting_beyond_loopback() {
        for (version, client, page_host, is_named) in [
            ("0.10.0", "127.0.0.1:7101", "localhost", false),
            ("0.10.0", "[::1]:7101", "127.0.0.1", false),
            ("0.10.0", "node1.example:7101", "127.0.0.1", true),
            ("0.10.0", "127.0.0.1:7101", "10.0.0.1", true),
            (env!("CARGO_PKG_VERSION"), "10.0.0.1:7101", "10.0.0.1", false),
        ] {
            let node = json!({ "id": 1, "client": client, "answers": true, "version": version, "groups": [] });
            let page =
                json!({ "cluster": uuid::Uuid::nil(), "node": 1, "nodes": [node], "alarms": [] });
            let page = serde_json::from_value(page).unwrap();
            let found = find(&[Overview { host: page_host.to_owned(), ..page }]).await;
            assert_eq!(found.len(), usize::from(is_named), "{version} {client} {page_host}");
        }
    }
}
