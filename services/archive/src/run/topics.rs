//! Keeping topics whole: an archive that selects a part of a topic is extended to all of it.
//!
//! A name stays an exact pattern until its log has further partitions, so an archive of ordinary logs
//! depends only on their groups and permissions. The archiver starts over when that happens. An archive
//! that already holds a part of a topic is extended only on request.

use std::collections::BTreeSet;

use quorate_archive::{Archive, Point, format::Header};
use quorate_client::{Client, ErrorKind};
use quorate_kit::{exit::Failure, output::Output};
use quorate_proto::{
    copy::v1::{CutEnd, LogChange, Open},
    patterns,
    topics::Mark,
};

use super::{
    archiver::Archiver,
    exports::{Changes, Exports},
    problem::{Problem, warn_of},
};

/// The logs to archive, and their first cut.
pub struct Selection {
    pub patterns: Vec<String>,
    pub exports: Exports,
    pub present: Changes,
}

impl Selection {
    /// The `given` logs with the rest of their topics. `last` is the newest round of `existing`.
    pub async fn make(
        client: &Client,
        given: &[String],
        existing: Option<&Archive>,
        last: Option<&Point>,
        output: Output,
    ) -> Result<Self, Problem> {
        let stored = existing.map(|archive| &archive.manifest().patterns);
        // Patterns of other logs are refused when the archive is opened for writing.
        let joined = stored.and_then(|stored| patterns::joined(stored, given));
        let current = match (joined, last) {
            (Some(joined), Some(last)) => patterns::extended(&joined, &unselected(&joined, last)),
            (joined, _) => joined.unwrap_or_else(|| given.to_vec()),
        };
        let positions = last.map_or(&[][..], |point| &point.header().positions[..]);
        let narrow = Self::open(client, current, positions).await?;
        let partial = last.map(|last| partial(&narrow.patterns, last)).unwrap_or_default();
        let grown = &narrow.divided() - &partial;
        let Some(topic) = grown.first() else { return Ok(narrow) };
        let refusal =
            match Self::open(client, patterns::extended(&narrow.patterns, &grown), positions).await
            {
                Err(Problem::Cluster(error))
                    if matches!(error.kind(), ErrorKind::NotAllowed | ErrorKind::Invalid) =>
                {
                    error
                }
                whole => return whole,
            };
        let what = format!("can't archive all partitions of a topic: {}", refusal.message());
        let advice = format!("that takes read and configure on {topic}/#");
        let failure = Failure::refused(what).advise(advice);
        if existing.is_none() {
            return Err(failure.into());
        }
        // The archive's other logs must not lose their backup.
        warn_of(output, failure);
        Ok(narrow)
    }

    async fn open(
        client: &Client,
        patterns: Vec<String>,
        positions: &[CutEnd],
    ) -> Result<Self, Problem> {
        let open = Open { patterns: patterns.clone(), ..Open::default() };
        // The history is compared later, so that another cluster gets a message of its own.
        let last = Header { positions: positions.to_vec(), ..Header::default() };
        let mut exports = Exports::open(client, open, &last, |_, _| Vec::new()).await?;
        let present = exports.changes().await?;
        Ok(Self { patterns, exports, present })
    }

    /// The cluster's topics that are selected in part.
    pub fn divided(&self) -> BTreeSet<String> {
        patterns::all_divided(&self.patterns, &self.present.logs)
    }
}

/// The topics in a round that `patterns` select in part.
pub fn partial(patterns: &[String], point: &Point) -> BTreeSet<String> {
    patterns::all_divided(patterns, point.logs().map(|log| &log.info))
}

/// The topics to which another archiver has extended the archive, as one of its rounds shows.
pub fn unselected(patterns: &[String], point: &Point) -> BTreeSet<String> {
    let logs = point.logs().map(|log| &log.info);
    let others =
        logs.filter(|log| !patterns.iter().any(|pattern| patterns::includes(pattern, log)));
    others
        .map(|log| Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic).to_owned())
        .collect()
}

impl Archiver {
    /// Whether these changes show a topic that has outgrown the patterns.
    pub fn is_outgrown(&self, changes: &[LogChange]) -> bool {
        let logs = changes.iter().filter_map(|change| change.state.as_ref()?.info.as_ref());
        !patterns::all_divided(&self.args.logs, logs).is_subset(&self.partial_topics.borrow())
    }

    /// Has the archiver start over with other patterns. It never returns.
    pub async fn start_over(&self) {
        self.outdated.notify_one();
        std::future::pending().await
    }

    /// What to tell the operator while the archive covers a topic in part.
    pub fn partial_failure(&self) -> Option<Failure> {
        self.args.store.partial_failure(
            &self.archive,
            &self.partial_topics.borrow(),
            self.args.tokens,
        )
    }
}
