//! What a leader accepts, and in which form it stores it.

use quorate_local::until;
use quorate_proto::{
    admin::v1::Principal,
    v1::{
        AppendConditions, AppendMultiRequest, AppendStreamRequest, Effect, ErrorKind, KeyCondition,
        Producer, append_stream_response::Result as Answer,
    },
};

use super::*;
use crate::service::{
    access::{by, change, closed, principal},
    append,
    cluster::TIMEOUT,
    refused,
};

#[tokio::test]
async fn a_leader_packs_only_large_compressible_batches() {
    let (cluster, mut logs) = start(1, "").await;
    assert!(send(&mut logs, plain_part(&batch(100_000))).await.unwrap().accepts_packed);
    send(&mut logs, plain_part(&batch(1_000))).await.unwrap();
    append(&mut logs, LOG, &[&quorate_local::noise(0, 100_000)]).await;
    let found = stored(&mut logs).await;
    assert_eq!(forms(&found), [Some(Packing::Zstd), None, None]);
    let plain: usize = found.iter().map(StoredBatch::plain_bytes).sum();
    for (size, bytes) in [("plain", plain), ("stored", plain - found[0].saved_bytes())] {
        let series = format!(r#"quorate_batch_bytes_total{{size="{size}"}}"#);
        assert_eq!(cluster.metric(0, &series).await, bytes as f64, "{size}");
    }
}

#[tokio::test]
async fn a_retry_in_another_form_is_recognized() {
    let (_cluster, mut logs) = start(1, "[state]\npack_batches = false\n").await;
    let plain = plain_part(&batch(50_000));
    let packed = packed_part(zstd(&plain.batch));
    for (sequence, attempts) in (0..).zip([[&plain, &packed], [&packed, &plain]]) {
        for (part, is_retry) in attempts.into_iter().zip([false, true]) {
            let producer =
                Some(Producer { id: vec![7; 16].into(), sequence, counts_records: None });
            let conditions = Some(AppendConditions { producer, ..Default::default() });
            let answer = send(&mut logs, AppendPart { conditions, ..part.clone() }).await;
            let appended = answer.unwrap().part.unwrap();
            assert_eq!((appended.first_offset, appended.deduplicated), (sequence, is_retry));
        }
    }
    assert_eq!(forms(&stored(&mut logs).await), [None, Some(Packing::Zstd)]);
}

#[tokio::test]
async fn a_false_sent_size_is_bounded() {
    let (_cluster, mut logs) = start(1, "[state]\npack_batches = false\n").await;
    let plain = plain_part(&batch(64_000));
    for (part, bytes) in [(plain.clone(), 9_000), (plain, 1), (packed_part(kafka(1)), 1)] {
        send(&mut logs, AppendPart { sent_bytes: Some(bytes), ..part }).await.unwrap();
    }
    let sizes: Vec<_> = stored(&mut logs).await.iter().map(|batch| batch.sent_bytes).collect();
    assert_eq!(sizes, [9_000, 2_000, kafka(1).bytes.len() as u32].map(Some));
}

/// Sends the parts on one stream, and returns their answers.
async fn pipeline(logs: &mut Logs, parts: Vec<AppendPart>) -> Vec<Answer> {
    let tagged =
        |(tag, part)| AppendStreamRequest { tag, append: Some(request(part)), redirect: false };
    let requests: Vec<_> = (0..).zip(parts).map(tagged).collect();
    let count = requests.len() as u64;
    let mut stream = logs.append_stream(tokio_stream::iter(requests)).await.unwrap().into_inner();
    let mut answers = Vec::new();
    for tag in 0..count {
        let answer = stream.message().await.unwrap().expect("an answer to each");
        assert_eq!(answer.tag, tag);
        answers.push(answer.result.unwrap());
    }
    answers
}

/// A zstd frame of 32 KiB that unpacks to 1 GiB (RFC 8878, 3.1.1).
fn bomb() -> Vec<u8> {
    // No content size, and a window of 128 KiB.
    let header = [0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x38];
    // A block that repeats a zero 128 Ki times.
    let run = |is_last: u8| [0x02 | is_last, 0x00, 0x10, 0x00];
    [&header[..], &run(0).repeat(8191)[..], &run(1)[..]].concat()
}

fn malformed() -> Vec<AppendPart> {
    let plain = batch(50_000);
    let with = |packed: &Packed, bytes: Vec<u8>| Packed {
        crc32c: crc32c::crc32c(&bytes),
        bytes: bytes.into(),
        ..packed.clone()
    };
    let mut bad = vec![
        Packed { plain_bytes: 4 << 20, ..with(&zstd(&plain), bomb()) },
        Packed { packing: Packing::Kafka.into(), ..zstd(&plain) },
        // These two unpack, but not to a valid batch.
        zstd(&[0xff; 10_000]),
        Packed { plain_bytes: 5 << 20, ..with(&zstd(&plain), bomb()) },
    ];
    for good in [zstd(&plain), kafka(1).into()] {
        for plain_bytes in [0, good.plain_bytes - 1, good.plain_bytes + 1, u32::MAX] {
            bad.push(Packed { plain_bytes, ..good.clone() });
        }
        bad.extend([0, 99, 257].map(|packing| Packed { packing, ..good.clone() }));
        bad.push(Packed { crc32c: !good.crc32c, ..good.clone() });
        bad.extend((0..good.bytes.len()).map(|end| with(&good, good.bytes[..end].to_vec())));
        bad.push(with(&good, [&good.bytes[..], &[0][..]].concat()));
    }
    let mut parts: Vec<_> = bad.into_iter().map(packed_part).collect();
    parts.push(AppendPart { batch_crc32c: Some(1), ..packed_part(zstd(&plain)) });
    parts.push(AppendPart { packed: Some(zstd(&plain)), ..plain_part(&plain) });
    parts
}

#[tokio::test]
async fn a_bomb_or_a_malformed_batch_costs_one_refused_request() {
    let (cluster, mut logs) = start(1, "").await;
    let before_kb = cluster.memory_kb(0);
    let good = batch(1_000_000);
    let mut parts = malformed();
    parts.push(packed_part(zstd(&good)));
    let mut answers = pipeline(&mut logs, parts).await;
    assert!(matches!(answers.pop(), Some(Answer::Ok(_))), "the stream continues");
    for (number, answer) in answers.into_iter().enumerate() {
        let Answer::Error(error) = answer else { panic!("part {number} was accepted") };
        let found = (error.kind(), error.effect(), error.retryable);
        assert_eq!(found, (ErrorKind::Invalid, Effect::None, false), "{number}: {error:?}");
    }
    let parts = vec![packed_part(zstd(&good)); 16];
    let many = logs.append_multi(AppendMultiRequest { parts, ..Default::default() }).await;
    assert_eq!(refused(many, ErrorKind::Invalid).limit, "multi_bytes");
    assert!(contents(&stored(&mut logs).await) == [good]);
    assert!(cluster.memory_kb(0) < before_kb + (128 << 10));
}

#[tokio::test]
async fn small_batches_do_not_overtake_those_that_take_long_to_unpack() {
    let (_cluster, mut logs) = start(1, "").await;
    let batches: Vec<_> = (0..12).map(|n| batch([900_000, 10, 400_000, 10][n % 4] + n)).collect();
    let parts = batches.iter().map(|plain| match plain.len() > 900_000 {
        true => packed_part(zstd(plain)),
        false => plain_part(plain),
    });
    pipeline(&mut logs, parts.collect()).await;
    assert!(contents(&stored(&mut logs).await) == batches);
}

#[tokio::test]
async fn admission_counts_plain_bytes() {
    let settings = "[raft]\nelection_min_ms = 30000\nelection_max_ms = 40000\n\
         [limits]\ninflight_mb = 5\nmax_request_mb = 5\n";
    let (cluster, logs) = start(3, settings).await;
    let leader = cluster.leader().await;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    followers.iter().for_each(|n| cluster.pause(*n));
    let part = packed_part(zstd(&batch(1_000_000).repeat(3)));
    let attempt = async || send(&mut logs.clone(), part.clone()).await;
    let second = async {
        let is_admitted = async || {
            let checked =
                cluster.metric(leader, r#"quorate_batch_bytes_total{size="plain"}"#).await;
            let bytes = cluster.metric(leader, "quorate_admission_in_flight_bytes").await;
            if checked.min(bytes) >= 3e6 { Ok(()) } else { Err(bytes) }
        };
        until(TIMEOUT, is_admitted).await.expect("the plain size is in flight");
        let error = refused(attempt().await, ErrorKind::ResourceExhausted);
        assert_eq!(error.effect(), Effect::None);
        followers.iter().for_each(|n| cluster.resume(*n));
    };
    let (first, ()) = tokio::join!(attempt(), second);
    first.expect("the first one was admitted");
    attempt().await.expect("its share is free again");
}

#[tokio::test]
async fn permissions_and_quotas_apply_as_to_the_plain_batch() {
    let (cluster, leader) = closed("").await;
    let rules = [("append", "orders/*"), ("read", "prices")];
    let billing = Principal { bytes_per_s: Some(5_000), ..principal("billing", &rules) };
    change(&cluster, leader, "root", vec![billing], &[]).await.unwrap();
    let mut logs = cluster.logs(leader);
    let to = |log: &str| AppendPart { log: log.into(), ..packed_part(zstd(&batch(1_000_000))) };

    // Without its packed batch, this part would be a guard, which needs only `read`.
    let keys = vec![KeyCondition { key: "k".into(), offset: None }];
    let conditions = Some(AppendConditions { keys, ..Default::default() });
    let parts = vec![to("orders/eu"), AppendPart { conditions, ..to("prices") }];
    let both = by("billing", AppendMultiRequest { parts, ..Default::default() });
    refused(logs.append_multi(both).await, ErrorKind::NotAllowed);

    logs.append(by("billing", request(to("orders/eu")))).await.expect("it goes into debt");
    let second = logs.append(by("billing", request(to("orders/eu")))).await;
    assert_eq!(refused(second, ErrorKind::ResourceExhausted).limit, "bytes_per_s");
}
