use std::io::Write;

use bytes::{BufMut, Bytes};
use kafka_protocol::{ResponseError, records::RecordBatchDecoder};
use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
use proptest::{
    collection::vec,
    option,
    prelude::*,
    sample::Index,
    test_runner::{Config, RngSeed},
};
use prost::Message;
use quorate_client::{Batch, MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_RECORD_BYTES};
use quorate_packing::kafka::{
    CHECKSUM_AT, CHECKSUM_FROM, CONTROL, HEADER_BYTES, LENGTH_FROM, LOG_APPEND_TIME, SNAPPY_FRAMED,
};
use quorate_proto::v1 as wire;

use super::{stored::StoredRecord, *};
use crate::refusal::Refusal;

type Nullable = Option<Vec<u8>>;

#[derive(Clone, Debug, Default, PartialEq)]
struct Record {
    key: Nullable,
    value: Nullable,
    headers: Vec<(String, Nullable)>,
    timestamp_ms: i64,
}

fn value(bytes: Vec<u8>) -> Record {
    Record { value: Some(bytes), ..Record::default() }
}

fn push(writer: &mut BatchWriter<'_>, offset: i64, record: &Record) {
    push_at(writer, offset, Time::Created(record.timestamp_ms), record);
}

fn push_at(writer: &mut BatchWriter<'_>, offset: i64, time: Time, record: &Record) {
    let headers = record.headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref()));
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    writer.push(offset, time, key, value, headers);
}

fn plain(records: &[Record]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = BatchWriter::new(&mut out, 0);
    records.iter().zip(0..).for_each(|(record, offset)| push(&mut writer, offset, record));
    writer.finish();
    out
}

/// Corrects the length and the checksum.
fn seal(mut batch: Vec<u8>) -> Vec<u8> {
    let length = (batch.len() - LENGTH_FROM) as i32;
    batch[LENGTH_FROM - 4..LENGTH_FROM].copy_from_slice(&length.to_be_bytes());
    let checksum = crc32c::crc32c(&batch[CHECKSUM_FROM..]);
    batch[CHECKSUM_AT..CHECKSUM_FROM].copy_from_slice(&checksum.to_be_bytes());
    batch
}

fn with_attributes(mut batch: Vec<u8>, attributes: u16) -> Vec<u8> {
    batch[CHECKSUM_FROM..][..2].copy_from_slice(&attributes.to_be_bytes());
    seal(batch)
}

const FORMS: usize = 7;

fn compressed(batch: &[u8], form: usize) -> Vec<u8> {
    let (header, records) = batch.split_at(HEADER_BYTES);
    let snappy = |bytes| snap::raw::Encoder::new().compress_vec(bytes).unwrap();
    let lz4 = |frame: FrameInfo| {
        let mut encoder = FrameEncoder::with_frame_info(frame, Vec::new());
        records.chunks(50_000).for_each(|chunk| encoder.write_all(chunk).unwrap());
        encoder.finish().unwrap()
    };
    let (codec, body) = match form {
        0 => (0, records.to_vec()),
        1 => {
            let mut encoder =
                flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(records).unwrap();
            (1, encoder.finish().unwrap())
        }
        2 => (2, snappy(records)),
        3 => {
            let mut body = [SNAPPY_FRAMED, &[0, 0, 0, 1, 0, 0, 0, 1]].concat();
            for block in records.chunks(records.len() / 3 + 1).map(snappy) {
                body.put_u32(block.len() as u32);
                body.extend(block);
            }
            (2, body)
        }
        4 => (3, lz4(FrameInfo::new())),
        5 => {
            let frame = FrameInfo::new().block_mode(BlockMode::Linked).block_checksums(true);
            (3, lz4(frame.content_checksum(true).content_size(Some(records.len() as u64))))
        }
        _ => {
            let mut body = vec![0; zstd_safe::compress_bound(records.len())];
            let length = zstd_safe::compress(&mut body[..], records, 1).unwrap();
            (4, body[..length].to_vec())
        }
    };
    with_attributes([header, &body].concat(), codec)
}

fn decoded(batch: &[u8], rules: Rules) -> Result<Batch, Refusal> {
    decode(batch, rules, &mut vec![0; batch.len().max(MAX_BATCH_BYTES)]).map(whole)
}

fn whole(mut pieces: Vec<Batch>) -> Batch {
    assert_eq!(pieces.len(), 1);
    pieces.remove(0)
}

