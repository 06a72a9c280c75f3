//! Our reader and writer of batches agree with protobuf libraries. prost encodes the same bytes as
//! `batch::encode`, and decodes every accepted batch to the same records.

use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*, sample::Index};
use prost::Message;
use quorate_state_machine::{
    batch::{self, BatchError, Fields, RecordRef, RecordView},
    limits::{
        MAX_BATCH_BYTES, MAX_BATCH_RECORDS, MAX_KEY_BYTES, MAX_RECORD_BYTES, MAX_SMALL_RECORD_BYTES,
    },
    types::Batch,
};

// Copied from proto/quorate/v1, because this crate does not depend on the wire protocol.

#[derive(Clone, PartialEq, Message)]
pub(super) struct RecordBatch {
    #[prost(message, repeated, tag = "1")]
    pub(super) records: Vec<Record>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Record {
    #[prost(bytes = "vec", tag = "1")]
    pub(super) value: Vec<u8>,
    #[prost(bytes = "vec", optional, tag = "2")]
    pub(super) key: Option<Vec<u8>>,
    #[prost(message, repeated, tag = "3")]
    pub(super) headers: Vec<Header>,
    #[prost(bool, tag = "4")]
    pub(super) deleted: bool,
    #[prost(sint64, optional, tag = "5")]
    pub(super) timestamp_ms: Option<i64>,
    #[prost(bool, tag = "6")]
    pub(super) null_value: bool,
    #[prost(uint64, optional, tag = "7")]
    pub(super) ttl_ms: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Header {
    #[prost(string, tag = "1")]
    pub(super) key: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
    #[prost(bool, tag = "3")]
    pub(super) null_value: bool,
}

/// Mostly short, but sometimes close to a length at which the length prefix gets longer.
fn content() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        8 => vec(any::<u8>(), 0..12),
        1 => vec(any::<u8>(), 120..135),
        1 => (16_380..16_390_usize, any::<u8>()).prop_map(|(n, byte)| vec![byte; n]),
    ]
}

fn record() -> impl Strategy<Value = Record> {
    let key = prop_oneof![4 => ".{0,6}", 1 => "[a-z]{125,130}"];
    let header = (key, content()).prop_map(|(key, value)| Header { key, value, null_value: false });
    let parts = (content(), option::of(content()), vec(header, 0..4), any::<bool>());
    parts.prop_map(|(value, key, headers, deletes)| {
        // Only a record with a key deletes it, and then it has no value.
        let deleted = deletes && key.is_some();
        Record {
            value: if deleted { vec![] } else { value },
            key,
            headers,
            deleted,
            ..Record::default()
        }
    })
}

/// With timestamps and null values, which `batch::encode` doesn't write.
fn stamped_batch() -> impl Strategy<Value = RecordBatch> {
    let time = prop_oneof![any::<i64>(), -70..70_i64, Just(i64::MIN), Just(i64::MAX)];
    let stamped =
        (record(), option::of(time), any::<bool>()).prop_map(|(mut record, time, nulls)| {
            record.timestamp_ms = time;
            record.null_value = nulls && record.key.is_none() && record.value.is_empty();
            record.headers.iter_mut().for_each(|h| h.null_value = nulls && h.value.is_empty());
            record
        });
    vec(stamped, 1..6).prop_map(|records| RecordBatch { records })
}

fn has_nulls(record: &Record) -> bool {
    record.null_value || record.headers.iter().any(|header| header.null_value)
}

/// A view doesn't say which values are null.
fn without_nulls(mut record: Record) -> Record {
    record.headers.iter_mut().for_each(|header| header.null_value = false);
    Record { null_value: false, ..record }
}

fn record_batch() -> impl Strategy<Value = RecordBatch> {
    vec(record(), 1..6).prop_map(|records| RecordBatch { records })
}

fn reference(record: &Record) -> RecordRef<'_> {
    RecordRef {
        value: &record.value,
        key: record.key.as_deref(),
        headers: record.headers.iter().map(|h| (h.key.as_str(), &h.value[..])).collect(),
        deleted: record.deleted,
    }
}

fn owned(view: RecordView<'_>) -> Record {
    Record {
        value: view.value.to_vec(),
        key: view.key.map(<[u8]>::to_vec),
        headers: view
            .headers()
            .map(|(key, value)| Header {
                key: key.to_owned(),
                value: value.to_vec(),
                null_value: false,
            })
            .collect(),
        deleted: view.deleted,
        timestamp_ms: view.timestamp_ms,
        ttl_ms: view.ttl_ms,
        null_value: false,
    }
}

