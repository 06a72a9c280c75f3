//! The condition of a link in one direction, and its effect.

use std::{
    fmt,
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use quorate_jepsen_core::ids::Node;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::world::rack::Port;

/// The largest packet that passes a link with a wrong MTU. The hosts assume 1,500 bytes.
pub(super) const SMALL_MTU: usize = 1_400;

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
    /// Large packets are dropped in both directions, and their sender isn't notified.
    pub loses_large: bool,
    /// The only port of the callee to which all of this applies; `None` for both.
    pub port: Option<Port>,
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
    /// Chunks that were held because of their size.
    pub held_large: u64,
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
    pub held_large: AtomicU64,
    pub delayed: AtomicU64,
    pub reset: AtomicU64,
}

#[derive(Debug, Default)]
pub(super) struct Link {
    client_port: watch::Sender<Condition>,
    peer_port: watch::Sender<Condition>,
    pub counters: Counters,
}

impl Link {
    pub(super) fn set(&self, condition: &Condition) {
        for port in [Port::Client, Port::Peer] {
            let own =
                if condition.applies_to(port) { condition.clone() } else { Condition::default() };
            self.at(port).send_replace(own);
        }
    }

    fn at(&self, port: Port) -> &watch::Sender<Condition> {
        if port == Port::Peer { &self.peer_port } else { &self.client_port }
    }

    pub(super) fn watch(&self, port: Port) -> watch::Receiver<Condition> {
        self.at(port).subscribe()
    }

    pub(super) fn traffic(&self) -> Traffic {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let c = &self.counters;
        Traffic {
            passed: get(&c.passed),
            held_calls: get(&c.held_calls),
            held_replies: get(&c.held_replies),
            held_large: get(&c.held_large),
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

    pub(super) fn applies_to(&self, port: Port) -> bool {
        self.port.is_none_or(|only| only == port)
    }

    pub(super) fn is_reset(&self) -> bool {
        self.calls == Gate::Reset || self.replies == Gate::Reset
    }
}
