//! The links to other sites: one summary for each, and their alarm.
//!
//! Every node has its own proofs of age, so every node raises the alarm for what it sees.

use std::collections::BTreeMap;

use quorate_proto::admin::v1::{LinkNotice, LinkRole, LinkStatus};
use serde::Serialize;

use super::archives::rounded;
use crate::{member::NodeId, runtime::Instant};

/// The values of [`Link::role`]. A link is `changing` while its groups differ.
pub const ROLES: [&str; 4] = ["source", "copy", "forced", "changing"];

/// After this time, a runner's count of uncopied records is outdated.
const RUNNER_SILENT_MS: u64 = 10_000;

/// For how long skipped records keep their alarm raised.
const SKIP_ALARM_MS: u64 = 3_600_000;

/// A link at one moment: the worst of its groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Link {
    pub name: String,
    pub role: &'static str,
    /// Some of its groups are read-only here, so it should have an age.
    pub is_copy: bool,
    /// `None`: unknown, or no copy.
    pub age_ms: Option<u64>,
    /// `None`: no age raises an alarm.
    pub max_age_ms: Option<u64>,
    /// `None`: no working runner has reported it.
    pub behind_records: Option<u64>,
    pub skipped_records: u64,
    pub unconfirmed_ms: Option<u64>,
    /// `None`: this site never refuses appends for this link.
    pub max_loss_ms: Option<u64>,
    /// The runner's text. `None` where it is hidden.
    pub problem: Option<String>,
    /// It copies only some partitions of a topic.
    pub has_partial_topic: bool,
    /// Its source has gone back in time.
    #[serde(skip)]
    pub diverged: bool,
    /// At a source: the time without contact with the mirror.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
    /// There was no contact, and `silent_ms` counts from the node's start or change of role.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub no_contact_yet: bool,
    /// `None`: no silence raises an alarm.
    #[serde(skip)]
    pub max_silence_ms: Option<u64>,
    /// The other site was promoted by force.
    #[serde(skip)]
    pub must_rejoin: bool,
    #[serde(skip)]
    pub has_just_skipped: bool,
    /// The source's cursors have replaced some of the mirror's own.
    #[serde(skip)]
    pub has_replaced_cursors: bool,
    /// At a source: the mirror should have had a full copy by this time.
    #[serde(skip)]
    pub awaits_copy: bool,
    /// At a source: the bound on loss that waits for the mirror to catch up.
    #[serde(skip)]
    pub suspended_max_loss_ms: Option<u64>,
    /// At a source: how far the mirror may be behind, going by the runner. Rows don't have it, so
    /// only the node itself knows it.
    #[serde(skip)]
    pub reported_lag_ms: Option<u64>,
}

fn role(row: &LinkStatus) -> &'static str {
    match row.role() {
        LinkRole::Source if row.forced => "forced",
        LinkRole::Source => "source",
        LinkRole::Copy | LinkRole::Unspecified => "copy",
    }
}

impl Link {
    fn of(name: &str, rows: &[&LinkStatus]) -> Self {
        let (copies, sources): (Vec<&LinkStatus>, Vec<&LinkStatus>) =
            rows.iter().copied().partition(|row| role(row) == "copy");
        let ages: Option<Vec<u64>> = copies.iter().map(|row| row.age_ms).collect();
        let runner = rows.iter().filter_map(|row| row.runner.as_ref()).min_by_key(|r| r.silent_ms);
        let working = runner.filter(|it| it.problem.is_empty() && it.silent_ms < RUNNER_SILENT_MS);
        // Replicas of a group count the same records.
        let skipped: BTreeMap<u32, u64> =
            rows.iter().map(|r| (r.group, r.skipped_records)).collect();
        let agree = rows.iter().all(|row| role(row) == role(rows[0]));
        Self {
            name: name.to_owned(),
            role: if agree { role(rows[0]) } else { "changing" },
            is_copy: !copies.is_empty(),
            age_ms: ages.and_then(|ages| ages.into_iter().max()),
            max_age_ms: copies.iter().map(|row| row.max_age_ms).filter(|ms| *ms != 0).min(),
            behind_records: working.and_then(|runner| runner.behind_records),
            skipped_records: skipped.values().sum(),
            unconfirmed_ms: sources
                .iter()
                .filter_map(|row| {
                    row.unconfirmed_ms.max(row.contact.and_then(|it| it.confirmed_ms))
                })
                .max(),
            max_loss_ms: sources.iter().map(|row| row.max_loss_ms).filter(|ms| *ms != 0).min(),
            problem: runner.map(|runner| runner.problem.clone()).filter(|text| !text.is_empty()),
            silent_ms: sources.iter().filter_map(|row| Some(row.contact?.silent_ms)).max(),
            no_contact_yet: sources
                .iter()
                .filter_map(|row| row.contact)
                .max_by_key(|it| it.silent_ms)
                .is_some_and(|it| it.none_yet),
            max_silence_ms: sources.iter().map(|row| row.max_age_ms).filter(|ms| *ms != 0).min(),
            must_rejoin: copies.iter().any(|row| row.notice() == LinkNotice::Overruled),
            has_just_skipped: rows
                .iter()
                .filter_map(|row| row.skipped_ago_ms)
                .any(|ms| ms < SKIP_ALARM_MS),
            has_replaced_cursors: rows.iter().any(|row| !row.replaced_cursors.is_empty()),
            has_partial_topic: rows.iter().any(|row| !row.partial_topics.is_empty()),
            diverged: copies.iter().any(|row| row.diverged),
            awaits_copy: sources.iter().any(|row| row.awaits_copy),
            suspended_max_loss_ms: sources
                .iter()
                .filter_map(|row| row.suspended_max_loss_ms)
                .find(|ms| *ms != 0),
            reported_lag_ms: None,
        }
    }

