//! What Kafka's tools and consoles ask, and what they are told about a cluster's health.

use std::collections::BTreeMap;

use kafka_protocol::{
    ResponseError::*,
    messages::{
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        describe_topic_partitions_request::{Cursor, TopicRequest},
        *,
    },
};

use super::{
    harness::{Connection, Gateway, text, topic},
    topics::admin::{Admin, Answer, TOPIC, answer, description, lookup},
    versions::{Part::*, ask, bytes},
};
use crate::cluster::Cluster;

#[test]
fn the_requests_of_tools_are_answered() {
    let cluster = Cluster::of(1);
    let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    cluster.wait("both brokers", |_| gateways.iter().all(|one| one.brokers().len() == 2));
    let connection = &mut gateways[0].connect();
    connection.create_topic("a", 5, &[]);
    connection.create_topic("b", 1, &[]);
    each_partition_has_one_size(&gateways);
    partitions_come_in_pages(connection);
    the_cluster_is_described(connection);
    nothing_is_reassigned(connection);
    acls_quotas_and_scram_name_their_replacement(connection);

    cluster.ok(&["log", "delete", "a/3", "--yes"]);
    cluster.wait("only the lost partition to be out of sync", |_| {
        let in_sync = replicas(connection, "a").into_iter().map(|(_, in_sync)| in_sync);
        in_sync.eq([1, 1, 1, 0, 1])
    });
    let all = ElectLeadersRequest::default().with_topic_partitions(None);
    let elected = &connection.call(2, &all).replica_election_results[0].partition_result[0];
    assert_eq!((elected.partition_id, elected.error_code), (3, PreferredLeaderNotAvailable.code()));
}

fn each_partition_has_one_size(gateways: &[Gateway; 2]) {
    assert_eq!(Admin(gateways[0].connect()).produce("a", 2), Ok(0));
    let mut sizes = BTreeMap::new();
    for (gateway, version) in gateways.iter().zip([1, 4]) {
        let all = DescribeLogDirsRequest::default().with_topics(None);
        let directory = gateway.connect().call(version, &all).results.remove(0);
        for found in directory.topics {
            for partition in found.partitions {
                let name = format!("{}-{}", found.name.0, partition.partition_index);
                assert_eq!(sizes.insert(name, partition.partition_size), None);
            }
        }
    }
    assert_eq!(Vec::from_iter(sizes.keys()), ["a-0", "a-1", "a-2", "a-3", "a-4", "b-0"]);
    assert!((100..200).contains(&sizes["a-2"]) && sizes["a-1"] == 0, "{sizes:?}");

    let connection = &mut gateways[0].connect();
    let empty = [I32(0), I32(1), I16(0), Text("/quorate"), I32(0)];
    assert_eq!(ask(connection, ApiKey::DescribeLogDirs, 0, &[I32(0)]), bytes(&empty));
    let directory = bytes(&[I16(0), Raw(b"\x09/quorate\x01"), I64(-1), I64(-1), I8(0), I8(0)]);
    let empty = [I8(0), I32(0), I16(0), I8(2), Raw(&directory), I8(0)];
    assert_eq!(ask(connection, ApiKey::DescribeLogDirs, 5, &[Raw(&[0, 1, 0])]), bytes(&empty));
}

fn partitions_come_in_pages(connection: &mut Connection) {
    let mut pages = |names: &[&str], limit| {
        let named = names.iter().map(|name| TopicRequest::default().with_name(topic(name)));
        let mut request = DescribeTopicPartitionsRequest::default()
            .with_topics(named.collect())
            .with_response_partition_limit(limit);
        let mut pages = Vec::new();
        loop {
            let page = connection.call(0, &request);
            let topics = page.topics.iter().map(|found| {
                let indexes = found.partitions.iter().map(|one| one.partition_index.to_string());
                let name = found.name.as_ref().unwrap().as_str();
                assert_eq!(found.topic_id.is_nil(), found.error_code != 0);
                format!("{name}{}", String::from_iter(indexes))
            });
            pages.push(Vec::from_iter(topics).join(" "));
            let Some(next) = page.next_cursor else { return pages };
            let cursor = Cursor::default().with_topic_name(next.topic_name);
            request.cursor = Some(cursor.with_partition_index(next.partition_index));
        }
    };
    assert_eq!(pages(&[], 2), ["a01", "a23", "a4 b0"]);
    assert_eq!(pages(&["c", "b", "a", "b"], 5), ["a01234", "b0 c"]);
    assert_eq!(pages(&["c", "d", "b"], 1), ["b0", "c", "d"]);
}

