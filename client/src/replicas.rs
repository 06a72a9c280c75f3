//! Which replica a read goes to, depending on how each replica has worked lately. No I/O: time and
//! random numbers are arguments.
//!
//! A replica that is down or too stale for a read is *ejected*: reads go elsewhere until it has
//! answered a probe, which requests exactly what the replica could not serve. A stale replica is
//! ejected only for reads that need as much freshness. A replica that is much slower than the
//! others gets no reads either while there are others. Probes are sent only while there are reads.
//! If all replicas are ejected, the read goes to the one whose probe is due first, because an error
//! from a node is more useful than one from the client. Stale replicas come before those that are down.
//!
//! A *drained* replica gets reads only if no other one works, until a probe finds that the drain has ended.

use std::time::Duration;

use crate::{
    backoff::{Backoff, jittered},
    consistency::{Consistency, Level},
    runtime::Instant,
    transport::Endpoint,
};

/// Which replicas reads go to. Every replica can serve every read. See
/// [`ClientBuilder::route`](crate::ClientBuilder::route).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Route {
    /// To the leader.
    Leader,
    /// To all replicas in turn.
    Spread,
    /// To a replica in the client's own zone ([`ClientBuilder::zone`](crate::ClientBuilder::zone)) that
    /// works and is not much slower than the others, or else to the one with the shortest round trip. For replicas in
    /// several locations. The client learns the replicas' zones during its first read, and a tail moves
    /// to the client's zone as soon as a replica works there.
    Nearest,
    /// To the replica with the fewest unanswered reads of this client. For reads of very different
    /// sizes.
    LeastLoaded,
    /// Always to the same replica for the same number, while that replica works. Makes use of what
    /// the replica has in memory. To get the number from a key, use [`Route::pinned_by`].
    Pinned(u64),
}

impl Route {
    /// Returns a [`Route::Pinned`] for a key, such as a user or the name of a log. Clients with the
    /// same endpoints choose the same replica for the same key.
    #[must_use]
    pub fn pinned_by(key: impl AsRef<[u8]>) -> Self {
        Self::Pinned(fnv1a(key.as_ref()))
    }
}

/// Weight of a new measurement in the average round trip.
const WEIGHT: f64 = 0.3;

/// [`Route::Nearest`] measures each replica again after this long.
const MEASURE_EVERY: Duration = Duration::from_secs(10);

/// A slow replica is measured again after this long.
const SLOW_EVERY: Duration = Duration::from_secs(1);

/// A drained replica is probed this often.
const DRAINED_EVERY: Duration = Duration::from_secs(2);

/// A replica is slow if its round trip is this many times that of the best replica...
const SLOW_FACTOR: u32 = 4;

/// ...and longer by this much. Smaller differences are no reason to send it no reads.
const SLOW_MARGIN: Duration = Duration::from_millis(50);

/// Time of the first ejection. It doubles with each further one in a row.
const EJECTED: Duration = Duration::from_millis(250);

/// Longest time until the next probe.
const EJECTED_MAX: Duration = Duration::from_secs(15);

/// Why a replica is ejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// It did not answer, or it is stopping.
    Down,
    /// It could not prove this staleness bound.
    Stale(Duration),
}

impl Fault {
    /// Whether it matters for a read with this staleness bound.
    fn concerns(self, bound: Option<Duration>) -> bool {
        match self {
            Self::Down => true,
            Self::Stale(missed) => bound.is_some_and(|bound| bound <= missed),
        }
    }

    /// Whether it excludes more reads than the known reason.
    fn exceeds(self, known: Self) -> bool {
        match (self, known) {
            (_, Self::Down) => false,
            (Self::Down, Self::Stale(_)) => true,
            (Self::Stale(now), Self::Stale(known)) => now > known,
        }
    }
}

