//! Changes the members of the groups, as an operator does with `quorate member`. Half of the changes are
//! recorded as goals. The others go through one group after the other, and each step is
//! repeated until it is known to be done. A refusal that names a reason is respected.
//!
//! There is one change at a time, and it must end after all faults were healed. The steps are the node's
//! own (`raft-node/src/raft/members.rs`), called over the network.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use quorate_jepsen_core::seed::Seed;
use quorate_raft_node::{
    membership::change::{Change, Members, Refusal},
    raft::{group::Group, members::ChangeFailure},
    runtime,
};
use tonic::Status;

use crate::{
    cluster, goals, host, node, placement, record, rpc,
    world::{self, CLIENTS, HostId},
};

/// How long to wait for a step.
const ATTEMPT: Duration = Duration::from_millis(2500);

/// A removed node runs on for at most this long, looking for a leader.
const LEFT_ALONE_MS: u64 = 800;

/// What is to be done to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    /// Gives a node that was just started a vote in every group.
    Add(HostId),
    /// Removes a node from every group, then stops it.
    Remove(HostId),
    /// Gives a new node the vote of one that is permanently lost.
    Replace {
        /// The lost one.
        lost: HostId,
        /// The new one.
        by: HostId,
    },
    /// Removes a node just after another one lost its disk. If that is refused because too few would
    /// be left, the lost one is replaced first.
    RemoveAfterLoss {
        /// The one to remove.
        node: HostId,
        /// The lost one.
        lost: HostId,
        /// The new one.
        by: HostId,
    },
}

impl fmt::Display for Job {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add(node) => write!(f, "n{node} is added"),
            Self::Remove(node) => write!(f, "n{node} is removed"),
            Self::Replace { lost, by } => write!(f, "n{lost} is replaced by n{by}"),
            Self::RemoveAfterLoss { node, lost, by } => {
                write!(f, "n{node} is removed, and n{lost}, which is lost, replaced by n{by}")
            }
        }
    }
}

thread_local! {
    static AT_WORK: Cell<Option<Job>> = const { Cell::new(None) };
    static STEPS: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
    /// The most groups that any node has reported.
    static KNOWN_GROUPS: Cell<u32> = const { Cell::new(0) };
    /// Why the last step failed, for reports.
    static LAST_FAILURE: RefCell<String> = const { RefCell::new(String::new()) };
}

/// The job under way.
#[must_use]
pub fn at_work() -> Option<Job> {
    AT_WORK.get()
}

/// Why the last step failed.
#[must_use]
pub fn last_failure() -> String {
    LAST_FAILURE.with_borrow(Clone::clone)
}

/// How often steps had which outcome.
#[must_use]
pub fn steps() -> BTreeMap<&'static str, u64> {
    STEPS.with_borrow(Clone::clone)
}

fn count(what: &'static str) {
    STEPS.with_borrow_mut(|steps| *steps.entry(what).or_default() += 1);
}

/// Starts a job, if there is none yet.
pub fn start(job: Job, is_placed: bool, seed: Seed) {
    if AT_WORK.get().is_some() {
        return;
    }
    AT_WORK.set(Some(job));
    let at = cluster::in_service().first().copied().unwrap_or(1);
    let operator = Operator { seed, at, is_placed };
    host::spawn(CLIENTS, async move {
        operator.carry_out(job).await;
        record::fault(format!("{job}: done"));
        count("changes of members done");
        AT_WORK.set(None);
    });
}

enum Outcome {
    Done,
    /// Refused, because too few members would be left.
    TooFew,
}

struct Operator {
    seed: Seed,
    /// The node that was asked last.
    at: HostId,
    /// Placement changes all groups but the first.
    is_placed: bool,
}

/// The groups in order, including those that are added until the last one has had its turn.
fn groups() -> impl Iterator<Item = u32> + Send {
    (0..).take_while(|group| *group < KNOWN_GROUPS.get())
}

