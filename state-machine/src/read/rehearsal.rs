//! Answers a command without an entry, if it would change nothing. Workers and locks poll with such commands.

use super::Reader;
use crate::{
    apply::{self, ApplyItem},
    clock::Stamp,
    command::Command,
    entry::EntryBuilder,
    keys,
    outcome::Outcome,
    types::{LogIndex, LogPoint},
    view::{View, ViewError, Write},
};

impl<V: View> Reader<V> {
    /// The outcome that `command` would have in the next entry, as of the last applied one.
    /// `None` if it would change more than the group's clocks, or if the stamp is from another term.
    pub fn without_effect(
        &self,
        command: &Command,
        stamp: Stamp,
    ) -> Result<Option<Outcome>, ViewError> {
        let term = stamp.tenure.map(|tenure| tenure.term);
        let Some(applied) = self.group.applied.filter(|applied| Some(applied.term) == term) else {
            return Ok(None);
        };
        let mut entry = EntryBuilder::for_stamp(stamp);
        entry.push(command);
        let item = ApplyItem {
            at: LogPoint { index: LogIndex(applied.index.0 + 1), ..applied },
            payload: Some(entry.finish(stamp.time)),
            membership: None,
        };
        let (writes, outcomes) = apply::commit(&self.view, &[item])?;
        let is_idle = matches!(&writes.0[..], [Write::Put(key, _)] if *key == keys::group());
        let outcome = outcomes.into_iter().flatten().next().filter(|_| is_idle);
        Ok(outcome.map(|outcome| Outcome { at: applied, ..outcome }))
    }
}
