//! Lets a node die at a crash point during a command.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::ids::Node;
use tokio::time::sleep;

use super::admin::Admin;
use crate::{
    checks::placement::check_replicas,
    wait::TIMEOUT,
    world::{commands, machine::was_killed},
};

/// A follower may reach its crash point this long after the command has ended.
const AFTER_COMMAND: Duration = Duration::from_secs(10);

/// A crashed node waits at most this long for the fault, whose preparation may need that node.
const FAULT_WITHIN: Duration = Duration::from_secs(2);

/// Which node dies, and where.
pub(super) struct Crash {
    pub(super) victim: Node,
    /// The group that it has to lead.
    pub(super) leads: Option<u32>,
    pub(super) point: String,
}

/// The crash points whose names begin with `prefix`, in a random order. There is at least one.
pub(super) async fn points(admin: &Admin<'_>, prefix: &str) -> Result<Vec<String>> {
    let all = commands::run(admin.site.server(&["--list-crash-points"])?).await?;
    let mut points: Vec<_> =
        all.lines().filter(|point| point.starts_with(prefix)).map(String::from).collect();
    ensure!(!points.is_empty(), "no crash point begins with {prefix}");
    admin.context.seed().shuffle(&mut points);
    Ok(points)
}

impl Crash {
    /// Crashes the node during a command, checks that no group needs it, and starts it.
    pub(super) async fn alone(&self, admin: &Admin<'_>, line: &str) -> Result<()> {
        let Self { victim, point, .. } = self;
        let is_reached = self.provoke(admin, line).await?;
        admin.check_appends(&[*victim], "crash-stops-group").await?;
        admin.site.start_node(*victim)?;
        ensure!(is_reached, "n{victim} never reached {point}");
        admin.site.until_ready(*victim).await.with_context(|| format!("after {point}"))
    }

    /// Crashes the node during a command, lets the fault strike, and waits for its healing.
    pub(super) async fn before_fault(&self, admin: &Admin<'_>, line: &str) -> Result<()> {
        let machine = admin.site.machine(self.victim);
        machine.set_reserved(true);
        self.provoke(admin, line).await?;
        tokio::select! {
            () = admin.context.critical() => {}
            () = sleep(FAULT_WITHIN) => {}
        }
        machine.start()?;
        admin.context.healed().await;
        machine.set_reserved(false);
        Ok(())
    }

    /// Leaves the node down and the command killed. Returns whether the node has reached its point,
    /// which an election can prevent.
    async fn provoke(&self, admin: &Admin<'_>, line: &str) -> Result<bool> {
        let Self { victim, point, .. } = self;
        self.arm(admin).await.with_context(|| format!("before {point}"))?;
        let machine = admin.site.machine(*victim);
        let mut command = admin.spawn(line)?;
        let ended = async {
            let status = command.wait().await;
            sleep(AFTER_COMMAND).await;
            status
        };
        tokio::select! {
            status = machine.wait_exit(TIMEOUT) => {
                let last = machine.last_lines(5);
                ensure!(was_killed(status?), "n{victim} has exited before {point}: {last}");
                admin.context.note(format!("n{victim} has crashed at {point}"));
                Ok(true)
            }
            status = ended => {
                ensure!(status?.success(), "`{line}` has failed: {}", command.last_lines(5));
                admin.context.note(format!("n{victim} has not reached {point}, and is killed"));
                machine.kill().await?;
                Ok(false)
            }
        }
    }

    async fn arm(&self, admin: &Admin<'_>) -> Result<()> {
        let site = &admin.site;
        if site.is_placed() {
            // What is left of the previous split or move would reach the point too early.
            let is_tidy = async || {
                let map = site.placement().await?.map.context("there is no map")?;
                check_replicas(site, &site.view().await, &map, self.victim)
            };
            admin.context.until("the node has only its own replicas", is_tidy).await?;
        }
        let machine = site.machine(self.victim);
        machine.stop().await?;
        machine.start_with(&[("QUORATE_CRASH_AT".to_owned(), self.point.clone())])?;
        site.until_ready(self.victim).await?;
        match self.leads {
            Some(group) => admin.let_lead(self.victim, group).await,
            None => Ok(()),
        }
    }
}
