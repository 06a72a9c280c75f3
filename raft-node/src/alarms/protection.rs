//! What this node knows against each archive and link, and the alarm about failing services.
//!
//! The texts name no log, location or address, because the status page needs no login.

use std::collections::BTreeMap;

use quorate_proto::{
    admin::v1::{Protection, ServiceKind, ServiceStatus, Shortfall, StatusResponse},
    protection::{BEHIND, MISSING_GROUPS, is_failing},
    services,
};

use super::{
    alarm::AlarmKind,
    archives::{Archive, CHECKS, rounded},
    links::Link,
};
use crate::member::NodeId;

/// A link without `--max-age` raises no alarm, but counts as stale after this time.
const STALE_AFTER_MS: u64 = 300_000;

const CHECK_RUNNER: &str = "Run `quorate mirror status`, and check that the link's runner works.";

const AWAIT_GROUPS: &str = "Resolve any alarm about those groups. A running archiver then catches \
                            up; one with --once has to run again.";

/// `clause` completes a sentence about the archive or the link.
fn shortfall(kind: &str, clause: &str, action: &str) -> Shortfall {
    Shortfall { kind: kind.to_owned(), problem: format!("It {clause}."), action: action.to_owned() }
}

pub(super) fn of_archive(archive: &Archive) -> Protection {
    let left_out =
        archive.left_out().map(|clause| shortfall(MISSING_GROUPS, &clause, AWAIT_GROUPS));
    let shortfalls = CHECKS.iter().filter_map(|check| {
        Some(shortfall(check.kind, &(check.problem)(archive)?, check.alarm.action()))
    });
    Protection {
        kind: ServiceKind::Archiver.into(),
        name: archive.name.clone(),
        location: archive.location.clone().unwrap_or_default(),
        shortfalls: left_out.into_iter().chain(shortfalls).collect(),
    }
}

/// Why the mirror may lack recent records. Only the first of the reasons that apply is given.
fn lag(link: &Link, node: NodeId, unknown_ms: u64) -> Option<Shortfall> {
    if link.diverged {
        let clause = "has stopped, because its source went back in time";
        return Some(shortfall("diverged", clause, AlarmKind::LinkDiverged.action()));
    }
    if let Some(clause) = link.trouble(node, unknown_ms) {
        return Some(shortfall(BEHIND, &clause, AlarmKind::LinkBehind.action()));
    }
    if link.awaits_copy {
        return Some(shortfall("no_full_copy", "has no full copy at its mirror yet", CHECK_RUNNER));
    }
    if link.is_copy && link.age_ms.is_none() {
        let clause = format!("has no proven age on node {node}");
        return Some(shortfall("unproven", &clause, CHECK_RUNNER));
    }
    let with_limits = Link {
        max_age_ms: link.max_age_ms.or(Some(STALE_AFTER_MS)),
        max_silence_ms: link.max_silence_ms.or(Some(STALE_AFTER_MS)),
        ..link.clone()
    };
    if let Some(clause) = with_limits.trouble(node, unknown_ms) {
        return Some(shortfall("stale", &clause, CHECK_RUNNER));
    }
    if link.no_contact_yet {
        let clause = format!("has had no contact with its mirror on node {node} yet");
        return Some(shortfall("unproven", &clause, CHECK_RUNNER));
    }
    let limit_ms = link.max_silence_ms.unwrap_or(STALE_AFTER_MS);
    (link.reported_lag_ms? > limit_ms).then(|| {
        let limit = rounded(limit_ms);
        let clause = format!("may be more than {limit} behind, going by its runner's reports");
        let action = "Check that every group of both sites has a leader. The runner's log, and the \
                      link's status at the mirror, say what it can't copy.";
        shortfall("mirror_behind", &clause, action)
    })
}

/// `unknown_ms`: for how long this `node` has known no age of the link.
pub(super) fn of_link(link: &Link, node: NodeId, unknown_ms: u64) -> Protection {
    let mut shortfalls = Vec::from_iter(lag(link, node, unknown_ms));
    if let Some(ms) = link.suspended_max_loss_ms {
        let clause = format!("doesn't limit the loss: --max-loss ({}) is suspended", rounded(ms));
        let action = "The bound applies again once the mirror is less than half of it behind.";
        shortfalls.push(shortfall("max_loss_suspended", &clause, action));
    }
    if link.has_just_skipped {
        let clause = "has skipped records that expired at its source";
        shortfalls.push(shortfall("skipped", clause, AlarmKind::LinkSkipped.action()));
    }
    if link.has_replaced_cursors {
        let clause = "has replaced cursors of the mirror with the source's of the same names";
        let action = "`quorate mirror status` says where their consumers can continue. This ends when \
                      you have moved other cursors there, when this site becomes the source, or after a day.";
        shortfalls.push(shortfall("cursor_conflict", clause, action));
    }
    if link.has_partial_topic {
        let clause = "copies only some partitions of a topic";
        shortfalls.push(shortfall("partial", clause, AlarmKind::LinkPartial.action()));
    }
    let kind = ServiceKind::Mirror.into();
    Protection { kind, name: link.name.clone(), location: String::new(), shortfalls }
}

