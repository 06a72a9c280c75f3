//! Runs with fixed faults, for sequences that would seldom be drawn. In all of them, clients read with a
//! staleness bound from five nodes meanwhile.

use anyhow::{Context as _, Result};

use super::options::Options;
use crate::{
    plan::schedule::Schedule,
    workload::kinds::{Clients, Workload},
    world::topology::Topology,
};

/// A run with fixed faults.
#[derive(Debug)]
pub struct Scenario {
    /// Its name for `--scenario`.
    pub name: &'static str,
    /// What happens.
    pub what: &'static str,
    schedule: &'static str,
}

macro_rules! scenarios {
    ($($name:literal: $what:literal,)*) => {
        /// All of them.
        pub const ALL: &[Scenario] = &[$(Scenario {
            name: $name,
            what: $what,
            schedule: include_str!(concat!("../../scenarios/", $name, ".json")),
        },)*];
    };
}

scenarios! {
    "aside": "The old leader and a follower are cut off from the majority, in one direction more than in the other.",
    "stopped": "A follower, then the leader, is paused for ten seconds, between a probe and its answer.",
    "killed": "The leader is killed, then a minority, then all nodes.",
    "apply-stalled": "A node's threads for consensus and apply are paused while it goes on answering reads.",
    "snapshot-installed": "A follower needs entries that are purged, and installs a snapshot while it serves reads.",
    "clocks": "Wall clocks jump by an hour forward and back, then all clocks of a node run fast.",
}

impl Scenario {
    /// The scenario with this name.
    ///
    /// # Errors
    /// There is none.
    pub fn named(name: &str) -> Result<&'static Self> {
        ALL.iter().find(|scenario| scenario.name == name).with_context(|| {
            let names: Vec<_> = ALL.iter().map(|scenario| scenario.name).collect();
            format!("there is no scenario {name:?}; the scenarios are {}", names.join(", "))
        })
    }

    /// Its faults.
    ///
    /// # Errors
    /// Its file is not a schedule.
    pub fn schedule(&self) -> Result<Schedule> {
        serde_json::from_str(self.schedule)
            .with_context(|| format!("the schedule of scenario {}", self.name))
    }

    /// The options of its run; those that it does not fix are from `common`.
    #[must_use]
    pub fn options(&self, common: &Options) -> Options {
        Options {
            clients: Clients::of(&[Workload::FollowerRead], 200),
            scenario: Some(self.name.to_owned()),
            topology: Topology { nodes: 5, ..Topology::default() },
            time_limit: 25,

            ..common.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The least time of load after the last fault, as in drawn schedules.
    const QUIET_MS: u64 = 2_000;

    #[test]
    fn each_is_a_schedule_within_its_time() {
        for scenario in ALL {
            let windows = scenario.schedule().unwrap().windows;
            assert!(!windows.is_empty(), "{}", scenario.name);
            let time = scenario.options(&Options::default()).time_limit * 1000;
            let mut free_from = 0;
            for window in windows {
                assert!(window.at_ms > free_from, "{}: faults overlap", scenario.name);
                free_from = window.at_ms + window.for_ms;
            }
            assert!(free_from + QUIET_MS <= time, "{}: too long", scenario.name);
        }
        assert!(Scenario::named("aside").is_ok() && Scenario::named("earthquake").is_err());
    }
}