fn stored(batch: &[u8]) -> Vec<Record> {
    let owned = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
    let header = |(name, value): (&[u8], Option<&[u8]>)| {
        (String::from_utf8(name.to_vec()).unwrap(), owned(value))
    };
    let record = |record: StoredRecord<'_>| Record {
        key: owned(record.key),
        value: owned(record.value),
        headers: record.headers().map(header).collect(),
        timestamp_ms: record.timestamp_ms.unwrap(),
    };
    stored_records(batch).map(Result::unwrap).map(record).collect()
}

fn records() -> impl Strategy<Value = Vec<Record>> {
    let bytes = || option::of(prop_oneof![Just(Vec::new()), vec(0..4_u8, 0..200)]);
    let record = (bytes(), bytes(), vec(("[aé]{0,2}", bytes()), 0..4), -1..1_i64 << 50);
    let record = record.prop_map(|(key, value, headers, timestamp_ms)| Record {
        key,
        value,
        headers,
        timestamp_ms,
    });
    vec(record, 1..6)
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), ..Config::default() })]

    #[test]
    fn nulls_times_and_duplicate_headers_survive_every_codec(records in records(), form in 0..FORMS) {
        let sent = plain(&records);
        let batch = decoded(&compressed(&sent, form), Rules::default()).unwrap();
        prop_assert_eq!(&stored(batch.bytes()), &records);
        let parsed = wire::RecordBatch::decode(batch.bytes().clone()).unwrap().records;
        for (parsed, record) in parsed.iter().zip(&records) {
            let null = record.value.is_none();
            prop_assert_eq!(parsed.deleted, null && record.key.is_some());
            prop_assert_eq!(parsed.null_value, null && record.key.is_none());
            prop_assert_eq!(parsed.timestamp_ms, Some(record.timestamp_ms));
        }
        let mut fetched = Vec::new();
        let mut writer = BatchWriter::new(&mut fetched, 0);
        for (record, offset) in stored_records(batch.bytes()).map(Result::unwrap).zip(0..) {
            writer.push_stored(offset, Time::of(record.timestamp_ms, 0), &record);
        }
        writer.finish();
        prop_assert_eq!(fetched, sent);
    }

    #[test]
    fn a_node_finds_the_same_records_in_a_recompressed_batch(
        mut records in records(), form in 0..FORMS, codec in 1..=4_u16,
    ) {
        records.push(value(vec![0; 5000]));
        let sent = compressed(&plain(&records), form);
        prop_assume!(Header::of(&sent).unwrap().codec() != codec);
        let batch = decoded(&sent, Rules { codec: Some(codec), ..Rules::default() }).unwrap();
        let packed = batch.packed().unwrap();
        prop_assert_eq!(Header::of(&packed.bytes).unwrap().codec(), codec);
        prop_assert_eq!(stored(&packed.unpack().unwrap()), records);
    }

    #[test]
    fn another_decoder_reads_what_the_writer_wrote(records in records()) {
        let read = RecordBatchDecoder::decode(&mut Bytes::from(plain(&records))).unwrap().records;
        prop_assert_eq!(read.len(), records.len());
        for ((read, record), offset) in read.iter().zip(&records).zip(0..) {
            prop_assert_eq!((read.offset, read.timestamp, read.producer_id), (offset, record.timestamp_ms, -1));
            prop_assert_eq!(read.key.as_deref(), record.key.as_deref());
            prop_assert_eq!(read.value.as_deref(), record.value.as_deref());
            // That decoder keeps only the last header of each name.
            for (name, value) in &read.headers {
                let last = record.headers.iter().rfind(|header| header.0 == name.as_str()).unwrap();
                prop_assert_eq!(value.as_deref(), last.1.as_deref());
            }
            prop_assert_eq!(read.headers.is_empty(), record.headers.is_empty());
        }
    }

    #[test]
    fn a_damaged_batch_is_refused_or_stays_well_formed(
        records in records(), form in 0..FORMS, changes in vec((any::<Index>(), 1..=255_u8), 24),
    ) {
        let valid = compressed(&plain(&records), form);
        let mut scratch = vec![0; 16 << 10];
        let mut decode = |batch: &[u8]| decode(batch, Rules::default(), &mut scratch).map(whole);
        for (at, change) in changes {
            let at = at.index(valid.len());
            prop_assert!(decode(&valid[..at]).is_err());
            let mut changed = valid.clone();
            changed[at] ^= change;
            prop_assert!(at < CHECKSUM_AT || decode(&changed).is_err());
            for batch in [seal(changed), seal(valid[..at.max(HEADER_BYTES)].to_vec())] {
                if let Ok(batch) = decode(&batch) {
                    prop_assert_eq!(stored(batch.bytes()).len(), batch.record_count() as usize);
                }
            }
        }
    }

    #[test]
    fn damaged_stored_records_end_with_one_error(records in records(), at: Index, change in 1..=255_u8) {
        let mut bytes = decoded(&plain(&records), Rules::default()).unwrap().bytes().to_vec();
        *at.get_mut(&mut bytes) ^= change;
        let read: Vec<_> = stored_records(&bytes).map(|record| record.map(|r| r.headers().count())).collect();
        prop_assert!(read[..read.len() - 1].iter().all(Result::is_ok));
    }
}

