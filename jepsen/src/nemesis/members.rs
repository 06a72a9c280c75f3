//! Changes of members, during which another node may fail.
//!
//! The steps are those of `quorate member`: the new node joins as a learner and gets a vote once it has
//! caught up; in the same change, the old node is removed, after it has transferred the leadership if it
//! has it. Each step is requested from the current leader, and repeated until it is done, because the
//! answer or the leader may be lost.
//!
//! That times the other fault exactly, but works only on a single group without TLS that nothing else
//! changes. All other sites use [`member_commands`].

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use quorate_jepsen_core::{ids::Node, seed::Seed};
use quorate_proto::{admin::v1::Members, v1::Role};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, task::JoinHandle};

use super::{
    fault::Fault,
    member_commands,
    shape::Shape,
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    finding::Unhealthy,
    wait::TIMEOUT,
    world::{
        cluster::{Cluster, REPLICAS},
        network::{Caller, Condition, Gate},
        node_api::NodeApi,
    },
};

/// A change of members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Change {
    /// Adds a node.
    Add,
    /// Removes a node. It runs on until the fault ends, and clients go on calling it.
    Remove(Target),
    /// Replaces a node, which is killed and never restarted, with a new one that has an empty disk.
    Replace(Target),
}

impl Change {
    /// Whether it adds a node with a new id.
    #[must_use]
    pub fn takes_newcomer(self) -> bool {
        !matches!(self, Self::Remove(_))
    }
}

/// The fault of another node while the members change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Meanwhile {
    /// None.
    #[default]
    Nothing,
    /// The leader is killed, and restarted when the fault ends.
    KillLeader,
    /// The leader is paused until the fault ends.
    PauseLeader,
    /// The leader is cut off from all other nodes.
    LeaderAlone,
    /// The new node is killed while it is a learner, and restarted when the fault ends.
    KillNewcomer,
}

/// Changes of members, in pairs: a cluster that has grown shrinks again. Whichever pair comes first, none
/// removes a node from a cluster that is smaller than at the start.
const CHANGES: [[Change; 2]; 3] = [
    [Change::Add, Change::Remove(Target::Leader)],
    [Change::Replace(Target::Follower(0)), Change::Replace(Target::Leader)],
    [Change::Add, Change::Remove(Target::Follower(0))],
];

/// The `turn`-th change of members. After twice as many turns as there are pairs, they start over.
pub(super) fn draw(turn: usize, seed: &mut Seed) -> Fault {
    let change = CHANGES[turn / 2 % CHANGES.len()][turn % 2];
    let mut all = vec![
        Meanwhile::Nothing,
        Meanwhile::KillLeader,
        Meanwhile::PauseLeader,
        Meanwhile::LeaderAlone,
    ];
    if change.takes_newcomer() {
        all.push(Meanwhile::KillNewcomer);
    }
    let change = match change {
        Change::Remove(Target::Follower(_)) => Change::Remove(Target::Follower(follower(seed))),
        Change::Replace(Target::Follower(_)) => Change::Replace(Target::Follower(follower(seed))),
        other => other,
    };
    let meanwhile = *seed.pick(&all);
    let after_ms = *seed.pick(&[0, 1, 3, 10, 30]);
    Fault::Member { change, meanwhile, after_ms }
}

fn follower(seed: &mut Seed) -> usize {
    seed.below(16) as usize
}

pub(super) async fn change(
    strike: &mut Strike<'_>,
    change: Change,
    meanwhile: Meanwhile,
    after_ms: u64,
) -> Result<Effect> {
    let site = strike.site.clone();
    // The addition that a removal is paired with may have been a change that stands alone.
    let is_too_small = matches!(change, Change::Remove(_)) && site.nodes().len() <= REPLICAS;
    if !strike.is_only_group() || strike.is_during_operation || site.has_new_ids() || is_too_small {
        return member_commands::change(strike, change, meanwhile, after_ms).await;
    }
    if let Change::Remove(target) | Change::Replace(target) = change {
        strike.aim(target).await?;
    }
    let mut changing = Changing::begin(&site, change, strike.trace.hit.first().copied()).await?;
    strike.trace.hit.extend(changing.comes);
    let is_early = meanwhile == Meanwhile::KillNewcomer;
    changing.reached(if is_early { Step::Learner } else { Step::Votes }).await?;
    tokio::time::sleep(Duration::from_millis(after_ms)).await;
    disturb(strike, meanwhile, changing.comes).await?;
    // A change of members can only complete after the other fault was healed.
    Ok(Effect { count: 1, what: changing.end(&site).await? })
}

