//! Whether each archive and link protects what it should.
//!
//! The nodes know what is stored: that an archive is behind, or that a link has diverged. Only a
//! service knows which part of its work it can't do. This module joins the two.

use std::collections::BTreeMap;

use crate::{
    admin::v1::{Protection, ServiceKind, Shortfall, StatusResponse},
    services::{self, Service},
};

/// The kind of the shortfall for which `archive_behind` or `link_behind` is raised.
pub const BEHIND: &str = "behind";

/// The kind of the shortfall that all archivers of an archive, or all runners of a link, are silent.
pub const SILENT: &str = "silent";

/// The kind of the shortfall that an archive's last round has left out logs of some groups.
pub const MISSING_GROUPS: &str = "missing_groups";

/// An archive or a link, with everything that is known against it.
#[derive(Clone, Debug)]
pub struct Assessment<'a> {
    /// `Archiver` for an archive, and `Mirror` for a link.
    pub kind: ServiceKind,
    /// `None` for an archive that only its archiver's presence reveals.
    pub name: Option<&'a str>,
    /// Only for an archive.
    pub location: Option<&'a str>,
    /// Causes come before their effects. Empty: it protects what it should.
    pub findings: Vec<Finding<'a>>,
}

/// One reason why an archive or a link doesn't protect what it should.
#[derive(Clone, Debug)]
pub struct Finding<'a> {
    /// What is wrong, and what to do.
    pub shortfall: Shortfall,
    /// The service whose unverified text this is. `None`: the cluster has found it.
    pub reporter: Option<Service<'a>>,
}

impl Assessment<'_> {
    /// `archive` or `link`.
    #[must_use]
    pub fn label(&self) -> &'static str {
        if self.kind == ServiceKind::Archiver { "archive" } else { "link" }
    }
}

fn works_for(service: &Service<'_>, protection: &Protection) -> bool {
    let name = match protection.kind() {
        ServiceKind::Archiver => &protection.location,
        _ => &protection.name,
    };
    service.report.kind == protection.kind && service.report.name == *name
}

/// Whether a service raises the alarm `service_failing`.
///
/// A silent archiver or runner doesn't once its archive or link is behind, because that has its own
/// alarm. Nor does it after the archive was forgotten or the link deleted. But an archiver with a
/// shortfall may never have been able to register its archive.
#[must_use]
pub fn is_failing<'a>(
    service: &Service<'_>,
    protections: impl IntoIterator<Item = &'a Protection>,
) -> bool {
    let has_shortfalls = !service.report.shortfalls.is_empty();
    if !service.is_silent() {
        return has_shortfalls;
    }
    let kind = service.report.kind();
    if !matches!(kind, ServiceKind::Archiver | ServiceKind::Mirror) {
        return true;
    }
    let served: Vec<_> = protections.into_iter().filter(|one| works_for(service, one)).collect();
    if served.is_empty() {
        return kind == ServiceKind::Archiver && has_shortfalls;
    }
    served.iter().flat_map(|one| &one.shortfalls).all(|shortfall| shortfall.kind != BEHIND)
}

/// The services to show: those of [`services::joined`], except for a silent archiver or runner whose
/// archive was forgotten or whose link was deleted.
#[must_use]
pub fn listed_services<'a>(
    statuses: impl Iterator<Item = &'a StatusResponse> + Clone,
) -> Vec<Service<'a>> {
    let mut listed = services::joined(statuses.clone());
    let knows_archives =
        |status: &StatusResponse| status.groups.iter().any(|group| group.group == 0);
    if statuses.clone().any(knows_archives) {
        let protections = of_nodes(statuses);
        listed.retain(|service| {
            !service.is_silent()
                || is_failing(service, protections.iter().copied())
                || protections.iter().any(|protection| works_for(service, protection))
        });
    }
    listed
}

/// Whether some archives are behind, and all of them lack groups.
pub(crate) fn are_behind_for_missing_groups(protections: &[&Protection]) -> bool {
    let has = |one: &Protection, kind: &str| one.shortfalls.iter().any(|it| it.kind == kind);
    let archives = protections.iter().filter(|one| one.kind() == ServiceKind::Archiver);
    let behind: Vec<_> = archives.filter(|one| has(one, BEHIND)).collect();
    !behind.is_empty() && behind.iter().all(|one| has(one, MISSING_GROUPS))
}

