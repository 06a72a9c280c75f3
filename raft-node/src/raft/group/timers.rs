//! Sends a leader's heartbeats, and decides whether the core's election timer runs.
//!
//! openraft would time the heartbeats of each group separately. Here those of all groups go out together, and share
//! their system calls, which are most of the work of an idle node.

use openraft::ServerState;

use super::Group;
use crate::{raft::settings::Timing, runtime};

/// Reasons for this node not to start elections.
#[derive(Default)]
pub(super) struct Restraints {
    stands_back: bool,
    is_stuck: bool,
    /// The number of [`HandingOver`] guards.
    hand_overs: u32,
}

/// Keeps this node from starting elections until it is dropped.
pub(crate) struct HandingOver<'a> {
    group: &'a Group,
    /// No other hand-over of the group was in progress.
    pub is_first: bool,
}

impl Drop for HandingOver<'_> {
    fn drop(&mut self) {
        self.group.restraints.lock().hand_overs -= 1;
        self.group.switch_elections();
    }
}

impl Group {
    /// Sends heartbeats while this node leads, and lets it start elections while it may. The core has to be started
    /// without `enable_tick`. Ends with the core.
    pub async fn keep_time(self, timing: Timing) {
        let mut changes = self.changes.clone();
        loop {
            let leads = changes.borrow_and_update().state == ServerState::Leader;
            self.switch_elections();
            let has_stopped = if leads {
                let sent = self.raft.trigger().heartbeat().await;
                let interval = timing.offer_interval(self.quorum_ack_age());
                let changed = runtime::timeout(runtime::until_beat(interval), changes.changed());
                sent.is_err() || matches!(changed.await, Ok(Err(_)))
            } else {
                changes.changed().await.is_err()
            };
            if has_stopped {
                return;
            }
        }
    }

    /// Whether this node may start elections. It votes for others either way.
    pub fn stand_for_election(&self, may: bool) {
        self.restraints.lock().stands_back = !may;
        self.switch_elections();
    }

    /// A replica that can't write, send or apply its entries starts no elections.
    pub fn set_stuck(&self, is_stuck: bool) {
        let was_stuck = std::mem::replace(&mut self.restraints.lock().is_stuck, is_stuck);
        if was_stuck != is_stuck {
            self.switch_elections();
        }
    }

    /// A leader whose transfer takes longer than an election timeout stands for election again. That is wrong while
    /// the caller keeps trying to hand the group over, because this node may be about to stop.
    pub(crate) fn handing_over(&self) -> HandingOver<'_> {
        let mut restraints = self.restraints.lock();
        let is_first = restraints.hand_overs == 0;
        restraints.hand_overs += 1;
        drop(restraints);
        self.switch_elections();
        HandingOver { group: self, is_first }
    }

    /// Whether nothing keeps this node from starting elections.
    pub(super) fn may_stand(&self) -> bool {
        self.raft.runtime_config().is_elect_enabled()
    }

    fn switch_elections(&self) {
        // The lock is held to the end, so that an older decision never overwrites a newer one.
        let restraints = self.restraints.lock();
        let enabled = !restraints.stands_back
            && !restraints.is_stuck
            && restraints.hand_overs == 0
            && !self.may_be_mistaken();
        let switches = self.raft.runtime_config();
        // Setting the switch wakes the core.
        if switches.is_elect_enabled() != enabled {
            switches.elect(enabled);
        }
    }
}
