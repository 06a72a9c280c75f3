//! TLS on the ports of a running cluster.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_client::Client;
use quorate_local::until;
use quorate_proto::{
    admin::v1::{
        ChangeAccessRequest, GetAccessRequest, Principal, Rule,
        admin_service_client::AdminServiceClient,
    },
    raft::v1::{
        AppendFrame, ControlFrame, HelloRequest, Identity as PeerIdentity, ReadProbe,
        SnapshotFrame, control_frame::Request as Control, peer_service_client::PeerServiceClient,
    },
    v1::ErrorKind,
};
use quorate_raft_node::runtime;
use quorate_tls::{
    authority::{Authority, Issued, Wanted as Named},
    connector::Connector,
    identity::Identity,
    material::Files,
    renewal::Renewal,
    session::{self, Oldest, Protocol, Wanted},
};
use tempfile::TempDir;
use tonic::{
    Code, Request,
    transport::{Channel, Endpoint},
};
use uuid::Uuid;

use super::{
    callers,
    cluster::{Cluster, TIMEOUT},
};

/// A certificate for zero days is valid through the second in which it was made.
const UNTIL_EXPIRED: Duration = Duration::from_millis(1100);

/// As in the tests' configurations.
const CLUSTER: Uuid = Uuid::from_u128(0x4c5d_9f0e_6f3a_4e0e_9a51_1d2f_0b3c_7a10);

/// A directory with an authority and what it has issued.
struct Certificates {
    dir: TempDir,
    authority: Issued,
}

impl Certificates {
    /// With certificates for this many nodes.
    fn new(nodes: u64) -> Self {
        let authority = Authority::create(CLUSTER, 9).unwrap();
        let this = Self { dir: TempDir::new().unwrap(), authority };
        fs::write(this.path("ca.crt"), &this.authority.certificate).unwrap();
        (1..=nodes).for_each(|id| this.node(id, 9));
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn issue(&self, name: &str, identity: Identity, days: u32) {
        let wanted = Named { identity, addresses: vec!["127.0.0.1".to_owned()], days };
        let issued = Authority::open(&self.authority).unwrap().issue(&wanted).unwrap();
        fs::write(self.path(&format!("{name}.crt")), issued.certificate).unwrap();
        fs::write(self.path(&format!("{name}.key")), issued.key).unwrap();
    }

    fn node(&self, id: u64, days: u32) {
        self.issue(&format!("node{id}"), Identity::Node { cluster: CLUSTER, id }, days);
    }

    fn client(&self, name: &str, days: u32) {
        self.issue(name, Identity::client(CLUSTER, name).unwrap(), days);
    }

    /// Settings of the nodes.
    fn settings(&self) -> String {
        let path = self.dir.path().display();
        format!(
            "[tls]\ncertificate = \"{path}/node{{id}}.crt\"\nkey = \"{path}/node{{id}}.key\"\n\
             ca = \"{path}/ca.crt\"\n"
        )
    }

    fn connect(&self, own: Option<&str>, url: &str) -> Channel {
        connect(self.dir.path(), own, url)
    }
}

/// Makes this principal the first one.
fn administrator(name: &str) -> ChangeAccessRequest {
    let rule = Rule { actions: vec!["admin".to_owned()], logs: "*".to_owned() };
    let principal = Principal { name: name.to_owned(), rules: vec![rule], ..Default::default() };
    ChangeAccessRequest { set: vec![principal], ..Default::default() }
}

/// A connection that shows this certificate.
fn connect(dir: &Path, own: Option<&str>, url: &str) -> Channel {
    let own = own.map(|n| (dir.join(format!("{n}.crt")), dir.join(format!("{n}.key"))));
    let files = Files { own, authorities: dir.join("ca.crt"), ..Files::default() };
    // Also with an expired one.
    let material = Renewal::open_peer(files, Duration::from_secs(86_400)).unwrap().current();
    let config =
        session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::Tls13).unwrap();
    let config = Arc::new(config);
    let connector = Connector::new(Some(Arc::new(move || Ok(config.clone()))));
    let endpoint = Endpoint::from_shared(url.replace("http://", "https://")).unwrap();
    endpoint.connect_with_connector_lazy(connector)
}

