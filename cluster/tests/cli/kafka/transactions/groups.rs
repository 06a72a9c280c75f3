//! Consumer offsets in transactions, and rebalances that wait for them.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::{
    ResponseError::{self, *},
    messages::{
        JoinGroupRequest, OffsetFetchResponse, SyncGroupRequest,
        sync_group_request::SyncGroupRequestAssignment,
    },
};

use super::{
    client::Producer,
    faults::{commit_half, unblock},
    staging_logs, start, values,
};
use crate::{
    cluster::Cluster,
    kafka::{
        groups::{
            client::{Member, SUBSCRIPTION},
            consumers::Consumer,
        },
        harness::topic,
    },
};

/// An answer that wrongly doesn't wait arrives within this time, except on a very slow machine.
const MOMENT: Duration = Duration::from_millis(500);

/// The offset of a partition, with `require_stable`.
fn stable(member: &mut Member, index: i32) -> Result<i64, ResponseError> {
    let request = member.fetch_request(Some(&[index])).with_require_stable(true);
    let code = |answer: &OffsetFetchResponse| match answer.error_code {
        0 => answer.topics[0].partitions[0].error_code,
        code => code,
    };
    Ok(member.call(7, &request, code)?.topics[0].partitions[0].committed_offset)
}

fn join(mut member: Member) -> Member {
    member.join(7, SUBSCRIPTION).unwrap();
    member.sync(5, b"all").unwrap();
    member
}

#[test]
fn offsets_are_committed_with_their_transaction_and_unstable_until_then() {
    let cluster = Cluster::of(1);
    let mut gateway = start(&cluster);
    let mut member = join(Member::new(gateway.connect(), "readers"));
    member.commit(8, &[(0, 1, ""), (1, 1, "")]).unwrap();
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.send_offset(&member, 0, 2).unwrap();

    // The next coordinator knows the id too.
    gateway.process.kill().unwrap();
    gateway.restart(&cluster);
    let mut member = member.on(gateway.connect());
    let mut producer = producer.on(gateway.connect());
    assert_eq!(
        [stable(&mut member, 0), stable(&mut member, 1)],
        [Err(UnstableOffsetCommit), Ok(1)]
    );
    assert_eq!(member.offset(), 1);
    producer.commit().unwrap();
    assert_eq!(stable(&mut member, 0), Ok(2));
    assert_eq!(member.fetch(7, Some(&[0])).unwrap()[0].2, "in a transaction");

    producer.send_offset(&member, 0, 3).unwrap();
    producer.abort().unwrap();
    assert_eq!(stable(&mut member, 0), Ok(2));

    // As in Kafka, the offset that was sent last counts.
    producer.send_offset(&member, 0, 4).unwrap();
    member.commit(8, &[(0, 5, "")]).unwrap();
    producer.commit().unwrap();
    assert_eq!(stable(&mut member, 0), Ok(5));

    let stale = Member { generation: member.generation - 1, ..member.on(gateway.connect()) };
    assert_eq!(producer.send_offset(&stale, 0, 6), Err(IllegalGeneration));
    assert_eq!(producer.send_offset(&member, 2, 6), Err(UnknownTopicOrPartition));
    // Older clients don't name their member.
    producer.send_offset(&Member::new(gateway.connect(), "readers"), 1, 7).unwrap();
    producer.commit().unwrap();
    assert_eq!([stable(&mut member, 0), stable(&mut member, 1)], [Ok(5), Ok(7)]);
}

#[test]
fn a_new_member_gets_its_partitions_only_after_the_commit_is_published() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut old = join(Member::new(gateway.connect(), "readers"));
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.send_offset(&old, 0, 2).unwrap();
    commit_half(&cluster, &mut producer);
    assert_eq!(old.offset(), -1, "the records come first");
    old.leave(4).unwrap();

    let mut new = Member::new(gateway.connect(), "readers");
    new.join(7, SUBSCRIPTION).unwrap();
    std::thread::scope(|scope| {
        let syncing = scope.spawn(|| {
            // After a long wait, a client is told to join again.
            while new.sync(5, b"all") == Err(RebalanceInProgress) {}
            values(&cluster, "out/1")
        });
        std::thread::sleep(MOMENT);
        unblock(&cluster);
        assert_eq!(syncing.join().unwrap(), "a b");
    });
    assert_eq!(stable(&mut new, 0), Ok(2));
}

/// A classic consumer's assignment of one partition of `orders`.
fn assignment(index: i32) -> Bytes {
    [SUBSCRIPTION, &1_i32.to_be_bytes(), &index.to_be_bytes()].concat().into()
}

