//! Mirrors: read-only copies of logs in another cluster, with a proven age, and changes of the writing site.
//!
//! A [`Mirror`] is a link's name and a client for each of its two sites. All state is in the clusters, so every
//! operation may be interrupted at any step and repeated. The library prints nothing, spawns nothing and uses only
//! Tokio's clock, which lets the simulation run it. `copy.proto` documents the protocol.
//!
//! | module | content |
//! |---|---|
//! | `site` | one cluster's rows of a link, and what they allow |
//! | `links`, `ending`, `status` | creating, changing and deleting links; what all nodes know about them |
//! | `rings` | refusing a link after which no site could write |
//! | `packer` | turns cuts into requests, keeping atomic changes together; no I/O |
//! | `run` | one runner's turn at a link: a lane for each source group, a prover for each target node |
//! | `service` | the runner: standby, direction, outages |
//! | `revocations` | what the runner carries besides logs |
//! | `switch`, `drain` | the planned switch; how it waits for Kafka's transactions |
//! | `failover`, `loss` | the forced promotion; what a promotion lost, and the rejoin |
//! | `agreement`, `follow`, `retired` | up to where two sites agree; giving a copy another source; an old site that returns late |
//! | `topics`, `lost_topics` | extending a link to whole topics; the topics in a loss |
//! | `error`, `event`, `observation` | what callers are told |
//! | `commands` | `quorate mirror` |

mod agreement;
pub mod commands;
mod drain;
mod ending;
mod error;
mod event;
mod failover;
mod follow;
mod links;
mod loss;
mod lost_topics;
mod observation;
mod packer;
pub mod planted;
mod retired;
mod revocations;
mod rings;
mod run;
mod service;
mod site;
mod status;
mod switch;
mod topics;

use std::{sync::Arc, time::Duration};

use quorate_client::Client;
pub use quorate_client::copy::LinkLimits as Limits;

pub use self::{
    drain::Transactions,
    ending::{Copies, Deleted, delete},
    error::{Error, Result},
    event::Event,
    failover::{Preview, preview, promote, source_answers},
    follow::Surplus,
    links::set_limits,
    loss::{Loss, LostLog, Sink},
    lost_topics::LostTopic,
    observation::Observation,
    site::CommitCursor,
    status::{Link, Role, Status, status},
    switch::Switched,
};

/// A link between two sites.
#[derive(Clone)]
pub struct Mirror {
    name: String,
    here: Client,
    other: Client,
    timing: Timing,
    listener: Arc<dyn Fn(Event) + Send + Sync>,
    observer: Arc<dyn Fn(Observation<'_>) + Send + Sync>,
    faults: planted::Faults,
}

/// The pace of a runner. Neither value affects safety.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// The time between the cuts of a group, and between the proofs for a node. Default: 50 ms.
    pub interval: Duration,
    /// A standby takes over when no node has heard from a runner for this long. Default: 10 s.
    pub takeover: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self { interval: Duration::from_millis(50), takeover: Duration::from_secs(10) }
    }
}

impl Mirror {
    /// Only [`Self::create`], [`Self::switch`] and [`Self::follow`] treat the two sites differently.
    pub fn new(name: impl Into<String>, here: Client, other: Client) -> Self {
        let (name, timing, faults) = (name.into(), Timing::default(), planted::Faults::global());
        let listener = Arc::new(drop::<Event>);
        Self { name, here, other, timing, listener, observer: Arc::new(|_| {}), faults }
    }

    /// Calls `listener` with each event. It must not block.
    #[must_use]
    pub fn on_event(self, listener: impl Fn(Event) + Send + Sync + 'static) -> Self {
        Self { listener: Arc::new(listener), ..self }
    }

    /// Calls `observer` with what a runner sees, for metrics. It must not block.
    #[must_use]
    pub fn on_observation(
        self,
        observer: impl Fn(Observation<'_>) + Send + Sync + 'static,
    ) -> Self {
        Self { observer: Arc::new(observer), ..self }
    }

    /// Sets another pace.
    #[must_use]
    pub fn with_timing(self, timing: Timing) -> Self {
        Self { timing, ..self }
    }

    fn observe(&self, observation: Observation<'_>) {
        (self.observer)(observation);
    }

    fn emit(&self, event: Event) {
        (self.listener)(event);
    }
}
