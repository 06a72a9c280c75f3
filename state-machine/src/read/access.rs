//! Reads that concern permissions and quotas. They use apply's own code, so that both give the same answer.

use super::Reader;
use crate::{
    access::{NamedLog, PrincipalName, storage::Quota},
    apply::Session,
    command::CursorId,
    cursor::owner,
    outcome::Refused,
    types::LogName,
    view::{View, ViewError},
};

impl<V: View> Reader<V> {
    /// The principal that created the log. `None` also if this group has no such log.
    pub fn owner_of(&self, log: &LogName) -> Result<Option<PrincipalName>, ViewError> {
        if !self.owns(log) {
            return Ok(None);
        }
        Ok(Session::open(&self.view)?.log(log.as_str())?.and_then(|log| log.owner.clone()))
    }

    /// The log's owner, and the bytes that may still be stored in its logs. `None` without an owner, or if neither
    /// the owner nor any of its sponsors has a limit.
    pub fn quota_left(&self, log: &LogName) -> Result<Option<(PrincipalName, u64)>, ViewError> {
        let Some(owner) = self.owner_of(log)? else { return Ok(None) };
        let quotas = Session::open(&self.view)?.storage_quotas(owner.as_str())?;
        Ok(quotas.iter().map(Quota::left).min().map(|left| (owner, left)))
    }

    /// Why the principal may not use this cursor. `None` also if there is no such cursor.
    pub fn cursor_refusal(
        &self,
        id: &CursorId,
        principal: &str,
    ) -> Result<Option<Refused>, ViewError> {
        let Some(log) = self.log(&id.log)? else { return Ok(None) };
        let Some(found) = self.cursor(&log, &id.name)? else { return Ok(None) };
        owner::check(&mut Session::open(&self.view)?, id, &found.cursor, Some(principal))
    }

    /// What has this name, for a rule about a topic.
    pub fn named_log(&self, log: &LogName) -> Result<NamedLog, ViewError> {
        Session::open(&self.view)?.named_log(log.as_str())
    }
}
