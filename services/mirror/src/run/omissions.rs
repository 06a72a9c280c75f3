//! What a lane holds back while groups of the target are missing, or logs are refused or damaged. No I/O.
//!
//! A cursor may stand for records in a missing group. So once a lane has left out a log, its cursors
//! stay behind too, and its logs are `partial`, as during a long cut. The next run sends every state
//! and cursor again, which clears the marks.

use crate::packer::Request;

#[derive(Default)]
pub(super) struct Omissions {
    /// Logs were left out, so the source must get no confirmation.
    pub logs: bool,
    /// Cursors of available groups were left out, so the cuts prove no age there.
    pub cursors: bool,
}

impl Omissions {
    /// Removes what must not be sent from the parts of a cut.
    pub fn filter(&mut self, missing_groups: &[u32], parts: &mut [&mut Vec<Request>]) {
        for requests in &mut *parts {
            let before = requests.len();
            requests.retain(|(group, _)| !missing_groups.contains(group));
            self.logs |= requests.len() < before;
        }
        if !self.logs {
            return;
        }
        let requests = parts.iter_mut().flat_map(|requests| requests.iter_mut());
        let updates: Vec<_> = requests.flat_map(|(_, updates)| updates).collect();
        self.cursors |= updates.iter().any(|update| !update.cursors.is_empty());
        for update in updates.into_iter().filter(|update| self.cursors && update.state.is_some()) {
            update.cursors.clear();
            update.reset_cursors = false;
            update.partial = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::copy::{CursorState, LogState, LogUpdate};

    use super::*;

    fn with_cursor(group: u32) -> Vec<Request> {
        let state = Some(LogState::default());
        let cursors = vec![CursorState::default()];
        vec![(group, vec![LogUpdate { state, cursors, ..LogUpdate::default() }])]
    }

    #[test]
    fn cursors_travel_only_until_a_log_is_left_out() {
        let mut omitted = Omissions::default();
        let mut available = with_cursor(1);
        omitted.filter(&[2], &mut [&mut available]);
        assert_eq!(available, with_cursor(1));

        let mut missing = with_cursor(2);
        omitted.filter(&[2], &mut [&mut available, &mut missing]);
        assert!(missing.is_empty() && omitted.logs && omitted.cursors);
        let (_, updates) = &available[0];
        assert!(updates[0].partial && updates[0].cursors.is_empty());
    }
}
