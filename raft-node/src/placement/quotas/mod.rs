//! Makes storage quotas count across groups, and across a principal's dependants.
//!
//! Each node measures its replicas. With placement, a leader also sends its group's figures to the
//! nodes that lack the group. Each leader then tells its own group what the other groups and the
//! dependants store, and apply enforces the sum. So appends never wait for another group, and a
//! principal can exceed its quota only by what is appended elsewhere while the figures travel.

mod figures;
mod limits;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_proto::raft::v1::{GroupStorage, PlacementCall};
use quorate_state_machine::{
    command::{Command, SetStoredElsewhere},
    split::{Phase, Share},
    types::{AccessRevision, GroupId},
    view::ViewError,
};
use tokio::sync::oneshot::{self, error::TryRecvError};

pub use self::figures::StorageByGroup;
use self::{figures::Totals, limits::Limits};
use super::Placement;
use crate::{
    peer::transport::PeerAddress,
    raft::group::{Group, Role},
    replicas::Replica,
    runtime::{self, Instant},
    write::proposer::Answer,
};

/// The pause between rounds while any principal has a quota, and while none has.
const WITH_QUOTAS: Duration = Duration::from_millis(20);
const WITHOUT_QUOTAS: Duration = Duration::from_millis(200);

/// With very many quotas or groups, a pause is this many times as long as the round before it.
const PAUSE_PER_WORK: u32 = 20;

/// A change is passed on at once if it exceeds what is left of the quota, divided by this.
const URGENT_DIVISOR: u64 = 16;

/// Smaller changes are passed on this often, because each costs an entry in every group.
const SETTLE_EVERY: Duration = Duration::from_secs(1);

/// A group's figures are sent at most this often.
const SEND_EVERY: Duration = Duration::from_millis(100);

/// Unchanged figures are sent this often, for the nodes that have missed them.
const RESEND_EVERY: Duration = Duration::from_secs(3);

struct Counter {
    node: Arc<Placement>,
    limits: Limits,
    /// When all changes were last passed on.
    settled: Instant,
    /// The totals of the previous round.
    totals: BTreeMap<String, u64>,
    sent: BTreeMap<GroupId, (Instant, Arc<GroupStorage>)>,
    /// A group has one proposal at a time, so that none pile up while it has no quorum.
    proposed: BTreeMap<GroupId, oneshot::Receiver<Answer>>,
}

/// Runs on every node. Never ends.
pub async fn run(node: Arc<Placement>) {
    let mut counter = Counter {
        node,
        limits: Limits::default(),
        settled: runtime::now(),
        totals: BTreeMap::new(),
        sent: BTreeMap::new(),
        proposed: BTreeMap::new(),
    };
    loop {
        let began = runtime::now();
        let replicas = &counter.node.replicas;
        let revision = replicas.first().group().state().access_revision();
        if revision > AccessRevision(0) {
            counter = runtime::blocking(move || {
                report(GroupId(0), counter.round(revision));
                counter
            })
            .await;
            counter.send();
        }
        let pause = if counter.limits.is_empty() { WITHOUT_QUOTAS } else { WITH_QUOTAS };
        runtime::sleep((began.elapsed() * PAUSE_PER_WORK).clamp(pause, SETTLE_EVERY)).await;
    }
}

fn report(group: GroupId, result: Result<(), ViewError>) {
    if let Err(error) = result {
        tracing::warn!(group = group.0, %error, "can't count what principals store");
    }
}

fn leads(group: &Group) -> bool {
    group.role() == Role::Leader
}

impl Counter {
    fn round(&mut self, revision: AccessRevision) -> Result<(), ViewError> {
        let has_groups = self.node.replicas.group_count() > 1;
        let has_new_limits = !self.limits.are_for(revision, has_groups);
        if has_new_limits {
            let (_, principals) = self.node.replicas.first().group().view()?.principals()?;
            self.limits = Limits::of(&principals, revision, has_groups);
        }
        let settles = has_new_limits || self.settled.elapsed() >= SETTLE_EVERY;
        if settles {
            self.settled = runtime::now();
        } else if self.limits.is_empty() {
            return Ok(());
        }
        let replicas = self.node.replicas.local();
        for replica in &replicas {
            report(replica.group().id, self.measure(replica.group(), has_new_limits));
        }
        let totals = self.node.storage.totals(&self.node.replicas.known);
        if settles || totals.bytes != self.totals || !self.proposed.is_empty() {
            self.proposed.retain(|_, answer| matches!(answer.try_recv(), Err(TryRecvError::Empty)));
            for replica in replicas.iter().filter(|replica| leads(replica.group())) {
                report(replica.group().id, self.propose(replica, &totals, settles));
            }
        }
        self.totals = totals.bytes;
        Ok(())
    }

