//! What the client knows about nodes and leaders. It learns that from errors and read headers, and
//! never makes a call only to find out. No I/O.

use std::{
    collections::{HashMap, HashSet},
    sync::{Mutex, MutexGuard},
    time::Duration,
};

use crate::{
    breaker::Breaker,
    consistency::{Consistency, Level},
    errors::{Leader, Result},
    replicas::{self, Fault, Probe, Replicas, Route},
    runtime::{self, Instant},
    transport::Endpoint,
};

/// Maximum number of nodes that are remembered in addition to the configured ones. Clusters have fewer; this
/// limits what wrong hints can do.
const MAX_LEARNED: usize = 256;

/// Maximum number of logs whose leader, group and level are remembered. When there are more, the client forgets all and
/// learns them again, which costs one redirect for each log.
const MAX_LEADERS: usize = 65_536;

/// While the reads of a log leave the client's zone, its holders are learned again after this long.
/// The zone may have gained a replica, which no other replica reports.
const REMOTE_HOLDERS_KEPT_FOR: Duration = Duration::from_secs(30);

/// The nodes that have a log.
#[derive(Debug)]
struct Holders {
    endpoints: Vec<Endpoint>,
    learned: Instant,
}

#[derive(Debug)]
struct Known {
    endpoint: Endpoint,
    /// 0 if the term is not known.
    term: u64,
}

#[derive(Debug, Default)]
struct State {
    /// The configured ones first. Never empty.
    replicas: Replicas,
    configured: usize,
    leaders: HashMap<String, Known>,
    /// The logs' own levels, as seen in answers. Only the choice of a replica depends on them, so a
    /// wrong one costs no more than a detour.
    levels: HashMap<String, Level>,
    /// The logs' groups, as seen in answers. Only the choice of a trunk depends on them.
    groups: HashMap<String, u32>,
    /// The nodes that have a log, if a read of it was relayed. One that has lost it relays again, and names the new ones.
    holders: HashMap<String, Holders>,
    /// The leader of the log that was written last: the best guess for a log without a known
    /// leader.
    latest: Option<Endpoint>,
    /// Where the last call that ran out of time would have continued. The guess if there is no other.
    resume_at: Option<Endpoint>,
    /// Addresses that led to another cluster. Hints to them are ignored until they answer, so that
    /// the client tries each node in turn: it may know the leader by another address.
    foreign: HashSet<Endpoint>,
}

/// Shared by all clones of a client.
#[derive(Debug)]
pub(crate) struct Routing {
    state: Mutex<State>,
    /// The configured nodes speak TLS, and so do all others.
    secure: bool,
    /// That of all its endpoints.
    site: u8,
    pub(crate) breaker: Breaker,
}

impl Routing {
    pub(crate) fn new(endpoints: Vec<Endpoint>) -> Self {
        assert!(!endpoints.is_empty(), "the builder asks for at least one endpoint");
        let configured = endpoints.len();
        let secure = endpoints.iter().any(Endpoint::is_secure);
        let site = endpoints[0].site();
        let mut replicas = Replicas::default();
        endpoints.into_iter().for_each(|endpoint| replicas.add(endpoint));
        replicas.begin_at((runtime::random() * configured as f64) as usize);
        let state = State { replicas, configured, ..State::default() };
        Self { state: Mutex::new(state), secure, site, breaker: Breaker::default() }
    }

    /// For a client in this zone.
    pub(crate) fn in_zone(self, zone: Option<String>) -> Self {
        self.state().replicas.prefer(zone);
        self
    }