fn records(bytes: &[u8]) -> Result<Vec<Record>, BatchError> {
    batch::records(bytes).map(|record| record.map(owned)).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn both_write_the_same_bytes_and_read_the_same_records(message in record_batch()) {
        let theirs = Bytes::from(message.encode_to_vec());
        let ours = batch::encode(message.records.iter().map(reference));
        prop_assert_eq!(&ours, &theirs);
        let validated = Batch::validate(theirs.clone(), Some(crc32c::crc32c(&theirs)));
        let validated = validated.expect("within all limits");
        prop_assert_eq!(validated.count as usize, message.records.len());
        prop_assert_eq!(validated.body.as_plain().unwrap().as_ptr(), theirs.as_ptr(), "nothing is copied");
        prop_assert_eq!(records(&ours), Ok(message.records));
    }

    #[test]
    fn timestamps_and_null_values_are_accepted(message in stamped_batch()) {
        let bytes = message.encode_to_vec();
        prop_assert!(Batch::validate(bytes.clone().into(), None).is_ok());
        agree(&bytes)?;
    }

    /// The reverse is not true, on purpose: protobuf libraries skip unknown fields.
    #[test]
    fn what_is_accepted_means_the_same_to_prost(
        message in prop_oneof![record_batch(), stamped_batch()],
        hits in vec((any::<Index>(), any::<u8>(), 0..3), 0..4),
    ) {
        let mut bytes = message.encode_to_vec();
        for (at, byte, how) in hits {
            let at = at.index(bytes.len());
            match how {
                0 => bytes[at] = byte,
                1 => bytes.insert(at, byte),
                _ if bytes.len() > 1 => drop(bytes.remove(at)),
                _ => {}
            }
        }
        agree(&bytes)?;
    }

    /// Consists of the bytes with a meaning, so that many inputs are almost valid.
    #[test]
    fn small_messages_mean_the_same_to_prost(
        bytes in vec(proptest::sample::select(&[0_u8, 1, 2, 3, 4, 0x0a, 0x12, 0x18, 0x1a, 0x20, 0x22, 0x28, 0x30, 0x38, 0x80][..]), 0..14)
    ) {
        agree(&bytes)?;
    }
}

fn agree(bytes: &[u8]) -> Result<(), TestCaseError> {
    if let Ok(batch) = Batch::validate(Bytes::copy_from_slice(bytes), None) {
        let theirs = RecordBatch::decode(bytes);
        prop_assert!(theirs.is_ok(), "{theirs:?}");
        let theirs = theirs.expect("asserted").records;
        prop_assert_eq!(batch.count as usize, theirs.len());
        let times = || theirs.iter().map(|record| record.timestamp_ms);
        let fields = Fields {
            latest_ms: times().max().flatten(),
            all_stamped: times().all(|time| time.is_some()),
            has_nulls: theirs.iter().any(has_nulls),
            has_ttl: theirs.iter().any(|record| record.ttl_ms.is_some()),
            has_large_record: false,
        };
        prop_assert_eq!(batch.fields, fields);
        prop_assert_eq!(records(bytes), Ok(theirs.into_iter().map(without_nulls).collect()));
    }
    Ok(())
}

/// Why we refuse a message that prost accepts.
fn refusal(bytes: &[u8]) -> String {
    RecordBatch::decode(bytes).expect("prost accepts it");
    Batch::validate(Bytes::copy_from_slice(bytes), None).expect_err("not accepted").to_string()
}

#[test]
fn what_protobuf_skips_or_merges_is_refused() {
    for (bytes, why) in [
        (&b""[..], "an empty batch"),
        (b"\x12\x00", "an unknown field of RecordBatch at byte 0"),
        (b"\x0a\x00\x10\x01", "an unknown field at byte 2"),
        (b"\x0a\x02\x42\x00", "an unknown field of Record at byte 2"),
        (b"\x0a\x04\x28\x01\x28\x01", "a duplicate field of Record at byte 4"),
        (b"\x0a\x04\x12\x00\x30\x01", "a null value, and a key or a value at byte 2"),
        (b"\x0a\x05\x0a\x01v\x30\x01", "a null value, and a key or a value at byte 2"),
        (b"\x0a\x07\x1a\x05\x12\x01v\x18\x01", "a null value and a value at byte 4"),
        (b"\x0a\x04\x38\x01\x38\x01", "a duplicate field of Record at byte 4"),
        (b"\x0a\x06\x12\x00\x20\x01\x38\x01", "and has a time to live at byte 2"),
        (b"\x0a\x02\x20\x00", "an unknown field at byte 2"),
        (b"\x0a\x02\x20\x01", "a record that deletes no key at byte 2"),
        (b"\x0a\x07\x0a\x01v\x12\x00\x20\x01", "deletes its key and has a value at byte 2"),
        (b"\x0a\x06\x12\x00\x20\x01\x20\x01", "a duplicate field of Record at byte 6"),
        (b"\x0a\x04\x0a\x00\x0a\x00", "a duplicate field of Record at byte 4"),
        (b"\x0a\x04\x12\x00\x12\x00", "a duplicate field of Record at byte 4"),
        (b"\x0a\x04\x1a\x02\x22\x00", "an unknown field of Header at byte 4"),
        (b"\x0a\x06\x1a\x04\x0a\x00\x0a\x00", "a duplicate field of Header at byte 6"),
        (b"\x0a\x80\x80\x80\x80\x80\x00", "an unfinished or oversized length at byte 1"),
        (b"\x0a\x06\x1a\x04\x12\x00\x12\x00", "a duplicate field of Header at byte 6"),
    ] {
        let refusal = refusal(bytes);
        assert!(refusal.ends_with(why), "{bytes:?}: {refusal:?}");
    }
}

