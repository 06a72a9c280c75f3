//! Kafka gateways without the group that keeps their leases, or a partition.

use std::{
    net::TcpStream,
    time::{Duration, Instant},
};

use kafka_protocol::{
    ResponseError::{CoordinatorNotAvailable, NotLeaderOrFollower},
    messages::{
        FindCoordinatorRequest, ListOffsetsRequest,
        list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic},
    },
};

use super::{apart, append, lose_group, with_logs};
use crate::{
    cluster::Cluster,
    kafka::{
        groups::client::{Member, SUBSCRIPTION, TOPIC},
        harness::{Connection, Gateway, text, topic},
        monitoring::Scraped,
        produce::{self, NO_ID},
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

#[test]
fn gateways_take_over_and_restart_without_the_leases() {
    let mut cluster = apart();
    let first = Gateway::start(&cluster, &[]);
    let mut second = Gateway::start(&cluster, &["--timeout", "10m"]);
    first.connect().create_topic(TOPIC, 1, &[]);
    cluster.wait("both brokers", |_| first.brokers().len() == 2);
    let both = first.brokers();

    (1..=2).for_each(|node| cluster.kill_node(node));
    second.process.kill().unwrap();
    cluster.wait("the takeover", |_| first.brokers() == both[..1]);
    Member::new(first.connect(), GROUP).commit(8, &[(0, 1, "")]).unwrap();

    second.restart(&cluster);
    assert_eq!(second.brokers(), both);
    cluster.wait("the broker's return", |_| first.brokers() == both);
    cluster.wait("a partition's end", |_| ends(&mut second.connect(), &[TOPIC]) == [Ok(0)]);

    cluster.start_node(1);
    drop(first);
    cluster.wait("its own lease", |_| second.brokers() == both[1..]);
}

#[test]
fn a_gateway_refuses_connections_until_it_can_answer() {
    let mut cluster = Cluster::of(1);
    let mut gateway = Gateway::start(&cluster, &[]);
    gateway.process.kill().unwrap();
    cluster.kill_node(1);
    let command = cluster.command(&["gateway", "--kafka", &gateway.address, "--timeout", "1s"]);
    gateway.process.start(command).unwrap();
    gateway.await_line("waiting for the cluster");
    TcpStream::connect(&gateway.address).unwrap_err();
    cluster.start_node(1);
    gateway.await_line("listening for Kafka clients");
    assert_eq!(gateway.brokers().len(), 1);
}

/// Each topic's end or error code. All requests are sent before the first answer is read.
pub(super) fn ends(connection: &mut Connection, names: &[&str]) -> Vec<Result<i64, i16>> {
    for name in names {
        let latest = ListOffsetsPartition::default().with_timestamp(-1);
        let wanted =
            ListOffsetsTopic::default().with_name(topic(name)).with_partitions(vec![latest]);
        connection.send(7, &ListOffsetsRequest::default().with_topics(vec![wanted]));
    }
    let answers = names.iter().map(|_| {
        let answer = connection.receive::<ListOffsetsRequest>();
        let found = &answer.topics[0].partitions[0];
        if found.error_code == 0 { Ok(found.offset) } else { Err(found.error_code) }
    });
    answers.collect()
}

#[test]
fn pipelined_offset_lookups_stay_ordered_and_fresh_while_a_partition_is_down() {
    let mut cluster = with_logs();
    let gateway = Gateway::start(&cluster, &[]);
    let mut connection = gateway.connect();
    let names = ["yonder", "here"].repeat(25);
    cluster.wait("both ends", |_| ends(&mut connection, &names) == [Ok(1); 50]);

    lose_group(&mut cluster);
    let retry = Err(NotLeaderOrFollower.code());
    for end in 2..=3 {
        append(&cluster, "here", "more");
        cluster.wait("the healthy partition's end", |_| {
            let answers = ends(&mut connection, &names);
            let mut healthy = answers.iter().skip(1).step_by(2);
            assert!(healthy.all(|answer| [Ok(end), retry].contains(answer)), "{answers:?}");
            answers == [retry, Ok(end)].repeat(25)
        });
    }

    cluster.start_node(4);
    cluster.wait("both ends again", |_| ends(&mut connection, &names) == [Ok(1), Ok(3)].repeat(25));
}

#[test]
fn lag_keeps_the_missing_partitions_and_follows_the_others() {
    let mut cluster = apart();
    let gateway = Scraped::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 12, &[]);
    let mut others = (1..12).map(|index| format!("{TOPIC}/{index}"));
    let healthy = others.find(|log| group_of(&cluster, log) == 1).unwrap();
    assert_eq!(group_of(&cluster, TOPIC), 2);
    append(&cluster, TOPIC, "first\nsecond\nthird");
    Member::new(gateway.connect(), GROUP).commit(8, &[(0, 1, "")]).unwrap();
    cluster.wait("the lag", |_| gateway.lag() == ["billing 2"]);

    // The group's only offset is in the missing Raft group, and so is its membership.
    lose_group(&mut cluster);
    append(&cluster, &healthy, "more");
    cluster
        .wait("more lag", |_| gateway.lacks_lag("unavailable") && gateway.lag() == ["billing 3"]);
    cluster.wait("readiness", |_| gateway.service.get("/readyz").0 == 200);
}

#[test]
fn a_batch_that_waits_for_a_quorum_delays_no_producer_of_another_group() {
    let cluster = with_logs();
    let gateway = Gateway::start(&cluster, &[]);
    cluster.wait("one leader for all", |c| c.quorate(&["member", "lead", "3"]).status.success());
    let mut stuck = gateway.connect();
    let mut healthy = gateway.connect();
    stuck.append("yonder", NO_ID, &["first"]).unwrap();
    healthy.append("here", NO_ID, &["first"]).unwrap();

    (4..=5).for_each(|node| cluster.pause_node(node));
    stuck.send(9, &produce::request("yonder", NO_ID, &["waits"]));
    for offset in 2..20 {
        let began = Instant::now();
        assert_eq!(healthy.append("here", NO_ID, &["passes"]), Ok(offset));
        // The stream with the waiting batch breaks after 5 s.
        assert!(began.elapsed() < Duration::from_secs(4), "{:?}", began.elapsed());
    }
}
