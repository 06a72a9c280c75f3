//! Which alarms apply, from plain facts.

use std::{collections::BTreeMap, time::Duration};

use quorate_proto::zones::CriticalZones;
use quorate_state_machine::types::GroupId;

use super::{
    alarm::{Alarm, AlarmKind},
    archives::{self, Archive},
    credentials::{self, Expiring},
    placement::PlacementFacts,
};
use crate::{disk::volume::Volume, member::NodeId};

const GIB: u64 = 1 << 30;

/// A certificate that expires within this time raises an alarm.
const SOON: Duration = Duration::from_secs(14 * 86_400);

/// A disk is slow if its syncs take longer than this on average, in milliseconds.
const SLOW_SYNC_MS: f32 = 100.0;

/// What a node knows about one of its groups.
#[derive(Clone, Debug)]
pub struct GroupFacts {
    pub group: GroupId,
    /// This replica should have a leader, and has none.
    pub leaderless: bool,
    /// On a leader, the replicas that have not caught up, with the entries that they lack.
    pub behind: Vec<(NodeId, u64)>,
    pub leads: bool,
    pub voters: Vec<NodeId>,
}

/// What a node knows at one moment.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    pub groups: Vec<GroupFacts>,
    /// `None` without placement.
    pub placement: Option<PlacementFacts>,
    /// What placement can't do, if this node leads group 0.
    pub placement_trouble: Option<String>,
    /// The zones that groups depend on, if this node leads group 0.
    pub zones: CriticalZones,
    /// Members that don't answer.
    pub silent: Vec<NodeId>,
    /// The file system with its data; `None` if it can't be queried.
    pub volume: Option<Volume>,
    /// This node is drained.
    pub is_drained: bool,
    /// It was recently rebuilt automatically.
    pub is_rebuilt: bool,
    /// There is too little disk space for appends.
    pub is_full: bool,
    /// This node, if a write to its disk does not end.
    pub stalled: Option<NodeId>,
    /// How long its certificate is still valid; `None` without one.
    pub certificate_left: Option<Duration>,
    /// Why its certificate files are not in force.
    pub refused_files: Option<String>,
    /// Its callers' credentials that expire soon or have expired, the earliest first.
    pub credentials: Vec<Expiring>,
    /// Why logins from identity providers fail, or will fail.
    pub login_trouble: Option<String>,
    /// Appends refused per second in the last minute because too many were in flight.
    pub refused_per_s: Option<f32>,
    /// Mean time of a sync in the last minute.
    pub sync_ms: Option<f32>,
    /// The cluster's archives, if this node leads group 0.
    pub archives: Vec<Archive>,
    /// What is wrong with links to other sites.
    pub link_trouble: Option<String>,
    /// Which links copy only a part of a topic.
    pub partial_links: Option<String>,
    /// Which links have a source that went back in time.
    pub diverged_links: Option<String>,
    /// Which links have just skipped records.
    pub skipping_links: Option<String>,
    /// Which services are silent, or can't do all of their work.
    pub failing_services: Option<String>,
    /// The alarms about damaged data.
    pub damage: Vec<(About, String)>,
    /// The alarms about unfit nodes and stalled commits.
    pub service: Vec<(About, String)>,
    /// The alarms about wrong clocks.
    pub clocks: Vec<(About, String)>,
}

/// What an alarm is about. Alarms with the same kind and subject are the same alarm.
pub type About = (AlarmKind, Option<NodeId>, Option<GroupId>);

fn grouped(n: u64) -> String {
    let digits = n.to_string();
    let parts: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(|part| std::str::from_utf8(part).expect("digits"))
        .collect();
    parts.join(",")
}

