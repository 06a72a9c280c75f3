//! Nodes that fail, restart and leave.

use std::fs;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_proto::admin::v1::{NodeDuty, StatusResponse};

use super::stage::{LOST_AFTER_MS, REPLICAS, Stage, until};
use crate::installed::site::{EVENTUALLY, MACHINES, Site};

/// The exit code of a node that was removed.
const REMOVED: i32 = 78;

impl Stage {
    fn shuffled(&mut self) -> Vec<usize> {
        let mut machines: Vec<_> = self.members.keys().copied().collect();
        self.site.seed.shuffle(&mut machines);
        machines
    }

    pub(super) async fn lose_zone(&mut self) -> Result<()> {
        let leader =
            self.placement(true).await?.groups[0].leader.context("group 0 has no leader")?;
        let (zone, mut lost) = (Site::zone(self.machine(leader)?), self.shuffled());
        lost.retain(|n| Site::zone(*n) == zone);
        self.site.note(format!("kill machines {lost:?}"));
        for n in &lost {
            self.site.nodes[*n].kill()?;
        }
        self.check_appends("zone-needed").await?;
        let given_up = async || {
            let now = self.placement(false).await?;
            let silent =
                now.nodes.iter().filter(|node| node.silent_ms > Some(LOST_AFTER_MS)).count();
            ensure!(silent == lost.len(), "{silent} nodes are lost");
            Ok(now)
        };
        let placement = until("group 0 reports the lost zone", 2 * EVENTUALLY, given_up).await?;
        self.check_zones(&placement).context("a replica was rebuilt in another zone")?;
        lost.into_iter().try_for_each(|n| self.site.start(n))
    }

    pub(super) async fn lose_first(&mut self) -> Result<()> {
        self.site.empty_disk(0).await?;
        if !self.site.is_open() {
            let has_key = self.shuffled()[0];
            fs::copy(self.site.own("ca.key"), self.site.dir(has_key).join("ca.key"))?;
        }
        let rebuild = |site: &Site| {
            let mut command = site.server(&["rebuild", "--config"])?;
            command.arg(site.dir(0).join("node.toml"));
            Ok(command)
        };
        self.site.repeat(rebuild).await?;
        self.check_appends("rebuilt-but-needed").await?;
        self.site.start(0)?;
        self.site.until_ready(0).await?;
        // Its readiness says that a node of another zone may stop.
        self.restart(1, "ready-too-early").await?;
        self.members.insert(0, self.site.replica(0).await?);
        Ok(())
    }

    pub(super) async fn stay_down(&mut self) -> Result<()> {
        let n = self.shuffled()[0];
        self.site.stop(n).await?;
        let (id, other) = (self.id(n), &self.members[&usize::from(n == 0)]);
        let rebuilt = async || {
            let map = other.clone().status().await?.placement.context("there is no map")?;
            let is_whole = map.groups.iter().all(|group| group.voters().count() == REPLICAS);
            ensure!(is_whole && !map.uses(id), "the groups are {:?}", map.groups);
            Ok(())
        };
        until("its replicas are rebuilt", 2 * EVENTUALLY, rebuilt).await?;
        self.site.start(n)
    }

    async fn restart(&mut self, n: usize, finding: &'static str) -> Result<()> {
        self.site.stop(n).await?;
        self.check_appends(finding).await?;
        self.site.start(n)?;
        self.site.until_ready(n).await
    }

    pub(super) async fn restart_all(&mut self) -> Result<()> {
        for n in self.shuffled() {
            self.insist(&format!("node drain {}", self.id(n))).await?;
            self.restart(n, "drained-but-needed").await?;
        }
        Ok(())
    }

    pub(super) async fn remove(&mut self) -> Result<()> {
        // The first machines have the only addresses that the SDKs were given.
        let n =
            self.shuffled().into_iter().find(|n| *n >= MACHINES).context("no node can leave")?;
        let (id, line) = (self.id(n), format!("member remove {}", self.id(n)));
        let is_leaving = |status: StatusResponse| {
            status.placement.is_some_and(|map| map.duty(id) == NodeDuty::Leave)
        };
        ensure!(
            self.interrupt(&line, self.id(0), is_leaving).await?,
            "the command ended before it could be killed"
        );
        let exit = tokio::time::timeout(2 * EVENTUALLY, self.site.nodes[n].wait()).await;
        let status = exit.context("the removed node still runs")??;
        ensure!(status.code() == Some(REMOVED), "the removed node has ended with {status}");
        self.members.remove(&n);
        self.site.endpoints.remove(Node(n as u64 + 1));
        Ok(())
    }
}
