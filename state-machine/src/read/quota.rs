//! Finds out, without a Raft entry, that a storage quota has no space for an append.

use super::Reader;
use crate::{
    access::PrincipalName,
    apply::{self, ApplyItem},
    command::{AppendPart, Command},
    entry::EntryBuilder,
    outcome::{Outcome, Refused},
    types::{LogIndex, LogPoint},
    view::{View, ViewError},
};

impl<V: View> Reader<V> {
    /// The outcome of an append if apply would refuse it for a storage quota in this state. Apply's own code decides,
    /// so a repetition, a deletion of rows and an append with another fault are left to apply.
    ///
    /// # Errors
    /// [`ViewError`] if the state can't be read.
    pub fn refusal_for_quota(
        &self,
        sender: &PrincipalName,
        parts: &[AppendPart],
    ) -> Result<Option<Outcome>, ViewError> {
        let Some(applied) = self.applied() else { return Ok(None) };
        if !self.exceeds_a_quota(parts)? {
            return Ok(None);
        }
        let mut outcome = self.try_append(applied, sender, parts.to_vec())?;
        // The producer's earlier batches are in flight, or were refused. Neither makes space for this one.
        if let Err(Refused::SequenceGap { .. } | Refused::ProducerUnknown { .. }) = outcome.result {
            let unnumbered =
                |part: &AppendPart| AppendPart { producer: None, counting: None, ..part.clone() };
            outcome = self.try_append(applied, sender, parts.iter().map(unnumbered).collect())?;
        }
        Ok(matches!(outcome.result, Err(Refused::NoRoom { .. })).then_some(outcome))
    }

    /// A quick check, which spares appends within their quotas the trial.
    fn exceeds_a_quota(&self, parts: &[AppendPart]) -> Result<bool, ViewError> {
        for part in parts {
            let bytes = part.batch.body.plain_len() as u64;
            if self.quota_left(&part.log)?.is_some_and(|(_, left)| left < bytes) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Applies an append as the next entry, and discards its writes. The outcome is dated to this state.
    fn try_append(
        &self,
        applied: LogPoint,
        sender: &PrincipalName,
        parts: Vec<AppendPart>,
    ) -> Result<Outcome, ViewError> {
        let mut entry = EntryBuilder::new();
        let append = Box::new(Command::Append(parts));
        entry.push(&Command::As { principal: sender.clone(), command: append });
        let next = ApplyItem {
            at: LogPoint { index: LogIndex(applied.index.0 + 1), ..applied },
            payload: Some(entry.finish(self.group.log_time)),
            membership: None,
        };
        let (_, outcomes) = apply::commit(&self.view, &[next])?;
        let outcome = outcomes.into_iter().flatten().next().expect("each command has one outcome");
        Ok(Outcome { at: applied, ..outcome })
    }
}