impl Facts {
    /// Every alarm whose cause is present.
    #[must_use]
    pub fn evaluate(&self) -> Vec<(About, String)> {
        let mut found = Vec::new();
        let placement = self.placement.as_ref();
        if let Some(text) = &self.login_trouble {
            found.push(((AlarmKind::LoginsAtRisk, None, None), text.clone()));
        }
        for group in &self.groups {
            let id = group.group;
            if group.leaderless && !placement.is_some_and(|facts| facts.is_leaving(id)) {
                let text = format!("Group {id} has no leader, so its appends fail.");
                found.push(((AlarmKind::NoLeader, None, Some(id)), text));
            }
            let is_arriving = |node| placement.is_some_and(|facts| facts.is_arriving(group, node));
            let behind = group
                .behind
                .iter()
                .filter(|(node, _)| !self.silent.contains(node) && !is_arriving(*node));
            for (node, entries) in behind {
                let text =
                    format!("Node {node} lacks {} entries of group {id}.", grouped(*entries));
                found.push(((AlarmKind::ReplicaBehind, Some(*node), Some(id)), text));
            }
        }
        let is_expected = |node: &&NodeId| !placement.is_some_and(|facts| facts.is_removed(**node));
        for node in self.silent.iter().filter(is_expected) {
            let text = format!("Node {node} does not answer.");
            found.push(((AlarmKind::NodeDown, Some(*node), None), text));
        }
        found.extend(
            placement.into_iter().flat_map(|facts| facts.alarms(&self.groups, &self.silent)),
        );
        let here = |kind| (kind, None, None);
        if let Some(text) = &self.placement_trouble {
            found.push((here(AlarmKind::PlacementBlocked), text.clone()));
        }
        // A cluster in a single zone is not meant to survive its loss.
        if self.zones.is_spread && !self.zones.groups.is_empty() {
            found.push((here(AlarmKind::ZoneMajority), self.zones.sentences().join(" ")));
        }
        if let Some(volume) = &self.volume {
            let filling =
                volume.free_bytes < volume.total_bytes / 10 && volume.free_bytes < 20 * GIB;
            let kind = match (self.is_full, filling) {
                (true, _) => Some(AlarmKind::DiskFull),
                (false, true) => Some(AlarmKind::DiskFilling),
                (false, false) => None,
            };
            let text = || format!("{}.", capitalised(&volume.to_string()));
            found.extend(kind.map(|kind| (here(kind), text())));
        } else if self.is_full {
            found.push((here(AlarmKind::DiskFull), "The disk is full.".to_owned()));
        }
        if let Some(node) = self.stalled {
            let text = format!("The disk of node {node} is stalled: a write does not end.");
            found.push((here(AlarmKind::DiskStalled), text));
        }
        match self.certificate_left {
            Some(Duration::ZERO) => {
                let text = "The certificate has expired, and clients refuse it.".to_owned();
                found.push((here(AlarmKind::CertificateEnded), text));
            }
            Some(left) if left < SOON => {
                let text = match left.as_secs() / 86_400 {
                    0 => "The certificate expires within a day.".to_owned(),
                    1 => "The certificate expires in 1 day.".to_owned(),
                    days => format!("The certificate expires in {days} days."),
                };
                found.push((here(AlarmKind::CertificateEnds), text));
            }
            _ => {}
        }
        if let Some(why) = &self.refused_files {
            found.push((
                here(AlarmKind::CertificateRefused),
                format!("New certificates are not used: {why}."),
            ));
        }
        if self.is_drained {
            found.push((
                here(AlarmKind::Drained),
                "The node is drained for maintenance.".to_owned(),
            ));
        }
        if self.is_rebuilt {
            let text = "The node's data was damaged, and was rebuilt from the other nodes.";
            found.push((here(AlarmKind::Rebuilt), text.to_owned()));
        }
        if self.refused_per_s.is_some_and(|refused| refused > 0.0) {
            let text = "Appends were refused because too many were in flight.".to_owned();
            found.push((here(AlarmKind::Overloaded), text));
        }
        if let Some(ms) = self.sync_ms.filter(|ms| *ms > SLOW_SYNC_MS) {
            let text = format!("A write to the disk takes {ms:.0} ms.");
            found.push((here(AlarmKind::SlowDisk), text));
        }
        found.extend(credentials::alarms(&self.credentials).map(|(kind, text)| (here(kind), text)));
        found.extend(self.damage.iter().chain(&self.clocks).chain(&self.service).cloned());
        found.extend(self.link_trouble.clone().map(|text| (here(AlarmKind::LinkBehind), text)));
        found.extend(self.skipping_links.clone().map(|text| (here(AlarmKind::LinkSkipped), text)));
        found.extend(self.partial_links.clone().map(|text| (here(AlarmKind::LinkPartial), text)));
        found.extend(self.diverged_links.clone().map(|text| (here(AlarmKind::LinkDiverged), text)));
        if let Some(text) = &self.failing_services {
            found.push((here(AlarmKind::ServiceFailing), text.clone()));
        }
        found.extend(archives::alarms(&self.archives).map(|(kind, text)| (here(kind), text)));
        found
    }
}

fn capitalised(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |first| first.to_uppercase().chain(chars).collect())
}

/// The alarms, and when their causes began.
#[derive(Clone, Debug, Default)]
pub struct Alarms {
    causes: BTreeMap<About, (u64, String)>,
    now_ms: u64,
}

impl Alarms {
    /// Updates the alarms from the current facts. An alarm whose cause is gone is cleared.
    pub fn update(&mut self, now_ms: u64, found: Vec<(About, String)>) {
        let before = std::mem::take(&mut self.causes);
        self.now_ms = now_ms;
        self.causes = found
            .into_iter()
            .map(|(about, text)| {
                // After the clock was set back, a beginning in the future would hide the alarm.
                let since = before.get(&about).map_or(now_ms, |(since, _)| now_ms.min(*since));
                (about, (since, text))
            })
            .collect();
    }