#[tokio::test]
async fn certificates_name_nodes_and_principals() {
    let mut certificates = Certificates::new(3);
    certificates.client("root", 9);
    certificates.client("guest", 9);
    let cluster = Cluster::start(3, &certificates.settings()).await;
    let leader = cluster.leader().await;
    cluster.wait_for(leader, "raises its level", |status| status.level >= 3).await;

    let dir = certificates.dir.path().to_owned();
    let admin = |own| AdminServiceClient::new(connect(&dir, own, &cluster.url(leader)));
    admin(Some("root")).change_access(administrator("root")).await.expect("an open cluster");
    let table = admin(Some("root")).get_access(GetAccessRequest::default()).await.unwrap();
    assert_eq!(table.into_inner().caller, "root");
    for (own, code) in [
        (Some("guest"), Code::PermissionDenied),
        (None, Code::Unauthenticated),
        // A node's certificate is not a client's.
        (Some("node1"), Code::Unauthenticated),
    ] {
        let refused = admin(own).get_access(GetAccessRequest::default()).await.unwrap_err();
        assert_eq!(refused.code(), code, "{own:?}: {refused:?}");
    }

    let (_, page) = cluster.get(leader, "/metrics").await;
    let refused = page.lines().find(|line| line.contains("{why=\"not_allowed\"}"));
    assert_eq!(refused, Some("quorate_access_refused_total{why=\"not_allowed\"} 1"), "{page}");
    assert!(page.contains("\nquorate_tls_certificate_valid_seconds 7"), "nine days: {page}");

    // Only nodes are peers, and none can impersonate another.
    let peer_url = format!("http://127.0.0.1:{}", cluster.ports(leader)[1]);
    let (one, other) = ((leader as u64 + 1) % 3 + 1, (leader as u64 + 2) % 3 + 1);
    let node = format!("node{one}");
    for (own, named, accepted) in [("root", one, false), (&node, other, false), (&node, one, true)]
    {
        let identity = Some(PeerIdentity {
            cluster_id: CLUSTER.as_bytes().to_vec().into(),
            from: named,
            ..PeerIdentity::default()
        });
        let mut peer = PeerServiceClient::new(connect(&dir, Some(own), &peer_url));
        let hello = HelloRequest { identity: identity.clone(), ..HelloRequest::default() };
        let hello = peer.hello(hello).await;
        let refused = hello.as_ref().is_err_and(|status| status.code() == Code::PermissionDenied);
        assert_eq!(refused, !accepted, "{own}: {hello:?}");
        if own == "root" {
            let stream = peer.append(tokio_stream::pending()).await;
            assert_eq!(stream.err().map(|status| status.code()), Some(Code::PermissionDenied));
            continue;
        }
        let frame = ControlFrame {
            identity: identity.clone(),
            seq: 1,
            request: Some(Control::ReadProbe(ReadProbe::default())),
        };
        let mut replies = peer.control(tokio_stream::iter([frame])).await.unwrap().into_inner();
        assert_eq!(replies.message().await.unwrap().is_some(), accepted, "control, {own}");
        let frame = AppendFrame { identity: identity.clone(), seq: 1, ..Default::default() };
        let mut replies = peer.append(tokio_stream::iter([frame])).await.unwrap().into_inner();
        assert_eq!(replies.message().await.unwrap().is_some(), accepted, "append, {own}");
        if !accepted {
            let frame = SnapshotFrame { identity, ..Default::default() };
            let replies = peer.snapshot(tokio_stream::iter([frame])).await;
            assert_eq!(replies.unwrap().into_inner().message().await.unwrap(), None, "{own}");
        }
    }

    // New certificates are used without a restart, and without being asked to.
    let next = Authority::create(CLUSTER, 9).unwrap();
    let both = format!("{}{}", certificates.authority.certificate, next.certificate);
    fs::write(dir.join("ca.crt"), &both).unwrap();
    certificates.authority = next;
    certificates.client("root", 9);
    let began = runtime::now();
    while let Err(refused) = admin(Some("root")).get_access(GetAccessRequest::default()).await {
        assert!(began.elapsed() < TIMEOUT, "{refused:?}");
        runtime::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test]
async fn a_node_that_forbids_plaintext_serves_no_anonymous_caller_although_it_has_no_principals() {
    let certificates = Certificates::new(1);
    certificates.client("app", 9);
    let mut cluster = Cluster::prepared(1);
    cluster.write_config(0, &certificates.settings());
    cluster.run_with(0, &[("QUORATE_LISTEN_PLAINTEXT", "forbid")]);
    let ask = async |own| {
        let mut admin = AdminServiceClient::new(certificates.connect(own, &cluster.url(0)));
        admin.get_access(GetAccessRequest::default()).await
    };
    until(TIMEOUT, async || ask(Some("app")).await).await.expect("a certificate is enough");
    ask(Some("node1")).await.expect("nodes call each other");
    assert_eq!(ask(None).await.unwrap_err().code(), Code::Unauthenticated);
}

/// `callers` has those without certificates.
#[tokio::test]
async fn no_rpc_is_open_to_certificates_that_name_no_client() {
    let certificates = Certificates::new(3);
    certificates.client("late", 0);
    runtime::sleep(UNTIL_EXPIRED).await;
    certificates.client("root", 9);
    let foreign = Certificates::new(0);
    foreign.client("root", 9);
    let both = [&certificates, &foreign].map(|whose| whose.authority.certificate.clone());
    fs::write(foreign.path("ca.crt"), both.concat()).unwrap();
    let cluster = Cluster::start(1, &certificates.settings()).await;
    cluster.wait_for(0, "raises its level", |status| status.level >= 3).await;
    let mut admin = AdminServiceClient::new(certificates.connect(Some("root"), &cluster.url(0)));
    admin.change_access(administrator("root")).await.expect("an open cluster");
    let mut requests = callers::requests();
    for (path, name) in callers::rpcs() {
        let message = requests.remove(&*name).unwrap_or_else(|| panic!("no request for {path}"));
        for own in [Some("node1"), None] {
            let channel = certificates.connect(own, &cluster.url(0));
            let refusal = callers::refusal(channel, &path, Request::new(message.clone())).await;
            let wanted = match &*name {
                "Status" => None,
                "JoinByName" => Some(ErrorKind::Invalid),
                _ => Some(ErrorKind::NotAuthenticated),
            };
            assert_eq!(refusal.map(|refusal| refusal.kind()), wanted, "{path}, {own:?}");
        }
    }
    // These don't even get a connection.
    for (whose, own) in [(&certificates, "late"), (&foreign, "root")] {
        let mut admin = AdminServiceClient::new(whose.connect(Some(own), &cluster.url(0)));
        let refused = admin.get_access(GetAccessRequest::default()).await.unwrap_err();
        assert!(refused.details().is_empty(), "{own} got an answer: {refused:?}");
    }
}

#[tokio::test]
async fn sighup_reads_the_certificates_at_once_and_the_log_has_the_answer() {
    let certificates = Certificates::new(1);
    let cluster = Cluster::start(1, &certificates.settings()).await;
    let answer = async |line: &str| {
        cluster.process(0).signal(libc::SIGHUP).expect("it runs");
        let look = async || if cluster.log(0).contains(line) { Ok(()) } else { Err("no answer") };
        until(TIMEOUT, look).await.unwrap_or_else(|why| panic!("{line}: {why}"));
    };
    answer("the certificates in force are those in the files hang_up=1").await;
    let key = fs::read(certificates.path("node1.key")).unwrap();
    certificates.node(1, 8);
    let new = fs::read(certificates.path("node1.key")).unwrap();
    fs::write(certificates.path("node1.key"), key).unwrap();
    answer("the old ones stay in force").await;
    fs::write(certificates.path("node1.key"), new).unwrap();
    answer("new certificates are in force change=1").await;
    assert!(cluster.metric(0, "quorate_tls_certificate_valid_seconds").await < 8.1 * 86_400.0);

    let plain = Cluster::start(1, "").await;
    plain.process(0).signal(libc::SIGHUP).expect("it runs");
    let look = async || match plain.log(0).contains("has no certificates to reload") {
        true => Ok(()),
        false => Err("no answer"),
    };
    until(TIMEOUT, look).await.expect("an answer");
}

/// One expired certificate does not break the quorum.
#[tokio::test]
async fn a_node_with_an_expired_certificate_stays_a_member_and_everybody_is_told() {
    let certificates = Certificates::new(3);
    certificates.node(3, 0);
    runtime::sleep(UNTIL_EXPIRED).await;
    let cluster = Cluster::start(3, &certificates.settings()).await;
    let leader = cluster.leader().await;
    let written = cluster.applied(leader).await;
    cluster.wait_for(2, "follows", |status| status.applied_index >= written).await;
    let says = async |n: usize, line: &str| {
        let look = async || if cluster.log(n).contains(line) { Ok(()) } else { Err("not yet") };
        until(TIMEOUT, look).await.unwrap_or_else(|why| panic!("node {}: {line}: {why}", n + 1));
    };
    says(2, "the certificate has expired: clients refuse it").await;
    for other in [0, 1] {
        says(other, "a node's certificate has expired").await;
    }
    let (_, page) = cluster.get(2, "/metrics").await;
    assert!(page.contains("\nquorate_tls_certificate_valid_seconds 0"), "{page}");
    // Clients refuse the expired certificate.
    let mut client = AdminServiceClient::new(certificates.connect(None, &cluster.url(2)));
    let refused = client.get_access(GetAccessRequest::default()).await.unwrap_err();
    assert!(refused.details().is_empty(), "it got an answer: {refused:?}");
}

fn client(dir: &Path, urls: impl IntoIterator<Item = String>) -> Client {
    let builder = Client::builder()
        .endpoints(urls.into_iter().map(|url| url.replace("http://", "https://")))
        .ca_file(dir.join("ca.crt"))
        .certificate_files(dir.join("writer.crt"), dir.join("writer.key"));
    builder.request_timeout(TIMEOUT).build().expect("good settings")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_and_then_the_authority_are_replaced_under_load() {
    let mut certificates = Certificates::new(3);
    certificates.client("writer", 9);
    let dir = certificates.dir.path().to_owned();
    let mut cluster = Cluster::start(3, &certificates.settings()).await;
    let writer = client(&dir, (0..3).map(|n| cluster.url(n)));
    writer.create_log("l", true).await.expect("an open cluster");
    let done = Arc::new(AtomicBool::new(false));
    let load = {
        let done = done.clone();
        runtime::spawn(async move {
            let mut appended = 0_u64;
            while !done.load(Ordering::Relaxed) {
                writer.append("l", ["v"]).await?;
                appended += 1;
            }
            Ok::<_, quorate_client::Error>(appended)
        })
    };
    // All nodes use the new files, and accept new connections.
    let renewed = async |cluster: &Cluster, change: u32| {
        (0..3).for_each(|n| cluster.process(n).signal(libc::SIGHUP).expect("it runs"));
        let line = format!("new certificates are in force change={change}");
        for n in 0..3 {
            let look =
                async || if cluster.log(n).contains(&line) { Ok(()) } else { Err("not yet") };
            until(TIMEOUT, look).await.unwrap_or_else(|why| panic!("{line}: {why}"));
            client(&dir, [cluster.url(n)]).append("l", ["new"]).await.expect("a new connection");
        }
    };
    let issue = |certificates: &Certificates| {
        (1..=3).for_each(|id| certificates.node(id, 8));
        certificates.client("writer", 8);
    };
    issue(&certificates);
    renewed(&cluster, 1).await;
    // As the manual replaces an authority.
    let next = Authority::create(CLUSTER, 9).unwrap();
    let both = format!("{}{}", next.certificate, certificates.authority.certificate);
    fs::write(dir.join("ca.crt"), both).unwrap();
    renewed(&cluster, 2).await;
    certificates.authority = next;
    issue(&certificates);
    renewed(&cluster, 3).await;
    fs::write(dir.join("ca.crt"), &certificates.authority.certificate).unwrap();
    renewed(&cluster, 4).await;
    done.store(true, Ordering::Relaxed);
    assert!(load.await.expect("no panic").expect("no append fails") > 0);

    // The nodes accept each other, too: this one reconnects.
    cluster.stop(2).await;
    let written = cluster.applied(cluster.leader().await).await;
    cluster.run(2);
    cluster.wait_for(2, "comes back", |status| status.applied_index >= written).await;
}
