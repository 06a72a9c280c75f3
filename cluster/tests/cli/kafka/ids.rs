//! Topic ids are the same at every gateway, and last exactly as long as their topics.

use kafka_protocol::{
    ResponseError::*,
    messages::{
        DeleteTopicsRequest, FetchRequest, MetadataRequest,
        delete_topics_request::DeleteTopicState, fetch_request::ForgottenTopic,
        metadata_request::MetadataRequestTopic,
    },
};
use uuid::Uuid;

use super::{
    fetch,
    harness::{Connection, Gateway},
    produce,
    security::log_in,
    topics::admin::{Admin, Answer, answer, creation, lookup},
};
use crate::{cluster::Cluster, sites::Site};

/// It has the form of the gateway's ids, so it is searched for.
pub(super) const NOBODYS: Uuid = Uuid::from_u128(0x0123_4567_89ab_8def_8123_4567_89ab_cdef);

#[track_caller]
pub(super) fn id_of(connection: &mut Connection, name: &str) -> Uuid {
    let topic = connection.call(13, &lookup(name, false)).topics.remove(0);
    assert_eq!(answer(topic.error_code), Ok(()));
    assert!(!topic.topic_id.is_nil());
    topic.topic_id
}

fn name_of(connection: &mut Connection, id: Uuid) -> Answer<String> {
    let wanted = MetadataRequestTopic::default().with_name(None).with_topic_id(id);
    let request = MetadataRequest::default().with_topics(Some(vec![wanted]));
    let topic = connection.call(12, &request).topics.remove(0);
    assert_eq!((topic.topic_id, topic.name.is_some()), (id, topic.error_code == 0));
    answer(topic.error_code).map(|()| topic.name.unwrap().to_string())
}

/// Appends a record to partition 1, and returns its offset.
fn append(connection: &mut Connection, id: Uuid) -> Answer<i64> {
    let mut request = produce::request("unnamed/1", (-1, -1, -1), &["r"]);
    request.topic_data[0].topic_id = id;
    let topic = connection.call(13, &request).responses.remove(0);
    assert_eq!(topic.topic_id, id);
    let partition = &topic.partition_responses[0];
    assert!(!partition.error_message.as_deref().unwrap_or_default().contains("secret"));
    answer(partition.error_code).map(|()| partition.base_offset)
}

fn fetching(id: Uuid) -> FetchRequest {
    let mut request = fetch::request("", &[0, 0], 1 << 20);
    request.topics[0].topic_id = id;
    request
}

/// The number of records in partition 1.
fn read(connection: &mut Connection, version: i16, id: Uuid) -> Answer<usize> {
    let topic = connection.call(version, &fetching(id)).responses.remove(0);
    assert_eq!(topic.topic_id, id);
    let partition = &topic.partitions[1];
    answer(partition.error_code).map(|()| fetch::records(partition).len())
}

fn delete(connection: &mut Connection, id: Uuid) -> Answer {
    let wanted = DeleteTopicState::default().with_name(None).with_topic_id(id);
    let request = DeleteTopicsRequest::default().with_topics(vec![wanted]);
    let topic = connection.call(6, &request).responses.remove(0);
    assert_eq!(topic.topic_id, id);
    answer(topic.error_code)
}

#[test]
fn an_id_works_at_every_gateway_and_never_for_a_successor() {
    let cluster = Cluster::of(1);
    let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
    let [a, b] = &mut gateways.each_ref().map(Gateway::connect);
    let mut create = |name| a.call(7, &creation(name, 2, &[])).topics[0].topic_id;

    // Each kind of request is the first to show an id to the second gateway.
    let first = create("first");
    assert_eq!(append(b, first), Ok(0));
    let second = create("second");
    assert_eq!(read(b, 13, second), Ok(0));
    let third = create("third");
    assert_eq!(name_of(b, third).as_deref(), Ok("third"));
    let fourth = create("fourth");
    assert_eq!(delete(b, fourth), Ok(()));
    assert_eq!(id_of(b, "first"), first);
    for version in 13..=18 {
        assert_eq!(read(b, version, first), Ok(1));
    }

    cluster.ok(&["topic", "delete", "first", "--yes"]);
    cluster.ok(&["topic", "create", "first", "--partitions", "2"]);
    let successor = id_of(a, "first");
    assert_ne!(successor, first);
    // The second gateway still has the deleted topic in its cache.
    assert_eq!(read(b, 18, first), Err(UnknownTopicId));
    for unknown in [first, fourth, NOBODYS, Uuid::from_u128(1)] {
        assert_eq!(append(b, unknown), Err(UnknownTopicId));
        assert_eq!(read(b, 18, unknown), Err(UnknownTopicId));
        assert_eq!(name_of(b, unknown), Err(UnknownTopicId));
        assert_eq!(delete(b, unknown), Err(UnknownTopicId));
    }
    assert_eq!(append(b, successor), Ok(0));

    cluster.ok(&["log", "create", "plain"]);
    let plain = id_of(a, "plain");
    assert_eq!(Admin(gateways[0].connect()).grow("plain", 2), Ok(()));
    cluster.wait("the format level for splits", |cluster| {
        cluster.quorate(&["group", "split", "--until", "2"]).status.success()
    });
    assert_eq!([id_of(b, "plain"), id_of(b, "first")], [plain, successor]);
    a_session_keeps_ids(b, second, third);
}

