//! The workers that have recently asked about each cursor. This is neither stored nor replicated:
//! after an election, the workers' next requests fill the new leader's rosters.

use std::{collections::BTreeMap, time::Duration};

use quorate_state_machine::{cursor::CursorName, types::LogName};

use crate::runtime::Instant;

/// Together, these limit the memory to about 100 MiB.
const MAX_ROSTERS: usize = 100_000;
const MAX_ENTRIES: usize = 500_000;

/// Each request scans its roster. Further workers stand by.
const MAX_MEMBERS: usize = 1024;

/// How often the rosters that nobody asks about are cleared of expired members.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The id that a worker has chosen.
pub(super) type Member = [u8; 16];

/// When each member expires.
type Roster = BTreeMap<Member, Instant>;

/// Where a worker stands among those of its cursor, sorted by id.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rank {
    /// `None` if it has left, or if a limit is reached.
    pub index: Option<usize>,
    pub members: usize,
}

/// All rosters of a node.
#[derive(Default)]
pub struct Rosters {
    /// None of them is empty.
    by_cursor: BTreeMap<(LogName, CursorName), Roster>,
    /// The sum of their sizes.
    entries: usize,
    swept: Option<Instant>,
}

impl Rosters {
    /// Counts `member` for `ttl` from now on. Zero removes it.
    pub(super) fn renew(
        &mut self,
        log: LogName,
        cursor: CursorName,
        member: Member,
        ttl: Duration,
        now: Instant,
    ) -> Rank {
        if self.swept.is_none_or(|swept| now >= swept + SWEEP_INTERVAL) {
            self.sweep(now);
        }
        let key = (log, cursor);
        let mut roster = self.by_cursor.remove(&key).unwrap_or_default();
        self.entries -= roster.len();
        roster.retain(|other, expires| *other != member && *expires > now);
        let has_space = roster.len() < MAX_MEMBERS
            && self.entries + roster.len() < MAX_ENTRIES
            && self.by_cursor.len() < MAX_ROSTERS;
        if has_space && !ttl.is_zero() {
            roster.insert(member, now + ttl);
        }
        let index = roster.keys().position(|other| *other == member);
        let members = roster.len();
        self.entries += members;
        if members > 0 {
            self.by_cursor.insert(key, roster);
        }
        Rank { index, members }
    }

    fn sweep(&mut self, now: Instant) {
        self.by_cursor.retain(|_, roster| {
            roster.retain(|_, expires| *expires > now);
            !roster.is_empty()
        });
        self.entries = self.by_cursor.values().map(Roster::len).sum();
        self.swept = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(5);

    fn renew(rosters: &mut Rosters, cursor: &str, id: u128, ttl: Duration, now: Instant) -> Rank {
        let log = LogName::new("orders").unwrap();
        rosters.renew(log, CursorName::new(cursor).unwrap(), id.to_be_bytes(), ttl, now)
    }

    #[test]
    fn members_are_ranked_by_id_until_they_leave_or_expire() {
        let rosters = &mut Rosters::default();
        let now = crate::runtime::now();
        let rank = |index, members| Rank { index, members };
        assert_eq!(renew(rosters, "a", 7, TTL, now), rank(Some(0), 1));
        assert_eq!(renew(rosters, "a", 3, TTL, now), rank(Some(0), 2));
        assert_eq!(renew(rosters, "a", 9, TTL, now), rank(Some(2), 3));
        assert_eq!(renew(rosters, "b", 9, TTL, now), rank(Some(0), 1));
        assert_eq!(renew(rosters, "a", 3, Duration::ZERO, now), rank(None, 2));
        assert_eq!(renew(rosters, "a", 9, TTL, now + TTL), rank(Some(0), 1));
    }

    #[test]
    fn a_roster_is_bounded_and_is_removed_when_nobody_asks() {
        let rosters = &mut Rosters::default();
        let now = crate::runtime::now();
        for id in 1..=MAX_MEMBERS {
            renew(rosters, "a", id as u128, TTL, now);
        }
        assert_eq!(renew(rosters, "a", 0, TTL, now).index, None);
        assert_eq!(renew(rosters, "a", 1, TTL, now).index, Some(0));
        renew(rosters, "b", 1, TTL, now + SWEEP_INTERVAL);
        assert_eq!((rosters.by_cursor.len(), rosters.entries), (1, 1));
    }
}