    pub(crate) fn site(&self) -> u8 {
        self.site
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// The node at an address that another node gave.
    pub(crate) fn named(&self, address: &str) -> Result<Endpoint> {
        Ok(Endpoint::named(address, self.secure)?.at_site(self.site))
    }

    /// Configured and learned nodes.
    pub(crate) fn endpoints(&self) -> Vec<Endpoint> {
        self.state().replicas.endpoints().cloned().collect()
    }

    /// Number of configured and learned nodes.
    pub(crate) fn nodes(&self) -> usize {
        self.state().replicas.len()
    }

    /// Where to write to `log`: its leader, or the best guess.
    pub(crate) fn writer(&self, log: &str) -> Endpoint {
        let state = self.state();
        let known = state.leaders.get(log).map(|known| &known.endpoint);
        let guess = known.or(state.latest.as_ref()).or(state.resume_at.as_ref());
        guess.unwrap_or(state.replicas.first()).clone()
    }

    /// Whether there is a guess at all.
    pub(crate) fn knows_leader(&self, log: &str) -> bool {
        let state = self.state();
        state.latest.is_some() || state.leaders.contains_key(log)
    }

    /// The log's own level, if it is known.
    pub(crate) fn level(&self, log: &str) -> Option<Level> {
        self.state().levels.get(log).copied()
    }

    /// Remembers the log's own level.
    pub(crate) fn learn_level(&self, log: &str, level: Level) {
        let mut state = self.state();
        if let Some(known) = state.levels.get_mut(log) {
            *known = level;
            return;
        }
        if state.levels.len() >= MAX_LEADERS {
            state.levels.clear();
        }
        state.levels.insert(log.to_owned(), level);
    }

    /// The log's group, if it is known.
    pub(crate) fn group(&self, log: &str) -> Option<u32> {
        self.state().groups.get(log).copied()
    }

    pub(crate) fn learn_group(&self, log: &str, group: u32) {
        let mut state = self.state();
        if let Some(known) = state.groups.get_mut(log) {
            *known = group;
            return;
        }
        if state.groups.len() >= MAX_LEADERS {
            state.groups.clear();
        }
        state.groups.insert(log.to_owned(), group);
    }

    pub(crate) fn forget_group(&self, log: &str) {
        self.state().groups.remove(log);
    }

    /// Remembers the nodes that a relay has named for `log`.
    pub(crate) fn learn_holders(&self, log: &str, addresses: &[String]) {
        let holders: Vec<_> = addresses
            .iter()
            .take(MAX_LEARNED)
            .filter_map(|address| self.named(address).ok())
            .collect();
        let mut state = self.state();
        holders.iter().for_each(|endpoint| state.add(endpoint));
        if state.holders.len() >= MAX_LEADERS {
            state.holders.clear();
        }
        state
            .holders
            .insert(log.to_owned(), Holders { endpoints: holders, learned: runtime::now() });
    }

    /// Where a read goes, and which probes to send.
    pub(crate) fn reader(
        &self,
        log: &str,
        route: Route,
        requested: &Consistency,
        failed: Option<&Endpoint>,
    ) -> (Endpoint, Vec<Probe>) {
        let state = &mut *self.state();
        let now = runtime::now();
        let known = state.holders.get(log);
        let holders = known.map_or(&[][..], |known| known.endpoints.as_slice());
        let chosen = state.replicas.choose(route, replicas::bound(requested), failed, holders);
        if route == Route::Nearest
            && known.is_some_and(|known| known.learned + REMOTE_HOLDERS_KEPT_FOR <= now)
            && state.replicas.is_outside_zone(&chosen)
        {
            state.holders.remove(log);
        }
        (chosen, state.replicas.due(route, now))
    }

    /// Counts a read that is sent to `endpoint`, if that is known. Returns whether it was counted.
    pub(crate) fn began(&self, endpoint: &Endpoint) -> bool {
        self.state().replicas.began(endpoint)
    }

    /// Counts the end of that read.
    pub(crate) fn ended(&self, endpoint: &Endpoint) {
        self.state().replicas.ended(endpoint);
    }

    /// Records that `endpoint` has answered a read. `round_trip` is given if the replica did not
    /// have to wait.
    pub(crate) fn answered(&self, endpoint: &Endpoint, round_trip: Option<Duration>) {
        let mut state = self.state();
        state.foreign.remove(endpoint);
        state.replicas.answered(endpoint, round_trip, runtime::now());
    }

    /// Records that `endpoint` could not serve a read.
    pub(crate) fn failed(&self, endpoint: &Endpoint, why: Fault, requested: &Consistency) {
        let (now, random) = (runtime::now(), runtime::random());
        self.state().replicas.failed(endpoint, why, requested, now, random);
    }

    /// Records whether `endpoint` is drained.
    pub(crate) fn set_drained(&self, endpoint: &Endpoint, drained: bool) {
        self.state().replicas.set_drained(endpoint, drained, runtime::now());
    }

    /// Whether `endpoint` is neither drained nor ejected.
    pub(crate) fn is_in_use(&self, endpoint: &Endpoint) -> bool {
        self.state().replicas.is_in_use(endpoint)
    }

    /// Whether the client has a zone, and `endpoint` is not known to be in it.
    pub(crate) fn is_outside_zone(&self, endpoint: &Endpoint) -> bool {
        self.state().replicas.is_outside_zone(endpoint)
    }

    /// Records the zone in the answer to a probe.
    pub(crate) fn located(&self, endpoint: &Endpoint, zone: Option<&str>) {
        self.state().replicas.located(endpoint, zone);
    }

    /// Ends a probe that has shown nothing. The next read sends another.
    pub(crate) fn repeat_probe(&self, endpoint: &Endpoint) {
        self.state().replicas.repeat_probe(endpoint);
    }

    /// Records the result of a probe.
    pub(crate) fn probed(&self, endpoint: &Endpoint, outcome: Option<Duration>) {
        let (now, random) = (runtime::now(), runtime::random());
        self.state().replicas.probed(endpoint, outcome, now, random);
    }

    /// The node after `failed`; after the last one, the first.
    pub(crate) fn after(&self, failed: &Endpoint) -> Endpoint {
        let state = self.state();
        let mut later = state.replicas.endpoints().skip_while(|e| *e != failed).skip(1);
        later.next().unwrap_or(state.replicas.first()).clone()
    }

    /// Remembers a leader and returns its address. `None` if a later leader is known, or if the
    /// address leads to another cluster.
    pub(crate) fn learn(&self, log: &str, hint: &Leader) -> Option<Endpoint> {
        let endpoint = self.named(&hint.address).ok()?;
        let mut state = self.state();
        if state.leaders.get(log).is_some_and(|known| known.term > hint.term)
            || state.foreign.contains(&endpoint)
        {
            return None;
        }
        state.add(&endpoint);
        state.set(log, endpoint.clone(), hint.term);
        Some(endpoint)
    }

    /// Records that `endpoint` accepted a write in `term`, so it leads.
    pub(crate) fn confirm(&self, log: &str, endpoint: &Endpoint, term: u64) {
        let mut state = self.state();
        state.foreign.remove(endpoint);
        match state.leaders.get(log) {
            Some(known) if known.term > term => {}
            Some(known) if known.term == term && known.endpoint == *endpoint => {}
            _ => state.set(log, endpoint.clone(), term),
        }
    }

    /// Records that `endpoint` leads to another cluster.
    pub(crate) fn found_foreign(&self, endpoint: &Endpoint) {
        let mut state = self.state();
        if state.replicas.endpoints().any(|known| known == endpoint) {
            state.foreign.insert(endpoint.clone());
        }
    }

    /// Sets the node that is tried first while no leader is known.
    pub(crate) fn resume_at(&self, endpoint: Endpoint) {
        self.state().resume_at = Some(endpoint);
    }

    /// Records that `endpoint` does not lead `log`, or can't be reached.
    pub(crate) fn forget(&self, log: &str, endpoint: &Endpoint) {
        let mut state = self.state();
        if state.leaders.get(log).is_some_and(|known| known.endpoint == *endpoint) {
            state.leaders.remove(log);
        }
        state.latest.take_if(|latest| latest == endpoint);
        state.resume_at.take_if(|next| next == endpoint);
    }
}

impl State {
    fn add(&mut self, endpoint: &Endpoint) {
        let known = self.replicas.endpoints().any(|known| known == endpoint);
        if !known && self.replicas.len() < self.configured + MAX_LEARNED {
            self.replicas.add(endpoint.clone());
        }
    }

