//! The group that keeps the leases of the Kafka gateways.

use kafka_protocol::{ResponseError::CoordinatorNotAvailable, messages::FindCoordinatorRequest};

use super::apart;
use crate::{
    kafka::{
        groups::client::{Member, SUBSCRIPTION, TOPIC},
        harness::{Gateway, text},
    },
    placement_services::group_of,
};

/// Its membership is stored in group 2.
const GROUP: &str = "billing";

#[test]
fn consumer_groups_continue_without_the_leases_unless_the_gateway_is_cut_off() {
    let mut cluster = apart();
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 1, &[]);
    assert_eq!(["_kafka/brokers", TOPIC].map(|log| group_of(&cluster, log)), [1, 2]);
    let mut member = Member::new(gateway.connect(), GROUP);
    member.commit(8, &[(0, 1, "")]).unwrap();

    (1..=2).for_each(|node| cluster.kill_node(node));
    cluster.wait("the end of the lease", |_| {
        gateway.process.output().unwrap().contains("can't renew its lease")
    });
    assert_eq!(member.coordinator(), 1);
    member.join(7, SUBSCRIPTION).unwrap();
    member.sync(5, b"all").unwrap();
    assert_eq!(member.offset(), 1);
    member.commit(8, &[(0, 2, "")]).unwrap();
    assert_eq!(member.heartbeat(4), Ok(()));
    assert_eq!(member.offset(), 2);

    (3..=5).for_each(|node| cluster.kill_node(node));
    let find = FindCoordinatorRequest::default().with_key(text(GROUP));
    cluster.wait("the gateway to step back", |_| {
        member.connection.call(3, &find).error_code == CoordinatorNotAvailable.code()
    });
}
