//! What one group owes the bystander.

use std::{collections::BTreeMap, fmt, time::Duration};

use quorate_jepsen_core::ids::Node;

use super::{
    control::Tick,
    stopwatch::{Reading, Stopwatch},
};
use crate::{checks::outage, finding::Finding};

/// A group with a healthy majority serves within this time.
const SERVED_WITHIN: Duration = Duration::from_secs(10);

/// The longest wait that another tenant, or another group's outage, may cause.
const LONGEST_STALL: Duration = Duration::from_secs(2);

/// A gateway may have to wait for its lease after an outage.
const GATEWAY_LEASE: Duration = Duration::from_secs(6);

/// Placement may move a leadership once, to balance the remaining nodes.
const MOST_LATE_LEADERS: usize = 1;

/// How the bystander calls a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Way {
    /// A digest marker is committed like an append, but also in a group without logs.
    Marker,
    Sdk,
    Kafka,
    /// The requests for all groups take turns, as they do on one connection of a Kafka client.
    SharedKafka,
}

impl Way {
    pub(super) fn is_kafka(self) -> bool {
        matches!(self, Self::Kafka | Self::SharedKafka)
    }
}

impl fmt::Display for Way {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Marker => "its leader",
            Self::Sdk => "the SDK",
            Self::Kafka => "Kafka",
            Self::SharedKafka => "a Kafka client that uses all groups",
        })
    }
}

/// Whether a call has succeeded since the last observation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Served {
    Yes,
    /// With the last error.
    No(String),
}

/// One observation of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Seen {
    /// The ways that are in use.
    pub served: BTreeMap<Way, Served>,
    /// Whether the faults leave it a healthy, connected majority.
    pub has_majority: bool,
    /// The healthy nodes of its site. They change when a fault begins or ends.
    pub healthy: Vec<Node>,
    /// The term of its leader, if it has one.
    pub term: Option<u64>,
    pub has_neighbour: bool,
    /// Another group is down, but this one has a healthy leader.
    pub is_spared: bool,
    pub must_keep_leader: bool,
    pub has_outage_alarm: bool,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Broken(Finding),
    /// A limit has passed, but not by the control's clock.
    Unknown(String),
    /// The group has failed for so long that the status has to show it.
    StatusIsDue,
}

#[derive(Debug, Default)]
pub(super) struct Judge {
    healthy: Vec<Node>,
    term: Option<u64>,
    outages: BTreeMap<Way, Stopwatch>,
    stalls: BTreeMap<Way, Stopwatch>,
    unserved: Stopwatch,
    false_alarm: Stopwatch,
    settling: Stopwatch,
    since_settled: Tick,
    late_leaders: usize,
}

impl Judge {
    pub(super) fn is_waiting(&self) -> bool {
        self.outages.values().any(Stopwatch::is_running)
    }

    /// Unless the run `is_timed`, only lasting failures count.
    pub(super) fn observe(&mut self, seen: &Seen, tick: Tick, is_timed: bool) -> Vec<Outcome> {
        let limit = if is_timed { SERVED_WITHIN } else { outage::LIMIT };
        let is_owed = seen.has_majority && self.healthy == seen.healthy;
        let is_spared = seen.is_spared && seen.term == self.term;
        let is_shielded = is_timed && (seen.has_neighbour || is_spared);
        let mut outcomes = Vec::new();
        let mut report = |reading, name, what| match reading {
            Reading::Exceeded => outcomes.push(Outcome::Broken(Finding { name, what })),
            Reading::Doubtful if is_timed => outcomes.push(Outcome::Unknown(what)),
            _ => {}
        };

        for way in [Way::Marker, Way::Sdk, Way::Kafka, Way::SharedKafka] {
            let (waits, why) = match seen.served.get(&way) {
                Some(Served::No(why)) => (is_owed, format!(" ({why})")),
                _ => (false, String::new()),
            };
            let limit = if way.is_kafka() { limit + GATEWAY_LEASE } else { limit };
            let outage = self.outages.entry(way).or_default().observe(waits, tick, limit);
            let what = format!("has a healthy majority, but served nothing through {way}");
            report(outage, "no-progress", format!("{what} for {limit:?}{why}"));

            // A shared client waits until its gateway has found out that another group is missing.
            let is_stalled = waits && is_shielded && matches!(way, Way::Sdk | Way::Kafka);
            let stall =
                self.stalls.entry(way).or_default().observe(is_stalled, tick, LONGEST_STALL);
            let what = format!("has no fault, but served nothing through {way}");
            report(stall, "bystander-stalled", format!("{what} for {LONGEST_STALL:?}{why}"));
        }

        let sdk = seen.served.get(&Way::Sdk);
        let is_false = seen.has_outage_alarm && sdk == Some(&Served::Yes);
        let alarm = self.false_alarm.observe(is_false, tick, limit);
        report(alarm, "false-alarm", format!("served for {limit:?} under the alarm no_leader"));

        let leaders = self.observe_leader(seen, is_owed && is_timed, tick);
        let what = format!("kept changing its leader, over {SERVED_WITHIN:?} into a fault");
        report(leaders, "leader-unstable", what);

        let fails = matches!(sdk, Some(Served::No(_))) && self.healthy == seen.healthy;
        if self.unserved.observe(fails, tick, limit) == Reading::Exceeded {
            outcomes.push(Outcome::StatusIsDue);
        }
        self.healthy.clone_from(&seen.healthy);
        self.term = seen.term.max(self.term);
        outcomes
    }

    fn observe_leader(&mut self, seen: &Seen, applies: bool, tick: Tick) -> Reading {
        self.settling.observe(applies && seen.must_keep_leader, tick, SERVED_WITHIN);
        if !self.settling.has_rung() {
            self.since_settled = Tick::default();
            self.late_leaders = 0;
            return Reading::Nothing;
        }
        self.since_settled += tick;
        if seen.term <= self.term {
            return Reading::Nothing;
        }
        self.late_leaders += 1;
        if self.late_leaders != MOST_LATE_LEADERS + 1 {
            Reading::Nothing
        } else if self.since_settled.counted < self.since_settled.elapsed {
            Reading::Doubtful
        } else {
            Reading::Exceeded
        }
    }
}

#[cfg(test)]
#[path = "judge_tests.rs"]
mod tests;