    /// The alarms whose cause has lasted long enough, the most urgent first.
    #[must_use]
    pub fn current(&self) -> Vec<Alarm> {
        let lasted = |since_ms: u64, kind: AlarmKind| {
            u128::from(self.now_ms.saturating_sub(since_ms)) >= kind.delay().as_millis()
        };
        let causes = self.causes.iter().filter(|((kind, ..), (since, _))| lasted(*since, *kind));
        let alarms = causes.map(|((kind, node, group), (since_ms, text))| Alarm {
            kind: *kind,
            since_ms: *since_ms,
            node: *node,
            group: *group,
            text: text.clone(),
        });
        alarms.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn volume(free_gib: u64, total_gib: u64) -> Option<Volume> {
        Some(Volume {
            mount_point: "/data".into(),
            free_bytes: free_gib * GIB,
            total_bytes: total_gib * GIB,
            free_files: None,
        })
    }

    fn names(facts: &Facts) -> Vec<&'static str> {
        facts.evaluate().iter().map(|((kind, ..), _)| kind.name()).collect()
    }

    #[test]
    fn each_cause_has_its_alarm() {
        let day = Duration::from_secs(86_400);
        let group = |leaderless, entries| GroupFacts {
            group: GroupId(0),
            leaderless,
            leads: !leaderless,
            voters: vec![1, 2, 3],
            behind: Vec::from_iter((entries > 0).then_some((3, entries))),
        };
        let table: [(Facts, &[&str]); 22] = [
            (Facts::default(), &[]),
            (Facts { groups: vec![group(false, 0)], ..Facts::default() }, &[]),
            (Facts { groups: vec![group(true, 0)], ..Facts::default() }, &["no_leader"]),
            (Facts { groups: vec![group(false, 1)], ..Facts::default() }, &["replica_behind"]),
            // The reason why it is behind is obvious.
            (
                Facts { groups: vec![group(false, 1)], silent: vec![3], ..Facts::default() },
                &["node_down"],
            ),
            (Facts { volume: volume(4, 100), is_full: true, ..Facts::default() }, &["disk_full"]),
            (Facts { volume: volume(9, 100), ..Facts::default() }, &["disk_filling"]),
            // A small fraction is free, but that is enough space.
            (Facts { volume: volume(21, 1000), ..Facts::default() }, &[]),
            // A small disk with much of it free.
            (Facts { volume: volume(1, 4), ..Facts::default() }, &[]),
            (Facts { certificate_left: Some(day * 30), ..Facts::default() }, &[]),
            (Facts { certificate_left: Some(day * 2), ..Facts::default() }, &["certificate_ends"]),
            (
                Facts { certificate_left: Some(Duration::ZERO), ..Facts::default() },
                &["certificate_ended"],
            ),
            (
                Facts { refused_files: Some("why".into()), ..Facts::default() },
                &["certificate_refused"],
            ),
            (Facts { is_drained: true, ..Facts::default() }, &["drained"]),
            (Facts { is_rebuilt: true, ..Facts::default() }, &["rebuilt"]),
            (Facts { refused_per_s: Some(0.1), ..Facts::default() }, &["overloaded"]),
            (Facts { sync_ms: Some(101.0), ..Facts::default() }, &["slow_disk"]),
            (Facts { link_trouble: Some("why".into()), ..Facts::default() }, &["link_behind"]),
            (Facts { skipping_links: Some("why".into()), ..Facts::default() }, &["link_skipped"]),
            (Facts { partial_links: Some("why".into()), ..Facts::default() }, &["link_partial"]),
            (Facts { diverged_links: Some("why".into()), ..Facts::default() }, &["link_diverged"]),
            (
                Facts {
                    archives: vec![Archive { gaps: 1, ..Archive::default() }],
                    ..Facts::default()
                },
                &["archive_gap"],
            ),
        ];
        for (facts, expected) in table {
            assert_eq!(names(&facts), expected, "{facts:?}");
        }
    }

    #[test]
    fn an_alarm_waits_for_its_cause_to_last_and_ends_with_it() {
        let (down, mut alarms) = (Facts { silent: vec![3], ..Facts::default() }, Alarms::default());
        alarms.update(1_000, down.evaluate());
        assert!(alarms.current().is_empty(), "it may be a restart");
        alarms.update(4_000, down.evaluate());
        let [alarm] = &alarms.current()[..] else { panic!("{alarms:?}") };
        assert_eq!((alarm.since_ms, alarm.node), (1_000, Some(3)));
        assert_eq!(alarm.text, "Node 3 does not answer.");
        alarms.update(5_000, Vec::new());
        assert!(alarms.current().is_empty());
        alarms.update(6_000, down.evaluate());
        assert!(alarms.current().is_empty(), "it is a new one");
    }

    #[test]
    fn a_clock_that_is_set_back_hides_no_alarm() {
        let down = Facts { silent: vec![3], ..Facts::default() };
        let mut alarms = Alarms::default();
        for now_ms in [86_400_000, 1_000, 4_000] {
            alarms.update(now_ms, down.evaluate());
        }
        assert_eq!(alarms.current().len(), 1);
    }

    #[test]
    fn large_numbers_can_be_read() {
        assert_eq!([0, 999, 1_000, 1_234_567].map(grouped), ["0", "999", "1,000", "1,234,567"]);
    }
}
