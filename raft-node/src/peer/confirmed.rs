//! What a peer has confirmed to this leader, to notice when it loses some of it.
//!
//! Within one term a follower's log only grows: an entry that it has confirmed is on its disk. If
//! it answers a later request with a conflict at such an entry, its disk has lost durable data. openraft would
//! then send the same entries again without a pause, on the thread that all groups share; and
//! filling the gap would hide that a voter may have lost votes.

use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

#[derive(Debug, Default)]
struct State {
    /// The highest term of a request.
    term: u64,
    /// The highest index confirmed in that term.
    index: Option<u64>,
    /// A loss was reported in this term.
    reported: bool,
}

/// What one peer has confirmed of one group. Shared by all clones.
#[derive(Clone, Debug, Default)]
pub(super) struct Confirmed(Arc<Mutex<State>>);

/// What was known when a request was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked {
    term: u64,
    /// The reply of an abandoned session can arrive after later confirmations, and says nothing
    /// about those.
    confirmed: Option<u64>,
}

/// A peer lacks what it had confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lost {
    /// The highest index that it had confirmed.
    pub confirmed: u64,
    /// Seen for the first time in this term.
    pub first: bool,
}

impl Confirmed {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }

    /// To be called when a request is sent. Between two terms the peer may have followed another
    /// leader, so what it confirmed in an earlier one may legitimately be gone.
    pub fn request(&self, term: u64) -> Asked {
        let mut state = self.state();
        if state.term < term {
            *state = State { term, ..State::default() };
        }
        Asked { term, confirmed: state.index.filter(|_| state.term == term) }
    }

    /// The peer has confirmed everything up to `index`, in reply to a request. Replies of
    /// earlier terms don't count. They can still arrive, because openraft reads a closed session to its end.
    pub fn matches(&self, asked: Asked, index: u64) {
        let mut state = self.state();
        if state.term == asked.term {
            state.index = state.index.max(Some(index));
        }
    }

    /// The peer has reported a conflict at `index`, in reply to a request.
    ///
    /// # Errors
    /// [`Lost`] if it had confirmed this entry before that request.
    pub fn conflicts(&self, asked: Asked, index: u64) -> Result<(), Lost> {
        let mut state = self.state();
        match asked.confirmed {
            Some(confirmed) if state.term == asked.term && index <= confirmed => {
                let first = !std::mem::replace(&mut state.reported, true);
                Err(Lost { confirmed, first })
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_confirmed_in_this_term_must_stay() {
        let confirmed = Confirmed::default();
        let conflicts = |term, index| confirmed.conflicts(confirmed.request(term), index);
        let matches = |term, index| confirmed.matches(confirmed.request(term), index);
        // openraft looks for the last entry that both logs have.
        assert_eq!(conflicts(3, 50), Ok(()));
        matches(3, 20);
        assert_eq!(conflicts(3, 35), Ok(()));
        matches(3, 30);
        matches(3, 25);
        assert_eq!(conflicts(3, 31), Ok(()));
        assert_eq!(conflicts(3, 30), Err(Lost { confirmed: 30, first: true }));
        assert_eq!(conflicts(3, 7), Err(Lost { confirmed: 30, first: false }));
        assert_eq!(conflicts(3, 30), Err(Lost { confirmed: 30, first: false }));
        // It may have followed another leader with other entries.
        assert_eq!(conflicts(5, 30), Ok(()));
    }

    #[test]
    fn a_late_reply_of_an_earlier_term_does_not_count() {
        let confirmed = Confirmed::default();
        confirmed.matches(confirmed.request(3), 40);
        let late = confirmed.request(3);
        confirmed.request(5);
        confirmed.matches(late, 50);
        assert_eq!(confirmed.conflicts(confirmed.request(5), 40), Ok(()));
        confirmed.matches(confirmed.request(5), 60);
        assert_eq!(confirmed.conflicts(late, 35), Ok(()));
    }

    #[test]
    fn a_conflict_from_before_a_confirmation_is_no_loss() {
        let confirmed = Confirmed::default();
        let abandoned = confirmed.request(1);
        confirmed.matches(confirmed.request(1), 7);
        assert_eq!(confirmed.conflicts(abandoned, 0), Ok(()));
    }
}
