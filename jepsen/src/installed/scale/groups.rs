//! Splits and moves, with killed commands and crashes.

use anyhow::{Context as _, Result, bail, ensure};
use quorate_proto::admin::v1::StatusResponse;

use super::stage::{Group, Stage, until};
use crate::{
    installed::{
        commands,
        site::{EVENTUALLY, Site},
    },
    world::machine::was_killed,
};

/// A command may end before it can be killed.
const ATTEMPTS: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Move {
    group: u32,
    from: u64,
    to: u64,
}

impl Move {
    fn command(self) -> String {
        format!("group move {} --from {} --to {}", self.group, self.from, self.to)
    }
}

impl Stage {
    /// The group that is split next, and the number of groups with logs.
    async fn next_split(&self) -> Result<(Group, u32)> {
        let placement = self.placement(false).await?;
        let layout = placement.layout();
        Ok((placement.groups[layout.next_to_split() as usize].clone(), layout.log_groups()))
    }

    async fn finish_splits(&self, groups: u32) -> Result<()> {
        self.insist(&format!("group split --until {groups}")).await?;
        let all_lead = async || {
            let now = self.placement(false).await?.groups;
            let led = now[1..].iter().filter(|group| group.leader.is_some()).count();
            ensure!(led == groups as usize, "the groups are {now:?}");
            Ok(())
        };
        until("the new groups have leaders", EVENTUALLY, all_lead).await
    }

    pub(super) async fn kill_split(&self) -> Result<()> {
        for _ in 0..ATTEMPTS {
            let (parent, groups) = self.next_split().await?;
            let has_child =
                |status: StatusResponse| status.groups.iter().any(|own| own.group > groups);
            let line = format!("group split --until {}", groups + 2);
            let is_killed = self.interrupt(&line, parent.voters[0], has_child).await?;
            self.finish_splits(groups + 2).await?;
            if is_killed {
                return Ok(());
            }
        }
        bail!("the command always ended before it could be killed")
    }

    /// A move within a zone, of any replica or of a leader.
    async fn choose_move(&mut self, of_leader: bool) -> Result<Move> {
        let mut moves = Vec::new();
        for Group { group, leader, voters } in self.placement(false).await?.groups.drain(1..) {
            for from in voters.into_iter().filter(|id| !of_leader || Some(*id) == leader) {
                let source = self.machine(from)?;
                let targets = self
                    .members
                    .keys()
                    .filter(|n| **n != source && Site::zone(**n) == Site::zone(source));
                moves.extend(targets.map(|n| Move { group, from, to: self.id(*n) }));
            }
        }
        ensure!(!moves.is_empty(), "no replica can move");
        Ok(*self.site.seed.pick(&moves))
    }

    /// The cluster has to finish a move without its command.
    async fn until_moved(&self, step: Move) -> Result<()> {
        let moved = async || {
            let voters = &self.placement(false).await?.groups[step.group as usize].voters;
            ensure!(
                voters.contains(&step.to) && !voters.contains(&step.from),
                "the voters are {voters:?}"
            );
            Ok(())
        };
        until(&format!("{step:?}"), EVENTUALLY, moved).await
    }

    pub(super) async fn kill_move(&mut self) -> Result<()> {
        self.run("placement pause").await?;
        for _ in 0..ATTEMPTS {
            let step = self.choose_move(true).await?;
            let is_moving = |status: StatusResponse| {
                status.placement.and_then(|map| map.group(step.group)?.moving).is_some()
            };
            let is_killed = self.interrupt(&step.command(), step.to, is_moving).await?;
            self.until_moved(step).await?;
            if is_killed {
                return self.run("placement resume").await.map(drop);
            }
        }
        bail!("the command always ended before it could be killed")
    }

    pub(super) async fn crash_in_splits(&mut self) -> Result<()> {
        self.run("placement pause").await?;
        for mut point in self.crash_points("split.").await? {
            let (parent, groups) = self.next_split().await?;
            let victim = *self.site.seed.pick(&parent.voters);
            if point == "split.started" {
                // A starting node passes it for each earlier child whose parent it also has.
                let placement = self.placement(false).await?;
                let own = placement.groups_of(victim);
                let parents =
                    own.iter().map(|child| placement.layout().with_groups(*child).next_to_split());
                point += &format!(
                    ":{}",
                    1 + parents.filter(|parent| *parent == 0 || own.contains(parent)).count()
                );
            }
            let leads = self.site.seed.one_in(2).then_some(parent.group);
            self.crash(victim, leads, &point, &format!("group split --until {}", groups + 1))
                .await?;
            self.finish_splits(groups + 1).await.context(point)?;
        }
        self.run("placement resume").await.map(drop)
    }

    pub(super) async fn crash_in_moves(&mut self) -> Result<()> {
        self.run("placement pause").await?;
        for point in self.crash_points("move.").await? {
            let step = self.choose_move(false).await?;
            let groups = self.placement(false).await?.groups;
            let mut leader_of = |group: u32| {
                let mut voters = groups[group as usize].voters.clone();
                voters.retain(|id| *id != step.from);
                (*self.site.seed.pick(&voters), Some(group))
            };
            let (victim, leads) = match &*point {
                "move.created" => (step.to, None),
                "move.stopped" | "move.cleared" => (step.from, None),
                "move.added" | "move.exchanged" => leader_of(step.group),
                "move.recorded" => leader_of(0),
                _ => bail!("crash point {point} is new: add here which node reaches it"),
            };
            self.crash(victim, leads, &point, &step.command()).await?;
            self.until_moved(step).await.context(point)?;
        }
        self.run("placement resume").await.map(drop)
    }

    async fn crash_points(&mut self, prefix: &str) -> Result<Vec<String>> {
        let all = commands::run(self.site.server(&["--list-crash-points"])?).await?;
        let mut points: Vec<_> =
            all.lines().filter(|point| point.starts_with(prefix)).map(String::from).collect();
        ensure!(!points.is_empty(), "no crash point begins with {prefix}");
        self.site.seed.shuffle(&mut points);
        Ok(points)
    }

    /// Lets a node crash at `point` during a command, as the leader of the group `leads`. Then kills the command, and starts
    /// the node.
    async fn crash(&mut self, id: u64, leads: Option<u32>, point: &str, line: &str) -> Result<()> {
        let n = self.machine(id)?;
        // What is left of the previous split or move would reach the point too early.
        let is_tidy = async || self.check_files(n, &self.placement(false).await?).await;
        until("the node has only its own replicas", EVENTUALLY, is_tidy).await?;
        self.site.nodes[n].stop(EVENTUALLY).await?;
        self.site.start_to_crash(n, Some(point))?;
        self.site.until_ready(n).await.with_context(|| format!("before {point}"))?;
        if let Some(group) = leads {
            self.insist(&format!("member lead {id} --group {group}")).await?;
        }
        let command = self.spawn(line)?;
        let Ok(status) = tokio::time::timeout(EVENTUALLY, self.site.nodes[n].wait()).await else {
            bail!("machine {n} never reached {point}: {}", command.last_lines(5))
        };
        ensure!(
            was_killed(status?),
            "machine {n} has exited before {point}: {}",
            self.site.nodes[n].last_lines(5)
        );
        drop(command);
        self.site.note(format!("machine {n} has crashed at {point}"));
        self.check_appends("crash-stops-group").await?;
        self.site.start(n)?;
        self.site.until_ready(n).await.with_context(|| format!("after {point}"))
    }
}
