//! Each pod has a token of its own, and a gateway must not need connections to the nodes for each.

use std::fs;

use quorate_local::{Usage, issuer::Issuer};

use super::{HOUR, LOG, cluster_for, kafka::log_in};
use crate::{
    cluster::Cluster,
    gateway::client::Gateway as HttpGateway,
    kafka::{fetch, harness::Gateway as KafkaGateway, produce::NO_ID},
};

/// With these connections, the test stays below the usual limit of 1,024 descriptors.
const KAFKA_PODS: usize = 960;
const HTTP_PODS: usize = 1000;

/// Twenty connections, and a margin.
const MAX_DESCRIPTORS: usize = 30;

const MAX_BYTES_PER_POD: u64 = 256 << 10;

fn token(issuer: &Issuer, pod: usize) -> String {
    let mut claims = issuer.claims("app", HOUR);
    claims["jti"] = pod.to_string().into();
    issuer.sign(&claims)
}

/// What a process uses.
struct Footprint {
    process: u32,
    descriptors: usize,
    resident_bytes: u64,
}

impl Footprint {
    fn of(process: u32) -> Self {
        let descriptors = fs::read_dir(format!("/proc/{process}/fd")).unwrap().count();
        Self { process, descriptors, resident_bytes: Usage::of(process).unwrap().resident_bytes }
    }

    /// `connected` of the pods still have their connections.
    fn check_growth(&self, cluster: &Cluster, pods: usize, connected: usize) {
        let limit = self.descriptors + connected + MAX_DESCRIPTORS;
        cluster.wait("few connections", |_| Self::of(self.process).descriptors <= limit);
        let grown = Self::of(self.process).resident_bytes.saturating_sub(self.resident_bytes);
        let per_pod = grown / pods as u64;
        println!("{} KiB for each pod", per_pod >> 10);
        assert!(per_pod < MAX_BYTES_PER_POD, "{per_pod} bytes for each pod");
    }
}

#[test]
fn pods_share_the_connections_of_a_kafka_gateway() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 60);
    let gateway = KafkaGateway::start(&cluster, &["--require-token"]);
    let before = Footprint::of(gateway.process.id().unwrap());
    let mut pods = Vec::new();
    for pod in 0..KAFKA_PODS {
        let mut connection = log_in(&gateway, &token(&issuer, pod));
        connection.append(LOG, NO_ID, &["a"]).unwrap();
        pods.push(connection);
    }
    for connection in &mut pods {
        let fetched = fetch::fetch(connection, &fetch::waiting(LOG, &[KAFKA_PODS as i64 - 1], 0));
        assert_eq!(fetch::records(&fetched[0]).len(), 1);
    }
    before.check_growth(&cluster, KAFKA_PODS, KAFKA_PODS);
    assert_eq!(pods[0].append(LOG, NO_ID, &["b"]), Ok(KAFKA_PODS as i64));
}

#[test]
fn pods_share_the_connections_of_an_http_gateway() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, 60);
    let gateway = HttpGateway::start(&cluster, &["--require-token"]);
    let before = Footprint::of(gateway.process_id());
    for pod in 0..HTTP_PODS {
        let shown = format!("Bearer {}", token(&issuer, pod));
        let headers = [("authorization", shown.as_str())];
        gateway.append(LOG, "text/plain", &headers, "a").with(200);
        let path = format!("/v1/logs/{LOG}/records?from={pod}");
        assert_eq!(gateway.send("GET", &path, &headers, b"").with(200)[0]["offset"], pod);
    }
    before.check_growth(&cluster, HTTP_PODS, 0);
}
