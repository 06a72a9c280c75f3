//! Changes of members with the commands of docs/operating/members.md, which work on any site.
//!
//! In each of them, one node joins and one leaves. The site keeps its size and its zones, so no
//! change depends on an earlier one. The machine that is left over serves the next change.

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::ids::Node;
use tokio::{
    sync::Notify,
    time::{Instant, sleep},
};

use super::{
    links,
    members::{Change, Meanwhile},
    processes,
    shape::Shape,
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::Finding,
    record::Recorder,
    wait::{TIMEOUT, until_slowly},
    world::{cluster::Cluster, network::Gate},
};

/// By default, the commands would wait for an hour.
pub(super) const CATCH_UP: &str = "--catch-up-timeout 1m";

/// A change in progress.
pub(super) struct Exchange {
    site: Arc<Cluster>,
    recorder: Recorder,
    change: Change,
    pub(super) comes: Node,
    /// Whether the new node joins by its name, without a command.
    joins_by_name: bool,
    /// After an addition, the new node leaves again.
    goes: Node,
    /// Whether anything else happens that can interrupt a command.
    is_disturbed: bool,
    /// Signals the step that the other fault is meant for.
    is_under_way: Notify,
}

pub(super) async fn change(
    strike: &mut Strike<'_>,
    change: Change,
    meanwhile: Meanwhile,
    after_ms: u64,
) -> Result<Effect> {
    let site = strike.site.clone();
    let old = match change {
        Change::Add => None,
        Change::Remove(target) | Change::Replace(target) => {
            Some(strike.aim(target).await?.first().context("no node can leave")?.number)
        }
    };
    let comes = site.spare_machine(old.unwrap_or(site.nodes()[0])).await?;
    site.machine(comes).set_impaired(true);
    strike.trace.hit.push(comes);
    // If an operation may have discarded one copy, losing another would destroy a majority. The
    // manual also allows replacing a node that runs.
    let is_whole = site.nodes().into_iter().all(|node| site.machine(node).is_target());
    let lost = old.filter(|_| is_whole && matches!(change, Change::Replace(_)));
    if let Some(node) = lost {
        site.discard(node).await?;
    }
    let exchange = Exchange {
        site: site.clone(),
        recorder: strike.world.recorder.clone(),
        change,
        comes,
        joins_by_name: false,
        goes: old.unwrap_or(comes),
        is_disturbed: strike.is_during_operation || meanwhile != Meanwhile::Nothing,
        is_under_way: Notify::new(),
    };
    // The change may have to wait for an operation, which continues only once the fault is on.
    strike.begin();
    let began = Instant::now();
    let disturbance = async {
        exchange.is_under_way.notified().await;
        sleep(Duration::from_millis(after_ms)).await;
        strike.length += began.elapsed();
        disturb(strike, meanwhile, comes).await
    };
    tokio::try_join!(exchange.run(), disturbance)?;
    // The leader was cut off for only a part of the time.
    strike.trace.apart.clear();
    if lost.is_none() {
        site.discard(exchange.goes).await?;
    }
    exchange.settle().await?;
    let members: Vec<_> = site.nodes().iter().map(|node| format!("n{node}")).collect();
    Ok(Effect { count: 1, what: format!("the members are {}", members.join(" ")) })
}

/// Injects another fault while the members change, and heals it.
async fn disturb(strike: &mut Strike<'_>, meanwhile: Meanwhile, comes: Node) -> Result<()> {
    let changed = std::mem::take(&mut strike.trace.hit);
    match meanwhile {
        Meanwhile::Nothing => strike.last().await,
        Meanwhile::KillLeader => drop(processes::kill(strike, Target::Leader).await?),
        Meanwhile::PauseLeader => drop(processes::pause(strike, Target::Leader, 0).await?),
        Meanwhile::LeaderAlone => {
            links::partition(strike, Shape::LeaderAlone, Gate::Hold).await?;
        }
        Meanwhile::KillNewcomer => {
            let machine = strike.site.machine(comes);
            machine.take_down(libc::SIGKILL).await?;
            strike.last().await;
            machine.release()?;
        }
    }
    strike.trace.hit.retain(|node| !changed.contains(node));
    strike.trace.hit.extend(changed);
    Ok(())
}

