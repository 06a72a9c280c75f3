//! The faults that every run of a Kafka client has, in addition to the requested ones.

use quorate_jepsen_core::seed::Seed;

use super::{
    Plan,
    schedule::{QUIET_MS, Window},
};
use crate::{
    nemesis::{fault::Fault, target::Target},
    operations::Course,
    sdk::Sdk,
    workload::kinds::Workload,
    world::{kafka::GATEWAYS, topology::Service},
};

/// How long faults last, in turns. The longest outlasts a gateway's lease of six seconds, so that
/// its partitions and groups move to another one.
const LENGTHS_MS: [u64; 3] = [200, 9_000, 2_000];

impl Plan {
    /// Adds what `--sdk kafka` and the workload `transactions` imply: gateways, and kills and pauses
    /// of them until the time limit. A schedule that has both already stays as it is.
    #[must_use]
    pub fn with_gateway_faults(mut self) -> Self {
        let has_transactions = self.clients.workload.contains(&Workload::Transactions);
        if !has_transactions && !self.clients.sdk.is_some_and(Sdk::is_kafka) {
            return self;
        }
        self.topology.kafka_transactions |= has_transactions;
        if !self.topology.has(Service::Kafka) {
            self.topology.services.push(Service::Kafka);
        }
        let own = || self.schedule.faults().filter(|fault| fault.service() == Some(Service::Kafka));
        if own().any(|fault| matches!(fault, Fault::Kill { .. }))
            && own().any(|fault| matches!(fault, Fault::Pause { .. }))
        {
            return self;
        }
        let mut seed = Seed::new(self.seed).fork("gateways");
        let mut at_ms = QUIET_MS;
        // There are two faults and three lengths, so six turns have every combination.
        for (turn, for_ms) in LENGTHS_MS.into_iter().cycle().enumerate() {
            if turn >= 2 && at_ms + for_ms + QUIET_MS > self.time_limit * 1000 {
                break;
            }
            let target = Target::Service(Service::Kafka, seed.below(GATEWAYS as u64) as usize);
            let fault = if turn.is_multiple_of(2) {
                Fault::Kill { target }
            } else {
                Fault::Pause { target, delay_ms: 0 }
            };
            self.schedule.windows.push(Window::new(at_ms, for_ms, fault));
            at_ms += for_ms + 1_000 + seed.below(2_000);
        }
        self.schedule.windows.sort_by_key(|window| window.at_ms);
        for step in &mut self.schedule.steps {
            if step.operation.course == Course::Final {
                step.at_ms = step.at_ms.max(at_ms);
            }
        }
        self
    }
}

/// The reasons for which a plan is impossible.
pub(super) fn conflicts(plan: &Plan) -> Vec<String> {
    let mut reasons = Vec::new();
    if plan.topology.gateway_programs.is_some() && !plan.topology.has(Service::Kafka) {
        reasons.push("--gateway-programs needs --services kafka".to_owned());
    }
    reasons
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        nemesis::fault::Kind,
        plan::schedule::Schedule,
        workload::kinds::Clients,
        world::{kafka::Library, needs::Need, topology::Topology},
    };

    fn plan(sdk: Sdk) -> Plan {
        Plan {
            topology: Topology::default(),
            clients: Clients { sdk: Some(sdk), ..Clients::of(&[], 60) },
            schedule: Schedule::default(),
            time_limit: 5,
            seed: 1,
            mutant: None,
        }
    }

    #[test]
    fn only_a_kafka_client_gets_gateways_and_their_faults_and_only_once() {
        assert!(plan(Sdk::Kafka).check().is_err());
        let whole = plan(Sdk::Kafka).with_gateway_faults();
        whole.check().unwrap();
        assert_eq!(whole.schedule.kinds(), [Kind::KillService, Kind::PauseService]);
        assert_eq!(whole.clone().with_gateway_faults(), whole);
        assert_eq!(plan(Sdk::Go).with_gateway_faults(), plan(Sdk::Go));
    }

    #[test]
    fn transactions_get_gateways_that_accept_them_at_one_site() {
        let bare = Plan { clients: Clients::of(&[Workload::Transactions], 60), ..plan(Sdk::Go) };
        assert!(bare.check().is_err());
        let mut whole = bare.with_gateway_faults();
        whole.check().unwrap();
        assert_eq!(whole.schedule.kinds(), [Kind::KillService, Kind::PauseService]);
        whole.topology.sites = 2;
        assert!(whole.check().is_err());
        Plan::parse(include_str!("../../scenarios/transactions.json")).unwrap().check().unwrap();
    }

    #[test]
    fn a_released_gateway_needs_the_service_and_takes_kills() {
        let kills = include_str!("../../scenarios/transactions-kills.json");
        let mut plan = Plan { schedule: serde_json::from_str(kills).unwrap(), ..plan(Sdk::Kafka) };
        plan.topology.gateway_programs = Some("released".into());
        assert_eq!(conflicts(&plan), ["--gateway-programs needs --services kafka"]);
        let whole = plan.clone().with_gateway_faults();
        whole.check().unwrap();
        assert_eq!(whole.schedule, plan.schedule, "no fault is added to its calm beginning");
    }

    #[test]
    fn a_library_is_installed_for_transactions_and_refused_without_them() {
        let mut plan =
            Plan::parse(include_str!("../../scenarios/transactions-outages.json")).unwrap();
        plan.check().unwrap();
        assert!(plan.needs().contains(&Need::Library(Library::Librdkafka)));
        plan.clients.workload = vec![Workload::Append];
        assert!(plan.check().is_err());
    }
}
