//! Reads what a node's status page shows: `/overview` at its HTTP port.
//!
//! The call `Status` has the same facts, but a secured cluster shows them only to a principal. The page needs none, so
//! the check also works where no credentials were ever set up for it.

use std::{collections::BTreeMap, fmt, io, path::Path, sync::Arc, time::Duration};

use quorate_kit::exit::Failure;
use quorate_local::http::{self, Answer};
use quorate_tls::{
    UnixTime,
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use rustls::{ClientConfig, pki_types::ServerName};
use serde::Deserialize;
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};
use tokio_rustls::TlsConnector;
use uuid::Uuid;

use super::releases::STOP_AND_START;

/// The HTTP port of the packages and the chart.
const USUAL_PORT: u16 = 7301;

/// A machine that is switched off doesn't refuse connections.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A node closes a connection after this time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Several times the page of 99 nodes with 1,024 groups each.
const MAX_ANSWER_BYTES: usize = 32 << 20;

/// The parts of the page that the check needs. The pages of old releases must parse too, so that the check
/// can say how to upgrade them.
#[derive(Debug, Deserialize)]
pub struct Overview {
    pub cluster: Uuid,
    /// The node that has served the page.
    pub node: Option<u64>,
    /// The host at which the page was read.
    #[serde(skip)]
    pub host: String,
    /// All members.
    pub nodes: Vec<Node>,
    pub placement: Option<Placement>,
    pub alarms: Vec<Alarm>,
}

#[derive(Debug, Deserialize)]
pub struct Node {
    pub id: u64,
    /// Its client address.
    pub client: String,
    pub answers: bool,
    /// Its release, if it answers.
    pub version: Option<String>,
    /// When its certificate expires, if it answers and has one.
    pub certificate_ms: Option<u64>,
    /// The nodes that run, but don't answer this one.
    #[serde(default)]
    pub unreached: Vec<u64>,
    pub groups: Vec<Replica>,
}

#[derive(Debug, Deserialize)]
pub struct Replica {
    pub group: u32,
    pub role: Role,
    /// The proven age of its state.
    pub age_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    /// A learner, or a replica that doesn't know its role.
    #[serde(other)]
    NoVote,
}

#[derive(Debug, Deserialize)]
pub struct Placement {
    /// The voters that each group should have.
    pub replicas: usize,
    pub groups: Vec<PlacedGroup>,
    pub moves: Vec<Move>,
}

#[derive(Debug, Deserialize)]
pub struct PlacedGroup {
    pub group: u32,
    /// The state of each member, by node.
    pub replicas: BTreeMap<u64, String>,
}

#[derive(Debug, Deserialize)]
pub struct Move {
    pub group: u32,
}

#[derive(Debug, Deserialize)]
pub struct Alarm {
    pub name: String,
    pub node: Option<u64>,
}

/// Where a status page is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    uses_tls: bool,
    /// An IPv6 address has its brackets.
    host: String,
    port: u16,
}

impl Address {
    /// Reads `HOST:PORT`, with or without a scheme. Without one, it uses TLS if the caller `has_authority`.
    pub fn parse(text: &str, has_authority: bool) -> Result<Self, Failure> {
        let invalid = || {
            Failure::usage(format!("{text:?} is not the address of a status page"))
                .advise("write HOST:PORT, such as node1.example:7301, after an optional http:// or https://")
        };
        let (uses_tls, rest) = match text.split_once("://") {
            None => (has_authority, text),
            Some(("http", rest)) => (false, rest),
            Some(("https", rest)) => (true, rest),
            Some(_) => return Err(invalid()),
        };
        let (host, port) = rest.trim_end_matches('/').rsplit_once(':').ok_or_else(invalid)?;
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-._:[]".contains(c);
        if host.is_empty() || !host.chars().all(is_allowed) {
            return Err(invalid());
        }
        if uses_tls && !has_authority {
            return Err(Failure::usage(format!("{text} needs TLS"))
                .advise("add --ca FILE, with the cluster's ca.pem"));
        }
        Ok(Self { uses_tls, host: host.to_owned(), port: port.parse().map_err(|_| invalid())? })
    }

    /// The same host at the usual HTTP port.
    pub fn at_usual_port(self) -> Self {
        Self { port: USUAL_PORT, ..self }
    }

    fn bare_host(&self) -> &str {
        self.host.trim_start_matches('[').trim_end_matches(']')
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.uses_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}:{}", self.host, self.port)
    }
}

/// The settings for nodes whose certificates are from the authorities in this file.
pub fn trusting(authorities: &Path) -> Result<Arc<ClientConfig>, Failure> {
    let files = Files { authorities: authorities.to_owned(), ..Files::default() };
    let material =
        Material::load(&files, UnixTime::now()).map_err(|why| Failure::usage(why.to_string()))?;
    let config = session::client(&material, Wanted::AnyNode, Protocol::Http1, Oldest::Tls13);
    config.map(Arc::new).map_err(|why| Failure::refused(format!("can't set up TLS: {why}")))
}

