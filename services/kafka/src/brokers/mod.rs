//! The gateways that are alive, and which of them has a partition or a group. Every gateway serves every partition,
//! and groups are fenced in the cluster, so a stale view costs a client at most a retry.

mod absences;
mod health;
mod lease;
mod neighbours;
mod options;
mod outage;
mod registration;
mod views;
mod zones;

use std::{
    fmt,
    net::IpAddr,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicI32, Ordering},
    },
};

use parking_lot::Mutex;
use quorate_kit::service::Service;
use tokio::{sync::watch, time::Instant};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use self::lease::Lease;
pub(crate) use self::{
    health::{Findings, Health, ask_nodes},
    lease::{LOG, create_log},
    options::Options,
    registration::Registration,
    zones::Zones,
};

/// The longest name in the DNS.
const MAX_HOST_BYTES: usize = 253;

/// Where clients reach a gateway.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// An IPv6 address has no brackets.
    pub host: String,
    pub port: u16,
}

impl FromStr for Address {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong = "expected HOST:PORT, such as kafka1.example:9092 or [2001:db8::1]:9092";
        let (host, port) = text.rsplit_once(':').ok_or(wrong)?;
        let port = port.parse().ok().filter(|port| *port > 0).ok_or(wrong)?;
        let in_name = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
        let host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(host) if host.parse::<std::net::Ipv6Addr>().is_ok() => host,
            None if (1..=MAX_HOST_BYTES).contains(&host.len()) && host.bytes().all(in_name) => host,
            _ => return Err(wrong),
        };
        if host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_unspecified()) {
            return Err("clients can't connect to the address that means all addresses");
        }
        Ok(Self { host: host.to_owned(), port })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// A gateway, as Kafka's clients see it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Broker {
    pub id: i32,
    pub host: String,
    pub port: u16,
}

impl Broker {
    /// Whether only clients on its own machine can reach it.
    pub fn is_local(&self) -> bool {
        self.host == "localhost" || self.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    }
}

pub(crate) struct Brokers {
    id: AtomicI32,
    /// When the gateway last moved to another site.
    moved: Mutex<Option<Instant>>,
    lease: Lease,
    live: watch::Sender<Arc<Vec<Broker>>>,
    /// The other live gateways, with the options that they have published.
    others: Mutex<Vec<(i32, Option<Options>)>>,
}

impl Brokers {
    pub fn own_id(&self) -> i32 {
        self.id.load(Ordering::Relaxed)
    }

    /// Sorted by id, and never empty. The addresses are those of the default listeners, so answers
    /// to clients use [`Self::zones`] instead.
    pub fn live(&self) -> Arc<Vec<Broker>> {
        self.live.borrow().clone()
    }

    pub fn controller(&self) -> i32 {
        self.live.borrow()[0].id
    }

    /// Names the gateways that need other settings of a client than this one.
    fn compare_options(&self, service: &Service) {
        let own_id = self.own_id();
        for (id, options) in self.others.lock().clone() {
            // A gateway publishes its options a moment after it has taken its lease.
            let Some(options) = options else { continue };
            if let Some(warning) = self.lease.published.conflict(&options, [own_id, id]) {
                service.remind(&warning);
            }
        }
    }

    /// Whether the other gateways count this one as alive, unless one has evicted it by mistake.
    pub fn has_lease(&self) -> bool {
        self.lease.is_live()
    }

    /// Whether the list of brokers is current enough to decide who coordinates a group.
    pub fn may_coordinate(&self) -> bool {
        self.has_lease() || self.lease.is_suspended()
    }

    /// Whether this gateway exports the lag of consumer groups. Of the live gateways that serve
    /// metrics, the one with the lowest id does.
    pub fn measures_lag(&self) -> bool {
        let own_id = self.own_id();
        let comes_first = |(id, options): &(i32, Option<Options>)| {
            *id < own_id && options.as_ref().is_some_and(|options| options.metrics)
        };
        self.lease.published.metrics
            && self.may_coordinate()
            && !self.others.lock().iter().any(comes_first)
    }
}

/// The broker for the log named `key`. When a broker comes or goes, only its own logs move.
pub(crate) fn owner<'a>(live: &'a [Broker], key: &str) -> &'a Broker {
    let weight = |broker: &&Broker| xxh3_64_with_seed(key.as_bytes(), broker.id as u64);
    live.iter().max_by_key(weight).expect("the list of live brokers is never empty")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn logs_spread_evenly_and_only_those_of_a_lost_broker_move() {
        let all = [1, 2, 3].map(|id| Broker { id, host: String::new(), port: 1 });
        let mut counts = [0; 3];
        for log in (0..3000).map(|n| format!("orders/{n}")) {
            let before = owner(&all, &log);
            counts[before.id as usize - 1] += 1;
            assert!(before.id == 3 || owner(&all[..2], &log) == before, "{log}");
        }
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }

    #[test]
    fn an_address_is_one_that_clients_can_connect_to() {
        for text in ["kafka-1.example:9092", "10.0.0.1:1", "[::1]:9092"] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), text);
        }
        for text in ["kafka", ":1", "a:0", "::1:9092", "0.0.0.0:1", "[::]:1", "PLAINTEXT://a:1"] {
            assert!(text.parse::<Address>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn an_accepted_address_reads_back(text in r"[\[\]a1:.é ]{0,9}:[+0-9]{0,5}") {
            if let Ok(address) = text.parse::<Address>() {
                prop_assert_eq!(address.to_string().parse(), Ok(address));
            }
        }
    }
}
