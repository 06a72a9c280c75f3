//! Nodes that lose their data, and get it back from the others.

use std::fs;

use anyhow::{Context as _, Result};
use quorate_jepsen_core::ids::Node;

use super::{Operator, operator::WRONGLY_READY};
use crate::{finding::Finding, world::commands};

pub(super) async fn lose_any(operator: &Operator<'_>) -> Result<()> {
    operator.empty_disk(operator.order[0]).await?;
    operator.rebuild(operator.order[0]).await
}

pub(super) async fn lose_first(operator: &Operator<'_>) -> Result<()> {
    let first = operator.site.nodes()[0];
    operator.empty_disk(first).await?;
    operator.rebuild(first).await
}

pub(super) async fn with_data(operator: &Operator<'_>) -> Result<()> {
    operator.stop(operator.order[0]).await?;
    operator.rebuild(operator.order[0]).await
}

pub(super) async fn reinstall(operator: &Operator<'_>) -> Result<()> {
    let site = &operator.site;
    let node = operator.order[0];
    let id = site.id(node).await?.to_string();
    operator.stop(node).await?;
    site.machine(node).remove_files("")?;
    let remove = ["member", "remove", &id, "--catch-up-timeout", "2m"];
    let remove = async || commands::run(operator.cli(&remove)?).await;
    operator.context.until("removing the lost node", remove).await?;
    site.join_through(node, operator.order[1]).await?;
    operator.until_ready(node).await?;
    operator.restart(operator.order[2]).await
}

impl Operator<'_> {
    /// Deletes a node's data, checks that it does not become ready, and leaves it stopped.
    pub async fn empty_disk(&self, node: Node) -> Result<()> {
        let machine = self.site.machine(node);
        machine.set_reserved(true);
        self.stop(node).await?;
        fs::remove_dir_all(self.site.data_dir(node))?;
        self.start(node)?;
        let is_ready = self.site.becomes_ready(node, WRONGLY_READY).await?;
        machine.kill().await?;
        if is_ready {
            // Reading the replicas back must not wait for this one.
            self.site.discard(node).await?;
            let what = format!("n{node} is ready with an empty disk");
            return Err(Finding { name: "second-cluster", what }.into());
        }
        Ok(())
    }

    /// Rebuilds a stopped node and starts it. As soon as it is ready, another one is restarted.
    pub async fn rebuild(&self, node: Node) -> Result<()> {
        let context = self.context;
        let machine = self.site.machine(node);
        machine.set_reserved(true);
        context.begin(self.place).await;
        self.insist("rebuilding", async || self.run_rebuild(node).await).await?;
        // The fault strikes when the new id must be durable, or when the node begins to copy.
        if context.seed().one_in(2) {
            context.critical().await;
        }
        self.insist("deleting the old data", async || machine.remove_files("node.old-")).await?;
        self.check_appends("rebuilt-but-needed").await?;
        self.start(node)?;
        if !context.is_disturbed() {
            self.insist("starting the node", async || self.site.id(node).await).await?;
        }
        context.critical().await;
        self.until_ready(node).await?;
        machine.set_reserved(false);
        if context.is_disturbed() {
            return Ok(());
        }
        let zone = self.site.zone(node);
        let may_share_a_group =
            |other: &&Node| **other != node && (zone.is_none() || self.site.zone(**other) != zone);
        self.restart(*self.order.iter().find(may_share_a_group).context("no other node")?).await
    }

    /// Runs `quorate-node rebuild`, while the authority's key is on any of the machines.
    async fn run_rebuild(&self, node: Node) -> Result<()> {
        let site = &self.site;
        let mut seed = self.context.seed();
        let keeper = site.machine(*seed.pick(&site.nodes()));
        if site.is_secured() {
            fs::copy(site.own("ca.key"), keeper.dir().join("ca.key"))?;
        }
        let rebuild = async |deletes: bool| {
            let command = || {
                let mut command = site.server(&["rebuild"])?;
                command.args(deletes.then_some("--delete-old-data"));
                command.args(site.listen_settings(node).iter().flat_map(|set| ["--set", set]));
                command.arg("--config").arg(site.config_path(node));
                Ok(command)
            };
            site.run_twice(node, command).await
        };
        let rebuilt = match rebuild(seed.one_in(2)).await {
            // There is no space for both copies, and the refusal says what to do.
            Err(why) if why.to_string().contains("repeat this with --delete-old-data") => {
                rebuild(true).await
            }
            result => result,
        };
        self.insist("taking the key back", async || keeper.remove_files("ca.key")).await?;
        self.context.note(format!("n{node}: {}", rebuilt?.lines().next().unwrap_or_default()));
        Ok(())
    }
}
