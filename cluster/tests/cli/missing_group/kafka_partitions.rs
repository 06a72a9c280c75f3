//! One connection to a Kafka gateway uses partitions in a missing group and in a healthy one.

use std::time::{Duration, Instant};

use kafka_protocol::{
    ResponseError::{
        CoordinatorLoadInProgress, NotEnoughReplicas, NotLeaderOrFollower, RequestTimedOut,
    },
    messages::{MetadataRequest, metadata_request::MetadataRequestTopic},
};

use super::{apart, lose_group};
use crate::{
    cluster::Cluster,
    kafka::{
        fetch,
        groups::client::{Member, SUBSCRIPTION, TOPIC},
        harness::{Gateway, topic},
        produce::NO_ID,
    },
    placement_services::group_of,
};

/// Creates the topic, whose first partition is in group 2. Returns a partition in group 1.
fn create_topic(cluster: &Cluster, gateway: &Gateway) -> i32 {
    gateway.connect().create_topic(TOPIC, 12, &[]);
    assert_eq!(group_of(cluster, TOPIC), 2);
    (1..12).find(|index| group_of(cluster, &format!("{TOPIC}/{index}")) == 1).unwrap()
}

#[test]
fn requests_for_a_missing_group_are_refused_and_the_others_are_served() {
    let mut cluster = apart();
    let gateway = Gateway::start(&cluster, &[]);
    let healthy = create_topic(&cluster, &gateway);
    let healthy_log = format!("{TOPIC}/{healthy}");
    // This consumer group's membership is stored in group 1.
    let mut member = Member::new(gateway.connect(), "shipping");
    member.join(7, SUBSCRIPTION).unwrap();
    member.sync(5, b"all").unwrap();
    let mut connection = gateway.connect();
    assert_eq!(connection.append(TOPIC, (7, 0, 0), &["before"]), Ok(0));

    lose_group(&mut cluster);
    // The request allows a minute.
    let began = Instant::now();
    let first = connection.append(TOPIC, (7, 0, 1), &["during"]);
    assert!([Err(RequestTimedOut), Err(NotEnoughReplicas)].contains(&first), "{first:?}");
    assert!(began.elapsed() < Duration::from_secs(40), "{:?}", began.elapsed());
    cluster.wait("a refusal without an attempt", |_| {
        connection.append(TOPIC, (7, 0, 1), &["during"]) == Err(NotEnoughReplicas)
    });

    // A consumer at the end still waits, instead of asking in a busy loop.
    let request = fetch::waiting(TOPIC, &[0; 12], 400);
    cluster.wait("a refused fetch", |_| {
        fetch::fetch(&mut connection, &request)[0].error_code == NotLeaderOrFollower.code()
    });
    let began = Instant::now();
    fetch::fetch(&mut connection, &request);
    assert!(began.elapsed() >= Duration::from_millis(400));

    cluster.wait("an append", |_| connection.append(&healthy_log, (7, 0, 0), &["a"]) == Ok(0));
    cluster.wait("its record", |_| {
        fetch::records(&fetch::fetch(&mut connection, &request)[healthy as usize]).len() == 1
    });
    let commit = member.commit_request(&[(0, 1, ""), (healthy, 1, "")]);
    cluster.wait("a partial commit", |_| {
        let answer = member.connection.call(8, &commit);
        let codes = answer.topics[0].partitions.iter().map(|partition| partition.error_code);
        codes.eq([CoordinatorLoadInProgress.code(), 0])
    });
    assert_eq!(member.heartbeat(4), Ok(()));

    cluster.start_node(4);
    cluster.wait("the retry", |_| connection.append(TOPIC, (7, 0, 1), &["during"]) == Ok(1));
    assert_eq!(cluster.ok(&["read", TOPIC, "--partition", "0"]), "before\nduring\n");
}

#[test]
fn a_topic_is_first_used_while_the_group_of_its_first_log_is_missing() {
    let mut cluster = apart();
    let mut gateway = Gateway::start(&cluster, &[]);
    let healthy = create_topic(&cluster, &gateway);
    lose_group(&mut cluster);
    gateway.process.kill().unwrap();
    gateway.restart(&cluster);

    let mut connection = gateway.connect();
    let wanted = MetadataRequestTopic::default().with_name(Some(topic(TOPIC)));
    let request = MetadataRequest::default().with_topics(Some(vec![wanted]));
    cluster
        .wait("its partitions", |_| connection.call(9, &request).topics[0].partitions.len() == 12);
    let log = format!("{TOPIC}/{healthy}");
    cluster.wait("an append", |_| connection.append(&log, NO_ID, &["a"]).is_ok());
}
