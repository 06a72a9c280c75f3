//! How a table's rows are passed on.

use quorate_client::copy::LogState;
use quorate_proto::v1::{Record, Row, StoredBatch, TableInfo};

use super::*;

const SMALL: Sizes = Sizes { held: 15_000, request: 2_500, atomic: 20_000 };
const START: u64 = 1000;

fn table(incomplete: bool, records: u64) -> LogInfo {
    let (name, table) = ("t".to_owned(), Some(TableInfo { incomplete, ..TableInfo::default() }));
    let (start_offset, next_offset) = (START, START + records);
    LogInfo { name, incarnation: 1, start_offset, next_offset, table, ..LogInfo::default() }
}

fn change() -> LogChange {
    LogChange { name: "t".to_owned(), incarnation: 1, ..LogChange::default() }
}

fn first(info: LogInfo, reset: bool) -> LogChange {
    let state = Some(LogState { info: Some(info), fingerprint: 1, ..LogState::default() });
    LogChange { state, rows: reset.then(|| Rows { reset, ..Rows::default() }), ..change() }
}

/// The changes of an export for a caller that lacks the trimmed records.
fn cut(rows: u64, batches: u64) -> Vec<LogChange> {
    let mut changes = vec![first(table(false, batches), true)];
    changes.extend((0..rows).map(|offset| {
        let record = Some(Record { value: vec![0; 300].into(), ..Record::default() });
        let rows = vec![Row { record, offset, timestamp_ms: 0 }];
        LogChange { rows: Some(Rows { rows, ..Rows::default() }), ..change() }
    }));
    changes.extend((START..START + batches).map(|first_offset| {
        let batch = vec![0; 300].into();
        let batch = StoredBatch { first_offset, count: 1, batch, ..StoredBatch::default() };
        LogChange { batches: vec![batch], ..change() }
    }));
    changes.push(LogChange { rows: Some(Rows { complete: true, ..Rows::default() }), ..change() });
    changes
}

/// What the target does, in order.
fn steps<'a>(updates: impl Iterator<Item = (&'a Option<Rows>, &'a [StoredBatch])>) -> Vec<String> {
    let mut steps = Vec::new();
    for (rows, batches) in updates {
        let Rows { reset, rows, complete } = rows.clone().unwrap_or_default();
        steps.extend(reset.then(|| "reset".to_owned()));
        steps.extend(rows.iter().map(|row| format!("row {}", row.offset)));
        steps.extend(batches.iter().map(|batch| format!("batch {}", batch.first_offset)));
        steps.extend(complete.then(|| "complete".to_owned()));
    }
    steps
}

#[test]
fn rows_keep_their_order_in_bounded_requests_and_an_interrupted_cut_asks_for_them_again() {
    for (rows, batches) in [(0, 0), (3, 2), (0, 70), (70, 0), (70, 70)] {
        let changes = cut(rows, batches);
        let wanted = steps(changes.iter().map(|change| (&change.rows, &change.batches[..])));
        for (taken, at_once) in (0..=changes.len()).flat_map(|taken| [(taken, 1), (taken, 200)]) {
            let mut packer = Packer { sizes: SMALL, ..Packer::new(Layout::new(1, 0), []) };
            let mut requests = Vec::new();
            for some in changes[..taken].chunks(at_once) {
                requests.extend(packer.add(some.to_vec()));
                let held: Vec<_> = packer.pending.values().cloned().collect();
                assert!(bytes(&held) <= SMALL.held + LOG_BYTES);
            }
            if taken == changes.len() {
                requests.extend(packer.finish().concat());
            }
            assert!(requests.iter().all(|(_, updates)| bytes(updates) <= SMALL.atomic));
            let updates = requests.iter().flat_map(|(_, updates)| updates);
            let sent = steps(updates.map(|update| (&update.rows, &update.batches[..])));
            assert!(wanted.starts_with(&sent) && (taken < changes.len() || sent == wanted));

            let next = START + sent.iter().filter(|step| step.starts_with("batch")).count() as u64;
            let known = packer.restart().pop().map(|log| (log.next_offset, log.lacks_rows));
            assert_eq!(known, (!sent.is_empty()).then_some((next, sent != wanted)), "{sent:?}");
        }
    }
}

#[test]
fn whether_rows_are_lacking_depends_on_the_copy_and_not_on_the_source() {
    let lacks_after = |copy: bool, change: LogChange| {
        let mut packer = Packer::new(Layout::new(1, 0), [known_log(&table(copy, 0))]);
        assert!(packer.add(vec![change]).is_empty());
        assert_eq!(packer.finish().concat().len(), 1);
        packer.restart()[0].lacks_rows
    };
    assert!(!lacks_after(false, first(table(true, 0), false)));
    assert!(lacks_after(false, first(table(true, 0), true)));
    assert!(lacks_after(true, first(table(false, 0), false)));
    let replaced = LogInfo { incarnation: 2, start_offset: 0, ..table(false, 0) };
    assert!(!lacks_after(true, first(replaced, false)));
}
