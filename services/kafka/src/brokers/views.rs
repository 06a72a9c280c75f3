//! The brokers as the clients of one listener see them.
//!
//! Those clients get only the gateways that have the listener, at its addresses. Every gateway
//! serves every partition, so those gateways also lead the partitions of the others. The rest keep
//! their leaders, because [`owner`] moves only the logs of a broker that is left out.
//!
//! A group or a transactional id has one coordinator for all listeners, which is chosen among all
//! live gateways. If it lacks a client's listener, the client waits.

use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::{Address, Broker, Brokers, Options, Zones, owner};
use crate::{listeners::Listener, refusal::Refusal};

impl Brokers {
    /// The live gateways that have `listener`, with its addresses and their zones.
    pub fn zones(&self, listener: &Listener) -> Zones {
        self.with_options(|live, options_of| {
            let Some(name) = &listener.name else { return Zones::new(live, options_of) };
            let at_listener = |broker: &Broker| seen_at(name, broker.id, options_of(broker.id));
            let mut seen: Vec<Broker> = live.iter().filter_map(at_listener).collect();
            // The lease of this gateway has ended, and no other one has the listener.
            if seen.is_empty() {
                let Address { host, port } = listener.advertised.clone();
                seen.push(Broker { id: self.own_id(), host, port });
            }
            Zones::new(Arc::new(seen), options_of)
        })
    }

    /// The gateway that coordinates the groups or transactions in `log`, at its address for `listener`.
    pub fn coordinator(&self, log: &str, listener: &Listener) -> Result<Broker, Refusal> {
        self.with_options(|live, options_of| {
            let coordinator = owner(&live, log);
            let Some(name) = &listener.name else { return Ok(coordinator.clone()) };
            let id = coordinator.id;
            seen_at(name, id, options_of(id)).ok_or_else(|| lacks(id, name))
        })
    }

    /// Tools put a list together from the answers of all brokers that they see. If they can't see
    /// one, they must not take the rest for the whole list.
    pub fn check_all_have(&self, listener: &Listener) -> Result<(), Refusal> {
        let Some(name) = &listener.name else { return Ok(()) };
        self.with_options(|live, options_of| {
            let is_hidden = |id: &i32| seen_at(name, *id, options_of(*id)).is_none();
            let hidden = live.iter().map(|broker| broker.id).find(is_hidden);
            hidden.map_or(Ok(()), |id| Err(lacks(id, name)))
        })
    }

    /// The gateway to which this one sends a consumer in `rack` for the log named `key`, if any.
    pub fn redirection(&self, listener: &Listener, key: &str, rack: &str) -> Option<i32> {
        self.zones_for(listener, rack)?.redirection(self.own_id(), key, rack)
    }

    /// A number that changes whenever a [redirection](Self::redirection) for `rack` may.
    pub fn redirections(&self, listener: &Listener, rack: &str) -> Option<u64> {
        self.zones_for(listener, rack).map(|zones| zones.fingerprint())
    }

    /// `None` if a consumer in `rack` is never redirected. Most fetches end here, without a lock.
    fn zones_for(&self, listener: &Listener, rack: &str) -> Option<Zones> {
        let stays = rack.is_empty() || self.lease.published.zone.as_deref() == Some(rack);
        (!stays).then(|| self.zones(listener))
    }

    /// Calls `read` with the live gateways, and a function that returns what an id has published.
    fn with_options<T>(
        &self,
        read: impl for<'a> FnOnce(Arc<Vec<Broker>>, &'a dyn Fn(i32) -> Option<&'a Options>) -> T,
    ) -> T {
        let live = self.live();
        let own_id = self.own_id();
        let others = self.others.lock();
        read(live, &|id| match id == own_id {
            true => Some(&self.lease.published),
            false => others.iter().find(|(other, _)| *other == id)?.1.as_ref(),
        })
    }
}

/// The broker `id` at its address for the listener `name`, if it has published one.
fn seen_at(name: &str, id: i32, options: Option<&Options>) -> Option<Broker> {
    let listener = options?.listener(name)?;
    Some(Broker { id, host: listener.host.clone(), port: listener.port })
}

/// Clients retry after this error, so they continue when that gateway has restarted with the listener.
fn lacks(id: i32, name: &str) -> Refusal {
    let message =
        format!("broker {id} lacks the listener {name}; give every gateway the same listeners");
    Refusal::new(ResponseError::CoordinatorNotAvailable, message)
}
