//! The features of the grid, and which of them a fault meets.

use crate::{
    nemesis::fault::Kind,
    operations::{Course, Operation},
    plan::{Plan, schedule::Turn},
    workload::kinds::Workload,
    world::{
        kafka::Library,
        needs::Need,
        topology::{Install, Service},
    },
};

/// The workloads that swarms draw. `mixed` has a little of most others.
pub(super) const WORKLOADS: [Workload; 9] = [
    Workload::Mixed,
    Workload::Table,
    Workload::Queue,
    Workload::Application,
    Workload::Keys,
    Workload::Locks,
    Workload::Transactions,
    Workload::Scheduled,
    Workload::Logins,
];

pub(super) const SERVICES: [Service; 3] = [Service::Archiver, Service::Mirror, Service::Kafka];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Feature {
    Install(Install),
    Placement,
    Past,
    Service(Service),
    Workload(Workload),
    /// The library of the workload `transactions`.
    Library(Library),
    Operation(Operation),
}

/// A cell of the grid.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub(super) feature: String,
    pub(super) fault: Kind,
}

/// A row or a column of the grid.
#[derive(Clone, Copy, Debug)]
pub(super) enum Line {
    Fault(Kind),
    Feature(Feature),
}

impl std::str::FromStr for Line {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some(feature) = Feature::all().into_iter().find(|feature| feature.name() == text) {
            return Ok(Self::Feature(feature));
        }
        let features: Vec<_> = Feature::all().into_iter().map(Feature::name).collect();
        let fault = text.parse().map(Self::Fault);
        fault.map_err(|why| format!("{why}; the features are {}", features.join(", ")))
    }
}

impl Pair {
    /// Whether it is where these rows and columns cross. If no row or no column is given, all count.
    pub(super) fn is_in(&self, lines: &[Line]) -> bool {
        let mut rows = Vec::new();
        let mut columns = Vec::new();
        for line in lines {
            match line {
                Line::Fault(fault) => rows.push(*fault),
                Line::Feature(feature) => columns.push(feature.name()),
            }
        }
        (rows.is_empty() || rows.contains(&self.fault))
            && (columns.is_empty() || columns.contains(&self.feature))
    }
}

/// The operations during which any fault may strike.
pub(super) fn open_operations() -> impl Iterator<Item = Operation> {
    Operation::all().filter(|operation| operation.course == Course::Open)
}

impl Feature {
    pub(super) fn all() -> Vec<Self> {
        let mut all = vec![
            Self::Install(Install::Files),
            Self::Install(Install::Secured),
            Self::Placement,
            Self::Past,
        ];
        all.extend(SERVICES.map(Self::Service));
        all.extend(WORKLOADS.map(Self::Workload));
        all.extend(Library::ALL.map(Self::Library));
        all.extend(open_operations().map(Self::Operation));
        all
    }

    pub(super) fn name(self) -> String {
        match self {
            Self::Install(Install::Files) => "no-tls".to_owned(),
            Self::Install(Install::Secured) => "secured".to_owned(),
            Self::Placement => "placement".to_owned(),
            Self::Past => "past".to_owned(),
            Self::Library(library) => library.name(),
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
            Self::Placement | Self::Past => false,
            Self::Service(_) | Self::Library(_) => true,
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
        Feature::Operation(own) => matches!(turn, Turn::Operation(step) if step.operation == own),
        // An operation may pause service itself, so the bystander can judge these fully only alone.
        _ if fault.kind().tests_service() && matches!(turn, Turn::Operation(_)) => false,
        Feature::Past => plan.topology.past && struck.first_site,
        Feature::Library(own) => plan.clients.transactions_with == Some(own),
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
    };
    Feature::all().into_iter().filter(meets).map(|feature| feature.with(fault.kind())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_and_columns_select_their_crossings() {
        let selects = |names: &[&str]| {
            let lines: Vec<Line> = names.iter().map(|name| name.parse().unwrap()).collect();
            Feature::Past.with(Kind::Kill).is_in(&lines)
        };
        assert!(selects(&[]) && selects(&["kill"]) && selects(&["past", "kill", "pause"]));
        assert!(!selects(&["kill", "secured"]) && !selects(&["past", "pause"]));
        assert!("pats".parse::<Line>().unwrap_err().contains("past"));
    }
}
