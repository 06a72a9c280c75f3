//! OffsetCommit and OffsetFetch in version 10. The crate `kafka_protocol` has only their answers.

use kafka_protocol::{
    ResponseError::{self, *},
    messages::{ApiKey, OffsetCommitResponse, OffsetFetchResponse},
    protocol::Decodable,
};
use uuid::Uuid;

use super::client::{Member, TOPIC, result};
use crate::{
    cluster::Cluster,
    kafka::{
        harness::{Connection, Gateway},
        ids::{NOBODYS, id_of},
        security::log_in,
        versions::{Part, Part::*, ask, bytes},
    },
};

const VERSION: i16 = 10;
/// The end of a header or a structure, a null, or `false`.
const ZERO: Part<'static> = I8(0);
const GROUP: Part<'static> = Raw(b"\x02g");

/// The result for partition 1 of a topic.
type Outcome<T> = (Uuid, Result<T, ResponseError>);

fn array_of(length: usize) -> Part<'static> {
    I8(i8::try_from(length + 1).unwrap())
}

/// Repeats the request while the coordinator isn't ready.
fn call<A: Decodable>(
    cluster: &Cluster,
    connection: &mut Connection,
    key: ApiKey,
    request: &[Part<'_>],
    is_temporary: impl Fn(&A) -> bool,
) -> A {
    let mut last = None;
    cluster.wait("a coordinator", |_| {
        let mut frame = ask(connection, key, VERSION, request).slice(1..);
        let answer = last.insert(A::decode(&mut frame, VERSION).unwrap());
        assert!(frame.is_empty(), "{} bytes follow the answer", frame.len());
        !is_temporary(answer)
    });
    last.unwrap()
}

/// Commits the offset in partition 1 of each topic.
fn commit(
    cluster: &Cluster,
    connection: &mut Connection,
    ids: &[Uuid],
    offset: i64,
) -> Vec<Outcome<()>> {
    let partition = bytes(&[I32(1), I64(offset), I32(-1), Raw(b"\x05note"), ZERO]);
    let topic = |id: &Uuid| bytes(&[Raw(id.as_bytes()), array_of(1), Raw(&partition), ZERO]);
    let topics: Vec<u8> = ids.iter().flat_map(topic).collect();
    let no_member = bytes(&[I32(-1), Raw(b"\x01"), ZERO]);
    let request = [ZERO, GROUP, Raw(&no_member), array_of(ids.len()), Raw(&topics), ZERO];
    let is_temporary = |answer: &OffsetCommitResponse| {
        answer.topics.iter().any(|topic| topic.partitions[0].error_code == NotCoordinator.code())
    };
    let answer = call(cluster, connection, ApiKey::OffsetCommit, &request, is_temporary);
    let topics = answer.topics.iter();
    topics.map(|topic| (topic.topic_id, result(topic.partitions[0].error_code))).collect()
}

/// The offset in partition 1 of each topic. `None`: all offsets of the group.
fn fetch(
    cluster: &Cluster,
    connection: &mut Connection,
    ids: Option<&[Uuid]>,
) -> Vec<Outcome<i64>> {
    let topic = |id: &Uuid| bytes(&[Raw(id.as_bytes()), array_of(1), I32(1), ZERO]);
    let topics: Vec<u8> = ids.into_iter().flatten().flat_map(topic).collect();
    let length = ids.map_or(ZERO, |ids| array_of(ids.len()));
    let group = bytes(&[GROUP, ZERO, I32(-1), length, Raw(&topics), ZERO]);
    let request = [ZERO, array_of(1), Raw(&group), ZERO, ZERO];
    let is_temporary =
        |answer: &OffsetFetchResponse| answer.groups[0].error_code == NotCoordinator.code();
    let answer = call(cluster, connection, ApiKey::OffsetFetch, &request, is_temporary);
    assert_eq!(result(answer.groups[0].error_code), Ok(()));
    let outcomes = answer.groups[0].topics.iter().map(|topic| {
        let partition = &topic.partitions[0];
        (topic.topic_id, result(partition.error_code).map(|()| partition.committed_offset))
    });
    outcomes.collect()
}

#[test]
fn offsets_by_id_are_those_by_name_and_never_those_of_a_successor() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let connection = &mut gateway.connect();
    connection.create_topic(TOPIC, 2, &[]);
    let id = id_of(connection, TOPIC);
    let mut by_name = Member::new(gateway.connect(), "g");
    assert_eq!(fetch(&cluster, connection, Some(&[id])), [(id, Ok(-1))]);

    let committed = commit(&cluster, connection, &[NOBODYS, id], 5);
    assert_eq!(committed, [(id, Ok(())), (NOBODYS, Err(UnknownTopicId))]);
    assert_eq!(by_name.fetch(9, None).unwrap(), [(1, 5, "note".to_owned())]);
    let fetched = fetch(&cluster, connection, Some(&[NOBODYS, id]));
    assert_eq!(fetched, [(id, Ok(5)), (NOBODYS, Err(UnknownTopicId))]);
    assert_eq!(fetch(&cluster, connection, None), [(id, Ok(5))]);

    // The gateway still has the deleted topic in its cache.
    cluster.ok(&["topic", "delete", TOPIC, "--yes"]);
    cluster.ok(&["topic", "create", TOPIC, "--partitions", "2"]);
    assert_eq!(fetch(&cluster, connection, Some(&[id])), [(id, Err(UnknownTopicId))]);
    assert_eq!(commit(&cluster, connection, &[id], 6), [(id, Err(UnknownTopicId))]);
    let successor = id_of(connection, TOPIC);
    assert_eq!(fetch(&cluster, connection, Some(&[successor])), [(successor, Ok(-1))]);

    // Only the successor has the partition, so its lookup passes the cache that has resolved the id.
    connection.create_topic("small", 1, &[]);
    let small = id_of(connection, "small");
    cluster.ok(&["topic", "delete", "small", "--yes"]);
    cluster.ok(&["topic", "create", "small", "--partitions", "2"]);
    assert_eq!(commit(&cluster, connection, &[small], 7), [(small, Err(UnknownTopicId))]);
}

