//! Packed batches, and the size in which Kafka's producers sent them.

use bytes::Bytes;
use quorate_state_machine::{
    attributes::Attributes,
    batch::{Body, Packed, Packing, RecordRef, encode},
    command::*,
    keys::{self, BatchKey},
    level::FormatLevel,
    outcome::{Accepted, Refused},
    read::{LogRange, StoredBatch, StoredRow},
    retention::{OnFull, Retention},
    table::{Limits, Policy},
    topic,
    types::*,
    view::{Write, Writes},
};

use crate::{
    compaction::site::Site,
    copies::{self, Group, name},
    mirrors,
};

const SENT_BYTES: u32 = 500;

/// Two records of 5,000 bytes, with the keys `key` and `key + 1`.
fn plain(key: u8) -> Batch {
    let keys = [[key], [key + 1]];
    let value = [b'x'; 5000];
    let records = keys.iter().map(|key| RecordRef {
        key: Some(&key[..]),
        value: &value,
        ..RecordRef::default()
    });
    Batch::validate(encode(records), None).unwrap()
}

fn packed(key: u8) -> Batch {
    let batch = plain(key);
    let packed = quorate_packing::pack(batch.body.as_plain().unwrap()).unwrap();
    batch.packed_as(packed)
}

fn sent(key: u8) -> Batch {
    packed(key).sent_as(Some(SENT_BYTES))
}

fn append(batch: Batch, sequence: Option<u64>) -> Append {
    let mut command = copies::append(None, sequence);
    command.parts[0].batch = batch;
    command
}

/// A partition with ten packed batches of two records.
fn partition() -> Site {
    let mut site = Site::topic(FormatLevel::V0_9, false);
    for n in 0..10 {
        site.ok(append(sent(2 * n), None));
    }
    site
}

fn limit(max_bytes: u64, on_full: OnFull) -> SetRetention {
    let retention = Some(Retention { max_bytes: Some(max_bytes), on_full, ..Retention::default() });
    SetRetention { name: name(), retention, incarnation: None }
}

fn set_attribute(attribute: &str) -> SetAttributes {
    let attributes = Attributes::new([(attribute.to_owned(), "1".to_owned())].into()).unwrap();
    SetAttributes { name: name(), attributes, incarnation: None, expected_version: None }
}

fn rows(site: &Site) -> Vec<StoredRow> {
    let log = site.log();
    let range = LogRange { log: log.incarnation, offsets: log.start_offset..log.next_offset };
    site.group.state.reader().unwrap().batch_rows(&range, usize::MAX).unwrap()
}

#[test]
fn a_retry_is_recognized_however_it_is_packed() {
    let mut site = Site::topic(FormatLevel::V0_9, false);
    for (sequence, [first, retry]) in (0..).zip([[packed(0), plain(0)], [plain(0), packed(0)]]) {
        site.ok(append(first, Some(sequence)));
        let answer = site.ok(append(retry, Some(sequence)));
        assert!(matches!(answer, Accepted::Appended(parts) if parts[0].deduplicated));
        let other = site.run(append(packed(7), Some(sequence)));
        assert!(matches!(other, Err(Refused::SequenceReused { .. })));
    }
}

#[test]
fn a_lower_level_and_a_wrong_checksum_are_refused() {
    let mut old = Site::topic(FormatLevel::V0_8, false);
    for batch in [packed(0), plain(0).sent_as(Some(SENT_BYTES))] {
        assert!(matches!(old.run(append(batch, None)), Err(Refused::Undecodable(_))));
    }
    let Body::Packed(mut damaged) = packed(0).body else { unreachable!() };
    damaged.crc32c ^= 1;
    let refused = partition().run(append(plain(0).packed_as(damaged), None));
    assert!(matches!(refused, Err(Refused::Undecodable(_))));
}

#[test]
fn a_log_that_becomes_a_table_gets_rows_from_its_packed_batches_and_takes_no_more() {
    let mut site = partition();
    site.ok(append(packed(0), Some(0)));
    site.set_policy(Policy::Compact, 1000);
    site.ok(append(packed(0), Some(0)));
    assert_eq!(site.run(append(packed(50), Some(1))), Err(Refused::PackedForTable(name())));
    site.ok(append(plain(50), Some(1)));
    site.settle();
    assert_eq!((site.log().table.unwrap().keys, site.log().next_offset), (22, Offset(24)));
}

#[test]
fn a_copy_keeps_a_batch_packed_unless_it_is_a_table() {
    let mut copy = copies::begin(0);
    copy.batches = vec![CopiedBatch::new(Offset(0), TimestampMs(9), None, None, None, &sent(0))];
    let mut table = copy.clone();
    table.begin.as_mut().unwrap().table = Some(Limits::default());
    let copy = Command::from(copies::one(copy));
    let body = sent(0).body;
    assert_eq!(copy.plain_len() - copy.encoded_len(), body.plain_len() - body.stored_len());
    assert!(matches!(Group::at(FormatLevel::V0_8).run(copy.clone()), Err(Refused::Undecodable(_))));

    let mut site = Site::empty(FormatLevel::V0_9);
    assert_eq!(site.run(copies::one(table)), Err(Refused::PackedForTable(name())));
    site.ok(copy);
    let stored = rows(&site)[0].batch(site.log().incarnation, Offset(0)).unwrap();
    assert_eq!((stored.body, stored.sent_bytes), (body, Some(SENT_BYTES)));
}

