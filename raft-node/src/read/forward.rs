//! Limits for reads that a replica forwards to leaders, so that a stale replica does not move its
//! whole load to the leader at the worst moment.
//!
//! There are two: a maximum of forwarded reads at a time, and a circuit breaker for each leader.
//! The breaker opens after several failures in a row, and lets a single read through after a while.
//! Each leader has its own, because groups have different leaders and a dead leader gets a
//! successor.
//!
//! Pure: the clock is passed in.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::{clock::BootInstant, member::NodeId};

/// Maximum number of reads that one node forwards concurrently.
pub const MAX_FORWARDED: usize = 64;

/// Failures in a row that open a breaker.
const FAILURES: u32 = 5;

/// How long a breaker stays open before one read may try again.
const OPEN: Duration = Duration::from_secs(1);

/// The breaker of a leader that got no read for this long is forgotten.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Why a read is not forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotForwarded {
    /// Too many reads are being forwarded.
    Budget,
    /// The last forwarded reads failed.
    Open,
}

#[derive(Debug)]
struct Breaker {
    /// The last time a read was to be forwarded.
    last_used: BootInstant,
    failures: u32,
    opened: Option<BootInstant>,
    /// One read is trying the leader again.
    trying: bool,
}

impl Breaker {
    fn closed(now: BootInstant) -> Self {
        Self { last_used: now, failures: 0, opened: None, trying: false }
    }
}

type Breakers = Arc<Mutex<BTreeMap<NodeId, Breaker>>>;

/// The limits. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ForwardLimits {
    budget: Arc<Semaphore>,
    breakers: Breakers,
}

/// Permission to forward one read. [`Self::succeeded`] or [`Self::failed`] reports the result.
#[derive(Debug)]
pub struct ForwardPermit {
    _budget: OwnedSemaphorePermit,
    breakers: Breakers,
    leader: NodeId,
    reported: bool,
}

impl Default for ForwardLimits {
    fn default() -> Self {
        Self { budget: Arc::new(Semaphore::new(MAX_FORWARDED)), breakers: Arc::default() }
    }
}

impl ForwardLimits {
    /// Permission to forward a read to `leader` now.
    ///
    /// # Errors
    /// [`NotForwarded`].
    pub fn begin(&self, leader: NodeId, now: BootInstant) -> Result<ForwardPermit, NotForwarded> {
        let permit = self.budget.clone().try_acquire_owned().map_err(|_| NotForwarded::Budget)?;
        let mut breakers = self.breakers.lock();
        breakers.retain(|_, breaker| now.since(breaker.last_used) < REMEMBERED);
        if let Some(breaker) = breakers.get_mut(&leader) {
            breaker.last_used = now;
            if let Some(opened) = breaker.opened {
                if breaker.trying || now.since(opened) < OPEN {
                    return Err(NotForwarded::Open);
                }
                breaker.trying = true;
            }
        }
        drop(breakers);
        Ok(ForwardPermit {
            _budget: permit,
            breakers: self.breakers.clone(),
            leader,
            reported: false,
        })
    }

    /// Is any breaker open?
    #[must_use]
    pub fn is_open(&self) -> bool {
        let breakers = self.breakers.lock();
        breakers.values().any(|breaker| breaker.opened.is_some())
    }

    /// Reads that are being forwarded.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        MAX_FORWARDED - self.budget.available_permits()
    }
}

impl ForwardPermit {
    /// The leader answered. A refusal counts as an answer.
    pub fn succeeded(mut self) {
        self.reported = true;
        self.breakers.lock().remove(&self.leader);
    }

    /// The leader did not answer.
    pub fn failed(mut self, now: BootInstant) {
        self.reported = true;
        let mut breakers = self.breakers.lock();
        let breaker = breakers.entry(self.leader).or_insert_with(|| Breaker::closed(now));
        breaker.trying = false;
        breaker.failures += 1;
        if breaker.failures >= FAILURES {
            breaker.opened = Some(now);
        }
    }
}

impl Drop for ForwardPermit {
    /// If the caller went away, nothing is known about the leader.
    fn drop(&mut self) {
        if !self.reported {
            let mut breakers = self.breakers.lock();
            if let Some(breaker) = breakers.get_mut(&self.leader) {
                breaker.trying = false;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> BootInstant {
        BootInstant::at(Duration::from_millis(ms))
    }

    #[test]
    fn the_number_of_forwarded_reads_is_limited() {
        let limits = ForwardLimits::default();
        let held: Vec<_> = (0..MAX_FORWARDED).map(|_| limits.begin(1, at(0)).unwrap()).collect();
        assert_eq!(limits.begin(1, at(0)).unwrap_err(), NotForwarded::Budget);
        assert_eq!(limits.in_flight(), MAX_FORWARDED);
        drop(held);
        assert!(limits.begin(1, at(0)).is_ok());
    }

    #[test]
    fn failures_in_a_row_open_the_breaker_and_one_read_tries_again() {
        let limits = ForwardLimits::default();
        for _ in 0..FAILURES - 1 {
            limits.begin(1, at(0)).unwrap().failed(at(0));
        }
        limits.begin(1, at(0)).unwrap().succeeded();
        for n in 0..FAILURES {
            assert!(!limits.is_open(), "a success starts the count again ({n})");
            limits.begin(1, at(10)).unwrap().failed(at(10));
        }
        assert_eq!(limits.begin(1, at(1009)).unwrap_err(), NotForwarded::Open);
        let probe = limits.begin(1, at(1010)).unwrap();
        assert_eq!(limits.begin(1, at(1010)).unwrap_err(), NotForwarded::Open, "only one");
        probe.failed(at(1010));
        assert_eq!(limits.begin(1, at(1500)).unwrap_err(), NotForwarded::Open);
        limits.begin(1, at(2010)).unwrap().succeeded();
        assert!(limits.begin(1, at(2010)).is_ok());
    }

    #[test]
    fn the_breaker_of_one_leader_does_not_stop_reads_to_another() {
        let limits = ForwardLimits::default();
        (0..FAILURES).for_each(|_| limits.begin(1, at(0)).unwrap().failed(at(0)));
        assert_eq!(limits.begin(1, at(10)).unwrap_err(), NotForwarded::Open);
        let successor = limits.begin(2, at(10)).unwrap();
        successor.succeeded();
        assert!(limits.is_open(), "another leader answered");
        assert_eq!(limits.begin(1, at(10)).unwrap_err(), NotForwarded::Open);
        limits.begin(2, at(60_010)).unwrap().succeeded();
        assert!(!limits.is_open(), "unused breakers are forgotten after a minute");
    }

    #[test]
    fn a_caller_that_goes_away_does_not_block_the_next_try() {
        let limits = ForwardLimits::default();
        (0..FAILURES).for_each(|_| limits.begin(1, at(0)).unwrap().failed(at(0)));
        drop(limits.begin(1, at(1000)).unwrap());
        assert!(limits.begin(1, at(1000)).is_ok());
    }
}
