//! Consumer groups and their offsets, also while coordinators change.

pub mod client;
pub mod consumers;
mod large;
mod limits;
mod rules;
mod settings;
mod topic_ids;

use kafka_protocol::{
    ResponseError::*,
    messages::{FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest},
};
use quorate_client::{Client, Commit};
use tokio::runtime::Runtime;

use self::client::{Member, SUBSCRIPTION, TOPIC, result};
use super::{
    harness::{Gateway, text},
    security::log_in,
};
use crate::{
    advice::command_in,
    cluster::Cluster,
    placement_services::{move_leader, scale_out},
};

/// The log of the group `123456789`.
const LOG: &str = "_kafka/groups/3";
const GROUP: &str = "123456789";

/// The cluster refuses the group's commits below this epoch.
fn commit_epoch(cluster: &Cluster) -> u64 {
    let client = Client::builder().endpoints(cluster.endpoints().split(',')).build().unwrap();
    let name = format!("kafka:{GROUP}");
    let cursor = Runtime::new().unwrap().block_on(client.cursor(TOPIC, &name));
    cursor.unwrap().commit.unwrap().epoch
}

#[test]
fn a_group_lives_and_is_deleted_in_every_version() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 2, &[]);
    let transaction = FindCoordinatorRequest::default().with_key(text("t")).with_key_type(1);
    let refused = gateway.connect().call(3, &transaction);
    assert_eq!(result(refused.error_code), Err(TransactionalIdAuthorizationFailed));
    assert!(refused.error_message.unwrap().contains("--kafka-transactions"));

    let life = |version: i16| {
        let up_to = |highest: i16| version.min(highest);
        let name =
            format!("a group with a long name, in which only the very end differs: é{version}");
        let mut member = Member::new(gateway.connect(), &name);
        let mut tool = Member::new(gateway.connect(), &name);
        let find = FindCoordinatorRequest::default().with_key(text(&name));
        let found = member.call(up_to(3), &find, |answer| answer.error_code).unwrap();
        assert_eq!(format!("{}:{}", found.host, found.port), gateway.address);
        let joined = member.join(up_to(9), SUBSCRIPTION).unwrap();
        assert_eq!((&joined.leader, &joined.members[0].metadata[..]), (&member.id, SUBSCRIPTION));
        assert_eq!(member.sync(up_to(5), b"\xff\0").unwrap(), &b"\xff\0"[..]);
        assert_eq!(member.heartbeat(up_to(4)), Ok(()));
        let described = tool.describe(up_to(6)).unwrap();
        assert_eq!((&*described.group_state, &*described.protocol_data), ("Stable", "range"));
        assert_eq!(described.members[0].member_assignment, &b"\xff\0"[..]);
        assert!(tool.is_listed(up_to(5)));

        // The offset is past the end of the log.
        let (offset, metadata) = (i64::from(version) + 1, "\0é".repeat(1365));
        member.commit(version.max(2), &[(1, offset, &metadata)]).unwrap();
        let both = [(0, -1, String::new()), (1, offset, metadata)];
        assert_eq!(tool.fetch(version.max(1), Some(&[0, 1])).unwrap(), both);
        assert_eq!(tool.fetch(version.max(2), None).unwrap(), both[1..]);
        assert_eq!(member.commit(8, &[(1, 0, &"x".repeat(4097))]), Err(OffsetMetadataTooLarge));
        assert_eq!(member.commit(8, &[(2, 0, "")]), Err(UnknownTopicOrPartition));
        assert_eq!(tool.commit(8, &[(1, 0, "")]), Err(UnknownMemberId));
        assert_eq!(tool.delete_offset(1), Err(GroupSubscribedToTopic));
        assert_eq!(tool.delete(up_to(2)), Err(NonEmptyGroup));

        assert_eq!(member.leave(up_to(5)), Ok(()));
        assert_eq!(member.leave(up_to(4)), Err(UnknownMemberId));
        assert_eq!(tool.commit(8, &[(0, 9, ""), (0, -1, "the last one counts")]), Ok(()));
        assert_eq!(tool.delete_offset(1), Ok(()));
        assert_eq!(tool.fetch(7, None).unwrap(), [(0, -1, "the last one counts".to_owned())]);
        assert_eq!(tool.delete(up_to(2)), Ok(()));
        assert_eq!(tool.delete(up_to(2)), Err(GroupIdNotFound));
        assert_eq!(&*tool.describe(up_to(5)).unwrap().group_state, "Dead");
        assert_eq!(tool.describe(6).err(), Some(GroupIdNotFound));
    };
    std::thread::scope(|scope| (0..=9).for_each(|version| _ = scope.spawn(move || life(version))));
    assert!(!cluster.ok(&["cursor", "list", TOPIC, "--partition", "0"]).contains("kafka:"));

    let names = ["one", "two"];
    let mut tools = names.map(|name| Member::new(gateway.connect(), name));
    tools[1].commit(9, &[(0, 2, "")]).unwrap();
    let find = FindCoordinatorRequest::default().with_coordinator_keys(names.map(text).into());
    let found = tools[0].call(6, &find, |answer| answer.coordinators[0].error_code).unwrap();
    let addresses = found.coordinators.iter().map(|c| (&*c.key, format!("{}:{}", c.host, c.port)));
    assert!(addresses.eq(names.map(|name| (name, gateway.address.clone()))));
    let groups = tools.iter().map(|tool| tool.fetch_group(8, Some(&[0]))).collect();
    let batch = OffsetFetchRequest::default().with_groups(groups);
    let fetched = tools[0]
        .call(8, &batch, |answer| answer.groups[0].error_code.max(answer.groups[1].error_code))
        .unwrap();
    let offsets = fetched.groups.iter().map(|group| group.topics[0].partitions[0].committed_offset);
    assert!(offsets.eq([-1, 2]));
}

