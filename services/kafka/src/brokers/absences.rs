//! Which gateways have been away for so long that their ids are given up.
//!
//! Times count from when this gateway first saw an id without a lease, on its own monotonic clock. So they are never too
//! short.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::CursorInfo;
use quorate_proto::services::KEPT_FOR;
use tokio::time::Instant;

use super::{lease::is_held, options};

/// The ids that have a cursor, but no lease, and since when.
#[derive(Default)]
pub(super) struct Absences(BTreeMap<i32, Instant>);

impl Absences {
    /// `cursors` are all those of the brokers' log.
    pub fn note(&mut self, cursors: &[CursorInfo], now: Instant) {
        let leases = cursors.iter().filter(|cursor| is_held(cursor));
        let held: BTreeSet<i32> = leases.filter_map(id_of_lease).collect();
        let ids = cursors.iter().filter_map(|cursor| {
            id_of_lease(cursor).or_else(|| options::id_of_cursor(&cursor.name))
        });
        let since = |id| (id, self.0.get(&id).copied().unwrap_or(now));
        self.0 = ids.filter(|id| !held.contains(id)).map(since).collect();
    }

    /// The ids to give up. Their time starts again, so that a failure isn't repeated at once.
    pub fn take_overdue(&mut self, now: Instant) -> Vec<i32> {
        let mut overdue = Vec::new();
        for (id, since) in self.0.iter_mut().filter(|(_, since)| now - **since >= KEPT_FOR) {
            *since = now;
            overdue.push(*id);
        }
        overdue
    }
}

fn id_of_lease(cursor: &CursorInfo) -> Option<i32> {
    cursor.name.parse().ok()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use quorate_client::CursorClaim;

    use super::*;

    fn cursor(name: &str, lease_left_ms: u64) -> CursorInfo {
        let claims = vec![CursorClaim { lease_left_ms, ..CursorClaim::default() }];
        CursorInfo { name: name.to_owned(), claims, ..CursorInfo::default() }
    }

    #[test]
    fn an_id_is_given_up_after_an_unbroken_hour_without_a_lease() {
        let listing = |lease_of_3| {
            [
                ("1", 9),
                ("options-1", 0),
                ("2", 0),
                ("3", lease_of_3),
                ("options-4", 0),
                ("other", 0),
            ]
            .map(|(name, lease_left_ms)| cursor(name, lease_left_ms))
        };
        let began = Instant::now();
        let at = |minutes: u64| began + Duration::from_secs(60 * minutes);
        let mut absences = Absences::default();
        absences.note(&listing(0), at(0));
        absences.note(&listing(9), at(10));
        absences.note(&listing(0), at(20));
        assert_eq!(absences.take_overdue(at(59)), [0; 0]);
        assert_eq!(absences.take_overdue(at(60)), [2, 4]);
        assert_eq!(absences.take_overdue(at(80)), [3]);
    }
}
