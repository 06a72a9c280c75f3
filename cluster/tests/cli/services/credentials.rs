//! A service whose credential is refused stays up, names the cause, and recovers when the file
//! changes.

use std::{fs, net::TcpStream, path::Path, process::Command, sync::Arc};

use quorate_kit::output::units;
use quorate_tls::{
    authority::{Authority, Issued, Wanted},
    identity::Identity,
};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};

use super::{
    bucket::{self, Bucket},
    monitored::{Monitored, get, replace, unprivileged},
};
use crate::{
    cluster::{Cluster, TIMEOUT, text},
    sites::Site,
};

const ID: &str = "ac5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10";
const OTHER_ID: &str = "bc5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10";

/// Issues a token for the principal `service` into the file `token`, and returns its id.
fn issue(cluster: &Cluster) -> String {
    let issued = cluster.json(&["access", "token", "service"]);
    replace(&cluster.path("token"), issued["token"].as_str().unwrap());
    issued["id"].as_str().unwrap().to_owned()
}

fn revoke(cluster: &Cluster, id: &str) {
    cluster.ok(&["access", "revoke", "service", "--token", id]);
}

fn append(cluster: &Cluster, lines: &str) {
    assert!(cluster.quorate_with(&["append", "l"], lines.as_bytes()).status.success());
}

fn wait_until_archived(archiver: &Monitored, cluster: &Cluster, records: f64) {
    archiver.wait(cluster, "the records are archived", || {
        archiver.metric("quorate_archiver_stored_records_total") == records
    });
}

#[test]
fn an_archiver_outlasts_a_revoked_token_at_its_start_and_later() {
    let cluster = Cluster::secured_as(ID, 1);
    cluster.ok(&["log", "create", "l"]);
    append(&cluster, "a\n");
    cluster.ok(&["access", "add", "service", "--allow", "read,configure:*"]);
    revoke(&cluster, &issue(&cluster));
    let command = || {
        let mut command = unprivileged(&cluster, &["archive", "run", "--every", "100ms"]);
        // The records of the audit log would be counted too.
        command.args(["--logs", "l", "--archive"]).arg(cluster.path("archive"));
        command.arg("--token-file").arg(cluster.path("token"));
        command
    };
    let unmonitored = command().output().unwrap();
    assert_eq!(unmonitored.status.code(), Some(1), "only its exit would be noticed");

    let archiver = Monitored::start(&cluster, "archiver", command());
    archiver.wait(&cluster, "a refused start", || archiver.log().contains("can't start"));
    archiver.wait_for_problem(&cluster, "cluster_credentials");
    assert_eq!(archiver.get("/readyz").0, 503);
    let id = issue(&cluster);
    archiver.wait_until_well(&cluster);
    wait_until_archived(&archiver, &cluster, 1.0);

    revoke(&cluster, &id);
    archiver.wait_for_problem(&cluster, "cluster_credentials");
    replace(&cluster.path("token"), "not a token");
    archiver.wait_for_problem(&cluster, "credential_file");
    append(&cluster, "b\n");
    issue(&cluster);
    archiver.wait_until_well(&cluster);
    wait_until_archived(&archiver, &cluster, 2.0);
    assert_eq!(archiver.log().matches("can't start").count(), 1, "{}", archiver.log());
}

#[test]
fn a_mirror_says_which_site_refuses_its_token() {
    let with_token = "ca = \"certs/ca.pem\"\ntoken_file = \"token\"\n";
    let source = Site::of(Cluster::secured_as(ID, 1), with_token);
    let copy = Cluster::secured_as(OTHER_ID, 1);
    source.ok(&["log", "create", "l"]);
    append(&source, "a\n");
    for site in [&source.cluster, &copy] {
        site.ok(&["access", "add", "service", "--allow", "replicate:l", "--allow", "operate:*"]);
    }
    let at_source = issue(&source);
    let at_copy = issue(&copy);
    copy.ok(&["mirror", "create", "dr", "--from", &source.profile, "--logs", "l"]);
    revoke(&source, &at_source);

    let mut command = unprivileged(&copy, &["mirror", "run", "dr", "--from", &source.profile]);
    command.arg("--token-file").arg(copy.path("token"));
    let runner = Monitored::start(&copy, "mirror", command);
    runner.wait(&copy, "a refused start", || runner.log().contains("trying again"));
    runner.wait_for_problem(&copy, "other_site_credentials");
    assert_eq!(runner.get("/readyz").0, 503);
    issue(&source);
    runner.wait_until_well(&copy);
    runner.wait(&copy, "the first record", || copy.quorate(&["read", "l"]).stdout == b"a\n");

    revoke(&copy, &at_copy);
    runner.wait_for_problem(&copy, "cluster_credentials");
    append(&source, "b\n");
    issue(&copy);
    runner.wait_until_well(&copy);
    runner.wait(&copy, "the second record", || copy.quorate(&["read", "l"]).stdout == b"a\nb\n");
}

fn authority_of(cluster: &Cluster) -> Issued {
    let read = |name: &str| fs::read_to_string(cluster.path("certs").join(name)).unwrap();
    Issued { certificate: read("ca.pem"), key: read("ca.key") }
}

