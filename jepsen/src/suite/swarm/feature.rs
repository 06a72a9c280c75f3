//! The features of the grid, and which of them a fault meets.

use crate::{
    nemesis::fault::Kind,
    operations::{Course, Operation},
    plan::{Plan, schedule::Turn},
    workload::kinds::Workload,
    world::{
        needs::Need,
        topology::{Install, Service},
    },
};

/// The workloads that swarms draw. `mixed` has a little of most others.
pub(super) const WORKLOADS: [Workload; 5] =
    [Workload::Mixed, Workload::Table, Workload::Queue, Workload::Application, Workload::Keys];

pub(super) const SERVICES: [Service; 3] = [Service::Archiver, Service::Mirror, Service::Kafka];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    Install(Install),
    Placement,
    Service(Service),
    Workload(Workload),
    Operation(Operation),
}

/// A cell of the grid.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub(super) feature: String,
    pub(super) fault: Kind,
}

/// The operations during which any fault may strike.
pub(super) fn open_operations() -> impl Iterator<Item = Operation> {
    Operation::all().filter(|operation| operation.course == Course::Open)
}

impl Feature {
    pub(super) fn all() -> Vec<Self> {
        let mut all =
            vec![Self::Install(Install::Files), Self::Install(Install::Secured), Self::Placement];
        all.extend(SERVICES.map(Self::Service));
        all.extend(WORKLOADS.map(Self::Workload));
        all.extend(open_operations().map(Self::Operation));
        all
    }

    pub(super) fn name(self) -> String {
        match self {
            Self::Install(Install::Files) => "no-tls".to_owned(),
            Self::Install(Install::Secured) => "secured".to_owned(),
            Self::Placement => "placement".to_owned(),
            Self::Service(service) => service.name().to_owned(),
            Self::Workload(workload) => workload.name(),
            Self::Operation(operation) => operation.name.to_owned(),
        }
    }

    pub(super) fn with(self, fault: Kind) -> Pair {
        Pair { feature: self.name(), fault }
    }

    /// Why no plan can have both this feature and the fault.
    pub(super) fn excludes(self, fault: Kind) -> Option<&'static str> {
        let is_more = |need: &Need| matches!(need, Need::Secured | Need::Service(_));
        let has_more_than_nodes = match self {
            Self::Install(install) => install == Install::Secured,
            Self::Placement => false,
            Self::Service(_) => true,
            Self::Workload(workload) => workload.needs().iter().any(is_more),
            Self::Operation(operation) => operation.needs.iter().any(is_more),
        };
        if has_more_than_nodes && fault.needs().contains(&Need::OnlyNodes) {
            return Some("certificates and services go by the runner's own time");
        }
        let lacks_tls =
            self == Self::Install(Install::Files) && fault.needs().contains(&Need::Secured);
        lacks_tls.then_some("the fault needs TLS and principals")
    }
}

/// Where the fault of a turn has struck, or will.
#[derive(Clone, Copy, Debug)]
pub(super) struct Struck {
    /// The first site is the only one with placement.
    pub(super) first_site: bool,
    /// The site that accepts appends.
    pub(super) source: bool,
}

/// The pairs that one turn of a plan covers.
pub(super) fn pairs(plan: &Plan, turn: Turn<'_>, struck: Struck) -> Vec<Pair> {
    let Some(fault) = turn.fault() else { return Vec::new() };
    let service = fault.service();
    let meets = |feature: &Feature| match *feature {
        Feature::Install(install) => plan.topology.install == install,
        Feature::Placement => plan.topology.placement && struck.first_site,
        // A fault of one service says nothing about the others.
        Feature::Service(own) if service.is_some() => service == Some(own),
        Feature::Service(Service::Archiver) => {
            plan.topology.has(Service::Archiver) && (struck.first_site || struck.source)
        }
        Feature::Service(own) => plan.topology.has(own) && struck.source,
        Feature::Workload(own) => {
            plan.clients.sdk.is_none() && plan.clients.workload.contains(&own) && struck.source
        }
        Feature::Operation(own) => matches!(turn, Turn::Operation(step) if step.operation == own),
    };
    Feature::all().into_iter().filter(meets).map(|feature| feature.with(fault.kind())).collect()
}
