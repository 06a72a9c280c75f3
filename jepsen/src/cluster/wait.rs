//! Waits for conditions of the cluster, with deadlines. The error has the last state that was seen.

use std::{fmt, time::Duration};

use anyhow::{Context as _, Result};
use quorate_jepsen_core::ids::Node;
use quorate_local::Deadline;
use quorate_proto::{admin::v1::StatusResponse, v1::Role};

use super::{Between, Cluster};
use crate::node_api::NodeApi;

/// How often a condition is checked.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// How long a healthy cluster may take to elect a leader, or a replica to catch up, on a slow and busy
/// machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// The servers did not behave like a healthy cluster. This is a result of the run, not an error of the suite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unhealthy(pub String);

impl fmt::Display for Unhealthy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unhealthy {}

/// Calls `look` until it returns a value.
///
/// # Errors
/// It did not in time; the message has the last error.
pub async fn until<T>(
    what: &str,
    within: Duration,
    look: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    quorate_local::until(within, look).await.with_context(|| what.to_owned())
}

/// A leader and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leader {
    pub node: Node,
    pub term: u64,
}

impl Cluster {
    /// A client for a single node.
    ///
    /// # Errors
    /// Its address is not a URL.
    pub fn api(&self, node: Node) -> Result<NodeApi> {
        let from = match &self.settings.network {
            Between::Lab(lab) => Some(lab.observer()),
            _ => None,
        };
        NodeApi::from(node, &self.client_url(node), from)
    }

    async fn statuses(&self) -> Vec<(Node, Result<StatusResponse>)> {
        let mut statuses = Vec::new();
        for node in self.running() {
            let status = match self.api(node) {
                Ok(mut api) => api.status().await,
                Err(error) => Err(error),
            };
            statuses.push((node, status));
        }
        statuses
    }

    /// The current leader of group 0: the one with the highest term, if a quorum has answered it recently.
    ///
    /// # Errors
    /// There is none; the message has the status of each node.
    pub async fn leader(&self) -> Result<Leader> {
        let mut seen = Vec::new();
        let mut best: Option<Leader> = None;
        for (node, status) in self.statuses().await {
            let group = status.as_ref().ok().and_then(|status| status.groups.first().cloned());
            let Some(group) = group else {
                seen.push(format!("n{node}: {status:?}"));
                continue;
            };
            seen.push(format!("n{node}: {:?} of term {}", group.role(), group.term));
            let fresh = group.quorum_ack_age_ms.is_some_and(|age| age < 1000);
            if group.role() == Role::Leader
                && fresh
                && best.is_none_or(|leader| leader.term < group.term)
            {
                best = Some(Leader { node, term: group.term });
            }
        }
        best.with_context(|| format!("no leader: {}", seen.join(", ")))
    }

    /// Waits for a leader.
    ///
    /// # Errors
    /// None was elected in time.
    pub async fn wait_leader(&self) -> Result<Leader> {
        let mut deadline = Deadline::after(TIMEOUT);
        loop {
            match self.leader().await {
                Ok(leader) => return Ok(leader),
                Err(reason) if deadline.has_passed() => {
                    return Err(Unhealthy(format!("{reason:#}")).into());
                }
                Err(_) => {}
            }
            self.check_processes()?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    /// Waits until every member has applied all entries that the log had when this was called.
    ///
    /// # Errors
    /// They did not in time.
    pub async fn wait_converged(&self) -> Result<Leader> {
        let leader = self.wait_leader().await?;
        let mut deadline = Deadline::after(TIMEOUT);
        let mut target = None;
        loop {
            let statuses = self.statuses().await;
            let applied: Vec<_> = statuses
                .iter()
                .map(|(node, status)| {
                    let group = status.as_ref().ok().and_then(|status| status.groups.first());
                    (*node, group.map(|group| (group.applied_index, group.last_log_index)))
                })
                .collect();
            let last = applied.iter().filter_map(|(_, at)| at.map(|at| at.1)).max();
            let target = *target.get_or_insert(last.unwrap_or_default());
            let everywhere = applied.iter().all(|(_, at)| at.is_some_and(|at| at.0 >= target));
            if everywhere && applied.len() == self.nodes().len() {
                return Ok(leader);
            }
            if deadline.has_passed() {
                let what =
                    format!("replicas did not reach log index {target} in time: {applied:?}");
                return Err(Unhealthy(what).into());
            }
            self.check_processes()?;
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    fn check_processes(&self) -> Result<()> {
        for node in self.nodes() {
            let exited = self.exited(node);
            if let Some(status) = exited {
                self.process(node).check_connection(status)?;
            }
            if let Some(status) = exited
                && !super::was_killed(status)
                && !status.success()
                && !self.leaving.contains(&node)
            {
                let log = self.log_since_start(node)?;
                let last = log.lines().last().unwrap_or_default().to_owned();
                let what = format!("node {node} exited unexpectedly, {status}: {last}");
                return Err(Unhealthy(what).into());
            }
        }
        Ok(())
    }
}
