//! Decides whether this node fails to commit the entries of one group, for a reason that no check finds.
//!
//! Nothing shows a follower that such a fault has ended, so the finding expires instead.

use quorate_state_machine::types::LogIndex;

use super::path::TICKS_PER_S;

/// Longer than the checks of paths and disks take, because they name the cause.
const STALLED_AFTER_TICKS: u32 = 8 * TICKS_PER_S;

/// How long the first, the second and each later lost leadership count against the node. A preferred
/// zone gets its groups back after that time, which stops them again if the fault lasts.
const REMEMBERED_S: [u32; 3] = [60, 4 * 60, 16 * 60];

/// While another leader stalls too, a finding lasts this many times as long. The fault is probably
/// shared, but it may also have moved.
const SHARED_FACTOR: u32 = 10;

/// How far a leader's entries have come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    pub committed: LogIndex,
    /// The committed entries that the voters lack, in total. A majority may have to catch up first.
    pub lag: u64,
}

/// What is known about the reason why entries wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    Unexplained,
    /// They are advancing on the lines to a majority. Checks would only take bandwidth from them.
    SlowLines,
    /// Any other known reason.
    Explained,
}

/// The state of the group at one tick.
#[derive(Clone, Copy, Debug)]
pub enum Seen {
    /// This node leads, and has committed all its entries.
    Idle,
    /// This node leads, and entries wait.
    Waiting { at: Position, delay: Delay },
    /// This node does not lead.
    Following { leader_stalls: bool },
}

#[derive(Debug, Default)]
pub struct Commits {
    /// Set while entries wait.
    position: Option<Position>,
    is_overdue: bool,
    unexplained_ticks: u32,
    lost_leaderships: usize,
    /// The time until the finding expires, in ticks multiplied by [`SHARED_FACTOR`].
    memory: u32,
}

impl Commits {
    pub fn tick(&mut self, seen: Seen) {
        let before = self.position.take();
        self.is_overdue = false;
        match seen {
            Seen::Idle => {
                self.unexplained_ticks = 0;
                self.memory = 0;
            }
            Seen::Waiting { at, delay } => {
                self.position = Some(at);
                let Some(before) = before else { return };
                self.is_overdue = before.committed == at.committed && delay != Delay::SlowLines;
                if before != at {
                    self.unexplained_ticks = 0;
                    self.memory = 0;
                } else if delay == Delay::Unexplained {
                    self.unexplained_ticks = self.unexplained_ticks.saturating_add(1);
                }
            }
            Seen::Following { leader_stalls } => {
                if self.is_stalled() {
                    let seconds = REMEMBERED_S[self.lost_leaderships.min(REMEMBERED_S.len() - 1)];
                    self.memory = seconds * TICKS_PER_S * SHARED_FACTOR;
                    self.lost_leaderships += 1;
                }
                self.unexplained_ticks = 0;
                let elapsed = if leader_stalls { 1 } else { SHARED_FACTOR };
                self.memory = self.memory.saturating_sub(elapsed);
            }
        }
    }

    /// Whether nothing was committed since the previous tick, although entries waited, and slow lines
    /// don't explain that.
    #[must_use]
    pub fn is_overdue(&self) -> bool {
        self.is_overdue
    }

    /// Whether this node leads, and fails.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.unexplained_ticks >= STALLED_AFTER_TICKS
    }

    /// Whether it fails, or did when it last led.
    #[must_use]
    pub fn has_stalled_lately(&self) -> bool {
        self.is_stalled() || self.memory > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn waiting(committed: u64, lag: u64, delay: Delay) -> Seen {
        Seen::Waiting { at: Position { committed: LogIndex(committed), lag }, delay }
    }

    /// Whether there is a finding after this many seconds in one state.
    fn after(commits: &mut Commits, seconds: u32, seen: Seen) -> bool {
        (0..seconds * TICKS_PER_S).for_each(|_| commits.tick(seen));
        commits.has_stalled_lately()
    }

    #[test]
    fn only_an_unexplained_lack_of_any_progress_is_a_stall() {
        let commits = &mut Commits::default();
        assert!(!after(commits, 600, waiting(1, 9, Delay::Explained)), "overload");
        assert!(!after(commits, 7, waiting(2, 9, Delay::Unexplained)), "slow commits");
        assert!(!after(commits, 7, waiting(2, 8, Delay::Unexplained)), "a voter catches up");
        assert!(after(commits, 2, waiting(2, 8, Delay::Unexplained)));
        assert!(!after(commits, 1, waiting(3, 8, Delay::Unexplained)), "a commit ends it");
    }

    #[test]
    fn entries_on_slow_lines_start_no_checks() {
        let commits = &mut Commits::default();
        assert!(!after(commits, 600, waiting(1, 0, Delay::SlowLines)));
        assert!(!commits.is_overdue());
        commits.tick(waiting(1, 0, Delay::Explained));
        assert!(commits.is_overdue());
    }

    #[test]
    fn a_stall_counts_for_longer_if_it_recurs_or_is_shared() {
        let commits = &mut Commits::default();
        for (leader_stalls, seconds) in [(false, 60), (true, 2400), (false, 960), (false, 960)] {
            assert!(after(commits, 9, waiting(1, 0, Delay::Unexplained)));
            assert!(after(commits, seconds - 1, Seen::Following { leader_stalls }), "{seconds}");
            assert!(!commits.is_stalled());
            assert!(!after(commits, 1, Seen::Following { leader_stalls }), "{seconds}");
        }
    }
}