    fn set(&mut self, log: &str, endpoint: Endpoint, term: u64) {
        self.latest = Some(endpoint.clone());
        if let Some(known) = self.leaders.get_mut(log) {
            *known = Known { endpoint, term };
            return;
        }
        if self.leaders.len() >= MAX_LEADERS {
            self.leaders.clear();
        }
        self.leaders.insert(log.to_owned(), Known { endpoint, term });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(n: u16) -> Endpoint {
        Endpoint::new(&format!("127.0.0.1:{n}")).unwrap()
    }

    fn hint(n: u16, term: u64) -> Leader {
        Leader { node_id: n.into(), address: format!("http://127.0.0.1:{n}"), term }
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_asks_its_own_zone_again_after_a_relay_has_sent_it_elsewhere() {
        let routing = Routing::new(vec![at(1), at(2)]).in_zone(Some("here".to_owned()));
        routing.located(&at(1), Some("here"));
        routing.learn_holders("a", &["127.0.0.1:2".to_owned()]);
        let read = || routing.reader("a", Route::Nearest, &Consistency::linearizable(), None).0;
        assert_eq!([read(), read()], [at(2), at(2)]);
        tokio::time::advance(REMOTE_HOLDERS_KEPT_FOR).await;
        assert_eq!([read(), read()], [at(2), at(1)]);
    }

    #[test]
    fn hints_are_followed_and_old_ones_are_not() {
        let routing = Routing::new(vec![at(1), at(2)]);
        assert_eq!(routing.writer("a"), at(1));
        assert_eq!(routing.learn("a", &hint(3, 5)), Some(at(3)));
        assert_eq!(routing.writer("a"), at(3));
        assert_eq!(routing.writer("b"), at(3), "the best guess");
        assert_eq!(routing.endpoints(), [at(1), at(2), at(3)]);
        assert_eq!(routing.learn("a", &hint(1, 4)), None);
        assert_eq!(routing.writer("a"), at(3));
        routing.confirm("a", &at(2), 6);
        assert_eq!(routing.writer("a"), at(2));
        routing.confirm("a", &at(1), 5);
        assert_eq!(routing.writer("a"), at(2));
        routing.forget("a", &at(1));
        assert_eq!(routing.writer("a"), at(2), "only who is known is forgotten");
        routing.forget("a", &at(2));
        assert_eq!(routing.writer("a"), at(1));
        // After being forgotten, an old term may come back.
        assert_eq!(routing.learn("a", &hint(1, 4)), Some(at(1)));
        assert_eq!(routing.learn("a", &Leader { address: " ".into(), ..hint(1, 9) }), None);
    }

    #[test]
    fn tls_is_never_left() {
        let routing = Routing::new(vec![Endpoint::new("https://a:1").unwrap()]);
        let leader = routing.learn("a", &Leader { address: "http://b:2".into(), ..hint(2, 1) });
        assert_eq!(leader, Endpoint::new("https://b:2").ok());
        assert_eq!(routing.named("c:3").unwrap().as_str(), "https://c:3");
    }

    #[test]
    fn the_ring() {
        let routing = Routing::new(vec![at(1), at(2), at(3)]);
        assert_eq!(routing.after(&at(1)), at(2));
        assert_eq!(routing.after(&at(3)), at(1));
        assert_eq!(routing.after(&at(9)), at(1));
    }

    #[test]
    fn wrong_hints_are_bounded() {
        let routing = Routing::new(vec![at(1)]);
        for n in 100..500 {
            routing.learn("a", &hint(n, n.into()));
        }
        assert_eq!(routing.endpoints().len(), 1 + MAX_LEARNED);
    }
}
