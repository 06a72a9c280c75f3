//! Reads of the [ties](crate::split::ties) between logs.

use std::{collections::BTreeSet, ops::ControlFlow::Continue};

use super::Reader;
use crate::{
    keys::{self, CURSOR, JOINT_STEP},
    level::FormatLevel,
    limits::JOINT_STEP_KEPT_MS,
    outcome::LogDescription,
    split::ties::{self, RecordedSince, Tie},
    types::{Incarnation, LogName},
    view::{View, ViewError},
};

impl<V: View> Reader<V> {
    /// The ties in a log's row, without expired steps. Their cursors and other logs may be gone.
    pub fn stored_ties(&self, log: &LogDescription) -> Result<Vec<Tie>, ViewError> {
        let row = self.view.get(&keys::ties(log.incarnation))?;
        let mut ties = ties::decode(row.as_deref()).map_err(ViewError::damaged("a log's ties"))?;
        ties.retain(|tie| !tie.has_expired(&self.group));
        Ok(ties)
    }

    /// All ties that hold between the logs of this group, each with the log that has it.
    pub fn ties(&self) -> Result<Vec<(LogName, Tie)>, ViewError> {
        let mut incarnations = BTreeSet::new();
        for table in [JOINT_STEP, CURSOR] {
            self.view.scan(&[table], &[table + 1], &mut |key, _| {
                incarnations.extend(key[1..].first_chunk().copied().map(u64::from_be_bytes));
                Continue(())
            })?;
        }
        let mut found = Vec::new();
        for incarnation in incarnations {
            let Some(name) = self.name_of(Incarnation(incarnation))? else { continue };
            let Some(log) = self.log(&name)? else { continue };
            for tie in self.current_ties(&log)? {
                match tie.other() {
                    Some(other) if self.log(other)?.is_none() => {}
                    _ => found.push((name.clone(), tie)),
                }
            }
        }
        Ok(found)
    }

    fn current_ties(&self, log: &LogDescription) -> Result<Vec<Tie>, ViewError> {
        let (mut ties, of_cursors): (Vec<_>, Vec<_>) =
            self.stored_ties(log)?.into_iter().partition(|tie| tie.cursor().is_none());
        for (cursor, state) in self.exported(log)?.cursors {
            let stored = of_cursors.iter().find(|tie| tie.cursor() == Some(&cursor));
            // After an upgrade or a restore, the cursor still knows where its last dead letter went.
            // The workers of a topic reach a dead-letter log in any group.
            let last_used = match state.dead_letters {
                Some((_, target)) if stored.is_some() || !self.is_partition(log.incarnation)? => {
                    Some(target)
                }
                _ => None,
            };
            let target = stored.and_then(Tie::other).cloned().or(last_used);
            if stored.is_some() || target.is_some() {
                ties.push(Tie::DeadLetters { cursor, target });
            }
        }
        Ok(ties)
    }

    /// When the group began to record ties, if it had logs before.
    pub fn ties_recorded_since(&self) -> Result<Option<RecordedSince>, ViewError> {
        let row = self.view.get(&keys::ties_since())?;
        let since = row.as_deref().map(RecordedSince::decode).transpose();
        since.map_err(ViewError::damaged("the row about ties"))
    }

    /// Whether there may have been recent atomic steps at a level that recorded none.
    pub fn may_have_missed_steps(&self) -> Result<bool, ViewError> {
        Ok(self.ties_recorded_since()?.is_some_and(|since| {
            since.earlier_level < FormatLevel::V0_8
                && self.group.age_ms(since.at) < JOINT_STEP_KEPT_MS
        }))
    }
}
