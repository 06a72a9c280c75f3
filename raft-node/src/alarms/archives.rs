//! The cluster's archives, from their archivers' last reports in group 0.
//!
//! Only the leader of that group raises their alarms. A follower may lack the latest report, and would then raise an
//! alarm for an archive that is current.

use quorate_proto::{groups::name_groups, protection::BEHIND};
use quorate_state_machine::archive::Report;
use serde::Serialize;

use super::alarm::AlarmKind;
use crate::raft::group::{Group, Role};

/// Holds without a limit on their exposure count as forgotten after this time, which a nightly run
/// doesn't reach.
const FORGOTTEN_AFTER_MS: u64 = 26 * 3_600_000;
/// So they do once this many such archives of the same logs are newer: each run then seems to begin
/// another archive.
const SUPERSEDED_BY: usize = 3;

/// An archive at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Archive {
    pub name: String,
    /// Chosen by a user. `None` where it is hidden.
    pub location: Option<String>,
    /// Everything that was acknowledged longer ago is in the archive, or in a gap.
    pub exposure_ms: u64,
    /// `None`: no exposure raises an alarm.
    pub max_exposure_ms: Option<u64>,
    pub gaps: u64,
    pub damaged: bool,
    /// Topics of which it covers only some partitions.
    pub partial_topics: u64,
    /// The archiver can't read it back.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unverified: bool,
    /// It may hold records back, and no archiver seems to move its holds.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub forgotten: bool,
    /// The groups of which its last round has left out some or all logs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub missing_groups: Vec<u32>,
}

impl Archive {
    fn of(name: &str, report: &Report, now_ms: u64) -> Self {
        Self {
            name: name.to_owned(),
            location: Some(report.location.to_string()),
            exposure_ms: now_ms.saturating_sub(report.complete_until.0),
            max_exposure_ms: Some(report.max_exposure_ms).filter(|ms| *ms != 0),
            gaps: report.gaps,
            damaged: report.damaged,
            partial_topics: report.partial_topics,
            unverified: report.unverified,
            forgotten: false,
            missing_groups: report.missing_groups.clone(),
        }
    }

    /// Rounds after the last report are unknown here, so `quorate archive status` may show less.
    fn behind(&self) -> Option<String> {
        let is_behind = self.exposure_ms > self.max_exposure_ms?;
        let exposure = rounded(self.exposure_ms);
        let cause = self.left_out().map(|clause| format!(", and {clause}")).unwrap_or_default();
        is_behind.then(|| format!("is up to {exposure} behind, going by its last report{cause}"))
    }

    /// This raises no alarm, because an unavailable or damaged group has its own.
    pub(super) fn left_out(&self) -> Option<String> {
        let groups = &self.missing_groups;
        (!groups.is_empty()).then(|| format!("lacks records of {}", name_groups(groups)))
    }

    fn incomplete(&self) -> Option<String> {
        match self.gaps {
            0 => None,
            1 => Some("has a gap".to_owned()),
            gaps => Some(format!("has {gaps} gaps")),
        }
    }

    fn partial(&self) -> Option<String> {
        (self.partial_topics > 0).then(|| "covers only some partitions of a topic".to_owned())
    }

    fn unreadable(&self) -> Option<String> {
        self.unverified.then(|| "can't be read back".to_owned())
    }

    fn abandoned(&self) -> Option<String> {
        let age = rounded(self.exposure_ms);
        self.forgotten.then(|| format!("last ran {age} ago, and holds newer records back"))
    }

    fn damage(&self) -> Option<String> {
        self.damaged.then(|| "is damaged".to_owned())
    }
}

/// One thing that can be wrong with an archive.
pub(super) struct Check {
    pub alarm: AlarmKind,
    /// Its kind as a shortfall.
    pub kind: &'static str,
    /// Completes a sentence about the archive, if it applies.
    pub problem: fn(&Archive) -> Option<String>,
}

pub(super) const CHECKS: [Check; 6] = [
    Check { alarm: AlarmKind::ArchiveBehind, kind: BEHIND, problem: Archive::behind },
    Check { alarm: AlarmKind::ArchiveGap, kind: "gap", problem: Archive::incomplete },
    Check { alarm: AlarmKind::ArchiveDamaged, kind: "damaged", problem: Archive::damage },
    Check { alarm: AlarmKind::ArchivePartial, kind: "partial", problem: Archive::partial },
    Check { alarm: AlarmKind::ArchiveUnverified, kind: "unverified", problem: Archive::unreadable },
    Check { alarm: AlarmKind::ArchiveForgotten, kind: "forgotten", problem: Archive::abandoned },
];

/// An archive that has a limit raises `archive_behind` instead.
fn is_forgotten<'a>(report: &Report, all: impl Iterator<Item = &'a Report>, now_ms: u64) -> bool {
    let newer = all.filter(|other| {
        other.max_exposure_ms == 0
            && other.scope == report.scope
            && other.complete_until > report.complete_until
    });
    let is_old = now_ms.saturating_sub(report.complete_until.0) > FORGOTTEN_AFTER_MS;
    !report.holds_nothing
        && report.max_exposure_ms == 0
        && (is_old || newer.count() >= SUPERSEDED_BY)
}

