//! The gateway's metrics and probes, and the lag of consumer groups.

use std::fs;

use kafka_protocol::messages::{MetadataRequest, metadata_request::MetadataRequestTopic};

use super::{
    groups::{
        client::{Member, SUBSCRIPTION, TOPIC},
        consumers::Consumer,
    },
    harness::{Connection, Gateway, topic},
};
use crate::{
    cluster::Cluster,
    services::monitored::{Monitored, replace, unprivileged},
};

/// A gateway with `--metrics`.
pub struct Scraped {
    pub service: Monitored,
}

impl Scraped {
    /// Waits until it is ready.
    pub fn start(cluster: &Cluster, options: &[&str]) -> Self {
        let command = cluster.command(&[&["gateway"], options].concat());
        let service = Monitored::start(cluster, "kafka", command);
        service.wait_until_well(cluster);
        Self { service }
    }

    pub fn connect(&self) -> Connection {
        Connection::to(&self.service.clients)
    }

    /// Each series of records behind in [`TOPIC`], as `GROUP RECORDS`.
    pub fn lag(&self) -> Vec<String> {
        let scrape = self.service.get("/metrics").1;
        let prefix = "quorate_kafka_consumer_lag_records{consumer_group=\"";
        let lines = scrape.lines().filter_map(|line| line.strip_prefix(prefix));
        lines.map(|line| line.replace(&format!("\",topic=\"{TOPIC}\"}}"), "")).collect()
    }

    pub fn lacks_lag(&self, reason: &str) -> bool {
        let sample = format!("quorate_kafka_consumer_lag_incomplete{{reason=\"{reason}\"}}");
        self.service.metric(&sample) == 1.0
    }
}