fn a_session_keeps_ids(connection: &mut Connection, kept: Uuid, forgotten: Uuid) {
    let mut opening = fetching(kept).with_session_epoch(0);
    opening.topics.extend(fetching(forgotten).topics);
    let session = connection.call(17, &opening).session_id;
    assert_ne!(session, 0);
    assert_eq!([append(connection, kept), append(connection, forgotten)], [Ok(0), Ok(0)]);

    let next = |epoch| FetchRequest::default().with_session_id(session).with_session_epoch(epoch);
    let forget = ForgottenTopic::default().with_topic_id(forgotten).with_partitions(vec![0, 1]);
    let news = connection.call(17, &next(1).with_forgotten_topics_data(vec![forget])).responses;
    assert_eq!(news.iter().map(|topic| topic.topic_id).collect::<Vec<_>>(), [kept]);
    assert_eq!(fetch::records(&news[0].partitions[0]).len(), 1);
    assert_eq!(answer(connection.call(12, &next(2)).error_code), Err(FetchSessionTopicIdError));
}

#[test]
fn an_id_survives_a_restore_a_switch_and_a_promotion() {
    let (eu, us) = Site::pair();
    let gateways = [Gateway::start(&eu, &[]), Gateway::start(&us, &[])];
    let [at_eu, at_us] = &mut gateways.each_ref().map(Gateway::connect);
    at_eu.create_topic("orders", 2, &[]);
    let id = id_of(at_eu, "orders");
    assert_eq!(append(at_eu, id), Ok(0));

    let archive = eu.path("archive").display().to_string();
    eu.ok(&["archive", "run", "--once", "--hold-bytes", "0", "--to", &archive]);
    eu.ok(&["topic", "delete", "orders", "--yes"]);
    eu.ok(&["restore", "--yes", "--logs", "orders", "--from", &archive]);
    assert_eq!(read(at_eu, 18, id), Ok(1));

    let runner = us.mirror("dr", &eu, "orders");
    us.ok(&["mirror", "switch", "dr", "--from", &eu.profile]);
    assert_eq!(read(at_us, 18, id), Ok(1));
    drop(runner);
    eu.ok(&["mirror", "promote", "dr", "--force"]);
    assert_eq!([id_of(at_eu, "orders"), id_of(at_us, "orders")], [id, id]);
}

#[test]
fn an_id_is_resolved_with_the_callers_permissions() {
    let cluster = Cluster::secured_as("7d1e0a52-3b6c-4f0a-8c1d-52e9b7a4c603", 1);
    let principal = |name: &str, rule: &str| {
        cluster.ok(&["access", "add", name, "--allow", rule]);
        cluster.ok(&["access", "token", name]).trim().to_owned()
    };
    let file = cluster.path("kafka.token");
    let own = principal("kafka", "read,append,create,fence,trim,configure:_kafka/*");
    std::fs::write(&file, own).unwrap();
    let options = ["--token-file", file.to_str().unwrap(), "--require-token"];
    let gateways = [Gateway::start(&cluster, &options), Gateway::start(&cluster, &options)];
    let (writer, stranger) = (principal("writer", "append:secret/#"), principal("other", "read:x"));
    cluster.ok(&["topic", "create", "secret", "--partitions", "2"]);
    let id = id_of(&mut log_in(&gateways[0], "writer", &writer).unwrap(), "secret");

    let stranger = &mut log_in(&gateways[1], "other", &stranger).unwrap();
    assert_eq!(name_of(stranger, id), Err(UnknownTopicId));
    assert_eq!(append(&mut log_in(&gateways[1], "writer", &writer).unwrap(), id), Ok(0));
    // The gateway knows the name, and keeps it to itself.
    assert_eq!(name_of(stranger, id), Err(TopicAuthorizationFailed));
    assert_eq!(append(stranger, id), Err(TopicAuthorizationFailed));
    assert_eq!(read(stranger, 18, id), Err(TopicAuthorizationFailed));
    assert_eq!(delete(stranger, id), Err(TopicAuthorizationFailed));
}