    /// What is wrong, if this node has known no age for `unknown_ms`.
    pub(super) fn trouble(&self, node: NodeId, unknown_ms: u64) -> Option<String> {
        // That has its own alarm, and starting the runner wouldn't help.
        if self.diverged {
            return None;
        }
        if self.role == "forced" {
            return Some("was promoted by force, and the other site has not rejoined".to_owned());
        }
        if let Some(ms) = self.unconfirmed_ms
            && self.max_loss_ms.is_some_and(|limit| ms > limit)
        {
            return Some(format!("refuses appends, because its mirror is {} behind", rounded(ms)));
        }
        if let Some(ms) = self.silent_ms
            && self.max_silence_ms.is_some_and(|limit| ms > limit)
        {
            return Some(format!(
                "has had no contact with its mirror on node {node} for {}",
                rounded(ms)
            ));
        }
        if self.must_rejoin {
            return Some("has to rejoin, because the other site was promoted by force".to_owned());
        }
        let limit = self.max_age_ms?;
        match self.age_ms {
            Some(ms) => (ms > limit).then(|| format!("is {} behind on node {node}", rounded(ms))),
            None => (unknown_ms > limit).then(|| {
                format!("has had no proven age on node {node} for {}", rounded(unknown_ms))
            }),
        }
    }
}

/// One summary for each link, from the rows of one node or of several.
#[must_use]
pub fn summarize<'a>(rows: impl IntoIterator<Item = &'a LinkStatus>) -> Vec<Link> {
    let mut by_name: BTreeMap<&str, Vec<&LinkStatus>> = BTreeMap::new();
    for row in rows {
        by_name.entry(row.name.as_str()).or_default().push(row);
    }
    by_name.into_iter().map(|(name, rows)| Link::of(name, &rows)).collect()
}

/// The text of the alarm about partial topics. It omits their names, because the status page needs
/// no login.
pub(super) fn partial(links: &[Link]) -> Option<String> {
    let clause = |link: &Link| format!("{} copies only some partitions of a topic", link.name);
    let clauses: Vec<_> = links.iter().filter(|link| link.has_partial_topic).map(clause).collect();
    (!clauses.is_empty()).then(|| format!("Link {}.", clauses.join("; link ")))
}

/// The text of the alarm about skipped records.
pub(super) fn skipped(links: &[Link]) -> Option<String> {
    let clause =
        |link: &Link| format!("{} has skipped records that expired at its source", link.name);
    let clauses: Vec<_> = links.iter().filter(|link| link.has_just_skipped).map(clause).collect();
    (!clauses.is_empty()).then(|| format!("Link {}.", clauses.join("; link ")))
}

/// The text of the alarm about sources that went back in time.
pub(super) fn diverged(links: &[Link]) -> Option<String> {
    let clause =
        |link: &Link| format!("{} has stopped, because its source went back in time", link.name);
    let clauses: Vec<_> = links.iter().filter(|link| link.diverged).map(clause).collect();
    (!clauses.is_empty()).then(|| format!("Link {}.", clauses.join("; link ")))
}

/// Since when each copy's age has been unknown.
#[derive(Default)]
pub(super) struct Unproven(BTreeMap<String, Instant>);

