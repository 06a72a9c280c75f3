//! Wakes the core only when one of its timers can be due.
//!
//! openraft ticks several times per heartbeat, which would be most of the work of an idle node. A tick does two
//! things: a leader sends heartbeats, and other nodes check their election timeout. Neither affects safety.

use std::time::Duration;

use openraft::{ServerState, async_runtime::WatchReceiver};

use super::Group;
use crate::{raft::settings::Timing, runtime};

impl Group {
    /// Sends heartbeats while this node leads, and turns ticks on while it hears no leader. `silence` returns the
    /// time since the leader's last message. Ends with the core.
    pub async fn keep_time(self, timing: Timing, silence: impl Fn() -> Option<Duration>) {
        let heartbeat = Duration::from_millis(timing.heartbeat_ms);
        let earliest_election = Duration::from_millis(timing.election_min_ms);
        let mut changes = self.raft.server_metrics();
        loop {
            let state = changes.borrow_and_update().state;
            let nothing_due_for = match state {
                // The heartbeats of all groups go out together, and share their system calls.
                ServerState::Leader => Some(runtime::until_beat(heartbeat)),
                ServerState::Follower | ServerState::Learner => silence()
                    .filter(|silence| *silence < earliest_election)
                    .map(|silence| earliest_election - silence),
                ServerState::Candidate | ServerState::Shutdown => None,
            };
            self.raft.runtime_config().tick(nothing_due_for.is_none() && !self.may_be_mistaken());
            if state == ServerState::Leader && self.raft.trigger().heartbeat().await.is_err() {
                return;
            }
            let pause = nothing_due_for.unwrap_or(heartbeat);
            if let Ok(Err(_)) = runtime::timeout(pause, changes.changed()).await {
                return;
            }
        }
    }
}