fn the_cluster_is_described(connection: &mut Connection) {
    let metadata = connection.call(13, &lookup("b", false));
    for version in 0..=2 {
        let described = connection.call(version, &DescribeClusterRequest::default());
        assert_eq!(Some(described.cluster_id), metadata.cluster_id);
        assert_eq!((described.controller_id, described.brokers.len()), (metadata.controller_id, 2));
    }
    let controllers = DescribeClusterRequest::default().with_endpoint_type(2);
    assert_eq!(answer(connection.call(1, &controllers).error_code), Err(MismatchedEndpointType));

    let log = describe_quorum_request::TopicData::default()
        .with_topic_name(topic("__cluster_metadata"))
        .with_partitions(vec![Default::default()]);
    for version in 0..=2 {
        let request = DescribeQuorumRequest::default().with_topics(vec![log.clone()]);
        let quorum = connection.call(version, &request).topics.remove(0).partitions.remove(0);
        assert_eq!((quorum.leader_id.0, quorum.current_voters.len()), (1, 1));
        assert!(quorum.high_watermark > 1 && quorum.current_voters[0].log_end_offset > 1);
    }

    let mut resources = |version| {
        let listed = connection.call(version, &ListConfigResourcesRequest::default());
        Vec::from_iter(listed.config_resources.iter().map(|one| one.resource_name.to_string()))
    };
    assert_eq!(resources(1), ["a", "b", "1", "2"]);
    assert!(resources(0).is_empty());
    for version in 0..=2 {
        let updated = connection.call(version, &UpdateFeaturesRequest::default());
        assert_eq!(answer(updated.error_code), Err(InvalidUpdateVersion));
    }
    let unregistered = connection.call(0, &UnregisterBrokerRequest::default());
    assert_eq!(answer(unregistered.error_code), Err(PolicyViolation));
}

fn nothing_is_reassigned(connection: &mut Connection) {
    let leader = connection.call(13, &lookup("b", false)).topics[0].partitions[0].leader_id;
    let mut reassign = |version, index, replicas: Option<Vec<BrokerId>>| -> Answer {
        let partition = ReassignablePartition::default().with_partition_index(index);
        let wanted = ReassignableTopic::default()
            .with_name(topic("b"))
            .with_partitions(vec![partition.with_replicas(replicas)]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![wanted]);
        answer(connection.call(version, &request).responses[0].partitions[0].error_code)
    };
    assert_eq!(reassign(0, 0, Some(vec![leader])), Ok(()));
    assert_eq!(reassign(1, 0, Some(vec![BrokerId(3 - leader.0)])), Err(InvalidReplicaAssignment));
    assert_eq!(reassign(0, 0, None), Err(NoReassignmentInProgress));
    assert_eq!(reassign(0, 1, None), Err(UnknownTopicOrPartition));
    let listed = connection.call(0, &ListPartitionReassignmentsRequest::default());
    assert!(listed.error_code == 0 && listed.topics.is_empty());

    let wanted = elect_leaders_request::TopicPartitions::default()
        .with_topic(topic("b"))
        .with_partitions(vec![0, 1]);
    for version in 0..=2 {
        let request =
            ElectLeadersRequest::default().with_topic_partitions(Some(vec![wanted.clone()]));
        let elected = connection.call(version, &request).replica_election_results.remove(0);
        let errors =
            Vec::from_iter(elected.partition_result.iter().map(|one| answer(one.error_code)));
        assert_eq!(errors, [Err(ElectionNotNeeded), Err(UnknownTopicOrPartition)]);
    }
    let moved = [I32(1), Text("/disk"), I32(1), Text("b"), I32(1), I32(0)];
    let refused = [I32(0), I32(1), Text("b"), I32(1), I32(0), I16(LogDirNotFound.code())];
    assert_eq!(ask(connection, ApiKey::AlterReplicaLogDirs, 0, &moved), bytes(&refused));
}

