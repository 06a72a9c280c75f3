//! Keeping topics whole: a link that covers a part of a topic is extended to all of it.
//!
//! A name stays an exact pattern until its log has further partitions. So a link of ordinary logs
//! needs no more permissions or groups than those logs do.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{BoxFuture, try_join_all};
use quorate_client::{
    ErrorKind, LogInfo,
    copy::{Change, ExtendLink},
};
use quorate_proto::{patterns, topics};

use crate::{
    Error, Event, Mirror, Result,
    site::{Site, is_copy},
};

/// The limit of `Open.patterns`.
const PATTERNS_PER_EXPORT: usize = 64;

/// `topic a`, or `topics a, b`.
pub(crate) fn name_topics(topics: &BTreeSet<String>) -> String {
    let names: Vec<&str> = topics.iter().map(String::as_str).collect();
    format!("topic{} {}", if names.len() == 1 { "" } else { "s" }, names.join(", "))
}

impl Site {
    /// `patterns`, and those of this site's other links to `peer`. Two links may share a topic.
    pub fn patterns_to(&self, peer: &Self, patterns: &[String]) -> Vec<String> {
        let others = self.others.iter().filter(|row| row.peer_cluster_id == peer.cluster_id);
        let all: BTreeSet<&String> = others.flat_map(|row| &row.patterns).chain(patterns).collect();
        all.into_iter().cloned().collect()
    }

    /// This site's topics of which `peer` gets only a part with `patterns`.
    pub async fn divided_by(&self, patterns: &[String], peer: &Self) -> Result<BTreeSet<String>> {
        let logs = self.list_matching(patterns).await?.logs;
        Ok(patterns::all_divided(&self.patterns_to(peer, patterns), logs.values()))
    }

    /// A node authorizes a call before it looks for the link, so this needs none and changes nothing.
    async fn check_replicates(&self, patterns: &[String]) -> Result<()> {
        match self.client.list_forks(0, &self.key_with(0, patterns)).await {
            Err(error) if error.kind() != ErrorKind::Conflict => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Makes the checks of single groups for a link with the patterns `wanted`, before any is changed.
pub(crate) fn check_whole<'a>(
    source: &'a Site,
    copy: &'a Site,
    wanted: &'a [String],
) -> BoxFuture<'a, Result<()>> {
    Box::pin(async move {
        let topics = patterns::topics_in(wanted);
        let originals = list_whole(source, wanted, &topics).await?;
        let mut present = list_whole(copy, wanted, &topics).await?;
        // A topic's pattern passes over other logs that have the names of its partitions.
        let partitions = originals.values().filter(|log| {
            let is_selected = topics::Mark::of(log).is_some_and(|mark| topics.contains(mark.topic));
            is_selected && !present.contains_key(&log.name)
        });
        let names: Vec<String> = partitions.map(|log| log.name.clone()).collect();
        for names in names.chunks(PATTERNS_PER_EXPORT) {
            present.extend(copy.list_matching(names).await?.logs);
        }
        match present.values().find(|log| log.mirror.is_empty()) {
            None => Ok(()),
            Some(log) => Err(Error::State(format!(
                "the copy, at {}, has a log {:?} of its own, and a mirror overwrites nothing; \
                 nothing was changed. Save any records that it has, delete it there, and try again",
                copy.address(),
                log.name
            ))),
        }
    })
}

async fn list_whole(
    site: &Site,
    wanted: &[String],
    topics: &BTreeSet<String>,
) -> Result<BTreeMap<String, LogInfo>> {
    let listed = async {
        site.check_replicates(wanted).await?;
        Ok::<_, Error>(site.list_matching(wanted).await?.logs)
    };
    listed.await.map_err(|error| match error.kind() {
        Some(ErrorKind::NotAllowed | ErrorKind::Invalid) if !topics.is_empty() => {
            Error::State(format!(
                "the cluster at {} refuses a link of all partitions of {}, and nothing was changed: \
                 {error}. That takes `replicate` on TOPIC/#",
                site.address(),
                name_topics(topics)
            ))
        }
        _ => error,
    })
}

/// Each of the patterns once, in the order that an extension gives them.
fn union<'a>(all: impl Iterator<Item = &'a String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let distinct: Vec<String> = all.filter(|pattern| seen.insert(*pattern)).cloned().collect();
    patterns::extended(&distinct, &BTreeSet::new())
}

