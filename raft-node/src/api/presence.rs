//! `ReportService`: remembers which gateways, archivers and mirrors have reported to this node.
//!
//! The reports are only in memory. A service repeats its own every few seconds, at three nodes, and
//! `quorate_proto::services` joins the lists of all nodes.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use quorate_proto::{
    admin::v1::{
        ReportServiceRequest, ReportServiceResponse, ServiceReport, ServiceStatus, StatusResponse,
    },
    services::{
        KEPT_FOR, MAX_KIND_BYTES, MAX_NAME_BYTES, MAX_SENTENCE_BYTES, MAX_SHORTFALLS,
        MAX_VERSION_BYTES, Service, joined,
    },
};

use super::{access::Caller, admin::Admin, context::Deadline, errors::ApiError};
use crate::runtime::{self, Instant};

/// The most services that a node remembers.
const MAX_SERVICES: usize = 256;

/// The number of other nodes to which a service is sent.
const OTHER_NODES: usize = 2;

struct Entry {
    principal: String,
    report: ServiceReport,
    heard: Instant,
}

impl Entry {
    fn service(&self, now: Instant) -> Service<'_> {
        let heard_ago_ms = now.saturating_duration_since(self.heard).as_millis() as u64;
        Service { report: &self.report, principal: &self.principal, heard_ago_ms }
    }

    fn is_silent(&self, now: Instant) -> bool {
        self.is_kept(now) && !self.report.stopped && self.service(now).is_silent()
    }

    fn is_kept(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.heard) < KEPT_FOR
    }
}

/// The last report of each service. That of a stopped service is kept too, because it overrules
/// what other nodes remember.
#[derive(Default)]
pub struct Services(Mutex<Vec<Entry>>);

impl Services {
    fn record(&self, principal: String, report: ServiceReport, now: Instant) {
        let new = Entry { principal, report, heard: now };
        let is_same = |old: &Entry| {
            old.principal == new.principal && old.report.instance == new.report.instance
        };
        let mut entries = self.0.lock();
        // An earlier report can arrive after the last one.
        if entries.iter().any(|old| is_same(old) && old.report.stopped) {
            return;
        }
        entries.retain(|old| {
            old.is_kept(now) && !is_same(old) && !old.service(now).is_replaced_by(&new.service(now))
        });
        entries.push(new);
        if entries.len() > MAX_SERVICES {
            let evicted = least_needed(&entries);
            entries.remove(evicted);
        }
        assert!(entries.len() <= MAX_SERVICES, "a report adds at most one entry");
    }

    /// Whether a service has stopped reporting to this node, without saying so.
    pub(crate) fn has_silent(&self, now: Instant) -> bool {
        self.0.lock().iter().any(|entry| entry.is_silent(now))
    }

    /// Forgets the silent services of which `others` know that they run, have stopped or have
    /// started again.
    pub(crate) fn forget_outdated(&self, others: &[StatusResponse], now: Instant) {
        let own = StatusResponse { services: self.statuses(now), ..StatusResponse::default() };
        let listed = joined(others.iter().chain([&own]));
        let is_silent_everywhere = |entry: &Entry| {
            listed.iter().any(|service| {
                service.is_silent()
                    && service.principal == entry.principal
                    && service.report.instance == entry.report.instance
            })
        };
        self.0.lock().retain(|entry| !entry.is_silent(now) || is_silent_everywhere(entry));
    }

    pub(crate) fn statuses(&self, now: Instant) -> Vec<ServiceStatus> {
        let status = |entry: &Entry| ServiceStatus {
            report: Some(entry.report.clone()),
            principal: entry.principal.clone(),
            heard_ago_ms: entry.service(now).heard_ago_ms,
        };
        self.0.lock().iter().filter(|entry| entry.is_kept(now)).map(status).collect()
    }
}

/// The index of the entry to evict. It belongs to the principal with the most entries, so that a
/// principal that floods the list displaces only its own. Stopped services are evicted first, and
/// then the one that was heard from longest ago.
fn least_needed(entries: &[Entry]) -> usize {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in entries {
        *counts.entry(&entry.principal).or_default() += 1;
    }
    let rank = |index: &usize| {
        let entry = &entries[*index];
        (counts[entry.principal.as_str()], entry.report.stopped, std::cmp::Reverse(entry.heard))
    };
    (0..entries.len()).max_by_key(rank).expect("the list is full")
}

