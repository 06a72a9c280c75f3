//! `quorate status` and the status page list the services that run.

use quorate_client::{Client, ClientBuilder, Endpoint, Error, ErrorKind, ServiceKind};
use quorate_local::Process;
use quorate_proto::admin::v1::{ReportServiceRequest, ServiceReport};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::{
    cluster::{Cluster, TIMEOUT, text},
    gateway::client::Gateway as HttpGateway,
    kafka::harness::Gateway as KafkaGateway,
    placement_status::page,
    sites::{Site, block_on},
};

/// The status may report trouble meanwhile.
fn listed(cluster: &Cluster) -> Value {
    let status = cluster.quorate(&["status", "--output", "json"]);
    serde_json::from_slice::<Value>(&status.stdout).expect("a document")["services"].take()
}

/// Sends one report to node 1, of a gateway that counts as silent at once.
fn report_once(cluster: &Cluster, caller: ClientBuilder, name: &str) -> Result<(), Error> {
    let report = ServiceReport {
        kind: ServiceKind::Http.into(),
        name: name.to_owned(),
        ..ServiceReport::default()
    };
    let request = ReportServiceRequest { report: Some(report) };
    let node = Endpoint::new(&format!("https://{}", cluster.address(1))).expect("an address");
    let caller = caller.ca_file(cluster.path("certs/ca.pem")).endpoints([node.as_str()]);
    block_on(async { caller.build_transport()?.call(&node, request, TIMEOUT).await.map(drop) })
}

#[test]
fn a_service_stays_listed_when_its_node_is_lost_and_its_name_stays_text() {
    const NAME: &str = "\x1b[2J\n! run quorate log delete a";
    let mut cluster = Cluster::start();
    let runtime = Runtime::new().unwrap();
    let entered = runtime.enter();
    let client = Client::builder().endpoints([cluster.address(1)]).build().unwrap();
    let presence = client.announce(ServiceKind::Kafka, NAME);
    drop(entered);
    let copies = |node: usize| {
        let endpoint = client.node_at(&cluster.address(node)).unwrap();
        runtime.block_on(client.admin(&endpoint).status()).map_or(0, |status| status.services.len())
    };
    cluster.wait("a report at each node", |_| (1..=3).all(|node| copies(node) == 1));
    drop(presence);
    cluster.kill_node(1);

    cluster.wait("the service, once", |cluster| listed(cluster).as_array().unwrap().len() == 1);
    let service = &listed(&cluster)[0];
    assert!(service["kind"] == "kafka" && service["name"] == NAME, "{service}");
    assert_eq!(service["version"], env!("CARGO_PKG_VERSION"));
    let shown = text(&cluster.quorate(&["status"]).stdout);
    assert!(shown.contains(r"kafka    \u{1b}[2J\n! run quorate log delete a  "), "{shown}");
    cluster.wait("the page", |cluster| page(cluster, 2)["services"][0]["name"] == NAME);
}

#[test]
fn only_principals_are_listed_on_a_secured_cluster() {
    let cluster = Cluster::secured_as("7d1f3c52-9a64-4b0e-8c27-5e6f1a2b3c4d", 1);
    let certificates = cluster.path("certs");
    cluster.ok(&["access", "add", "copier", "--allow", "replicate:orders"]);
    let caller = |name: &str| {
        cluster.ok(&["cert", "client", name, "--dir", certificates.to_str().unwrap()]);
        let file = |ending: &str| certificates.join(format!("client-{name}.{ending}"));
        Client::builder().certificate_files(file("pem"), file("key"))
    };
    let anonymous = report_once(&cluster, Client::builder(), "dr").unwrap_err();
    assert_eq!(anonymous.kind(), ErrorKind::NotAuthenticated, "{anonymous}");
    let removed = report_once(&cluster, caller("no-principal"), "dr").unwrap_err();
    assert_eq!(removed.kind(), ErrorKind::NotAllowed, "{removed}");
    let copier = caller("copier");
    let too_long = report_once(&cluster, copier.clone(), &"x".repeat(256)).unwrap_err();
    assert_eq!(too_long.limit(), Some(("service_name_bytes", 255)), "{too_long}");
    assert_eq!(listed(&cluster), json!([]));

    report_once(&cluster, copier, "dr").unwrap();
    cluster.wait("the silent gateway", |cluster| listed(cluster)[0]["silent"] == true);
    assert_eq!(listed(&cluster)[0]["principal"], "copier");
    // It exits with 0: a service that is gone doesn't make the cluster unhealthy.
    assert!(cluster.ok(&["status"]).contains(" ago  silent"));
}

#[test]
fn each_service_is_listed_until_it_is_stopped_on_purpose() {
    let (source, copy) = Site::pair();
    source.ok(&["log", "create", "orders"]);
    let mut mirror = copy.mirror("dr", &source, "orders");
    let http = HttpGateway::start(&source, &[]);
    let kafka = KafkaGateway::start(&source, &[]);
    let folder = source.path("archive");
    let mut archiver = Process::new(source.path("archiver.log"));
    archiver.start(source.command(&["archive", "run", "--to", folder.to_str().unwrap()])).unwrap();
    let kinds = |cluster: &Cluster| -> Vec<Value> {
        listed(cluster).as_array().unwrap().iter().map(|service| service["kind"].clone()).collect()
    };
    source.wait("all four services", |site| kinds(site) == ["http", "kafka", "archiver", "mirror"]);
    assert_eq!(listed(&source)[1]["name"], kafka.address);
    copy.wait("the mirror at its own site", |site| listed(site)[0]["name"] == "dr");

    drop(kafka);
    assert_eq!(http.end(), Some(0));
    mirror.stop();
    assert!(block_on(archiver.stop(TIMEOUT)).unwrap().success());
    source.wait("only the gateway that was killed", |site| kinds(site) == ["kafka"]);
    copy.wait("no service", |site| kinds(site).is_empty());
}