/// Injects another fault while the members change, and heals it.
async fn disturb(strike: &mut Strike<'_>, meanwhile: Meanwhile, comes: Option<Node>) -> Result<()> {
    let victim = match meanwhile {
        Meanwhile::Nothing => {
            strike.last().await;
            return Ok(());
        }
        Meanwhile::KillNewcomer => comes.context("no new node to kill")?,
        // A leader that is removed has transferred the leadership already.
        _ => strike.leader().await?,
    };
    strike.trace.hit_leader |= meanwhile != Meanwhile::KillNewcomer;
    if !strike.trace.hit.contains(&victim) {
        strike.trace.hit.push(victim);
    }
    let machine = strike.site.machine(victim);
    machine.set_impaired(true);
    match meanwhile {
        Meanwhile::PauseLeader => {
            machine.signal(libc::SIGSTOP)?;
            strike.last().await;
            ensure!(machine.is_paused()?, "n{victim} was not paused");
            machine.signal(libc::SIGCONT)
        }
        Meanwhile::LeaderAlone => {
            let all: Vec<_> = strike.site.nodes().into_iter().chain(comes).collect();
            let cut = Shape::LeaderAlone.cut(&all, victim).into_iter();
            let links: Vec<_> = cut.map(|(from, to)| (Caller::Node(from), to)).collect();
            let network = strike.world.rack.network()?;
            network.set(&links, &Condition { calls: Gate::Hold, ..Condition::default() })?;
            strike.trace.apart = vec![victim];
            strike.last().await;
            network.set(&links, &Condition::default())
        }
        _ => {
            machine.take_down(libc::SIGKILL).await?;
            strike.last().await;
            machine.release()
        }
    }
}

/// How far a change has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Step {
    /// Nothing was requested yet.
    Begun,
    /// The new node is a learner, if there is one.
    Learner,
    /// Votes are being changed.
    Votes,
}

/// A change in progress.
#[derive(Debug)]
pub(super) struct Changing {
    /// The new node.
    pub(super) comes: Option<Node>,
    /// The node that is removed.
    pub(super) goes: Option<Node>,
    step: watch::Receiver<Step>,
    task: JoinHandle<()>,
}

/// A learner gets its vote when it lacks at most this many entries. The leader itself allows more.
const NEAR: u64 = 500;

/// Between two requests to the leader.
const ASK_EVERY: Duration = Duration::from_millis(50);

impl Changing {
    /// Begins a change that removes the node `goes`, if any.
    pub(super) async fn begin(
        cluster: &Cluster,
        change: Change,
        goes: Option<Node>,
    ) -> Result<Self> {
        let left = cluster.nodes().len() - usize::from(matches!(change, Change::Remove(_)));
        ensure!(left >= 2, "at least two nodes must stay");
        if let (Change::Replace(_), Some(dead)) = (change, goes) {
            cluster.discard(dead).await?;
        }
        let comes = match change.takes_newcomer() {
            true => Some(cluster.add_machine()?),
            false => None,
        };
        comes.iter().try_for_each(|node| cluster.start_node(*node))?;
        // A removed node exits when it learns of that.
        goes.iter().for_each(|node| cluster.machine(*node).set_reserved(true));
        // Clients call it from the start, when it has no data yet.
        comes.iter().for_each(|node| cluster.endpoints().add(*node));
        let all = cluster.nodes().into_iter().chain(comes);
        let apis = all.map(|node| cluster.api(node)).collect::<Result<Vec<_>>>()?;
        let wanted = Wanted { comes: comes.map(|node| (node, cluster.addresses(node))), goes };
        let (progress, step) = watch::channel(Step::Begun);
        let task = tokio::spawn(async move {
            while !wanted.advance(&apis, &progress).await.unwrap_or_default() {
                tokio::time::sleep(ASK_EVERY).await;
            }
        });
        Ok(Self { comes, goes, step, task })
    }

