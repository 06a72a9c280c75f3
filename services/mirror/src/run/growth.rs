//! Notices that a topic has outgrown the link, before the copy learns of its new partitions.
//!
//! A copy that already is a part of a topic may have been used as such, so its link is extended only
//! on request.

use std::collections::BTreeSet;

use quorate_client::{LogInfo, copy::LogChange};
use quorate_proto::patterns;

use super::Run;
use crate::{Error, Event, Result};

#[derive(Clone)]
pub(super) struct Growth {
    /// Of all links between the two sites.
    patterns: Vec<String>,
    /// The topics that are copied in part.
    partial: BTreeSet<String>,
}

impl Growth {
    /// Reports the partial topics among `copies`. `None` if the run doesn't follow growth.
    pub fn new<'a>(run: &Run<'_>, copies: impl Iterator<Item = &'a LogInfo>) -> Option<Self> {
        let known = run.partial_topics.as_ref()?;
        let patterns = run.source.patterns_to(run.target, &run.key.patterns);
        let found = &patterns::all_divided(&patterns, copies) - known;
        let partial = &found | known;
        if !found.is_empty() {
            let why = "its patterns leave out partitions".to_owned();
            run.mirror.emit(Event::Partial { topics: found, why });
        }
        Some(Self { patterns, partial })
    }

    pub fn check(&self, changes: &[LogChange]) -> Result<()> {
        let logs = changes.iter().filter_map(|change| change.state.as_ref()?.info.as_ref());
        let grown = &patterns::all_divided(&self.patterns, logs) - &self.partial;
        if grown.is_empty() { Ok(()) } else { Err(Error::TopicsGrew(grown)) }
    }
}
