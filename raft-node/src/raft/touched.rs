//! Which logs have changed since an export's last cut, so that the next cut need not compare all of them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;
use quorate_state_machine::{apply::ApplyItem, change::Touched, types::LogIndex, view::Writes};

/// With more changes than this, comparing all logs costs little more.
const MAX_TOUCHED: usize = 16 * 1024;

/// The changes for one export. Apply adds to it for as long as it exists.
pub struct Journal(Arc<Mutex<Entries>>);

#[derive(Default)]
struct Entries {
    /// Each with the last entry that changed it.
    touched: BTreeMap<Touched, LogIndex>,
    /// No change is missing after the first of these entries and up to the second. `None`: nothing is known.
    complete: Option<(LogIndex, LogIndex)>,
}

/// The journals of a group.
#[derive(Default)]
pub(super) struct Journals(Vec<Weak<Mutex<Entries>>>);

impl Journals {
    /// `applied`: the last entry that was passed to [`Self::applied`], if any.
    pub(super) fn open(&mut self, applied: Option<LogIndex>) -> Journal {
        let entries = Entries { complete: applied.map(|at| (at, at)), ..Entries::default() };
        let journal = Arc::new(Mutex::new(entries));
        self.0.retain(|journal| journal.strong_count() > 0);
        self.0.push(Arc::downgrade(&journal));
        Journal(journal)
    }

    pub(super) fn applied(&mut self, items: &[ApplyItem], writes: &Writes) {
        let (Some(first), Some(last)) = (items.first(), items.last()) else { return };
        let (before, last) = (LogIndex(first.at.index.0.saturating_sub(1)), last.at.index);
        self.0.retain(|journal| {
            let Some(journal) = journal.upgrade() else { return false };
            let mut entries = journal.lock();
            entries.touched.extend(writes.0.iter().filter_map(Touched::by).map(|log| (log, last)));
            entries.complete = Some((entries.complete.map_or(before, |(after, _)| after), last));
            if entries.touched.len() > MAX_TOUCHED {
                *entries = Entries::default();
            }
            true
        });
    }

    /// The state was replaced by another one.
    pub(super) fn reset(&self) {
        self.0
            .iter()
            .filter_map(Weak::upgrade)
            .for_each(|journal| *journal.lock() = Entries::default());
    }
}

impl Journal {
    /// At least all that the entries after `after` and up to `to` have changed; `None` if that is not known. The next
    /// call must begin at `to`.
    #[must_use]
    pub fn take(&self, after: Option<LogIndex>, to: LogIndex) -> Option<Vec<Touched>> {
        let mut entries = self.0.lock();
        let covers = |(first, last): (LogIndex, LogIndex)| Some(first) <= after && to <= last;
        let touched =
            entries.complete.is_some_and(covers).then(|| entries.touched.keys().cloned().collect());
        entries.touched.retain(|_, at| *at > to);
        touched
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::{
        keys,
        types::{LogName, LogPoint, Term},
        view::Write,
    };

    use super::*;

    fn delete(journals: &mut Journals, index: u64, log: &str) {
        let item = ApplyItem {
            at: LogPoint { term: Term(1), index: LogIndex(index) },
            ..Default::default()
        };
        journals.applied(&[item], &Writes(vec![Write::Delete(keys::log(log))]));
    }

    #[test]
    fn a_journal_names_every_change_or_says_that_it_cannot() {
        let logs = |names: &[&str]| {
            Some(names.iter().map(|n| Touched::Log(LogName::new(n).unwrap())).collect())
        };
        let mut journals = Journals::default();
        let journal = journals.open(Some(LogIndex(4)));
        let take = |after: u64, to| journal.take(Some(LogIndex(after)), LogIndex(to));
        assert_eq!(take(3, 4), None, "it was opened later");
        delete(&mut journals, 5, "a");
        delete(&mut journals, 6, "b");
        assert_eq!(take(4, 5), logs(&["a", "b"]));
        assert_eq!(take(5, 6), logs(&["b"]), "b changed after the view of the last cut");
        assert_eq!(take(6, 7), None, "the view is ahead of the journal");
        journals.reset();
        delete(&mut journals, 21, "c");
        assert_eq!(take(7, 21), None, "a snapshot has brought other changes");
        delete(&mut journals, 22, "d");
        assert_eq!(take(21, 22), logs(&["d"]));
    }
}
