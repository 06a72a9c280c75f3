use quorate_packing::{MAX_PLAIN_BYTES, MIN_PACKED_BYTES, Packing, is_promising, kafka, pack};
use rand::{RngCore, SeedableRng, rngs::StdRng};

use crate::batches::*;

#[test]
fn stored_batches_unpack_to_the_same_bytes_in_every_release() {
    assert_eq!(unpack(Packing::Zstd, FRAME, PLAIN.len()).unwrap(), PLAIN);
    for batch in GOLDEN.into_iter().chain([JOINED]) {
        assert_eq!(unpack(Packing::Kafka, batch, PLAIN.len()).unwrap(), PLAIN);
    }
}

#[test]
fn text_of_any_size_is_packed_and_comes_back() {
    let text = PLAIN.repeat(MAX_PLAIN_BYTES / PLAIN.len() + 1);
    for size in [MIN_PACKED_BYTES, 2 * MIN_PACKED_BYTES, 600_000, MAX_PLAIN_BYTES] {
        let packed = pack(&text[..size]).unwrap();
        assert!(packed.bytes.len() <= size / 2);
        assert!(packed.unpack().unwrap() == text[..size], "{size}");
    }
    assert_eq!(pack(&text[..MIN_PACKED_BYTES - 1]), None);
    assert_eq!(pack(&text[..=MAX_PLAIN_BYTES]), None);
}

#[test]
fn a_batch_that_would_not_halve_stays_plain() {
    let mut random = vec![0; 50_000];
    StdRng::seed_from_u64(1).fill_bytes(&mut random);
    assert!(!is_promising(&random));
    for symbols in [16, 26, 64] {
        let letters: Vec<u8> = random.iter().map(|byte| byte % symbols).collect();
        assert!(!is_promising(&letters), "{symbols}");
    }
    let begins_well = [PLAIN, &random[..]].concat();
    assert!(is_promising(&begins_well));
    assert_eq!(pack(&begins_well), None);
}

#[test]
fn records_may_be_longer_in_kafkas_format_than_in_the_plain_batch() {
    let packed = kafka::sample(&vec![&b"a"[..]; 20_000], 0);
    assert!(packed.unpack().unwrap() == b"\x0a\x05\x0a\x01a\x28\x00".repeat(20_000));
}

#[test]
fn what_a_gateway_compresses_is_accepted_by_nodes() {
    let uncompressed = with_body(kafka::UNCOMPRESSED, golden_records());
    let highest = kafka::Header::of(ZSTD_STREAMED).unwrap().max_timestamp_ms;
    let mut batch = uncompressed.clone();
    let header = kafka::Header::of(&uncompressed).unwrap();
    kafka::Header { max_timestamp_ms: highest, ..header }.seal(&mut batch);
    for codec in [kafka::GZIP, kafka::SNAPPY, kafka::LZ4, kafka::ZSTD] {
        let compressed = kafka::compress(&batch, codec).unwrap();
        assert_eq!(kafka::Header::of(&compressed).unwrap().codec(), codec);
        assert_eq!(unpack(Packing::Kafka, &compressed, PLAIN.len()).unwrap(), PLAIN);
    }
    assert_eq!(kafka::compress(&batch, kafka::UNCOMPRESSED), None);
}