impl Exchange {
    /// Adds a node, for a fault that then removes it.
    pub(super) async fn add_guest(strike: &mut Strike<'_>) -> Result<Self> {
        let site = strike.site.clone();
        let comes = site.spare_machine(site.nodes()[0]).await?;
        site.machine(comes).set_impaired(true);
        strike.trace.hit.push(comes);
        let joins_by_name = !site.is_secured();
        if joins_by_name {
            site.configure_by_name(comes)?;
        }
        let exchange = Self {
            site,
            recorder: strike.world.recorder.clone(),
            change: Change::Add,
            comes,
            joins_by_name,
            goes: comes,
            // The fault interrupts the removal.
            is_disturbed: true,
            is_under_way: Notify::new(),
        };
        exchange.add().await?;
        Ok(exchange)
    }

    /// Waits until placement has no move left.
    pub(super) async fn settle(&self) -> Result<()> {
        let site = &self.site;
        let settle = async || {
            // An operation that has paused placement resumes it only after this fault.
            if site.is_placed() && site.placement().await?.map.is_some_and(|map| !map.paused) {
                site.run("placement --wait 1m").await?;
            }
            Ok(())
        };
        self.insist("waiting for placement", settle).await
    }

    async fn run(&self) -> Result<()> {
        self.add().await?;
        if matches!(self.change, Change::Remove(_)) {
            self.is_under_way.notify_one();
        }
        self.remove().await
    }

    /// Removes the node that leaves, unless that is done.
    pub(super) async fn remove(&self) -> Result<()> {
        let id = self.dismiss().await?;
        let remove = format!("member remove {id} {CATCH_UP}");
        self.insist("removing a node", async || self.run_while_member(id, &remove).await).await
    }

    /// Starts the new node, and waits until it is a member that is ready.
    async fn add(&self) -> Result<()> {
        let site = &self.site;
        if site.is_secured() {
            let join = async || {
                let other = site.nodes().into_iter().find(|node| site.machine(*node).is_target());
                site.join_through(self.comes, other.context("no node runs")?).await
            };
            self.insist("joining", join).await?;
        } else {
            site.start_node(self.comes)?;
        }
        // Clients call it from the start, when it has no data yet.
        site.endpoints().add(self.comes);
        let id = self.insist("starting the new node", async || site.id(self.comes).await).await?;
        if !matches!(self.change, Change::Remove(_)) {
            self.is_under_way.notify_one();
        }
        if !site.is_secured() && !self.joins_by_name {
            let addresses = site.addresses(self.comes);
            let peer = addresses.advertise_peer;
            let client = addresses.advertise_client;
            let new = format!("{id} --peer {peer} --client {client} {CATCH_UP}");
            let line = match self.change {
                Change::Replace(_) => format!("member replace {} {new}", self.dismiss().await?),
                _ => format!("member add {new}"),
            };
            self.insist("adding a node", async || self.command(&line).await).await?;
        }
        self.insist("waiting for the new node", async || site.until_ready(self.comes).await)
            .await?;
        site.joined(self.comes);
        self.recorder.fault(format!("n{} has joined as node {id}", self.comes));
        Ok(())
    }

    /// Lets the node that leaves exit when it learns of its removal, and returns its id.
    pub(super) async fn dismiss(&self) -> Result<u64> {
        self.site.machine(self.goes).set_reserved(true);
        self.site.view().await.id(self.goes)
    }

    /// Runs a command unless the node has left all groups, by a replacement or an earlier attempt.
    async fn run_while_member(&self, id: u64, line: &str) -> Result<()> {
        let listed: serde_json::Value =
            serde_json::from_str(&self.site.run("member list --output json").await?)?;
        let members = listed["members"].as_array().context("no members are listed")?;
        if members.iter().any(|member| member["node"] == id) {
            self.command(line).await?;
        }
        Ok(())
    }

    /// Runs `quorate`. If an operation has paused placement, this follows the hint of the refusal,
    /// so that the next attempt can succeed.
    async fn command(&self, line: &str) -> Result<()> {
        let result = self.site.run(line).await;
        if result.as_ref().is_err_and(|why| why.to_string().contains("placement resume")) {
            self.site.run("placement resume").await?;
        }
        result.map(drop)
    }

    /// Does a step that must succeed. It is repeated only if something may have interrupted it.
    async fn insist<T>(&self, what: &str, mut step: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        let result = match step().await {
            Err(why) if self.is_disturbed => {
                self.recorder.fault(format!("interrupted: {what}: {why:#}"));
                until_slowly(what, TIMEOUT, step).await
            }
            result => result.with_context(|| what.to_owned()),
        };
        Ok(result.map_err(|why| Finding { name: "members-stuck", what: format!("{why:#}") })?)
    }
}