/// Writes `own.pem` and `own.key`. With 0 days, the certificate expires within a second.
fn certify(cluster: &Cluster, authority: &Issued, name: &str, days: u32) {
    let identity = Identity::Client { cluster: ID.parse().unwrap(), name: name.to_owned() };
    let wanted = Wanted { identity, addresses: vec!["127.0.0.1".to_owned()], days };
    let issued = Authority::open(authority).unwrap().issue(&wanted).unwrap();
    replace(&cluster.path("own.key"), &issued.key);
    replace(&cluster.path("own.pem"), &issued.certificate);
}

#[test]
fn a_gateway_outlasts_an_expired_and_a_refused_certificate() {
    let mut cluster = Cluster::secured_as(ID, 1);
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["access", "add", "writer", "--allow", "append:l"]);
    cluster.ok(&["access", "add", "reader", "--allow", "read:l"]);
    let authority = authority_of(&cluster);
    // The gateway trusts this authority, but the node doesn't.
    let foreign = Authority::create(OTHER_ID.parse().unwrap(), 10).unwrap();
    fs::write(cluster.path("both.pem"), authority.certificate.clone() + &foreign.certificate)
        .unwrap();

    certify(&cluster, &authority, "writer", 0);
    let issued_s = units::now_ms() / 1000;
    cluster.wait("the certificate expires", |_| units::now_ms() / 1000 > issued_s);
    let mut command =
        unprivileged(&cluster, &["gateway", "--timeout", "3s", "--share-credentials"]);
    command.env("QUORATE_CA", cluster.path("both.pem"));
    command.arg("--certificate").arg(cluster.path("own.pem"));
    command.arg("--tls-key").arg(cluster.path("own.key"));
    let gateway = Monitored::start(&cluster, "http", command);
    gateway.wait_for_problem(&cluster, "certificate_expired");
    assert_eq!(gateway.get("/readyz"), (503, "http: not ready: certificate_expired\n".to_owned()));

    certify(&cluster, &foreign, "writer", 5);
    gateway.wait_for_problem(&cluster, "cluster_credentials");

    certify(&cluster, &authority, "writer", 100);
    gateway.wait_until_well(&cluster);
    let status = || get(&gateway.clients, "/v1/logs/l/records").unwrap().0;
    gateway.wait(&cluster, "the gateway acts as the writer", || status() == 403);
    let expiry =
        gateway.common("credential_expiry_timestamp_seconds", ",credential=\"certificate\"");
    assert_eq!(((expiry - issued_s as f64) / 86_400.0).round(), 100.0);

    // An open connection keeps its certificate.
    certify(&cluster, &authority, "reader", 100);
    cluster.restart_with(1, "");
    gateway.wait(&cluster, "the gateway acts as the reader", || status() == 200);
}

#[test]
fn a_gateway_is_listed_once_it_has_a_token_and_names_a_wrong_authority_file() {
    let cluster = Cluster::secured_as(ID, 1);
    cluster.ok(&["access", "add", "service", "--allow", "observe"]);
    let right = authority_of(&cluster).certificate;
    let file = cluster.path("trusted.pem");
    replace(&file, &right);
    let mut command = unprivileged(&cluster, &["gateway", "--timeout", "3s"]);
    command.env("QUORATE_CA", &file).arg("--token-file").arg(cluster.path("token"));
    let gateway = Monitored::start(&cluster, "http", command);
    gateway.wait_for_problem(&cluster, "credential_file");
    issue(&cluster);
    gateway.wait_until_well(&cluster);
    gateway.wait(&cluster, "the gateway is listed", || {
        text(&cluster.quorate(&["status"]).stdout).contains(&gateway.clients)
    });

    let foreign = Authority::create(OTHER_ID.parse().unwrap(), 10).unwrap();
    replace(&file, &foreign.certificate);
    gateway.wait_for_problem(&cluster, "credential_file");
    gateway.wait(&cluster, "the log names the file", || {
        gateway.log().contains("trusted.pem: no authority in it has issued")
    });
    replace(&file, &right);
    gateway.wait_until_well(&cluster);
}

/// The certificate that the TLS server at `address` presents.
fn presented(cluster: &Cluster, address: &str) -> CertificateDer<'static> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(cluster.path("certs/ca.pem")).unwrap()).unwrap();
    #[expect(deprecated, reason = "the same provider as in quorate-tls")]
    let provider = rustls::crypto::ring::default_provider();
    let config = ClientConfig::builder_with_provider(Arc::new(provider));
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = Arc::new(config.with_root_certificates(roots).with_no_client_auth());
    let mut session = ClientConnection::new(config, "127.0.0.1".try_into().unwrap()).unwrap();
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    session.complete_io(&mut stream).unwrap();
    session.peer_certificates().unwrap()[0].clone()
}

