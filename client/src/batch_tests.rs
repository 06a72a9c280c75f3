use proptest::prelude::*;

use super::*;
use crate::ErrorKind;

fn record() -> impl Strategy<Value = Record> {
    let bytes = || prop::collection::vec(any::<u8>(), 0..200).prop_map(Bytes::from);
    let header = ("\\PC{0,8}", bytes());
    (bytes(), prop::option::of(bytes()), prop::collection::vec(header, 0..4))
        .prop_map(|(value, key, headers)| Record { value, key, headers })
}

proptest! {
    /// The encoding is the same as that of the generated code.
    #[test]
    fn same_bytes_as_prost(records in prop::collection::vec(record(), 1..20)) {
        let batch = Batch::of(records.clone()).unwrap();
        let message = wire::RecordBatch {
            records: records.iter().cloned().map(Record::into_wire).collect(),
        };
        prop_assert_eq!(batch.bytes(), &Bytes::from(message.encode_to_vec()));
        prop_assert_eq!(batch.crc32c(), crc32c::crc32c(batch.bytes()));
        prop_assert_eq!(batch.record_count() as usize, records.len());
        let back: Result<Vec<_>> = Records::of(batch.bytes().clone()).collect();
        prop_assert_eq!(back.unwrap(), records);
    }

    /// Borrowed parts give the bytes of the generated code, and are read back with their details.
    #[test]
    fn nullable_records(record in record(), timestamp_ms: Option<i64>, is_null: bool, nulls: [bool; 4]) {
        let value = (!is_null).then_some(&record.value[..]);
        let headers = record.headers.iter().zip(nulls);
        let headers: Vec<_> = headers.map(|((name, value), null)| (&**name, (!null).then_some(&value[..]))).collect();
        let mut builder = BatchBuilder::new();
        builder.push_nullable(record.key.as_deref(), value, &headers, timestamp_ms).unwrap();
        let batch = builder.build().unwrap();

        let read = Records::of(batch.bytes().clone()).next_wire().unwrap().unwrap();
        let (mut details, mut read) = (RecordDetails::of(&read), Record::from_wire(read));
        let (deleted, null_value) = (is_null && record.key.is_some(), is_null && record.key.is_none());
        let null_headers = (0..headers.len()).filter(|at| nulls[*at]).collect();
        prop_assert_eq!(&details, &RecordDetails { deleted, null_value, timestamp_ms, null_headers, ttl_ms: None });
        prop_assert_eq!((&read.key, &read.value[..]), (&record.key, value.unwrap_or_default()));
        let mut again = BatchBuilder::new();
        again.push_detailed(read.clone(), &details).unwrap();
        prop_assert_eq!(again.build().unwrap(), batch);

        let removed = headers.first().map_or("", |(name, _)| name);
        details.remove_headers(&mut read, &[removed]);
        let left = read.headers.iter().enumerate();
        let left = left.map(|(at, (name, value))| (&**name, (!details.null_headers.contains(&at)).then_some(&value[..])));
        prop_assert!(left.eq(headers.iter().copied().filter(|(name, _)| *name != removed)));
    }

    /// Two batches joined together are the batch of all their records.
    #[test]
    fn concatenation(a in prop::collection::vec(record(), 1..5), b in prop::collection::vec(record(), 1..5)) {
        let joined = Batch::concat(&[Batch::of(a.clone()).unwrap(), Batch::of(b.clone()).unwrap()]);
        prop_assert_eq!(joined, Batch::of(a.into_iter().chain(b)).unwrap());
    }

    /// Decoding any bytes ends without a panic, and an error is the last item.
    #[test]
    fn damaged_batches_end(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let mut records = Records::of(bytes.into());
        while let Some(record) = records.next() {
            if record.is_err() {
                prop_assert!(records.next().is_none());
            }
        }
    }

    #[test]
    fn cut_batches_are_noticed(records in prop::collection::vec(record(), 1..5), at in any::<prop::sample::Index>()) {
        let batch = Batch::of(records.clone()).unwrap();
        let cut = at.index(batch.bytes().len());
        let back: Vec<_> = Records::of(batch.bytes().slice(..cut)).collect();
        let whole = back.iter().filter(|r| r.is_ok()).count();
        prop_assert!(whole < records.len());
        for (read, written) in back.iter().flatten().zip(&records) {
            prop_assert_eq!(read, written);
        }
    }
}

