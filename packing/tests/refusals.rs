use quorate_packing::{MAX_PLAIN_BYTES, Packing, UnpackError, kafka::*, pack};

use crate::batches::{compress, *};

fn assert_irregular(batch: &[u8], words: &str) {
    let error = unpack(Packing::Kafka, batch, PLAIN.len()).unwrap_err();
    assert!(
        matches!(error, UnpackError::Irregular(rule) if rule.contains(words)),
        "{words}: {error}"
    );
    assert_eq!(convert(batch, Form::Any).unwrap().plain, PLAIN, "the gateway converts it: {words}");
}

#[test]
fn a_bomb_stops_at_its_stated_size() {
    let zeros = vec![0; 2 * MAX_PLAIN_BYTES];
    for codec in CODECS {
        let batch = with_body(codec, &compress(codec, &zeros));
        for limit in [batch.len(), MAX_PLAIN_BYTES] {
            assert_eq!(unpack(Packing::Kafka, &batch, limit), Err(UnpackError::TooLarge { limit }));
        }
    }
    let frame = compress(ZSTD, &zeros);
    for stated in [frame.len(), MAX_PLAIN_BYTES, zeros.len(), u32::MAX as usize] {
        let limit = stated.min(MAX_PLAIN_BYTES);
        assert_eq!(unpack(Packing::Zstd, &frame, stated), Err(UnpackError::TooLarge { limit }));
    }
}

#[test]
fn only_the_true_size_is_accepted() {
    let actual = PLAIN.len();
    let all = GOLDEN.map(|batch| (Packing::Kafka, batch));
    for (packing, bytes) in all.into_iter().chain([(Packing::Zstd, FRAME)]) {
        let error = |stated| unpack(packing, bytes, stated).unwrap_err();
        assert_eq!(error(actual - 1), UnpackError::TooLarge { limit: actual - 1 });
        assert_eq!(error(actual + 1), UnpackError::WrongSize { stated: actual + 1, actual });
        assert_eq!(error(0), UnpackError::LargerThanPlain { packed: bytes.len(), plain: 0 });
    }
}

#[test]
fn a_wrong_checksum_is_noticed() {
    let mut packed = pack(PLAIN).unwrap();
    packed.crc32c ^= 1;
    assert_eq!(packed.unpack(), Err(UnpackError::Checksum));
}

#[test]
fn input_that_ends_early_or_late_is_refused() {
    let refused = |packing, bytes: &[u8]| unpack(packing, bytes, PLAIN.len()).is_err();
    let others = |length: usize| (0..length + 9).filter(move |other| *other != length);
    let resized = |bytes: &[u8], length: usize| [bytes, &[0; 8][..]].concat()[..length].to_vec();
    for length in others(FRAME.len()) {
        assert!(refused(Packing::Zstd, &resized(FRAME, length)), "{length}");
    }
    for batch in GOLDEN {
        for length in others(batch.len() - HEADER_BYTES) {
            assert!(refused(Packing::Kafka, &resized(batch, HEADER_BYTES + length)), "{length}");
            let sealed = changed(batch, |body| body.resize(length, 0));
            assert!(refused(Packing::Kafka, &sealed), "{length}");
        }
    }
}

#[test]
fn sizes_that_a_block_claims_allocate_nothing() {
    let lz4_start = &compress(LZ4, b"a")[..7];
    let legacy_zstd = b"\x27\xb5\x2f\xfd\x00\x88\xc0\x00\x00";
    let bodies = [
        (SNAPPY, b"\xff\xff\xff\xff\x0f\x00a".to_vec()),
        (SNAPPY, [SNAPPY_FRAMED, &b"\0\0\0\x01\0\0\0\x01\xff\xff\xff\xff"[..]].concat()),
        (LZ4, [lz4_start, &[0xff; 9][..]].concat()),
        (ZSTD, b"\x28\xb5\x2f\xfd\xe0\xff\xff\xff\xff\xff\xff\xff\x7f\x01\0\0".to_vec()),
        (ZSTD, legacy_zstd.to_vec()),
    ];
    for (codec, body) in bodies {
        let batch = with_body(codec, &body);
        assert!(unpack(Packing::Kafka, &batch, 1000).is_err(), "{body:x?}");
        assert!(convert(&batch, Form::Any).is_err(), "{body:x?}");
    }
}