#[test]
fn a_monitor_fetches_offsets_by_id_but_cannot_commit_them() {
    let cluster = Cluster::secured_as("3c8e5a17-94d2-4b6f-a0c3-7f1d2e6b9a45", 1);
    let token = |name: &str, rule: &str| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        cluster.ok(&["access", "token", name]).trim().to_owned()
    };
    let file = cluster.path("kafka.token");
    let own = token("kafka", "read,append,create,fence,trim,configure:_kafka/*");
    std::fs::write(&file, own).unwrap();
    let gateway = Gateway::start(&cluster, &["--token-file", file.to_str().unwrap()]);
    cluster.ok(&["topic", "create", TOPIC, "--partitions", "2"]);
    let connect = |name: &str, rule: &str| log_in(&gateway, name, &token(name, rule)).unwrap();
    let billing = &mut connect("billing", "read:orders/#");
    let monitor = &mut connect("monitor", "view:orders/#");
    let stranger = &mut connect("stranger", "read:x");
    let id = id_of(billing, TOPIC);

    assert_eq!(fetch(&cluster, stranger, Some(&[id])), [(id, Err(TopicAuthorizationFailed))]);
    assert_eq!(commit(&cluster, billing, &[id], 5), [(id, Ok(()))]);
    assert_eq!(commit(&cluster, stranger, &[id], 6), [(id, Err(TopicAuthorizationFailed))]);
    assert_eq!(commit(&cluster, monitor, &[id], 6), [(id, Err(GroupAuthorizationFailed))]);
    assert_eq!(fetch(&cluster, monitor, Some(&[id])), [(id, Ok(5))]);
}
