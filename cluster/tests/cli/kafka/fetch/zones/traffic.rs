//! Which gateways and nodes send a consumer its bytes, also during faults. Node N is in the zone `zN`.

use std::time::{Duration, Instant};

use quorate_local::{
    Ports,
    metrics::Metrics,
    relay::{Relay, Route},
};

use super::{consumer::RackConsumer, start_gateways};
use crate::{
    cluster::Cluster,
    kafka::{
        fetch::{MIB, Sdk, error, fetch_one},
        harness::Gateway,
    },
    placement_services::{holders, logs, scale_out},
};

const ZONE_OF_NODE: &str = "zone = \"z{id}\"\n";
const PARTITIONS: usize = 6;
const BATCHES_PER_ROUND: i64 = 4;

/// A new topic, and its only consumer.
struct Flow {
    sdk: Sdk,
    logs: Vec<String>,
    /// Of each partition.
    end: i64,
    consumer: RackConsumer,
}

impl Flow {
    fn new(cluster: &Cluster, gateways: &[Gateway], zone: usize) -> Self {
        let name = format!("read-in-z{zone}");
        gateways[0].connect().create_topic(&name, PARTITIONS as i32, &[]);
        let later = (1..PARTITIONS).map(|index| format!("{name}/{index}"));
        let logs = std::iter::once(name.clone()).chain(later).collect();
        Self::of_logs(cluster, gateways, zone, logs)
    }

    fn of_logs(cluster: &Cluster, gateways: &[Gateway], zone: usize, logs: Vec<String>) -> Self {
        let consumer = RackConsumer::new(&logs[0], logs.len(), &format!("z{zone}"), gateways);
        Self { sdk: Sdk::of(cluster), logs, end: 0, consumer }
    }

    /// Appends to all partitions, and waits until the consumer has every record.
    fn round(&mut self, cluster: &Cluster) {
        for _ in 0..BATCHES_PER_ROUND {
            for log in &self.logs {
                self.sdk.append_values(log, &[&self.end.to_string()]);
            }
            self.end += 1;
        }
        cluster.wait("the consumer to get all records", |_| self.consumer.poll(self.end));
    }

    fn batches_sent_by(&self, cluster: &Cluster, node: usize) -> f64 {
        let metrics = self.sdk.runtime.block_on(Metrics::of(&cluster.http_address(node)));
        metrics.unwrap().sum("quorate_read_batches_total")
    }

    /// Waits for a round in which `node` sends over 95 % of the batches that all `nodes` send. On a
    /// busy machine, the SDK may avoid a node for a while because it seems slow.
    #[track_caller]
    fn await_reads_at(&mut self, cluster: &Cluster, node: usize, nodes: usize) {
        let count = |flow: &Self| -> Vec<f64> {
            (1..=nodes).map(|node| flow.batches_sent_by(cluster, node)).collect()
        };
        cluster.wait(&format!("the records to come from node {node}"), |cluster| {
            let before = count(self);
            self.round(cluster);
            let sent: Vec<f64> =
                count(self).iter().zip(before).map(|(now, then)| now - then).collect();
            sent[node - 1] > 0.95 * sent.iter().sum::<f64>()
        });
    }

    /// Waits for a round in which the consumer gets all bytes from its zone's gateway.
    #[track_caller]
    fn await_local_gateway(&mut self, cluster: &Cluster) {
        cluster.wait("the records to come from the zone's gateway", |cluster| {
            self.consumer.received = Default::default();
            self.round(cluster);
            self.consumer.received.local_bytes == self.consumer.received.all_bytes
        });
    }
}

#[test]
fn a_consumer_gets_its_bytes_from_the_gateway_and_the_node_in_its_zone() {
    let cluster = Cluster::configured(3, ZONE_OF_NODE);
    let gateways = start_gateways(&cluster, &["z1", "z2", "z3"]);
    for zone in 1..=3 {
        let mut flow = Flow::new(&cluster, &gateways, zone);
        flow.await_reads_at(&cluster, zone, 3);
        flow.await_local_gateway(&cluster);
    }
}

#[test]
fn a_consumer_continues_without_its_replica_and_its_gateway_and_returns_to_them() {
    let ports = Ports::reserve(Relay::direct_port(3)).unwrap();
    let port_of = |node: usize| ports.first() + node as u16 - 1;
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let peers = runtime.block_on(Relay::start(ports.first(), 3)).unwrap();
    let cluster = Cluster::addressed(3, ZONE_OF_NODE, |node| {
        let port = port_of(node.id as usize);
        node.advertise_peer = format!("127.0.0.1:{port}");
        node.peer = format!("127.0.0.1:{}", Relay::direct_port(port));
    });
    let mut gateways = start_gateways(&cluster, &["z1", "z2", "z3"]);
    let zone = cluster.leader() % 3 + 1;
    let mut flow = Flow::new(&cluster, &gateways, zone);
    flow.await_reads_at(&cluster, zone, 3);

    // The node still answers its gateway, but has no leader.
    peers.set(Route::Without { port: port_of(zone), pid: cluster.process_id(zone) });
    flow.round(&cluster);
    cluster.wait("the gateway to stop waiting for its node", |_| {
        let began = Instant::now();
        let data = fetch_one(&mut gateways[zone - 1].connect(), &flow.logs[0], flow.end, MIB);
        error(&data).is_none() && began.elapsed() < Duration::from_secs(2)
    });
    peers.set(Route::Open(Duration::ZERO));
    flow.await_reads_at(&cluster, zone, 3);

    gateways[zone - 1].process.kill().unwrap();
    flow.round(&cluster);
    gateways[zone - 1].restart(&cluster);
    flow.await_local_gateway(&cluster);
}

#[test]
fn a_gateway_reads_from_a_replica_that_moves_into_its_zone() {
    let settings = format!("{ZONE_OF_NODE}[placement]\nmax_disk_percent = 100\n");
    let cluster = Cluster::configured(4, &settings);
    let log = logs().remove(1);
    cluster.ok(&["log", "create", &log]);
    scale_out(&cluster, 2);
    let zone = holders(&cluster, 1).1[0];
    let gateways = start_gateways(&cluster, &[&format!("z{zone}")]);
    let mut flow = Flow::of_logs(&cluster, &gateways, zone, vec![log]);
    let mut serving = None;
    cluster.wait("one replica to send all records", |cluster| {
        let before = [1, 2, 3, 4].map(|node| flow.batches_sent_by(cluster, node));
        flow.round(cluster);
        let mut senders =
            (1..=4).filter(|node| flow.batches_sent_by(cluster, *node) > before[node - 1]);
        serving = senders.next();
        serving.is_some() && senders.next().is_none()
    });

    let line =
        format!("group move 1 --from {} --to {zone} --catch-up-timeout 60s", serving.unwrap());
    cluster.ok(&line.split(' ').collect::<Vec<_>>());
    flow.await_reads_at(&cluster, zone, 4);
}
