//! Compares which logs exist, and their ends, settings and cursors.
//!
//! The mirror's view is from between two views of the source. So it must have whatever is the same
//! in both, and an offset that has moved must lie between them.

use std::collections::BTreeSet;

use quorate_client::{LogInfo, copy::CursorState};
use quorate_proto::reserved::is_retry_page;
use quorate_proto::v1::{Cleanup, CleanupPolicy, TableLimits};

use super::{
    super::inventory::{Inventory, Log},
    Comparison, Difference,
};

const BEHIND: &str = "the mirror has not caught up, so only what it has was compared";
const NOT_COPIED: &str =
    "it has not been copied from this source yet; check that a runner is running";

/// The offset below which two logs should have the same records. `None`: they are unrelated.
pub fn common_until(one: &LogInfo, other: &LogInfo) -> Option<u64> {
    one.line().agrees_until(other.line())
}

pub(super) fn compare(views: [&Inventory; 3], has_caught_up: bool, found: &mut Comparison) {
    let names: BTreeSet<&String> = views.iter().flat_map(|logs| logs.keys()).collect();
    for name in names {
        found.logs += 1;
        let [before, copy, after] = views.map(|logs| logs.get(name));
        let incarnation = |log: Option<&Log>| log.map(|log| log.info.incarnation);
        if incarnation(before) != incarnation(after) {
            continue;
        }
        let mut lag = Vec::new();
        let difference = |kind, offset, what| Difference { log: name.clone(), kind, offset, what };
        let mut note = |kind: &'static str, offset: Option<u64>, what: String| {
            lag.push(difference(kind, offset, what));
        };
        match (before.zip(after), copy) {
            (None, _) => {
                let number = incarnation(copy).unwrap_or_default();
                note("log", None, format!("only the mirror has it, with incarnation {number}"));
            }
            (_, None) => note("log", None, "the mirror lacks it".into()),
            (Some((before, after)), Some(copy)) => match common_until(&after.info, &copy.info) {
                None => note("log", None, "the mirror has another log of this name".into()),
                Some(fork) if copy.info.next_offset > fork.min(after.info.next_offset) => {
                    let end = fork.min(after.info.next_offset);
                    let what = format!(
                        "from offset {end} on, the mirror has records that the source lacks"
                    );
                    found.certain.push(difference("records", Some(end), what));
                }
                Some(_) => {
                    found.cursors +=
                        before.cursors.keys().filter(|name| !is_retry_page(name)).count() as u64;
                    compare_log([before, copy, after], &mut note);
                }
            },
        }
        if has_caught_up {
            found.suspected.extend(lag);
        } else if !lag.is_empty() {
            found.unverified.insert(name.clone(), BEHIND);
        }
    }
}

/// Nothing is copied after a promotion, so lag doesn't explain a log that only the old site has.
pub(super) fn before_rejoin(originals: &Inventory, copies: &Inventory, found: &mut Comparison) {
    for (name, copy) in copies {
        if originals.get(name).is_none_or(|log| common_until(&log.info, &copy.info).is_none()) {
            found.unverified.remove(name);
            let what = "the old site has this log, and the source lacks it".to_owned();
            found.certain.push(Difference { log: name.clone(), kind: "log", offset: None, what });
        }
    }
}

/// After a rejoin, a copy keeps its old incarnation until a runner reaches it.
pub(super) fn before_copying(originals: &Inventory, copies: &Inventory, found: &mut Comparison) {
    for (name, copy) in copies {
        if originals.get(name).is_some_and(|log| log.info.incarnation != copy.info.incarnation) {
            found.certain.retain(|difference| difference.log != *name);
            found.unverified.insert(name.clone(), NOT_COPIED);
        }
    }
}

