//! Adds up the records that a consumer has missed, until its program asks for them.

use std::ops::Range;

use crate::cursors::Missed;

#[derive(Default)]
pub(super) struct MissedRecords {
    unreported: Option<Missed>,
    /// Counted already. Claims repeat it, with whatever goes later, until something is acknowledged.
    counted: Option<Missed>,
}

impl MissedRecords {
    pub(super) fn take(&mut self) -> Option<Missed> {
        self.unreported.take()
    }

    /// Notes what the answer to a claim reports.
    pub(super) fn claimed(&mut self, missed: Option<Missed>) {
        let counted = std::mem::replace(&mut self.counted, missed.clone());
        let Some(mut new) = missed else { return };
        if let Some(old) = counted
            && old.offsets.start == new.offsets.start
            && old.offsets.end <= new.offsets.end
        {
            new.offsets.start = old.offsets.end;
            new.records = new.records.saturating_sub(old.records);
        }
        self.add(new);
    }

    /// Notes records that went after they were claimed, and that the next claim may report again.
    pub(super) fn skipped(&mut self, offsets: Range<u64>) {
        self.claimed(Some(Missed { records: offsets.end - offsets.start, offsets }));
    }

    /// The same for records that the consumer acknowledges instead.
    pub(super) fn acknowledged(&mut self, offsets: Range<u64>) {
        self.add(Missed { records: offsets.end - offsets.start, offsets });
    }

    fn add(&mut self, new: Missed) {
        if new.records > 0 {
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
        missed.skipped(2..5);
        missed.claimed(of(2..5, 3));
        assert_eq!(missed.take(), of(2..5, 3));
        missed.claimed(of(2..5, 3));
        assert_eq!(missed.take(), None);
        missed.claimed(of(2..7, 5));
        missed.claimed(of(10..11, 1));
        assert_eq!(missed.take(), of(5..11, 3));
    }
}
