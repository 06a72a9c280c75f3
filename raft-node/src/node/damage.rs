//! The steps of a repair that need a group's core: new snapshots, purging a damaged part of the
//! Raft log, and moving the leadership away from a damaged replica.

use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use quorate_proto::admin::v1::{StatusRequest, TransferLeaderRequest};
use quorate_state_machine::types::{GroupId, LogIndex};

use super::{
    other_nodes::{Node, Nodes, signed},
    running_node::RunningNode,
};
use crate::{
    api::context::Context,
    hand_over::{self, Cause},
    log_store::LogStore,
    member::NodeId,
    peer::book::PeerBook,
    raft::{group::Group, state_machine::RefusedCopy},
    repair::{
        findings::Subject,
        preload::{self, Evicted},
        scrub::Scrub,
    },
    runtime::{self, Edge, Instant, Task},
};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Limits the changes of leader in a group whose replicas are all damaged.
const HAND_OVER_EVERY: Duration = Duration::from_secs(20);

const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(3);

/// A sender has this many attempts, between which it can repair itself.
const REFUSALS: u32 = 3;

/// A leader can't purge entries that it is trying to send. It steps down after this many requests.
const PURGE_REQUESTS: u32 = 3;

/// As the target of a hand-over: the leader chooses.
const ANY_VOTER: NodeId = 0;

/// Starts the scrub, the preloading of the rows that it evicts, and these steps.
pub(super) fn start(parts: &RunningNode, edge: &Edge) -> [Task<()>; 3] {
    let evicted = Evicted::default();
    let scrub = Scrub {
        settings: parts.config.scrub,
        data_dir: parts.config.data_dir.clone(),
        repair: parts.context.repair.clone(),
        replicas: parts.context.replicas.clone(),
        log: parts.log_store.clone(),
        reserve: parts.context.disk.reserve.clone(),
        evicted: evicted.clone(),
    };
    let preload = preload::run(parts.context.replicas.clone(), evicted);
    let steps = Steps {
        context: parts.context.clone(),
        log: parts.log_store.clone(),
        nodes: Nodes::new(parts.peer_options.dialer.clone()),
        book: parts.book.clone(),
        handed_over: BTreeMap::new(),
        purge_requests: BTreeMap::new(),
    };
    [edge.spawn(scrub.run()), edge.spawn(preload), edge.spawn(steps.run())]
}

struct Steps {
    context: Arc<Context>,
    log: LogStore,
    nodes: Nodes,
    book: Arc<PeerBook>,
    /// When this node last asked for another leader of each group.
    handed_over: BTreeMap<GroupId, Instant>,
    purge_requests: BTreeMap<GroupId, u32>,
}

impl Steps {
    async fn run(mut self) {
        loop {
            let purges = self.check_log();
            for replica in self.context.replicas.running() {
                let group = replica.group();
                let purge = purges.get(&group.id.0).copied().map(LogIndex);
                if let Err(why) = self.step(group, purge).await {
                    tracing::warn!(group = group.id.0, why, "a step of a repair has failed");
                }
            }
            self.close_findings();
            runtime::next_beat(CHECK_EVERY).await;
        }
    }

    /// Returns how far each group has to purge its log.
    fn check_log(&mut self) -> BTreeMap<u32, u64> {
        let findings = &self.context.repair.findings;
        let Some(purges) = self.log.keeping_damage() else {
            findings.repaired(&Subject::RaftLog, "the damaged segment was freed");
            self.purge_requests.clear();
            return BTreeMap::new();
        };
        findings.found(&Subject::RaftLog, &"a segment can't be read back");
        // Leaving a segment takes a new one.
        if !self.context.disk.reserve.is_full() {
            self.log.shed_damage();
        }
        purges
    }

    async fn step(&mut self, group: &Group, purge: Option<LogIndex>) -> Result<(), String> {
        let signals = &group.state().damage;
        if signals.wants_snapshot.swap(false, Ordering::AcqRel) {
            group.trigger_snapshot().await?;
        }
        if let Some(upto) = purge {
            self.purge(group, upto).await?;
        }
        if signals.blocks_apply.load(Ordering::Acquire) {
            self.step_down(group).await?;
        }
        let refused = signals.refused_copy.lock().clone();
        match refused {
            Some(refused) => self.replace_sender(group, refused).await,
            None => Ok(()),
        }
    }

