//! Records of more than 1 MiB pass through every call and every way to a replica.

mod limits;
mod memory;
mod slow_line;

use quorate_local::{noise, until};
use quorate_proto::{
    copy::v1::{
        BeginCopy, CopyRequest, Cut, ExportRequest, FinishCopy, LogChange, LogCopy, Open, Rows,
        copy_service_client::CopyServiceClient, export_request::Step,
    },
    v1::{
        AppendMultiRequest, AppendRequest, AppendStreamRequest, CallRead, CreateLogRequest,
        GetKeysRequest, Level, Packing, ReadFrom, ReadManyRequest, ReadRequest, Row,
        ScanTableRequest, TaggedRead, TaggedTail, TailManyRequest, TailRequest, TrimLogRequest,
        append_stream_response, read_answer, read_from::From, tail_answer,
    },
};
use quorate_state_machine::{
    level::FormatLevel,
    limits::{MAX_BATCH_BYTES, MAX_RECORD_BYTES, MAX_SMALL_RECORD_BYTES},
};
use tonic::Status;

use super::{
    Logs, all, append,
    cluster::{Cluster, TIMEOUT},
    create, part, read, splits,
    tables::put,
    visible,
};

const LOG: &str = "a";

/// The table of [`put`].
const TABLE: &str = "t";

/// What a batch of nearly [`MAX_BATCH_BYTES`] adds to the value of its only record.
const FRAMING_BYTES: usize = 10;

/// Creates [`LOG`] and [`TABLE`], and returns a client of the leader.
async fn prepare(cluster: &Cluster) -> Logs {
    let mut logs = cluster.logs(cluster.leader().await);
    create(&mut logs, LOG).await;
    let table = Some(Default::default());
    let request = CreateLogRequest { name: TABLE.into(), table, ..Default::default() };
    logs.create_log(request).await.expect("a table");
    logs
}

/// The value of the largest row with this key.
fn row_value(key: &str) -> Vec<u8> {
    noise(crc32c::crc32c(key.as_bytes()).into(), MAX_RECORD_BYTES - key.len()).into_bytes()
}

async fn put_largest(logs: &mut Logs, key: &str) {
    logs.append(put([(key.to_owned(), row_value(key))], Vec::new())).await.expect("a put");
}

fn is_largest(row: &Row, key: &str) -> bool {
    let record = row.record.as_ref().expect("a row has a record");
    record.key.as_deref() == Some(key.as_bytes()) && record.value == row_value(key)
}

fn get(table: &str, key: &'static str) -> GetKeysRequest {
    GetKeysRequest { log: table.into(), keys: vec![key.into()], ..Default::default() }
}

fn scan() -> ScanTableRequest {
    ScanTableRequest { log: TABLE.into(), ..Default::default() }
}

fn tail() -> TailRequest {
    let from = Some(ReadFrom { from: Some(From::Offset(0)) });
    TailRequest { log: LOG.into(), from, ..Default::default() }
}

fn shared_tail() -> TailManyRequest {
    TailManyRequest { open: vec![TaggedTail { tag: 1, tail: Some(tail()) }], ..Default::default() }
}

/// Sends one request of a restore to the only node.
async fn copy(cluster: &Cluster, log: LogCopy) -> Result<(), Status> {
    send_copy(cluster, CopyRequest { logs: vec![log], mirror: None }).await
}

async fn send_copy(cluster: &Cluster, request: CopyRequest) -> Result<(), Status> {
    let mut client = CopyServiceClient::new(cluster.channel_for(0, ""));
    let mut answers = client.copy(tokio_stream::iter([request])).await?.into_inner();
    answers.message().await.map(|answer| assert!(answer.is_some(), "a request is answered"))
}

/// A step of the restore of a log that is called `copy`.
fn copy_step() -> LogCopy {
    LogCopy { name: "copy".into(), incarnation: (1 << 52) + 1, ..Default::default() }
}

fn begin_table(start_offset: u64) -> Option<BeginCopy> {
    let table = Some(Default::default());
    Some(BeginCopy { label: "test".into(), start_offset, table, ..Default::default() })
}