/// Each group once, and always the highest that is left, so that a group comes before the one that it was
/// split from. This includes groups that are added meanwhile.
fn in_order_of_removal() -> impl Iterator<Item = u32> + Send {
    let mut done = BTreeSet::new();
    std::iter::from_fn(move || {
        let next = (0..KNOWN_GROUPS.get()).rev().find(|group| !done.contains(group))?;
        done.insert(next);
        Some(next)
    })
}

/// To be called every tick, so that a group stays known while all nodes are down.
pub fn note_groups(count: u32) {
    KNOWN_GROUPS.set(KNOWN_GROUPS.get().max(count));
}

fn only(node: HostId) -> BTreeSet<HostId> {
    BTreeSet::from([node])
}

impl Operator {
    async fn carry_out(mut self, job: Job) {
        if !self.is_placed && self.seed.one_in(2) && self.by_goals(job).await {
            return count("changes recorded as goals");
        }
        match job {
            Job::Add(node) => self.add(node).await,
            Job::Remove(node) => {
                self.remove(node, false).await;
            }
            Job::Replace { lost, by } => self.replace(lost, by).await,
            Job::RemoveAfterLoss { node, lost, by } => {
                let removed = self.remove(node, true).await;
                self.replace(lost, by).await;
                if !removed {
                    self.remove(node, false).await;
                }
            }
        }
    }

    /// False if the job has to be done group by group.
    async fn by_goals(&mut self, job: Job) -> bool {
        let note = |why: String| LAST_FAILURE.set(why);
        match job {
            Job::Add(node) => goals::reach(Some(node), None, note).await,
            Job::Remove(node) => goals::reach(None, Some(node), note).await,
            Job::Replace { lost, by } => goals::reach(Some(by), Some(lost), note).await,
            // It aims at the check of a single group, immediately after the loss.
            Job::RemoveAfterLoss { .. } => return false,
        }
        if let Job::Remove(node) = job {
            self.retire(node).await;
        }
        true
    }

    async fn retire(&mut self, node: HostId) {
        let ms = self.seed.below(LEFT_ALONE_MS);
        runtime::sleep(Duration::from_millis(ms)).await;
        cluster::retire(node);
    }

    async fn add(&mut self, node: HostId) {
        if self.is_placed {
            return self.learner(0, node).await;
        }
        for group in groups() {
            self.learner(group, node).await;
            let promote = Change { promote: only(node), ..Change::default() };
            while let Outcome::TooFew = self.change(group, &promote, false).await {}
        }
    }

    async fn replace(&mut self, lost: HostId, by: HostId) {
        if self.is_placed {
            self.learner(0, by).await;
            return placement::remove(lost).await;
        }
        for group in groups() {
            self.learner(group, by).await;
            let swap = Change { promote: only(by), remove: only(lost), if_log_index: None };
            while let Outcome::TooFew = self.change(group, &swap, false).await {}
        }
    }

    /// False if a group refused because too few members would be left.
    async fn remove(&mut self, node: HostId, may_be_refused: bool) -> bool {
        let is_placed = self.is_placed;
        if is_placed && may_be_refused {
            return false;
        } else if is_placed {
            placement::remove(node).await;
        }
        for group in in_order_of_removal().filter(|_| !is_placed) {
            let remove = Change { remove: only(node), ..Change::default() };
            while let Outcome::TooFew = self.change(group, &remove, may_be_refused).await {
                if may_be_refused {
                    count("removals refused for want of a quorum");
                    return false;
                }
            }
        }
        self.retire(node).await;
        true
    }

    /// Adds a node as a learner, repeating that until it is done.
    async fn learner(&mut self, group: u32, id: HostId) {
        loop {
            let step =
                move |group: Group| async move { group.add_learner(id, node::address(id)).await };
            match self.ask(group, step).await {
                Ok(_) => return count("learners added"),
                Err(why) => self.after(why).await,
            }
        }
    }