/// Whether all groups of both sites have the same patterns.
pub(crate) fn agree(one: &Site, other: &Site) -> bool {
    one.rows.iter().chain(&other.rows).all(|row| row.patterns == one.rows[0].patterns)
}

impl Mirror {
    /// Extends the link to all partitions of the topics that it covers in part, and returns those
    /// topics. It also finishes an interrupted extension.
    pub async fn extend(&self) -> Result<BTreeSet<String>> {
        self.extend_to(None, &[]).await
    }

    /// Like [`Self::extend`], and also adds the logs that match `patterns`.
    pub async fn add_logs(&self, patterns: &[String]) -> Result<BTreeSet<String>> {
        self.extend_to(None, patterns).await
    }

    /// Like [`Self::add_logs`], but adds no other topics than `only`.
    pub(crate) fn extend_to<'a>(
        &'a self,
        only: Option<&'a BTreeSet<String>>,
        more: &'a [String],
    ) -> BoxFuture<'a, Result<BTreeSet<String>>> {
        Box::pin(async move {
            let (here, other) = self.peers(true).await?;
            let [source, copy] = match here.rows.iter().all(is_copy) {
                true => [other.complete()?, here.complete()?],
                false => [here.complete()?, other.complete()?],
            };
            let rows = || source.rows.iter().chain(&copy.rows);
            let begun: BTreeSet<String> =
                rows().flat_map(|row| patterns::topics_in(&row.patterns)).collect();
            let stored = union(rows().flat_map(|row| &row.patterns));
            let current = union(stored.iter().chain(more));
            let has_more = current != stored;
            let mut added = source.divided_by(&current, &copy).await?;
            added.retain(|topic| only.is_none_or(|only| only.contains(topic)));
            let is_interrupted = !agree(&source, &copy);
            if !source.feeds(&copy) && (has_more || !added.is_empty()) {
                if has_more || !is_interrupted {
                    return Err(Error::State(format!(
                        "link {:?} is changing its writing site; finish the switch or the rejoin first",
                        self.name
                    )));
                }
                // Neither of the two can be finished before the interrupted extension is.
                added.clear();
            }
            let wanted = patterns::extended(&current, &added);
            if has_more || !added.is_empty() {
                check_whole(&source, &copy, &wanted).await?;
            } else if !is_interrupted {
                return Ok(added);
            }
            if has_more {
                let new: Vec<_> = more.iter().filter(|it| !stored.contains(it)).cloned().collect();
                crate::rings::refuse_ring(&source, &copy, &new).await?;
            }
            // Only a group that writes shows its contact.
            if has_more && source.rows.iter().any(|row| row.contact.is_none()) {
                return Err(Error::State(
                    "logs can't be added while a switch is unfinished; nothing was changed"
                        .to_owned(),
                ));
            }
            // The copy is first, because another link may have a partition there.
            for site in [&copy, &source] {
                let key = site.key_with(site.rows[0].id, &wanted);
                let mut calls = Vec::new();
                for row in site.rows.iter().filter(|row| row.patterns != wanted) {
                    added.extend(&begun - &patterns::topics_in(&row.patterns));
                    calls.push(site.client.change_link(
                        row.group,
                        &key,
                        Change::Extend(ExtendLink {}),
                    ));
                }
                try_join_all(calls).await?;
            }
            if !added.is_empty() {
                self.emit(Event::Extended { topics: added.clone() });
            }
            Ok(added)
        })
    }
}
