//! Noticing that another gateway's process has died, without waiting for its lease to end.
//!
//! Each gateway keeps an idle connection to every other one. If that ends and the next one is
//! refused, nothing listens there any more. Timeouts and resets prove nothing, and neither does a
//! refusal by an address that this gateway could never reach.
//!
//! A mistake is safe: journals and commits are fenced, and the evicted gateway claims its id again.

use std::{
    collections::HashMap, convert::Infallible, io, net::SocketAddr, sync::Arc, time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use parking_lot::Mutex;
use quorate_kit::service::Service;
use tokio::{
    io::AsyncReadExt,
    net::{TcpStream, ToSocketAddrs},
    time::{self, Instant},
};

use super::{Broker, Brokers};

const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const RECONNECT_AFTER: Duration = Duration::from_secs(1);
/// A connection to a machine that has lost its power would never end.
const REPLACE_IDLE_AFTER: Duration = Duration::from_secs(60);
/// A dying process still accepts connections for a moment, so the first attempts follow quickly.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// Limits how often a firewall or a proxy between two live gateways can move their groups.
const EVICT_EVERY: Duration = Duration::from_secs(60);

/// When this gateway last evicted each broker id.
#[derive(Default)]
struct Evictions(HashMap<i32, Instant>);

impl Evictions {
    fn allows(&mut self, id: i32) -> bool {
        self.0.retain(|_, at| at.elapsed() < EVICT_EVERY);
        !self.0.contains_key(&id)
    }

    fn record(&mut self, id: i32) {
        self.0.insert(id, Instant::now());
    }
}

impl Brokers {
    /// Watches each of the other live gateways, until it is dropped.
    pub(super) async fn watch_neighbours(&self, service: &Service) -> Infallible {
        let evictions = Mutex::default();
        let mut changes = self.live.subscribe();
        let mut watched: Vec<Broker> = Vec::new();
        let mut watches = FuturesUnordered::new();
        loop {
            for broker in self.live().iter() {
                if broker.id != self.own_id() && !watched.contains(broker) {
                    watched.push(broker.clone());
                    watches.push(self.watch(broker.clone(), &evictions, service));
                }
            }
            tokio::select! {
                Some(ended) = watches.next() => watched.retain(|broker| *broker != ended),
                _ = changes.changed() => {}
            }
        }
    }

    /// Returns `broker` when it has died or is no longer listed.
    async fn watch(
        &self,
        broker: Broker,
        evictions: &Mutex<Evictions>,
        service: &Service,
    ) -> Broker {
        let mut changes = self.live.subscribe();
        let has_died = tokio::select! {
            () = death_of(&broker) => true,
            _ = changes.wait_for(|live| !live.contains(&broker)) => false,
        };
        let id = broker.id;
        if !has_died || !evictions.lock().allows(id) {
            return broker;
        }
        match self.evict(&broker).await {
            Ok(true) => {
                evictions.lock().record(id);
                service.report(&format!("broker {id} refuses connections, so its lease was ended"));
            }
            Ok(false) => {}
            Err(why) => {
                service.report(&format!(
                    "broker {id} refuses connections, and is replaced when its lease ends: {why}"
                ));
                self.stand_in_for(&broker, service).await;
            }
        }
        broker
    }

    /// No lease ends while the group of the leases is missing. So each gateway leaves a dead one out of
    /// its own list, until that gateway or the group returns.
    async fn stand_in_for(&self, dead: &Broker, service: &Service) {
        let mut is_left_out = false;
        // This gateway's own lease can outlast the failed eviction, so it doesn't show that the group serves.
        while self.live().contains(dead) || (is_left_out && !self.has_lease()) {
            let is_back = connect((dead.host.as_str(), dead.port)).await.is_ok();
            let mut live = self.live().to_vec();
            if is_back {
                if is_left_out && live.iter().all(|broker| broker.id != dead.id) {
                    live.push(dead.clone());
                    live.sort_by_key(|broker| broker.id);
                    self.live.send_replace(Arc::new(live));
                }
                return;
            }
            live.retain(|broker| broker != dead);
            if !is_left_out && !live.is_empty() && self.lease.is_suspended() {
                is_left_out = true;
                self.live.send_replace(Arc::new(live));
                service.report(&format!("no lease can end, so broker {} is replaced now", dead.id));
            }
            time::sleep(RECONNECT_AFTER).await;
        }
    }
}

/// Returns when a connection to `broker` has ended, and the next one was refused.
async fn death_of(broker: &Broker) {
    loop {
        if let Ok(stream) = connect((broker.host.as_str(), broker.port)).await
            && let Ok(address) = stream.peer_addr()
        {
            stay_idle(stream).await;
            if reconnect_until_refused(address).await {
                return;
            }
        }
        time::sleep(RECONNECT_AFTER).await;
    }
}

/// `false`: connections keep failing in other ways. `address` is the one that was connected,
/// because the gateway's name may have others, at which it never listened.
async fn reconnect_until_refused(address: SocketAddr) -> bool {
    let mut pause = FIRST_PAUSE;
    while pause < RECONNECT_AFTER {
        time::sleep(pause).await;
        pause *= 2;
        match connect(address).await {
            Ok(stream) => {
                let connected = Instant::now();
                stay_idle(stream).await;
                if connected.elapsed() >= RECONNECT_AFTER {
                    pause = FIRST_PAUSE;
                }
            }
            Err(why) if why.kind() == io::ErrorKind::ConnectionRefused => return true,
            Err(_) => {}
        }
    }
    false
}

async fn connect(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    time::timeout(CONNECT_WITHIN, TcpStream::connect(address)).await?
}

/// Sends nothing, so it needs no credentials. Gateways close such connections without a message.
async fn stay_idle(mut stream: TcpStream) {
    // However it ends, only the next connection shows whether the gateway is alive.
    let _ = time::timeout(REPLACE_IDLE_AFTER, stream.read_u8()).await;
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    fn broker_at(address: SocketAddr) -> Broker {
        Broker { id: 2, host: address.ip().to_string(), port: address.port() }
    }

    #[tokio::test]
    async fn closed_connections_prove_nothing_until_one_is_refused() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let broker = broker_at(listener.local_addr().unwrap());
        let mut death = pin!(death_of(&broker));
        for _ in 0..4 {
            tokio::select! {
                () = &mut death => panic!("the gateway still listens"),
                accepted = listener.accept() => drop(accepted.unwrap()),
            }
        }
        drop(listener);
        time::timeout(Duration::from_secs(60), death).await.unwrap();
    }

    #[tokio::test]
    async fn a_gateway_that_was_never_reached_is_not_dead() {
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let broker = broker_at(refusing.local_addr().unwrap());
        assert!(time::timeout(FIRST_PAUSE * 40, death_of(&broker)).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn each_gateway_is_evicted_at_most_once_a_minute() {
        let mut evictions = Evictions::default();
        evictions.record(2);
        time::advance(Duration::from_secs(59)).await;
        assert!(!evictions.allows(2));
        assert!(evictions.allows(3));
        time::advance(Duration::from_secs(1)).await;
        assert!(evictions.allows(2));
    }
}
