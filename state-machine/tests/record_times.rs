//! Records' own timestamps, and finding records by them.

use std::cell::Cell;

use bytes::Bytes;
use proptest::{collection::vec, option, prelude::*};
use prost::Message;
use quorate_state_machine::{
    command::*,
    keys::{self, Key},
    level::FormatLevel,
    limits::{STRETCH_BYTES, STRETCH_RECORDS},
    memory::Memory,
    outcome::{Accepted, Refused},
    read::Reader,
    table::{Limits, Row, Rows},
    types::*,
    view::{View, ViewError, Visit},
};

use crate::{
    copies::{self, Group, NOW, begin, name, one},
    mirrors::create_log,
    prost_agreement::{Record, RecordBatch},
};

fn stamped(timestamp_ms: Option<i64>) -> Record {
    Record { timestamp_ms, ..Record::default() }
}

fn append(records: Vec<Record>) -> Append {
    let mut append = copies::append(None, None);
    let bytes = RecordBatch { records }.encode_to_vec();
    append.parts[0].batch = Batch::validate(bytes.into(), None).unwrap();
    append
}

fn group() -> Group {
    let mut group = Group::at(FormatLevel::V0_8);
    group.ok(create_log());
    group
}

fn trim(before: u64) -> TrimLog {
    TrimLog { name: name(), before: Offset(before), incarnation: None }
}

fn stretches(group: &Group) -> usize {
    group.state.rows().filter(|(key, _)| key[0] == keys::STRETCH).count()
}

/// Counts the bytes that scans visit.
struct Metered<'a>(&'a Memory, &'a Cell<u64>);

impl View for Metered<'_> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, ViewError> {
        self.0.get(key)
    }

    fn scan(&self, from: &[u8], to: &[u8], visit: &mut Visit<'_>) -> Result<(), ViewError> {
        self.0.scan(from, to, &mut |key, row| {
            self.1.set(self.1.get() + row.len() as u64);
            visit(key, row)
        })
    }

    fn first_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.0.first_key(from, to)
    }

    fn last_key(&self, from: &[u8], to: &[u8]) -> Result<Option<Key>, ViewError> {
        self.0.last_key(from, to)
    }
}

/// The offset, and the bytes that it took to find it.
fn find(group: &Group, time_ms: i64) -> (Option<u64>, u64) {
    let bytes = Cell::new(0);
    let reader = Reader::new(Metered(&group.state, &bytes)).unwrap();
    let found = reader.offset_for_record_time(&group.log(), time_ms).unwrap();
    (found.map(|offset| offset.0), bytes.get())
}

#[test]
fn a_lookup_reads_little_and_the_index_goes_with_its_records() {
    let mut group = group();
    // Two batches to a stretch.
    let large = |time| Record { value: vec![0; STRETCH_BYTES as usize / 6], ..stamped(Some(time)) };
    for time in [900, -7, 20, 10, 40, 30, 50] {
        group.ok(append(vec![large(time); 3]));
    }
    assert_eq!(stretches(&group), 3);
    assert_eq!([i64::MIN, 900, 901].map(|time| find(&group, time).0), [Some(0), Some(0), None]);
    assert!(find(&group, 901).1 < 1000);

    // The first stretch still has the time of its trimmed records.
    group.ok(trim(3));
    for (time, offset) in [(-7, Some(3)), (0, Some(6)), (30, Some(12)), (50, Some(18)), (51, None)]
    {
        let (found, bytes) = find(&group, time);
        assert_eq!(found, offset, "{time}");
        assert!(bytes < 2 * STRETCH_BYTES, "{time}: {bytes}");
    }
    assert_eq!(stretches(&group), 3);
    group.ok(trim(12));
    assert_eq!(stretches(&group), 1);
    group.ok(DeleteLog { name: name(), incarnation: None });
    assert_eq!(stretches(&group), 0);
}

