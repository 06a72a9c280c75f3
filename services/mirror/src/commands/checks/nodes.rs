//! The checks of the mirror's nodes, and of the link's state.

use std::time::Duration;

use futures::future::join_all;
use quorate_client::{ErrorKind, StatusResponse};
use quorate_kit::{
    findings::{Report, some_of},
    output::units,
    shell,
};
use quorate_proto::alarms;

use super::{super::time, Checks, Side};
use crate::{
    Role,
    site::{Site, is_copy},
};

/// A node that is down must not hold up a switch for long.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);

/// For a link that raises no alarm about its age.
const DEFAULT_MAX_AGE_MS: u64 = 60_000;

/// A standby takes over after this much silence.
const SILENT_MS: u64 = 10_000;

const DISK_FULL: &str = "disk_full";
const DISK_FILLING: &str = "disk_filling";

/// The answers of a site's nodes.
#[derive(Default)]
pub struct Nodes {
    pub statuses: Vec<StatusResponse>,
    /// The time on which they agree, less this machine's. It is exact to within [`NODE_TIMEOUT`].
    pub clock_offset_ms: Option<i64>,
    /// Their addresses.
    silent: Vec<String>,
    /// The caller lacks `observe`.
    is_hidden: bool,
}

/// The state of a node's disk.
#[derive(Debug, PartialEq, Eq)]
enum Space {
    Enough,
    Low,
    /// It can't take what is not copied yet.
    TooSmall,
    Full,
    MajorityFull,
}

impl Nodes {
    pub async fn read(site: &Site) -> Self {
        let client = &site.client.with_timeout(NODE_TIMEOUT);
        let calls = site
            .nodes
            .iter()
            .map(|address| async move { client.admin(&client.node_at(address)?).status().await });
        let mut nodes = Self::default();
        for (address, answer) in site.nodes.iter().zip(join_all(calls).await) {
            match answer {
                Ok(status) if status.cluster_id == site.cluster_id => nodes.statuses.push(status),
                Err(error) if error.kind() == ErrorKind::NotAllowed => nodes.is_hidden = true,
                _ => nodes.silent.push(address.clone()),
            }
        }
        let agreed_ms = nodes.statuses.iter().find_map(|status| status.agreed_time_ms);
        nodes.clock_offset_ms = agreed_ms.map(|ms| ms.wrapping_sub(units::now_ms()).cast_signed());
        nodes
    }

    /// The lowest format level of any replica.
    fn level(&self) -> Option<u32> {
        self.statuses.iter().flat_map(|node| &node.groups).map(|group| group.level).min()
    }

    /// Why the format level is too low for the source's, or without that, for the nodes' release.
    fn outdated(&self, needed: Option<u32>) -> Option<String> {
        let level = self.level()?;
        let supported = self.statuses.iter().map(|node| node.supported_level).max();
        let needed = needed.or(supported).filter(|needed| *needed > level)?;
        Some(format!(
            "the mirror has format level {level}, so it refuses the features of level {needed}. \
             Upgrade all of its nodes, and then:"
        ))
    }

    fn space(&self, node: &StatusResponse, needed: u64) -> Space {
        let has =
            |name: &str| node.alarms.iter().any(|a| a.name == name && a.node_id == node.node_id);
        match &node.disk {
            _ if has(DISK_FULL) && self.refuse_appends() => Space::MajorityFull,
            _ if has(DISK_FULL) => Space::Full,
            Some(disk) if disk.total_bytes > 0 && needed > disk.free_bytes => Space::TooSmall,
            _ if has(DISK_FILLING) => Space::Low,
            _ => Space::Enough,
        }
    }

    /// Whether too few voters of some group have the space for an append.
    fn refuse_appends(&self) -> bool {
        let is_full = |id: &&u64| {
            let mut alarms = self.statuses.iter().flat_map(|node| &node.alarms);
            alarms.any(|alarm| alarm.name == DISK_FULL && alarm.node_id == **id)
        };
        let mut groups = self.statuses.iter().flat_map(|node| &node.groups);
        groups.any(|group| group.voters.iter().filter(is_full).count() * 2 > group.voters.len())
    }
}

