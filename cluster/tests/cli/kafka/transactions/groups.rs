//! Consumer offsets in transactions, and rebalances that wait for them.

use std::time::Duration;

use kafka_protocol::{
    ResponseError::{self, *},
    messages::OffsetFetchResponse,
};

use super::{
    client::Producer,
    faults::{commit_half, unblock},
    start, values,
};
use crate::{
    cluster::Cluster,
    kafka::groups::{
        client::{Member, SUBSCRIPTION},
        consumers::Consumer,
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

#[test]
fn a_rebalance_aborts_the_open_transaction_of_a_member_that_has_left() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut old = join(Member::new(gateway.connect(), "readers"));
    let mut producer = Producer::start(gateway.connect(), "copier");
    producer.write(&["out"], "zombie");
    producer.send_offset(&old, 0, 2).unwrap();

    // A member doesn't wait for its own transaction.
    let mut old_again = join(old.on(gateway.connect()));
    assert_eq!(producer.state(), "Ongoing");
    old_again.leave(4).unwrap();
    assert_eq!(old.heartbeat(4), Err(UnknownMemberId));

    let mut new = join(Member::new(gateway.connect(), "readers"));
    assert_eq!(stable(&mut new, 0), Ok(-1));
    assert_eq!(producer.commit(), Err(ProducerFenced));
    assert_eq!(values(&cluster, "out"), "");
    gateway.await_line("its member has left");
}

#[test]
fn a_rebalance_aborts_a_transaction_that_outlasts_the_rebalance_timeout() {
    let cluster = Cluster::of(1);
    let gateway = start(&cluster);
    let mut producer = Producer::start(gateway.connect(), "copier");
    let mut member = Member::new(gateway.connect(), "readers");
    producer.send_offset(&member, 0, 2).unwrap();

    let request = member.join_request(SUBSCRIPTION).with_rebalance_timeout_ms(3000);
    cluster.wait("an assignment", |_| {
        let request = request.clone().with_member_id(member.id.clone());
        // On a slow machine, the member can miss its own timeout.
        let Ok(joined) = member.call(3, &request, |answer| answer.error_code) else {
            member.id = Default::default();
            return false;
        };
        (member.id, member.generation) = (joined.member_id, joined.generation_id);
        member.sync(5, b"all").is_ok()
    });
    assert_eq!(producer.commit(), Err(ProducerFenced));
    gateway.await_line("it has outlasted the rebalance timeout");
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

    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| (new.await_partitions(1), values(&cluster, "out")));
        std::thread::sleep(3 * MOMENT);
        producer.commit().unwrap();
        assert_eq!(waiting.join().unwrap(), (vec![1], "result".to_owned()));
    });
    assert_eq!(stable(&mut new.member, 1), Ok(2));
    assert_eq!(producer.send_offset(&before, 1, 3), Err(IllegalGeneration));
}