    /// Waits until the change has reached this step.
    pub(super) async fn reached(&mut self, step: Step) -> Result<()> {
        // The change should not end before this step. If it did, waiting on would block the run.
        let reached = async { self.step.wait_for(|now| *now >= step).await.is_ok() };
        match tokio::time::timeout(TIMEOUT, reached).await {
            Ok(true) => Ok(()),
            Ok(false) => bail!("the change ended before {step:?}"),
            Err(_) => Err(Unhealthy(format!("{} for {TIMEOUT:?}", self.stuck())).into()),
        }
    }

    /// Waits until the change is complete, and updates the list of members.
    pub(super) async fn end(mut self, cluster: &Cluster) -> Result<String> {
        match tokio::time::timeout(TIMEOUT, &mut self.task).await {
            Ok(ended) => ended.context("the change of members panicked")?,
            Err(_) => {
                let stuck = self.stuck();
                return Err(Unhealthy(format!("{stuck} for {TIMEOUT:?} after healing")).into());
            }
        }
        self.comes.iter().for_each(|node| cluster.joined(*node));
        if let Some(node) = self.goes
            && cluster.nodes().contains(&node)
        {
            cluster.discard(node).await?;
        }
        let members: Vec<_> = cluster.nodes().iter().map(|node| format!("n{node}")).collect();
        Ok(format!("the members are {}", members.join(" ")))
    }

    fn stuck(&self) -> String {
        let node =
            |node: Option<Node>| node.map_or("no node".to_owned(), |node| format!("n{node}"));
        let step = *self.step.borrow();
        format!("adding {} and removing {} is stuck at {step:?}", node(self.comes), node(self.goes))
    }
}

impl Drop for Changing {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The result that a change should have.
#[derive(Debug)]
struct Wanted {
    /// With its addresses, for nodes and for clients.
    comes: Option<(Node, quorate_local::config::Node)>,
    goes: Option<Node>,
}

impl Wanted {
    /// Takes the next step. Returns whether the change is complete. After an error it is called again,
    /// perhaps with another leader.
    async fn advance(&self, apis: &[NodeApi], progress: &watch::Sender<Step>) -> Result<bool> {
        let asked = apis.iter().cloned().map(|mut api| async move {
            let status = api.status().await.ok()?;
            Some((api, status.groups.into_iter().next()?))
        });
        let answers = futures::future::join_all(asked).await.into_iter().flatten();
        let leaders = answers.filter(|(_, group)| group.role() == Role::Leader);
        let (mut leader, group) =
            leaders.max_by_key(|(_, group)| group.term).context("no node leads")?;
        let members = group.members.clone().context("the leader reports no members")?;
        if self.is_done(&members) && group.commit_index >= members.log_index {
            return Ok(true);
        }
        let mut promote = Vec::new();
        if let Some((node, addresses)) = &self.comes {
            let member = members.nodes.iter().find(|member| member.node_id == node.0);
            if member.is_none() {
                leader
                    .add_learner(0, *node, &addresses.advertise_peer, &addresses.advertise_client)
                    .await?;
                return Ok(false);
            }
            progress.send_if_modified(|step| forward(step, Step::Learner));
            if member.is_some_and(|member| !member.voter) {
                let of_node = group.progress.iter().find(|progress| progress.node_id == node.0);
                let matched = of_node.map_or(0, |progress| progress.matched_index);
                if matched == 0 || group.last_log_index - matched > NEAR {
                    return Ok(false);
                }
            }
            // Also if it already has its vote, as this completes a change that was interrupted.
            promote.push(*node);
        }
        if self.goes == Some(leader.node()) {
            let voters = members.nodes.iter().filter(|member| member.voter);
            let others = voters.map(|member| Node(member.node_id));
            let to = others.filter(|node| *node != leader.node()).min();
            leader.transfer_leader(0, to.context("the only voter can't be removed")?).await?;
            return Ok(false);
        }
        progress.send_if_modified(|step| forward(step, Step::Votes));
        leader.change_members(0, &promote, self.goes, members.log_index).await?;
        Ok(false)
    }

    fn is_done(&self, members: &Members) -> bool {
        let votes = |node: Node| members.nodes.iter().any(|m| m.node_id == node.0 && m.voter);
        let is_in = |node: Node| members.nodes.iter().any(|m| m.node_id == node.0);
        !members.changing
            && self.comes.as_ref().is_none_or(|(node, _)| votes(*node))
            && !self.goes.is_some_and(is_in)
    }
}

fn forward(step: &mut Step, to: Step) -> bool {
    let moved = *step < to;
    *step = to.max(*step);
    moved
}
