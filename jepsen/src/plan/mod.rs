//! A run as one value, which is stored as `plan.json`.

mod archive;
mod gateways;
mod past;
pub mod schedule;

use std::{collections::BTreeSet, fmt, path::Path};

use anyhow::{Context as _, Result, bail};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::schedule::Schedule;
use crate::{
    nemesis::fault::Kind,
    operations::Course,
    workload::kinds::{Clients, Workload},
    world::{
        kafka::Library,
        needs::Need,
        topology::{Install, Service, Topology},
    },
};

/// The file in a run's folder.
pub const FILE: &str = "plan.json";

/// Everything that determines a run, apart from the machine that it runs on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub topology: Topology,
    pub clients: Clients,
    pub schedule: Schedule,
    /// The load lasts for this many seconds, or until the schedule has ended.
    pub time_limit: u64,
    pub seed: u64,
    /// The name of a planted fault.
    #[serde(default)]
    pub mutant: Option<String>,
}

/// Why a plan can't run anywhere.
#[derive(Debug, thiserror::Error)]
#[error("this plan is impossible: {}", .0.join("; "))]
pub struct Impossible(pub Vec<String>);

impl Plan {
    /// Reads a stored plan.
    pub fn read(path: &Path) -> Result<Self> {
        let opening = || format!("opening {}", path.display());
        let bytes = std::fs::read(path).with_context(opening)?;
        let text = quorate_text::decode(&bytes, None).with_context(opening)?;
        Self::parse(&text).with_context(|| format!("{} is not a plan", path.display()))
    }

    /// A misspelt key is refused, because the run would silently test less than its author wants.
    fn parse(text: &str) -> Result<Self> {
        let plan: Self = serde_json::from_str(text)?;
        let given = serde_json::from_str(text)?;
        match ignored_key(&given, &serde_json::to_value(&plan)?) {
            Some(key) => bail!("the key {key:?} is unknown"),
            None => Ok(plan),
        }
    }

    /// Each part of the plan by its name, with what it needs.
    fn parts(&self) -> Vec<(String, Vec<Need>)> {
        let mut parts = Vec::new();
        if self.topology.small_disks {
            parts.push(("the topology".to_owned(), vec![Need::SmallDisks]));
        }
        if self.topology.past {
            parts.push(("the past".to_owned(), vec![Need::Past, Need::FaultyDisks]));
        }
        for service in &self.topology.services {
            parts.push((format!("the service {}", service.name()), vec![Need::Service(*service)]));
        }
        for workload in &self.clients.workload {
            parts.push((format!("the workload {}", workload.name()), workload.needs().to_vec()));
        }
        if let Some(library) = self.clients.transactions_with {
            parts.push((
                format!("--transactions-with {}", library.name()),
                vec![Need::Library(library)],
            ));
        }
        if let Some(sdk) = self.clients.sdk {
            parts.push((format!("--sdk {}", sdk.name()), sdk.needs().to_vec()));
        }
        for fault in self.schedule.faults() {
            parts.push((format!("the fault {}", fault.kind()), fault.needs()));
        }
        for step in &self.schedule.steps {
            let operation = step.operation;
            parts.push((format!("the operation {}", operation.name), operation.needs.to_vec()));
        }
        parts
    }

    /// What any part of it needs.
    #[must_use]
    pub fn needs(&self) -> BTreeSet<Need> {
        self.parts().into_iter().flat_map(|(_, needs)| needs).collect()
    }

