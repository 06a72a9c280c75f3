//! The services that run, from what they have reported to the nodes.

use std::{collections::BTreeMap, time::Duration};

use crate::admin::v1::{ServiceKind, ServiceReport, StatusResponse};

/// How long a service that has fallen silent stays listed, and a Kafka gateway keeps its id.
pub const KEPT_FOR: Duration = Duration::from_secs(3600);

/// The longest name or host in a report.
pub const MAX_NAME_BYTES: usize = 255;

/// The longest version in a report.
pub const MAX_VERSION_BYTES: usize = 64;

/// The most shortfalls in a report.
pub const MAX_SHORTFALLS: usize = 8;

/// The longest kind of a shortfall.
pub const MAX_KIND_BYTES: usize = 64;

/// The longest problem or action of a shortfall.
pub const MAX_SENTENCE_BYTES: usize = 512;

impl ServiceKind {
    /// Its name in tables and in JSON.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Kafka => "kafka",
            Self::Archiver => "archiver",
            Self::Mirror => "mirror",
            Self::Unspecified => "unknown",
        }
    }
}

/// One run of a service.
#[derive(Clone, Copy, Debug)]
pub struct Service<'a> {
    /// Its last report.
    pub report: &'a ServiceReport,
    /// The sender of the report. Empty if callers need no principal.
    pub principal: &'a str,
    /// The time since the report arrived.
    pub heard_ago_ms: u64,
}

impl Service<'_> {
    /// Whether its next report is overdue.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.heard_ago_ms > self.report.silent_after_ms
    }

    /// Whether this run is over, and `later` is the same service after a restart. A standby that
    /// already ran during the last report replaces nothing.
    #[must_use]
    pub fn is_replaced_by(&self, later: &Service<'_>) -> bool {
        let started_ago_ms = later.report.uptime_ms.saturating_add(later.heard_ago_ms);
        (self.is_silent() || self.report.stopped)
            && started_ago_ms < self.heard_ago_ms
            && self.principal == later.principal
            && self.report.kind == later.report.kind
            && self.report.name == later.report.name
            && self.report.host == later.report.host
    }
}

/// Each service once, with its newest report, sorted by kind, name and host. Services that were
/// stopped on purpose, or that have been restarted, are left out.
pub fn joined<'a>(nodes: impl Iterator<Item = &'a StatusResponse>) -> Vec<Service<'a>> {
    let mut newest: BTreeMap<(&str, u64), Service<'a>> = BTreeMap::new();
    for status in nodes.flat_map(|node| &node.services) {
        let Some(report) = &status.report else { continue };
        let service =
            Service { report, principal: &status.principal, heard_ago_ms: status.heard_ago_ms };
        // The last report is the newest, even if another node received an earlier one after it.
        let age = |service: &Service<'_>| (!service.report.stopped, service.heard_ago_ms);
        let known = newest.entry((service.principal, report.instance)).or_insert(service);
        if age(&service) < age(known) {
            *known = service;
        }
    }
    let is_listed = |service: &Service<'_>| {
        !service.report.stopped && !newest.values().any(|later| service.is_replaced_by(later))
    };
    let mut listed: Vec<Service<'a>> = newest.values().copied().filter(is_listed).collect();
    listed.sort_by_key(|service| {
        let report = service.report;
        (report.kind, &report.name, &report.host)
    });
    listed
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::v1::ServiceStatus;

    fn report(instance: u64, uptime_ms: u64) -> ServiceReport {
        ServiceReport { instance, uptime_ms, silent_after_ms: 20, ..ServiceReport::default() }
    }

    fn node(principal: &str, report: ServiceReport, heard_ago_ms: u64) -> StatusResponse {
        let principal = principal.to_owned();
        let service = ServiceStatus { report: Some(report), principal, heard_ago_ms };
        StatusResponse { services: vec![service], ..StatusResponse::default() }
    }

    /// The instances, and whether each is silent.
    fn listed(nodes: &[StatusResponse]) -> Vec<(u64, bool)> {
        let services = joined(nodes.iter());
        services.iter().map(|service| (service.report.instance, service.is_silent())).collect()
    }

    #[test]
    fn a_service_is_silent_only_if_no_node_has_heard_from_it() {
        let stale = node("a", report(1, 5), 900);
        assert_eq!(listed(std::slice::from_ref(&stale)), [(1, true)]);
        assert_eq!(listed(&[stale, node("a", report(1, 900), 5)]), [(1, false)]);
    }

    #[test]
    fn a_last_report_at_one_node_ends_the_service_but_only_for_its_principal() {
        let running = node("a", report(1, 5), 1);
        let last = ServiceReport { stopped: true, ..report(1, 5) };
        assert_eq!(listed(&[running.clone(), node("a", last.clone(), 2)]), []);
        assert_eq!(listed(&[running, node("b", last, 2)]), [(1, false)]);
    }

    #[test]
    fn a_restart_replaces_a_silent_service_and_a_standby_does_not() {
        let silent = node("a", report(1, 5), 900);
        assert_eq!(listed(&[silent.clone(), node("a", report(2, 800), 5)]), [(2, false)]);
        let elsewhere = ServiceReport { host: "other".to_owned(), ..report(2, 800) };
        let standby = report(2, 1000);
        for other in [node("a", standby, 5), node("a", elsewhere, 5), node("b", report(2, 800), 5)]
        {
            assert_eq!(listed(&[silent.clone(), other]), [(1, true), (2, false)]);
        }
    }
}
