//! Reads, tails and claims of the records that compaction has kept.

use bytes::Bytes;
use quorate_proto::{
    topics::COMPACTS,
    v1::{read_answer::Result as Answer, read_from::From, *},
};
use tonic::Streaming;

use super::{
    Logs, cluster::Cluster, partitions::attributes, refused, tables::put, tail_many::Tails, visible,
};

const LOG: &str = "t";

async fn produce(logs: &mut Logs, keys: &[&str], value_bytes: usize) {
    let records = keys.iter().map(|key| ((*key).to_owned(), vec![b'v'; value_bytes]));
    logs.append(put(records, Vec::new())).await.unwrap();
}

async fn trim(logs: &mut Logs, before_offset: u64) {
    logs.trim_log(TrimLogRequest {
        name: LOG.into(),
        before_offset,
        incarnation: None,
        single_log: false,
    })
    .await
    .unwrap();
}

/// Compaction has kept the offsets 1, 2 and 5. The log has offset 6.
async fn table(attribute: &str) -> (Cluster, Logs) {
    let cluster = Cluster::start(1, "").await;
    let mut logs = cluster.logs(cluster.leader().await);
    let request = CreateLogRequest {
        name: LOG.into(),
        table: Some(TableLimits::default()),
        attributes: attributes(&[(attribute, "true")]),
        ..Default::default()
    };
    logs.create_log(super::topics::as_step(tonic::Request::new(request))).await.unwrap();
    for keys in [&["c", "a", "b"][..], &["c"], &["c"], &["c"], &["d"]] {
        produce(&mut logs, keys, 1).await;
    }
    trim(&mut logs, 6).await;
    (cluster, logs)
}

async fn also_delete(logs: &mut Logs) {
    let cleanup = Cleanup { policy: CleanupPolicy::CompactAndDelete.into(), ..Default::default() };
    let request = SetTableLimitsRequest {
        name: LOG.into(),
        limits: Some(TableLimits::default()),
        cleanup: Some(CleanupChange { cleanup: Some(cleanup), retention: None, unset: None }),
        ..Default::default()
    };
    logs.set_table_limits(request).await.unwrap();
}

/// What a reader has received.
#[derive(Debug, Default)]
struct Got {
    offsets: Vec<u64>,
    /// Everything below has been sent.
    progress: u64,
    /// Of each header.
    skips_compacted: Vec<bool>,
}

impl Got {
    fn add(&mut self, message: &ReadResponse) {
        for batch in &message.batches {
            let first = batch.first_offset.max(batch.visible_from);
            assert!(first >= self.progress, "offsets only rise");
            self.progress = first + visible(batch).len() as u64;
            self.offsets.extend(first..self.progress);
        }
        self.progress = self.progress.max(message.filtered_to.unwrap_or(0));
        self.skips_compacted.extend(message.header.as_ref().map(|header| header.skips_compacted));
    }

    async fn up_to(&mut self, end: u64, stream: &mut Streaming<ReadResponse>) {
        while self.progress < end {
            self.add(&stream.message().await.unwrap().expect("the stream continues"));
        }
    }
}

fn reading(from: Option<From>, compacted: bool) -> ReadRequest {
    ReadRequest { log: LOG.into(), from: Some(ReadFrom { from }), compacted, ..Default::default() }
}

fn tailing(compacted: bool) -> TailRequest {
    let from = Some(ReadFrom { from: Some(From::Last(u64::MAX)) });
    TailRequest { log: LOG.into(), from, compacted, header_interval_ms: 10, ..Default::default() }
}

async fn read(logs: &mut Logs, request: ReadRequest) -> Got {
    let mut stream = logs.read(request).await.unwrap().into_inner();
    let mut got = Got::default();
    while let Some(message) = stream.message().await.unwrap() {
        got.add(&message);
    }
    got
}

