//! Switches, promotions and restores, as Kafka's clients see them.

use std::time::{Duration, Instant};

use kafka_protocol::{
    ResponseError::{self, *},
    messages::{
        CreateTopicsRequest, MetadataRequest, OffsetForLeaderEpochRequest,
        create_topics_request::CreatableTopic,
        metadata_request::MetadataRequestTopic,
        offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic},
    },
};

use super::{
    fetch,
    groups::{
        client::{Member, SUBSCRIPTION, TOPIC, result},
        consumers::{Consumer, LONG_SESSIONS},
    },
    harness::{Gateway, text, topic},
    topics::admin::lookup,
};
use crate::{cluster::Cluster, sites::Site};

const GROUP: &str = "123456789";
/// Where the site that writes keeps that group.
const GROUPS: &str = "_kafka/groups/3";
/// Where the other site keeps it.
const STANDBY: &str = "_kafka/standby/3";
/// The second partition, which the cache of topics treats differently.
const LOG: &str = "orders/1";

fn has_printed(gateway: &Gateway, words: &str) -> bool {
    gateway.process.output().unwrap().contains(words)
}

fn append(cluster: &Cluster, records: usize) {
    assert!(
        cluster.quorate_with(&["append", LOG], "r\n".repeat(records).as_bytes()).status.success()
    );
}

fn joined(gateway: &Gateway, group: &str) -> Member {
    let mut member = Member::new(gateway.connect(), group);
    member.join(7, SUBSCRIPTION).unwrap();
    member.sync(5, b"mine").unwrap();
    member
}

/// A member of KIP-848 with both partitions. Its group is in the same log as [`GROUP`].
fn consuming(gateway: &Gateway) -> Consumer {
    let mut consumer = Consumer::new(gateway.connect(), "m");
    consumer.member.group = text("consumers-5").into();
    consumer.await_partitions(2);
    consumer
}

fn has_standby(site: &Cluster, term: &str) -> bool {
    site.quorate(&["log", "describe", STANDBY]).status.success()
        && site.json(&["log", "describe", STANDBY])["attributes"]["groups.term"] == term
}

fn committed(member: &mut Member) -> i64 {
    member.fetch(7, Some(&[1])).unwrap()[0].1
}

/// The leader epoch in the metadata, or 0 during an outage.
fn epoch(gateway: &Gateway) -> i32 {
    let wanted = MetadataRequestTopic::default().with_name(Some(topic(TOPIC)));
    let answer =
        gateway.connect().call(9, &MetadataRequest::default().with_topics(Some(vec![wanted])));
    answer.topics[0].partitions.get(1).map_or(0, |partition| partition.leader_epoch)
}

/// The leader epoch of each record from `offset` on.
fn read(gateway: &Gateway, offset: i64, epoch: i32) -> Result<Vec<i32>, ResponseError> {
    let mut request = fetch::request(TOPIC, &[0, offset], 1 << 20);
    request.topics[0].partitions[1].current_leader_epoch = epoch;
    let data = &fetch::fetch(&mut gateway.connect(), &request)[1];
    result(data.error_code)?;
    Ok(fetch::records(data).iter().map(|record| record.partition_leader_epoch).collect())
}

fn end_of(gateway: &Gateway, epoch: i32) -> i64 {
    let partition = OffsetForLeaderPartition::default().with_partition(1).with_leader_epoch(epoch);
    let wanted =
        OffsetForLeaderTopic::default().with_topic(topic(TOPIC)).with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default().with_topics(vec![wanted]);
    gateway.connect().call(4, &request).topics[0].partitions[0].end_offset
}

