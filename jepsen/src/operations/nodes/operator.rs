//! The steps and checks that the operations on nodes share.

use std::{fs, process::Command, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use quorate_jepsen_core::ids::Node;
use quorate_proto::route::Layout;

use super::large;
use crate::{
    finding::Finding,
    nemesis::strike::OWN_LOGS,
    operations::{Context, Place},
    world::{cluster::Cluster, commands},
};

/// The longest election, in election timeouts: the followers' lease, a timeout, a split vote, and
/// one for clients to find the leader.
const ELECTION: u64 = 4;

/// The election timeout for shared machines. Clusters with a shorter one get the same time.
const ELECTION_MAX_MS: u64 = 1_000;

/// How long a node is watched that must not become ready.
pub(super) const WRONGLY_READY: Duration = Duration::from_secs(4);

/// Like the profile of `init`, it names only the first node. It has to work while that one is down.
const PROFILE: &str = "first-node.toml";

/// The operator's file with the record of a probe.
const PROBE: &str = "probe";

/// An operator at work on the site that accepts appends.
pub struct Operator<'a> {
    pub(super) context: &'a Context<'a>,
    pub(super) site: Arc<Cluster>,
    /// The site, and the group with the large batches.
    pub(super) place: Place,
    /// All nodes in a random order, in which the voters of that group come first.
    pub(super) order: Vec<Node>,
    layout: Layout,
}

impl<'a> Operator<'a> {
    /// All nodes have to be up.
    pub async fn new(context: &'a Context<'a>) -> Result<Self> {
        let number = context.world.source();
        let site = context.world.site(number);
        let view = site.wait_converged().await?;
        let layout = view.layout();
        let place = Place { site: number, group: layout.group_of(&large::log(number)) };
        let voters = view.voters(place.group);
        let mut order = site.nodes();
        context.seed().shuffle(&mut order);
        order.sort_by_key(|node| !voters.contains(node));

        let operator = Self { context, site, place, order, layout };
        let site = &operator.site;
        fs::write(site.own(PROBE), "x\n")?;
        fs::write(site.own(PROFILE), site.profile_text(&site.urls()[..1]))?;
        // The command line learns the other addresses from its first call.
        commands::run(operator.cli(&["member", "list"])?).await?;
        Ok(operator)
    }

    /// A command of `quorate`, with the profile that names only the first node.
    pub(super) fn cli(&self, words: &[&str]) -> Result<Command> {
        let mut command = self.site.cli(words)?;
        command.env("QUORATE_PROFILE", self.site.own(PROFILE));
        Ok(command)
    }

    /// Does a step that must succeed, and repeats it if a fault has struck. Unlike
    /// [`Context::step`], it doesn't wait for the healing, which may need the node that is down.
    pub(super) async fn insist<T>(
        &self,
        what: &str,
        mut step: impl AsyncFnMut() -> Result<T>,
    ) -> Result<T> {
        match step().await {
            Err(why) if self.context.is_disturbed() => {
                self.context.note(format!("interrupted: {what}: {why:#}"));
                self.context.until(what, step).await
            }
            result => result.with_context(|| what.to_owned()),
        }
    }

    /// Stops a node, with SIGTERM or SIGKILL.
    pub(super) async fn stop(&self, node: Node) -> Result<()> {
        let machine = self.site.machine(node);
        if self.context.seed().one_in(2) {
            self.context.note(format!("kill n{node}"));
            machine.kill().await?;
        } else {
            self.context.note(format!("stop n{node}"));
            machine.stop().await?;
        }
        Ok(())
    }

    pub(super) fn start(&self, node: Node) -> Result<()> {
        self.context.note(format!("start n{node}"));
        self.site.start_node(node)
    }

    /// Returns as soon as the node is ready.
    pub(super) async fn until_ready(&self, node: Node) -> Result<()> {
        if !self.context.is_disturbed() {
            return self.site.until_ready(node).await;
        }
        let is_ready = async || {
            let is_ready = self.site.is_ready(node).await?;
            ensure!(is_ready, "{}", self.site.machine(node).last_lines(5));
            Ok(())
        };
        self.context.until(&format!("n{node} is not ready"), is_ready).await
    }

    /// Waits until all nodes are ready, and no replica has to move.
    pub(super) async fn until_settled(&self) -> Result<()> {
        for node in self.site.nodes() {
            self.until_ready(node).await?;
        }
        if self.site.is_placed() {
            self.site.settle_placement().await?;
        }
        Ok(())
    }

    /// The name of a log in this group. With placement, group 0 has none.
    pub(super) fn log_in(&self, group: u32, stem: &str) -> Option<String> {
        let mut names = (0..10_000).map(|number| format!("{OWN_LOGS}{stem}-{number}"));
        names.find(|name| self.layout.group_of(name) == group)
    }

    /// Appends a record in each group. It has to be acknowledged within the time of an election.
    pub(super) async fn try_appends(&self) -> Result<()> {
        let mut set = self.site.settings.set.iter().rev();
        let own = set.find_map(|set| set.strip_prefix("raft.election_max_ms=")?.parse().ok());
        let timeout = &format!("{}ms", ELECTION * ELECTION_MAX_MS.max(own.unwrap_or_default()));
        let logs = (0..self.layout.groups()).filter_map(|group| self.log_in(group, PROBE));
        let appends = logs.map(|log| async move {
            let mut append = self.cli(&["append", &log, "--create", "--timeout", timeout])?;
            append.arg(self.site.own(PROBE));
            commands::run(append).await
        });
        try_join_all(appends).await.map(drop)
    }

    /// Checks that appends go on after the operator has followed the product's advice. This is a
    /// deadline, so it doesn't apply once a fault has struck.
    pub(super) async fn check_appends(&self, name: &'static str) -> Result<()> {
        if !self.context.is_disturbed()
            && let Err(why) = self.try_appends().await
            && !self.context.is_disturbed()
        {
            let what = format!("appends stand still for longer than an election: {why:#}");
            return Err(Finding { name, what }.into());
        }
        Ok(())
    }

    /// Restarts a node, which must not be needed because all others are ready.
    pub(super) async fn restart(&self, node: Node) -> Result<()> {
        self.stop(node).await?;
        let appends = self.check_appends("ready-too-early").await;
        // The replicas are read back after a finding, too.
        self.start(node)?;
        appends?;
        self.until_ready(node).await
    }
}