#[test]
fn a_kafka_gateway_presents_its_new_certificate() {
    let cluster = Cluster::secured_as(ID, 1);
    let authority = authority_of(&cluster);
    certify(&cluster, &authority, "kafka", 10);
    let mut command = cluster.command(&["gateway"]);
    command.arg("--kafka-certificate").arg(cluster.path("own.pem"));
    command.arg("--kafka-key").arg(cluster.path("own.key"));
    let gateway = Monitored::start(&cluster, "kafka", command);
    gateway.wait(&cluster, "it listens", || gateway.log().contains("listening for Kafka"));
    let in_file = || CertificateDer::from_pem_file(cluster.path("own.pem")).unwrap();
    assert_eq!(presented(&cluster, &gateway.clients), in_file());

    certify(&cluster, &authority, "kafka", 20);
    gateway.wait(&cluster, "a reload", || gateway.log().contains("loaded new certificates"));
    assert_eq!(presented(&cluster, &gateway.clients), in_file());
}

#[test]
fn a_kafka_gateway_is_not_listed_while_it_waits_for_its_certificate() {
    let cluster = Cluster::secured_as(ID, 1);
    let mut command = cluster.command(&["gateway"]);
    command.arg("--kafka-certificate").arg(cluster.path("own.pem"));
    command.arg("--kafka-key").arg(cluster.path("own.key"));
    let kafka = Monitored::start(&cluster, "kafka", command);
    kafka.wait_for_problem(&cluster, "credential_file");
    let is_listed =
        |gateway: &Monitored| text(&cluster.quorate(&["status"]).stdout).contains(&gateway.clients);
    // By the time that a later service is listed, a report would have arrived.
    let http = Monitored::start(&cluster, "http", cluster.command(&["gateway"]));
    http.wait(&cluster, "the HTTP gateway is listed", || is_listed(&http));
    assert!(!is_listed(&kafka));

    certify(&cluster, &authority_of(&cluster), "kafka", 10);
    kafka.wait(&cluster, "the Kafka gateway is listed", || is_listed(&kafka));
}

/// `quorate archive run` for the bucket, with the keys in `file`.
pub fn archive_to(cluster: &Cluster, bucket: &Bucket, file: &Path, options: &[&str]) -> Command {
    let mut command = cluster.command(&["archive", "run", "--archive", bucket::URL]);
    command.args(["--s3-endpoint", &bucket.endpoint, "--s3-setting", "disable_bulk_delete=true"]);
    command.arg("--s3-credentials").arg(file).args(options);
    command.env("NO_PROXY", "127.0.0.1").env_remove("AWS_PROFILE");
    command
}

#[test]
fn an_archiver_outlasts_wrong_keys_for_its_bucket() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    append(&cluster, "a\n");
    let bucket = Bucket::start("FIRST");
    let file = cluster.path("keys");
    let mut command = archive_to(&cluster, &bucket, &file, &["--every", "100ms"]);
    // systemd has passed on other credentials, but not the keys.
    command.env("CREDENTIALS_DIRECTORY", cluster.path("credentials"));
    let archiver = Monitored::start(&cluster, "archiver", command);
    archiver.wait_for_problem(&cluster, "credential_file");
    replace(&file, &bucket::keys("WRONG"));
    archiver.wait_for_problem(&cluster, "store_credentials");
    replace(&file, &bucket::keys("FIRST"));
    archiver.wait_until_well(&cluster);
    wait_until_archived(&archiver, &cluster, 1.0);

    replace(&file, "no keys");
    archiver.wait_for_problem(&cluster, "credential_file");
    append(&cluster, "b\n");
    wait_until_archived(&archiver, &cluster, 2.0);

    replace(&file, &bucket::keys("FIRST"));
    bucket.accept_only("SECOND");
    append(&cluster, "c\n");
    archiver.wait_for_problem(&cluster, "store_credentials");
    replace(&file, &bucket::keys("SECOND"));
    archiver.wait_until_well(&cluster);
    wait_until_archived(&archiver, &cluster, 3.0);
    assert!(!archiver.log().contains("secret-of"), "{}", archiver.log());
}

#[test]
fn a_node_reads_the_archive_with_new_keys() {
    let mut cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    cluster.ok(&["log", "archive-reads", "l", "on"]);
    append(&cluster, "a\n");
    append(&cluster, "b\n");
    let bucket = Bucket::start("FIRST");
    let file = cluster.path("keys");
    replace(&file, &bucket::keys("FIRST"));
    let archived = archive_to(&cluster, &bucket, &file, &["--once"]).output().unwrap();
    assert!(archived.status.success(), "{archived:?}");
    cluster.ok(&["log", "retention", "l", "--max-records", "1"]);
    cluster.wait("expiry", |c| c.json(&["log", "describe", "l"])["start_offset"] == 1);
    let settings = format!(
        "[archive]\nurl = {:?}\ns3_endpoint = {:?}\ns3_credentials = {file:?}\n",
        bucket::URL,
        bucket.endpoint
    );
    cluster.restart_with(1, &settings);

    bucket.accept_only("SECOND");
    let read = || cluster.quorate(&["read", "l", "--from", "0", "--timeout", "2s"]);
    cluster.wait("a refused read", |_| text(&read().stderr).contains("archive"));
    replace(&file, &bucket::keys("SECOND"));
    cluster.wait("a read from the archive", |_| read().stdout == b"a\nb\n");
}