    async fn change(&mut self, group: u32, change: &Change, may_be_refused: bool) -> Outcome {
        loop {
            let asked = change.clone();
            let step = move |group: Group| async move {
                let plan = group.plan_change(&asked).await?;
                group.change_members(plan).await
            };
            match self.ask(group, step).await {
                Ok(members) if !members.changing => {
                    count("changes of voters");
                    return Outcome::Done;
                }
                Ok(_) => self.wait().await,
                Err(Failed::Refused(Refusal::NoQuorum { .. })) if may_be_refused => {
                    return Outcome::TooFew;
                }
                Err(Failed::Refused(Refusal::Leader(leader))) => {
                    self.hand_over(group, leader).await;
                }
                Err(why) => self.after(why).await,
            }
        }
    }

    /// Asks the leader to hand over to a voter that stays.
    async fn hand_over(&mut self, group: u32, from: HostId) {
        count("leaders asked to hand over first");
        let number = self.seed.next_u64();
        let step = move |group: Group| async move {
            let members = group.members();
            let others: Vec<HostId> = members
                .nodes
                .iter()
                .filter(|(id, member)| **id != from && member.voter && member.heard.is_some())
                .map(|(id, _)| *id)
                .collect();
            if !others.is_empty() {
                let to = others[number as usize % others.len()];
                // Fails if the core stops meanwhile; the caller checks again.
                let _ = group.transfer_leadership(to).await;
            }
            Ok(members)
        };
        if let Err(why) = self.ask(group, step).await {
            self.after(why).await;
        }
        self.wait().await;
    }

    async fn wait(&mut self) {
        let ms = 10 + self.seed.below(60);
        runtime::sleep(Duration::from_millis(ms)).await;
    }

    async fn after(&mut self, why: Failed) {
        LAST_FAILURE.set(format!("n{}: {why}", self.at));
        world::trace(format_args!("operator: n{}: {why}", self.at));
        let leader = match why {
            Failed::NotLeader(leader) => leader,
            Failed::Refused(_) => Some(self.at),
            Failed::Unknown(_) => {
                count("steps with unknown outcome");
                None
            }
        };
        let all = cluster::in_service();
        self.at = match leader.filter(|leader| all.contains(leader)) {
            Some(leader) if !self.seed.one_in(5) => leader,
            _ => *self.seed.pick(&all),
        };
        self.wait().await;
    }

    /// Lets the node that was asked last do `step`.
    async fn ask<F, Fut>(&self, number: u32, step: F) -> Result<Members, Failed>
    where
        F: FnOnce(Group) -> Fut + Send + 'static,
        Fut: Future<Output = Result<Members, ChangeFailure>> + Send + 'static,
    {
        let asked = rpc::call(self.at, ATTEMPT, move |logs| async move {
            let replica = logs.context.replicas.get(quorate_state_machine::types::GroupId(number));
            let Ok(group) = replica.map(|replica| replica.group().clone()) else {
                return Ok(Err(ChangeFailure::NotLeader(None)));
            };
            let done = runtime::timeout(ATTEMPT, step(group)).await;
            Ok::<_, Status>(
                done.unwrap_or_else(|_| Err(ChangeFailure::Unknown("it took too long".to_owned()))),
            )
        });
        match asked.await {
            Ok(Ok(members)) => Ok(members),
            Ok(Err(ChangeFailure::NotLeader(leader))) => {
                Err(Failed::NotLeader(leader.map(|leader| leader.id)))
            }
            Ok(Err(ChangeFailure::Refused(refusal))) => Err(Failed::Refused(refusal)),
            Ok(Err(ChangeFailure::NotNow(why) | ChangeFailure::Unknown(why))) => {
                Err(Failed::Unknown(why))
            }
            Err(failure) => Err(Failed::Unknown(failure.kind)),
        }
    }
}

enum Failed {
    NotLeader(Option<HostId>),
    Refused(Refusal),
    /// There was no answer, or the effect is unknown.
    Unknown(String),
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotLeader(leader) => write!(f, "it does not lead, {leader:?} does"),
            Self::Refused(refusal) => refusal.fmt(f),
            Self::Unknown(why) => f.write_str(why),
        }
    }
}
