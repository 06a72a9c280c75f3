//! Passes on to a consumer's program which records it has missed, each of them once.

use std::{collections::VecDeque, ops::Range};

use super::builder::Callback;
use crate::cursors::Missed;

/// Reports that are remembered. An older one may be passed on twice.
const REMEMBERED: usize = 64;

/// Gets each report at once.
pub(super) type OnMissed = Callback<dyn Fn(&Missed) + Send + Sync>;

#[derive(Default)]
pub(super) struct MissedRecords {
    on_missed: Option<OnMissed>,
    unreported: Option<Missed>,
    /// Passed on already, in order. Claims repeat them, with whatever is trimmed later, until something is
    /// acknowledged.
    counted: VecDeque<Missed>,
}

fn has_no_holes(missed: &Missed) -> bool {
    missed.records == missed.offsets.end - missed.offsets.start
}

impl MissedRecords {
    pub(super) fn new(on_missed: Option<OnMissed>) -> Self {
        Self { on_missed, ..Self::default() }
    }

    pub(super) fn take(&mut self) -> Option<Missed> {
        self.unreported.take()
    }

    /// Notes what the answer to a claim reports.
    pub(super) fn claimed(&mut self, missed: Option<Missed>) {
        let counted = std::mem::replace(&mut self.counted, missed.iter().cloned().collect());
        let Some(all) = missed else { return };
        let (Range { start, end }, mut new) = (all.offsets.clone(), all.clone());
        for old in counted {
            let within = start <= old.offsets.start && old.offsets.end <= end;
            // Otherwise the old records may be in a hole of the new report.
            if within && (has_no_holes(&all) || old.offsets.start == start) {
                new.records = new.records.saturating_sub(old.records);
                if old.offsets.start == new.offsets.start && has_no_holes(&old) {
                    new.offsets.start = old.offsets.end;
                }
            }
        }
        self.add(new);
    }

    /// Notes records of an ordered cursor that were trimmed after they were claimed.
    pub(super) fn skipped(&mut self, offsets: Range<u64>) {
        let new = Missed { records: offsets.end - offsets.start, offsets };
        if self.counted.len() == REMEMBERED {
            self.counted.pop_front();
        }
        self.counted.push_back(new.clone());
        self.add(new);
    }

    fn add(&mut self, new: Missed) {
        if new.records > 0 {
            if let Some(Callback(on_missed)) = &self.on_missed {
                on_missed(&new);
            }
            self.unreported = self.take().into_iter().chain([new]).reduce(Missed::and);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_claims_repeat_is_counted_once() {
        let of = |offsets, records| Some(Missed { offsets, records });
        let mut missed = MissedRecords::default();
        missed.skipped(2..4);
        missed.skipped(4..5);
        missed.claimed(of(2..5, 3));
        assert_eq!(missed.take(), of(2..5, 3));
        missed.claimed(of(2..5, 3));
        assert_eq!(missed.take(), None);
        missed.claimed(of(2..7, 5));
        missed.claimed(of(10..11, 1));
        assert_eq!(missed.take(), of(5..11, 3));
        // With records around them, and between them, that were with other workers.
        missed.claimed(of(0..20, 4));
        assert_eq!(missed.take(), of(0..20, 4));
        missed.claimed(of(0..20, 6));
        assert_eq!(missed.take(), of(0..20, 2));
    }
}