#[tokio::test]
async fn a_read_gets_compacted_records_or_is_told_that_it_skips_them() {
    let (_cluster, mut logs) = table(COMPACTS).await;
    // The start, the offsets with `compacted`, and whether a read without it skips any.
    let cases: [(_, &[u64], _); 6] = [
        (None, &[1, 2, 5, 6], true),
        (Some(From::TimestampMs(0)), &[1, 2, 5, 6], true),
        (Some(From::Last(3)), &[5, 6], true),
        (Some(From::Last(1)), &[6], false),
        (Some(From::Offset(6)), &[6], false),
        (Some(From::TimestampMs(u64::MAX)), &[], false),
    ];
    for (from, offsets, skips) in cases {
        let got = read(&mut logs, reading(from, true)).await;
        assert_eq!((&got.offsets[..], got.skips_compacted), (offsets, vec![false]), "{from:?}");
        assert_eq!(
            read(&mut logs, reading(from, false)).await.skips_compacted,
            [skips],
            "{from:?}"
        );
    }
    refused(logs.read(reading(Some(From::Offset(2)), false)).await, ErrorKind::Trimmed);

    let all = reading(None, true);
    for (max_records, offsets) in [(1, &[1][..]), (3, &[1, 2, 5]), (4, &[1, 2, 5, 6])] {
        assert_eq!(
            read(&mut logs, ReadRequest { max_records, ..all.clone() }).await.offsets,
            offsets
        );
    }
    assert_eq!(read(&mut logs, ReadRequest { max_bytes: 1, ..all.clone() }).await.offsets, [1]);
    let only_a_gap = ReadRequest { to_offset: Some(5), ..reading(Some(From::Offset(3)), true) };
    let got = read(&mut logs, only_a_gap).await;
    assert_eq!((got.offsets, got.progress), (vec![], 5));

    let read = Some(ReadRequest { max_records: 3, ..all });
    let request = ReadManyRequest { reads: vec![TaggedRead { read, ..Default::default() }] };
    let mut answers = logs.read_many(tokio_stream::once(request)).await.unwrap().into_inner();
    let answer = answers.message().await.unwrap().unwrap().answers.remove(0).result;
    let Some(Answer::Ok(message)) = answer else { panic!("{answer:?}") };
    let mut got = Got::default();
    got.add(&message);
    assert_eq!(got.offsets, [1, 2, 5]);
}

#[tokio::test]
async fn the_trimmed_history_of_a_plain_table_is_no_reason_to_warn() {
    let (_cluster, mut logs) = table("other").await;
    assert_eq!(read(&mut logs, reading(None, false)).await.skips_compacted, [false]);
    assert_eq!(read(&mut logs, reading(None, true)).await.offsets, [1, 2, 5, 6]);
    assert!(!claim(&mut logs, "c", false).await.skips_compacted);
}

#[tokio::test]
async fn only_the_first_header_of_a_tail_says_that_it_skips_compacted_records() {
    let (_cluster, mut logs) = table(COMPACTS).await;
    let mut stream = logs.tail(tailing(false)).await.unwrap().into_inner();
    let mut got = Got::default();
    while got.skips_compacted.len() < 2 {
        got.add(&stream.message().await.unwrap().unwrap());
    }
    assert_eq!((got.offsets, got.skips_compacted), (vec![6], vec![true, false]));

    let mut stream = logs.tail(tailing(true)).await.unwrap().into_inner();
    let mut got = Got::default();
    got.up_to(7, &mut stream).await;
    produce(&mut logs, &["a"], 1).await;
    got.up_to(8, &mut stream).await;
    assert_eq!(got.offsets, [1, 2, 5, 6, 7]);
    let filter = Some(KeyFilter { keys: vec!["a".into()], prefixes: Vec::new() });
    refused(logs.tail(TailRequest { filter, ..tailing(true) }).await, ErrorKind::Invalid);
}

