//! A record that can't be stored gets a final refusal that names the cause.

use quorate_proto::{
    admin::v1::Principal,
    v1::{Effect, ErrorDetail, ErrorKind, Record, RecordBatch, Retention, StoredBatch},
};

use super::*;
use crate::service::{
    access::{by, change, closed, principal},
    append_if, records, refused,
};

#[track_caller]
fn finally_refused<T>(result: Result<T, Status>, kind: ErrorKind) -> ErrorDetail {
    let detail = refused(result.map(drop), kind);
    assert_eq!((detail.effect(), detail.retryable), (Effect::None, false), "{detail:?}");
    detail
}

fn copied_row(value_bytes: usize) -> LogCopy {
    let value = vec![1; value_bytes].into();
    let record = Some(Record { key: Some("k".into()), value, ..Default::default() });
    let rows = vec![Row { record, ..Default::default() }];
    let rows = Some(Rows { reset: true, rows, complete: true });
    LogCopy { begin: begin_table(1), rows, ..copy_step() }
}

fn copied_batch(value: &str) -> LogCopy {
    let batch = prost::Message::encode_to_vec(&RecordBatch { records: records(&[value]) });
    let batch_crc32c = crc32c::crc32c(&batch);
    let stored = StoredBatch { batch: batch.into(), batch_crc32c, count: 1, ..Default::default() };
    let begin = Some(BeginCopy { label: "test".into(), ..Default::default() });
    LogCopy { begin, batches: vec![stored], ..copy_step() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_byte_more_is_refused_with_the_limit() {
    let cluster = Cluster::start(1, "").await;
    let mut logs = prepare(&cluster).await;
    let excessive = "v".repeat(MAX_RECORD_BYTES + 1);
    let appended = append_if(&mut logs, LOG, &[&excessive], Default::default()).await.map(drop);
    let as_batch = copy(&cluster, copied_batch(&excessive)).await;
    let as_row = copy(&cluster, copied_row(MAX_RECORD_BYTES)).await;
    for result in [appended, as_batch, as_row] {
        let detail = finally_refused(result, ErrorKind::Invalid);
        assert_eq!((detail.limit.as_str(), detail.limit_value), ("record_bytes", 10 << 20));
    }
    let two = [&excessive[..MAX_BATCH_BYTES], "x"];
    let together = append_if(&mut logs, LOG, &two, Default::default()).await;
    assert_eq!(finally_refused(together, ErrorKind::Invalid).limit, "batch_bytes");
    let huge = append_if(&mut logs, LOG, &[&excessive.repeat(2)], Default::default()).await;
    let detail = finally_refused(huge, ErrorKind::Invalid);
    assert!(detail.message.contains("a record has at most 10485760 bytes"), "{detail:?}");
    assert!(read(&mut logs, all(LOG, Level::Linearizable)).await.unwrap().0.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_a_small_setting_starts_and_names_it() {
    let cluster = Cluster::start(1, "limits.inflight_mb = 8").await;
    let mut logs = prepare(&cluster).await;
    append(&mut logs, LOG, &[&noise(0, 7 << 20)]).await;
    let largest = noise(0, MAX_RECORD_BYTES);
    let alone = append_if(&mut logs, LOG, &[&largest], Default::default()).await.map(drop);
    let requests = ["earlier", &largest].map(|value| {
        let part = Some(part(LOG, &[value], Default::default()));
        AppendStreamRequest {
            tag: 0,
            append: Some(AppendRequest { part, ..Default::default() }),
            redirect: false,
        }
    });
    let mut answers = logs.append_stream(tokio_stream::iter(requests)).await.unwrap().into_inner();
    let earlier = answers.message().await.unwrap().expect("an answer").result;
    assert!(matches!(earlier, Some(append_stream_response::Result::Ok(_))), "{earlier:?}");
    let on_stream = answers.message().await.map(drop);
    for result in [alone, on_stream, copy(&cluster, copied_batch(&largest)).await] {
        let detail = finally_refused(result, ErrorKind::Invalid);
        assert_eq!((detail.limit.as_str(), detail.limit_value), ("limits.max_request_mb", 8 << 20));
        assert!(detail.message.contains("limits.inflight_mb to at least 12"), "{detail:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_over_a_quota_or_a_size_limit_is_accepted_or_finally_refused() {
    let (cluster, leader) = closed("").await;
    let mut logs = cluster.logs(leader);
    let rules = [("create,append", "made/*")];
    let slow = Principal { bytes_per_s: Some(1000), ..principal("slow", &rules) };
    let poor = Principal { stored_bytes: Some(1000), ..principal("poor", &rules) };
    let set =
        async || change(&cluster, leader, "root", vec![slow.clone(), poor.clone()], &[]).await;
    until(TIMEOUT, set).await.expect("the level allows limits");
    let large = noise(0, 2 * MAX_SMALL_RECORD_BYTES);
    let mut append_to_new_log = async |caller: &str, log: &str, retention| {
        let request = CreateLogRequest { name: log.into(), retention, ..Default::default() };
        logs.create_log(by(caller, request)).await.expect("a log");
        let part = Some(part(log, &[&large], Default::default()));
        logs.append(by(caller, AppendRequest { part, ..Default::default() })).await
    };
    append_to_new_log("slow", "made/slow", None).await.expect("a rate goes into debt");
    let never_fits = quorate_proto::v1::ErrorReason::NeverFits;
    let over_quota = append_to_new_log("poor", "made/poor", None).await;
    let detail = finally_refused(over_quota, ErrorKind::QuotaExceeded);
    assert_eq!((detail.reason(), detail.limit.as_str()), (never_fits, "stored_bytes"));

    let trimming = Retention { max_bytes: Some(1000), ..Default::default() };
    append_to_new_log("root", "made/trims", Some(trimming)).await.expect("it is trimmed later");
    let on_full = quorate_proto::v1::OnFull::RefuseAppends.into();
    let full =
        append_to_new_log("root", "made/full", Some(Retention { on_full, ..trimming })).await;
    let detail = finally_refused(full, ErrorKind::LogFull);
    assert_eq!(detail.reason(), never_fits);
    assert_eq!((detail.limit.as_str(), detail.limit_value), ("max_bytes", 1000));
    assert!(detail.message.contains("would not fit into the empty log"), "{detail:?}");
}
