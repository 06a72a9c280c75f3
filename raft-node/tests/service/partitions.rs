//! What a node knows about the partitions of a topic: their number in answers, `sole_partition`, and their names.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_client::Client;
use quorate_local::until;
use quorate_proto::{
    admin::v1::{GetPlacementResponse, MoveReplica, change_placement_request::Change},
    route::Layout,
    topics::{DELETING, ID, PARTITION_OF, PARTITIONS, log_name},
    v1::*,
};
use tonic::{Request, Status};

use super::{
    Logs, all, append_if,
    cluster::{Cluster, TIMEOUT, detail},
    create, placement, read, refused, splits,
    topics::as_step,
};

pub(super) fn attributes(entries: &[(&str, &str)]) -> Option<Attributes> {
    let entry =
        |(name, value): &(&str, &str)| Attribute { name: (*name).into(), value: (*value).into() };
    Some(Attributes { entries: entries.iter().map(entry).collect(), version: 0 })
}

async fn create_table(logs: &mut Logs, name: &str, entries: &[(&str, &str)]) -> Result<(), Status> {
    let request = CreateLogRequest {
        name: name.into(),
        if_absent: true,
        table: Some(TableLimits::default()),
        attributes: attributes(entries),
        ..Default::default()
    };
    logs.create_log(as_step(Request::new(request))).await.map(drop)
}

async fn set_attributes(logs: &mut Logs, name: &str, entries: &[(&str, &str)]) {
    let attributes = attributes(entries);
    let request = SetAttributesRequest { name: name.into(), attributes, ..Default::default() };
    logs.set_attributes(as_step(Request::new(request))).await.unwrap();
}

/// A node with the topic `t` of one partition.
async fn one_partition() -> (Cluster, Logs) {
    let cluster = Cluster::start(1, "").await;
    let mut logs = cluster.logs(cluster.leader().await);
    create_table(&mut logs, "t", &[(ID, "id"), (PARTITIONS, "1")]).await.unwrap();
    (cluster, logs)
}

fn put(log: &str, conditions: AppendConditions) -> AppendPart {
    let record = Record { key: Some("k".into()), ..Record::default() };
    AppendPart {
        log: log.into(),
        records: vec![record],
        conditions: Some(conditions),
        ..Default::default()
    }
}

async fn append_part(logs: &mut Logs, part: AppendPart) -> Result<AppendedPart, Status> {
    let answer = logs.append(AppendRequest { part: Some(part), ..Default::default() }).await?;
    Ok(answer.into_inner().part.unwrap())
}

/// The number of partitions in the answers to each kind of read, and to a claim.
async fn reported(logs: &mut Logs, log: &str) -> Vec<u32> {
    let log = || log.to_owned();
    let describe = DescribeLogRequest { name: log(), consistency: None };
    let get = GetKeysRequest { log: log(), ..Default::default() };
    let scan = ScanTableRequest { log: log(), ..Default::default() };
    let tail = TailRequest { log: log(), ..Default::default() };
    let cursors = DescribeCursorsRequest { log: log(), ..Default::default() };
    let headers = [
        read(logs, all(&log(), Level::Linearizable)).await.unwrap().1.header,
        // The second read is served from memory.
        read(logs, all(&log(), Level::Linearizable)).await.unwrap().1.header,
        logs.describe_log(describe).await.unwrap().into_inner().header,
        logs.get_keys(get).await.unwrap().into_inner().header,
        logs.scan_table(scan).await.unwrap().into_inner().message().await.unwrap().unwrap().header,
        logs.tail(tail).await.unwrap().into_inner().message().await.unwrap().unwrap().header,
        logs.describe_cursors(cursors).await.unwrap().into_inner().header,
    ];
    let claim = ClaimRequest {
        log: log(),
        cursor: "c".into(),
        attempt: Bytes::from_static(&[1; 16]),
        create: Some(NewCursor::default()),
        ..Default::default()
    };
    let claimed = logs.claim(claim).await.unwrap().into_inner();
    headers
        .into_iter()
        .map(|header| header.unwrap().partitions)
        .chain([claimed.partitions])
        .collect()
}

