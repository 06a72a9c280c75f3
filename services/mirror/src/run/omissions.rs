//! What a lane holds back while groups of the target are missing, or logs are refused or damaged. No I/O.
//!
//! A cursor may stand for records in a log that was left out. After a promotion, its worker would not
//! produce them again. So such cursors stay behind too, and their logs are `partial`, as during a long
//! cut. The next run sends every state and cursor again, which clears the marks.

use quorate_client::copy::LogUpdate;
use quorate_proto::route::Layout;

use super::ties::Ties;
use crate::packer::Request;

pub(super) struct Omissions {
    /// Logs were left out, so the source must get no confirmation.
    pub logs: bool,
    /// Which cursors of available groups were left out, and why. The cuts then prove no age there.
    pub cursors: Option<String>,
    /// `None` if they are unknown, so that any cursor may depend on any log.
    ties: Option<Ties>,
}

impl Omissions {
    /// Nothing is left out yet.
    pub fn new(source_has_ties: bool) -> Self {
        Self { logs: false, cursors: None, ties: source_has_ties.then(Ties::default) }
    }

    /// For cuts that lack some logs, and with them the ties that those logs hold.
    pub fn of_unfinished_cuts() -> Self {
        let why = "all cursors, because some logs are refused or damaged";
        Self { logs: true, cursors: Some(why.to_owned()), ties: None }
    }

    /// Removes what must not be sent from the parts of a cut. Cursors are in a cut's last parts, so
    /// all of its ties are known by then.
    pub fn filter(&mut self, layout: Layout, missing: &[u32], parts: &mut [&mut Vec<Request>]) {
        if missing.is_empty() && !self.logs {
            return;
        }
        for requests in &mut *parts {
            for update in requests.iter().flat_map(|(_, updates)| updates) {
                self.note_ties(update, |log| missing.contains(&layout.group_of(log)));
            }
            let before = requests.len();
            requests.retain(|(group, _)| !missing.contains(group));
            self.logs |= requests.len() < before;
        }
        let requests = parts.iter_mut().flat_map(|requests| requests.iter_mut());
        let mut updates: Vec<_> = requests.flat_map(|(_, updates)| updates).collect();
        updates.retain(|update| update.state.is_some() && self.is_dependent(&update.name));
        if self.cursors.is_none() {
            let Some(first) = updates.iter().find(|update| !update.cursors.is_empty()) else {
                return;
            };
            self.cursors = Some(self.explain(&first.name));
        }
        for update in updates {
            update.cursors.clear();
            update.reset_cursors = false;
            update.partial = true;
        }
    }

    fn note_ties(&mut self, update: &LogUpdate, is_missing: impl Fn(&str) -> bool + Copy) {
        let Some(ties) = &mut self.ties else { return };
        for tie in update.state.iter().flat_map(|state| &state.ties) {
            ties.add(&update.name, &tie.other_log, is_missing);
        }
    }

    fn is_dependent(&self, log: &str) -> bool {
        self.logs && self.ties.as_ref().is_none_or(|ties| ties.awaited_by(log).is_some())
    }

    fn explain(&self, log: &str) -> String {
        match self.ties.as_ref().and_then(|ties| ties.awaited_by(log)) {
            Some(awaited) => format!(
                "cursors whose results may be there, such as those of log {log:?}, which atomic \
                 steps or dead letters tie to {awaited:?}"
            ),
            None => "cursors, because the source is below format level 15, and may not know which \
                     logs have their results"
                .to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::copy::{CursorState, LogState};

    use super::*;

    fn with_cursor(group: u32) -> Vec<Request> {
        let state = Some(LogState::default());
        let cursors = vec![CursorState::default()];
        vec![(group, vec![LogUpdate { state, cursors, ..LogUpdate::default() }])]
    }

    #[test]
    fn without_known_ties_cursors_travel_only_until_a_log_is_left_out() {
        let layout = Layout::new(3, 0);
        let mut omitted = Omissions::new(false);
        let mut available = with_cursor(1);
        omitted.filter(layout, &[2], &mut [&mut available]);
        assert_eq!(available, with_cursor(1));

        let mut missing = with_cursor(2);
        omitted.filter(layout, &[2], &mut [&mut available, &mut missing]);
        assert!(missing.is_empty() && omitted.logs && omitted.cursors.is_some());
        let (_, updates) = &available[0];
        assert!(updates[0].partial && updates[0].cursors.is_empty());
    }
}