#[test]
fn what_is_no_protobuf_is_refused() {
    for (bytes, why) in [
        (&b"\x0a"[..], "an unfinished or oversized length at byte 1"),
        (b"\x0a\x02\x28\x80", "an unfinished or oversized timestamp at byte 2"),
        (b"\x0a\x01", "a length beyond the end at byte 0"),
        (b"\x0a\xff\xff\xff\xff\x7f", "a length beyond the end at byte 0"),
        (b"\x0a\x02\x0a\x01", "a length beyond the end at byte 2"),
        (b"\x0a\x05\x1a\x03\x0a\x01\xff", "a header key that is not UTF-8 at byte 4"),
    ] {
        assert!(bytes.len() < 2 || RecordBatch::decode(bytes).is_err());
        let refusal =
            Batch::validate(Bytes::copy_from_slice(bytes), None).expect_err("refused").to_string();
        assert!(refusal.ends_with(why), "{bytes:?}: {refusal:?}");
    }
}

#[test]
fn a_wrong_checksum_is_told_before_anything_else() {
    let bytes = Bytes::from_static(b"\xff\xff");
    let actual = crc32c::crc32c(&bytes);
    assert_eq!(Batch::validate(bytes, Some(7)), Err(BatchError::Checksum { expected: 7, actual }));
}

/// Which limit a batch exceeds.
fn limit(records: Vec<Record>) -> Option<&'static str> {
    let bytes = Bytes::from(RecordBatch { records }.encode_to_vec());
    match Batch::validate(bytes, None) {
        Ok(_) => None,
        Err(BatchError::Limit(exceeded)) => Some(exceeded.limit),
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn limits_are_checked_at_their_boundary() {
    let value = |n: usize| Record { value: vec![1; n], ..Record::default() };
    assert_eq!(limit(vec![value(MAX_RECORD_BYTES)]), None);
    assert_eq!(limit(vec![value(MAX_RECORD_BYTES + 1)]), Some("record_bytes"));
    let key = |n: usize| Record { key: Some(vec![1; n]), ..Record::default() };
    assert_eq!(limit(vec![key(MAX_KEY_BYTES)]), None);
    assert_eq!(limit(vec![key(MAX_KEY_BYTES + 1)]), Some("key_bytes"));
    let headers = |n: usize| Record { headers: vec![Header::default(); n], ..Record::default() };
    let most_headers = quorate_packing::FREE_HEADERS + MAX_SMALL_RECORD_BYTES / 8;
    assert_eq!(limit(vec![headers(most_headers)]), None);
    assert_eq!(limit(vec![headers(most_headers + 1)]), Some("record_headers"));
    assert_eq!(limit(vec![value(0); MAX_BATCH_RECORDS]), None);
    assert_eq!(limit(vec![value(0); MAX_BATCH_RECORDS + 1]), Some("batch_records"));
    // Each record takes 8 bytes more than its value.
    let quarter = MAX_BATCH_BYTES / 4 - 8;
    assert_eq!(limit(vec![value(quarter); 4]), None);
    assert_eq!(
        limit([vec![value(quarter); 3], vec![value(quarter + 1)]].concat()),
        Some("batch_bytes")
    );
    let header = |n: usize| Header { key: "k".into(), value: vec![1; n - 1], null_value: false };
    let record = |n| Record { headers: vec![header(1000), header(n)], ..Record::default() };
    assert_eq!(limit(vec![record(MAX_RECORD_BYTES - 1000)]), None);
    assert_eq!(limit(vec![record(MAX_RECORD_BYTES - 999)]), Some("record_bytes"));
}
