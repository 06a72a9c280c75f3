//! The number of partitions for the header of a read. It is among the log's attributes, which reads from memory lack.

use std::collections::HashMap;

use parking_lot::RwLock;
use quorate_state_machine::{
    outcome::LogDescription,
    store::ReadView,
    topic,
    types::{Incarnation, LogName},
    view::ViewError,
};

/// The cache is emptied when it has this many logs, so that deleted ones don't stay in it.
const MAX_REMEMBERED: usize = 65_536;

/// A log's number of partitions, in one version of its attributes.
struct Count {
    incarnation: Incarnation,
    attributes_version: u64,
    partitions: u32,
}

/// The counts that reads have found.
#[derive(Default)]
pub struct PartitionCounts(RwLock<HashMap<LogName, Count>>);

impl PartitionCounts {
    /// `None`: it takes a view to find out. Most logs need no lookup.
    pub(super) fn known(&self, log: &LogDescription) -> Option<u32> {
        if log.attributes_version == 0 || !topic::is_name(log.name.as_str()) {
            return Some(0);
        }
        let counts = self.0.read();
        let count = counts.get(&log.name)?;
        let is_current =
            count.incarnation == log.shown() && count.attributes_version == log.attributes_version;
        is_current.then_some(count.partitions)
    }

    /// `log` is a description from `view`.
    pub(super) fn read(&self, view: &ReadView, log: &LogDescription) -> Result<u32, ViewError> {
        if let Some(partitions) = self.known(log) {
            return Ok(partitions);
        }
        let partitions = view.partitions(log)?;
        let mut counts = self.0.write();
        if counts.len() == MAX_REMEMBERED {
            counts.clear();
        }
        let count = Count {
            incarnation: log.shown(),
            attributes_version: log.attributes_version,
            partitions,
        };
        counts.insert(log.name.clone(), count);
        Ok(partitions)
    }
}
