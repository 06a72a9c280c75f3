//! The tables whose rows are due, for a leader that must not propose steps that would be refused.

use super::Reader;
use crate::{
    apply::Session,
    clock::Stamp,
    keys,
    outcome::Refused,
    table::delivery,
    types::{Incarnation, LogName, TimestampMs},
    view::{View, ViewError},
};

/// The tables whose rows may be due, the most urgent first.
#[derive(Debug, Default)]
pub struct Expiries {
    /// A step can be proposed for each of these.
    pub ready: Vec<DueTable>,
    /// The schedules whose targets can't take their first due row.
    pub blocked: Vec<(LogName, Refused)>,
}

/// A table that can take a step of expiry.
#[derive(Debug)]
pub struct DueTable {
    pub name: LogName,
    /// The step appends records, so it needs disk space.
    pub is_schedule: bool,
}

impl<V: View> Reader<V> {
    /// The tables that are due by the time `until`, which is the date of an entry with this stamp.
    /// Blocked schedules don't count towards `limit`, so that they delay no other table.
    pub fn expiries(
        &self,
        until: TimestampMs,
        stamp: Stamp,
        limit: usize,
    ) -> Result<Expiries, ViewError> {
        let mut from = keys::rows_due(TimestampMs(0), Incarnation(0));
        let to = keys::rows_due(TimestampMs(until.0.saturating_add(1)), Incarnation(0));
        let mut found = Expiries::default();
        while found.ready.len() < limit {
            let page = self.due_between(&from, &to, limit - found.ready.len())?;
            let Some((due, _, last)) = page.last() else { break };
            from = keys::rows_due(*due, Incarnation(last.0.saturating_add(1)));
            for (_, name, _) in page {
                self.add_expiry(name, stamp, &mut found)?;
            }
        }
        Ok(found)
    }

    fn add_expiry(
        &self,
        name: LogName,
        stamp: Stamp,
        found: &mut Expiries,
    ) -> Result<(), ViewError> {
        let mut session = Session::over(&self.view, self.group.clone());
        let is_schedule = session.log(name.as_str())?.is_some_and(|log| log.is_schedule());
        match delivery::obstacle(&mut session, name.as_str(), stamp)? {
            Some(refused) => found.blocked.push((name, refused)),
            None => found.ready.push(DueTable { name, is_schedule }),
        }
        Ok(())
    }
}