impl Checks<'_> {
    pub(super) fn health(&self, report: &mut Report) {
        report.begin("health");
        let mirror = &self.mirror;
        if mirror.nodes.is_hidden {
            self.unchecked(report, mirror, "observe");
        }
        if !mirror.nodes.silent.is_empty() {
            let what =
                format!("the mirror's nodes at {} don't answer", some_of(&mirror.nodes.silent));
            report.warn(what).fix(mirror.command("status"));
        }
        let elsewhere = [
            alarms::NODE_DOWN,
            alarms::CLOCK_WRONG,
            DISK_FULL,
            DISK_FILLING,
            "link_behind",
            "link_partial",
        ];
        for alarm in alarms::joined(mirror.nodes.statuses.iter()) {
            if !elsewhere.contains(&alarm.name.as_str()) {
                let what =
                    mirror.qualify(&format!("at the mirror: {} {}", alarm.text, alarm.action));
                let finding =
                    if alarm.critical { self.harm(report, what) } else { report.warn(what) };
                finding.fix(mirror.command("status"));
            }
        }
        if !self.is_drill() {
            return;
        }
        if mirror.link.groups.iter().any(|row| row.diverged) {
            let what = "the source has gone back in time, so the mirror has stopped following it";
            report.fail(what).fix(mirror.command("mirror status"));
        }
        let source = self.source.as_ref().map_or(Role::Source, |source| source.link.role);
        if source == Role::Forced {
            let what = "the old site has not rejoined after a promotion, so nothing is copied";
            let writes = !mirror.site.rows.iter().all(is_copy);
            let also = if writes { ", and it still accepts appends" } else { "" };
            report.fail(format!("{what}{also}")).fix(self.link_command("rejoin --save-lost lost"));
        } else if source == Role::Copy || mirror.link.role == Role::Copy && self.is_sealing() {
            report.fail("a switch is unfinished").fix(self.link_command("switch"));
        } else if source != Role::Source || mirror.link.role != Role::Copy {
            let what = "a change of the writing site is unfinished; repeat its command";
            report.fail(what).fix(self.original().command("mirror status"));
        }
    }

    /// Whether some groups of the source were sealed for the mirror.
    fn is_sealing(&self) -> bool {
        let source = self.source.as_ref().filter(|source| source.link.role == Role::Mixed);
        source.is_some_and(|source| source.site.feeds(self.mirror.site))
    }

    pub(super) fn age(&self, report: &mut Report, max_age: Option<Duration>) {
        report.begin("age");
        let link = &self.mirror.link;
        let of_link = Some(link.limits.max_age_ms).filter(|ms| *ms > 0);
        let limit = max_age.unwrap_or(Duration::from_millis(of_link.unwrap_or(DEFAULT_MAX_AGE_MS)));
        let status = self.mirror.command(format!("mirror status {}", shell::operand(&link.name)));
        let runner = link.runner.as_ref().filter(|runner| runner.silent_ms < SILENT_MS);
        let age = link.age_ms.map_or_else(|| "unknown".to_owned(), time);
        let Some(runner) = runner else {
            let what = format!("no runner is copying; the mirror's age is {age}");
            report.fail(what).fix(self.link_command("run"));
            return;
        };
        if link.age_ms.is_none_or(|ms| Duration::from_millis(ms) > limit) {
            let limit = units::duration(limit);
            report
                .fail(format!("the mirror's age is {age}, and the limit is {limit}"))
                .fix(&status);
        }
        if !runner.problem.is_empty() {
            report.warn(format!("the runner reports: {}", runner.problem)).fix(&status);
        }
        let lacking =
            self.mirror.logs.values().filter(|log| log.info.table.is_some_and(|t| t.incomplete));
        let lacking = some_of(lacking.map(|log| &log.info.name));
        if !lacking.is_empty() {
            report.fail(format!("the rows of {lacking} are still being copied")).fix(&status);
        }
    }

    pub(super) fn format_level(&self, report: &mut Report) {
        let needed = self.source.as_ref().and_then(|source| source.nodes.level());
        if self.mirror.nodes.level().is_some() {
            report.begin("format_level");
        }
        if let Some(what) = self.mirror.nodes.outdated(needed) {
            let finding =
                if needed.is_some() { self.harm(report, what) } else { report.warn(what) };
            finding.fix(self.mirror.command("upgrade finish"));
        }
    }

    pub(super) fn space(&self, report: &mut Report) {
        let mirror = &self.mirror;
        if !mirror.nodes.statuses.is_empty() {
            report.begin("space");
        }
        for node in &mirror.nodes.statuses {
            let what = |problem: &str| {
                format!(
                    "node {} of the mirror has {} free, {problem}. Enlarge its disk, or trim logs",
                    node.node_id,
                    units::bytes(node.disk.as_ref().map_or(0, |disk| disk.free_bytes))
                )
            };
            let needed = uncopied_bytes(self.original(), mirror, node);
            let finding = match mirror.nodes.space(node, needed) {
                Space::Enough => continue,
                Space::Low => report.warn(what("which is less than 10 %")),
                Space::TooSmall => {
                    self.harm(report, what(&format!("and has {} to copy", units::bytes(needed))))
                }
                Space::Full => self.harm(report, what("and refuses appends")),
                Space::MajorityFull => report.fail(what("and its group refuses appends")),
            };
            finding.fix(mirror.command("log list"));
        }
    }
}

