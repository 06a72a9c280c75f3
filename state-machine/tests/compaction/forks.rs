//! An old site that is cut and refilled ends up like the site that continued their common past.
//! Every history is also applied in larger batches, with the same result.

use proptest::prelude::*;
use prost::Message;
use quorate_state_machine::{
    command::*,
    level::FormatLevel,
    mirror::{KeptRows, Role},
    outcome::Refused,
    read::{LogRange, StoredBatch},
    table::{Limits, Rows},
    types::*,
};

use super::site::{KEEP_MS, Site};
use crate::{
    copies::{append, name},
    mirrors::{self, Runner, change, create},
    prost_agreement::{Record, RecordBatch},
};

#[derive(Clone, Debug)]
enum Step {
    /// Keys, each with whether it is deleted, and the records' own time.
    Write(Vec<(u8, bool)>, Option<i64>),
    /// Trims all but so many records.
    Keep(u64),
    /// Lets the table forget its deletions.
    Wait,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let keys = prop::collection::vec((0..5_u8, prop::bool::weighted(0.3)), 1..4);
    let step = prop_oneof![
        5 => (keys, prop::option::of(0..9_i64)).prop_map(|(keys, time)| Step::Write(keys, time)),
        2 => (0..6_u64).prop_map(Step::Keep),
        1 => Just(Step::Wait),
    ];
    prop::collection::vec(step, 0..8)
}

/// An ordinary log, a table, or a compacted topic.
fn site(kind: u8) -> Site {
    site_at(FormatLevel::V0_9, kind)
}

fn site_at(level: FormatLevel, kind: u8) -> Site {
    if kind == 2 {
        return Site::topic(level, true);
    }
    let mut site = Site::empty(level);
    let limits = Limits { keep_deletions_ms: KEEP_MS, ..Limits::default() };
    site.ok(CreateLog { table: (kind == 1).then_some(limits), ..mirrors::create_log() });
    site
}

fn play(site: &mut Site, steps: &[Step], value: &[u8]) {
    for step in steps {
        site.wait(1);
        match step {
            Step::Write(keys, timestamp_ms) => {
                let records = keys.iter().map(|(key, deleted)| Record {
                    key: Some(vec![*key]),
                    value: if *deleted { Vec::new() } else { value.to_vec() },
                    deleted: *deleted,
                    timestamp_ms: *timestamp_ms,
                    ..Record::default()
                });
                let bytes = RecordBatch { records: records.collect() }.encode_to_vec();
                let mut command = append(None, None);
                command.parts[0].batch =
                    Batch::validate(bytes.into(), None).unwrap().sent_as(Some(9));
                site.ok(command);
            }
            Step::Keep(records) => {
                let before = Offset(site.log().next_offset.0.saturating_sub(*records));
                site.ok(TrimLog { name: name(), before, incarnation: None });
            }
            Step::Wait => site.wait(2 * KEEP_MS),
        }
        site.settle();
    }
}

fn batches(site: &Site, to: Offset) -> Vec<StoredBatch> {
    let log = site.log();
    let reader = site.group.state.reader().unwrap();
    reader.batches(log.incarnation, log.start_offset, to, usize::MAX).unwrap()
}

fn seal(old: &mut Site) -> Runner {
    old.ok(change(create(Role::Source, 0)));
    old.ok(change(LinkChange::Seal { term: 2 }));
    Runner::start(&mut old.group)
}

/// What an export of `new` sends to `old`, with all rows.
fn difference(old: &Site, new: &Site, fork: Offset) -> LogUpdate {
    let mut update = new.export(fork, true);
    update.continues = Some(old.log().shown());
    update.reshape.cut_at = Some(fork);
    for stored in batches(new, fork.min(old.log().start_offset)).into_iter().rev() {
        let batch =
            Batch::validate(stored.plain().unwrap(), None).unwrap().sent_as(stored.sent_bytes);
        let copied =
            CopiedBatch::new(stored.first_offset, stored.timestamp, None, None, None, &batch);
        update.reshape.earlier.push(copied);
    }
    if std::mem::take(&mut update.rows.reset) {
        let offsets = update.rows.rows.iter().map(|row| row.offset).collect();
        update.reshape.rows_from = Some(Offset(0));
        update.reshape.kept = vec![KeptRows { range: Offset(0)..new.log().start_offset, offsets }];
    }
    update
}

#[track_caller]
fn assert_alike(old: &Site, new: &Site) {
    let observe = |site: &Site| {
        let log = site.log();
        let reader = site.group.state.reader().unwrap();
        let mut rows = reader
            .rows(&log, (&[], None), (usize::MAX, usize::MAX), Default::default())
            .unwrap()
            .rows;
        rows.retain(|row| !row.deleted);
        let by_time: Vec<_> =
            (0..10).map(|ms| reader.offset_for_record_time(&log, ms).unwrap()).collect();
        let totals = log.table.as_ref().map(|table| (table.keys, table.bytes, table.incomplete));
        (
            log.start_offset..log.next_offset,
            log.stored_bytes,
            log.sent_bytes.unwrap_or(log.stored_bytes),
            totals,
            by_time,
            rows,
            batches(site, log.next_offset),
        )
    };
    assert_eq!(observe(old), observe(new));
}

