//! Records of more than 1 MiB: which batches may have them, and from which level on.

use quorate_state_machine::{
    batch::{BatchError, RecordRef, encode},
    command::*,
    level::FormatLevel,
    limits::{MAX_BATCH_BYTES, MAX_RECORD_BYTES, MAX_SMALL_RECORD_BYTES},
    mirror::{LinkName, Reshape},
    outcome::Refused,
    table::{Limits, Policy},
    types::*,
};

use crate::{
    compaction::site::Site,
    copies::{self, Group, NOW, begin, name, one},
    mirrors,
    tables::{create, write},
};

const LARGE_BYTES: usize = MAX_SMALL_RECORD_BYTES + 1;

fn check(sizes: &[usize]) -> Result<Batch, BatchError> {
    let value = vec![7; sizes.iter().copied().max().unwrap()];
    let records =
        sizes.iter().map(|bytes| RecordRef { value: &value[..*bytes], ..RecordRef::default() });
    Batch::validate(encode(records), None)
}

fn batch(value_bytes: usize) -> Batch {
    check(&[value_bytes]).unwrap()
}

fn append(batch: Batch) -> Append {
    let mut command = copies::append(None, None);
    command.parts[0].batch = batch;
    command
}

fn copied(batch: &Batch) -> Vec<CopiedBatch> {
    vec![CopiedBatch::new(Offset(0), TimestampMs(NOW), None, None, None, batch)]
}

fn group(level: FormatLevel) -> Group {
    let mut group = Group::at(level);
    group.most_splits = 1;
    group
}

#[test]
fn only_a_batch_of_one_record_may_exceed_4_mib() {
    // An accepted batch reports whether it has a large record.
    let table: [(&[usize], Result<bool, &str>); 7] = [
        (&[MAX_SMALL_RECORD_BYTES; 3], Ok(false)),
        (&[1, LARGE_BYTES], Ok(true)),
        (&[MAX_BATCH_BYTES], Ok(true)),
        (&[MAX_RECORD_BYTES], Ok(true)),
        (&[MAX_RECORD_BYTES + 1], Err("record_bytes")),
        (&[MAX_BATCH_BYTES, 0], Err("batch_bytes")),
        (&[0, MAX_BATCH_BYTES], Err("batch_bytes")),
    ];
    for (sizes, expected) in table {
        let found =
            check(sizes).map(|batch| batch.fields.has_large_record).map_err(|error| match error {
                BatchError::Limit(exceeded) => exceeded.limit,
                other => panic!("{other}"),
            });
        assert_eq!(found, expected, "{sizes:?}");
    }
}

#[test]
fn the_record_with_the_most_framing_fits_into_a_batch() {
    // From this length on, a field needs another byte to state it.
    const LONG_BYTES: usize = 128;
    let name = "n".repeat(LONG_BYTES);
    let counted_bytes = 2 * LONG_BYTES + quorate_packing::HEADER_OVERHEAD_BYTES;
    let headers = vec![(name.as_str(), name.as_bytes()); MAX_RECORD_BYTES / counted_bytes];
    let batch = encode([RecordRef { headers, ..RecordRef::default() }]);
    assert!(batch.len() > MAX_RECORD_BYTES + 32 * 1024);
    assert!(Batch::validate(batch, None).is_ok());
}

#[test]
fn a_large_record_is_appended_and_copied_only_from_level_15_on() {
    let large = batch(LARGE_BYTES);
    let copy = || one(LogCopy { batches: copied(&large), ..begin(0) });
    let mut old = group(FormatLevel::V0_9);
    assert!(matches!(old.run(copy()), Err(Refused::Undecodable(_))));
    old.ok(mirrors::create_log());
    assert!(matches!(old.run(append(large.clone())), Err(Refused::Undecodable(_))));
    old.ok(append(batch(MAX_SMALL_RECORD_BYTES)));

    let mut new = group(FormatLevel::V0_10);
    new.ok(copy());
    assert_eq!(new.log().next_offset, Offset(1));
}

#[test]
fn a_mirrors_command_has_the_level_of_its_large_record() {
    let batches = copied(&batch(LARGE_BYTES));
    let update = || mirrors::update(SourceLog { relayed: true, ..mirrors::source() }, &[]);
    let reshape = Reshape { earlier: batches.clone(), ..Reshape::default() };
    let cases = [
        (update(), FormatLevel::V0_9),
        (LogUpdate { batches, ..update() }, FormatLevel::V0_10),
        (LogUpdate { reshape, ..update() }, FormatLevel::V0_10),
    ];
    for (update, level) in cases {
        let command = MirrorLogs {
            link: LinkName::new("link").unwrap(),
            run: 1,
            lane: 0,
            sequence: 1,
            epoch_floor: WriterEpoch(0),
            logs: vec![update],
            history: None,
        };
        let outcome = group(FormatLevel::V0_9).run(command);
        let is_undecodable = matches!(outcome, Err(Refused::Undecodable(_)));
        assert_eq!(is_undecodable, level > FormatLevel::V0_9, "{outcome:?}");
    }
}

#[test]
fn the_largest_record_keeps_its_bytes_and_its_sent_size() {
    let sent_bytes = Some(MAX_BATCH_BYTES as u32 + 1);
    let largest = batch(MAX_RECORD_BYTES).sent_as(sent_bytes);
    let mut group = group(FormatLevel::V0_10);
    group.ok(mirrors::create_log());
    group.ok(append(largest.clone()));
    let reader = group.state.reader().unwrap();
    let stored = reader.batches(group.log().incarnation, Offset(0), Offset(1), 1).unwrap();
    assert!(stored[0].body == largest.body);
    assert_eq!(stored[0].sent_bytes, sent_bytes);
}

#[test]
fn a_large_compacted_record_has_a_batch_of_its_own() {
    let mut group = group(FormatLevel::V0_10);
    group.ok(create(Some(Limits::default())));
    let large = "v".repeat(MAX_BATCH_BYTES);
    for (key, value) in [("a", "small"), ("b", "small"), ("c", large.as_str()), ("d", "small")] {
        group.ok(write(&[(key, Some(value))], &[]));
    }
    group.ok(TrimLog { name: name(), before: Offset(4), incarnation: None });
    let reader = group.state.reader().unwrap();
    let page = reader.compacted(&group.log(), Offset(0)..Offset(4), 10, usize::MAX).unwrap();
    assert!(page.batches.iter().map(|batch| batch.count).eq([2, 1, 1]));
}

#[test]
fn compaction_keeps_the_latest_of_the_largest_records() {
    let values = ["1", "2", "3"].map(|digit| digit.repeat(MAX_RECORD_BYTES - 1));
    let mut site = Site::topic(FormatLevel::V0_10, false);
    site.group.most_splits = 1;
    site.produce(&[("a", Some(&values[0]))]);
    site.produce(&[("b", Some(&values[1]))]);
    site.set_policy(Policy::Compact, 1000);
    site.settle();
    site.produce(&[("a", Some(&values[2]))]);
    site.wait(60_000);
    site.retain();
    site.settle();
    assert_eq!((site.log().start_offset, site.served()), (Offset(3), vec![1, 2]));
    let row = site.group.state.reader().unwrap().row(&site.log(), b"b").unwrap().unwrap();
    let record = RecordRef { key: Some(b"b"), value: values[1].as_bytes(), ..RecordRef::default() };
    assert!(row.record.len() > MAX_RECORD_BYTES && encode([record]).ends_with(&row.record));
}
