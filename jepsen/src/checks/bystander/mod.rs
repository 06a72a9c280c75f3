//! The bystander: a tenant with a light load, whom no fault and no other tenant should disturb.
//!
//! - `probes`, `caller`: its calls to each group, through the SDK and through Kafka's gateways.
//! - `control`, `stopwatch`: a clock that stands still while the machine is too busy for a fair verdict.
//! - `judge`: what one group owes it. Pure.
//! - `status`: whether `quorate status` tells the truth about an outage.
//! - `timed`: the same calls at a higher rate, for the benchmark.

mod caller;
mod control;
mod judge;
mod probes;
mod status;
mod stopwatch;
mod timed;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anyhow::Result;
use quorate_proto::alarms::joined;

pub(super) use self::{
    control::{Control, Tick},
    probes::{add_principals, stuck_groups},
};
pub use self::{
    judge::Way,
    timed::{Sample, TimedCalls},
};
use self::{
    judge::{Judge, Outcome, Seen, Served},
    probes::Probes,
};
use crate::{
    finding::Finding,
    nemesis::fault::Kind,
    scene::Scene,
    world::{
        World,
        cluster::{Cluster, View},
    },
};

/// The prefix of its logs. Their names are valid in Kafka.
pub const LOGS: &str = "bystander.";

/// The bystander of one site.
pub(super) struct Bystander {
    world: Arc<World>,
    number: usize,
    probes: Probes,
    judges: BTreeMap<u32, Judge>,
}

impl Bystander {
    pub(super) fn new(world: &Arc<World>, number: usize, no_large_batches: bool) -> Self {
        let probes = Probes::new(world.clone(), number, no_large_batches);
        Self { world: world.clone(), number, probes, judges: BTreeMap::new() }
    }

    /// Whether a group owes it an answer, and is not judged yet.
    pub(super) fn is_waiting(&self) -> bool {
        self.judges.values().any(Judge::is_waiting)
    }

    /// Judges the time since the last call. `stuck` are the groups that have committed no marker.
    pub(super) async fn observe(
        &mut self,
        view: &View,
        stuck: &[u32],
        tick: Tick,
    ) -> Result<Vec<Finding>> {
        let site = self.world.site(self.number);
        let scene = self.world.recorder.scene();
        self.probes.adapt(view, scene)?;
        let mut findings = Vec::new();
        let mut unserved = BTreeSet::new();
        for group in 0..view.groups() {
            let seen = self.seen(&site, view, scene, group, stuck.contains(&group));
            let is_timed = !self.world.topology.untimed && !scene.is_scripted;
            for outcome in self.judges.entry(group).or_default().observe(&seen, tick, is_timed) {
                match outcome {
                    Outcome::Broken(Finding { name, what }) => {
                        findings.push(Finding { name, what: format!("group {group} {what}") });
                    }
                    Outcome::Unknown(what) => self.world.recorder.not_covered(format!(
                        "site {}: group {group} {what}, but the machine was too busy for a verdict",
                        self.number
                    )),
                    Outcome::StatusIsDue => _ = unserved.insert(group),
                }
            }
        }
        if !unserved.is_empty() {
            let status = status::Printed::ask(&site).await?;
            // An outage that has ended meanwhile needs no report.
            unserved.retain(|group| !self.probes.has_news(*group, Way::Sdk));
            findings.extend(unserved.iter().filter_map(|group| status.check(*group)));
        }
        Ok(findings)
    }

    fn seen(&self, site: &Cluster, view: &View, scene: Scene, group: u32, is_stuck: bool) -> Seen {
        let leader = view.leader(group);
        let mut served = self.probes.take_news(group);
        let marker = match &leader {
            _ if !is_stuck => Served::Yes,
            Ok(leader) => Served::No(format!("n{} leads it", leader.node)),
            Err(why) => Served::No(why.to_string()),
        };
        served.insert(Way::Marker, marker);
        // The workloads check how gateways take over from each other.
        let mut gateways = self.world.gateways(self.number).into_iter().flat_map(|it| it.machines);
        if gateways.any(|gateway| !gateway.is_healthy()) {
            served.retain(|way, _| !way.is_kafka());
        }

        let leader = leader.ok();
        let healthy: Vec<_> =
            site.nodes().into_iter().filter(|node| site.machine(*node).is_healthy()).collect();
        let fault = scene.fault.filter(|_| scene.is_on && !scene.has_operation);
        let is_other_down = (0..view.groups()).any(|other| !site.has_healthy_majority(view, other));
        let has_healthy_leader = leader.is_some_and(|leader| healthy.contains(&leader.node));
        let alarms = joined(view.statuses.values());
        Seen {
            served,
            has_majority: site.has_healthy_majority(view, group),
            healthy,
            term: leader.map(|leader| leader.term),
            has_neighbour: fault.is_some_and(Kind::is_neighbour),
            is_spared: fault.is_some() && is_other_down && has_healthy_leader,
            must_keep_leader: fault.is_some_and(|kind| !moves_leaders(kind)),
            has_outage_alarm: alarms
                .iter()
                .any(|alarm| alarm.name == "no_leader" && alarm.group == Some(group)),
        }
    }
}

fn moves_leaders(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Transfer
            | Kind::RollingRestart
            | Kind::Member
            | Kind::KilledCommand
            | Kind::OverlappingCommands
    )
}
