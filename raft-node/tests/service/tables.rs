//! Tables through the services: large scans, filtered tails and limits.

use std::time::Duration;

use quorate_client::table::TableOptions;
use quorate_local::until;
use quorate_proto::{
    admin::v1::{BatchDigestsRequest, TriggerSnapshotRequest},
    v1::{
        AppendConditions, AppendPart, AppendRequest, Consistency, CreateLogRequest, ErrorKind,
        GetKeysRequest, KeyCondition, KeyFilter, Level, ReadFrom, Record, Row, ScanTableRequest,
        TailRequest, TrimLogRequest, read_from::From,
    },
};

use super::{
    Logs, append,
    cluster::{Cluster, TIMEOUT},
    create, refused, splits,
};

const LOG: &str = "t";

async fn table(nodes: usize, settings: &str) -> (Cluster, Logs) {
    let cluster = Cluster::start(nodes, settings).await;
    let mut logs = cluster.logs(cluster.leader().await);
    let request = CreateLogRequest {
        name: LOG.into(),
        table: Some(Default::default()),
        ..Default::default()
    };
    logs.create_log(request).await.expect("a table");
    (cluster, logs)
}

pub(super) fn put(
    records: impl IntoIterator<Item = (String, Vec<u8>)>,
    keys: Vec<KeyCondition>,
) -> AppendRequest {
    let record = |(key, value): (String, Vec<u8>)| Record {
        key: Some(key.into()),
        value: value.into(),
        ..Record::default()
    };
    let part = AppendPart {
        log: LOG.into(),
        records: records.into_iter().map(record).collect(),
        conditions: Some(AppendConditions { keys, ..Default::default() }),
        ..Default::default()
    };
    AppendRequest { part: Some(part), ..Default::default() }
}

/// Twelve rows of half a megabyte: more than a message holds.
async fn put_large(logs: &mut Logs, version: u8) {
    for n in 0..12 {
        logs.append(put([(format!("{n:02}"), vec![version; 500_000])], vec![]))
            .await
            .expect("a put");
    }
}

fn get(keys: impl IntoIterator<Item = String>) -> GetKeysRequest {
    GetKeysRequest {
        log: LOG.into(),
        keys: keys.into_iter().map(Into::into).collect(),
        ..Default::default()
    }
}

fn everything() -> ScanTableRequest {
    ScanTableRequest { log: LOG.into(), ..Default::default() }
}

