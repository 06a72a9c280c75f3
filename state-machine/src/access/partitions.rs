//! Which logs a rule about a topic covers.
//!
//! `T/#` has to allow creating `T/7`, so it covers that name. But a log of that name may belong to
//! another application. Apply and the nodes' reads both decide this with [`NamedLog::is_covered_for`].

use super::PrincipalName;
use crate::{
    apply::Session,
    attributes,
    view::{View, ViewError},
};

/// What a principal's rules allow for one action on one name, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grant {
    No,
    /// Only a rule about a topic allows it, so the [`NamedLog`] decides.
    IfPartition,
    Yes,
}

/// What a group has under a name that a partition can have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NamedLog {
    Absent,
    /// It has the mark of a partition.
    Partition,
    Other {
        owner: Option<PrincipalName>,
    },
}

impl NamedLog {
    /// Whether this principal's rule about the topic covers it.
    #[must_use]
    pub fn is_covered_for(&self, principal: &str) -> bool {
        match self {
            Self::Absent | Self::Partition => true,
            Self::Other { owner } => owner.as_ref().is_some_and(|it| it.as_str() == principal),
        }
    }
}

impl<V: View> Session<'_, V> {
    pub(crate) fn named_log(&mut self, name: &str) -> Result<NamedLog, ViewError> {
        // The rows of a log that a split has moved away are outdated.
        if !self.group.owns(name) {
            return Ok(NamedLog::Absent);
        }
        let Some(log) = self.log(name)? else { return Ok(NamedLog::Absent) };
        let incarnation = log.incarnation;
        let owner = log.owner.clone();
        let is_partition = log.attributes_version > 0 && attributes::has_mark(self, incarnation)?;
        Ok(if is_partition { NamedLog::Partition } else { NamedLog::Other { owner } })
    }
}
