//! What a peer has confirmed to this leader, to notice when it loses some of it.
//!
//! Within one term a follower's log only grows: an entry that it has confirmed is on its disk. If
//! it reports a conflict at such an entry later, its disk has lost durable data. openraft would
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
    pub fn request(&self, term: u64) {
        let mut state = self.state();
        if state.term < term {
            *state = State { term, ..State::default() };
        }
    }

    /// The peer has confirmed everything up to `index`, in reply to a request of `term`. Replies of
    /// earlier terms don't count. They can still arrive, because openraft reads a closed session to its end.
    pub fn matches(&self, term: u64, index: u64) {
        let mut state = self.state();
        if state.term == term {
            state.index = state.index.max(Some(index));
        }
    }

    /// The peer has reported a conflict at `index`, in reply to a request of `term`.
    ///
    /// # Errors
    /// [`Lost`] if it had confirmed this entry.
    pub fn conflicts(&self, term: u64, index: u64) -> Result<(), Lost> {
        let mut state = self.state();
        match state.index {
            Some(confirmed) if state.term == term && index <= confirmed => {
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
        confirmed.request(3);
        // openraft looks for the last entry that both logs have.
        assert_eq!(confirmed.conflicts(3, 50), Ok(()));
        confirmed.matches(3, 20);
        assert_eq!(confirmed.conflicts(3, 35), Ok(()));
        confirmed.matches(3, 30);
        confirmed.matches(3, 25);
        assert_eq!(confirmed.conflicts(3, 31), Ok(()));
        assert_eq!(confirmed.conflicts(3, 30), Err(Lost { confirmed: 30, first: true }));
        assert_eq!(confirmed.conflicts(3, 7), Err(Lost { confirmed: 30, first: false }));
        confirmed.request(3);
        assert_eq!(confirmed.conflicts(3, 30), Err(Lost { confirmed: 30, first: false }));
        // It may have followed another leader with other entries.
        confirmed.request(5);
        assert_eq!(confirmed.conflicts(5, 30), Ok(()));
    }

    #[test]
    fn a_late_reply_of_an_earlier_term_does_not_count() {
        let confirmed = Confirmed::default();
        confirmed.request(3);
        confirmed.request(5);
        confirmed.matches(3, 50);
        assert_eq!(confirmed.conflicts(5, 40), Ok(()));
        confirmed.matches(5, 60);
        assert_eq!(confirmed.conflicts(3, 55), Ok(()));
    }
}