/// The archives that this replica of group 0 knows. Reads from the disk.
#[must_use]
pub fn known(first: &Group, now_ms: u64) -> Vec<Archive> {
    match first.view().and_then(|view| view.archives()) {
        Ok(all) => all
            .iter()
            .map(|(name, report)| Archive {
                forgotten: is_forgotten(report, all.iter().map(|(_, other)| other), now_ms),
                ..Archive::of(name.as_str(), report, now_ms)
            })
            .collect(),
        Err(error) => {
            tracing::error!(%error, "can't read the reports of the archives");
            Vec::new()
        }
    }
}

/// The same on the leader of group 0, and none on any other node.
#[must_use]
pub fn on_leader(first: &Group, now_ms: u64) -> Vec<Archive> {
    if first.role() == Role::Leader { known(first, now_ms) } else { Vec::new() }
}

/// At most one alarm of each kind, which names every affected archive: clients merge alarms of the same kind, node and
/// group. The texts omit locations, because the status page needs no login.
pub(super) fn alarms(archives: &[Archive]) -> impl Iterator<Item = (AlarmKind, String)> {
    CHECKS.iter().filter_map(move |check| {
        let clause =
            |archive: &Archive| Some(format!("{} {}", archive.name, (check.problem)(archive)?));
        let clauses: Vec<String> = archives.iter().filter_map(clause).collect();
        let text = format!("Archive {}.", clauses.join("; archive "));
        (!clauses.is_empty()).then_some((check.alarm, text))
    })
}

/// Rounded up, so that it remains an upper bound.
pub(super) fn rounded(ms: u64) -> String {
    match ms.div_ceil(1000) {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds.div_ceil(60)),
        seconds @ 7_200..172_800 => format!("{} h", seconds.div_ceil(3_600)),
        seconds => format!("{} days", seconds.div_ceil(86_400)),
    }
}

#[cfg(test)]
mod tests {
    use quorate_state_machine::types::TimestampMs;

    use super::*;

    fn report(max_exposure_ms: u64, gaps: u64, damaged: bool) -> Report {
        let (location, complete_until) = ("s3://private".into(), TimestampMs(1_000_000));
        Report {
            location,
            complete_until,
            max_exposure_ms,
            gaps,
            damaged,
            partial_topics: 0,
            unverified: false,
            holds_nothing: false,
            scope: Default::default(),
            fingerprint: 0,
            missing_groups: Vec::new(),
        }
    }

    fn texts(archives: &[Archive]) -> Vec<String> {
        alarms(archives).map(|(kind, text)| format!("{}: {text}", kind.name())).collect()
    }

    #[test]
    fn the_exposure_grows_until_the_next_report() {
        let at = |now_ms, limit| texts(&[Archive::of("a", &report(limit, 0, false), now_ms)]);
        assert_eq!(at(1_060_000, 60_000), [""; 0]);
        assert_eq!(
            at(1_060_001, 60_000),
            ["archive_behind: Archive a is up to 61 s behind, going by its last report."]
        );
        assert_eq!(at(u64::MAX, 0), [""; 0], "it has no limit");
        assert_eq!(at(0, 60_000), [""; 0], "this clock is behind that of the report");
    }

    #[test]
    fn an_archive_that_is_behind_names_the_groups_that_it_lacks() {
        let report = Report { missing_groups: vec![3], ..report(60_000, 0, false) };
        assert_eq!(texts(&[Archive::of("a", &report, 1_000_000)]), [""; 0]);
        let raised = texts(&[Archive::of("a", &report, 1_600_000)]);
        assert!(raised[0].ends_with(", and lacks records of group 3."), "{raised:?}");
    }

    #[test]
    fn an_alarm_names_every_affected_archive() {
        let reports =
            [("a", report(1, 1, false)), ("b", report(0, 0, false)), ("c", report(1, 3, true))];
        let archives = reports.map(|(name, report)| Archive::of(name, &report, 1_600_000));
        assert_eq!(
            texts(&archives),
            [
                "archive_behind: Archive a is up to 10 min behind, going by its last report; \
                 archive c is up to 10 min behind, going by its last report.",
                "archive_gap: Archive a has a gap; archive c has 3 gaps.",
                "archive_damaged: Archive c is damaged.",
            ]
        );
    }

    #[test]
    fn holds_without_a_limit_are_forgotten_when_they_are_old_or_superseded() {
        let once = report(0, 0, false);
        let due_ms = once.complete_until.0 + FORGOTTEN_AFTER_MS;
        let alone = |report: &Report, now_ms| is_forgotten(report, std::iter::empty(), now_ms);
        assert!(!alone(&once, due_ms) && alone(&once, due_ms + 1));
        assert!(!alone(&report(1, 0, false), u64::MAX));
        assert!(!alone(&Report { holds_nothing: true, ..once.clone() }, u64::MAX));
        let newer = Report { complete_until: TimestampMs(due_ms), ..once.clone() };
        let among = |count| is_forgotten(&once, std::iter::repeat_n(&newer, count), due_ms);
        assert!(!among(2) && among(3));
    }

    #[test]
    fn exposures_are_rounded_up() {
        let all = [1, 119_000, 120_001, 7_200_000, 172_800_001].map(rounded);
        assert_eq!(all, ["1 s", "119 s", "3 min", "2 h", "3 days"]);
    }
}
