//! One fault while it is on: where it strikes, for how long, and what it has hit.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::{
    ids::{Moment, Node},
    seed::Seed,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::target::Target;
use crate::{
    wait::{TIMEOUT, until_slowly},
    world::{
        World,
        cluster::{Cluster, View},
        machine::Machine,
    },
};

/// The prefix of logs that faults create for themselves.
pub const OWN_LOGS: &str = "fault/";

/// The same for topics, whose names can't have a slash.
pub const OWN_TOPICS: &str = "fault.";

/// Between two steps of a fault that acts repeatedly.
const STEP: Duration = Duration::from_millis(50);

/// How long [`Strike::last_until`] waits. The checks of every run have had their time by then.
const LONGEST: Duration = Duration::from_secs(40);

/// A fault of this length stays on until the bystander is served, or has waited too long. Shorter ones
/// are meant to end in the middle of the nodes' reaction.
pub const JUDGED: Duration = Duration::from_secs(6);

/// How far a fault has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Waiting,
    Injecting,
    On,
    Healed,
}

/// What a fault did. A run whose faults had no effect proves nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effect {
    /// How often an effect was seen; with 0, the fault had none.
    pub count: u64,
    /// The same as text.
    pub what: String,
}

impl Effect {
    #[must_use]
    pub fn new(count: u64, unit: &str) -> Self {
        Self { count, what: format!("{unit}: {count}") }
    }
}

/// What a fault has hit, and when.
#[derive(Debug, Default)]
pub struct Trace {
    pub hit: Vec<Node>,
    pub hit_leader: bool,
    /// Nodes that can't prove anything meanwhile.
    pub apart: Vec<Node>,
    /// When it was on.
    pub from: Option<Moment>,
    /// When healing began.
    pub healing: Option<Moment>,
}

/// A fault that is being injected, is on, or is being healed.
#[derive(Debug)]
pub struct Strike<'a> {
    pub world: &'a World,
    /// The site and the group to which a [`Target`] refers.
    pub site: Arc<Cluster>,
    pub group: u32,
    pub seed: Seed,
    /// The fault with its parameters, as text.
    pub what: String,
    pub length: Duration,
    /// Whether an operator is at work meanwhile.
    pub is_during_operation: bool,
    pub phase: &'a watch::Sender<Phase>,
    pub trace: Trace,
}

impl Strike<'_> {
    /// Whether its group is the only one of the run, and has no TLS.
    #[must_use]
    pub fn is_only_group(&self) -> bool {
        self.world.topology.is_plain()
            && self.world.sites().len() == 1
            && self.site.known_groups() == 1
    }

    /// The group's current leader.
    pub async fn leader(&self) -> Result<Node> {
        Ok(self.site.wait_leader(self.group).await?.node)
    }

    /// The machines that a target means now. They count as hit and as impaired.
    pub async fn aim(&mut self, target: Target) -> Result<Vec<Arc<Machine>>> {
        let machines = match target {
            Target::Service(service, number) => {
                let mut all = self.world.machines_of(service);
                all.retain(|machine| machine.is_target());
                ensure!(!all.is_empty(), "no {} runs", service.name());
                vec![all.swap_remove(number % all.len())]
            }
            Target::All => {
                self.trace.hit_leader = true;
                self.site.nodes().into_iter().map(|node| self.site.machine(node)).collect()
            }
            _ => {
                self.choose(target).await?.into_iter().map(|node| self.site.machine(node)).collect()
            }
        };
        for machine in &machines {
            machine.set_impaired(true);
            self.trace.hit.push(machine.number);
        }
        Ok(machines)
    }

    /// The nodes that a target within the group means now. They count neither as hit nor as impaired.
    pub(super) async fn choose(&mut self, target: Target) -> Result<Vec<Node>> {
        let led = |view: &View| view.leader(self.group).map(|_| view.clone());
        let view = self.site.wait_for(led).await?;
        let leader = view.leader(self.group)?.node;
        let mut nodes = view.voters(self.group);
        if target == Target::Zone {
            nodes = self.site.nodes();
            nodes.retain(|node| self.site.zone(*node) == self.site.zone(leader));
        }
        nodes.retain(|node| self.site.machine(*node).is_target());
        // Another voter stands in for a leader on whose machine an operator works.
        let first = nodes.iter().find(|node| **node == leader).or(nodes.first());
        let chosen = target.resolve(&nodes, *first.context("no node can be hit")?);
        self.trace.hit_leader |= chosen.contains(&leader);
        Ok(chosen)
    }

    /// Records that the fault is on. Its time counts from here, and a waiting operation continues.
    pub fn begin(&mut self) -> Moment {
        let recorder = &self.world.recorder;
        if self.trace.from.is_none() {
            let hit: Vec<_> = self.trace.hit.iter().map(|node| format!("n{node}")).collect();
            recorder.fault(format!("{} -> {}", self.what, hit.join(" ")));
            recorder.change_scene(|scene| scene.is_on = true);
            self.phase.send_replace(Phase::On);
        }
        *self.trace.from.get_or_insert_with(|| recorder.moment())
    }

    /// Begins the fault if necessary, waits for a moment, and returns whether it still has time.
    pub async fn is_on(&mut self) -> bool {
        let from = self.begin();
        sleep(STEP).await;
        let now = self.world.recorder.moment();
        self.trace.healing = Some(now);
        let recorder = &self.world.recorder;
        let awaits_verdict = self.length >= JUDGED && recorder.scene().is_bystander_waiting;
        let length = if awaits_verdict { self.length + LONGEST } else { self.length };
        let is_on = Duration::from_nanos(now.0 - from.0) < length;
        recorder.change_scene(|scene| scene.is_on = is_on);
        is_on
    }

    /// Lets the fault last for its time.
    pub async fn last(&mut self) {
        while self.is_on().await {}
    }

    /// Lets the fault last for its time, and then until the nodes show a reaction. Returns whether
    /// they did.
    pub async fn last_until(&mut self, has_reacted: impl Fn(&View) -> bool) -> bool {
        self.last().await;
        let end = Instant::now() + LONGEST;
        loop {
            let has_reacted = has_reacted(&self.site.view().await);
            self.trace.healing = Some(self.world.recorder.moment());
            if has_reacted || Instant::now() > end {
                return has_reacted;
            }
            sleep(5 * STEP).await;
        }
    }

    /// Creates a log for the fault's own use in its group, which is never group 0 under placement.
    pub async fn create_log(&self) -> Result<String> {
        self.create_log_in(self.group).await
    }

    /// The same in another group.
    pub async fn create_log_in(&self, group: u32) -> Result<String> {
        let layout = self.site.view().await.layout();
        let unique = self.world.recorder.process();
        let mut names = (0..100_000).map(|number| format!("{OWN_LOGS}{unique}-{number}"));
        let name = names.find(|name| layout.group_of(name) == group);
        let name = name.with_context(|| format!("group {group} has no logs"))?;
        let client = self.site.client()?;
        let create = async || Ok(client.create_log(&name, true).await?);
        until_slowly("creating a log", TIMEOUT, create).await?;
        Ok(name)
    }

    /// Aims at the heir of group 0 instead of that group, if placement has moved its logs there.
    pub async fn prefer_logs(&mut self) {
        if self.group == 0 {
            self.group = self.site.view().await.layout().heir();
        }
    }
}
