//! How much a schedule's target can take.
//!
//! A record is *oversized* if its row, which also has the id and the time, exceeds a whole limit of the
//! target. The size of the row counts because delivery knows it without reading the record.

use super::rules::Target;
use crate::{
    access::storage::{Charges, Quota},
    apply::Session,
    codec::owned,
    outcome::Refused,
    retention::OnFull,
    view::{View, ViewError},
};

/// The limits of a target at the beginning of a command.
#[derive(Clone, Copy)]
pub(crate) struct Space {
    /// The bytes that the target's owner may still store.
    quota_left: u64,
    /// The lowest of the limits on bytes.
    lowest_limit: u64,
}

impl Space {
    pub(crate) fn of<V: View>(
        session: &mut Session<'_, V>,
        Target { log, .. }: &Target<'_>,
    ) -> Result<Self, ViewError> {
        let quotas = match &log.owner {
            Some(owner) => session.storage_quotas(owner.as_str())?,
            None => Default::default(),
        };
        let retention = log.retained.map(|kept| kept.retention);
        let refusing = retention.filter(|retention| retention.on_full == OnFull::RefuseAppends);
        let max_bytes = refusing.and_then(|retention| retention.max_bytes);
        let limits = quotas.iter().map(Quota::limit).chain(max_bytes);
        Ok(Self {
            quota_left: quotas.iter().map(Quota::left).min().unwrap_or(u64::MAX),
            lowest_limit: limits.min().unwrap_or(u64::MAX),
        })
    }

    /// Why the target can't take a batch of this size.
    pub(crate) fn refuses<V: View>(
        self,
        session: &mut Session<'_, V>,
        Target { name, log }: &Target<'_>,
        records: u64,
        bytes: u64,
    ) -> Result<Option<Refused>, ViewError> {
        let limit = log.retained.and_then(|kept| kept.retention.refuses(log, records, bytes));
        let full =
            limit.map(|limit| Refused::LogFull { log: owned(name), limit, oldest_job: None });
        let over_quota = match &log.owner {
            Some(owner) if bytes > self.quota_left => {
                Charges::default().add(session, owner, bytes)?
            }
            _ => None,
        };
        let overflows = log.next_offset.0.max(log.total_bytes).checked_add(bytes).is_none();
        let what = "the next offset or the size";
        let overflow = overflows.then(|| Refused::Overflow { log: owned(name), what });
        let refusals = [full, overflow, over_quota].into_iter().flatten();
        Ok(refusals.min_by_key(|refused| !refused.never_fits()))
    }

    /// The refusal of a row with this size, if it is oversized.
    pub(crate) fn oversized<V: View>(
        self,
        session: &mut Session<'_, V>,
        target: &Target<'_>,
        row_bytes: u64,
    ) -> Result<Option<Refused>, ViewError> {
        if row_bytes <= self.lowest_limit {
            return Ok(None);
        }
        Ok(self.refuses(session, target, 1, row_bytes)?.filter(Refused::never_fits))
    }
}