#[test]
fn an_lz4_length_of_more_than_32_bits_is_refused() {
    let block = vec![0xff; 17 << 20];
    let size = (block.len() as u32).to_le_bytes();
    let body = [&compress(LZ4, b"a")[..7], &size[..], &block[..]].concat();
    assert!(matches!(convert(&with_body(LZ4, &body), Form::Any), Err(UnpackError::Damaged(_))));
}

#[test]
fn records_that_readers_would_see_differently_are_only_converted() {
    // The first record begins with its length, its attributes, its time and its offset.
    assert_eq!(golden_records()[..4], [12, 0, 0, 0]);
    let starts: [(&[u8], &str); 3] = [
        (&[12, 0, 0, 2], "offset deltas"),
        (&[12, 1, 0, 0], "attributes"),
        (&[14, 0, 0, 0x80, 0], "shortest"),
    ];
    for (start, words) in starts {
        let records = [start, &golden_records()[4..]].concat();
        assert_irregular(&with_body(ZSTD, &compress(ZSTD, &records)), words);
    }
}

#[test]
fn frames_that_some_consumers_refuse_are_only_converted() {
    let (first, second) = golden_records().split_at(1000);
    for codec in [GZIP, LZ4, ZSTD] {
        let two = [compress(codec, first), compress(codec, second)].concat();
        assert_irregular(&with_body(codec, &two), "nothing follows");
    }
    let padded = [compress(GZIP, golden_records()), vec![0; 5]].concat();
    assert_irregular(&with_body(GZIP, &padded), "nothing follows");
    let stream = |content| {
        let block = compress(SNAPPY, content);
        let size = (block.len() as u32).to_be_bytes();
        [SNAPPY_FRAMED, &b"\0\0\0\x01\0\0\0\x01"[..], &size[..], &block[..]].concat()
    };
    assert_irregular(
        &with_body(SNAPPY, &[stream(first), stream(second)].concat()),
        "nothing follows",
    );
    assert_irregular(&changed(LZ4_CHECKED, |body| *body.last_mut().unwrap() ^= 1), "checksums");
    let window_of_1_gib = 20 << 3;
    assert_irregular(&changed(ZSTD_STREAMED, |body| body[5] = window_of_1_gib), "8 MiB");
    assert_irregular(UNCOMPRESSED_BATCH, "is compressed");
}

#[test]
fn only_zeros_may_follow_gzip() {
    for rest in [&b"\0\0x"[..], b"x", b"\x1f\x8b"] {
        let body = [&compress(GZIP, golden_records())[..], rest].concat();
        let converted = convert(&with_body(GZIP, &body), Form::Any);
        assert!(matches!(converted, Err(UnpackError::Damaged(_))), "{rest:x?}");
    }
}

#[test]
fn a_batch_is_accepted_only_after_it_was_normalized() {
    let header = Header::of(ZSTD_STREAMED).unwrap();
    let headers = [
        Header { producer_id: 7, producer_epoch: 0, base_sequence: 0, ..header },
        Header { max_timestamp_ms: header.max_timestamp_ms - 1, ..header },
        Header { base_offset: 5, leader_epoch: -1, ..header },
        Header { attributes: ZSTD | LOG_APPEND_TIME, ..header },
        Header { attributes: ZSTD | TRANSACTIONAL, ..header },
        Header { attributes: ZSTD | CONTROL, ..header },
    ];
    for header in headers {
        let mut batch = ZSTD_STREAMED.to_vec();
        header.seal(&mut batch);
        assert_irregular(&batch, "a header has");
        assert_eq!(convert(&batch, Form::Regular).unwrap().normalized, ZSTD_STREAMED);
    }

    let window_of_4_kib = 2 << 3;
    let narrow = changed(ZSTD_STREAMED, |body| body[5] = window_of_4_kib);
    assert_irregular(&narrow, "window covers");
    let widened = convert(&narrow, Form::Regular).unwrap().normalized;
    assert_eq!(unpack(Packing::Kafka, &widened, PLAIN.len()).unwrap(), PLAIN);
}