#[test]
fn no_codec_writes_past_the_limit() {
    let records = [value((0..300_000_u32).map(|n| (n % 251) as u8).collect())];
    let batch = plain(&records);
    let needed = batch.len() - HEADER_BYTES;
    for form in 0..FORMS {
        let batch = compressed(&batch, form);
        let with = |limit| decode(&batch, Rules::default(), &mut vec![0; limit]).map(whole);
        assert_eq!(stored(with(needed).unwrap().bytes()), records, "form {form}");
        for limit in [0, 1000, needed - 1] {
            let error = with(limit).unwrap_err().error;
            assert_eq!(error, ResponseError::MessageTooLarge, "form {form}, limit {limit}");
        }
    }
}

#[test]
fn refusals_have_kafkas_codes_and_name_the_limit() {
    use ResponseError::*;
    let one = |record: Record| plain(&[record]);
    let key = |length| one(Record { key: Some(vec![0; length]), ..Record::default() });
    let headers = vec![(String::new(), None); quorate_client::MAX_RECORD_HEADERS + 1];
    let valid = one(value(b"a".to_vec()));
    let changed = |at: usize, byte: u8| {
        let mut batch = valid.clone();
        batch[at] = byte;
        batch
    };
    let any = Rules::default();
    let (compacted, table) = (Rules { compacted: true, ..any }, Rules { table: true, ..any });
    let small = Rules { max_decompressed_bytes: 10, ..any };
    let at = |timestamp_ms| one(Record { timestamp_ms, ..Record::default() });
    let cases = [
        (Vec::new(), any, InvalidRecord, "no record batch"),
        (changed(16, 1), any, UnsupportedForMessageFormat, "format 1"),
        (changed(HEADER_BYTES + 1, 9), any, CorruptMessage, "checksum"),
        (valid.repeat(2), any, InvalidRecord, "exactly one batch"),
        (with_attributes(valid.clone(), CONTROL), any, InvalidRecord, "control"),
        (with_attributes(valid.clone(), 5), any, UnsupportedCompressionType, "unknown"),
        (with_attributes(valid.clone(), 3), any, InvalidRecord, "lz4"),
        (seal(changed(43, 0)), any, InvalidRecord, "needs an epoch"),
        (seal(changed(60, 0)), any, InvalidRecord, "at least one"),
        (
            seal([&valid[..], &valid[HEADER_BYTES..]].concat()),
            any,
            InvalidRecord,
            "more than the 1",
        ),
        (one(value(vec![0; MAX_RECORD_BYTES + 1])), any, MessageTooLarge, "MAX_RECORD_BYTES"),
        (valid.clone(), Rules { max_before_ms: 1000, ..any }, InvalidTimestamp, "before.max.ms"),
        (at(i64::MAX), Rules { max_after_ms: 1000, ..any }, InvalidTimestamp, "after.max.ms"),
        (compressed(&key(11), 1), small, InvalidRecord, "max.decompressed.message.bytes"),
        (key(65_537), any, InvalidRecord, "MAX_KEY_BYTES"),
        (one(Record { headers, ..Record::default() }), any, InvalidRecord, "MAX_RECORD_HEADERS"),
        (valid.clone(), compacted, InvalidRecord, "with a key"),
        (key(4097), table, InvalidRecord, "MAX_TABLE_KEY_BYTES"),
    ];
    for (batch, rules, code, words) in cases {
        let refusal = decoded(&batch, rules).unwrap_err();
        assert!(refusal.error == code && refusal.message.contains(words), "{words}: {refusal:?}");
    }
    assert!(decoded(&key(0), table).is_ok(), "the empty key is a key");
    assert!(decoded(&key(11), small).is_ok(), "only compressed batches are concerned");
    let bounded = Rules { max_before_ms: 0, max_after_ms: 0, ..any };
    assert!(decoded(&at(-1), bounded).is_ok(), "a record needs no timestamp");
    assert!(decoded(&valid, Rules { log_append_time: true, ..bounded }).is_ok());
}

