//! The state of a group's log without its entries, and how frames change it. The sync thread and
//! recovery both use this code, so that they agree.

use super::frame::{Frame, Kind};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VoteRecord {
    pub term: u64,
    /// The candidate.
    pub node: u64,
    /// Whether a quorum has granted it.
    pub committed: bool,
}

/// (term, index).
pub type Point = (u64, u64);

/// A group's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupLogState {
    /// The last vote saved.
    pub vote: Option<VoteRecord>,
    /// The last entry that was purged.
    pub purged: Option<Point>,
    /// The last entry; the last purged one if the log is empty.
    pub last: Option<Point>,
    /// The last commit point saved.
    pub committed: Option<Point>,
}

/// How an entry's frame relates to the log so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryIs {
    /// It is the next entry.
    Next,
    /// It is a copy of an earlier entry, from an old segment.
    Copy,
}

impl GroupLogState {
    /// The lowest index that an entry can have.
    #[must_use]
    pub fn first_index(&self) -> u64 {
        self.purged.map_or(0, |(_, index)| index + 1)
    }

    /// The index of the next entry; `None` if the log was never used. Its first entry may have any
    /// index.
    #[must_use]
    pub fn next_index(&self) -> Option<u64> {
        self.last.map(|(_, index)| index + 1)
    }

    /// Classifies the frame of the entry at `index`.
    ///
    /// # Errors
    /// There is a gap before the entry.
    pub fn classify(&self, index: u64) -> Result<EntryIs, &'static str> {
        match self.next_index() {
            None => Ok(EntryIs::Next),
            Some(next) if index == next => Ok(EntryIs::Next),
            Some(next) if index < next => Ok(EntryIs::Copy),
            Some(_) => Err("there is a gap before an entry"),
        }
    }

    /// Lowers the commit point to the last entry. After a crash it may be higher: other replicas
    /// can commit entries before they are on this disk.
    pub fn trust_committed_up_to_last(&mut self) {
        let last = self.last;
        self.committed = self.committed.zip(last).map(|(c, l)| if c.1 > l.1 { l } else { c });
    }

    /// Panics unless the sync thread may write `frame` in this state. Recovery doesn't call this,
    /// because it reports bad frames as damage.
    pub(super) fn assert_accepts(&self, frame: &Frame) {
        let index = frame.index;
        match frame.kind {
            Kind::Entry => {
                assert!(self.classify(index).is_ok(), "entries are written without gaps")
            }
            Kind::Truncate => {
                assert!(index >= self.first_index(), "a truncation stops at the purge point");
                assert!(index <= self.next_index().unwrap_or(0), "a truncation adds no entries");
            }
            Kind::Purge => assert!(index + 1 >= self.first_index(), "the purge point never falls"),
            Kind::Vote | Kind::Committed | Kind::Drop => {}
        }
    }

    /// Applies a frame.
    pub fn follow(&mut self, frame: &Frame) {
        match frame.kind {
            Kind::Entry => {
                if self.next_index().is_none_or(|next| next == frame.index) {
                    self.last = Some((frame.term, frame.index));
                }
            }
            Kind::Vote => {
                self.vote = Some(VoteRecord {
                    term: frame.term,
                    node: frame.index,
                    committed: frame.entry_kind != 0,
                });
            }
            Kind::Truncate => {
                self.last = frame.index.checked_sub(1).map(|kept| (frame.term, kept));
            }
            Kind::Purge => {
                let point = (frame.term, frame.index);
                self.purged = Some(point);
                if self.last.is_none_or(|(_, last)| last <= frame.index) {
                    self.last = Some(point);
                }
            }
            Kind::Drop => *self = Self::default(),
            Kind::Committed => self.committed = Some((frame.term, frame.index)),
        }
    }
}