#[test]
fn a_topic_and_its_plain_copy_are_trimmed_by_the_sent_size() {
    let mut original = partition();
    original.ok(limit(5000, OnFull::TrimOldest));
    let copy = original.restored();
    for mut site in [original, copy] {
        assert_eq!((site.group.retain(), site.log().sent_bytes), (0, Some(5000)));
        site.ok(append(sent(0), None));
        assert_eq!((site.group.retain(), site.log().sent_bytes), (2, Some(5000)));
        site.ok(TrimLog { name: name(), before: Offset(5), incarnation: None });
        assert_eq!(site.log().sent_bytes, Some(4500), "a batch counts until all of it is trimmed");
        assert_eq!(rows(&site).len(), 9);

        site.ok(limit(5000, OnFull::RefuseAppends));
        site.ok(append(sent(0), None));
        assert!(matches!(site.run(append(sent(0), None)), Err(Refused::LogFull { .. })));
    }
}

#[test]
fn a_log_counts_plain_bytes_unless_it_is_in_a_topic() {
    let mut site = Site::empty(FormatLevel::V0_9);
    site.ok(mirrors::create_log());
    site.ok(limit(25_000, OnFull::TrimOldest));
    for _ in 0..3 {
        site.ok(append(sent(0), None));
    }
    assert_eq!((site.group.retain(), site.log().sent_bytes), (2, None));
    site.ok(set_attribute(topic::PARTITIONS));
    site.ok(append(sent(0), None));
    assert_eq!((site.group.retain(), site.log().sent_bytes), (2, Some(1500)));
    site.ok(set_attribute("team"));
    assert_eq!((site.group.retain(), site.log().sent_bytes), (4, None));
}

#[test]
fn compacted_rows_count_at_the_ratio_of_their_topic() {
    let mut site = partition();
    site.set_policy(Policy::CompactAndDelete { max_age_ms: None, max_bytes: Some(2600) }, 10);
    site.settle();
    site.wait(5000);
    site.retain();
    site.settle();
    assert_eq!(site.log().start_offset, Offset(20));
    assert_eq!(site.served().len(), 11, "a row was sent as 250 bytes");
}

#[test]
fn damage_is_found_and_a_plain_batch_from_an_archive_gets_the_same_key() {
    let mut site = partition();
    site.ok(TrimLog { name: name(), before: Offset(3), incarnation: None });
    let log = site.log().incarnation;
    for row in rows(&site) {
        let end = row.next_offset().unwrap();
        let stored = row.batch(log, Offset(end.0 - 1)).unwrap();
        let from = stored.first_offset;
        let archived = StoredBatch { body: Body::Plain(stored.plain().unwrap()), ..stored.clone() };
        assert!(StoredBatch { crc32c: !stored.crc32c, ..stored }.plain().is_err());

        let mut damaged = row.value.to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let mut state = site.group.state.clone();
        state.write(Writes(vec![Write::Put(row.key.clone(), damaged.into())]));
        let reader = state.reader().unwrap();
        assert!(reader.batches(log, from, end, 0).unwrap_err().is_damage());
        assert!(reader.batch_rows(&LogRange { log, offsets: from..end }, 0).is_err());
        let checksum = reader.checksums(log, from, end, 0).unwrap()[0];
        assert_ne!(checksum.computed_crc32c, checksum.stored_crc32c);

        let sums = reader.sums_before(log, from).unwrap();
        assert_eq!(reader.stored_sums(log, &archived), Some(sums));
        let repaired = StoredRow::of_batch(log, sums, &archived);
        assert_eq!(repaired.key, row.key);
        assert_eq!(reader.has_other_savings(&repaired), Ok(false));
        let without_size = StoredBatch { sent_bytes: None, ..archived.clone() };
        assert_eq!(
            reader.has_other_savings(&StoredRow::of_batch(log, sums, &without_size)),
            Ok(true)
        );
        assert_eq!(repaired.batch(log, from), Ok(archived));
    }
}

/// The bytes can't be unpacked, which also shows that apply doesn't try.
#[test]
fn the_stored_forms_are_frozen() {
    let mut site = Site::topic(FormatLevel::V0_9, false);
    for packing in [Packing::Zstd, Packing::Kafka] {
        let body = Body::Packed(Packed::new(packing, Bytes::from_static(b"abc"), 1000));
        site.ok(append(Batch { body, crc32c: 0x0403_0201, ..sent(0) }, None));
    }
    let rows = rows(&site);
    let hex =
        |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
    assert_eq!(
        hex(&rows[0].value),
        "04000200000001020304c001e8030000b73f4b36f401000059cd8d5e616263"
    );
    assert_eq!(
        hex(&rows[1].value),
        "04000200000001020304c002e8030000b73f4b36f4010000f685fb0f616263"
    );
    assert_eq!(hex(&rows[0].key[25..]), "0000000000000000");
    assert_eq!(hex(&rows[1].key[25..]), "00000000000003e8f403");
    assert!(BatchKey::parse(&[&rows[0].key[..], &[0]].concat()).is_err());
    let log = site.group.state.reader().unwrap().other_rows(&keys::log("a"), 0).unwrap();
    assert_eq!(hex(&log[0].value[..6]), "0ee80700010b");
}
