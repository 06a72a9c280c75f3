//! The replication factor and `min.insync.replicas` read back as declared, as far as the cluster has them.

use std::collections::BTreeSet;

use kafka_protocol::{
    ResponseError::InvalidReplicationFactor,
    messages::{
        AlterPartitionReassignmentsRequest, BrokerId,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
    },
};

use super::admin::*;
use crate::{
    cluster::Cluster,
    kafka::harness::{Gateway, topic},
};

const MIN_INSYNC: &str = "min.insync.replicas";

/// The number of partition 0's replicas, and of those in sync.
fn replicas(admin: &mut Admin, name: &str) -> (usize, usize) {
    let partition = admin.0.call(12, &lookup(name, false)).topics.remove(0).partitions.remove(0);
    (partition.replica_nodes.len(), partition.isr_nodes.len())
}

/// Gives the only partition so many replicas, as a tool does for a new replication factor.
fn reassign(admin: &mut Admin, name: &str, factor: i32) -> Answer {
    let brokers = (1..=factor).map(BrokerId).collect();
    let partition = ReassignablePartition::default().with_replicas(Some(brokers));
    let wanted =
        ReassignableTopic::default().with_name(topic(name)).with_partitions(vec![partition]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![wanted]);
    answer(admin.0.call(0, &request).responses[0].partitions[0].error_code)
}

#[test]
fn tools_read_back_the_declared_replicas_but_never_more_than_exist() {
    let mut cluster = Cluster::of(3);
    let gateway = Gateway::start(&cluster, &[]);
    let admin = &mut Admin(gateway.connect());
    assert_eq!(admin.create("usual", 1, &[(MIN_INSYNC, "2")]), Ok(()));
    cluster.wait("three replicas", |_| replicas(admin, "usual") == (3, 3));
    assert_eq!(admin.settings("usual"), "min.insync.replicas=2");
    assert_eq!(cluster.json(&["topic", "describe", "usual"])["deviations"], serde_json::json!([]));

    let mut request = creation("greedy", 1, &[(MIN_INSYNC, "3")]);
    request.topics[0].replication_factor = 5;
    assert_eq!(admin.0.call(6, &request).topics[0].replication_factor, 3);
    assert_eq!(replicas(admin, "greedy"), (3, 3));
    assert_eq!(admin.settings("greedy"), "min.insync.replicas=2");

    cluster.ok(&["topic", "create", "undeclared"]);
    assert_eq!(replicas(admin, "undeclared"), (1, 1));
    assert_eq!(reassign(admin, "undeclared", 4), Err(InvalidReplicationFactor));
    assert_eq!(reassign(admin, "undeclared", 3), Ok(()));
    assert_eq!(replicas(admin, "undeclared"), (3, 3));

    cluster.kill_node(3);
    cluster.wait("one replica to be out of sync", |_| {
        let described = admin.0.call(12, &lookup("usual", false)).topics.remove(0);
        described
            .partitions
            .iter()
            .any(|one| (one.replica_nodes.len(), one.isr_nodes.len()) == (3, 2))
    });
}

/// franz-go asks each replica for a partition's size, and fails at one that is not a broker.
#[test]
fn the_replicas_of_a_healthy_partition_are_brokers_even_if_gateways_are_few() {
    let cluster = Cluster::of(3);
    let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    cluster.wait("both brokers", |_| gateways[0].brokers().len() == 2);
    let admin = &mut Admin(gateways[0].connect());
    assert_eq!(admin.create("orders", 4, &[]), Ok(()));
    cluster.wait("three replicas", |_| replicas(admin, "orders") == (3, 3));

    let metadata = admin.0.call(12, &lookup("orders", false));
    let brokers = BTreeSet::from_iter(metadata.brokers.iter().map(|broker| broker.node_id));
    assert_eq!(metadata.topics[0].partitions.len(), 4);
    for partition in &metadata.topics[0].partitions {
        assert_eq!(BTreeSet::from_iter(partition.replica_nodes.iter().copied()), brokers);
        assert_eq!(partition.replica_nodes[0], partition.leader_id);
    }
}
