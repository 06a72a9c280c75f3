//! Keeps replicas from before a restore from forming a majority, until their node has the new map.
//!
//! A node that was down or paused may have missed a restore. So its replicas answer their peers only
//! after a recent check (`placement::restores`). Every election, commit and proof needs such an answer.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::RwLock;
use quorate_proto::admin::v1::GroupRestore;

use super::handler::HandlerError;
use crate::{
    member::ReplicaId,
    runtime::{self, Instant},
};

/// How long a check counts. A group is restored only without nodes that were silent for longer.
pub const VALID_FOR: Duration = Duration::from_secs(10);

/// How long a call waits for a check. Waiting calls would fill the control lane.
const WAIT: Duration = Duration::from_millis(500);
const POLL: Duration = Duration::from_millis(10);

/// What this node has heard of restores.
#[derive(Debug, Default)]
pub struct KnownRestores(RwLock<Known>);

#[derive(Debug, Default)]
struct Known {
    /// For each restored group, the lowest generation that may run.
    generations: BTreeMap<u32, u64>,
    /// `None` while no group of this cluster can be restored.
    valid_until: Option<Instant>,
}

impl KnownRestores {
    pub fn learn(&self, restores: &[GroupRestore]) {
        let mut known = self.0.write();
        for restore in restores {
            let lowest = known.generations.entry(restore.group).or_default();
            *lowest = restore.generation.max(*lowest);
        }
    }

    /// From now on, replicas answer only after a recent check.
    pub fn require_checks(&self) {
        self.0.write().valid_until.get_or_insert_with(runtime::now);
    }

    /// Notes a complete check.
    pub fn checked(&self, began: Instant) {
        self.0.write().valid_until = Some(began + VALID_FOR);
    }

    /// Replicas need no check, because the cluster can't restore a group.
    pub fn need_no_check(&self) {
        self.0.write().valid_until = None;
    }

    fn is_valid(&self) -> bool {
        self.0.read().valid_until.is_none_or(|until| runtime::now() < until)
    }
}

/// Decides for one replica.
#[derive(Clone)]
pub struct RestoreGuard {
    pub known: Arc<KnownRestores>,
    pub replica: ReplicaId,
}

impl RestoreGuard {
    /// Waits briefly for a check if there is no recent one.
    ///
    /// # Errors
    /// The replica must not answer.
    pub(super) async fn admit(&self) -> Result<(), HandlerError> {
        let ReplicaId { group, generation } = self.replica;
        let mut waited = Duration::ZERO;
        while group.0 != 0 && !self.known.is_valid() {
            if waited >= WAIT {
                return Err(HandlerError("it is checking for restored groups".to_owned()));
            }
            Box::pin(runtime::sleep(POLL)).await;
            waited += POLL;
        }
        if self.known.0.read().generations.get(&group.0).is_some_and(|lowest| generation < *lowest)
        {
            return Err(HandlerError("its replica is from before a restore".to_owned()));
        }
        Ok(())
    }
}