#[test]
fn a_classic_member_waits_only_for_its_own_partitions_and_nobody_is_fenced() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut old = join(Member::new(gateway.connect(), "readers"));
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.write(&["out/1"], "result");
    producer.send_offset(&old, 0, 2).unwrap();
    // A member doesn't wait for its own transaction.
    old = join(old);
    old.leave(4).unwrap();

    // The leader's session is short, so that its SyncGroup soon times out.
    let mut leader = Member::new(gateway.connect(), "readers");
    let mut other = Member::new(gateway.connect(), "readers");
    let join_request =
        |member: &Member| member.join_request(SUBSCRIPTION).with_session_timeout_ms(6000);
    let joined = leader.connection.call(3, &join_request(&leader));
    leader.id = joined.member_id;
    other.connection.send(3, &other.join_request(SUBSCRIPTION));
    cluster.wait("the second member", |_| leader.describe(5).unwrap().members.len() == 2);
    leader.generation = leader.connection.call(3, &join_request(&leader)).generation_id;
    let joined = other.connection.receive::<JoinGroupRequest>();
    other.id = joined.member_id;
    other.generation = joined.generation_id;
    let assignments = [(&leader, 0), (&other, 1)].map(|(member, index)| {
        SyncGroupRequestAssignment::default()
            .with_member_id(member.id.clone())
            .with_assignment(assignment(index))
    });
    let sync = SyncGroupRequest::default()
        .with_group_id(leader.group.clone())
        .with_member_id(leader.id.clone())
        .with_generation_id(leader.generation)
        .with_assignments(assignments.into());
    leader.connection.send(3, &sync);
    assert_eq!(other.sync(5, b""), Ok(assignment(1)));
    let held = leader.connection.receive::<SyncGroupRequest>();
    assert_eq!(held.error_code, RebalanceInProgress.code());

    assert_eq!(leader.connection.call(3, &join_request(&leader)).generation_id, other.generation);
    leader.connection.send(3, &sync);
    assert_eq!(other.heartbeat(4), Ok(()), "there is no rebalance");
    assert_eq!(producer.commit(), Ok(()));
    // On a slow machine, this request has timed out too.
    leader.connection.receive::<SyncGroupRequest>();
    assert_eq!(leader.connection.call(3, &sync).assignment, assignment(0));
    assert_eq!(stable(&mut other, 0), Ok(2));
}

#[test]
fn a_write_to_a_changelog_holds_its_task_until_the_transaction_ends() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    gateway.connect().create_topic("store-changelog", 2, &[]);
    let mut member = Consumer::new(gateway.connect(), "new");
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.write(&["store-changelog/1"], "state");
    gateway.connect().create_topic("unrelated", 1, &[]);
    let tool = Member::new(gateway.connect(), &member.member.group);
    producer.add_group(&tool).unwrap();
    let mut request = producer.offset_request(&tool, 0, 2);
    request.topics[0].name = topic("unrelated");
    producer.call(3, &request, |answer| answer.topics[0].partitions[0].error_code).unwrap();

    assert_eq!(member.await_partitions(1), [0]);
    assert_eq!(member.heartbeat_once(), Ok(vec![0]));
    producer.abort().unwrap();
    assert_eq!(member.await_partitions(2), [0, 1]);
}

#[test]
fn an_unreadable_row_holds_only_the_partitions_for_which_its_id_has_sent_offsets() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut member = Consumer::new(gateway.connect(), "new");
    let mut tool = Member::new(gateway.connect(), &member.member.group);
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.write(&["out"], "result");
    producer.send_offset(&tool, 1, 2).unwrap();
    let staging = staging_logs(&cluster).remove(0);
    let (table, _) = staging.rsplit_once('/').unwrap();
    cluster.ok(&["put", table, "id/copier", "garbage"]);

    assert_eq!(member.await_partitions(1), [0]);
    assert_eq!([stable(&mut tool, 0), stable(&mut tool, 1)], [Ok(-1), Err(UnstableOffsetCommit)]);
    gateway.await_line("holds back the partitions");
}

#[test]
fn a_member_of_the_consumer_protocol_waits_for_the_transaction_of_the_previous_owner() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut old = Consumer::new(gateway.connect(), "old");
    assert_eq!(old.await_partitions(2), [0, 1]);
    let mut new = Consumer::new(gateway.connect(), "new");
    assert_eq!(new.heartbeat(), Ok(vec![]));
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.write(&["out"], "result");
    producer.send_offset(&old.member, 1, 2).unwrap();
    let before = old.member.on(gateway.connect());
    assert_eq!(old.await_partitions(1), [0]);
    assert_eq!(old.heartbeat(), Ok(vec![0]));

    for _ in 0..3 {
        assert_eq!(new.heartbeat_once(), Ok(vec![]));
    }
    producer.commit().unwrap();
    assert_eq!(new.await_partitions(1), [1]);
    assert_eq!(values(&cluster, "out"), "result");
    assert_eq!(stable(&mut new.member, 1), Ok(2));
    assert_eq!(producer.send_offset(&before, 1, 3), Err(IllegalGeneration));
}
