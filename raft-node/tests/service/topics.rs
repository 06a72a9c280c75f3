//! The RPCs for topics: any node serves them, the cluster finishes what they begin, and nobody else writes a topic.

use quorate_local::until;
use quorate_proto::{
    TOPIC_STEP,
    topics::{APPLYING, CREATING, DELETING, ID, PARTITION_OF, PARTITIONS},
    v1::{
        change_topic_request::Change, topic_partition::Result as Described,
        topic_service_client::TopicServiceClient, *,
    },
};
use tonic::{Request, transport::Channel};

use super::{
    access::{by, change, closed, principal},
    cluster::{Cluster, TIMEOUT},
    partitions::attributes,
    refused,
};

/// Marks a request as a node's step. A cluster without principals believes that.
pub(super) fn as_step<T>(mut request: Request<T>) -> Request<T> {
    request.metadata_mut().insert(TOPIC_STEP, "true".parse().unwrap());
    request
}

pub(super) fn topics(cluster: &Cluster, node: usize) -> TopicServiceClient<Channel> {
    TopicServiceClient::new(cluster.channel_for(node, ""))
}

pub(super) fn creation(name: &str, partitions: u32) -> CreateTopicRequest {
    CreateTopicRequest { name: name.into(), partitions, ..Default::default() }
}

fn changing(change: Change) -> ChangeTopicRequest {
    ChangeTopicRequest { name: "t".into(), dry_run: false, change: Some(change) }
}

fn keeping(ms: &str) -> ChangeTopicRequest {
    let operation = Some(setting_edit::Operation::Set(ms.into()));
    let edits = vec![SettingEdit { name: "retention.ms".into(), operation }];
    changing(Change::Settings(SettingsChange { edits, ..Default::default() }))
}

fn deletion() -> DeleteTopicRequest {
    DeleteTopicRequest { name: "t".into(), ..Default::default() }
}

async fn all_logs(cluster: &Cluster, node: usize) -> Result<Vec<LogInfo>, String> {
    let request = ListLogsRequest { prefix: "t".into(), ..Default::default() };
    let listed = cluster.logs(node).list_logs(request).await;
    Ok(listed.map_err(|status| status.to_string())?.into_inner().logs)
}

fn ages(logs: &[LogInfo]) -> Vec<Option<u64>> {
    logs.iter().map(|log| log.retention?.max_age_ms).collect()
}

#[tokio::test]
async fn a_plain_client_manages_a_topic_through_a_follower() {
    let cluster = Cluster::start(3, "").await;
    let follower = (cluster.leader().await + 1) % 3;
    let mut topics = topics(&cluster, follower);
    let request = CreateTopicRequest { nonce: "once".into(), ..creation("t", 3) };
    topics.create_topic(request.clone()).await.unwrap();
    topics.create_topic(request).await.expect("a retry");
    refused(topics.create_topic(creation("t", 3)).await, ErrorKind::LogExists);
    let grown = topics.change_topic(changing(Change::Partitions(5))).await.unwrap().into_inner();
    assert_eq!((grown.earlier_partitions, grown.created_partitions), (3, 2));
    topics.change_topic(keeping("70000")).await.unwrap();
    for (request, reason) in [
        (changing(Change::Partitions(4)), ErrorReason::PartitionCount),
        (keeping("soon"), ErrorReason::TopicSetting),
    ] {
        let error = refused(topics.change_topic(request).await, ErrorKind::Invalid);
        assert_eq!((error.reason(), error.effect()), (reason, Effect::None));
    }

    let mut logs = cluster.logs(follower);
    super::append_if(&mut logs, "t/4", &["a", "b"], Default::default()).await.unwrap();
    let cursor = SetCursorRequest { log: "t/1".into(), cursor: "c".into(), ..Default::default() };
    logs.set_cursor(cursor).await.unwrap();
    let request = DescribeTopicRequest { name: "t".into(), with_lag: true };
    let described = topics.describe_topic(request).await.unwrap().into_inner();
    let log_of = |partition: TopicPartition| match partition.result.unwrap() {
        Described::Log(log) => log,
        Described::Error(error) => panic!("{error:?}"),
    };
    let partitions: Vec<_> = described.partitions.into_iter().map(log_of).collect();
    assert_eq!(ages(&partitions), [Some(70_000); 5]);
    assert_eq!(described.lag, [TopicLag { cursor: "c".into(), records: vec![0, 0, 0, 0, 2] }]);
    let topic = described.topic.unwrap();
    assert_eq!((&*topic.settings["retention.ms"], topic.unfinished), ("70000", false));
    let listed = topics.list_topics(ListTopicsRequest::default()).await.unwrap();
    assert_eq!(listed.into_inner().topics, [topic]);

    topics.delete_topic(deletion()).await.unwrap();
    assert_eq!(all_logs(&cluster, follower).await, Ok(Vec::new()));
    refused(topics.delete_topic(deletion()).await, ErrorKind::LogNotFound);
}

/// Makes only the write that decides a change, and kills the leader. Waits until the partitions have these ages.
async fn interrupt(cluster: &mut Cluster, entries: &[(&str, &str)], expected: &[Option<u64>]) {
    let leader = cluster.leader().await;
    let mut attributes = all_logs(cluster, leader).await.unwrap().remove(0).attributes.unwrap();
    attributes.entries.retain(|entry| entries.iter().all(|(name, _)| *name != entry.name));
    attributes.entries.extend(self::attributes(entries).unwrap().entries);
    let request = SetAttributesRequest {
        name: "t".into(),
        attributes: Some(attributes),
        ..Default::default()
    };
    cluster.logs(leader).set_attributes(as_step(Request::new(request))).await.unwrap();
    cluster.kill(leader);
    let finished = async || {
        let logs = all_logs(cluster, (leader + 1) % 3).await?;
        let is_flagged = |log: &LogInfo| {
            let has = |flag| quorate_proto::topics::attribute(log, flag).is_some();
            [CREATING, APPLYING, DELETING].into_iter().any(has)
        };
        let is_done = ages(&logs) == expected && !logs.iter().any(is_flagged);
        is_done.then_some(()).ok_or(format!("{logs:?}"))
    };
    until(TIMEOUT, finished).await.unwrap();
    cluster.run(leader);
    cluster.wait_for(leader, "answers", |_| true).await;
}

