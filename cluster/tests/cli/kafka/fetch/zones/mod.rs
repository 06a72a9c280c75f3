//! Gateways with zones: what they tell clients, and when they redirect a consumer with `client.rack`.

mod consumer;
mod traffic;

use kafka_protocol::{
    ResponseError,
    messages::{
        BrokerId, DescribeClusterRequest, MetadataRequest, MetadataResponse,
        fetch_response::PartitionData, metadata_request::MetadataRequestTopic,
    },
};
use quorate_local::Ports;

use self::consumer::redirection;
use super::{
    LONG_WAIT_MS, Sdk, error, fetch, offsets,
    sessions::{Consumer, unchanged},
    waiting,
};
use crate::{
    cluster::Cluster,
    kafka::harness::{Connection, Gateway, text, topic},
};

/// Starts a gateway in each zone, with the ids 1, 2 and so on. Waits until all know all zones.
fn start_gateways(cluster: &Cluster, zones: &[&str]) -> Vec<Gateway> {
    let start = |(id, zone): (i32, &&str)| {
        Gateway::start(cluster, &["--broker-id", &id.to_string(), "--zone", zone])
    };
    let gateways: Vec<Gateway> = (1..).zip(zones).map(start).collect();
    cluster.wait("the gateways to know each other", |_| {
        gateways.iter().all(|gateway| racks(gateway) == zones)
    });
    gateways
}

/// The racks that a gateway reports, in the order of the brokers' ids.
fn racks(gateway: &Gateway) -> Vec<String> {
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let brokers = gateway.connect().call(9, &request).brokers;
    brokers.iter().map(|broker| broker.rack.as_deref().unwrap_or_default().to_owned()).collect()
}

fn metadata(connection: &mut Connection, name: &str) -> MetadataResponse {
    let wanted = MetadataRequestTopic::default().with_name(Some(topic(name)));
    connection.call(9, &MetadataRequest::default().with_topics(Some(vec![wanted])))
}

/// The topic `t` with the record 0, and three gateways in the zones `z1` to `z3`.
struct Fixture {
    gateways: Vec<Gateway>,
    /// The id of the partition's leader.
    leader: i32,
    /// The ids of the other gateways.
    followers: [i32; 2],
    sdk: Sdk,
    cluster: Cluster,
}

impl Fixture {
    fn start() -> Self {
        let cluster = Cluster::of(1);
        let gateways = start_gateways(&cluster, &["z1", "z2", "z3"]);
        let mut connection = gateways[0].connect();
        connection.create_topic("t", 1, &[]);
        let sdk = Sdk::of(&cluster);
        sdk.append_values("t", &["a"]);
        let leader = metadata(&mut connection, "t").topics[0].partitions[0].leader_id.0;
        let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
        Self { gateways, leader, followers, sdk, cluster }
    }

    fn gateway(&self, id: i32) -> &Gateway {
        &self.gateways[id as usize - 1]
    }

    /// A fetch that waits long if it has nothing to answer with.
    fn fetch(&self, id: i32, rack: &str, offset: i64) -> PartitionData {
        let request = waiting("t", &[offset], LONG_WAIT_MS).with_rack_id(text(rack));
        fetch(&mut self.gateway(id).connect(), &request).remove(0)
    }
}

#[test]
fn tools_see_zones_as_racks_and_each_zones_gateway_in_sync() {
    let fixture = Fixture::start();
    for gateway in &fixture.gateways {
        let mut connection = gateway.connect();
        let brokers = connection.call(0, &DescribeClusterRequest::default()).brokers;
        let racks: Vec<_> = brokers.iter().map(|broker| broker.rack.as_deref()).collect();
        assert_eq!(racks, [Some("z1"), Some("z2"), Some("z3")]);
        assert_eq!(
            connection.call(0, &MetadataRequest::default()).brokers.len(),
            3,
            "it has no racks"
        );

        let mut partition = metadata(&mut connection, "t").topics.remove(0).partitions.remove(0);
        assert_eq!(partition.replica_nodes[0].0, fixture.leader);
        assert_eq!(partition.isr_nodes, partition.replica_nodes);
        partition.replica_nodes.sort();
        assert_eq!(partition.replica_nodes, [1, 2, 3].map(BrokerId));
    }
    assert!(fixture.cluster.fails(&["gateway", "--zone", "a,b"], 2).contains("letters, digits"));
}

#[test]
fn only_the_leader_redirects_and_only_offsets_that_the_log_has() {
    let fixture = Fixture::start();
    let Fixture { leader, followers: [local, other], .. } = fixture;
    let rack = format!("z{local}");
    for offset in [0, 1] {
        let data = fixture.fetch(leader, &rack, offset);
        assert_eq!(redirection(&data), Some(BrokerId(local)));
        assert!(offsets(&data).is_empty());
        assert_eq!(data.high_watermark, 1);
    }
    let leaders_rack = format!("z{leader}");
    for (id, rack) in
        [(local, &*rack), (other, &*rack), (leader, &*leaders_rack), (leader, "z4"), (leader, "")]
    {
        let data = fixture.fetch(id, rack, 0);
        assert_eq!((redirection(&data), offsets(&data)), (None, vec![0]), "{id} {rack}");
    }

    // A consumer that a replica sends back to the leader has to get the error there.
    fixture.sdk.trim("t", 1);
    for offset in [0, 2] {
        let data = fixture.fetch(leader, &rack, offset);
        assert_eq!(
            (redirection(&data), error(&data)),
            (None, Some(ResponseError::OffsetOutOfRange))
        );
    }
}

#[test]
fn a_consumer_is_redirected_only_to_a_gateway_that_has_its_listener() {
    const PARTITIONS: usize = 32;
    let cluster = Cluster::of(1);
    let ports = Ports::reserve(2).unwrap();
    let outside = [0, 1].map(|n| format!("127.0.0.1:{}", ports.first() + n));
    let listeners = outside.each_ref().map(|address| format!("--kafka-listener=out={address}"));
    let first = Gateway::start(&cluster, &["--broker-id=1", "--zone=z1", &listeners[0]]);
    let _second = Gateway::start(&cluster, &["--broker-id=2", "--zone=z2", &listeners[1]]);
    let _lacking = Gateway::start(&cluster, &["--broker-id=3", "--zone=z3"]);
    cluster.wait("all zones to be known", |_| racks(&first) == ["z1", "z2", "z3"]);
    first.connect().create_topic("t", PARTITIONS as i32, &[]);

    let target = |address: &str, rack: &str| {
        let request = waiting("t", &[0; PARTITIONS], 1).with_rack_id(text(rack));
        fetch(&mut Connection::to(address), &request).iter().find_map(redirection)
    };
    assert_eq!(target(&first.address, "z3"), Some(BrokerId(3)));
    assert_eq!(target(&outside[0], "z2"), Some(BrokerId(2)));
    assert_eq!(target(&outside[0], "z3"), None);
}

#[test]
fn a_session_reports_a_redirection_although_nothing_else_has_changed() {
    let fixture = Fixture::start();
    let local = fixture.followers[0];
    let mut consumer = Consumer::open(fixture.gateway(fixture.leader).connect(), "t", 1);
    assert!(consumer.fetch(waiting("t", &[1], 1)).is_empty());
    let request = unchanged(1).with_rack_id(text(&format!("z{local}")));
    let mut is_redirected = || {
        let answer = consumer.fetch(request.clone());
        answer.first().and_then(redirection) == Some(BrokerId(local))
    };
    fixture.cluster.wait("the redirection", |_| is_redirected());
    assert!(is_redirected(), "it is repeated until the consumer follows");
}