    async fn purge(&mut self, group: &Group, upto: LogIndex) -> Result<(), String> {
        let vitals = group.vitals();
        let upto = upto.min(vitals.applied_index);
        if vitals.purged_index >= upto {
            return Ok(());
        }
        if vitals.snapshot_index < upto {
            return group.trigger_snapshot().await;
        }
        let requests = self.purge_requests.entry(group.id).or_default();
        *requests += 1;
        if *requests > PURGE_REQUESTS {
            self.step_down(group).await?;
        }
        group.purge(upto).await
    }

    /// Hands the leadership over, if this node has it and another voter can take it.
    async fn step_down(&mut self, group: &Group) -> Result<(), String> {
        let peers = self.context.peer_facts.client().clone();
        let Ok(successor) = hand_over::find(&peers, group, Cause::Planned, None).await else {
            return Ok(());
        };
        if !self.may_hand_over(group.id) {
            return Ok(());
        }
        tracing::warn!(group = group.id.0, "this leader steps down because of damage");
        successor.take_over(&peers, group).await.map(drop).map_err(|why| why.to_string())
    }

    /// Asks a leader that keeps sending damaged snapshots to hand over.
    async fn replace_sender(&mut self, group: &Group, refused: RefusedCopy) -> Result<(), String> {
        let RefusedCopy { from, mut voters, count, at, applied } = refused;
        let findings = &self.context.repair.findings;
        let subject = Subject::Snapshot(group.id, from);
        findings.found(&subject, &"it does not have its own checksums");
        findings.blocked(&subject, "it was refused, and an intact one is awaited".to_owned());
        if group.store().applied() > applied {
            // Another leader still had the entries in its log.
            *group.state().damage.refused_copy.lock() = None;
            return Ok(());
        }
        let was_asked = self.handed_over.get(&group.id).is_some_and(|asked| *asked > at);
        if count < REFUSALS || was_asked || !self.may_hand_over(group.id) {
            return Ok(());
        }
        // The voters take turns, so that an intact one is reached.
        voters.retain(|id| *id != from && *id != self.context.node_id);
        voters.sort_by_key(|id| (*id < from, *id));
        let mut sender = self.node(from).ok_or("the sender's address is unknown")?;
        // The snapshot's list may be outdated, so in the end the leader chooses.
        for to in voters.into_iter().chain([ANY_VOTER]) {
            if to != ANY_VOTER && !self.is_up(to).await {
                continue;
            }
            let request = TransferLeaderRequest { group: group.id.0, to };
            let request = signed(&self.context, HAND_OVER_TIMEOUT, request);
            match sender.client.transfer_leader(request).await {
                Ok(_) => return Ok(()),
                Err(status) => {
                    tracing::info!(from, to, %status, "the leadership was not handed over")
                }
            }
        }
        Err(format!("node {from} keeps leading, although its snapshots are damaged"))
    }

    /// A node at its latest address. A replica without a state has no members list.
    fn node(&mut self, id: NodeId) -> Option<Node> {
        self.nodes.node(id, self.book.starts().newest(id)?.address.client)
    }

    async fn is_up(&mut self, id: NodeId) -> bool {
        let Some(mut node) = self.node(id) else { return false };
        node.client.status(signed(&self.context, HAND_OVER_TIMEOUT, StatusRequest {})).await.is_ok()
    }

    fn may_hand_over(&mut self, group: GroupId) -> bool {
        let is_due = self.handed_over.get(&group).is_none_or(|at| at.elapsed() >= HAND_OVER_EVERY);
        if is_due {
            self.handed_over.insert(group, runtime::now());
        }
        is_due
    }

    /// Closes the findings that have ended without a repairer.
    fn close_findings(&self) {
        let findings = &self.context.repair.findings;
        for subject in findings.open() {
            let Some(group) = subject.group() else { continue };
            let Some(replica) = self.context.replicas.running_one(group) else {
                let map = self.context.replicas.placement();
                let placed = map.as_ref().and_then(|map| map.group(group.0));
                if placed.is_some_and(|placed| placed.generation_on(self.context.node_id).is_none())
                {
                    findings.repaired(&subject, "the replica has left this node");
                }
                continue;
            };
            let is_waiting = replica.group().state().damage.refused_copy.lock().is_some();
            if matches!(subject, Subject::Snapshot(..)) && !is_waiting {
                findings.repaired(&subject, "it was refused, and an intact copy has arrived");
            }
        }
    }
}