fn check(report: &ServiceReport) -> Result<(), ApiError> {
    let count = report.shortfalls.len();
    if count > MAX_SHORTFALLS {
        let why = format!(
            "a service can report at most {MAX_SHORTFALLS} shortfalls, not {count}; the report was not recorded"
        );
        return Err(ApiError::invalid(why).limited_by("service_shortfalls", MAX_SHORTFALLS as u64));
    }
    let mut texts = vec![
        ("name", &report.name, MAX_NAME_BYTES),
        ("host", &report.host, MAX_NAME_BYTES),
        ("version", &report.version, MAX_VERSION_BYTES),
    ];
    for shortfall in &report.shortfalls {
        texts.push(("kind", &shortfall.kind, MAX_KIND_BYTES));
        texts.push(("problem", &shortfall.problem, MAX_SENTENCE_BYTES));
        texts.push(("action", &shortfall.action, MAX_SENTENCE_BYTES));
    }
    for (field, text, limit) in texts {
        if text.len() > limit {
            let why = format!(
                "the {field} of a service can have at most {limit} bytes, not {}; the report was not recorded",
                text.len()
            );
            let name = format!("service_{field}_bytes");
            return Err(ApiError::invalid(why).limited_by(&name, limit as u64));
        }
    }
    Ok(())
}

impl Admin {
    pub(super) async fn record_service(
        &self,
        caller: Caller,
        request: ReportServiceRequest,
        deadline: Deadline,
    ) -> Result<ReportServiceResponse, ApiError> {
        // This refuses a certificate whose principal doesn't exist.
        let principal = self.identify(&caller, deadline).await?.name;
        let report =
            request.report.ok_or_else(|| ApiError::invalid("the request has no report"))?;
        check(&report)?;
        self.context.services.record(principal, report, runtime::now());

        let members = self.context.replicas.first().group().members().nodes;
        let me = self.context.node_id;
        let later = members.iter().filter(|(id, _)| **id > me);
        let earlier = members.iter().filter(|(id, _)| **id < me);
        let others = later.chain(earlier).take(OTHER_NODES);
        let other_nodes = others.map(|(_, member)| member.address.client.clone()).collect();
        Ok(ReportServiceResponse { other_nodes })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn report(instance: u64) -> ServiceReport {
        ServiceReport { instance, name: instance.to_string(), ..ServiceReport::default() }
    }

    #[test]
    fn a_flood_displaces_only_the_services_of_its_own_principal() {
        let services = Services::default();
        let began = runtime::now();
        services.record("backup".to_owned(), report(0), began);
        let later = began + Duration::from_secs(60);
        for instance in 0..2 * MAX_SERVICES as u64 {
            services.record("flood".to_owned(), report(instance), later);
        }
        let listed = services.statuses(later);
        assert_eq!(listed.len(), MAX_SERVICES);
        assert_eq!((listed[0].principal.as_str(), listed[0].heard_ago_ms), ("backup", 60_000));
    }

    #[test]
    fn a_silent_service_is_listed_for_an_hour() {
        let services = Services::default();
        let began = runtime::now();
        services.record(String::new(), report(1), began);
        assert_eq!(services.statuses(began + Duration::from_secs(3599)).len(), 1);
        assert_eq!(services.statuses(began + Duration::from_secs(3600)), []);
    }

    #[test]
    fn a_silent_service_is_forgotten_only_if_another_node_knows_better() {
        let began = runtime::now();
        let later = began + Duration::from_secs(60);
        let stays_silent = |elsewhere: Option<(ServiceReport, Instant)>| {
            let here = Services::default();
            let other = Services::default();
            here.record(String::new(), report(1), began);
            if let Some((report, heard)) = elsewhere {
                other.record(String::new(), report, heard);
            }
            let answer = StatusResponse { services: other.statuses(later), ..Default::default() };
            here.forget_outdated(&[answer], later);
            here.has_silent(later)
        };
        assert!(stays_silent(None));
        assert!(stays_silent(Some((report(1), began))));
        assert!(!stays_silent(Some((report(1), later))));
        assert!(!stays_silent(Some((ServiceReport { stopped: true, ..report(1) }, began))));
    }

    #[test]
    fn shortfalls_are_limited_in_number_and_length() {
        let accepts = |count, bytes| {
            let problem = "x".repeat(bytes);
            let shortfall = quorate_proto::admin::v1::Shortfall { problem, ..Default::default() };
            check(&ServiceReport { shortfalls: vec![shortfall; count], ..report(1) }).is_ok()
        };
        assert_eq!([accepts(8, 512), accepts(9, 1), accepts(1, 513)], [true, false, false]);
    }

    #[test]
    fn a_late_report_does_not_revive_a_stopped_service() {
        let services = Services::default();
        let now = runtime::now();
        let last = ServiceReport { stopped: true, ..report(1) };
        services.record(String::new(), last.clone(), now);
        services.record(String::new(), report(1), now);
        let reports: Vec<_> = services.statuses(now).into_iter().map(|one| one.report).collect();
        assert_eq!(reports, [Some(last)]);
    }

    #[test]
    fn a_service_that_keeps_crashing_takes_one_entry() {
        let services = Services::default();
        let mut now = runtime::now();
        for instance in 0..10 {
            now += Duration::from_secs(1);
            services.record(String::new(), ServiceReport { instance, ..report(0) }, now);
        }
        assert_eq!(services.statuses(now).len(), 1);
    }
}
