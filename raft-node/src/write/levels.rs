//! Raises the format levels of groups above the floor (`quorate_state_machine::level`).
//!
//! The leader raises a group's level as soon as every member, learners included, accepts a higher
//! one. A member whose build does not support the new level would have to stop. So the leader asks
//! all members immediately before, and a member that does not answer counts as one that does not
//! support it.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use quorate_state_machine::{
    command::{Command, RaiseLevel},
    level::FormatLevel,
    types::LogIndex,
};

use super::{
    admission::Admission,
    proposer::{Answer, Proposer},
};
use crate::{
    member::NodeId,
    peer::{builds::Build, facts::PeerFacts},
    raft::{
        group::{Group, Role},
        replay::raise_to,
    },
    runtime,
};

/// Time between checks of a group that could be raised.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// Time between polls of the members while one of them holds the group back.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// A member that keeps a group from a higher level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldBack {
    pub node: NodeId,
    /// The release it runs; `None` if it does not answer.
    pub build: Option<Build>,
}

impl HeldBack {
    /// Its release supports more, but its operator has set `upgrade.hold`.
    #[must_use]
    pub fn by_choice(&self) -> bool {
        self.build.as_ref().is_some_and(|build| build.accepted < build.supported)
    }
}

impl fmt::Display for HeldBack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.build {
            None => write!(f, "node {} does not answer", self.node),
            Some(build) => {
                write!(f, "node {} runs {}", self.node, build.version)?;
                if self.by_choice() { f.write_str(" with upgrade.hold") } else { Ok(()) }
            }
        }
    }
}

/// A group's level, and how far it could rise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLevel {
    pub level: FormatLevel,
    /// The highest that every member supports; never below `level`.
    pub possible: FormatLevel,
    /// The highest that every member accepts; never below `level`.
    pub accepted: FormatLevel,
    /// The members that keep it from the highest that this node supports.
    pub held_back_by: Vec<HeldBack>,
}

/// Why a group was not raised by hand.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotRaised {
    /// A member supports no higher level.
    HeldBack(GroupLevel),
    /// This node is not the leader, or the members are changing.
    NotNow,
}

/// One per node.
pub struct Levels {
    peers: Arc<PeerFacts>,
    /// Group 0.
    first: Group,
}

impl Levels {
    #[must_use]
    pub fn new(peers: Arc<PeerFacts>, first: Group) -> Self {
        Self { peers, first }
    }

    /// The groups whose members decide about the level of this one.
    ///
    /// With placement, any node may get a replica. Without it, a node that is being added or removed
    /// may be in group 0 only. Its peers would refuse it there too if this group rose above its
    /// release, and group 0 may need its vote.
    fn deciding(&self, group: &Group) -> Vec<Group> {
        let first = self.first.state();
        if first.placement().is_some() {
            vec![self.first.clone()]
        } else if first.level() < FormatLevel::HIGHEST {
            vec![self.first.clone(), group.clone()]
        } else {
            vec![group.clone()]
        }
    }

    /// The group's level and what holds it back, as far as this node knows.
    #[must_use]
    pub fn of(&self, group: &Group) -> GroupLevel {
        let me = group.node_id();
        let deciding = self.deciding(group);
        let members: BTreeSet<NodeId> =
            deciding.iter().flat_map(|group| group.members().nodes.into_keys()).collect();
        let builds: Vec<_> = members
            .into_iter()
            .map(|node| {
                let build =
                    if node == me { Some(self.peers.mine()) } else { self.peers.build(node) };
                HeldBack { node, build }
            })
            .collect();
        group_level(group.state().level(), FormatLevel::HIGHEST, builds)
    }

    /// On the leader: the levels that the group may be raised to now. `None`: not now.
    async fn goal(&self, group: &Group, by_hand: bool) -> Option<GroupLevel> {
        let deciding = self.deciding(group);
        let before = settled_lists(&deciding);
        self.peers.ask(&deciding).await;
        // A member that was not asked may have joined meanwhile.
        let same = before.is_some() && before == settled_lists(&deciding);
        if !same || group.role() != Role::Leader {
            return None;
        }
        let mut standing = self.of(group);
        if by_hand {
            standing.accepted = standing.possible;
        }
        Some(standing)
    }

    /// The command that raises the group to the highest level that all members support, regardless
    /// of `upgrade.hold`.
    pub async fn raise(&self, group: &Group) -> Result<RaiseLevel, NotRaised> {
        let standing = self.goal(group, true).await.ok_or(NotRaised::NotNow)?;
        if standing.accepted > standing.level {
            return Ok(raise_to(standing.accepted));
        }
        Err(NotRaised::HeldBack(standing))
    }

