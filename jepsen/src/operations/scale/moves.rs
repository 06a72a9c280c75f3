//! Moves of replicas.

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::ids::Node;
use quorate_proto::admin::v1::StatusResponse;

use super::{
    admin::{ATTEMPTS, Admin, Ending},
    crash::{self, Crash},
};
use crate::operations::Place;

pub(super) async fn once(admin: &Admin<'_>) -> Result<()> {
    let context = admin.context;
    let work = async {
        let step = Move::choose(admin, false).await?;
        context.begin(Place { site: 0, group: step.group }).await;
        let mut is_reported = false;
        match admin.draw_ending() {
            Ending::Success => {
                let result = admin.run(&step.command()).await;
                is_reported = result.is_ok();
                admin.excuse(result)?;
            }
            Ending::Killed => admin.excuse(step.interrupt(admin).await)?,
            Ending::Crash => {
                let point = crash::points(admin, "move.").await?.swap_remove(0);
                step.crash_at(admin, point).await?.before_fault(admin, &step.command()).await?;
            }
        }
        context.healed().await;
        // Under a fault, the request may not have arrived, or the move may have been given up.
        if context.is_disturbed() && !is_reported && !step.outcome(admin).await? {
            admin.insist(&step.command()).await?;
        }
        step.until_done(admin).await
    };
    admin.while_paused(work).await
}

pub(super) async fn killed(admin: &Admin<'_>) -> Result<()> {
    let work = async {
        for _ in 0..ATTEMPTS {
            let step = Move::choose(admin, true).await?;
            let is_killed = step.interrupt(admin).await?;
            step.until_done(admin).await?;
            if is_killed {
                return Ok(());
            }
        }
        bail!("the command always ended before it could be killed")
    };
    admin.while_paused(work).await
}

pub(super) async fn crashes(admin: &Admin<'_>) -> Result<()> {
    let each = async {
        for point in crash::points(admin, "move.").await? {
            let step = Move::choose(admin, false).await?;
            let crash = step.crash_at(admin, point).await?;
            crash.alone(admin, &step.command()).await?;
            step.until_done(admin).await.context(crash.point)?;
        }
        Ok(())
    };
    admin.while_paused(each).await
}

/// One end of a move.
#[derive(Clone, Copy, Debug)]
struct End {
    node: Node,
    id: u64,
}

/// A move within a zone.
#[derive(Clone, Copy, Debug)]
pub(super) struct Move {
    group: u32,
    from: End,
    to: End,
    /// Identifies the replica that leaves, even if a later move brings the group back to its node.
    generation: u64,
}

impl Move {
    /// Chooses any replica that can move, or a leader's.
    async fn choose(admin: &Admin<'_>, of_leader: bool) -> Result<Self> {
        let view = admin.site.wait_converged().await?;
        let mut replicas = Vec::new();
        for group in 1..view.groups() {
            let nodes = if of_leader { vec![view.leader(group)?.node] } else { view.voters(group) };
            replicas.extend(nodes.into_iter().map(|node| (group, node)));
        }
        replicas.retain(|(_, node)| !admin.site.neighbours(*node).is_empty());
        ensure!(!replicas.is_empty(), "no replica can move");
        let (group, from) = *admin.context.seed().pick(&replicas);
        Self::of(admin, group, from).await
    }

    /// A move of this replica to any neighbour of its node, which must have one.
    pub(super) async fn of(admin: &Admin<'_>, group: u32, from: Node) -> Result<Self> {
        let site = &admin.site;
        let to = *admin.context.seed().pick(&site.neighbours(from));
        let to = End { node: to, id: site.id(to).await? };
        let from = End { node: from, id: site.id(from).await? };
        let map = admin.placement().await?.map;
        let generation = map.and_then(|map| map.group(group)?.generation_on(from.id));
        Ok(Self { group, from, to, generation: generation.context("the map lacks a voter")? })
    }

    pub(super) fn command(self) -> String {
        let Self { group, from, to, .. } = self;
        format!("group move {group} --from {} --to {} --catch-up-timeout 2m", from.id, to.id)
    }

    /// Kills the command when the move is in the map. Returns false if it had succeeded by then.
    async fn interrupt(self, admin: &Admin<'_>) -> Result<bool> {
        let is_moving = |status: StatusResponse| {
            status.placement.and_then(|map| map.group(self.group)?.moving).is_some()
        };
        admin.interrupt(&self.command(), self.to.node, is_moving).await
    }

    async fn crash_at(self, admin: &Admin<'_>, point: String) -> Result<Crash> {
        let group = match &*point {
            "move.created" => return Ok(Crash { victim: self.to.node, leads: None, point }),
            "move.stopped" | "move.cleared" => {
                return Ok(Crash { victim: self.from.node, leads: None, point });
            }
            "move.added" | "move.exchanged" => self.group,
            "move.recorded" => 0,
            _ => bail!("crash point {point} is new: add here which node reaches it"),
        };
        let mut voters = admin.site.wait_converged().await?.voters(group);
        voters.retain(|node| *node != self.from.node);
        Ok(Crash { victim: *admin.context.seed().pick(&voters), leads: Some(group), point })
    }

    /// Waits until the group has no move in progress, and returns whether the replica has moved.
    async fn outcome(self, admin: &Admin<'_>) -> Result<bool> {
        let ended = async || {
            let placement = admin.site.placement().await?;
            let map = placement.map.context("there is no map")?;
            let placed = map.group(self.group).context("the map lacks the group")?;
            ensure!(placed.moving.is_none(), "the moves are {:?}", placement.moves);
            let has_left = placed.generation_on(self.from.id) != Some(self.generation);
            // A change of members ends the pause, and balancing may then move the replica again.
            Ok(has_left && (!map.paused || placed.voters().any(|id| id == self.to.id)))
        };
        admin.context.until(&self.command(), ended).await
    }

    /// Checks that the cluster finishes the move without its command.
    async fn until_done(self, admin: &Admin<'_>) -> Result<()> {
        ensure!(self.outcome(admin).await?, "`{}` has not moved the replica", self.command());
        Ok(())
    }
}
