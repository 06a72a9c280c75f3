//! The addresses that clients use while the members change.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use quorate_jepsen_core::ids::Node;
use quorate_tls::connector::Connector;
use tonic::transport::{Channel, Endpoint};

/// The most nodes of a run, as there is one bit for each.
pub const CAPACITY: usize = 64;

/// The addresses of all nodes that a run can have, in the order of their machines, and which of them clients
/// use. Copies share this state, so a change of one reaches all clients.
#[derive(Clone, Debug)]
pub struct Endpoints {
    urls: Arc<[String]>,
    /// The number of the first machine.
    first: u64,
    /// Bit n is set if address n is used. At least one bit always is set.
    used: Arc<AtomicU64>,
    /// For `https://`.
    tls: Option<Connector>,
}

impl Endpoints {
    /// All addresses, of which clients use the first `used`.
    ///
    /// # Panics
    /// `used` is 0, or there are more than [`CAPACITY`] addresses.
    #[must_use]
    pub fn new(urls: Vec<String>, used: usize) -> Self {
        assert!(
            (1..=urls.len()).contains(&used) && urls.len() <= CAPACITY,
            "{used} of {}",
            urls.len()
        );
        let bits = u64::MAX >> (CAPACITY - used);
        Self { urls: urls.into(), first: 1, used: Arc::new(AtomicU64::new(bits)), tls: None }
    }

    /// The same for machines whose numbers begin with `first`.
    #[must_use]
    pub fn numbered_from(self, first: u64) -> Self {
        Self { first, ..self }
    }

    /// The same for a cluster with TLS.
    #[must_use]
    pub fn secured(self, tls: Connector) -> Self {
        Self { tls: Some(tls), ..self }
    }

    /// A channel to one of them, which connects at its first use.
    #[must_use]
    pub fn connect(&self, endpoint: &Endpoint) -> Channel {
        match &self.tls {
            Some(tls) => endpoint.connect_with_connector_lazy(tls.clone()),
            None => endpoint.connect_lazy(),
        }
    }

    /// All addresses.
    #[must_use]
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Whether clients use this node.
    #[must_use]
    pub fn has(&self, node: Node) -> bool {
        self.used.load(Ordering::Relaxed) & self.bit(node) != 0
    }

    /// Lets clients use this node.
    pub fn add(&self, node: Node) {
        self.used.fetch_or(self.bit(node), Ordering::Relaxed);
    }

    /// Stops clients from using this node.
    ///
    /// # Panics
    /// It was the last one.
    pub fn remove(&self, node: Node) {
        let before = self.used.fetch_and(!self.bit(node), Ordering::Relaxed);
        assert!(before & !self.bit(node) != 0, "clients must have a node to call");
    }

    /// The index in [`Endpoints::urls`] of the `number`-th used address, modulo their number.
    #[must_use]
    pub fn nth(&self, number: usize) -> usize {
        let used = self.used.load(Ordering::Relaxed);
        let skip = number % used.count_ones() as usize;
        let mut places = (0..CAPACITY).filter(|place| used & 1 << place != 0);
        places.nth(skip).expect("it is among those counted")
    }

    /// The index of the next used address after this index, wrapping around.
    #[must_use]
    pub fn after(&self, place: usize) -> usize {
        let used = self.used.load(Ordering::Relaxed);
        let next = |step: &usize| used & 1 << ((place + step) % CAPACITY) != 0;
        let step = (1..=CAPACITY).find(next).expect("one is always in use");
        (place + step) % CAPACITY
    }

    /// The machine with this index in [`Endpoints::urls`].
    #[must_use]
    pub fn node(&self, place: usize) -> Node {
        Node(self.first + place as u64)
    }

    fn bit(&self, node: Node) -> u64 {
        1 << (node.0 - self.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_rotate_through_the_used_addresses() {
        let endpoints = Endpoints::new(vec![String::new(); 6], 3);
        let copy = endpoints.clone();
        let round = || (0..4).map(|n| endpoints.nth(n)).collect::<Vec<_>>();
        assert_eq!(round(), [0, 1, 2, 0]);
        assert_eq!([0, 1, 2].map(|place| endpoints.after(place)), [1, 2, 0]);
        copy.add(Node(5));
        copy.remove(Node(2));
        assert_eq!(round(), [0, 2, 4, 0]);
        assert_eq!([0, 1, 2, 3, 4, 5].map(|place| endpoints.after(place)), [2, 2, 4, 4, 0, 0]);
        assert!(endpoints.has(Node(5)) && !endpoints.has(Node(2)));
    }

    #[test]
    #[should_panic(expected = "a node to call")]
    fn one_address_is_always_used() {
        Endpoints::new(vec![String::new()], 1).remove(Node(1));
    }
}