#[test]
fn limits_are_named() {
    let big = |n: usize| Bytes::from(vec![0; n]);
    let headers = |n: usize, size: usize| {
        (0..n).fold(Record::default(), |r, _| r.with_header("k", big(size)))
    };
    let table: [(&str, Record, Option<&str>); 8] = [
        ("largest value", Record::new(big(MAX_RECORD_BYTES)), None),
        ("value", Record::new(big(MAX_RECORD_BYTES + 1)), Some("MAX_RECORD_BYTES")),
        ("sum", Record::new(big(MAX_RECORD_BYTES)).with_key("k"), Some("MAX_RECORD_BYTES")),
        ("largest key", Record::default().with_key(big(MAX_KEY_BYTES)), None),
        ("key", Record::default().with_key(big(MAX_KEY_BYTES + 1)), Some("MAX_KEY_BYTES")),
        ("most headers", headers(MAX_RECORD_HEADERS, 0), None),
        ("headers", headers(MAX_RECORD_HEADERS + 1, 0), Some("MAX_RECORD_HEADERS")),
        ("header bytes", headers(2, MAX_RECORD_BYTES / 2), Some("MAX_RECORD_BYTES")),
    ];
    for (what, record, limit) in table {
        let mut builder = BatchBuilder::new();
        let named = builder.push(record).err().map(|e| {
            assert_eq!(e.kind(), ErrorKind::Invalid);
            e.limit().unwrap().0.to_owned()
        });
        assert_eq!(named.as_deref(), limit, "{what}");
        assert_eq!(builder.is_empty(), limit.is_some(), "{what}");
    }
    let many = std::iter::repeat_n("", MAX_BATCH_RECORDS + 1);
    assert_eq!(Batch::of(many).unwrap_err().limit().unwrap().0, "MAX_BATCH_RECORDS");
    let mb = Record::new(big(MAX_BATCH_BYTES / 4));
    let error = Batch::of(std::iter::repeat_n(mb, 4)).unwrap_err();
    assert_eq!(error.limit().unwrap().0, "MAX_BATCH_BYTES");
    assert_eq!(Batch::of([] as [Record; 0]).unwrap_err().kind(), ErrorKind::Invalid);
}

#[test]
fn only_a_single_record_may_exceed_the_limit_of_a_batch() {
    let large = Record::new(vec![0; MAX_BATCH_BYTES]);
    for records in [[large.clone(), "small".into()], ["small".into(), large.clone()]] {
        assert_eq!(Batch::of(records).unwrap_err().limit().unwrap().0, "MAX_BATCH_BYTES");
    }
    let alone = Batch::of([large]).unwrap().sent_as(5, Some("small".into()));
    assert_eq!((alone.sent_bytes(), alone.packed()), (Some(5), None));
}

#[test]
fn the_largest_record_fits_a_batch_with_any_number_of_headers() {
    for count in [0, MAX_HEADERS, MAX_RECORD_HEADERS] {
        let headers = vec![("name".to_owned(), Bytes::from_static(&[0; 60])); count];
        let mut record = Record { headers, ..Record::default() }.with_key("k");
        record.value = vec![0; MAX_RECORD_BYTES - record.size_bytes()].into();
        assert_eq!(record.size_bytes(), MAX_RECORD_BYTES);
        Batch::of([record]).unwrap();
    }
}

#[test]
fn values_are_slices_of_the_batch() {
    let batch = Batch::of([Record::new(vec![7_u8; 1000]).with_key("k")]).unwrap();
    let record = Records::of(batch.bytes().clone()).next().unwrap().unwrap();
    let whole = batch.bytes().as_ptr_range();
    assert!(whole.contains(&record.value.as_ptr()));
    assert!(whole.contains(&record.key.unwrap().as_ptr()));
}

#[test]
fn a_deletion_has_its_key_and_no_value() {
    let mut builder = BatchBuilder::new();
    builder.push(Record::new("v").with_key("k")).unwrap();
    builder.push_deletion("k").unwrap();
    builder.push_deletion_with_headers("k", vec![("h".to_owned(), "x".into())]).unwrap();
    let batch = builder.build().unwrap();
    let records: Vec<_> = Records::of(batch.bytes().clone()).map(Result::unwrap).collect();
    assert_eq!(records[1], Record::default().with_key("k"));
    assert_eq!(records[2], Record::default().with_key("k").with_header("h", "x"));
    let stored = wire::StoredBatch {
        first_offset: 7,
        count: 3,
        batch: batch.bytes().clone(),
        batch_crc32c: batch.crc32c(),
        ..Default::default()
    };
    let mut read = crate::ReadBatch::from_wire(stored, true).unwrap();
    assert_eq!(read.deletions().unwrap(), [8, 9]);
    read.hide_from(8);
    assert_eq!(read.deletions().unwrap(), [0; 0], "it was not asked for");
}
