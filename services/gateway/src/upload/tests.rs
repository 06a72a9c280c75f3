use std::{convert::Infallible, io::Write as _};

use axum::http::HeaderValue;
use futures::{future::join_all, stream};
use proptest::{collection::vec, prelude::*};
use tokio::{task::JoinHandle, time::Instant};

use super::{
    budget::{FREE_BYTES, MAX_WAIT, SLOW},
    *,
};

const MIB: usize = 1 << 20;
const LIMIT: Limit = Limit { max_bytes: MIB, exceeded: ("MAX_TEST_BYTES", MIB) };

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

fn zstd(content: &[u8]) -> Vec<u8> {
    let mut frame = vec![0; zstd_safe::compress_bound(content.len())];
    let length = zstd_safe::compress(&mut frame[..], content, 1).unwrap();
    frame[..length].to_vec()
}

const FORMATS: [(&str, Compression, fn(&[u8]) -> Vec<u8>); 2] =
    [("gzip", Compression::Gzip, gzip), ("zstd", Compression::Zstd, zstd)];

async fn read(name: &'static str, value: &'static str, body: Vec<u8>) -> Result<Bytes, String> {
    let mut headers = HeaderMap::new();
    headers.insert(name, HeaderValue::from_static(value));
    headers.insert(header::CONTENT_LENGTH, body.len().into());
    let mut upload = Upload::new(body.into(), &headers, Budget::default());
    upload.read(LIMIT).await.map_err(|problem| problem.text())
}

#[tokio::test]
async fn the_limit_applies_after_decompression() {
    let mut noise = vec![0; MIB];
    rand::RngCore::fill_bytes(
        &mut <rand::rngs::SmallRng as rand::SeedableRng>::seed_from_u64(1),
        &mut noise,
    );
    for (name, _, compress) in FORMATS {
        // Compression makes it longer than the limit.
        assert!(read("content-encoding", name, compress(&noise)).await.unwrap() == noise);
        let over = [compress(&vec![0; MIB]), compress(b"x")].concat();
        let problem = read("content-encoding", name, over).await.unwrap_err();
        assert!(problem.contains("\"status\":413") && problem.contains("MAX_TEST"), "{problem}");
    }
}

#[tokio::test]
async fn a_large_zstd_window_needs_no_memory() {
    // A window of 1 GiB, and one uncompressed block.
    let frame = b"\x28\xb5\x2f\xfd\x00\xa0\x11\x00\x00hi".to_vec();
    assert_eq!(read("content-encoding", "zstd", frame).await.unwrap(), "hi");
}

#[tokio::test]
async fn the_cause_of_an_unreadable_body_is_named() {
    let mut damaged = gzip(b"hello");
    let checksum = damaged.len() - 8;
    damaged[checksum] ^= 1;
    let encoded = "content-encoding";
    for (name, value, body, status, why) in [
        (encoded, "gzip", damaged, 400, "it is damaged"),
        (encoded, "gzip", gzip(b"hello")[..15].to_vec(), 400, "it is truncated"),
        (encoded, "zstd", zstd(b"hello")[..11].to_vec(), 400, "it is truncated"),
        (encoded, "zstd", [zstd(b"a"), b"more".to_vec()].concat(), 400, "not a frame"),
        (encoded, "gzip", b"plain".to_vec(), 400, "but is not in gzip format"),
        (encoded, "gzip", zstd(b"a"), 400, "but is in zstd format"),
        (encoded, "br", b"x".to_vec(), 415, "use gzip, zstd"),
        (encoded, "gzip, gzip", gzip(&gzip(b"a")), 415, "is not supported"),
        ("content-type", "text/plain", gzip(b"a"), 400, "add the header Content-Encoding: gzip"),
    ] {
        let problem = read(name, value, body).await.unwrap_err();
        assert!(problem.contains(why) && problem.contains(&format!(":{status},")), "{problem}");
    }
    let record = read("content-type", "application/octet-stream", gzip(b"a")).await;
    assert_eq!(record.unwrap(), gzip(b"a"), "a record can be a compressed file");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn all_members_are_read_and_a_truncated_one_is_refused(
        parts in vec(vec(0u8..4, 0..200), 1..4),
        cut: prop::sample::Index,
    ) {
        for (_, format, compress) in FORMATS {
            let members: Vec<Vec<u8>> = parts.iter().map(|part| compress(part)).collect();
            let body = members.concat();
            prop_assert_eq!(format.decompress(&body, 1000).unwrap(), Some(parts.concat()));
            let missing = 1 + cut.index(members[members.len() - 1].len() - 1);
            prop_assert!(format.decompress(&body[..body.len() - missing], 1000).is_err());
        }
    }
}