/// The crate `kafka_protocol` lacks these versions.
#[test]
fn the_oldest_commit_and_the_newest_deletion_are_served() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 1, &[]);
    let mut tool = Member::new(gateway.connect(), "g");
    let mut call = |request: &[&[u8]], expected: &[u8]| {
        cluster.wait("a coordinator", |_| {
            let mut connection = gateway.connect();
            connection.send_frame(&request.concat());
            connection.receive_frame().unwrap() == expected
        });
        tool.fetch(7, Some(&[0])).unwrap().remove(0)
    };
    let partition: &[u8] = b"\0\0\0\x01\0\x06orders\0\0\0\x01\0\0\0\0";
    let commit: [&[u8]; 6] = [
        b"\0\x08\0\x01\0\0\0\x07\0\0",
        b"\0\x01g\xff\xff\xff\xff\0\0",
        partition,
        &5_i64.to_be_bytes(),
        &(-1_i64).to_be_bytes(),
        b"\0\x04note",
    ];
    let committed = [b"\0\0\0\x07", partition, b"\0\0"].concat();
    assert_eq!(call(&commit, &committed), (0, 5, "note".to_owned()));
    let delete: [&[u8]; 2] = [b"\0\x2a\0\x03\0\0\0\x07\0\0\0", b"\x02\x02g\0"];
    let deleted = b"\0\0\0\x07\0\0\0\0\0\x02\x02g\0\0\0\0\0";
    assert_eq!(call(&delete, deleted), (0, -1, String::new()));
}

#[test]
fn offsets_are_cursors_and_a_fenced_coordinator_recovers_its_groups() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 1000, &[]);
    assert!(cluster.quorate_with(&["append", TOPIC], b"a\nb\nc\n").status.success());
    cluster.commit_offset(TOPIC, "by-hand", 2);
    let mut unrecorded = Member::new(gateway.connect(), "by-hand");
    assert_eq!(unrecorded.offset(), 2);
    assert_eq!(unrecorded.fetch(7, None).unwrap(), [(0, 2, String::new())]);

    // Each generation is larger than a batch, so the log is soon rewritten.
    let mut member = Member::new(gateway.connect(), GROUP);
    let mut assignment = Vec::new();
    for round in 0..3 {
        assignment = vec![round; 5 << 20];
        member.join(7, &vec![round; 1 << 20]).unwrap();
        assert!(member.sync(5, &assignment).unwrap() == assignment);
    }
    assert!(cluster.json(&["log", "describe", LOG])["start_offset"].as_u64().unwrap() > 0);
    let all: Vec<_> = (0..1000).map(|index| (index, i64::from(index) + 1, "")).collect();
    member.commit(8, &all).unwrap();
    let fetched = member.fetch(7, None).unwrap();
    assert!(fetched.iter().map(|(index, offset, _)| (*index, *offset, "")).eq(all));
    assert!(cluster.ok(&["cursor", "list", TOPIC, "--partition", "0"]).contains("kafka:123456789"));

    // As another gateway would that briefly believes it owns the log.
    let fenced = cluster.json(&["fence", LOG])["writer_epoch"].as_u64().unwrap();
    let writer_epoch = || cluster.json(&["log", "describe", LOG])["writer_epoch"].as_u64().unwrap();
    member.commit(8, &[(0, 3, "")]).unwrap();
    assert!(writer_epoch() > fenced, "it committed without taking the log back");
    assert!(member.sync(5, b"").unwrap() == assignment, "the generation continues");
    assert_eq!((member.generation, member.offset()), (3, 3));
}

