//! Waits for conditions of a cluster. The error has the last state that was seen.

use std::{collections::BTreeMap, process::Command, time::Duration};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_local::Deadline;

use super::{Cluster, Leader, View};
use crate::{
    finding::Unhealthy,
    wait::{TIMEOUT, until},
    world::{commands, rack::Port},
};

/// How often a condition is checked in one group. A status costs a round of the quorum in each.
const CHECK_EVERY: Duration = Duration::from_millis(80);

/// Each check of readiness starts a program, which takes processor time from the nodes.
const READY_EVERY: Duration = Duration::from_millis(300);

impl Cluster {
    /// The id of a machine's node, as soon as it answers.
    pub async fn id(&self, node: Node) -> Result<u64> {
        let status = async || self.api(node)?.status().await;
        Ok(until("asking a node for its id", TIMEOUT, status).await?.node_id)
    }

    /// Waits until the nodes report a state that `accept` takes. Fails at once if one has crashed.
    pub async fn wait_for<T>(&self, mut accept: impl FnMut(&View) -> Result<T>) -> Result<T> {
        let mut deadline = Deadline::after(TIMEOUT);
        loop {
            match accept(&self.view().await) {
                Ok(value) => return Ok(value),
                Err(reason) if deadline.has_passed() => bail!(Unhealthy(format!("{reason:#}"))),
                Err(_) => self.check_processes()?,
            }
            tokio::time::sleep(CHECK_EVERY * self.known_groups().min(5)).await;
        }
    }

    /// Waits for a leader of a group.
    pub async fn wait_leader(&self, group: u32) -> Result<Leader> {
        self.wait_for(|view| view.leader(group)).await
    }

    /// Waits until every member has applied all entries that its groups had when this was called.
    pub async fn wait_converged(&self) -> Result<View> {
        self.wait_caught_up(&self.nodes()).await
    }

    /// Waits until all groups have leaders, and these nodes have applied what those have now.
    pub async fn wait_caught_up(&self, nodes: &[Node]) -> Result<View> {
        let mut targets = BTreeMap::new();
        self.wait_for(|view| {
            for group in 0..view.groups() {
                let leader = view.leader(group)?.node;
                let end =
                    view.replica(leader, group).context("a leader has a replica")?.last_log_index;
                // A new leader may have dropped the last entries of the old one.
                let target = end.min(*targets.entry(group).or_insert(end));
                let members = view.members(group);
                let is_everywhere = group == 0 || !self.is_placed();
                for node in nodes.iter().filter(|node| is_everywhere || members.contains(node)) {
                    let applied = view.replica(*node, group).map(|replica| replica.applied_index);
                    ensure!(
                        applied >= Some(target),
                        "n{node} did not reach log index {target} of group {group}: {applied:?}"
                    );
                }
            }
            Ok(view.clone())
        })
        .await
    }

    /// Fails if a member has exited unexpectedly.
    pub fn check_processes(&self) -> Result<()> {
        self.nodes().into_iter().try_for_each(|node| self.machine(node).check_alive())
    }

    /// Whether a node reports that it is ready.
    pub async fn is_ready(&self, node: Node) -> Result<bool> {
        Ok(commands::output(self.curl(node, "/readyz")).await?.status.success())
    }

    /// A command that gets a page from a node's HTTP port.
    #[must_use]
    pub fn curl(&self, node: Node, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["--fail", "--silent", "--noproxy", "*", "--max-time", "5"]);
        if self.is_secured() {
            curl.arg("--cacert").arg(self.own("ca.pem"));
        }
        curl.arg(self.settings.url(self.rack.advertised(node, Port::Http)) + path);
        curl
    }

    /// Whether the node is ready at some moment within this time. Returns at once if it does not run.
    pub async fn becomes_ready(&self, node: Node, within: Duration) -> Result<bool> {
        let mut deadline = Deadline::after(within);
        while !deadline.has_passed() && self.machine(node).is_running() {
            if self.is_ready(node).await? {
                return Ok(true);
            }
            tokio::time::sleep(READY_EVERY).await;
        }
        Ok(false)
    }

    /// Waits until a node is ready.
    pub async fn until_ready(&self, node: Node) -> Result<()> {
        if !self.becomes_ready(node, TIMEOUT).await? {
            let last = self.machine(node).last_lines(5);
            bail!(Unhealthy(format!("n{node} is not ready:\n{last}")));
        }
        Ok(())
    }
}