#[tokio::test]
async fn every_answer_about_the_first_of_several_partitions_has_their_number() {
    let (_cluster, mut logs) = one_partition().await;
    append_part(&mut logs, put("t", AppendConditions::default())).await.unwrap();
    assert_eq!(reported(&mut logs, "t").await, [0; 8]);
    let tail = TailRequest { log: "t".into(), header_interval_ms: 10, ..Default::default() };
    let mut tail = logs.tail(tail).await.unwrap().into_inner();
    for count in [2, 5] {
        set_attributes(&mut logs, "t", &[(ID, "id"), (PARTITIONS, &count.to_string())]).await;
        assert_eq!(reported(&mut logs, "t").await, [count; 8]);
        while tail.message().await.unwrap().unwrap().header.unwrap().partitions != count {}
    }
    create_table(&mut logs, "t/1", &[(PARTITION_OF, "id")]).await.unwrap();
    assert_eq!(reported(&mut logs, "t/1").await, [0; 8]);
    create_table(&mut logs, "no-id", &[(PARTITIONS, "2")]).await.unwrap();
    assert_eq!(reported(&mut logs, "no-id").await, [0; 8]);
}

#[tokio::test]
async fn an_append_for_a_whole_topic_is_refused_after_growth_unless_it_is_a_retry() {
    let (_cluster, mut logs) = one_partition().await;
    let sole = AppendConditions { sole_partition: true, ..Default::default() };
    let numbered = |sequence| {
        let producer =
            Producer { id: Bytes::from_static(&[1; 16]), sequence, counts_records: None };
        AppendConditions { producer: Some(producer), ..sole.clone() }
    };
    append_part(&mut logs, put("t", numbered(0))).await.unwrap();
    set_attributes(&mut logs, "t", &[(ID, "id"), (PARTITIONS, "3")]).await;
    assert!(append_part(&mut logs, put("t", numbered(0))).await.unwrap().deduplicated);

    let keys = vec![KeyCondition { key: "k".into(), offset: Some(9) }];
    let of_other_partition = AppendConditions { keys, incarnation: Some(9), ..sole.clone() };
    // The second batch of a pipeline gets the answer of the first, and not SEQUENCE_GAP.
    for conditions in [numbered(1), numbered(2), of_other_partition.clone()] {
        let error = refused(append_part(&mut logs, put("t", conditions)).await, ErrorKind::Invalid);
        assert_eq!((error.reason(), error.effect()), (ErrorReason::Partitioned, Effect::None));
        assert_eq!((error.partitions, error.log.as_str()), (3, "t"));
    }
    create(&mut logs, "plain").await;
    let only_check = AppendPart { records: Vec::new(), ..put("t", of_other_partition) };
    for part in [put("t", sole.clone()), only_check] {
        let request = AppendMultiRequest {
            parts: vec![put("plain", sole.clone()), part],
            ..Default::default()
        };
        assert_eq!(refused(logs.append_multi(request).await, ErrorKind::Invalid).partitions, 3);
    }
    let appended = append_if(&mut logs, "plain", &["v"], sole.clone()).await.unwrap();
    assert_eq!(appended.part.unwrap().first_offset, 0);
    let named = AppendConditions { sole_partition: false, ..numbered(1) };
    assert_eq!(append_part(&mut logs, put("t", named)).await.unwrap().first_offset, 1);
}

#[tokio::test]
async fn no_unrelated_log_takes_the_name_of_a_missing_partition() {
    let (_cluster, mut logs) = one_partition().await;
    create(&mut logs, "t/3").await;
    set_attributes(&mut logs, "t", &[(ID, "id"), (PARTITIONS, "4")]).await;
    let error = refused(create_table(&mut logs, "t/1", &[]).await, ErrorKind::Conflict);
    assert!(error.message.contains("topic recreate t --partition 1`"), "{error:?}");
    assert_eq!(error.effect(), Effect::None);
    create_table(&mut logs, "t/1", &[(PARTITION_OF, "id")]).await.expect("the partition");
    create_table(&mut logs, "t/1", &[]).await.expect("it exists");
    refused(create_table(&mut logs, "t/3", &[]).await, ErrorKind::LogExists);
    create(&mut logs, "t/4").await;

    set_attributes(&mut logs, "t", &[(ID, "id"), (PARTITIONS, "4"), (DELETING, "true")]).await;
    create(&mut logs, "t/2").await;
    logs.delete_log(DeleteLogRequest { name: "t".into(), incarnation: None, single_log: false })
        .await
        .unwrap();
    refused(create_table(&mut logs, "t", &[]).await, ErrorKind::Conflict);
    create_table(&mut logs, "t", &[(ID, "id")]).await.expect("partition 0");
}