/// Reads a page. `tls` must be given if the address uses TLS.
pub async fn read(address: &Address, tls: Option<Arc<ClientConfig>>) -> io::Result<Overview> {
    let stream = connect(address).await?;
    match timeout(ANSWER_TIMEOUT, ask(stream, address, tls)).await {
        Ok(Ok(answer)) => Ok(Overview { host: address.host.clone(), ..parse(&answer)? }),
        Ok(Err(why @ http::Error::NotHttp)) => Err(io::Error::other(format!(
            "{why}; is this the node's HTTP port, and does it need --ca?"
        ))),
        Ok(Err(why)) => Err(io::Error::other(why)),
        Err(_) => Err(io::Error::other(format!("no answer within {ANSWER_TIMEOUT:?}"))),
    }
}

async fn connect(address: &Address) -> io::Result<TcpStream> {
    let mut last_error = io::Error::other("the name has no address");
    for socket in lookup_host((address.bare_host(), address.port)).await? {
        match timeout(CONNECT_TIMEOUT, TcpStream::connect(socket)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) => last_error = error,
            Err(_) => last_error = io::Error::new(io::ErrorKind::TimedOut, "connection timed out"),
        }
    }
    Err(last_error)
}

async fn ask(
    stream: TcpStream,
    address: &Address,
    tls: Option<Arc<ClientConfig>>,
) -> Result<Answer, http::Error> {
    let host = format!("{}:{}", address.host, address.port);
    // Nothing is newer than this `since`, so the page leaves out its graphs.
    let path = format!("/overview?since={}", i64::MAX);
    if !address.uses_tls {
        return http::get(stream, &host, &path, MAX_ANSWER_BYTES).await;
    }
    let config = tls.expect("invariant: an address uses TLS only if there is an authority");
    let name = ServerName::try_from(address.bare_host().to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(config).connect(name, stream).await?;
    http::get(stream, &host, &path, MAX_ANSWER_BYTES).await
}

fn parse(answer: &Answer) -> io::Result<Overview> {
    match answer.status {
        200 => serde_json::from_str(&answer.body)
            .map_err(|why| io::Error::other(format!("its answer is not a status page: {why}"))),
        404 => Err(io::Error::other(format!(
            "it has no status page (HTTP status 404). Is it a node of release 0.1.0? {STOP_AND_START}"
        ))),
        503 => Err(io::Error::other("the node is starting, or is in no cluster yet")),
        status => Err(io::Error::other(format!("it answers with HTTP status {status}"))),
    }
}

#[cfg(test)]
mod tests {
    use rand::{Rng as _, SeedableRng as _, rngs::StdRng};

    use super::*;

    const PAGE: &str =
        r#"{"cluster":"4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10","nodes":[],"alarms":[]}"#;

    #[test]
    fn an_address_uses_tls_if_there_is_an_authority() {
        let shown = |text, has_authority| {
            Address::parse(text, has_authority).ok().map(|address| address.to_string())
        };
        assert_eq!(shown("a:1", false).as_deref(), Some("http://a:1"));
        assert_eq!(shown("[::1]:1", true).as_deref(), Some("https://[::1]:1"));
        assert_eq!(shown("http://a:1/", true).as_deref(), Some("http://a:1"));
        for invalid in ["", "a", ":1", "a:65536", "ftp://a:1", "https://a:1", "a\r\nb:1"] {
            assert_eq!(shown(invalid, false), None, "{invalid:?}");
        }
    }

    #[test]
    fn only_a_complete_answer_is_a_page() {
        let is_page = |status, body: &str| parse(&Answer { status, body: body.to_owned() }).is_ok();
        assert!(is_page(200, PAGE));
        assert!(!is_page(404, PAGE));
        for length in 0..PAGE.len() {
            assert!(!is_page(200, &PAGE[..length]), "{length} bytes");
        }
    }

    #[test]
    fn an_address_that_is_accepted_reads_back_the_same() {
        let pieces = ["http", "s", "://", "a", ".", ":", "7", "[", "]", "/", " ", "\n", "é"];
        let mut random = StdRng::seed_from_u64(1);
        let mut accepted = 0;
        for _ in 0..20_000 {
            let length = random.random_range(1..7);
            let text: String =
                (0..length).map(|_| pieces[random.random_range(0..pieces.len())]).collect();
            let Ok(address) = Address::parse(&text, true) else { continue };
            accepted += 1;
            assert_eq!(Address::parse(&address.to_string(), true), Ok(address), "{text:?}");
        }
        assert!(accepted > 0);
    }
}