/// The staleness bound of a read. `None`: any age will do. A read that requires a position counts
/// as one with the bound 0, because a replica that lacked one position will lack the next one, too.
pub(crate) fn bound(consistency: &Consistency) -> Option<Duration> {
    match consistency.level() {
        _ if consistency.has_positions() => Some(Duration::ZERO),
        // The log's own level is not known here, so assume the strictest.
        Level::Linearizable | Level::OfLog => Some(Duration::ZERO),
        Level::Bounded(bound) => Some(bound),
        Level::Eventual => None,
    }
}

#[derive(Debug)]
struct Ejection {
    why: Fault,
    /// When the next probe is due.
    until: Instant,
    /// The consistency that it could not meet.
    requested: Consistency,
}

#[derive(Debug)]
struct Replica {
    endpoint: Endpoint,
    /// Moving average, and the time of the last measurement.
    round_trip: Option<(Duration, Instant)>,
    in_flight: u32,
    /// Failures in a row.
    failures: u32,
    ejection: Option<Ejection>,
    probing: bool,
    /// When it last reported that it is drained.
    drained: Option<Instant>,
    /// Whether it is in the client's zone; `None`: it has not answered a probe yet.
    is_here: Option<bool>,
}

/// A probe to send. Pass its result to [`Replicas::probed`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Probe {
    pub(crate) endpoint: Endpoint,
    pub(crate) required: Consistency,
}

#[derive(Debug, Default)]
pub(crate) struct Replicas {
    /// Only grows. Never empty once it is in use.
    all: Vec<Replica>,
    turn: usize,
    /// The client's; `None`: it has not named one.
    zone: Option<String>,
}

impl Replicas {
    /// Sets the client's zone.
    pub(crate) fn prefer(&mut self, zone: Option<String>) {
        self.zone = zone;
    }

    pub(crate) fn add(&mut self, endpoint: Endpoint) {
        self.all.push(Replica {
            endpoint,
            round_trip: None,
            in_flight: 0,
            failures: 0,
            ejection: None,
            probing: false,
            drained: None,
            is_here: None,
        });
    }

    /// Sets whose turn is first, so that clients that start together don't all go to the same
    /// replica.
    pub(crate) fn begin_at(&mut self, turn: usize) {
        self.turn = turn;
    }

    pub(crate) fn len(&self) -> usize {
        self.all.len()
    }

    pub(crate) fn first(&self) -> &Endpoint {
        &self.all[0].endpoint
    }

    pub(crate) fn endpoints(&self) -> impl Iterator<Item = &Endpoint> {
        self.all.iter().map(|replica| &replica.endpoint)
    }

    fn get(&mut self, endpoint: &Endpoint) -> Option<&mut Replica> {
        self.all.iter_mut().find(|replica| replica.endpoint == *endpoint)
    }

    /// Where the next read goes, which has this staleness bound. Not to `failed`, unless there is
    /// no other replica. To one of the log's `holders`, if any of them works.
    pub(crate) fn choose(
        &mut self,
        route: Route,
        bound: Option<Duration>,
        failed: Option<&Endpoint>,
        holders: &[Endpoint],
    ) -> Endpoint {
        self.turn = self.turn.wrapping_add(1);
        let mut usable = self.usable(bound, failed);
        let holds = |at: &usize| holders.contains(&self.all[*at].endpoint);
        if usable.iter().any(holds) {
            usable.retain(holds);
        }
        // Replicas that are equally good take turns.
        let in_turn =
            |at: &usize| (at + self.all.len() - self.turn % self.all.len()) % self.all.len();
        let round_trip = |at: &usize| self.all[*at].round_trip.map_or(Duration::MAX, |r| r.0);
        let best = match route {
            Route::Leader | Route::Spread => match holders {
                [] => usable.into_iter().min_by_key(in_turn),
                // The first of them would also get the turns of all nodes that lack the log.
                _ => Some(usable[mix(self.turn as u64) as usize % usable.len()]),
            },
            Route::Nearest => usable.into_iter().min_by_key(|at| {
                (self.all[*at].is_here != Some(true), round_trip(at), in_turn(at))
            }),
            Route::LeastLoaded => {
                usable.into_iter().min_by_key(|at| (self.all[*at].in_flight, in_turn(at)))
            }
            // Rendezvous hashing: if a replica is ejected, only its keys move.
            Route::Pinned(key) => usable.into_iter().max_by_key(|at| {
                let name = fnv1a(self.all[*at].endpoint.as_str().as_bytes());
                mix(name ^ mix(key))
            }),
        };
        self.all[best.expect("there is always a replica to ask")].endpoint.clone()
    }