#[tokio::test]
async fn a_tail_that_compaction_overtakes_goes_on_among_the_rows() {
    let (_cluster, mut logs) = table(COMPACTS).await;
    let mut tails = Tails::at(&mut logs).await;
    let open = vec![TaggedTail { tag: 1, tail: Some(tailing(true)) }];
    tails.send(TailManyRequest { open, ..Default::default() });
    let mut got = Got::default();
    let mut receive_up_to = async |tails: &mut Tails, end: u64| {
        while got.progress < end {
            match tails.next().await.unwrap().result.unwrap() {
                tail_answer::Result::Ok(message) => got.add(&message),
                other => panic!("{other:?}"),
            }
        }
    };
    // These use up the tail's credit.
    produce(&mut logs, &["e", "f"], 600_000).await;
    receive_up_to(&mut tails, 9).await;
    for keys in [&["g"][..], &["g", "h"], &["g"]] {
        produce(&mut logs, keys, 1).await;
    }
    trim(&mut logs, 12).await;
    let credits = vec![TailCredit { tag: 1, bytes: 2 << 20 }];
    tails.send(TailManyRequest { credits, ..Default::default() });
    receive_up_to(&mut tails, 13).await;
    assert_eq!(got.offsets, [1, 2, 5, 6, 7, 8, 10, 11, 12]);
}

#[tokio::test]
async fn what_the_policy_has_deleted_is_neither_read_nor_found_by_key() {
    let (_cluster, mut logs) = table(COMPACTS).await;
    also_delete(&mut logs).await;
    trim(&mut logs, 2).await;
    assert_eq!(read(&mut logs, reading(None, true)).await.offsets, [2, 5, 6]);
    let from = Some(From::Offset(1));
    assert_eq!(
        refused(logs.read(reading(from, true)).await, ErrorKind::Trimmed).start_offset,
        Some(2)
    );

    let get = GetKeysRequest {
        log: LOG.into(),
        keys: vec!["a".into(), "b".into()],
        ..Default::default()
    };
    let rows = logs.get_keys(get).await.unwrap().into_inner().rows;
    assert_eq!(rows.iter().map(|row| row.offset).collect::<Vec<_>>(), [2]);
    let scan = ScanTableRequest { log: LOG.into(), ..Default::default() };
    refused(logs.scan_table(scan).await, ErrorKind::Invalid);
}

async fn claim(logs: &mut Logs, cursor: &str, compacted: bool) -> ClaimResponse {
    let request = ClaimRequest {
        log: LOG.into(),
        cursor: cursor.into(),
        attempt: Bytes::from_static(&[1; 16]),
        create: Some(NewCursor::default()),
        compacted,
        ..Default::default()
    };
    logs.claim(request).await.unwrap().into_inner()
}

#[tokio::test]
async fn a_worker_gets_compacted_records_and_can_be_rewound_to_them() {
    let (_cluster, mut logs) = table(COMPACTS).await;
    let released = claim(&mut logs, "released", false).await;
    assert_eq!((released.handed[0].from_offset, released.skips_compacted), (6, true));

    let claimed = claim(&mut logs, "c", true).await;
    assert_eq!(
        (claimed.handed[0].from_offset, claimed.missed, claimed.skips_compacted),
        (0, None, false)
    );
    let done = [1, 2, 5].map(|at| OffsetSpan { from_offset: at, to_offset: at + 1 }).into();
    let acknowledgement = Some(Acknowledgement {
        log: LOG.into(),
        cursor: "c".into(),
        claim: claimed.claim.unwrap(),
        done,
        ..Default::default()
    });
    logs.acknowledge(AcknowledgeRequest { acknowledgement }).await.unwrap();

    let to = Some(CursorPlace { place: Some(cursor_place::Place::Oldest(true)) });
    let rewind = SetCursorRequest { log: LOG.into(), cursor: "c".into(), to, ..Default::default() };
    let cursor = logs.set_cursor(rewind).await.unwrap().into_inner().cursor.unwrap();
    // The estimate is the table's four keys and the record in the log.
    assert_eq!((cursor.offset, cursor.missed_records, cursor.behind_records), (0, 0, 5));
    assert_eq!(claim(&mut logs, "c", true).await.handed[0].from_offset, 0);
}
