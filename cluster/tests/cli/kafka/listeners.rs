//! A client gets the addresses of the listener that it came through. `credentials/gateway_tls.rs`
//! tests the security of listeners.

use kafka_protocol::{
    ResponseError,
    messages::{
        DescribeClusterRequest, DescribeConfigsRequest, FindCoordinatorRequest,
        FindCoordinatorResponse, ListGroupsRequest, MetadataRequest, MetadataResponse,
        describe_configs_request::DescribeConfigsResource,
    },
};
use quorate_local::Ports;

use super::harness::{Connection, Gateway, text};
use crate::cluster::Cluster;

const PARTITIONS: i32 = 16;
const BROKER_RESOURCE: i8 = 4;

/// A gateway with the listener `outside`, which advertises `outside-ID.example:9094`.
struct WithOutside {
    inside: Gateway,
    outside: String,
    _ports: Ports,
}

impl WithOutside {
    fn start(cluster: &Cluster, id: i32) -> Self {
        let ports = Ports::reserve(1).expect("a free port");
        let outside = format!("127.0.0.1:{}", ports.first());
        let listener = format!("OUTSIDE={outside},advertise={}", outside_address(id));
        let options = ["--broker-id", &id.to_string(), "--kafka-listener", &listener];
        Self { inside: Gateway::start(cluster, &options), outside, _ports: ports }
    }

    fn connect(&self) -> Connection {
        Connection::to(&self.outside)
    }
}

fn outside_address(id: i32) -> String {
    format!("outside-{id}.example:9094")
}

fn metadata(connection: &mut Connection) -> MetadataResponse {
    connection.call(9, &MetadataRequest::default().with_topics(None))
}

fn addresses(connection: &mut Connection) -> Vec<String> {
    let brokers = metadata(connection).brokers;
    brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect()
}

/// Of the only topic.
fn leaders(connection: &mut Connection) -> Vec<i32> {
    let partitions = metadata(connection).topics.swap_remove(0).partitions;
    assert_eq!(partitions.len(), PARTITIONS as usize);
    partitions.iter().map(|partition| partition.leader_id.0).collect()
}

/// Of enough groups that every gateway has some.
fn coordinators(connection: &mut Connection) -> Vec<FindCoordinatorResponse> {
    let request = |n| FindCoordinatorRequest::default().with_key(text(&format!("group-{n}")));
    (0..40).map(|n| connection.call(3, &request(n))).collect()
}

#[test]
fn every_answer_has_the_addresses_of_its_listener_and_the_same_leaders_and_coordinators() {
    let cluster = Cluster::of(1);
    let gateways = [1, 2].map(|id| WithOutside::start(&cluster, id));
    let inside = gateways.each_ref().map(|gateway| gateway.inside.address.clone());
    let outside = [1, 2].map(outside_address);
    cluster.wait("the gateways to know each other", |_| {
        gateways.iter().all(|gateway| addresses(&mut gateway.connect()) == outside)
    });
    let mut first = gateways[0].inside.connect();
    first.create_topic("t", PARTITIONS, &[]);
    let expected_leaders = leaders(&mut first);
    let expected_coordinators = coordinators(&mut first);
    for id in [1, 2] {
        assert!(expected_leaders.contains(&id));
        assert!(expected_coordinators.iter().any(|found| found.node_id.0 == id));
    }

    for gateway in &gateways {
        for (mut connection, expected, name) in [
            (gateway.inside.connect(), &inside, "PLAINTEXT"),
            (gateway.connect(), &outside, "OUTSIDE"),
        ] {
            assert_eq!(addresses(&mut connection), expected);
            assert_eq!(leaders(&mut connection), expected_leaders);

            for (found, same) in coordinators(&mut connection).iter().zip(&expected_coordinators) {
                assert_eq!(found.node_id, same.node_id);
                let address = format!("{}:{}", found.host, found.port);
                assert_eq!(address, expected[found.node_id.0 as usize - 1]);
            }

            let brokers = connection.call(0, &DescribeClusterRequest::default()).brokers;
            let described = brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port));
            assert_eq!(described.collect::<Vec<_>>(), expected);

            let second = DescribeConfigsResource::default()
                .with_resource_type(BROKER_RESOURCE)
                .with_resource_name(text("2"))
                .with_configuration_keys(Some(vec![text("advertised.listeners")]));
            let request = DescribeConfigsRequest::default().with_resources(vec![second]);
            let setting =
                connection.call(4, &request).results.swap_remove(0).configs.swap_remove(0);
            assert_eq!(setting.value, Some(text(&format!("{name}://{}", expected[1]))));
        }
    }
}

#[test]
fn a_gateway_that_lacks_a_listener_is_hidden_from_its_clients_but_keeps_its_groups() {
    let cluster = Cluster::of(1);
    let lacking = Gateway::start(&cluster, &["--broker-id", "1"]);
    let gateway = WithOutside::start(&cluster, 2);
    gateway.inside.await_line("broker 1 lacks the listener outside");
    let mut inside = gateway.inside.connect();
    let mut outside = gateway.connect();
    outside.create_topic("t", PARTITIONS, &[]);

    assert_eq!(addresses(&mut outside), [outside_address(2)]);
    assert_eq!(metadata(&mut outside).controller_id.0, 2);
    assert!(leaders(&mut inside).contains(&1));
    assert_eq!(leaders(&mut outside), [2; PARTITIONS as usize]);

    let unavailable = ResponseError::CoordinatorNotAvailable.code();
    let real = coordinators(&mut inside);
    assert!(real.iter().any(|found| found.node_id.0 == 1));
    for (found, real) in coordinators(&mut outside).iter().zip(&real) {
        let expected = if real.node_id.0 == 1 { (unavailable, -1) } else { (0, 2) };
        assert_eq!((found.error_code, found.node_id.0), expected);
    }
    assert_eq!(outside.call(4, &ListGroupsRequest::default()).error_code, unavailable);

    lacking.process.signal(libc::SIGTERM).unwrap();
    cluster.wait("the other gateway to take over", |_| {
        coordinators(&mut outside).iter().all(|found| found.node_id.0 == 2)
            && outside.call(4, &ListGroupsRequest::default()).error_code == 0
    });
}

#[test]
fn a_listener_that_would_weaken_the_gateway_stops_its_start() {
    let cluster = Cluster::of(1);
    for (listener, words) in [
        ("a=127.0.0.1:0,login=optional", "--require-token applies to all listeners"),
        ("a=0.0.0.0:0,advertise=a:1", "in plaintext"),
        ("a=127.0.0.1:0,login=no", "is not an option"),
    ] {
        let gateway = ["gateway", "--kafka", "127.0.0.1:0", "--require-token"];
        let said = cluster.fails(&[&gateway[..], &["--kafka-listener", listener]].concat(), 2);
        assert!(said.contains(words), "{said}");
    }
}
