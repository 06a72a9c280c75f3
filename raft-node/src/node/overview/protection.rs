//! Why archives and links don't protect what they should.

use quorate_proto::{
    admin::v1::StatusResponse,
    protection::{Finding, joined},
};
use serde::Serialize;

/// An archive or a link. The page shows these in their tables, and the alarms say what to do.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Protection {
    kind: &'static str,
    name: String,
    problems: Vec<String>,
}

/// A service's own text may name logs and addresses, so it is shown only with `names`.
pub(super) fn protections<'a>(
    nodes: impl Iterator<Item = &'a StatusResponse> + Clone,
    names: bool,
) -> Vec<Protection> {
    let problem = |finding: &Finding<'_>| match finding.reporter {
        None => finding.shortfall.problem.clone(),
        Some(_) if names => format!("Its service reports: {}", finding.shortfall.problem),
        Some(_) => "Its service can't do all of its work.".to_owned(),
    };
    let shown = joined(nodes).into_iter().filter_map(|one| {
        let mut problems: Vec<String> = one.findings.iter().map(problem).collect();
        problems.dedup();
        Some(Protection { kind: one.label(), name: one.name?.to_owned(), problems })
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::{self as wire, ServiceKind, ServiceReport, ServiceStatus};

    use super::*;

    #[test]
    fn a_secured_cluster_hides_what_a_service_reports() {
        let kind = ServiceKind::Mirror.into();
        let shortfall = wire::Shortfall { problem: "secret".to_owned(), ..Default::default() };
        let report = ServiceReport { kind, shortfalls: vec![shortfall], ..Default::default() };
        let nodes = [StatusResponse {
            services: vec![ServiceStatus { report: Some(report), ..Default::default() }],
            protections: vec![wire::Protection { kind, ..Default::default() }],
            ..Default::default()
        }];
        let problems = |names| protections(nodes.iter(), names).remove(0).problems;
        assert_eq!(problems(true), ["Its service reports: secret"]);
        assert_eq!(problems(false), ["Its service can't do all of its work."]);
    }
}