#[test]
fn a_restore_begins_an_epoch_and_earlier_consumers_cannot_pass_the_fork() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &LONG_SESSIONS);
    gateway.connect().create_topic(TOPIC, 2, &[]);
    append(&cluster, 2);
    let mut member = joined(&gateway, GROUP);
    member.commit(8, &[(1, 1, "")]).unwrap();
    let mut consumer = consuming(&gateway);
    consumer.member.commit(9, &[(1, 1, "")]).unwrap();
    let archive = cluster.path("archive").display().to_string();
    cluster.ok(&["archive", "run", "--once", "--hold-bytes", "0", "--to", &archive]);
    append(&cluster, 1);
    assert_eq!(read(&gateway, 0, 0), Ok(vec![0; 3]));
    cluster.ok(&["topic", "delete", TOPIC, "--yes"]);
    cluster.ok(&["restore", "--yes", "--logs", TOPIC, "--from", &archive]);
    append(&cluster, 2);

    assert_eq!(read(&gateway, 3, 0), Err(FencedLeaderEpoch));
    cluster.wait("a new epoch", |_| epoch(&gateway) > 0);
    let new = epoch(&gateway);
    assert_eq!([end_of(&gateway, 0), end_of(&gateway, new)], [2, 4]);
    assert_eq!(read(&gateway, 0, new), Ok(vec![0, 0, new, new]));
    assert_eq!(read(&gateway, 0, new + 1), Err(UnknownLeaderEpoch));

    assert_eq!(member.commit(8, &[(1, 3, "")]), Err(UnknownMemberId));
    assert_eq!(consumer.member.commit(9, &[(1, 3, "")]), Err(UnknownMemberId));
    assert_eq!(consumer.heartbeat(), Err(UnknownMemberId));
    assert_eq!(committed(&mut consuming(&gateway).member), 1);
    let mut alone = Member::new(gateway.connect(), "alone");
    let mut stale = alone.commit_request(&[(1, 3, "")]);
    stale.topics[0].partitions[0].committed_leader_epoch = 0;
    let refused = alone.call(8, &stale, |answer| answer.topics[0].partitions[0].error_code);
    assert_eq!(refused.err(), Some(IllegalGeneration));
    let mut member = joined(&gateway, GROUP);
    assert_eq!(committed(&mut member), 1);
    member.commit(8, &[(1, 4, "")]).unwrap();
    let answer = member.call(7, &member.fetch_request(None), |answer| answer.error_code).unwrap();
    assert_eq!(answer.topics[0].partitions[0].committed_leader_epoch, new);

    // A client that keeps the epoch of a deleted topic reads its successor from the beginning.
    cluster.ok(&["topic", "delete", TOPIC, "--yes"]);
    gateway.connect().create_topic(TOPIC, 2, &[]);
    append(&cluster, 1);
    assert_eq!(end_of(&gateway, new), 0);
    assert_eq!(read(&gateway, 0, new), Ok(vec![0]));
}

#[test]
fn a_mirror_of_everything_has_its_own_groups_and_lists_the_copied_ones() {
    let (eu, us) = Site::pair();
    let source = Gateway::start(&eu, &[]);
    let mirror = Gateway::start(&us, &["--mirror-consistency", "eventual"]);
    source.connect().create_topic(TOPIC, 2, &[]);
    append(&eu, 2);
    joined(&source, GROUP).commit(8, &[(1, 1, "")]).unwrap();
    let runner = us.mirror("dr", &eu, "*");
    runner.cut();

    assert_eq!(read(&mirror, 0, 0), Ok(vec![0; 2]));
    assert_eq!(read(&mirror, 3, 0), Err(NotLeaderOrFollower), "the source may have that offset");
    let mut own = joined(&mirror, "reports");
    own.commit(8, &[(1, 2, "")]).unwrap();
    assert_eq!(committed(&mut own), 2);
    let mut copied = Member::new(mirror.connect(), GROUP);
    assert!(copied.is_listed(4));
    assert_eq!(&*copied.describe(5).unwrap().group_state, "Empty");
    let join = copied.join_request(SUBSCRIPTION);
    us.wait("a refusal", |_| {
        result(copied.connection.call(7, &join).error_code) == Err(PolicyViolation)
    });

    runner.heal();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    assert_eq!(source.connect().append(LOG, (-1, -1, -1), &["r"]), Err(NotLeaderOrFollower));
    assert_eq!(copied.fetch(7, None).unwrap(), [(1, 1, String::new())]);
    copied.delete(2).unwrap();
    assert!(!copied.is_listed(4));
}

