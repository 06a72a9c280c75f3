//! The gateways, archivers and mirrors that run, or have fallen silent.

use quorate_proto::{admin::v1::StatusResponse, protection::listed_services};
use serde::Serialize;

/// The name and the host are `None` on a secured cluster.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Service {
    kind: &'static str,
    name: Option<String>,
    host: Option<String>,
    version: String,
    heard_ago_ms: u64,
    silent: bool,
}

pub(super) fn services<'a>(
    nodes: impl Iterator<Item = &'a StatusResponse> + Clone,
    names: bool,
) -> Vec<Service> {
    let shown = listed_services(nodes).into_iter().map(|service| Service {
        kind: service.report.kind().label(),
        name: names.then(|| service.report.name.clone()),
        host: names.then(|| service.report.host.clone()),
        version: service.report.version.clone(),
        heard_ago_ms: service.heard_ago_ms,
        silent: service.is_silent(),
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::{ServiceReport, ServiceStatus};

    use super::*;

    #[test]
    fn a_secured_cluster_shows_no_names_and_no_hosts() {
        let secret = || "secret".to_owned();
        let report = ServiceReport { name: secret(), host: secret(), ..ServiceReport::default() };
        let service = ServiceStatus { report: Some(report), principal: secret(), heard_ago_ms: 1 };
        let nodes = [StatusResponse { services: vec![service], ..StatusResponse::default() }];
        let shown = services(nodes.iter(), false);
        assert_eq!(shown.len(), 1);
        assert!(!serde_json::to_string(&shown).unwrap().contains("secret"));
    }
}