    /// The replicas that work. If there are none, the one whose probe is due first.
    fn usable(&self, bound: Option<Duration>, failed: Option<&Endpoint>) -> Vec<usize> {
        let others = |at: &usize| failed != Some(&self.all[*at].endpoint);
        let out = |at: usize| self.all[at].ejection.as_ref().is_some_and(|e| e.why.concerns(bound));
        let mut well: Vec<_> = (0..self.all.len()).filter(|at| others(at) && !out(*at)).collect();
        let in_use = |at: &usize| self.all[*at].drained.is_none();
        if well.iter().any(in_use) {
            well.retain(in_use);
        }
        let quick: Vec<_> = well.iter().copied().filter(|at| !self.is_slow(*at)).collect();
        if !quick.is_empty() {
            return quick;
        }
        if !well.is_empty() {
            return well;
        }
        // A replica that is stale for one log may still serve those of other groups.
        let due = |at: &usize| {
            let ejection = self.all[*at].ejection.as_ref();
            ejection.map(|ejection| (ejection.why == Fault::Down, ejection.until))
        };
        let first = (0..self.all.len()).filter(others).min_by_key(due);
        vec![first.unwrap_or(0)]
    }

    /// Whether it is much slower than the best replica that works.
    fn is_slow(&self, at: usize) -> bool {
        let Some((own, _)) = self.all[at].round_trip else { return false };
        let well = self.all.iter().filter(|replica| replica.ejection.is_none());
        let best = well.filter_map(|replica| replica.round_trip).map(|r| r.0).min().unwrap_or(own);
        own > best * SLOW_FACTOR && own > best + SLOW_MARGIN
    }

    /// The probes to send now. Each is returned once.
    pub(crate) fn due(&mut self, route: Route, now: Instant) -> Vec<Probe> {
        let mut due = Vec::new();
        for at in 0..self.all.len() {
            let replica = &self.all[at];
            let older = |than| {
                replica.round_trip.is_none_or(|(_, moved)| now.duration_since(moved) >= than)
            };
            let to_locate = self.zone.is_some() && replica.is_here.is_none();
            let required = match &replica.ejection {
                _ if replica.probing => continue,
                Some(ejection) if ejection.until <= now => ejection.requested.clone(),
                None if replica.drained.is_some_and(|since| since + DRAINED_EVERY <= now) => {
                    Consistency::eventual()
                }
                None if self.is_slow(at) && older(SLOW_EVERY) => Consistency::eventual(),
                None if route == Route::Nearest && (to_locate || older(MEASURE_EVERY)) => {
                    Consistency::eventual()
                }
                _ => continue,
            };
            due.push(Probe { endpoint: replica.endpoint.clone(), required });
            self.all[at].probing = true;
        }
        due
    }

    /// Counts a read that begins, if its node is known. Returns whether it was counted.
    pub(crate) fn began(&mut self, endpoint: &Endpoint) -> bool {
        let Some(replica) = self.get(endpoint) else { return false };
        replica.in_flight += 1;
        true
    }

    /// Counts the end of a read that was counted, successful or not.
    pub(crate) fn ended(&mut self, endpoint: &Endpoint) {
        if let Some(replica) = self.get(endpoint) {
            assert!(replica.in_flight > 0, "every read that ends has begun");
            replica.in_flight -= 1;
        }
    }

    /// Records an answer. `round_trip` is given if the replica did not have to wait.
    pub(crate) fn answered(
        &mut self,
        endpoint: &Endpoint,
        round_trip: Option<Duration>,
        now: Instant,
    ) {
        let Some(replica) = self.get(endpoint) else { return };
        if let Some(sample) = round_trip {
            let average = replica
                .round_trip
                .map_or(sample, |(known, _)| known.mul_f64(1.0 - WEIGHT) + sample.mul_f64(WEIGHT));
            replica.round_trip = Some((average, now));
        }
        // An ejected replica may get a read if all are ejected. Only a probe brings it back.
        if replica.ejection.is_none() {
            replica.failures = 0;
        }
    }