#[test]
fn members_and_producers_continue_through_switches_and_without_the_old_site() {
    let (mut eu, us) = Site::pair();
    eu.ok(&["topic", "create", TOPIC, "--partitions", "2"]);
    let _runner = us.mirror("dr", &eu, TOPIC);
    let mut gateway = Gateway::start(&us, &[["--other-site", &eu.profile], LONG_SESSIONS].concat());
    let mut member = joined(&gateway, GROUP);
    let mut consumer = consuming(&gateway);
    let mut producer = gateway.connect();
    let id = producer.new_producer();
    for (sequence, (new, old)) in (0..).zip([(&us, &eu), (&eu, &us)]) {
        let offset = i64::from(sequence);
        assert_eq!(producer.append(LOG, (id, 0, sequence), &["r"]), Ok(offset));
        new.ok(&["mirror", "switch", "dr", "--from", &old.profile]);
        assert_eq!(producer.append(LOG, (id, 0, sequence), &["r"]), Ok(offset), "a repetition");
        member.commit(8, &[(1, offset, "")]).unwrap();
        old.wait("the gateway to move", |old| has_standby(old, &(sequence + 2).to_string()));
        member.commit(8, &[(1, offset + 1, "")]).unwrap();
        assert_eq!(consumer.heartbeat(), Ok(vec![0, 1]));
    }

    // Only the standby copy is left of the group.
    gateway.process.kill().unwrap();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    eu.cluster.kill_node(1);
    gateway.restart(&us);
    let mut member = member.on(gateway.connect());
    assert_eq!(member.sync(5, b"").unwrap(), "mine", "there is no rebalance");
    assert_eq!(committed(&mut member), 2);
    consumer.member.connection = gateway.connect();
    assert_eq!(consumer.heartbeat(), Ok(vec![0, 1]));
    consumer.member.commit(9, &[(1, 2, "")]).unwrap();
    assert_eq!(gateway.connect().append(LOG, (id, 0, 2), &["r"]), Ok(2));
    member.commit(8, &[(1, 3, "")]).unwrap();
    assert_eq!(read(&gateway, 0, 0), Ok(vec![0; 3]));
}

#[test]
fn after_a_promotion_a_new_member_does_not_wait_for_one_in_the_standby_copy() {
    let (mut eu, us) = Site::pair();
    eu.ok(&["topic", "create", TOPIC, "--partitions", "2"]);
    let _runner = us.mirror("dr", &eu, TOPIC);
    let gateway = Gateway::start(&us, &[["--other-site", &eu.profile], LONG_SESSIONS].concat());
    let mut gone = consuming(&gateway);
    us.wait("the member's copy", |us| has_standby(us, "1") && us.next_offset(STANDBY) > 0);
    eu.cluster.kill_node(1);
    us.ok(&["mirror", "promote", "dr", "--force"]);
    us.wait("the gateway to move", |_| has_printed(&gateway, "using the standby copy"));

    let mut new = Consumer::new(gateway.connect(), "new");
    new.member.group = gone.member.group.clone();
    assert_eq!(new.await_partitions(2), [0, 1]);
    assert_eq!(gone.heartbeat(), Err(UnknownMemberId));
}