#[test]
fn logs_without_record_times_have_no_index() {
    let mut group = group();
    for _ in 0..3 {
        group.ok(append(vec![stamped(None); STRETCH_RECORDS as usize]));
    }
    assert_eq!(stretches(&group), 0);
    let now = NOW.cast_signed();
    assert_eq!([-1, now, now + 1].map(|time| find(&group, time).0), [Some(0), Some(0), None]);
}

#[test]
fn the_fields_need_their_level_and_rows_and_copies_keep_them() {
    let keyed = Record { key: Some(b"k".to_vec()), ..stamped(Some(-3)) };
    let record = Bytes::from(keyed.encode_to_vec());
    let mut copy = LogCopy { name: LogName::new("b").unwrap(), ..begin(1) };
    copy.begin.as_mut().unwrap().table = Some(Limits::default());
    let row = Row::new(Offset(0), TimestampMs(1), record.clone()).unwrap();
    copy.rows = Rows { reset: true, rows: vec![row], complete: true };

    let mut group = Group::at(FormatLevel::V0_7);
    let null = Record { null_value: true, ..Record::default() };
    for command in
        [append(vec![keyed.clone()]).into(), append(vec![null]).into(), one(copy.clone()).into()]
    {
        let command: Command = command;
        assert!(matches!(group.run(command), Err(Refused::Undecodable(_))));
    }

    group.ok(RaiseLevel { level: FormatLevel::V0_8, version: "0.8.0".to_owned() });
    group.ok(CreateLog { table: Some(Limits::default()), ..create_log() });
    let append = append(vec![keyed]);
    let batch = &append.parts[0].batch;
    copy.batches = vec![CopiedBatch::new(Offset(1), TimestampMs(NOW), None, None, None, batch)];
    group.ok(append);
    group.ok(one(copy.clone()));
    let reader = group.state.reader().unwrap();
    for (log, offset) in [(name(), 0), (copy.name, 1)] {
        let log = reader.log(&log).unwrap().unwrap();
        assert_eq!(reader.row(&log, b"k").unwrap().unwrap().record, record);
        let found = [-3, -2].map(|time| reader.offset_for_record_time(&log, time).unwrap());
        assert_eq!(found, [Some(Offset(offset)), None]);
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Records' times relative to the batch's. The first record is repeated, to fill stretches.
    Append(Vec<Option<i64>>),
    /// This many thirds of the log.
    Trim(u64),
}

fn step() -> impl Strategy<Value = Step> {
    let times = |stamped| vec(option::weighted(stamped, -4..5_i64), 1..4).prop_map(Step::Append);
    prop_oneof![4 => times(0.9), 2 => times(0.2), 1 => (1..4_u64).prop_map(Step::Trim)]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, max_shrink_iters: 50, ..ProptestConfig::default() })]

    #[test]
    fn a_lookup_finds_the_first_record_that_reaches_the_time(steps in vec(step(), 6..14)) {
        let (mut group, mut times, mut start) = (group(), Vec::new(), 0);
        for (step, wall) in steps.iter().zip(NOW..) {
            match step {
                Step::Append(own) => {
                    let filler = std::iter::repeat_n(&own[0], STRETCH_RECORDS as usize / 2);
                    let own: Vec<_> = filler.chain(own).map(|ms| ms.map(|ms| wall.cast_signed() + ms)).collect();
                    group.pass(1);
                    let done = group.run_at(append(own.iter().copied().map(stamped).collect()), wall);
                    let Ok(Accepted::Appended(parts)) = done else { panic!("{done:?}") };
                    times.extend(own.iter().map(|own| own.unwrap_or(parts[0].timestamp.0.cast_signed())));
                }
                Step::Trim(thirds) => {
                    start += (times.len() - start) * *thirds as usize / 3;
                    group.ok(trim(start as u64));
                }
            }
        }
        for time in (-5..20).map(|ms| NOW.cast_signed() + ms) {
            let expected = (start..times.len()).find(|at| times[*at] >= time);
            prop_assert_eq!(find(&group, time).0, expected.map(|at| at as u64), "{}", time);
        }
        group.ok(trim(times.len() as u64));
        prop_assert_eq!(stretches(&group), 0);
    }
}