#[test]
fn a_refusal_lists_the_invalid_records() {
    let keyed = |length| Record { key: Some(vec![0; length]), ..Record::default() };
    let compacted = Rules { compacted: true, ..Rules::default() };
    let mixed = plain(&[keyed(1), Record::default(), keyed(1), keyed(65_537), keyed(1)]);
    for batch in [compressed(&mixed, 1), mixed] {
        let refusal = decoded(&batch, compacted).unwrap_err();
        assert_eq!(*refusal.invalid_records, [1, 3]);
        assert!(refusal.message.starts_with("record 1: "), "{refusal:?}");
    }

    let keyless: Vec<_> = (0..=super::invalid::MAX_LISTED).map(|_| Record::default()).collect();
    let refusal = decoded(&plain(&keyless), compacted).unwrap_err();
    assert_eq!(refusal.invalid_records.len(), super::invalid::MAX_LISTED);

    let too_large = plain(&[keyed(1), value(vec![0; MAX_RECORD_BYTES + 1])]);
    let refusal = decoded(&too_large, Rules::default()).unwrap_err();
    assert_eq!(refusal.error, ResponseError::MessageTooLarge);
    assert!(refusal.invalid_records.is_empty(), "clients divide such a batch");
}

#[test]
fn the_writer_starts_another_batch_where_the_format_requires_it() {
    const FAR: i64 = 1 << 40;
    // Whether times are those of the append, offsets and times, the end => base offset, last offset and records.
    let cases: [(bool, &[(i64, i64)], Option<i64>, &[(i64, i64, i32)]); 8] = [
        (false, &[], None, &[]),
        (false, &[], Some(9), &[(5, 9, 0)]),
        (false, &[(6, 2), (8, 1)], Some(9), &[(5, 9, 2)]),
        (true, &[(5, 1), (6, 1), (7, 2)], None, &[(5, 6, 2), (7, 7, 1)]),
        (false, &[(5, i64::MIN), (6, i64::MAX)], None, &[(5, 5, 1), (6, 6, 1)]),
        (false, &[(FAR, 1)], None, &[(FAR, FAR, 1)]),
        (false, &[(5, 1), (FAR, 1)], None, &[(5, 5, 1), (FAR, FAR, 1)]),
        (false, &[(5, 1)], Some(FAR), &[(5, 5, 1), (FAR, FAR, 0)]),
    ];
    for (log_append_time, records, end, expected) in cases {
        let mut out = Vec::new();
        let mut writer = BatchWriter::new(&mut out, 5);
        for &(offset, timestamp_ms) in records {
            let time = if log_append_time { Time::Appended } else { Time::Created };
            push_at(&mut writer, offset, time(timestamp_ms), &Record::default());
        }
        match end {
            Some(last_offset) => writer.finish_at(last_offset),
            None => writer.finish(),
        }
        let (mut out, mut batches) = (Bytes::from(out), Vec::new());
        while !out.is_empty() {
            let header = Header::of(&out).unwrap();
            let batch = out.split_to(LENGTH_FROM + header.length as usize);
            assert_eq!(header.checksum, crc32c::crc32c(&batch[CHECKSUM_FROM..]));
            assert_eq!(header.attributes & LOG_APPEND_TIME != 0, log_append_time);
            let base = i64::from_be_bytes(batch[..8].try_into().unwrap());
            batches.push((base, base + i64::from(header.last_offset_delta), header.records));
        }
        assert_eq!(batches, expected, "{records:?}");
    }
}

#[test]
fn a_compressed_batch_stays_compressed_unless_its_topic_stores_plain_batches() {
    let record = Record { key: Some(b"k".to_vec()), ..value(vec![b'a'; 2000]) };
    let uncompressed = plain(&[record.clone(), record]);
    let any = Rules::default();
    assert_eq!(decoded(&uncompressed, any).unwrap().sent_bytes(), None);
    for form in 1..FORMS {
        let sent = compressed(&uncompressed, form);
        for rules in [Rules { table: true, ..any }, Rules { log_append_time: true, ..any }] {
            let batch = decoded(&sent, rules).unwrap();
            assert_eq!(batch.sent_bytes(), Some(sent.len() as u32));
            assert!(batch.packed().is_none(), "form {form}");
        }
        let batch = decoded(&sent, any).unwrap();
        let packed = batch.packed().expect("consumers get it compressed");
        assert_eq!(&packed.unpack().unwrap(), batch.bytes(), "form {form}");
        assert_eq!(batch.sent_bytes(), Some(packed.bytes.len() as u32));
        assert_eq!(Header::of(&packed.bytes).unwrap().codec(), Header::of(&sent).unwrap().codec());
        let has_linked_blocks = form == 5;
        let is_verbatim = packed.bytes[HEADER_BYTES..] == sent[HEADER_BYTES..];
        assert_eq!(is_verbatim, !has_linked_blocks, "form {form}");
    }
}

