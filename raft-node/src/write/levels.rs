//! Raises the format levels of groups above the floor (`quorate_state_machine::level`).
//!
//! Every node is a member of group 0, so that group decides. Its leader raises it as soon as every
//! member, learners included, accepts a higher level. A member whose build does not support the new
//! level would have to stop. So the leader asks all members immediately before, and a member that
//! does not answer counts as one that does not support it. The other groups follow group 0 without
//! asking, because peers that don't support its level are refused (`peer::builds`).

use std::{fmt, sync::Arc, time::Duration};

use quorate_state_machine::{
    command::{Command, RaiseLevel},
    level::FormatLevel,
    types::{GroupId, LogIndex},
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

    /// The level that every group must have before it serves a call on this node.
    #[must_use]
    pub fn of_cluster(&self) -> FormatLevel {
        match self.first.state().level() {
            // The cluster or this node is new, and the calls wait until its level is known.
            FormatLevel::FIRST => FormatLevel::HIGHEST,
            level => level.max(FormatLevel::FLOOR),
        }
    }

    /// [`Self::of_cluster`], after a short wait if the level is about to rise. An SDK that is told
    /// the earlier level fails its call.
    pub async fn of_cluster_once_risen(&self) -> FormatLevel {
        let risen = async {
            while self.of(&self.first).accepted > self.of_cluster() {
                runtime::sleep(CHECK_EVERY).await;
            }
        };
        let _still_lower = runtime::timeout(2 * ASK_AGAIN, risen).await;
        self.of_cluster()
    }

    /// The level to which the leader raises a group that is below the floor.
    ///
    /// A new cluster has no earlier release to return to, so only a founder that runs one holds it back.
    pub async fn first_raise(&self, group: &Group, is_new: bool) -> FormatLevel {
        if group.id != GroupId(0) || !is_new {
            return self.certain(group);
        }
        self.peers.ask(std::slice::from_ref(&self.first)).await;
        let answered = self.members().into_iter().filter(|member| member.build.is_some());
        let level = group.state().level();
        group_level(level, FormatLevel::FLOOR, FormatLevel::HIGHEST, answered.collect()).possible
    }

    /// The level from which no member can keep this group.
    fn certain(&self, group: &Group) -> FormatLevel {
        group.state().level().max(self.first.state().level()).max(FormatLevel::FLOOR)
    }

    /// All nodes, with their builds as far as this node knows them.
    fn members(&self) -> Vec<HeldBack> {
        let me = self.first.node_id();
        let build_of =
            |node| if node == me { Some(self.peers.mine()) } else { self.peers.build(node) };
        let nodes = self.first.members().nodes.into_keys();
        nodes.map(|node| HeldBack { node, build: build_of(node) }).collect()
    }

    /// The group's level and what holds it back, as far as this node knows.
    #[must_use]
    pub fn of(&self, group: &Group) -> GroupLevel {
        group_level(
            group.state().level(),
            self.certain(group),
            FormatLevel::HIGHEST,
            self.members(),
        )
    }

    /// On the leader: the levels that the group may be raised to now. `None`: not now.
    async fn goal(&self, group: &Group) -> Option<GroupLevel> {
        let before = settled_list(&self.first);
        self.peers.ask(std::slice::from_ref(&self.first)).await;
        // A member that was not asked may have joined meanwhile.
        let same = before.is_some() && before == settled_list(&self.first);
        (same && group.role() == Role::Leader).then(|| self.of(group))
    }

    /// The command that raises the group to the highest level that all members support, regardless
    /// of `upgrade.hold`.
    pub async fn raise(&self, group: &Group) -> Result<RaiseLevel, NotRaised> {
        let standing = self.goal(group).await.ok_or(NotRaised::NotNow)?;
        if standing.possible > standing.level {
            return Ok(raise_to(standing.possible));
        }
        Err(NotRaised::HeldBack(standing))
    }

    /// Raises a group that has reached the floor whenever possible, until it has the highest level or
    /// its core stops.
    pub async fn run(self: Arc<Self>, group: Group, proposer: Proposer, admission: Admission) {
        let mut logged = Vec::new();
        while group.vitals().stopped.is_none() && group.state().level() < FormatLevel::HIGHEST {
            let goal = match group.id {
                GroupId(0) => self.await_members(&mut logged).await,
                _ => self.certain(&group),
            };
            if goal > group.state().level() && group.role() == Role::Leader {
                let command = Command::from(raise_to(goal));
                if let Ok(permit) = admission.admit(command.encoded_len()) {
                    let answer = proposer.submit(command, permit).await;
                    report(&group, goal, answer.ok());
                }
            }
            runtime::sleep(CHECK_EVERY).await;
        }
    }

    /// The level to which this node may raise group 0 now. If that is no higher, it waits before it
    /// returns. `logged` has the members that were last logged as holding the group back.
    async fn await_members(&self, logged: &mut Vec<HeldBack>) -> FormatLevel {
        let Some(standing) = self.goal(&self.first).await else {
            // Only the leader raises the level. The others ask as well, for their status.
            let elected = async {
                while self.first.role() != Role::Leader {
                    runtime::sleep(CHECK_EVERY).await;
                }
            };
            let _still_follows = runtime::timeout(ASK_AGAIN, elected).await;
            return FormatLevel::FLOOR;
        };
        if standing.accepted > standing.level {
            return standing.accepted;
        }
        if *logged != standing.held_back_by {
            let by = list(&standing.held_back_by);
            tracing::info!(level = standing.level.0, by, "the format level is held back");
            *logged = standing.held_back_by;
        }
        runtime::sleep(ASK_AGAIN).await;
        standing.level
    }
}

/// The entry with the group's members. `None` while the list is empty or changing.
fn settled_list(group: &Group) -> Option<LogIndex> {
    let list = group.members();
    (!list.changing && !list.nodes.is_empty()).then_some(list.log_index)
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

/// No member can keep the group from `certain`. `highest` is the level that this build supports.
fn group_level(
    level: FormatLevel,
    certain: FormatLevel,
    highest: FormatLevel,
    members: Vec<HeldBack>,
) -> GroupLevel {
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
            let certain = FormatLevel(level).max(FormatLevel::FLOOR);
            let standing = group_level(FormatLevel(level), certain, highest, members);
            assert_eq!(
                (standing.possible, standing.accepted, &*list(&standing.held_back_by)),
                (FormatLevel(possible), FormatLevel(accepted), by)
            );
        }
    }
}