/// Announces the largest body, sends `first` bytes at once, and then one byte a second.
fn trickle(budget: &Budget, first: usize) -> JoinHandle<Result<Bytes, Problem>> {
    let drops = stream::repeat(()).then(|()| async {
        time::sleep(Duration::from_secs(1)).await;
        vec![0]
    });
    let body =
        Body::from_stream(stream::iter([vec![0; first]]).chain(drops).map(Ok::<_, Infallible>));
    let headers = HeaderMap::from_iter([(header::CONTENT_LENGTH, MIB.into())]);
    let mut upload = Upload::new(body, &headers, budget.clone());
    tokio::spawn(async move { upload.read(LIMIT).await })
}

/// Sends a body in pieces, without pauses. The upload holds its memory until it is dropped.
async fn send(budget: &Budget, bytes: usize) -> Result<Upload, Problem> {
    let pieces = stream::iter(0..16).then(move |_| async move {
        tokio::task::yield_now().await;
        Ok::<_, Infallible>(vec![0; bytes / 16])
    });
    let mut upload = Upload::new(Body::from_stream(pieces), &HeaderMap::new(), budget.clone());
    assert_eq!(upload.read(LIMIT).await?.len(), bytes);
    Ok(upload)
}

#[track_caller]
fn assert_asks_to_retry(problem: Problem) {
    let answer = problem.answer();
    assert_eq!(answer.status(), StatusCode::TOO_MANY_REQUESTS);
    assert!(answer.headers().contains_key(header::RETRY_AFTER));
}

#[tokio::test(start_paused = true)]
async fn an_announced_length_holds_no_memory() {
    let budget = Budget::of(MIB);
    let slow: Vec<_> = (0..20).map(|_| trickle(&budget, 1)).collect();
    time::sleep(2 * SLOW).await;
    let began = Instant::now();
    send(&budget, MIB).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert!(!slow.iter().any(JoinHandle::is_finished));
}

#[tokio::test(start_paused = true)]
async fn the_largest_slow_upload_is_ended_when_its_memory_is_needed() {
    let budget = Budget::of(MIB + 2 * FREE_BYTES);
    let (large, small) = (trickle(&budget, MIB - 1000), trickle(&budget, FREE_BYTES + 1));
    time::sleep(10 * SLOW).await;
    let _outside = send(&budget, MIB).await.unwrap();
    assert!(!large.is_finished(), "nobody has needed its memory");
    send(&budget, MIB).await.unwrap();
    assert_asks_to_retry(large.await.unwrap().unwrap_err());
    assert!(!small.is_finished());
}

#[tokio::test(start_paused = true)]
async fn waiting_for_memory_is_limited_and_small_bodies_never_wait() {
    let budget = Budget::of(MIB);
    let held = (send(&budget, MIB).await.unwrap(), send(&budget, MIB).await.unwrap());
    let began = Instant::now();
    send(&budget, FREE_BYTES).await.unwrap();
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert_asks_to_retry(send(&budget, MIB).await.err().expect("no memory"));
    assert!(began.elapsed() < 2 * MAX_WAIT);
    drop(held);
    let _both = (send(&budget, MIB).await.unwrap(), send(&budget, MIB).await.unwrap());
}

#[tokio::test(start_paused = true)]
async fn fast_uploads_that_exceed_the_budget_together_all_succeed() {
    let budget = Budget::of(2 * MIB);
    let all = join_all((0..6).map(|_| async {
        let _held = send(&budget, MIB).await?;
        // The append takes so long that those who wait would count as slow.
        time::sleep(SLOW + SLOW / 10).await;
        Ok::<_, Problem>(())
    }))
    .await;
    assert!(all.iter().all(Result::is_ok), "{all:?}");
}