/// How much larger the source's logs are than their copies on this node.
fn uncopied_bytes(source: &Side<'_>, mirror: &Side<'_>, node: &StatusResponse) -> u64 {
    let mut bytes = 0;
    for (name, log) in &source.logs {
        let group = mirror.site.layout.group_of(name);
        if node.groups.iter().any(|replica| replica.group == group) {
            let copied = mirror.logs.get(name).map_or(0, |copy| copy.info.total_bytes());
            bytes += log.info.total_bytes().saturating_sub(copied);
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::{Alarm, DiskStatus, GroupStatus};

    use super::*;

    fn nodes(alarms: [&str; 3]) -> Nodes {
        let statuses = (1..).zip(alarms).map(|(node_id, name)| StatusResponse {
            node_id,
            alarms: vec![Alarm { name: name.to_owned(), node_id, ..Alarm::default() }],
            disk: Some(DiskStatus { free_bytes: 10, total_bytes: 20, ..DiskStatus::default() }),
            groups: vec![GroupStatus {
                voters: vec![1, 2, 3],
                level: 15,
                ..GroupStatus::default()
            }],
            supported_level: 15,
            ..StatusResponse::default()
        });
        Nodes { statuses: statuses.collect(), ..Nodes::default() }
    }

    #[test]
    fn one_full_disk_is_told_from_a_majority() {
        for (alarms, needed, expected) in [
            (["", "", ""], 10, Space::Enough),
            (["", "", ""], 11, Space::TooSmall),
            ([DISK_FILLING, "", ""], 0, Space::Low),
            ([DISK_FULL, "", ""], 0, Space::Full),
            ([DISK_FULL, DISK_FULL, ""], 0, Space::MajorityFull),
        ] {
            let nodes = nodes(alarms);
            assert_eq!(nodes.space(&nodes.statuses[0], needed), expected);
        }
    }

    #[test]
    fn a_mirror_needs_the_format_level_of_its_source() {
        let outdated = [None, Some(15), Some(16)].map(|level| nodes([""; 3]).outdated(level));
        assert_eq!(outdated.map(|what| what.is_some()), [false, false, true]);
    }
}
