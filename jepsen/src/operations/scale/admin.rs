//! The steps and checks that the operations on groups share.

use std::{sync::Arc, time::Duration};

use anyhow::{Result, ensure};
use futures::future::try_join_all;
use quorate_jepsen_core::ids::Node;
use quorate_local::Process;
use quorate_proto::admin::v1::{GetPlacementResponse, StatusResponse};

use crate::{
    finding::Finding,
    nemesis::strike::OWN_LOGS,
    operations::{Context, Cue},
    wait::{TIMEOUT, until},
    workload::groups::in_all_groups,
    world::{background, cluster::Cluster, machine::was_killed},
};

/// How often a command is tried that may end before it can be killed.
pub(super) const ATTEMPTS: usize = 3;

/// Several elections, but less than the time after which replicas are rebuilt.
const APPENDS_WITHIN: Duration = Duration::from_secs(15);

/// How the command of an open operation ends. That is the operation's critical moment.
#[derive(Clone, Copy, Debug)]
pub(super) enum Ending {
    Success,
    Killed,
    /// A node dies at a crash point.
    Crash,
}

/// The administrator of the first site.
pub(super) struct Admin<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) site: Arc<Cluster>,
}

/// The logs that show whether each group accepts appends.
pub(super) fn probes() -> Vec<String> {
    in_all_groups(&format!("{OWN_LOGS}probe"))
}

impl<'a> Admin<'a> {
    pub(super) fn new(context: &'a Context<'a>) -> Self {
        Self { context, site: context.world.site(0) }
    }

    pub(super) fn draw_ending(&self) -> Ending {
        // An earlier fault could restart the node, or keep it from reaching its crash point.
        let may_crash = self.context.cue() == Some(Cue::Critical);
        match self.context.seed().below(6) {
            0 | 1 if may_crash => Ending::Crash,
            1 | 2 => Ending::Killed,
            _ => Ending::Success,
        }
    }

    /// Runs `quorate`, which has to succeed.
    pub(super) async fn run(&self, line: &str) -> Result<String> {
        self.context.note(format!("quorate {line}"));
        self.site.run(line).await
    }

    /// Repeats a command that may be refused for a while.
    pub(super) async fn insist(&self, line: &str) -> Result<()> {
        let note = |why: &anyhow::Error| self.context.note(why.to_string());
        self.context.until(line, async || self.run(line).await.inspect_err(note)).await.map(drop)
    }

    /// Starts `quorate`, which is killed when the result is dropped.
    pub(super) fn spawn(&self, line: &str) -> Result<Process> {
        self.context.note(format!("quorate {line} &"));
        background::start(&self.site, line, "commands.log")
    }

    /// Kills `quorate` when the status of `witness` shows that it has begun. Returns false if it
    /// had succeeded by then.
    pub(super) async fn interrupt(
        &self,
        line: &str,
        witness: Node,
        has_begun: impl Fn(StatusResponse) -> bool,
    ) -> Result<bool> {
        let mut api = self.site.api(witness)?;
        let mut process = self.spawn(line)?;
        let begun = async || {
            ensure!(!process.is_running() || has_begun(api.status().await?), "it has no effect");
            Ok(())
        };
        until(line, TIMEOUT, begun).await?;
        let status = process.kill()?;
        let is_killed = was_killed(status);
        ensure!(status.success() || is_killed, "`{line}` has failed: {}", process.last_lines(5));
        self.context.note(format!("the command has ended with {status}"));
        Ok(is_killed)
    }

    /// Accepts the failure of a command only if a fault has struck. The caller then repeats it.
    pub(super) fn excuse<T>(&self, result: Result<T>) -> Result<()> {
        match result {
            Err(why) if self.context.is_disturbed() => {
                self.context.note(format!("interrupted: {why:#}"));
                Ok(())
            }
            result => result.map(drop),
        }
    }

    /// Does something while balancing moves neither replicas nor leaderships.
    pub(super) async fn while_paused(&self, work: impl Future<Output = Result<()>>) -> Result<()> {
        if !self.site.is_placed() {
            return work.await;
        }
        self.run("placement pause").await?;
        work.await?;
        self.context.step("resuming", async || self.run("placement resume").await).await.map(drop)
    }

    /// The placement, as soon as group 0 has a leader.
    pub(super) async fn placement(&self) -> Result<GetPlacementResponse> {
        self.context.until("asking for the placement", async || self.site.placement().await).await
    }

    /// Makes a node the leader of a group.
    pub(super) async fn let_lead(&self, node: Node, group: u32) -> Result<()> {
        self.insist(&format!("member lead {} --group {group}", self.site.id(node).await?)).await
    }

    pub(super) async fn create_probes(&self) -> Result<()> {
        let client = self.site.client()?.with_timeout(TIMEOUT);
        try_join_all(probes().iter().map(|log| client.create_log(log, true))).await?;
        Ok(())
    }

    /// Checks that every group accepts appends while these nodes are down. After a finding, it
    /// starts them, so that their replicas can be read back.
    pub(super) async fn check_appends(&self, down: &[Node], name: &'static str) -> Result<()> {
        let client = self.site.client()?.with_timeout(APPENDS_WITHIN);
        let append = async |log: String| {
            let appended = client.append(&log, ["x"]).await;
            appended.map_err(|why| Finding { name, what: format!("appending to {log}: {why}") })
        };
        let Err(finding) = try_join_all(probes().into_iter().map(append)).await else {
            return Ok(());
        };
        down.iter().try_for_each(|node| self.site.start_node(*node))?;
        Err(finding.into())
    }
}