#[test]
fn a_queue_keeps_unread_records_while_a_cursor_is_replaced_as_advised() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 1, &[]);
    cluster.quorate_with(&["append", TOPIC, "--batch-records", "1"], b"a\nb\n");
    let client = Client::builder().endpoints([cluster.address(1)]).build().unwrap();
    let foreign = Commit { epoch: 1 << 60, ..Commit::default() };
    Runtime::new().unwrap().block_on(client.commit_cursor(TOPIC, "kafka:slow", &foreign)).unwrap();
    cluster.ok(&["cursor", "move", TOPIC, "fast", "--to", "2"]);
    cluster.ok(&["log", "retention", TOPIC, "--trim-acknowledged"]);
    let mut slow = Member::new(gateway.connect(), "slow");
    assert_eq!(slow.commit(8, &[(0, 0, "")]), Err(UnknownServerError));

    gateway.await_line("has an epoch");
    let log = gateway.process.output().unwrap();
    let hint = command_in(&log, "has an epoch", "\n");
    let commands: Vec<_> = hint.split('`').skip(1).step_by(2).collect();
    let (release, before) = commands.split_last().unwrap();
    cluster.paste_ok(&before.join("\n"));
    // Retention has had its turn once it has trimmed another log.
    cluster.ok(&["log", "create", "other", "--max-records", "1"]);
    cluster.quorate_with(&["append", "other", "--batch-records", "1"], b"a\nb\n");
    cluster.wait("a trim", |c| c.json(&["log", "describe", "other"])["start_offset"] == 1);
    slow.commit(8, &[(0, 0, "")]).unwrap();
    cluster.paste_ok(release);
    assert_eq!(cluster.ok(&["read", TOPIC]), "a\nb\n");
}

#[test]
fn a_successor_continues_and_the_commits_of_a_paused_coordinator_come_too_late() {
    let cluster = Cluster::of(1);
    let mut gateways = ["1", "2"].map(|id| Gateway::start(&cluster, &["--broker-id", id]));
    cluster.wait("two brokers", |_| gateways.iter().all(|gateway| gateway.brokers().len() == 2));
    if Member::new(gateways[0].connect(), GROUP).coordinator() == 2 {
        gateways.reverse();
    }
    let [first, second] = &gateways;
    first.connect().create_topic(TOPIC, 1, &[]);
    let mut member = Member::new(first.connect(), GROUP);
    member.join(7, SUBSCRIPTION).unwrap();
    member.sync(5, b"mine").unwrap();
    member.commit(8, &[(0, 9, "")]).unwrap();
    let mut epochs = vec![commit_epoch(&cluster)];
    member.commit(8, &[(0, 10, "")]).unwrap();
    epochs.push(commit_epoch(&cluster));

    first.process.pause().unwrap();
    for offset in 11..20 {
        member.connection.send(8, &member.commit_request(&[(0, offset, "")]));
    }
    let mut moved = member.on(second.connect());
    assert_eq!(moved.heartbeat(4), Ok(()), "there is no rebalance");
    assert_eq!(moved.offset(), 10);
    moved.commit(8, &[(0, 20, "")]).unwrap();
    epochs.push(commit_epoch(&cluster));
    assert!(epochs.is_sorted_by(|a, b| a < b), "a delayed commit could win: {epochs:?}");

    first.process.resume().unwrap();
    for _ in 11..20 {
        let late = member.connection.receive::<OffsetCommitRequest>();
        assert_eq!(result(late.topics[0].partitions[0].error_code), Err(NotCoordinator));
    }
    assert_eq!(member.offset(), 20, "it coordinates again");
    member.commit(8, &[(0, 21, "")]).unwrap();

    first.process.signal(libc::SIGTERM).unwrap();
    cluster.wait("the gateway to exit", |_| !first.process.is_running());
    assert_eq!((moved.offset(), moved.sync(5, b"").unwrap()), (21, "mine".into()));
}