#[test]
fn verbatim_batches_get_only_their_offsets_and_epochs() {
    let uncompressed = plain(&[value(b"a".to_vec()), value(b"b".to_vec())]);
    let stored = [compressed(&uncompressed, 1), compressed(&uncompressed, 6)];
    let mut out = Vec::new();
    write_verbatim(&mut out, &stored.concat(), 40, 3).unwrap();
    let (first, second) = out.split_at(stored[0].len());
    for (served, stored, offset) in [(first, &stored[0], 40), (second, &stored[1], 42)] {
        let header = Header::of(served).unwrap();
        assert_eq!((header.base_offset, header.leader_epoch), (offset, 3));
        assert_eq!(served[CHECKSUM_AT..], stored[CHECKSUM_AT..]);
    }
    assert!(has_zstd(&out) && !has_zstd(first));
    assert!(write_verbatim(&mut Vec::new(), &out[..out.len() - 1], 0, 0).is_err());
}

#[test]
fn a_batch_is_split_at_the_same_records_whatever_the_settings() {
    let record = |bytes: usize, n: usize| Record {
        key: Some(n.to_be_bytes().to_vec()),
        timestamp_ms: 1 << 41,
        ..value(vec![0; bytes])
    };
    // Such a record takes 1,024 bytes with its timestamp. Without it, more would fit.
    let large: Vec<_> = (0..4100).map(|n| record(1000, n)).collect();
    let many: Vec<_> = (0..=MAX_BATCH_RECORDS).map(|n| record(0, n)).collect();
    let any = Rules::default();
    let mut scratch = vec![0; 2 * MAX_BATCH_BYTES];
    for (records, expected) in [(large, [4096, 4]), (many, [65_536, 1])] {
        let sent = compressed(&plain(&records), 6);
        for rules in [any, Rules { log_append_time: true, ..any }, Rules { table: true, ..any }] {
            let pieces = decode(&sent, rules, &mut scratch).unwrap();
            assert_eq!(pieces.iter().map(Batch::record_count).collect::<Vec<_>>(), expected);
            assert!(pieces[0].sent_bytes().unwrap() as usize <= 2 * sent.len());
        }
        let pieces = decode(&sent, any, &mut scratch).unwrap();
        assert_eq!(&pieces[0].packed().unwrap().unpack().unwrap(), pieces[0].bytes());
        assert!(pieces.iter().flat_map(|piece| stored(piece.bytes())).eq(records));
    }
}

#[test]
fn a_large_record_is_a_plain_piece_of_its_own_that_counts_as_it_was_sent() {
    let sizes = [5000, 2 << 20, MAX_RECORD_BYTES, 5000];
    let records = sizes.map(|bytes| value(vec![0; bytes]));
    let sent = compressed(&plain(&records), 6);
    let pieces = decode(&sent, Rules::default(), &mut vec![0; 2 * MAX_RECORD_BYTES]).unwrap();
    let forms = pieces.iter().map(|piece| (piece.record_count(), piece.packed().is_some()));
    assert_eq!(forms.collect::<Vec<_>>(), [(2, true), (1, false), (1, true)]);
    assert!(pieces[1].sent_bytes().unwrap() as usize <= sent.len());
    assert!(pieces.iter().flat_map(|piece| stored(piece.bytes())).eq(records));
}

#[test]
fn records_with_and_without_their_own_times_are_in_different_batches() {
    let mut out = Vec::new();
    let mut writer = BatchWriter::new(&mut out, 0);
    for (offset, own_ms) in [(0, Some(7)), (1, None), (2, None), (3, Some(7))] {
        push_at(&mut writer, offset, Time::of(own_ms, 7), &Record::default());
    }
    writer.finish();
    let headers = quorate_packing::kafka::batches(&out).map(|batch| batch.unwrap().0);
    let batches: Vec<_> = headers.map(|header| (header.attributes, header.records)).collect();
    assert_eq!(batches, [(0, 1), (LOG_APPEND_TIME, 2), (0, 1)]);
}