fn acls_quotas_and_scram_name_their_replacement(connection: &mut Connection) {
    let mut refusals = Vec::new();
    for version in 1..=3 {
        let described = connection.call(version, &DescribeAclsRequest::default());
        refusals.push((SecurityDisabled, described.error_code, described.error_message));
        let create = CreateAclsRequest::default().with_creations(vec![Default::default()]);
        let created = connection.call(version, &create).results.remove(0);
        refusals.push((SecurityDisabled, created.error_code, created.error_message));
        let delete = DeleteAclsRequest::default().with_filters(vec![Default::default()]);
        let deleted = connection.call(version, &delete).filter_results.remove(0);
        refusals.push((SecurityDisabled, deleted.error_code, deleted.error_message));
    }
    let anything = [I8(1), Null, Null, Null, I8(1), I8(1)];
    let oldest = ask(connection, ApiKey::DescribeAcls, 0, &anything);
    assert!(oldest.starts_with(&bytes(&[I32(0), I16(SecurityDisabled.code())])));

    let quotas = connection.call(1, &DescribeClientQuotasRequest::default());
    assert_eq!((quotas.error_code, quotas.entries), (0, Some(Vec::new())));
    let entry =
        alter_client_quotas_request::EntryData::default().with_ops(vec![Default::default()]);
    let alter = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let altered = connection.call(1, &alter).entries.remove(0);
    refusals.push((InvalidRequest, altered.error_code, altered.error_message));

    let user = describe_user_scram_credentials_request::UserName::default().with_name(text("u"));
    let describe = DescribeUserScramCredentialsRequest::default().with_users(Some(vec![user]));
    let described = connection.call(0, &describe).results.remove(0);
    refusals.push((ResourceNotFound, described.error_code, described.error_message));
    let alter =
        AlterUserScramCredentialsRequest::default().with_upsertions(vec![Default::default()]);
    let altered = connection.call(0, &alter).results.remove(0);
    refusals.push((UnsupportedSaslMechanism, altered.error_code, altered.error_message));

    for (expected, code, message) in refusals {
        assert_eq!(answer(code), Err(expected));
        assert!(message.unwrap().contains("quorate access"), "{expected:?}");
    }
}

/// For each partition, the number of its replicas, and of those in sync.
fn replicas(connection: &mut Connection, name: &str) -> Vec<(usize, usize)> {
    let described = connection.call(12, &lookup(name, false)).topics.remove(0);
    let partitions = described.partitions.iter().map(|partition| {
        assert!(partition.leader_id.0 >= 0, "clients keep their gateway");
        assert_eq!(partition.offline_replicas, partition.replica_nodes[1..]);
        (partition.replica_nodes.len(), partition.isr_nodes.len())
    });
    partitions.collect()
}

#[test]
fn partitions_look_as_healthy_as_their_raft_group() {
    let mut cluster = Cluster::of(3);
    let gateway = Gateway::start(&cluster, &[]);
    let connection = &mut gateway.connect();
    cluster.ok(&["log", "create", "unseen"]);
    connection.create_topic("t", 2, &[]);
    cluster.wait("healthy partitions", |_| replicas(connection, "t") == [(1, 1); 2]);

    cluster.kill_node(3);
    cluster.wait("under-replicated partitions", |_| replicas(connection, "t") == [(2, 1); 2]);
    // Only nodes 1 and 2 can commit this, so node 1 has both topics afterwards.
    cluster.wait("an append", |_| Admin(gateway.connect()).produce("t", 0).is_ok());
    cluster.kill_node(2);
    cluster.wait("no replica in sync", |_| {
        matches!(replicas(connection, "t")[..], [(3.., 0), (3.., 0)])
    });
    let named = vec![TopicRequest::default().with_name(topic("t"))];
    let described =
        connection.call(0, &DescribeTopicPartitionsRequest::default().with_topics(named));
    assert_eq!(described.topics[0].partitions[1].leader_id.0, -1);
    // These are the steps of kafka-topics.sh, for a topic that the gateway has not looked up.
    cluster.wait("the list of topics", |_| {
        let mut lister = gateway.connect();
        lister.send(12, &MetadataRequest::default().with_topics(None));
        lister.receive_frame().is_some_and(|frame| frame.windows(6).any(|name| name == b"unseen"))
    });
    let named = vec![TopicRequest::default().with_name(topic("unseen"))];
    let describe = DescribeTopicPartitionsRequest::default().with_topics(named);
    cluster.wait("the topic and its settings", |_| {
        let described = connection.call(0, &describe).topics.remove(0);
        let settings = connection.call(4, &description(TOPIC, "unseen")).results.remove(0);
        described.partitions.iter().map(|one| one.leader_id.0).eq([-1]) && settings.error_code == 0
    });
    assert_eq!(Admin(gateway.connect()).count("other", false), Err(LeaderNotAvailable));
    cluster.wait("the reason", |_| {
        gateway.process.output().unwrap().contains("clients wait for a topic")
    });

    (2..=3).for_each(|node| cluster.start_node(node));
    cluster.wait("healthy partitions again", |_| replicas(connection, "t") == [(1, 1); 2]);
}