/// Asks the running nodes in turn, and returns the first final refusal, if any.
async fn create_anywhere(cluster: &Cluster, name: &str) -> Option<ErrorKind> {
    let attempt = async || {
        for n in (0..4).filter(|n| cluster.is_running(*n)) {
            match create_table(&mut cluster.logs(n), name, &[])
                .await
                .map_err(|status| detail(&status))
            {
                Err(error) if error.retryable => {}
                answer => return Ok(answer.err().map(|error| error.kind())),
            }
        }
        Err(format!("no node creates {name}"))
    };
    until(TIMEOUT, attempt).await.unwrap()
}

/// Splits group 1, and waits until its child has other voters. Returns the voters of each group.
async fn split_apart(cluster: &Cluster, client: &Client) -> Vec<BTreeSet<u64>> {
    let voters_of = |now: &GetPlacementResponse| -> Vec<BTreeSet<u64>> {
        now.groups.iter().map(|group| group.voters.iter().copied().collect()).collect()
    };
    placement::roles(cluster).await;
    splits::split(cluster, 4, 2).await;
    placement::wait(cluster, |now| now.is_settled() && now.groups.len() == 3).await;
    // Balancing may do this first.
    placement::ask(cluster, client, async |admin| {
        let now = admin.placement().await?;
        let voters = voters_of(&now);
        if now.moves.is_empty() && voters[1] == voters[2] {
            let from = *voters[2].last().unwrap();
            let to = (1..=4).find(|id| !voters[2].contains(id)).unwrap();
            admin.change_placement(Change::MoveReplica(MoveReplica { group: 2, from, to })).await?;
        }
        Ok(())
    })
    .await;
    let is_apart = |now: &GetPlacementResponse| {
        let voters = voters_of(now);
        now.is_settled() && voters[1] != voters[2] && voters[1].len() == 3 && voters[2].len() == 3
    };
    voters_of(&placement::wait(cluster, is_apart).await)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_is_guarded_by_a_definition_on_other_nodes_and_without_a_majority() {
    let (mut cluster, client) = placement::placed("").await;
    set_attributes(&mut cluster.logs(0), "a", &[(ID, "id"), (PARTITIONS, "100")]).await;
    let voters = split_apart(&cluster, &client).await;
    let layout = Layout::new(3, 2).with_heir(1);
    let home = layout.group_of("a");
    let in_other_group = |from: u32| {
        (from..)
            .map(|index| log_name("a", index))
            .find(|name| layout.group_of(name) != home)
            .unwrap()
    };
    let partition = in_other_group(1);
    let with_definition = &voters[home as usize];
    let with_partition = &voters[layout.group_of(&partition) as usize];
    let node = |id: Option<&u64>| *id.unwrap() as usize - 1;

    let mut outside = cluster.logs(node(with_partition.difference(with_definition).next()));
    refused(create_table(&mut outside, &partition, &[]).await, ErrorKind::Conflict);
    let (_, first) = read(&mut outside, all("a", Level::Linearizable)).await.unwrap();
    assert_eq!(first.header.unwrap().partitions, 100);

    cluster.kill(node(with_definition.difference(with_partition).next()));
    cluster.kill(node(with_definition.intersection(with_partition).last()));
    assert_eq!(create_anywhere(&cluster, &partition).await, Some(ErrorKind::Conflict));
    assert_eq!(create_anywhere(&cluster, &in_other_group(100)).await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_is_served_by_nodes_that_lack_some_of_its_groups() {
    let (cluster, client) = placement::placed("").await;
    split_apart(&cluster, &client).await;
    let topic = quorate_client::topic::Topic::new("t", 12, Default::default());
    client.topics().create(&topic).await.unwrap();
    client.single_logs().delete_log("t", None).await.unwrap();
    client.topics().recreate("t", 0).await.unwrap();
    for node in 0..4 {
        let mut topics = super::topics::topics(&cluster, node);
        let request = DescribeTopicRequest { name: "t".into(), with_lag: true };
        let described = topics.describe_topic(request).await.unwrap().into_inner();
        assert_eq!(described.partitions.len(), 12);
        let request = ListTopicsRequest { prefix: "t".into(), ..Default::default() };
        let listed = topics.list_topics(request).await.unwrap().into_inner();
        assert_eq!(listed.topics, [described.topic.unwrap()]);
    }
}