fn compare_log(logs: [&Log; 3], note: &mut dyn FnMut(&'static str, Option<u64>, String)) {
    let [before, copy, after] = logs;
    let end = copy.info.next_offset;
    if end < before.info.next_offset {
        note("records", Some(end), format!("the mirror lacks the records from offset {end} on"));
    }
    let settings = [
        ("read level", differs(logs.map(|log| log.info.read_level))),
        ("retention", differs(logs.map(|log| log.info.retention))),
        ("writer epoch", differs(logs.map(|log| log.info.writer_epoch))),
        ("archive reads", differs(logs.map(|log| log.info.archive_reads))),
        ("attributes", differs(logs.map(|log| &log.info.attributes))),
        ("owner", differs(logs.map(|log| &log.owner))),
        ("table limits", differs(logs.map(|log| table_limits(&log.info)))),
    ];
    for (setting, _) in settings.iter().filter(|(_, differs)| *differs) {
        note("settings", None, format!("the sites differ in its {setting}"));
    }
    // Cursors that only the mirror has are its own.
    for (name, first) in &before.cursors {
        let Some(last) = after.cursors.get(name) else { continue };
        // A page of retries may move in both directions, and be empty in between.
        if is_retry_page(name) && first != last {
            continue;
        }
        let Some(copied) = copy.cursors.get(name) else {
            note("cursor", None, format!("the mirror lacks cursor {name:?}"));
            continue;
        };
        let cursors = [first, copied, last];
        let passed = first.offset.min(last.offset)..=first.offset.max(last.offset);
        if !passed.contains(&copied.offset) {
            let what = format!(
                "cursor {name:?} is at offset {} at the source, and {} at the mirror",
                last.offset, copied.offset
            );
            note("cursor", None, what);
        } else if first == last && differs(cursors.map(essence)) {
            note("cursor", None, format!("the state of cursor {name:?} differs"));
        }
    }
}

fn differs<T: PartialEq>([before, copy, after]: [T; 3]) -> bool {
    before == after && copy != before
}

/// Without the progress of the cleanup, which each site makes for itself.
fn table_limits(log: &LogInfo) -> Option<TableLimits> {
    let limits = log.table?.limits.unwrap_or_default();
    let cleanup = limits.cleanup.filter(|cleanup| cleanup.policy() != CleanupPolicy::Compact);
    Some(TableLimits { cleanup: cleanup.map(|it| Cleanup { first_offset: 0, ..it }), ..limits })
}

/// A cursor without what concerns claims. A copy joins the spans that only claims keep apart.
fn essence(cursor: &CursorState) -> CursorState {
    let mut delivered = cursor.delivered.clone();
    delivered.iter_mut().for_each(|span| span.deliveries = 0);
    delivered.reverse();
    delivered.dedup_by_key(|span| span.acknowledged);
    CursorState {
        mode: cursor.mode,
        delivered: delivered.into_iter().skip_while(|span| !span.acknowledged).collect(),
        state: cursor.state.clone(),
        hold: cursor.hold,
        dead_letters: cursor.dead_letters,
        committed_offset: cursor.committed_offset,
        ..CursorState::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn site(next_offset: u64, offset: u64, owner: &str) -> Inventory {
        let log = Log {
            info: LogInfo { next_offset, ..LogInfo::default() },
            cursors: [("c".to_owned(), CursorState { offset, ..CursorState::default() })].into(),
            owner: owner.to_owned(),
            ..Log::default()
        };
        [("a".to_owned(), log)].into()
    }

    #[test]
    fn the_mirror_may_be_anywhere_between_two_views_of_its_source() {
        for (copy, expected) in [
            (site(10, 3, "x"), None),
            (site(15, 8, "x"), None),
            (site(9, 3, "x"), Some(("records", Some(9)))),
            (site(21, 3, "x"), Some(("records", Some(20)))),
            (site(15, 2, "x"), Some(("cursor", None))),
            (site(15, 3, "y"), Some(("settings", None))),
            (Inventory::new(), Some(("log", None))),
        ] {
            let mut found = Comparison::default();
            compare([&site(10, 3, "x"), &copy, &site(20, 8, "x")], true, &mut found);
            let first = found.certain.iter().chain(&found.suspected).next();
            assert_eq!(first.map(|it| (it.kind, it.offset)), expected);
        }
    }
}