    /// Records that a replica could not meet the consistency `requested`, and ejects it.
    pub(crate) fn failed(
        &mut self,
        endpoint: &Endpoint,
        why: Fault,
        requested: &Consistency,
        now: Instant,
        random: f64,
    ) {
        let Some(replica) = self.get(endpoint) else { return };
        // Calls that were in flight when it was ejected show nothing new.
        if replica.ejection.as_ref().is_some_and(|known| !why.exceeds(known.why)) {
            return;
        }
        self.eject(endpoint, why, requested, now, random);
    }

    fn eject(
        &mut self,
        endpoint: &Endpoint,
        why: Fault,
        requested: &Consistency,
        now: Instant,
        random: f64,
    ) {
        let Some(replica) = self.get(endpoint) else { return };
        replica.failures += 1;
        let doubled = Backoff::new(EJECTED, EJECTED_MAX).doubled(replica.failures - 1);
        let until = now + jittered(doubled, random);
        replica.ejection = Some(Ejection { why, until, requested: requested.clone() });
    }

    /// Records whether a replica is drained.
    pub(crate) fn set_drained(&mut self, endpoint: &Endpoint, drained: bool, now: Instant) {
        if let Some(replica) = self.get(endpoint) {
            replica.drained = drained.then_some(now);
        }
    }

    /// Whether a replica is neither drained nor ejected.
    pub(crate) fn is_in_use(&self, endpoint: &Endpoint) -> bool {
        let replica = self.all.iter().find(|replica| replica.endpoint == *endpoint);
        replica.is_some_and(|replica| replica.drained.is_none() && replica.ejection.is_none())
    }

    /// Whether the client has a zone, and this replica is not known to be in it.
    pub(crate) fn is_outside_zone(&self, endpoint: &Endpoint) -> bool {
        let replica = self.all.iter().find(|replica| replica.endpoint == *endpoint);
        self.zone.is_some() && replica.is_none_or(|replica| replica.is_here != Some(true))
    }

    /// Records the zone in the answer to a probe; `None`: the answer names none.
    pub(crate) fn located(&mut self, endpoint: &Endpoint, zone: Option<&str>) {
        let is_here = zone.is_some() && zone == self.zone.as_deref();
        if let Some(replica) = self.get(endpoint) {
            replica.is_here = Some(is_here);
        }
    }

    /// Ends a probe without a result, so it is still due.
    pub(crate) fn repeat_probe(&mut self, endpoint: &Endpoint) {
        if let Some(replica) = self.get(endpoint) {
            replica.probing = false;
        }
    }

    /// Records the result of a probe: the round trip, or `None` if it failed.
    pub(crate) fn probed(
        &mut self,
        endpoint: &Endpoint,
        outcome: Option<Duration>,
        now: Instant,
        random: f64,
    ) {
        let Some(replica) = self.get(endpoint) else { return };
        replica.probing = false;
        let ejection = replica.ejection.take();
        let Some(round_trip) = outcome else {
            let (why, requested) = match ejection {
                Some(Ejection { why, requested, .. }) => (why, requested),
                None => (Fault::Down, Consistency::eventual()),
            };
            return self.eject(endpoint, why, &requested, now, random);
        };
        let mut sample = Some(round_trip);
        if let Some(Ejection { requested, .. }) = ejection {
            // Measurements from before the failure are outdated.
            replica.round_trip = None;
            // A replica may have to wait for a proof, so only an eventual read shows the round
            // trip.
            sample = sample.filter(|_| requested == Consistency::eventual());
        }
        self.answered(endpoint, sample, now);
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// Spreads the bits (the finalizer of SplitMix64).
fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
#[path = "replicas_tests.rs"]
mod tests;