#[test]
fn just_after_a_switch_a_member_leaves_at_its_first_attempt() {
    let (eu, us) = Site::pair();
    eu.ok(&["topic", "create", TOPIC, "--partitions", "2"]);
    let _runner = us.mirror("dr", &eu, TOPIC);
    let gateway = Gateway::start(&us, &[["--other-site", &eu.profile], LONG_SESSIONS].concat());
    let mut consumer = consuming(&gateway);
    let began = Instant::now();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    eu.wait("the gateway to move", |eu| has_standby(eu, "2"));
    // The coordinator fails while it stores the request, as it does when the gateway moves.
    us.ok(&["fence", GROUPS]);
    match consumer.leave_once() {
        Ok(()) => assert!(consumer.describe().unwrap().members.is_empty()),
        Err(error) => {
            assert!(began.elapsed() >= Duration::from_secs(12), "{error:?} without waiting");
            gateway.await_line("a member could not leave the group");
        }
    }
}

#[test]
fn no_topic_is_created_at_a_lost_site_and_one_at_the_mirror_gets_a_warning() {
    let (eu, us) = Site::pair();
    let mut runner = us.mirror("dr", &eu, "linked.*");
    let gateway = Gateway::start(&us, &["--other-site", &eu.profile]);
    gateway.connect().create_topic("early", 1, &[]);
    runner.stop();
    us.ok(&["mirror", "promote", "dr", "--force"]);
    // The old site still accepts changes, and the gateway's clients have not asked for news yet.
    gateway.connect().create_topic("linked.new", 1, &[]);

    us.wait("the gateway to move", |_| has_printed(&gateway, "moving the broker"));
    let create = |name| {
        let new = CreatableTopic::default().with_name(topic(name));
        let new = new.with_num_partitions(1).with_replication_factor(-1);
        let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(30_000);
        result(gateway.connect().call(5, &request).topics[0].error_code)
    };
    assert_eq!(["refused", "early"].map(create), [Err(PolicyViolation), Err(TopicAlreadyExists)]);
    let automatic = gateway.connect().call(9, &lookup("refused", true));
    assert_eq!(result(automatic.topics[0].error_code), Err(UnknownTopicOrPartition));
    eu.fails(&["log", "describe", "refused"], 1);

    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--discard-lost"]);
    us.wait("the gateway to see the rejoin", |_| create("outside").is_ok());
    eu.wait("the automatic creation", |_| {
        gateway.connect().call(9, &lookup("automatic", true)).topics[0].error_code == 0
    });
    let names = ["early", "linked.new", "outside", "automatic"];
    let is_at_new_site = |name| us.quorate(&["log", "describe", name]).status.success();
    assert_eq!(names.map(is_at_new_site), [false, true, false, false]);
    eu.fails(&["log", "describe", "linked.new"], 1);
    let is_named = |name| has_printed(&gateway, &format!("no link covers the topic {name:?}"));
    assert_eq!(names.map(is_named), [false, false, true, true]);
}

#[test]
fn a_new_gateway_uses_the_last_source_of_a_deleted_link() {
    let (eu, us) = Site::pair();
    eu.ok(&["topic", "create", TOPIC, "--partitions", "2"]);
    us.mirror("dr", &eu, TOPIC).stop();
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    us.ok(&["mirror", "delete", "dr", "--from", &eu.profile, "--keep-copies"]);
    let gateway = Gateway::start(&eu, &["--other-site", &us.profile]);
    assert_eq!(gateway.connect().append(LOG, (-1, -1, -1), &["r"]), Ok(0));
    assert_eq!([eu.next_offset(LOG), us.next_offset(LOG)], [0, 1]);
    us.ok(&["log", "describe", "_kafka/brokers"]);
}

#[test]
fn gateways_warn_while_only_some_of_them_know_both_sites() {
    let (eu, us) = Site::pair();
    let _runner = us.mirror("dr", &eu, TOPIC);
    let following = Gateway::start(&eu, &["--other-site", &us.profile]);
    let staying = Gateway::start(&eu, &[]);
    let warning = format!("Restart these with --other-site: broker 2 at {}\n", staying.address);
    for gateway in [&following, &staying] {
        eu.wait("the warning", |_| gateway.process.output().unwrap().contains(&warning));
    }
}
