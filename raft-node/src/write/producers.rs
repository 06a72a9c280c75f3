//! Removes the rows of expired producers and idempotency keys, also in idle logs and in copies. The leader finds them
//! once an hour (`quorate_state_machine::producers::Sweep`), and apply checks that each has expired.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    command::{Command, ExpireProducers},
    limits::EXPIRED_PRODUCERS,
    producers::Sweep,
    view::ViewError,
};

use super::{
    admission::{Admission, DiskAdmission},
    chores::Chore,
    proposer::Proposer,
    stamps::Stamps,
};
use crate::{
    raft::group::{Group, Role},
    runtime::{self, Instant},
};

/// Time between checks whether another hour of producers has expired.
const EVERY: Duration = Duration::from_secs(5);

/// The pause after a portion that was not admitted.
const BACKOFF: Duration = Duration::from_millis(100);

/// Portions double whenever expired producers have been left for this long.
const DOUBLING: Duration = Duration::from_secs(120);

/// The largest portion has more producers than an entry has appends.
const MAX_DOUBLINGS: u64 = 6;

/// How many producers are proposed together. Appends wait while those are removed, so portions begin small. They grow
/// for as long as appends leave more rows than they remove.
fn portion(behind: Duration) -> usize {
    EXPIRED_PRODUCERS << (behind.as_secs() / DOUBLING.as_secs()).min(MAX_DOUBLINGS)
}

/// Removes a group's expired producers while this node leads it.
pub struct Sweeper {
    pub group: Group,
    pub proposer: Proposer,
    pub admission: Admission,
    pub disk: DiskAdmission,
    pub stamps: Arc<Stamps>,
}

/// What the last sweep has found.
#[derive(Clone, Copy)]
enum Found {
    Unknown,
    /// No producer is in a bucket below this one.
    Nothing(u64),
    /// Every sweep since this moment has found some. A step may fail, so another sweep follows.
    Expired(Instant),
}

impl Sweeper {
    /// Runs until the group's core stops.
    pub async fn run(self) {
        let mut found = Found::Unknown;
        while self.group.vitals().stopped.is_none() {
            match self.sweep(found).await {
                Ok(latest) => found = latest,
                Err(error) => {
                    let group = self.group.id.0;
                    tracing::error!(group, %error, "can't read which producers have expired");
                }
            }
            runtime::next_beat(EVERY).await;
        }
    }

    async fn sweep(&self, last: Found) -> Result<Found, ViewError> {
        if self.group.role() != Role::Leader {
            return Ok(Found::Unknown);
        }
        let Some(mut sweep) = Sweep::begin(&self.group.view()?, self.stamps.now()) else {
            return Ok(Found::Unknown);
        };
        let since = match last {
            Found::Nothing(bucket) if bucket == sweep.live_bucket() => return Ok(last),
            Found::Expired(since) => since,
            Found::Nothing(_) | Found::Unknown => runtime::now(),
        };
        let mut found = Found::Nothing(sweep.live_bucket());
        while self.group.role() == Role::Leader {
            let view = self.group.view()?;
            let producers = portion(since.elapsed());
            let search = move || sweep.next_steps(&view, producers).map(|steps| (steps, sweep));
            let steps;
            (steps, sweep) = runtime::blocking(search).await?;
            if steps.is_empty() {
                return Ok(found);
            }
            found = Found::Expired(since);
            self.propose(steps).await;
        }
        Ok(Found::Unknown)
    }

    async fn propose(&self, steps: Vec<ExpireProducers>) {
        let mut proposed = Vec::new();
        for command in steps.into_iter().map(Command::from) {
            let has_space = self.disk.check(&self.group).is_ok()
                || self.disk.admit_deletions(&self.group, command.encoded_len() as u64);
            if has_space {
                proposed.extend(Chore::Producers.submit(command, &self.proposer, &self.admission));
            }
        }
        if proposed.is_empty() {
            runtime::sleep(BACKOFF).await;
        }
        for step in proposed {
            step.accepted().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_that_lasts_reaches_its_largest_portions_well_within_its_hour() {
        let after = |minutes: u64| portion(Duration::from_secs(60 * minutes));
        assert_eq!([0, 1, 2, 12, 100_000].map(after), [512, 512, 1024, 32_768, 32_768]);
    }
}
