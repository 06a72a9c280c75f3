//! Notices that this node is too busy to make or answer checks, so that their failures don't count.
//!
//! The load would follow the leadership. And anybody who reaches a port could cause elections, by
//! using up its connections or threads.

use crate::{
    fitness::path::{TICK, TICKS_PER_S},
    runtime::{self, Edge, Instant, Task},
};

/// How long one sign of overload counts.
const LASTS_TICKS: u32 = 3 * TICKS_PER_S;

pub(super) struct Overload {
    edge: Edge,
    /// An empty task, which waits for the same threads as the clients' calls.
    marker: Option<Task<()>>,
    turned_away: u64,
    ticks_left: u32,
    /// Ticks run on the thread that calls and answers peers.
    last_tick: Instant,
}

impl Overload {
    pub(super) fn new(edge: Edge) -> Self {
        Self { edge, marker: None, turned_away: 0, ticks_left: 0, last_tick: runtime::now() }
    }

    /// Returns whether the node is overloaded. `turned_away` counts all connections for which its
    /// ports had no capacity.
    pub(super) fn tick(&mut self, turned_away: u64) -> bool {
        let is_late = self.marker.as_ref().is_some_and(|marker| !marker.is_finished());
        if !is_late {
            // A new task may run early, but one that yields goes to the end of the queue.
            self.marker = Some(self.edge.spawn(tokio::task::yield_now()));
        }
        let missed_tick =
            std::mem::replace(&mut self.last_tick, runtime::now()).elapsed() > TICK * 2;
        let is_full = std::mem::replace(&mut self.turned_away, turned_away) < turned_away;
        self.ticks_left = if is_late || missed_tick || is_full {
            LASTS_TICKS
        } else {
            self.ticks_left.saturating_sub(1)
        };
        self.ticks_left > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn busy_threads_and_full_ports_are_overload_for_a_few_seconds() {
        let mut overload = Overload::new(Edge::new(tokio::runtime::Handle::current()));
        assert!(!overload.tick(0));
        assert!(overload.tick(0), "the only thread was busy with this test");
        for tick in 1..=LASTS_TICKS {
            runtime::sleep(TICK).await;
            assert_eq!(overload.tick(0), tick < LASTS_TICKS);
        }
        runtime::sleep(TICK).await;
        assert!(overload.tick(1));

        let mut delayed = Overload::new(overload.edge);
        runtime::sleep(TICK * 3).await;
        assert!(delayed.tick(0));
    }
}
