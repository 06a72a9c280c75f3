//! The condition of a link in one direction, and its effect.

use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use quorate_jepsen_core::ids::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

/// The side that opens connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Caller {
    /// A machine: a node or a service.
    Node(Node),
    /// All others, which are the clients of the run.
    Clients,
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "n{node}"),
            Self::Clients => f.write_str("clients"),
        }
    }
}

/// What happens to data in one direction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Gate {
    /// It passes.
    #[default]
    Open,
    /// It is held, as if packets were dropped.
    Hold,
    /// It never arrives: it is held, and the connection is reset when the gate changes.
    Lose,
    /// The connection is reset, as by a firewall that rejects.
    Reset,
}

/// The condition of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    /// Data from the caller.
    pub calls: Gate,
    /// Data to the caller.
    pub replies: Gate,
    /// The delay in each direction.
    pub delay: Duration,
    /// At most this much is added at random, without changing the order.
    pub jitter: Duration,
    /// Bytes a second in each direction; 0 for no limit.
    pub bytes_per_s: u64,
}

/// The effect of a condition, counted in chunks of data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Chunks that passed.
    pub passed: u64,
    /// Chunks of calls that were held.
    pub held_calls: u64,
    /// Chunks of replies that were held.
    pub held_replies: u64,
    /// Chunks that were delayed.
    pub delayed: u64,
    /// Connections that were reset or refused.
    pub reset: u64,
}

#[derive(Debug, Default)]
pub(super) struct Counters {
    pub passed: AtomicU64,
    pub held_calls: AtomicU64,
    pub held_replies: AtomicU64,
    pub delayed: AtomicU64,
    pub reset: AtomicU64,
}

#[derive(Debug)]
pub(super) struct Link {
    condition: watch::Sender<Condition>,
    pub counters: Counters,
}

impl Default for Link {
    fn default() -> Self {
        Self { condition: watch::Sender::new(Condition::default()), counters: Counters::default() }
    }
}

impl Link {
    pub(super) fn set(&self, condition: Condition) {
        self.condition.send_replace(condition);
    }

    pub(super) fn watch(&self) -> watch::Receiver<Condition> {
        self.condition.subscribe()
    }

    pub(super) fn traffic(&self) -> Traffic {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let c = &self.counters;
        Traffic {
            passed: get(&c.passed),
            held_calls: get(&c.held_calls),
            held_replies: get(&c.held_replies),
            delayed: get(&c.delayed),
            reset: get(&c.reset),
        }
    }
}

/// The direction of data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Calls,
    Replies,
}

impl Condition {
    pub(super) fn gate(&self, way: Way) -> Gate {
        match way {
            Way::Calls => self.calls,
            Way::Replies => self.replies,
        }
    }

    pub(super) fn is_reset(&self) -> bool {
        self.calls == Gate::Reset || self.replies == Gate::Reset
    }
}
