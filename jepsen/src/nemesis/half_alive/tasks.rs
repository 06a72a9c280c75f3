//! What an operator wants from a command: how it is prepared, checked and completed.

use anyhow::{Result, ensure};
use quorate_jepsen_core::ids::Node;
use serde::{Deserialize, Serialize};

use crate::{
    finding::Finding,
    nemesis::{
        member_commands::{CATCH_UP, Exchange},
        strike::Strike,
        target::Target,
    },
    wait::{TIMEOUT, until_slowly},
    world::cluster::{Cluster, View},
};

/// A split can't be undone, and every group adds load. With this many, leaderships move instead.
const MOST_GROUPS: u32 = 6;

/// An operator's command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Task {
    /// `member remove`, of a node that has joined for this purpose.
    Remove,
    /// `group split`, for one more group.
    Split,
    /// `member lead`, for a follower.
    Lead,
    /// `node drain`, of the leader.
    Drain,
}

/// A task that is ready to run.
pub(super) struct Job {
    /// The arguments of `quorate`.
    pub(super) line: String,
    goal: Goal,
}

enum Goal {
    Removed(Exchange),
    Groups(u32),
    /// Any election may undo it, so only the command's success is checked.
    Leads,
    Drained,
}

impl Task {
    pub(super) async fn prepare(self, strike: &mut Strike<'_>, follower: Node) -> Result<Job> {
        let site = strike.site.clone();
        let layout = site.view().await.layout();
        Ok(match self {
            Self::Remove => {
                let guest = Exchange::add_guest(strike).await?;
                site.wait_for(|view| has_joined(&site, view, guest.comes)).await?;
                let line = format!("member remove {} {CATCH_UP}", guest.dismiss().await?);
                Job { line, goal: Goal::Removed(guest) }
            }
            Self::Split if layout.groups() < MOST_GROUPS => {
                let line = format!("group split --until {}", layout.log_groups() + 1);
                Job { line, goal: Goal::Groups(layout.groups() + 1) }
            }
            Self::Split | Self::Lead => {
                Job { line: format!("member lead {}", site.id(follower).await?), goal: Goal::Leads }
            }
            Self::Drain => {
                let leader = strike.aim(Target::Leader).await?[0].number;
                Job { line: format!("node drain {}", site.id(leader).await?), goal: Goal::Drained }
            }
        })
    }
}

fn has_joined(site: &Cluster, view: &View, node: Node) -> Result<()> {
    let votes_everywhere = (0..view.groups()).all(|group| view.voters(group).contains(&node));
    ensure!(site.is_placed() || votes_everywhere, "n{node} doesn't vote in every group");
    Ok(())
}

impl Job {
    /// Its place in the order of completion. A drain can hold up a removal, and both hold up a split.
    pub(super) fn rank(&self) -> u8 {
        match self.goal {
            Goal::Drained => 0,
            Goal::Removed(_) => 1,
            Goal::Groups(_) | Goal::Leads => 2,
        }
    }

    /// Repeats the command unless it has succeeded, as the manual says. Then checks its result, and
    /// returns the site to normal service.
    pub(super) async fn complete(&self, strike: &Strike<'_>, has_succeeded: bool) -> Result<()> {
        let site = &strike.site;
        if !has_succeeded {
            match &self.goal {
                Goal::Removed(guest) => guest.remove().await?,
                _ => insist(site, &self.line).await?,
            }
        }
        match &self.goal {
            Goal::Removed(guest) => {
                let members = site.wait_for(members_of_all_groups).await?;
                if let Some(finding) = check_removed(&members, guest.comes) {
                    strike.world.recorder.found(&finding);
                    guest.remove().await?;
                }
                site.discard(guest.comes).await?;
                guest.settle().await
            }
            Goal::Groups(wanted) => {
                let is_split = |view: &View| {
                    ensure!(
                        view.groups() == *wanted,
                        "there are {} groups, not {wanted}",
                        view.groups()
                    );
                    Ok(())
                };
                let split = site.wait_for(is_split).await;
                Ok(split
                    .map_err(|why| Finding { name: "split-broken", what: format!("{why:#}") })?)
            }
            Goal::Leads => Ok(()),
            Goal::Drained => insist(site, &format!("{} --end", self.line)).await,
        }
    }
}

async fn insist(site: &Cluster, line: &str) -> Result<()> {
    let result = until_slowly(line, TIMEOUT, async || site.run(line).await.map(drop)).await;
    Ok(result.map_err(|why| Finding { name: "command-stuck", what: format!("{why:#}") })?)
}

/// Fails unless every group has a leader, because a follower's list may be outdated.
fn members_of_all_groups(view: &View) -> Result<Vec<Vec<Node>>> {
    (0..view.groups()).map(|group| view.leader(group).map(|_| view.members(group))).collect()
}

/// After a removal has succeeded, the operator may switch the machine off.
fn check_removed(members: &[Vec<Node>], node: Node) -> Option<Finding> {
    let group = members.iter().position(|members| members.contains(&node))?;
    let what = format!("`member remove` has succeeded, but n{node} is a member of group {group}");
    Some(Finding { name: "removal-incomplete", what })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removed_node_must_have_left_every_group() {
        let members = [vec![Node(1), Node(2)], vec![Node(1), Node(2), Node(4)]];
        assert_eq!(check_removed(&members, Node(3)), None);
        assert!(check_removed(&members, Node(4)).unwrap().what.ends_with("group 1"));
    }
}