impl Unproven {
    /// For how long the link's age has been unknown, going by the last call of [`Self::alarm`].
    pub(super) fn unknown_ms(&self, link: &Link, now: Instant) -> u64 {
        self.0.get(&link.name).map_or(0, |at| (now - *at).as_millis() as u64)
    }

    /// The text of the alarm. It names every affected link, because clients merge alarms of the same kind, and omits the
    /// runners' texts, because the status page needs no login.
    pub(super) fn alarm(&mut self, links: &[Link], node: NodeId, now: Instant) -> Option<String> {
        let unknown = links.iter().filter(|link| link.is_copy && link.age_ms.is_none());
        let since =
            |link: &Link| (link.name.clone(), self.0.get(&link.name).copied().unwrap_or(now));
        self.0 = unknown.map(since).collect();
        let clause = |link: &Link| {
            Some(format!("{} {}", link.name, link.trouble(node, self.unknown_ms(link, now))?))
        };
        let clauses: Vec<String> = links.iter().filter_map(clause).collect();
        (!clauses.is_empty()).then(|| format!("Link {}.", clauses.join("; link ")))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use quorate_proto::admin::v1::RunnerStatus;

    use super::*;

    pub(crate) fn copy(name: &str, group: u32, age_ms: Option<u64>) -> LinkStatus {
        LinkStatus {
            name: name.to_owned(),
            group,
            role: LinkRole::Copy.into(),
            max_age_ms: 60_000,
            skipped_records: 5,
            age_ms,
            runner: Some(RunnerStatus { behind_records: Some(0), ..RunnerStatus::default() }),
            ..LinkStatus::default()
        }
    }

    fn source(name: &str, unconfirmed_ms: u64, forced: bool) -> LinkStatus {
        LinkStatus {
            name: name.to_owned(),
            role: LinkRole::Source.into(),
            max_age_ms: 60_000,
            max_loss_ms: 30_000,
            unconfirmed_ms: Some(unconfirmed_ms),
            forced,
            ..LinkStatus::default()
        }
    }

    #[test]
    fn a_link_is_as_old_as_its_oldest_replica() {
        let mut rows = vec![copy("a", 0, Some(7)), copy("a", 1, Some(9)), copy("a", 0, Some(8))];
        let link = summarize(&rows).remove(0);
        assert_eq!((link.role, link.age_ms, link.skipped_records), ("copy", Some(9), 10));
        rows.extend([copy("a", 1, None), source("a", 0, false)]);
        let link = summarize(&rows).remove(0);
        assert_eq!((link.role, link.age_ms), ("changing", None));
    }

    #[test]
    fn a_runner_that_is_stuck_does_not_look_current() {
        for (problem, silent_ms, behind) in
            [("", 0, Some(0)), ("down", 0, None), ("", 10_000, None)]
        {
            let mut row = copy("a", 0, None);
            let runner = row.runner.as_mut().unwrap();
            (runner.problem, runner.silent_ms) = (problem.to_owned(), silent_ms);
            assert_eq!(summarize([&row])[0].behind_records, behind, "{problem} {silent_ms}");
        }
    }

    #[test]
    fn the_alarm_names_every_affected_link() {
        let rows = [
            copy("current", 0, Some(60_000)),
            source("confirmed", 30_000, false),
            LinkStatus { max_age_ms: 0, ..copy("lax", 0, Some(u64::MAX)) },
            copy("old", 0, Some(60_001)),
            LinkStatus { diverged: true, ..copy("diverged", 0, Some(60_001)) },
            source("promoted", 0, true),
            source("refusing", 31_000, false),
        ];
        assert_eq!(
            Unproven::default().alarm(&summarize(&rows), 2, crate::runtime::now()).unwrap(),
            "Link old is 61 s behind on node 2; link promoted was promoted by force, and the other site has not \
             rejoined; link refusing refuses appends, because its mirror is 31 s behind."
        );
    }

    #[test]
    fn an_unknown_age_raises_the_alarm_once_it_has_lasted_as_long_as_the_limit() {
        let (mut unproven, start) = (Unproven::default(), crate::runtime::now());
        let mut at = |seconds, age_ms| {
            let links = summarize([&copy("a", 0, age_ms)]);
            unproven.alarm(&links, 1, start + Duration::from_secs(seconds))
        };
        assert_eq!([at(0, None), at(60, None)], [None, None]);
        assert_eq!(at(61, None).unwrap(), "Link a has had no proven age on node 1 for 61 s.");
        assert_eq!([at(62, Some(5)), at(63, None)], [None, None]);
    }
}