#[tokio::test]
async fn the_next_leader_finishes_a_change_without_a_caller() {
    let mut cluster = Cluster::start(3, "").await;
    topics(&cluster, cluster.leader().await).create_topic(creation("t", 2)).await.unwrap();
    let pending = "pending:0";
    interrupt(&mut cluster, &[(PARTITIONS, "4"), (CREATING, pending)], &[None; 4]).await;
    let setting = ("kafka.config.retention.ms", "90000");
    interrupt(&mut cluster, &[setting, (APPLYING, pending)], &[Some(90_000); 4]).await;
    interrupt(&mut cluster, &[(DELETING, pending)], &[]).await;
}

#[tokio::test]
async fn no_client_writes_the_attributes_of_a_topic() {
    let (cluster, leader) = closed("").await;
    topics(&cluster, leader).create_topic(by("root", creation("t", 2))).await.unwrap();
    let describe = || by("root", DescribeLogRequest { name: "t".into(), consistency: None });
    let first = cluster.logs(leader).describe_log(describe()).await.unwrap().into_inner().log;
    let stored = first.unwrap().attributes.unwrap();
    let with = |name: &str, value: &str| {
        let mut all = stored.clone();
        all.entries.push(Attribute { name: name.into(), value: value.into() });
        Some(all)
    };
    // A follower calls the leader as a node, which must not make the caller's header true.
    for node in [leader, (leader + 1) % 3] {
        let mut logs = cluster.logs(node);
        for (name, attributes) in [("t", with(DELETING, "pending:0")), ("t", None), ("t/1", None)] {
            let request =
                SetAttributesRequest { name: name.into(), attributes, ..Default::default() };
            refused(logs.set_attributes(as_step(by("root", request))).await, ErrorKind::Invalid);
        }
        for (name, mark, kind) in
            [("u", ID, ErrorKind::Invalid), ("t/2", PARTITION_OF, ErrorKind::Unavailable)]
        {
            let attributes = attributes(&[(mark, "id")]);
            let log = CreateLogRequest { name: name.into(), attributes, ..Default::default() };
            refused(logs.create_log(as_step(by("root", log.clone()))).await, kind);
            let request = CreatePartitionRequest { log: Some(log), ..Default::default() };
            let created =
                topics(&cluster, node).create_partition(as_step(by("root", request))).await;
            refused(created, ErrorKind::Invalid);
        }
    }
    let attributes = with("team", "billing");
    let request = SetAttributesRequest { name: "t".into(), attributes, ..Default::default() };
    cluster.logs(leader).set_attributes(by("root", request)).await.expect("its own attribute");
}

#[tokio::test]
async fn a_change_needs_the_permission_on_each_partition() {
    let (cluster, leader) = closed("").await;
    let all = "read,create,configure,delete";
    let ends = principal("ends", &[(all, "t"), (all, "t/2"), (all, "t/4")]);
    let creator = principal("creator", &[("create", "t/#")]);
    let writer = principal("writer", &[("append", "t/#")]);
    change(&cluster, leader, "root", vec![ends, creator, writer], &[]).await.unwrap();
    let mut topics = topics(&cluster, (leader + 1) % 3);
    for caller in ["ends", "writer"] {
        refused(topics.create_topic(by(caller, creation("t", 3))).await, ErrorKind::NotAllowed);
    }
    topics.create_topic(by("creator", creation("t", 3))).await.unwrap();
    refused(topics.create_topic(by("writer", creation("t", 3))).await, ErrorKind::LogExists);
    for request in [changing(Change::Partitions(5)), keeping("1")] {
        let error = refused(topics.change_topic(by("ends", request)).await, ErrorKind::NotAllowed);
        assert!(error.rule.ends_with(":t/#") && error.effect() == Effect::None, "{error:?}");
    }
    refused(topics.delete_topic(by("ends", deletion())).await, ErrorKind::NotAllowed);
    let request = by("root", DescribeTopicRequest { name: "t".into(), with_lag: false });
    let topic = topics.describe_topic(request).await.unwrap().into_inner().topic.unwrap();
    assert_eq!((topic.partitions, topic.settings.len(), topic.unfinished), (3, 0, false));
}

#[tokio::test]
async fn a_node_changes_topics_although_it_cannot_reach_its_own_address() {
    let cluster = Cluster::start_unreachable(1).await;
    let mut topics = topics(&cluster, cluster.leader().await);
    topics.create_topic(creation("t", 3)).await.unwrap();
    topics.change_topic(keeping("70000")).await.unwrap();
    assert_eq!(ages(&all_logs(&cluster, 0).await.unwrap()), [Some(70_000); 3]);
}

#[tokio::test]
async fn a_follower_forwards_an_operators_call_as_its_caller() {
    let (cluster, leader) = closed("").await;
    let mut admin = cluster.admin((leader + 1) % 3);
    let request = quorate_proto::admin::v1::MarkDigestRequest::default;
    refused(admin.mark_digest(by("guest", request())).await, ErrorKind::NotAllowed);
    let answer = admin.mark_digest(by("root", request())).await.unwrap();
    assert!(answer.metadata().contains_key(quorate_proto::FORWARDED_TO));
}