    fn measure(&self, group: &Group, has_new_limits: bool) -> Result<(), ViewError> {
        let applied = group.watch_applied().borrow().index;
        let known = self.node.storage.of(group.id).map_or(0, |known| known.applied_index);
        if known >= applied.0 && !has_new_limits {
            return Ok(());
        }
        let view = group.view()?;
        // Until a split has ended, both groups store all logs.
        if view
            .share()
            .is_some_and(|share| matches!(share.phase, Phase::Divided | Phase::Releasing))
        {
            return Ok(());
        }
        let mut figures = GroupStorage {
            group: group.id.0,
            applied_index: view.applied().unwrap_or_default().index.0,
            latest_child: view.share().and_then(Share::latest_child).map_or(0, |child| child.0),
            ..GroupStorage::default()
        };
        for owner in self.limits.owners() {
            let bytes = view.stored_by(owner)?;
            figures.bytes.extend((bytes > 0).then(|| (owner.to_string(), bytes)));
        }
        self.node.storage.note(figures);
        Ok(())
    }

    /// Corrects what a group knows about the others. A later round repeats a proposal that fails.
    fn propose(
        &mut self,
        replica: &Replica,
        totals: &Totals,
        settles: bool,
    ) -> Result<(), ViewError> {
        let id = replica.group().id;
        let Some(own) = totals.groups.get(&id).filter(|_| !self.proposed.contains_key(&id)) else {
            return Ok(());
        };
        let mut known = replica.group().view()?.stored_elsewhere()?;
        let mut bytes = Vec::new();
        for (owner, limit) in self.limits.iter() {
            let total = limit.used(&totals.bytes);
            let new = total - own.bytes.get(owner.as_str()).copied().unwrap_or_default();
            let old = known.remove(owner).unwrap_or_default();
            let left = limit.bytes.saturating_sub(total);
            let tolerance = if settles { 0 } else { left / URGENT_DIVISOR };
            // A group that is not counted still stores its logs.
            if new.abs_diff(old) > tolerance && (new > old || totals.is_complete) {
                bytes.push((owner.clone(), new));
            }
        }
        // The remaining principals have lost their quotas.
        bytes.extend(known.into_keys().map(|owner| (owner, 0)));
        if !bytes.is_empty() {
            let command = Command::from(SetStoredElsewhere { bytes });
            if let Ok(permit) = self.node.admission.admit(command.encoded_len()) {
                self.proposed.insert(id, replica.proposer.submit(command, permit));
            }
        }
        Ok(())
    }

    /// Sends the figures of the groups that this node leads to the nodes that lack those groups.
    fn send(&mut self) {
        let replicas = &self.node.replicas;
        let Some(map) = replicas.placement().filter(|_| !self.limits.is_empty()) else { return };
        for group in replicas.local_groups().into_iter().filter(leads) {
            let Some(placed) = map.group(group.id.0) else { continue };
            let Some(figures) = self.node.storage.of(group.id) else { continue };
            let is_due = self.sent.get(&group.id).is_none_or(|(at, sent)| {
                let is_same =
                    sent.bytes == figures.bytes && sent.latest_child == figures.latest_child;
                at.elapsed() >= if is_same { RESEND_EVERY } else { SEND_EVERY }
            });
            if !is_due {
                continue;
            }
            let mut others = replicas.first().group().members().nodes;
            others.retain(|id, _| *id != group.node_id() && placed.replica_on(*id).is_none());
            for (node_id, member) in others {
                let client = self.node.client.clone();
                let to = PeerAddress { node_id, address: member.address.peer };
                let call =
                    PlacementCall { storage: Some((*figures).clone()), ..PlacementCall::default() };
                runtime::spawn(async move {
                    if let Err(error) = client.placement(&to, call, SETTLE_EVERY).await {
                        tracing::debug!(node_id, %error, "it gets the stored bytes the next time");
                    }
                });
            }
            self.sent.insert(group.id, (runtime::now(), figures));
        }
    }
}