    /// Raises a group that has reached the floor whenever possible, until it has the highest level or
    /// its core stops.
    pub async fn run(self: Arc<Self>, group: Group, proposer: Proposer, admission: Admission) {
        let mut logged = Vec::new();
        while group.vitals().stopped.is_none() {
            if group.state().level() == FormatLevel::HIGHEST {
                return;
            }
            if group.members().nodes.is_empty() {
                runtime::sleep(CHECK_EVERY).await;
                continue;
            }
            let Some(standing) = self.goal(&group, false).await else {
                // Only the leader raises the level. The others ask as well, for their status.
                let elected = async {
                    runtime::sleep(CHECK_EVERY).await;
                    while group.role() != Role::Leader {
                        runtime::sleep(CHECK_EVERY).await;
                    }
                };
                let _still_follows = runtime::timeout(ASK_AGAIN, elected).await;
                continue;
            };
            if standing.accepted > standing.level {
                let command = Command::from(raise_to(standing.accepted));
                if let Ok(permit) = admission.admit(command.encoded_len()) {
                    let answer = proposer.submit(command, permit).await;
                    report(&group, standing.accepted, answer.ok());
                }
                runtime::sleep(CHECK_EVERY).await;
                continue;
            }
            if logged != standing.held_back_by {
                let by = list(&standing.held_back_by);
                let level = standing.level.0;
                tracing::info!(group = group.id.0, level, by, "the format level is held back");
                logged = standing.held_back_by;
            }
            runtime::sleep(ASK_AGAIN).await;
        }
    }
}

/// The entries with the members of these groups. `None` while a list is empty or changing.
fn settled_lists(groups: &[Group]) -> Option<Vec<LogIndex>> {
    let lists = groups.iter().map(Group::members);
    lists.map(|list| (!list.changing && !list.nodes.is_empty()).then_some(list.log_index)).collect()
}

fn report(group: &Group, level: FormatLevel, answer: Option<Answer>) {
    match answer {
        Some(Ok(outcome)) if outcome.result.is_ok() => {
            tracing::info!(group = group.id.0, level = level.0, "the format level was raised");
        }
        // It is tried again shortly.
        other => tracing::debug!(group = group.id.0, ?other, "the format level was not raised"),
    }
}

/// The members and why they hold a group back, for people.
#[must_use]
pub fn list(by: &[HeldBack]) -> String {
    by.iter().map(HeldBack::to_string).collect::<Vec<_>>().join(", ")
}

/// `highest` is the level that this build supports.
fn group_level(level: FormatLevel, highest: FormatLevel, members: Vec<HeldBack>) -> GroupLevel {
    // No member can keep a group from the floor.
    let certain = level.max(FormatLevel::FLOOR);
    let lowest = |of: fn(&Build) -> FormatLevel| {
        let each = members.iter().map(|member| member.build.as_ref().map_or(certain, of));
        each.min().unwrap_or(certain).clamp(certain, highest)
    };
    let (possible, accepted) = (lowest(|build| build.supported), lowest(|build| build.accepted));
    let below =
        |member: &HeldBack| member.build.as_ref().is_none_or(|build| build.accepted < highest);
    let held_back_by = match certain < highest {
        true => members.into_iter().filter(below).collect(),
        false => Vec::new(),
    };
    GroupLevel { level, possible, accepted, held_back_by }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: NodeId, levels: Option<(u32, u32)>) -> HeldBack {
        let build = levels.map(|(supported, accepted)| Build {
            version: format!("0.{supported}.0"),
            supported: FormatLevel(supported),
            accepted: FormatLevel(accepted),
            access: Default::default(),
            zone: String::new(),
            issuers: 0,
            drained: false,
        });
        HeldBack { node, build }
    }

    #[test]
    fn a_group_rises_no_higher_than_every_member_supports() {
        type Case<'a> = (u32, &'a [Option<(u32, u32)>], (u32, u32), &'a str);
        let highest = FormatLevel(16);
        let table: [Case<'_>; 8] = [
            (15, &[Some((16, 16)), Some((16, 16))], (16, 16), ""),
            (15, &[Some((16, 16)), Some((15, 15))], (15, 15), "node 2 runs 0.15.0"),
            (15, &[Some((16, 16)), None], (15, 15), "node 2 does not answer"),
            (
                15,
                &[Some((16, 15)), Some((16, 16))],
                (16, 15),
                "node 1 runs 0.16.0 with upgrade.hold",
            ),
            // A node of a later release waits for this one.
            (15, &[Some((17, 17)), Some((16, 16))], (16, 16), ""),
            // At the highest level of this build nothing is held back, and no level falls.
            (16, &[Some((16, 16)), None], (16, 16), ""),
            (16, &[Some((16, 16)), Some((15, 15))], (16, 16), ""),
            // The floor is reached in any case.
            (7, &[Some((16, 16)), None], (15, 15), "node 2 does not answer"),
        ];
        for (level, members, (possible, accepted), by) in table {
            let members = (1..).zip(members).map(|(node, levels)| member(node, *levels)).collect();
            let standing = group_level(FormatLevel(level), highest, members);
            assert_eq!(
                (standing.possible, standing.accepted, &*list(&standing.held_back_by)),
                (FormatLevel(possible), FormatLevel(accepted), by)
            );
        }
    }
}
