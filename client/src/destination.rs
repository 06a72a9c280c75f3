//! The node that an attempt goes to, and what the client concludes when it fails there.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1 as wire;

use crate::{
    call::Call,
    client::{Client, Shared},
    consistency::{Consistency, Level, OnUnmet},
    errors::{Effect, Error, ErrorKind},
    replicas::{self, Fault, Probe, Route},
    retry::{self, Safety, Target},
    routing::Routing,
    runtime,
    transport::Endpoint,
};

/// A replica that was given less time than this is not to blame if it does not answer.
pub(crate) const FAIR_WAIT: Duration = Duration::from_millis(500);

/// How long an ejected replica may take to answer a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

impl Client {
    /// Ejects a replica that failed, if the replica is to blame.
    pub(crate) fn blame(
        &self,
        endpoint: &Endpoint,
        requested: &Consistency,
        error: &Error,
        timeout: Duration,
    ) {
        let why = match self.fault(error, requested) {
            Some(why) if error.kind() != ErrorKind::Deadline || timeout >= FAIR_WAIT => why,
            _ => return,
        };
        tracing::debug!(%endpoint, ?why, %error, "a replica is ejected for a while");
        self.shared.routing_of(endpoint).failed(endpoint, why, requested);
    }

    /// Why the replica should be ejected after `error`, if it should.
    fn fault(&self, error: &Error, requested: &Consistency) -> Option<Fault> {
        // The nearest replica may be the only one without a leader, and every read would wait for it.
        let has_no_leader = error.kind() == ErrorKind::Unavailable && error.is_from_node();
        if has_no_leader && self.route() == Some(Route::Nearest) {
            return Some(Fault::Stale(replicas::bound(requested).unwrap_or_default()));
        }
        why(error, requested)
    }

    /// Where a write to `log` goes.
    pub(crate) fn writer(&self, log: &str) -> Endpoint {
        let call = Call::write("Append", log, Safety::Repeatable);
        self.first_choice(self.routing_for(&call), &call)
    }

    /// Where the first attempt at the site of `routing` goes.
    pub(crate) fn first_choice(&self, routing: &Routing, call: &Call<'_>) -> Endpoint {
        match call.requested {
            Some(requested) => self.reader(routing, call.log, requested, None),
            None => {
                let leader = self.pinned().cloned().unwrap_or_else(|| routing.writer(call.log));
                self.entrance(&leader).unwrap_or(leader)
            }
        }
    }

    /// The address to call instead of `to`, if the client is behind a load balancer and any node will do.
    pub(crate) fn entrance(&self, to: &Endpoint) -> Option<Endpoint> {
        self.shared.transport_to(to).entrance(to).filter(|_| self.pinned().is_none())
    }

    /// Where a read goes. Also probes ejected replicas in the background.
    fn reader(
        &self,
        routing: &Routing,
        log: &str,
        requested: &Consistency,
        failed: Option<&Endpoint>,
    ) -> Endpoint {
        if let Some(pinned) = self.pinned() {
            return pinned.clone();
        }
        let route = self.route_of(routing, log, requested);
        let (endpoint, due) = routing.reader(log, route, requested, failed);
        for probe in due {
            runtime::spawn(send(self.shared.clone(), log.to_owned(), route, probe));
        }
        let chosen = match route {
            Route::Leader => routing.writer(log),
            _ => endpoint,
        };
        self.entrance(&chosen).unwrap_or(chosen)
    }

    /// Where a tail can continue instead of at a drained node, if anywhere.
    pub(crate) fn instead_of(
        &self,
        drained: &Endpoint,
        log: &str,
        requested: &Consistency,
    ) -> Option<Endpoint> {
        let routing = self.shared.routing_of(drained);
        let other = self.reader(routing, log, requested, Some(drained));
        (other != *drained && routing.is_in_use(&other)).then_some(other)
    }

    /// Where a tail with [`Route::Nearest`] should continue instead of at `current`, if anywhere: in
    /// the client's zone, or at a replica instead of a relay.
    pub(crate) fn nearer_than(
        &self,
        current: &Endpoint,
        is_relay: bool,
        log: &str,
        requested: &Consistency,
    ) -> Option<Endpoint> {
        if self.route() != Some(Route::Nearest) {
            return None;
        }
        let routing = self.shared.routing_of(current);
        if !is_relay && !routing.is_outside_zone(current) {
            return None;
        }
        let best = self.reader(routing, log, requested, None);
        let is_nearer = best != *current && (is_relay || !routing.is_outside_zone(&best));
        (is_nearer && routing.is_in_use(&best)).then_some(best)
    }

    pub(crate) fn route_of(&self, routing: &Routing, log: &str, requested: &Consistency) -> Route {
        // The leader answers linearizable reads fastest. A log whose own level is not known may be
        // linearizable, too; but if the leader is not known either, any replica is as good a guess.
        let default = match requested.level() {
            Level::Linearizable => Route::Leader,
            Level::OfLog if routing.knows_leader(log) => Route::Leader,
            Level::OfLog => Route::Spread,
            Level::Bounded(_) | Level::Eventual => Route::Spread,
        };
        self.route().unwrap_or(default)
    }