proptest! {
    #[test]
    fn a_copy_that_is_cut_at_its_fork_equals_its_new_source(
        kind in 0..3_u8, common in steps(), lost in steps(), won in steps(), later in steps(),
        level in prop::sample::select(&[FormatLevel::V0_9, FormatLevel::V0_10][..]),
    ) {
        let [mut old, mut new] = [kind; 2].map(|kind| site_at(level, kind));
        old.group.most_splits = 6;
        play(&mut old, &common, b"common");
        play(&mut new, &common, b"common");
        let fork = new.log().next_offset;
        let stored = old.log().incarnation;
        play(&mut old, &lost, b"lost");
        play(&mut new, &won, b"won");
        let mut runner = seal(&mut old);
        old.ok(runner.next(difference(&old, &new, fork)));
        old.settle();
        assert_alike(&old, &new);
        prop_assert_eq!(old.log().incarnation, stored);

        play(&mut new, &later, b"later");
        old.ok(runner.next(new.export(old.log().next_offset, false)));
        old.settle();
        assert_alike(&old, &new);
    }
}

#[test]
fn a_cut_rewinds_cursors_forgets_lost_appends_and_needs_a_fork_between_batches() {
    let mut old = site(0);
    old.ok(append(None, None));
    old.ok(append(None, Some(0)));
    let mut runner = seal(&mut old);
    old.group.set_cursor("ahead", 4, None);
    old.group.set_cursor("behind", 1, None);
    let shown = old.log().shown();
    let mut cut = runner
        .next(LogUpdate { continues: Some(shown), ..mirrors::update(mirrors::source(), &[]) });
    cut.logs[0].reshape.cut_at = Some(Offset(3));
    assert!(matches!(old.run(cut.clone()), Err(Refused::BadCopy { .. })));
    cut.logs[0].reshape.cut_at = Some(Offset(2));
    let mut without_fork = cut.clone();
    without_fork.logs[0].source.as_mut().unwrap().incarnation = shown;
    assert!(matches!(old.run(without_fork), Err(Refused::BadCopy { .. })));

    old.ok(cut);
    let cursors = old.group.state.reader().unwrap().cursors(&old.log(), None, 9).unwrap();
    assert_eq!(cursors.iter().map(|it| it.cursor.position.0).collect::<Vec<_>>(), [2, 1]);
    old.ok(change(LinkChange::Open { term: 3, epoch_floor: WriterEpoch(0) }));
    old.ok(append(None, Some(0)));
    assert_eq!(old.log().next_offset, Offset(4), "the lost append is no repetition");
}

#[test]
fn a_table_keeps_its_rows_while_it_is_refilled_and_remembers_how_far_it_is() {
    let write = |key| Step::Write(vec![(key, false)], None);
    let [mut old, mut new] = [1; 2].map(site);
    play(&mut old, &[write(0), write(1)], b"v");
    play(&mut new, &[write(0), write(1), write(2), write(3), Step::Keep(0)], b"v");
    let mut runner = seal(&mut old);
    let mut first = difference(&old, &new, Offset(2));
    first.rows = Rows { rows: vec![first.rows.rows[2].clone()], ..Rows::default() };
    first.reshape.rows_from = Some(Offset(2));
    old.ok(runner.next(first));
    let table = old.log().table.unwrap();
    let following = old.group.state.reader().unwrap().following(&old.log()).unwrap();
    assert_eq!((table.keys, table.incomplete, following.rows_copied), (3, true, Offset(3)));
}

#[test]
fn a_group_that_repeats_a_term_and_an_index_has_not_passed_the_same_point() {
    let [first, second] = [1, 2].map(|downtime_ms| {
        let mut site = site(0);
        site.wait(downtime_ms);
        site.group.elect();
        site.ok(append(None, None));
        site
    });
    let first = first.group.state.reader().unwrap();
    let second = second.group.state.reader().unwrap();
    let point = first.history_point().unwrap();
    assert_eq!(second.applied(), Some(point.at));
    assert!(first.has_passed(point).unwrap() && !second.has_passed(point).unwrap());
}

#[test]
fn replicas_on_the_two_sides_of_a_cut_recognize_each_other() {
    let [mut behind, mut ahead, mut source] = [0; 3].map(site);
    let write = [Step::Write(vec![(1, false)], None)];
    play(&mut behind, &write, b"lost");
    play(&mut ahead, &write, b"lost");
    source.wait(1);
    play(&mut source, &write, b"won");
    seal(&mut behind);
    let mut runner = seal(&mut ahead);
    ahead.ok(runner.next(difference(&ahead, &source, Offset(0))));

    let log = ahead.log().incarnation;
    let behind = behind.group.state.reader().unwrap();
    let ahead = ahead.group.state.reader().unwrap();
    let key = behind.key_of_cuts(log).unwrap().unwrap();
    let row_ahead = &ahead.other_rows(&key, 0).unwrap()[0];
    assert!(behind.lacks_cut_in(row_ahead).unwrap());
    assert!(!ahead.lacks_cut_in(row_ahead).unwrap());
    assert!(behind.applied().unwrap().index < ahead.last_cut(log).unwrap());

    let range = LogRange { log, offsets: Offset(0)..Offset(1) };
    let lost = &behind.batch_rows(&range, 0).unwrap()[0];
    assert!(ahead.is_from_another_fork(lost).unwrap());
    assert!(!behind.is_from_another_fork(lost).unwrap());
}