/// The archives of the node that has applied the most of group 0, because the others may lack
/// reports, and the links of all nodes, because each has its own proofs of age.
pub(crate) fn of_nodes<'a>(
    statuses: impl Iterator<Item = &'a StatusResponse> + Clone,
) -> Vec<&'a Protection> {
    let progress = |status: &&StatusResponse| {
        let first = status.groups.iter().find(|group| group.group == 0);
        // A node whose disk hangs reports none.
        (first.map(|group| group.applied_index), status.protections.len())
    };
    let newest =
        statuses.clone().max_by_key(progress).into_iter().flat_map(|status| &status.protections);
    let archives = newest.filter(|one| one.kind() == ServiceKind::Archiver);
    let all = statuses.flat_map(|status| &status.protections);
    archives.chain(all.filter(|one| one.kind() == ServiceKind::Mirror)).collect()
}

/// What the services of one archive or link show against it.
fn of_services<'a>(kind: ServiceKind, services: &[Service<'a>]) -> Vec<Finding<'a>> {
    if !services.is_empty() && services.iter().all(Service::is_silent) {
        let (problem, action) = match kind {
            ServiceKind::Archiver => (
                "Its archiver has crashed, hangs, or can't call the cluster.",
                "Check the archiver's log, and start it again.",
            ),
            _ => (
                "Its runner has crashed, hangs, can't call the cluster, or has exited because the link was deleted at the other site.",
                "Check the runner's log. Start it again, or delete the link here too.",
            ),
        };
        let shortfall = Shortfall {
            kind: SILENT.to_owned(),
            problem: problem.to_owned(),
            action: action.to_owned(),
        };
        return vec![Finding { shortfall, reporter: None }];
    }
    let mut findings = Vec::new();
    for service in services.iter().filter(|service| !service.is_silent()) {
        let shortfalls = service.report.shortfalls.iter().cloned();
        findings
            .extend(shortfalls.map(|shortfall| Finding { shortfall, reporter: Some(*service) }));
    }
    findings
}

/// Each archive and then each link of the cluster, from the nodes that answered.
#[must_use]
pub fn joined<'a>(
    statuses: impl Iterator<Item = &'a StatusResponse> + Clone,
) -> Vec<Assessment<'a>> {
    let services = services::joined(statuses.clone());
    let protections = of_nodes(statuses);
    let mut by_name: BTreeMap<(ServiceKind, &str), Assessment<'a>> = BTreeMap::new();
    for protection in protections.iter().copied() {
        let kind = protection.kind();
        let assessment = by_name.entry((kind, &protection.name)).or_insert_with(|| {
            let own = services.iter().copied().filter(|service| works_for(service, protection));
            Assessment {
                kind,
                name: Some(&protection.name),
                location: (kind == ServiceKind::Archiver).then_some(protection.location.as_str()),
                findings: of_services(kind, &own.collect::<Vec<_>>()),
            }
        });
        for shortfall in &protection.shortfalls {
            let is_same = |known: &Finding<'_>| {
                known.reporter.is_none() && known.shortfall.kind == shortfall.kind
            };
            if !assessment.findings.iter().any(is_same) {
                assessment.findings.push(Finding { shortfall: shortfall.clone(), reporter: None });
            }
        }
    }
    let mut all = unregistered(&services, &protections);
    all.extend(by_name.into_values());
    all
}

/// The archives that the cluster doesn't know, and whose archivers report why.
fn unregistered<'a>(services: &[Service<'a>], protections: &[&Protection]) -> Vec<Assessment<'a>> {
    let kind = ServiceKind::Archiver;
    let is_unregistered = |service: &Service<'_>| {
        service.report.kind() == kind
            && !service.report.shortfalls.is_empty()
            && !protections.iter().any(|protection| works_for(service, protection))
    };
    let archivers: Vec<Service<'a>> = services.iter().copied().filter(is_unregistered).collect();
    let by_location = archivers.chunk_by(|a, b| a.report.name == b.report.name);
    let assess = |same: &[Service<'a>]| {
        let report = same[0].report;
        let location = Some(report.name.as_str());
        Assessment { kind, name: None, location, findings: of_services(kind, same) }
    };
    by_location.map(assess).collect()
}

#[cfg(test)]
mod tests;