#[test]
fn a_group_is_closed_to_strangers_and_an_outage_never_looks_like_a_missing_offset() {
    let mut cluster = Cluster::secured_as("0b7e2f64-3c1d-4a58-8e96-5f2a7c9d1e30", 1);
    let token = |name: &str, rule: &str| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        cluster.ok(&["access", "token", name]).trim().to_owned()
    };
    let file = cluster.path("kafka.token");
    std::fs::write(&file, token("kafka", "read,append,create,fence,trim,configure:_kafka/*"))
        .unwrap();
    let gateway = Gateway::start(&cluster, &["--token-file", file.to_str().unwrap()]);
    cluster.ok(&["log", "create", TOPIC]);
    let member = |name: &str, rule: &str| {
        Member::new(log_in(&gateway, name, &token(name, rule)).unwrap(), GROUP)
    };
    let (mut billing, mut other) = (member("billing", "read:orders"), member("other", "read:x"));
    assert_eq!(other.commit(8, &[(0, 1, "")]), Err(TopicAuthorizationFailed));
    assert_eq!(other.fetch(7, Some(&[0])), Err(TopicAuthorizationFailed));
    billing.join(7, SUBSCRIPTION).unwrap();
    billing.sync(5, b"").unwrap();
    billing.commit(8, &[(0, 5, "")]).unwrap();

    cluster.kill_node(1);
    billing.connection.send(1, &billing.fetch_request(Some(&[0])));
    other.connection.send(7, &other.fetch_request(Some(&[0])));
    let old = billing.connection.receive::<OffsetFetchRequest>();
    assert_eq!(result(old.topics[0].partitions[0].error_code), Err(NotCoordinator));
    assert_eq!(
        result(other.connection.receive::<OffsetFetchRequest>().error_code),
        Err(NotCoordinator)
    );
    cluster.start_node(1);
    assert_eq!(billing.offset(), 5);

    cluster.wait("a leader", |cluster| cluster.quorate(&["fence", LOG]).status.success());
    let refusals = [
        other.fetch(7, None).err(),
        other.join(7, SUBSCRIPTION).err(),
        other.heartbeat(4).err(),
        other.commit(8, &[(0, 1, "")]).err(),
        other.describe(5).err(),
        other.delete_offset(0).err(),
        other.delete(2).err(),
    ];
    assert_eq!(refusals, [Some(GroupAuthorizationFailed); 7], "the member is stored");
    assert!(billing.is_listed(4) && !other.is_listed(4));
    billing.leave(4).unwrap();
    assert_eq!(other.delete(2), Err(GroupAuthorizationFailed));
    assert_eq!(billing.delete(2), Ok(()));
    assert_eq!(billing.offset(), -1);
}

#[test]
fn a_group_and_its_offsets_outlast_splits_and_moves() {
    let cluster = Cluster::of(4);
    let gateway = Gateway::start(&cluster, &[]);
    gateway.connect().create_topic(TOPIC, 8, &[]);
    let mut member = Member::new(gateway.connect(), GROUP);
    member.join(7, SUBSCRIPTION).unwrap();
    member.sync(5, b"all").unwrap();
    let all = |offset| (0..8).map(|partition| (partition, offset, "")).collect::<Vec<_>>();
    let offsets = |member: &mut Member| {
        member.fetch(7, None).unwrap().iter().map(|found| found.1).collect::<Vec<_>>()
    };
    member.commit(7, &all(1)).unwrap();

    // Without --force: a commit is no atomic step across logs.
    scale_out(&cluster, 4);
    move_leader(&cluster, LOG);
    assert_eq!(offsets(&mut member), [1; 8]);
    member.commit(7, &all(2)).unwrap();
    assert_eq!(offsets(&mut member), [2; 8]);
}