    /// Where to send a read after `error`.
    pub(crate) fn next_reader(
        &self,
        log: &str,
        requested: &Consistency,
        failed: &Endpoint,
        error: &Error,
    ) -> Endpoint {
        let routing = self.shared.routing_of(failed);
        match retry::target(error) {
            Target::Next
                if self.route_of(routing, log, requested) != Route::Leader
                    && self.fault(error, requested).is_some() =>
            {
                routing.forget(log, failed);
                self.reader(routing, log, requested, Some(failed))
            }
            target => self.next(log, failed, error, target),
        }
    }

    /// Where to send a write after `error`. Remembers what the error shows about the leader.
    pub(crate) fn next(
        &self,
        log: &str,
        failed: &Endpoint,
        error: &Error,
        target: Target,
    ) -> Endpoint {
        let routing = self.shared.routing_of(failed);
        if error.is_wrong_cluster() {
            routing.found_foreign(failed);
        }
        match target {
            Target::Same => failed.clone(),
            Target::Leader => {
                let hinted = error.leader().and_then(|hint| routing.learn(log, hint));
                // Don't follow an outdated hint, or one back to the node that has just failed.
                match hinted {
                    Some(leader) if leader != *failed => leader,
                    _ => routing.after(failed),
                }
            }
            Target::Next => {
                routing.forget(log, failed);
                routing.after(failed)
            }
        }
    }

    /// Learns from the last failure of a call, so that the next call does not begin at a node that
    /// is silent or has lost the lead. A short timeout leaves no time for a second attempt.
    pub(crate) fn gave_up(&self, log: &str, failed: &Endpoint, error: &Error) {
        // A node that has applied the call leads, even if it has waited for copies in vain.
        if self.pinned().is_none() && error.is_retryable() && error.effect() != Effect::Applied {
            let next = self.next(log, failed, error, retry::target(error));
            self.shared.routing_of(failed).resume_at(next);
        }
    }

    /// The pause before attempt `number` to open a stream again. `new_leader`: the error names a leader
    /// that was not known.
    pub(crate) fn pause(&self, number: u32, new_leader: bool, error: &Error) -> Duration {
        let at_once = (number == 0 || new_leader) && retry::target(error) == Target::Leader;
        let backoff = match at_once {
            true => Duration::ZERO,
            false => self.shared.retry.backoff(number, runtime::random()),
        };
        backoff.max(error.retry_after())
    }
}

/// The faults for which a replica is ejected with every route.
fn why(error: &Error, requested: &Consistency) -> Option<Fault> {
    match error.kind() {
        ErrorKind::TooStale => Some(Fault::Stale(replicas::bound(requested).unwrap_or_default())),
        ErrorKind::Deadline
        | ErrorKind::ShuttingDown
        | ErrorKind::Corrupt
        | ErrorKind::Internal => Some(Fault::Down),
        // If the node itself reports this, it has no quorum, and the others may have none either.
        ErrorKind::Unavailable if !error.is_from_node() => Some(Fault::Down),
        _ => None,
    }
}

/// Sends a probe and records the result.
async fn send(shared: Arc<Shared>, log: String, route: Route, probe: Probe) {
    let Probe { endpoint, required } = probe;
    // The replica may have been ejected in a read of another log.
    let required = required.without_bookmark();
    let began = runtime::now();
    let request = wire::DescribeLogRequest {
        name: log,
        consistency: Some(required.clone().on_unmet(OnUnmet::Fail).to_wire()),
    };
    let answer = shared.transport_to(&endpoint).call(&endpoint, request, PROBE_TIMEOUT);
    // The transport has to respect the timeout, too. This makes sure that the probe ends.
    let (answered, header) = match runtime::timeout(PROBE_TIMEOUT, answer).await {
        Some(Ok(answer)) => (true, answer.header),
        // A refusal is an answer, too, unless it concerns the replica itself.
        Some(Err(error)) => (
            why(&error, &required).is_none() && error.kind() != ErrorKind::Unavailable,
            error.read_header().cloned(),
        ),
        None => (false, None),
    };
    // A refusal without a header proves no freshness, and the nearest replica would get every read again.
    let needs_proof = route == Route::Nearest && replicas::bound(&required).is_some();
    let routing = shared.routing_of(&endpoint);
    if answered && header.is_none() && needs_proof {
        return routing.repeat_probe(&endpoint);
    }
    if answered {
        // A refusal may have no header, for example after a call that names no log.
        if let Some(header) = &header {
            routing.located(&endpoint, Some(&header.zone));
        }
        routing.set_drained(&endpoint, header.is_some_and(|header| header.drained));
    }
    tracing::debug!(%endpoint, answered, "a replica was probed");
    routing.probed(&endpoint, answered.then(|| began.elapsed()));
}