    /// Checks that its parts go together.
    pub fn check(&self) -> Result<(), Impossible> {
        let mut reasons = BTreeSet::new();
        for (part, needs) in self.parts() {
            let unmet = needs.into_iter().filter_map(|need| need.unmet_by(&self.topology));
            reasons.extend(unmet.map(|options| format!("{part} needs {options}")));
        }
        let topology = &self.topology;
        if !(1..=3).contains(&topology.sites) || topology.nodes < 3 || topology.first_groups() == 0
        {
            reasons.insert("it needs one to three sites, three nodes, and a group".to_owned());
        }
        if topology.follow && (topology.sites < 2 || !topology.has(Service::Kafka)) {
            reasons.insert("--follow needs --sites 2 and --services kafka".to_owned());
        }
        if self.clients.workload.contains(&Workload::Transactions) {
            if topology.sites > 1 {
                reasons.insert("the workload transactions knows only one site".to_owned());
            }
            if !topology.kafka_transactions {
                reasons.insert(
                    "the workload transactions needs kafka_transactions in the topology".to_owned(),
                );
            }
        } else if self.clients.transactions_with.is_some() {
            reasons.insert("--transactions-with needs --workload transactions".to_owned());
        }
        if topology.soak.is_some() {
            if self.clients.workload != [Workload::Application] || self.clients.sdk.is_some() {
                reasons.insert("a soak needs the workload application, and no other".to_owned());
            }
            if !self.schedule.turns().is_empty() {
                reasons.insert("a soak takes no faults and no operations".to_owned());
            }
        }
        let mix = self.clients.mix(self.clients.rate);
        if self.clients.large_records > 0 && mix.is_none_or(|mix| mix.large_records == 0) {
            reasons
                .insert("--large-records needs a workload such as mixed, and no --sdk".to_owned());
        }
        reasons.extend(archive::conflicts(self));
        reasons.extend(gateways::conflicts(self));
        reasons.extend(past::conflicts(self));
        let needs = self.needs();
        if needs.contains(&Need::Power) && needs.contains(&Need::SmallDisks) {
            reasons.insert("disks that are filled are in memory, and can't lose power".to_owned());
        }
        let has_large_requests = self.schedule.kinds().contains(&Kind::LargeRequests);
        if has_large_requests && topology.has(Service::Kafka) && needs.contains(&Need::SmallDisks) {
            reasons.insert("the largest requests of Kafka don't fit on small disks".to_owned());
        }
        for (number, step) in (1..).zip(&self.schedule.steps) {
            let name = step.operation.name;
            let workload = step.operation.workload;
            if let Some(workload) = workload.filter(|own| !self.clients.workload.contains(own)) {
                reasons
                    .insert(format!("the operation {name} needs --workload {}", workload.name()));
            }
            if step.operation.course != Course::Open && step.meanwhile.is_some() {
                reasons.insert(format!("{name} has faults of its own, and takes no other"));
            }
            if self.clients.sdk.is_some()
                && step.operation.needs.contains(&Need::Service(Service::Mirror))
            {
                reasons.insert(format!(
                    "the clients of --sdk know only one site, and {name} needs two"
                ));
            }
            let is_last = number == self.schedule.steps.len()
                && self.schedule.windows.iter().all(|window| window.at_ms <= step.at_ms);
            if step.operation.course == Course::Final && !is_last {
                reasons.insert(format!("{name} ends the run, so nothing can follow it"));
            }
        }
        if reasons.is_empty() { Ok(()) } else { Err(Impossible(reasons.into_iter().collect())) }
    }
}

/// Its outline, in one line.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topology = &self.topology;
        let mut parts = vec![format!("{} nodes", topology.nodes)];
        parts.extend((topology.install == Install::Secured).then(|| "secured".to_owned()));
        parts.extend(topology.past.then(|| "a past".to_owned()));
        parts.extend(topology.follow.then(|| "following clients".to_owned()));
        parts.extend(topology.placement.then(|| "placement".to_owned()));
        parts.extend(topology.running_services().iter().map(|service| service.name().to_owned()));
        parts.extend(self.clients.workload.iter().map(|workload| workload.name()));
        parts.extend(self.clients.transactions_with.map(Library::name));
        let turns: Vec<_> = self.schedule.turns().iter().map(ToString::to_string).collect();
        let turns = if turns.is_empty() { "no faults".to_owned() } else { turns.join(", ") };
        write!(f, "{}; {turns}", parts.join(", "))
    }
}

/// A key of `given` that `understood` lacks. Empty values don't count, as they may not be written.
fn ignored_key<'a>(given: &'a Value, understood: &Value) -> Option<&'a str> {
    let is_empty = |value: &Value| {
        value.is_null() || *value == 0 || value.as_array().is_some_and(Vec::is_empty)
    };
    match given {
        Value::Object(fields) => fields.iter().find_map(|(key, value)| match understood.get(key) {
            Some(own) => ignored_key(value, own),
            None => (!is_empty(value)).then_some(key.as_str()),
        }),
        Value::Array(items) => {
            items.iter().enumerate().find_map(|(at, item)| ignored_key(item, &understood[at]))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_key_is_named() {
        let text = include_str!("../../scenarios/ci.json");
        Plan::parse(text).unwrap();
        for (right, wrong) in [("meanwhile", "meanwile"), ("placement", "placment")] {
            let refusal = Plan::parse(&text.replacen(right, wrong, 1)).unwrap_err();
            assert_eq!(refusal.to_string(), format!("the key {wrong:?} is unknown"));
        }
    }

    #[test]
    fn a_soak_has_only_the_application_and_no_faults() {
        let soak = Plan::parse(include_str!("../../scenarios/soak.json")).unwrap();
        soak.check().unwrap();
        let mut faulty = Plan::parse(include_str!("../../scenarios/ci.json")).unwrap();
        faulty.topology.soak = soak.topology.soak;
        assert_eq!(faulty.check().unwrap_err().0.len(), 2);
    }
}