async fn export(cluster: &Cluster, log: &str) -> Vec<LogChange> {
    let open = Open {
        patterns: vec![log.into()],
        format_level: quorate_client::copy::FORMAT_LEVEL,
        ..Default::default()
    };
    let steps = [Step::Open(open), Step::Cut(Cut::default())];
    let requests = tokio_stream::iter(steps.map(|step| ExportRequest { step: Some(step) }));
    let client = CopyServiceClient::new(cluster.channel_for(0, ""));
    let mut client = client.max_decoding_message_size(16 << 20);
    let mut stream = client.export(requests).await.expect("an export").into_inner();
    let mut changes = Vec::new();
    while let Some(response) = stream.message().await.expect("a response") {
        changes.extend(response.changes);
    }
    changes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_batch_is_packed_only_if_released_readers_can_unpack_it() {
    let cluster = Cluster::start(1, "").await;
    let mut logs = prepare(&cluster).await;
    let fitting = MAX_BATCH_BYTES - FRAMING_BYTES;
    let sizes = [MAX_SMALL_RECORD_BYTES + 1, fitting, fitting + 1, MAX_RECORD_BYTES];
    let values = sizes.map(|bytes| "v".repeat(bytes));
    for value in &values {
        append(&mut logs, LOG, &[value]).await;
    }
    let packings = vec![Packing::Zstd.into()];
    let request = ReadRequest { packings, ..all(LOG, Level::Linearizable) };
    let mut stream = logs.read(request).await.unwrap().into_inner();
    let mut are_packed = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        assert_eq!(message.batches.len(), 1, "a large batch travels alone");
        are_packed.push(message.batches[0].packed.is_some());
    }
    assert_eq!(are_packed, [true, true, false, false]);
    assert!(read(&mut logs, all(LOG, Level::Linearizable)).await.unwrap().0 == values);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_multi_appends_and_tails_carry_the_largest_record() {
    let cluster = Cluster::start(1, "reads.cache_mb = 1").await;
    let mut logs = prepare(&cluster).await;
    let largest = noise(0, MAX_RECORD_BYTES);
    let values = ["before", &largest, "after"];
    let requests = values.map(|value| {
        let part = Some(part(LOG, &[value], Default::default()));
        AppendStreamRequest {
            tag: 0,
            append: Some(AppendRequest { part, ..Default::default() }),
            redirect: false,
        }
    });
    let mut answers = logs.append_stream(tokio_stream::iter(requests)).await.unwrap().into_inner();
    for _ in values {
        let answer = answers.message().await.unwrap().expect("an answer").result;
        assert!(matches!(answer, Some(append_stream_response::Result::Ok(_))), "{answer:?}");
    }
    let mut own = logs.tail(tail()).await.unwrap().into_inner();
    let mut found = Vec::new();
    while found.len() < values.len() {
        found.extend(own.message().await.unwrap().unwrap().batches.iter().flat_map(visible));
    }
    assert!(found == values);

    // The credit of a shared tail is less than the record, which it gets all the same.
    let opening = tokio_stream::iter([shared_tail()]);
    let mut shared = logs.tail_many(opening).await.unwrap().into_inner();
    let mut found = Vec::new();
    while found.len() < 2 {
        for answer in shared.message().await.unwrap().unwrap().answers {
            if let Some(tail_answer::Result::Ok(message)) = answer.result {
                found.extend(message.batches.iter().flat_map(visible));
            }
        }
    }
    assert!(found == values[..2]);

    create(&mut logs, "b").await;
    let parts =
        vec![part("b", &[&largest], Default::default()), part(LOG, &["x"], Default::default())];
    logs.append_multi(AppendMultiRequest { parts, ..Default::default() }).await.unwrap();
    assert!(read(&mut logs, all("b", Level::Linearizable)).await.unwrap().0 == [largest]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_answers_leave_the_shared_stream_for_a_call_of_their_own() {
    let cluster = Cluster::start(1, "").await;
    let mut logs = prepare(&cluster).await;
    put_largest(&mut logs, "k").await;
    let reads = vec![
        TaggedRead { tag: 1, read: Some(all(TABLE, Level::Linearizable)), ..Default::default() },
        TaggedRead { tag: 2, get: Some(get(TABLE, "k")), ..Default::default() },
    ];
    let requests = tokio_stream::iter([ReadManyRequest { reads }]);
    let mut stream = logs.read_many(requests).await.unwrap().into_inner();
    let mut results = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        results.extend(message.answers.into_iter().map(|answer| answer.result));
    }
    assert!(results == vec![Some(read_answer::Result::CallRead(CallRead::Large.into())); 2]);
    let found = logs.get_keys(get(TABLE, "k")).await.unwrap().into_inner();
    assert!(is_largest(&found.rows[0], "k"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_with_the_largest_rows_is_scanned_exported_and_restored() {
    let cluster = Cluster::start(1, "").await;
    let mut logs = prepare(&cluster).await;
    put_largest(&mut logs, "row").await;
    put_largest(&mut logs, "batch").await;
    let trim = TrimLogRequest { name: TABLE.into(), before_offset: 1, ..Default::default() };
    logs.trim_log(trim).await.unwrap();
    let mut stream = logs.scan_table(scan()).await.unwrap().into_inner();
    let mut rows = Vec::new();
    while let Some(message) = stream.message().await.unwrap() {
        rows.extend(message.rows);
    }
    assert!(rows.len() == 2 && is_largest(&rows[0], "batch") && is_largest(&rows[1], "row"));

    let reset = Some(Rows { reset: true, ..Default::default() });
    copy(&cluster, LogCopy { begin: begin_table(1), rows: reset, ..copy_step() }).await.unwrap();
    for LogChange { rows, batches, .. } in export(&cluster, TABLE).await {
        copy(&cluster, LogCopy { rows, batches, ..copy_step() }).await.unwrap();
    }
    let finish = Some(FinishCopy { next_offset: 2, ..Default::default() });
    copy(&cluster, LogCopy { finish, ..copy_step() }).await.unwrap();
    for key in ["row", "batch"] {
        let found = logs.get_keys(get("copy", key)).await.unwrap().into_inner();
        assert!(is_largest(&found.rows[0], key), "{key}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_largest_records_pass_through_a_snapshot_a_split_and_a_restart() {
    let settings = "[log]\nsegment_mb = 16\nretain_mb = 1\ncache_mb = 1\n";
    let mut cluster = Cluster::start(3, settings).await;
    let mut logs = prepare(&cluster).await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.wait_for(away, "has its level", |now| now.level >= FormatLevel::FLOOR.0).await;
    cluster.kill(away);
    let missed = cluster.applied(leader).await + 1;
    let moved = splits::log_of(1, 2);
    create(&mut logs, &moved).await;
    let values = [1, 2, 3].map(|seed| noise(seed, MAX_RECORD_BYTES));
    for value in &values {
        append(&mut logs, &moved, &[value]).await;
    }
    put_largest(&mut logs, "k").await;
    for n in (0..3).filter(|n| *n != away) {
        cluster.wait_for(n, "purges its log", |now| now.purged_index > missed).await;
    }
    cluster.run(away);
    let applied = cluster.applied(leader).await;
    cluster.wait_for(away, "catches up", |now| now.applied_index >= applied).await;
    splits::split(&cluster, 3, 1).await;
    cluster.kill(away);
    cluster.run(away);

    let client = splits::sdk(&cluster);
    let at = quorate_client::Endpoint::new(&cluster.url(away)).unwrap();
    let client = client.pinned_to(&at);
    let ask = async || client.read(&moved).open().await?.collect().await;
    let found = until(TIMEOUT, ask).await.unwrap();
    assert!(
        found.iter().map(|read| &read.record.value[..]).eq(values.iter().map(String::as_bytes))
    );
    let ask = async || cluster.logs(away).get_keys(get(TABLE, "k")).await;
    let found = until(TIMEOUT, ask).await.unwrap().into_inner();
    assert!(is_largest(&found.rows[0], "k"));
}
