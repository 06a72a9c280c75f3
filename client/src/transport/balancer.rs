//! Finds out whether the client can reach nodes only through its configured addresses, as behind a load balancer.
//!
//! A client normally asks for redirects, and calls leaders at the addresses that they advertise. If such an address
//! fails before any has answered, the client keeps to a configured address, and lets the node there forward its writes.
//! A leader may merely have been down. So the client probes the addresses that it avoids and the leaders that forwarded
//! answers name, and returns to redirects when one of them answers.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use quorate_proto::{FORWARDED_TO, cluster::WRONG_CLUSTER};
use tonic::codegen::http::HeaderMap;

use super::{Endpoint, guard::Guard};
use crate::runtime::{self, Instant};

/// The shortest time between two probes of one address.
const PROBE_PAUSE: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
struct State {
    /// The configured address that has answered last.
    entrance: Option<Endpoint>,
    probed: BTreeMap<Endpoint, Instant>,
}

/// One per transport.
#[derive(Debug)]
pub(super) struct Balancer {
    guard: Arc<Guard>,
    /// An address that is not configured has answered. This is final.
    reaches_nodes: AtomicBool,
    /// Such an address has failed, and no configured one has since.
    missed_node: AtomicBool,
    state: Mutex<State>,
}

impl Balancer {
    pub(super) fn new(guard: Arc<Guard>) -> Self {
        Self {
            guard,
            reaches_nodes: AtomicBool::new(false),
            missed_node: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// Whether nodes should forward the client's writes, instead of redirecting them.
    pub(super) fn needs_forwarding(&self) -> bool {
        self.missed_node.load(Relaxed) && !self.reaches_nodes.load(Relaxed)
    }

    /// See [`Transport::entrance`](super::Transport::entrance).
    pub(super) fn entrance(self: &Arc<Self>, to: &Endpoint) -> Option<Endpoint> {
        if !self.needs_forwarding() || self.guard.is_configured(to) {
            return None;
        }
        // Nodes don't forward the calls of archivers and mirrors, so no answer would name this address.
        self.probe(to.clone());
        self.state().entrance.clone()
    }

    /// Watches one call. A call that is dropped before its answer counts as one that has not reached its node.
    pub(super) fn watch(self: &Arc<Self>, to: &Endpoint) -> Option<Watch> {
        let is_open = !self.reaches_nodes.load(Relaxed);
        is_open.then(|| Watch { balancer: self.clone(), to: to.clone(), has_ended: false })
    }

    fn probe(self: &Arc<Self>, node: Endpoint) {
        {
            let mut state = self.state();
            state.probed.retain(|_, at| at.elapsed() < PROBE_PAUSE);
            if state.probed.contains_key(&node) {
                return;
            }
            state.probed.insert(node.clone(), runtime::now());
        }
        let this = self.clone();
        runtime::spawn(async move {
            if this.guard.is_member(&node).await {
                this.reaches_nodes.store(true, Relaxed);
            }
        });
    }
}

/// From [`Balancer::watch`].
pub(super) struct Watch {
    balancer: Arc<Balancer>,
    to: Endpoint,
    has_ended: bool,
}

impl Watch {
    pub(super) fn answered(mut self, headers: &HeaderMap) {
        self.has_ended = true;
        let balancer = &self.balancer;
        let to = &self.to;
        if headers.contains_key(WRONG_CLUSTER) {
            return;
        }
        if !balancer.guard.is_configured(to) {
            balancer.reaches_nodes.store(true, Relaxed);
            return;
        }
        balancer.state().entrance = Some(to.clone());
        let leader = headers.get(FORWARDED_TO).and_then(|address| address.to_str().ok());
        if let Some(Ok(leader)) = leader.map(|address| Endpoint::named(address, to.is_secure())) {
            balancer.probe(leader.at_site(to.site()));
        }
    }

    /// The call has ended without an answer. An address of another cluster needs the operator's attention, so it
    /// stays an error.
    pub(super) fn failed(mut self, is_wrong_cluster: bool) {
        self.has_ended = true;
        if !is_wrong_cluster {
            // If the entrance fails, the other nodes may be all that is left.
            let is_learned = !self.balancer.guard.is_configured(&self.to);
            self.balancer.missed_node.store(is_learned, Relaxed);
        }
    }
}

impl Drop for Watch {
    fn drop(&mut self) {
        if !self.has_ended && !self.balancer.guard.is_configured(&self.to) {
            self.balancer.missed_node.store(true, Relaxed);
        }
    }
}