fn append(cluster: &Cluster, log: &str, records: usize) {
    let done = cluster.quorate_with(&["append", log], "record\n".repeat(records).as_bytes());
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn requests_are_counted_and_the_gateway_is_ready_only_with_its_lease() {
    let mut cluster = Cluster::of(1);
    let gateway = Scraped::start(&cluster, &["--stop-delay", "1h", "--timeout", "3s"]);
    let service = &gateway.service;
    let mut connection = gateway.connect();
    connection.call(9, &MetadataRequest::default());
    let unknown = vec![MetadataRequestTopic::default().with_name(Some(topic("unknown")))];
    let request = MetadataRequest::default().with_topics(Some(unknown));
    connection.call(9, &request.with_allow_auto_topic_creation(false));
    let of_metadata =
        |name: &str| service.metric(&format!("quorate_kafka_{name}{{api=\"Metadata\"}}"));
    service.wait(&cluster, "both answers", || of_metadata("request_duration_seconds_count") == 2.0);
    service.wait(&cluster, "their bytes", || of_metadata("sent_bytes_total") > 100.0);
    assert_eq!(of_metadata("requests_total"), 2.0);
    assert_eq!(of_metadata("received_bytes_total"), 24.0 + 33.0);
    let errors = r#"quorate_kafka_errors_total{api="Metadata",error="UnknownTopicOrPartition"}"#;
    assert_eq!(service.metric(errors), 1.0);
    assert_eq!(service.common("connections", ""), 1.0);

    cluster.kill_node(1);
    service.wait(&cluster, "the end of the lease", || service.get("/readyz").0 == 503);
    service.wait_for_problem(&cluster, "cluster_unreachable");
    cluster.start_node(1);
    service.wait_until_well(&cluster);

    service.process.signal(libc::SIGTERM).unwrap();
    service.wait(&cluster, "the gateway to leave", || service.get("/readyz").0 == 503);
    assert_eq!(gateway.connect().call(9, &MetadataRequest::default()).brokers.len(), 1);
    service.process.signal(libc::SIGTERM).unwrap();
    service.exit_code(&cluster).expect("it exits by itself");
}

#[test]
fn one_gateway_exports_the_lag_of_groups_with_and_without_members() {
    let cluster = Cluster::another(4);
    // It has the lowest id, but no metrics.
    let plain = Gateway::start(&cluster, &[]);
    plain.connect().create_topic(TOPIC, 3, &[]);
    for log in ["orders", "orders/1", "orders/2"] {
        append(&cluster, log, 10);
    }
    cluster.ok(&["cursor", "move", "orders", "workers", "--to", "1", "--partition", "0"]);
    let mut classic = Member::new(plain.connect(), "classic");
    classic.join(7, SUBSCRIPTION).unwrap();
    classic.sync(5, b"all").unwrap();
    classic.commit(8, &[(0, 10, ""), (1, 10, ""), (2, 7, "")]).unwrap();
    let mut modern = Consumer::new(plain.connect(), "member");
    modern.await_partitions(3);
    modern.member.commit(9, &[(0, 10, ""), (1, 10, ""), (2, 10, "")]).unwrap();
    Member::new(plain.connect(), "stopped").commit(8, &[(0, 4, "")]).unwrap();
    let expected = |more: usize| {
        let mut lines = [("classic", 3), (modern.member.group.as_str(), 0), ("stopped", 26)]
            .map(|(group, records)| format!("{group} {}", records + more));
        lines.sort();
        lines
    };

    let mut first = Scraped::start(&cluster, &[]);
    cluster.wait("the lag", |_| first.lag() == expected(0));
    let age = |group: &str| {
        let labels = format!("consumer_group=\"{group}\",topic=\"{TOPIC}\"");
        first.service.metric(&format!("quorate_kafka_consumer_lag_seconds{{{labels}}}"))
    };
    cluster.wait("the age", |_| age("stopped") > 0.0);
    assert_eq!(age(&modern.member.group), 0.0);

    let second = Scraped::start(&cluster, &[]);
    append(&cluster, "orders/1", 5);
    cluster.wait("more lag, once", |_| first.lag() == expected(5) && second.lag().is_empty());
    first.service.process.kill().unwrap();
    cluster.wait("the other gateway to take over", |_| second.lag() == expected(5));
}

#[test]
fn each_bad_credential_is_named_and_is_replaced_without_a_restart() {
    let cluster = Cluster::secured_as("7b1e2c44-90aa-4d3b-8c57-5e6f7a8b9c01", 1);
    let path = |name: &str| cluster.path(name).display().to_string();
    cluster.ok(&["access", "add", "kafka", "--allow", "observe"]);
    let token = cluster.path("kafka.token");
    let renew_token = || replace(&token, &cluster.ok(&["access", "token", "kafka"]));
    renew_token();
    let mut command = unprivileged(&cluster, &["gateway", "--token-file", &path("kafka.token")]);
    command.args(["--kafka-certificate", &path("certs/client-listener.pem")]);
    command.args(["--kafka-key", &path("certs/client-listener.key")]);
    let gateway = Scraped { service: Monitored::start(&cluster, "kafka", command) };
    let service = &gateway.service;

    service.wait_for_problem(&cluster, "credential_file");
    cluster.ok(&["cert", "client", "listener", "--address", "127.0.0.1", "--dir", &path("certs")]);
    service.wait_for_problem(&cluster, "cluster_permissions");
    assert_eq!(service.get("/readyz").0, 503);
    let own = "read,append,create,fence,trim,configure:_kafka/*";
    cluster.ok(&["access", "add", "kafka", "--allow", own]);
    service.wait_until_well(&cluster);
    service.wait(&cluster, "the missing permission for lag", || gateway.lacks_lag("permission"));
    service.wait(&cluster, "the advice", || service.log().contains("allow it 'view:*'"));
    let credential = ",credential=\"kafka_certificate\"";
    assert!(service.common("credential_expiry_timestamp_seconds", credential) > 0.0);

    let mut without_tls = gateway.connect();
    without_tls.send(9, &MetadataRequest::default());
    let failed_logins = r#"quorate_kafka_failed_logins_total{reason="tls"}"#;
    service.wait(&cluster, "the failed login", || service.metric(failed_logins) == 1.0);

    cluster.ok(&["access", "add", "kafka", "--allow", "view:*"]);
    service.wait(&cluster, "the permission for lag", || !gateway.lacks_lag("permission"));
    let key = cluster.path("certs/client-listener.key");
    let good_key = fs::read_to_string(&key).unwrap();
    replace(&key, "no key");
    let old_token = fs::read_to_string(&token).unwrap();
    cluster.ok(&["access", "revoke", "kafka", "--token", old_token.trim()]);
    let both = ["credential_file", "cluster_credentials"];
    service.wait(&cluster, "both causes", || service.problems() == both);
    replace(&key, &good_key);
    renew_token();
    service.wait_until_well(&cluster);
}