fn noun(kind: ServiceKind) -> &'static str {
    match kind {
        ServiceKind::Http => "HTTP gateway",
        ServiceKind::Kafka => "Kafka gateway",
        ServiceKind::Archiver => "archiver",
        ServiceKind::Mirror => "mirror runner",
        ServiceKind::Unspecified => "service",
    }
}

/// The text of the alarm about the services that have reported to this node.
pub(super) fn failing_services(
    services: Vec<ServiceStatus>,
    protections: &[Protection],
) -> Option<String> {
    let node = StatusResponse { services, ..StatusResponse::default() };
    let mut counts: BTreeMap<(ServiceKind, bool), usize> = BTreeMap::new();
    for service in services::joined(std::iter::once(&node)) {
        if is_failing(&service, protections) {
            *counts.entry((service.report.kind(), service.is_silent())).or_default() += 1;
        }
    }
    let clauses = counts.into_iter().map(|((kind, is_silent), count)| {
        let rest = match (is_silent, count) {
            (true, 1) => " is silent",
            (true, _) => "s are silent",
            (false, 1) => " can't do all of its work",
            (false, _) => "s can't do all of their work",
        };
        format!("{count} {}{rest}", noun(kind))
    });
    let text = clauses.collect::<Vec<_>>().join("; ");
    (!text.is_empty()).then(|| text + ".")
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::ServiceReport;

    use super::*;

    fn kinds(protection: &Protection) -> Vec<&str> {
        protection.shortfalls.iter().map(|shortfall| shortfall.kind.as_str()).collect()
    }

    #[test]
    fn each_state_of_a_link_has_its_shortfall() {
        let source = || Link { role: "source", silent_ms: Some(5), ..Link::default() };
        let copy = |age_ms, max_age_ms| Link {
            role: "copy",
            is_copy: true,
            age_ms,
            max_age_ms,
            ..Link::default()
        };
        let reported = |lag_ms, max_silence_ms| Link {
            reported_lag_ms: Some(lag_ms),
            max_silence_ms,
            ..source()
        };
        let suspended = Link { suspended_max_loss_ms: Some(30_000), ..source() };
        let table: [(Link, &[&str]); 15] = [
            (source(), &[]),
            (Link { no_contact_yet: true, ..source() }, &["unproven"]),
            (reported(10, Some(10)), &[]),
            (reported(11, Some(10)), &["mirror_behind"]),
            (reported(STALE_AFTER_MS + 1, None), &["mirror_behind"]),
            (copy(Some(5), None), &[]),
            (copy(Some(STALE_AFTER_MS + 1), Some(u64::MAX)), &[]),
            (copy(Some(11), Some(10)), &["behind"]),
            (Link { diverged: true, ..copy(Some(11), Some(10)) }, &["diverged"]),
            (copy(None, None), &["unproven"]),
            (copy(Some(STALE_AFTER_MS + 1), None), &["stale"]),
            (Link { silent_ms: Some(STALE_AFTER_MS + 1), ..source() }, &["stale"]),
            (
                Link { awaits_copy: true, ..suspended.clone() },
                &["no_full_copy", "max_loss_suspended"],
            ),
            (Link { role: "forced", ..suspended }, &["behind", "max_loss_suspended"]),
            (
                Link { has_just_skipped: true, has_partial_topic: true, ..source() },
                &["skipped", "partial"],
            ),
        ];
        for (link, expected) in table {
            assert_eq!(kinds(&of_link(&link, 1, 0)), expected, "{link:?}");
        }
    }

    #[test]
    fn a_dead_archiver_has_one_alarm_at_a_time() {
        let report = ServiceReport {
            kind: ServiceKind::Archiver.into(),
            name: "s3://private".to_owned(),
            ..ServiceReport::default()
        };
        let dead =
            ServiceStatus { report: Some(report), principal: String::new(), heard_ago_ms: 1 };
        let alarm_at = |exposure_ms| {
            let archive = Archive {
                location: Some("s3://private".to_owned()),
                exposure_ms,
                max_exposure_ms: Some(10),
                ..Archive::default()
            };
            failing_services(vec![dead.clone()], &[of_archive(&archive)])
        };
        assert_eq!(alarm_at(10).unwrap(), "1 archiver is silent.");
        assert_eq!(alarm_at(11), None, "archive_behind is raised");
    }
}
