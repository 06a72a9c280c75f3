//! Which gateway serves a partition to the consumers of each zone (KIP-392). Kafka calls a zone a
//! rack, and these gateways the partition's replicas.

use std::{
    collections::BTreeMap,
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use super::{Broker, Options, owner};

/// The live gateways at one moment.
#[derive(Hash)]
pub(crate) struct Zones {
    /// Sorted by id, and never empty.
    pub live: Arc<Vec<Broker>>,
    /// No list is empty. A gateway without a zone is in none.
    by_zone: BTreeMap<String, Vec<Broker>>,
}

impl Zones {
    /// `options_of` returns what the gateway with an id has published.
    pub(super) fn new<'a>(
        live: Arc<Vec<Broker>>,
        options_of: impl Fn(i32) -> Option<&'a Options>,
    ) -> Self {
        let mut by_zone: BTreeMap<String, Vec<Broker>> = BTreeMap::new();
        for broker in live.iter() {
            if let Some(zone) = options_of(broker.id).and_then(|options| options.zone.clone()) {
                by_zone.entry(zone).or_default().push(broker.clone());
            }
        }
        Self { live, by_zone }
    }

    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        hasher.finish()
    }

    /// The gateway to which tools send their requests about topics. Any gateway can serve those.
    pub fn controller(&self) -> i32 {
        self.live[0].id
    }

    pub fn zone_of(&self, broker: &Broker) -> Option<&str> {
        let found = self.by_zone.iter().find(|(_, members)| members.contains(broker));
        found.map(|(zone, _)| zone.as_str())
    }

    /// The ids of the gateways for the log named `key`: its leader, and then one in each other zone.
    pub fn replicas(&self, key: &str) -> impl Iterator<Item = i32> {
        let leader = owner(&self.live, key).id;
        let in_zones = self.by_zone.values().map(move |members| owner(members, key).id);
        std::iter::once(leader).chain(in_zones.filter(move |id| *id != leader))
    }

    /// The gateway to which the gateway `asked` sends a consumer in `rack`, if any.
    ///
    /// Only the leader redirects, so that gateways with different views don't pass a consumer
    /// around. Java's consumer follows only to a replica that its Metadata lists, and otherwise asks
    /// the leader again at once.
    pub(super) fn redirection(&self, asked: i32, key: &str, rack: &str) -> Option<i32> {
        let replica = owner(self.by_zone.get(rack)?, key).id;
        let is_leader = owner(&self.live, key).id == asked;
        (is_leader && replica != asked).then_some(replica)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_zone(zone: Option<&str>) -> Options {
        let zone = zone.map(str::to_owned);
        Options { zone, ..Options::default() }
    }

    /// A gateway's id is its index.
    fn zones(published: &[Option<Options>]) -> Zones {
        let broker = |id| Broker { id: id as i32, host: String::new(), port: 1 };
        let live = (0..published.len()).map(broker).collect();
        Zones::new(Arc::new(live), |id| published[id as usize].as_ref())
    }

    fn logs() -> impl Iterator<Item = String> {
        (0..100).map(|n| format!("orders/{n}"))
    }

    #[test]
    fn only_the_leader_redirects_and_only_to_a_listed_replica_in_the_consumers_zone() {
        let names = [Some("a"), Some("a"), Some("b"), Some("b"), Some("c"), None];
        let zones = zones(&names.map(|zone| Some(in_zone(zone))));
        for log in logs() {
            let leader = owner(&zones.live, &log);
            let replicas: Vec<i32> = zones.replicas(&log).collect();
            assert_eq!(replicas[0], leader.id);
            assert_eq!(replicas.len(), if zones.zone_of(leader).is_some() { 3 } else { 4 });
            for rack in ["a", "b", "c", "unknown"] {
                let local = replicas.iter().find(|id| names[**id as usize] == Some(rack));
                for asked in 0..6 {
                    let expected = local.copied().filter(|id| asked == leader.id && *id != asked);
                    assert_eq!(zones.redirection(asked, &log, rack), expected, "{log} {rack}");
                }
            }
        }
    }
}
