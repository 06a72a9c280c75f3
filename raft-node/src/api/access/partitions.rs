//! Whether a rule about a topic covers a log, according to this node's replica of the log's group.
//!
//! A node without a replica serves no call about the log: it relays or redirects the call to one that checks this.

use std::collections::HashMap;

use parking_lot::RwLock;
use quorate_proto::v1::ErrorKind;
use quorate_state_machine::{
    access::{Action, NamedLog, PrincipalName},
    outcome::{LogDescription, Refused},
    types::{GroupId, Incarnation, LogName},
};

use super::{ApiError, Context};

/// The cache is emptied when it has this many logs, so that deleted ones don't stay in it.
const MAX_REMEMBERED: usize = 65_536;

/// Changes whenever the log with a name may have lost its mark.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Version {
    incarnation: Incarnation,
    attributes: u64,
}

impl Version {
    fn of(log: &LogDescription) -> Self {
        Self { incarnation: log.shown(), attributes: log.attributes_version }
    }
}

/// What a replica has under a name.
pub(super) struct Found {
    pub group: GroupId,
    pub log: NamedLog,
}

/// The logs that are known to be partitions, so that reads from memory don't need the log's attributes.
#[derive(Default)]
pub(super) struct Partitions(RwLock<HashMap<LogName, Version>>);

impl Partitions {
    /// `None`: the name alone decides here.
    pub(super) fn find(&self, context: &Context, log: &str) -> Result<Option<Found>, ApiError> {
        let (name, id) = context.locate(log)?;
        let Ok(replica) = context.replicas.get(id) else { return Ok(None) };
        let group = replica.group();
        let is_known = |log: &LogDescription| self.0.read().get(&name) == Some(&Version::of(log));
        let found = |log| Ok(Some(Found { group: id, log }));
        if group.recent().cached_log(&name).is_some_and(|cached| is_known(&cached.log)) {
            return found(NamedLog::Partition);
        }
        let view = group.view()?;
        let Some(described) = view.log(&name)? else { return found(NamedLog::Absent) };
        if is_known(&described) {
            return found(NamedLog::Partition);
        }
        let log = view.named_log(&name)?;
        if log == NamedLog::Partition {
            let mut known = self.0.write();
            if known.len() == MAX_REMEMBERED {
                known.clear();
            }
            known.insert(name, Version::of(&described));
        }
        found(log)
    }

    /// Whether the principal's rule about the topic covers the log.
    pub(super) fn is_covered(
        &self,
        context: &Context,
        principal: &PrincipalName,
        log: &str,
    ) -> Result<bool, ApiError> {
        let found = self.find(context, log)?;
        Ok(found.is_none_or(|found| found.log.is_covered_for(principal.as_str())))
    }
}

pub(super) fn refusal(principal: &PrincipalName, action: Action, log: &str) -> ApiError {
    let refused =
        Refused::NoPartition { principal: principal.to_string(), action, log: log.to_owned() };
    let error = ApiError::of(ErrorKind::NotAllowed, refused.to_string());
    error.with_missing_rule(principal.as_str(), action, Some(log))
}