async fn scan(logs: &mut Logs, request: ScanTableRequest) -> Vec<u64> {
    let mut stream = logs.scan_table(request).await.expect("a scan").into_inner();
    let mut offsets = Vec::new();
    while let Some(message) = stream.message().await.expect("rows") {
        offsets.extend(message.rows.iter().map(|row| row.offset));
    }
    offsets
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_scan_shows_one_state_however_long_it_takes() {
    let (_cluster, mut logs) = table(1, "").await;
    put_large(&mut logs, 1).await;
    let mut stream = logs.scan_table(everything()).await.expect("a scan").into_inner();
    put_large(&mut logs, 2).await;
    let (mut headers, mut rows) = (Vec::new(), Vec::<Row>::new());
    while let Some(message) = stream.message().await.expect("rows") {
        headers.extend(message.header.map(|header| header.next_offset));
        rows.extend(message.rows);
    }
    assert_eq!(headers, [12]);
    assert!(rows.iter().map(|row| row.offset).eq(0..12));

    let range = ScanTableRequest { prefix: "0".into(), from_key: "08".into(), ..everything() };
    assert_eq!(scan(&mut logs, range).await, [20, 21]);
    let few = ScanTableRequest { from_offset: Some(14), max_rows: 5, ..everything() };
    assert_eq!(scan(&mut logs, few).await, [14, 15, 16, 17, 18]);
    let backwards =
        ScanTableRequest { from_key: "1".into(), to_key: Some("0".into()), ..everything() };
    assert!(scan(&mut logs, backwards).await.is_empty());
    let all = logs.get_keys(get((0..12).map(|n| format!("{n:02}")))).await;
    assert_eq!(refused(all, ErrorKind::Invalid).limit, "answer_bytes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filtered_tail_starts_inside_a_batch_and_reports_progress_without_a_match() {
    const RECORDS: u64 = 40_000;
    let (_cluster, mut logs) = table(1, "").await;
    let records =
        (0..RECORDS).map(|n| (if n % 2 == 0 { "even" } else { "odd" }.to_owned(), vec![]));
    logs.append(put(records, vec![])).await.expect("a put");
    let request = TailRequest {
        log: LOG.into(),
        from: Some(ReadFrom { from: Some(From::Offset(1)) }),
        filter: Some(KeyFilter { prefixes: vec!["e".into()], keys: vec![] }),
        ..Default::default()
    };
    let mut tail = logs.tail(request).await.expect("a tail").into_inner();
    logs.append(put([("odd".to_owned(), vec![])], vec![])).await.expect("a put");
    let (mut offsets, mut reached) = (Vec::new(), 1);
    while reached <= RECORDS {
        let message = tail.message().await.expect("rows").expect("it goes on");
        let to = message.filtered_to.expect("every message has it");
        assert!(message.batches.is_empty() && to >= reached);
        assert!(message.rows.iter().all(|row| (reached..to).contains(&row.offset)));
        offsets.extend(message.rows.iter().map(|row| row.offset));
        reached = to;
    }
    assert!(offsets.into_iter().eq((2..RECORDS).step_by(2)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requests_past_a_limit_are_refused_by_name() {
    let (_cluster, mut logs) = table(1, "").await;
    let condition = |key: String| KeyCondition { key: key.into(), offset: Some(7) };
    let one = || [("k".to_owned(), vec![])];
    let limit = |detail: quorate_proto::v1::ErrorDetail| detail.limit;
    let many = put(one(), (0..65).map(|n| condition(n.to_string())).collect());
    assert_eq!(limit(refused(logs.append(many).await, ErrorKind::Invalid)), "key_conditions");
    let long = put([("k".repeat(4097), vec![])], vec![]);
    assert_eq!(limit(refused(logs.append(long).await, ErrorKind::Invalid)), "table_key_bytes");
    let keys = |count: u32| get((0..count).map(|n| n.to_string()));
    assert_eq!(limit(refused(logs.get_keys(keys(1001)).await, ErrorKind::Invalid)), "keys");
    logs.get_keys(keys(0)).await.expect("an empty list is allowed");
    // The longest key, of bytes that are escaped in a message, must fit into the trailer.
    let longest = "\u{1}".repeat(4096);
    let mismatch = logs.append(put(one(), vec![condition(longest.clone())])).await;
    let mismatch = refused(mismatch, ErrorKind::KeyMismatch);
    assert_eq!((mismatch.key, mismatch.key_offset), (Some(longest.into()), None));

    create(&mut logs, "plain").await;
    let plain = GetKeysRequest { log: "plain".into(), ..get(["k".to_owned()]) };
    assert!(
        refused(logs.get_keys(plain).await, ErrorKind::Invalid).message.contains("not a table")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_outlive_their_records_and_a_restart() {
    let (mut cluster, mut logs) = table(1, "").await;
    put_large(&mut logs, 1).await;
    let trim = TrimLogRequest {
        name: LOG.into(),
        before_offset: 12,
        incarnation: None,
        single_log: false,
    };
    logs.trim_log(trim).await.expect("a trim");
    cluster.stop(0).await;
    cluster.run(0);
    let mut logs = cluster.logs(cluster.leader().await);
    assert!(scan(&mut logs, everything()).await.into_iter().eq(0..12));
    let found = logs.get_keys(get(["07".to_owned()])).await.expect("a row").into_inner();
    assert_eq!(found.rows[0].record.as_ref().expect("a record").value, vec![1; 500_000]);

    let incarnation = found.header.expect("a header").incarnation;
    let request = BatchDigestsRequest { log: LOG.into(), incarnation, ..Default::default() };
    let mut digests = cluster.admin(0).batch_digests(request).await.expect("a stream").into_inner();
    assert_eq!(digests.message().await.expect("the rows have their digest"), None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn batches_that_were_trimmed_since_a_verification_began_are_not_damage() {
    let (cluster, mut logs) = table(1, "").await;
    for key in ["a", "b", "c"] {
        logs.append(put([(key.to_owned(), vec![1])], Vec::new())).await.expect("an append");
    }
    let trim =
        TrimLogRequest { name: LOG.into(), before_offset: 2, incarnation: None, single_log: false };
    logs.trim_log(trim).await.expect("a trim");
    let found = logs.get_keys(get(["a".to_owned()])).await.expect("a row").into_inner();
    let incarnation = found.header.expect("a header").incarnation;
    let request =
        BatchDigestsRequest { log: LOG.into(), incarnation, to_offset: 3, ..Default::default() };
    let mut digests = cluster.admin(0).batch_digests(request).await.expect("a stream").into_inner();
    let batches = digests.message().await.expect("no damage").expect("batches").batches;
    assert!(batches.iter().map(|batch| batch.first_offset).eq([2]), "{batches:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deadlines_move_with_a_split_and_metrics_count_the_rows() {
    let cluster = Cluster::start(3, "").await;
    let client = splits::sdk(&cluster);
    let name = splits::log_of(1, 2);
    let ttl = Duration::from_secs(3);
    let options = TableOptions { if_absent: true, ..TableOptions::default() };
    client.create_table_with_ttl(&name, &options, ttl).await.expect("a table");
    let write = client.table(&name).write().put("default", "1").put_with_ttl("own", "2", ttl);
    write.never_expire().put("k", "3").commit().await.expect("a write");
    splits::split(&cluster, 3, 1).await;
    let one_row_is_left = async || {
        let mut pages = String::new();
        for n in 0..3 {
            pages += &cluster.get(n, "/metrics").await.1;
        }
        let found: Vec<_> =
            pages.lines().filter(|line| line.starts_with("quorate_table")).collect();
        let wanted =
            [r#"quorate_table_keys{group="1"} 1"#, r#"quorate_table_rows_bytes{group="1"} 8"#];
        if wanted.iter().all(|line| found.contains(line)) { Ok(()) } else { Err(found.join("\n")) }
    };
    until(TIMEOUT, one_row_is_left).await.expect("two rows expire");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_row_is_absent_on_every_node_of_an_idle_group_and_stays_stored() {
    let (cluster, _) = table(3, "state.compare_interval_s = 0").await;
    let client = splits::sdk(&cluster);
    // Nothing but the reads moves the group's clock from here on.
    client.set_expiry(LOG, false, None).await.expect("a change");
    let sessions = client.table(LOG);
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let scan = async |node, request: ScanTableRequest| {
        let request = ScanTableRequest { log: LOG.into(), ..request };
        let first = cluster.logs(node).scan_table(request).await?.into_inner().message().await?;
        Ok::<_, tonic::Status>(first.expect("a header").rows)
    };
    for (node, level, is_scan) in [
        (leader, Level::Linearizable, false),
        (follower, Level::Linearizable, false),
        (follower, Level::Linearizable, true),
        (follower, Level::Eventual, false),
        (follower, Level::Eventual, true),
    ] {
        let put = sessions.put_with_ttl("k", "v", Duration::from_millis(200)).await.expect("a put");
        let consistency = Some(Consistency {
            level: level.into(),
            at_least: vec![put.position.as_bytes().clone()],
            ..Default::default()
        });
        let is_absent = async || {
            let consistency = consistency.clone();
            let rows = if is_scan {
                scan(node, ScanTableRequest { consistency, ..Default::default() }).await
            } else {
                let keys = vec!["k".into()];
                let get = GetKeysRequest { log: LOG.into(), keys, consistency, incarnation: None };
                cluster.logs(node).get_keys(get).await.map(|found| found.into_inner().rows)
            };
            match rows {
                Ok(rows) if rows.is_empty() => Ok(()),
                other => Err(format!("{other:?}")),
            }
        };
        let what = format!("node {node}, {level:?}, a scan: {is_scan}");
        until(TIMEOUT, is_absent).await.expect(&what);
        let by_offset = ScanTableRequest { from_offset: Some(0), ..Default::default() };
        assert_eq!(scan(node, by_offset).await.expect("a scan").len(), 1, "{what}");
        if level == Level::Linearizable {
            let renewal = sessions.write().if_present("k").put("k", "v").commit().await;
            let kind = renewal.expect_err("the row is absent").kind();
            assert_eq!(kind, quorate_client::ErrorKind::KeyMismatch, "{what}");
        }
    }
}

#[tokio::test]
async fn files_with_rows_are_preloaded_after_a_flush_and_after_each_pass_of_the_scrub() {
    let settings = r#"
        scrub.interval_s = 2
        log_output.level = "info,quorate_raft_node::repair::preload=debug"
    "#;
    let (cluster, mut logs) = table(1, settings).await;
    let flush = async || {
        let request = TriggerSnapshotRequest { group: 0 };
        cluster.admin(0).trigger_snapshot(request).await.expect("a snapshot");
    };
    create(&mut logs, "plain").await;
    append(&mut logs, "plain", &["a record"]).await;
    flush().await;
    logs.append(put([("key".to_owned(), b"value".to_vec())], vec![])).await.expect("a put");
    flush().await;

    let loaded_twice = async || {
        let log = cluster.log(0);
        let lines = log.lines().filter(|line| line.contains("preloaded a file with rows"));
        let files = lines.filter_map(|line| line.split(' ').find(|word| word.starts_with("file=")));
        let files: Vec<String> = files.map(str::to_owned).collect();
        if files.len() >= 2 { Ok(files) } else { Err(format!("{files:?}")) }
    };
    let files = until(TIMEOUT, loaded_twice).await.expect("the scrub's eviction is made up for");
    assert_eq!(files[0], files[1], "the file without rows is left alone");
}
