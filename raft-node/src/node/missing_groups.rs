//! Which of a node's groups have lost their majority, so that its health checks can leave them out.
//!
//! No other node serves such a group any better, and a load balancer that dropped all its replicas
//! would stop their other groups too. A node that is cut off has no working group, and gets no such
//! exception.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use quorate_state_machine::types::{GroupId, LogIndex};

use super::readiness;
use crate::{
    api::context::Context,
    member::NodeId,
    runtime::{self, Instant},
};

/// When each group was last found missing.
#[derive(Default)]
pub(super) struct MissingGroups(Mutex<BTreeMap<GroupId, Instant>>);

impl MissingGroups {
    /// The groups that have no working leader because too many of their voters are `silent`. Empty unless
    /// this node can serve another group.
    pub(super) fn find(
        &self,
        context: &Context,
        silent: &[NodeId],
        max_contact_age: Duration,
    ) -> Vec<GroupId> {
        let replicas = &context.replicas;
        // Without placement, all groups have the same voters.
        if replicas.placement().is_none() || !context.access.has_usable_rules(context) {
            return Vec::new();
        }
        let mut missing = Vec::new();
        let mut serves_another = false;
        for replica in replicas.expected().into_iter().filter_map(|id| replicas.get(id).ok()) {
            let vitals = replica.group().vitals();
            let contact_age = replica.contact.age();
            let down = vitals.voters.iter().filter(|voter| silent.contains(voter)).count();
            let lacks_voters = down > 0 && 2 * down >= vitals.voters.len();
            let has_leader =
                readiness::check(&vitals, context.node_id, contact_age, max_contact_age).is_ok();
            // A leader that has lost its majority keeps calling its followers, but confirms nothing.
            let is_confirmed = || {
                let newest_proof_age = replica.reader.freshness().age(LogIndex(u64::MAX));
                newest_proof_age.is_some_and(|age| age <= max_contact_age)
            };
            if has_leader && (!lacks_voters || is_confirmed()) {
                serves_another = true;
            } else if lacks_voters && vitals.stopped.is_none() {
                missing.push(replica.group().id);
            }
        }
        if !serves_another {
            return Vec::new();
        }
        self.0.lock().extend(missing.iter().map(|group| (*group, runtime::now())));
        missing
    }

    /// Whether the group was found missing within this time.
    pub(super) fn was_missing(&self, group: GroupId, within: Duration) -> bool {
        self.0.lock().get(&group).is_some_and(|at| at.elapsed() < within)
    }
}
