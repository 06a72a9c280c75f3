//! How far this replica lags, for operators and load balancers. It proves nothing to a reader.
//!
//! Whatever cuts a replica off usually cuts off the load balancer that checks it, too. So the first
//! check makes the node check itself from then on ([`Probation::watched`]), and time without checks
//! counts against the replica: its lag is unknown then.
//!
//! [`ReportedLag`] and its parts are pure: the clock is passed in.

use std::{sync::Arc, time::Duration};

use super::replica_freshness::{NodeFreshness, ProofWait, ReplicaFreshness};
use crate::{clock::BootInstant, runtime};

/// Interval between checks while the lag is being watched. Each check costs one probe, unless readers cause probes
/// anyway.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// A replica is checked for this long after the last request for its lag: longer than the interval
/// of any load balancer.
const WATCH_FOR: Duration = Duration::from_secs(120);

/// After a longer time without a check the lag counts as unknown: two checks are missing because
/// the process or the machine was stopped, or nobody had asked yet.
const LONGEST_SILENCE: Duration = Duration::from_secs(3);

const _: () = assert!(
    LONGEST_SILENCE.as_millis() > 2 * CHECK_EVERY.as_millis(),
    "a check that comes late on a busy machine is no silence"
);

/// Seconds remembered; more than any window that is asked for.
const SECONDS: usize = 64;

/// Longest window that [`RecentMaximum::over`] can answer for.
const MAX_WINDOW: Duration = Duration::from_secs(60);

const _: () = assert!(MAX_WINDOW.as_secs() < SECONDS as u64 - 1, "a window is remembered whole");

/// How far a replica lags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lag {
    /// Now; `None`: unknown, as nothing was proven since the start.
    pub now: Option<Duration>,
    /// The worst during probation; `None`: it was unknown at some time.
    pub worst: Option<Duration>,
}

impl ReplicaFreshness {
    /// An answer stated this age.
    pub fn stated(&self, age: Duration) {
        self.proofs.lag().ages.observe(self.now(), age);
    }

    /// The worst age that an answer of the last minute stated; `None`: none stated one.
    #[must_use]
    pub fn worst_age(&self) -> Option<Duration> {
        self.proofs.lag().ages.over(self.now(), MAX_WINDOW)
    }

    /// Waits up to `timeout` until this replica has applied everything that was acknowledged more
    /// than `bound` ago. Returns whether it has.
    pub async fn catch_up(&self, bound: Duration, timeout: Duration) -> bool {
        let group = &self.proofs.group;
        let fresh = async {
            let moment = self.now().before(bound);
            let Ok(proof) = self.proof(moment, ProofWait::OneProbe).await else { return false };
            group.wait_applied(proof.index).await;
            group.watch_applied().borrow().index >= proof.index
        };
        runtime::timeout(timeout, fresh).await.unwrap_or(false)
    }

    /// How far this replica lags; `None` if nothing was proven since the start. Without a proof
    /// newer than `bound` it waits up to `timeout` for one, and until that is applied.
    pub async fn lag(&self, bound: Duration, timeout: Duration) -> Option<Duration> {
        let proofs = &self.proofs;
        // If it comes late or not at all, the older proofs tell how far it lags.
        self.catch_up(bound, timeout).await;
        let applied = proofs.group.watch_applied().borrow().index;
        let visible = proofs.valid().proofs.visible_at(applied);
        let now = self.now();
        let mut lag = proofs.lag();
        lag.saw(visible);
        lag.now(now)
    }

    /// The same, and the worst lag during `probation`. The node checks itself for a while from then
    /// on.
    pub async fn lag_on_probation(
        &self,
        bound: Duration,
        timeout: Duration,
        probation: Duration,
    ) -> Lag {
        let bound = self.proofs.lag().probation.watch(self.now(), bound);
        self.shared.check_lag.notify_one();
        let now = self.check(bound, timeout).await;
        let worst = match probation.is_zero() {
            true => now,
            false => self.proofs.lag().probation.worst(self.now(), probation),
        };
        Lag { now, worst }
    }

    async fn check(&self, bound: Duration, timeout: Duration) -> Option<Duration> {
        let lag = self.lag(bound, timeout).await;
        self.proofs.lag().probation.record(self.now(), lag);
        lag
    }
}

/// Checks the groups whose lag somebody asks for.
pub(super) async fn keep_checking(shared: Arc<NodeFreshness>) {
    loop {
        let (now, mut watched) = (shared.clock.boot(), Vec::new());
        shared.each(|proofs| {
            let Some(bound) = proofs.lag().probation.watched(now) else { return };
            let freshness = ReplicaFreshness { shared: shared.clone(), proofs: proofs.clone() };
            watched.push(async move { freshness.check(bound, CHECK_EVERY / 2).await });
        });
        let checks = runtime::join_all(watched).await;
        match checks.is_empty() {
            true => shared.check_lag.notified().await,
            false => runtime::sleep(CHECK_EVERY).await,
        }
    }
}

/// What is reported about one group.
pub(super) struct ReportedLag {
    /// Ages that answers stated.
    ages: RecentMaximum,
    pub(super) probation: Probation,
    /// The latest moment whose visibility was ever proven. Unlike the proofs, it survives a change of term: a replica's
    /// lag does not become unknown because its leader changed.
    visible_at: Option<BootInstant>,
}

impl ReportedLag {
    pub(super) fn new(now: BootInstant) -> Self {
        let ages = RecentMaximum::default();
        Self { ages, probation: Probation::new(now), visible_at: None }
    }

    /// Everything acknowledged before `visible` was proven to be applied.
    pub(super) fn saw(&mut self, visible: Option<BootInstant>) {
        self.visible_at = self.visible_at.max(visible);
    }

    pub(super) fn now(&self, now: BootInstant) -> Option<Duration> {
        self.visible_at.map(|moment| now.since(moment))
    }

    /// The clock may have stood still: the lag is unknown from then on.
    pub(super) fn lose_track(&mut self, now: BootInstant) {
        self.visible_at = None;
        self.probation.record(now, None);
    }
}

/// Whether a replica has kept up for a while.
#[derive(Debug)]
pub(super) struct Probation {
    /// What checks found; [`Duration::MAX`] where unknown.
    lags: RecentMaximum,
    last_check: BootInstant,
    /// The tightest bound requested, and when that request expires.
    asked: Option<(Duration, BootInstant)>,
}

impl Probation {
    /// A replica that has just started has to show first that it keeps up.
    fn new(now: BootInstant) -> Self {
        let mut lags = RecentMaximum::default();
        lags.observe(now, Duration::MAX);
        Self { lags, last_check: now, asked: None }
    }

    /// Records a request to check the replica against `bound`. Returns the tightest bound requested, which determines
    /// how precise the checks must be.
    fn watch(&mut self, now: BootInstant, bound: Duration) -> Duration {
        let tightest = self.watched(now).map_or(bound, |known| known.min(bound));
        self.asked = Some((tightest, now.after(WATCH_FOR)));
        tightest
    }

    /// The bound to check for; `None` while nobody asks.
    fn watched(&self, now: BootInstant) -> Option<Duration> {
        self.asked.filter(|(_, until)| now < *until).map(|(bound, _)| bound)
    }

    /// A check found this lag; `None`: unknown.
    pub(super) fn record(&mut self, now: BootInstant, lag: Option<Duration>) {
        let lag = match now.since(self.last_check) > LONGEST_SILENCE {
            true => None,
            false => lag,
        };
        self.lags.observe(now, lag.unwrap_or(Duration::MAX));
        self.last_check = now;
    }

    /// The worst lag during `probation`; `None`: it was unknown at some time.
    pub(super) fn worst(&self, now: BootInstant, probation: Duration) -> Option<Duration> {
        self.lags.over(now, probation).filter(|worst| *worst < Duration::MAX)
    }
}

/// One maximum for each of the last seconds.
#[derive(Debug)]
struct RecentMaximum {
    /// By second modulo [`SECONDS`]: which second, and its maximum.
    seconds: [Option<(u64, Duration)>; SECONDS],
}

impl Default for RecentMaximum {
    fn default() -> Self {
        Self { seconds: [None; SECONDS] }
    }
}

fn second(at: BootInstant) -> u64 {
    at.since(BootInstant::default()).as_secs()
}

impl RecentMaximum {
    /// It was `value` at `now`.
    fn observe(&mut self, now: BootInstant, value: Duration) {
        let second = second(now);
        let slot = &mut self.seconds[(second % SECONDS as u64) as usize];
        match slot {
            Some((of, worst)) if *of == second => *worst = value.max(*worst),
            _ => *slot = Some((second, value)),
        }
    }

    /// The maximum of the `window` before `now`, and up to a second longer. `None`: nothing was
    /// observed.
    fn over(&self, now: BootInstant, window: Duration) -> Option<Duration> {
        let window = window.min(MAX_WINDOW);
        let (from, to) = (second(now.before(window)), second(now));
        let inside = self.seconds.iter().flatten().filter(|(of, _)| (from..=to).contains(of));
        inside.map(|(_, worst)| *worst).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(5);

    fn at(ms: u64) -> BootInstant {
        BootInstant::at(Duration::from_millis(ms))
    }

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    fn checks(probation: &mut Probation, from_s: u64, to_s: u64) {
        (from_s..to_s).for_each(|s| probation.record(at(s * 1000), Some(ms(20))));
    }

    #[test]
    fn it_begins_with_a_start_and_ends_when_nothing_worse_was_seen_for_a_while() {
        let mut probation = Probation::new(at(0));
        checks(&mut probation, 1, 6);
        assert_eq!(probation.worst(at(5_900), WINDOW), None);
        checks(&mut probation, 6, 8);
        assert_eq!(probation.worst(at(7_100), WINDOW), Some(ms(20)));
        probation.record(at(7_500), Some(ms(900)));
        assert_eq!(probation.worst(at(7_600), WINDOW), Some(ms(900)));
        probation.record(at(8_000), None);
        assert_eq!(probation.worst(at(8_100), WINDOW), None);
    }

    #[test]
    fn time_without_checks_counts_against_the_replica() {
        // It was stopped, or cut off together with its checker, and the next check finds it well.
        for (silence, proven) in [(2_900, true), (3_100, false), (15_000, false)] {
            let mut probation = Probation::new(at(0));
            checks(&mut probation, 1, 20);
            let back = 19_000 + silence;
            probation.record(at(back), Some(ms(20)));
            assert_eq!(probation.worst(at(back), WINDOW).is_some(), proven, "{silence} ms");
        }
    }

    #[test]
    fn a_replica_is_watched_at_the_tightest_bound_that_anybody_asks_for() {
        let mut probation = Probation::new(at(0));
        assert_eq!(probation.watched(at(0)), None);
        assert_eq!(probation.watch(at(0), ms(500)), ms(500));
        assert_eq!(probation.watch(at(10), ms(5_000)), ms(500), "fit for both");
        assert_eq!(probation.watch(at(20), ms(200)), ms(200));
        let end = 20 + WATCH_FOR.as_millis() as u64;
        assert_eq!(probation.watched(at(end - 1)), Some(ms(200)));
        assert_eq!(probation.watched(at(end)), None, "nobody asks any more");
        assert_eq!(probation.watch(at(end), ms(5_000)), ms(5_000));
    }

    #[test]
    fn the_maximum_of_the_window_and_nothing_older() {
        let mut worst = RecentMaximum::default();
        assert_eq!(worst.over(at(0), MAX_WINDOW), None);
        worst.observe(at(1_500), ms(900));
        worst.observe(at(1_600), ms(20));
        worst.observe(at(4_000), ms(30));
        assert_eq!(worst.over(at(4_100), ms(60_000)), Some(ms(900)));
        assert_eq!(worst.over(at(4_100), ms(2_600)), Some(ms(900)), "the window begins within it");
        assert_eq!(worst.over(at(4_100), ms(1_000)), Some(ms(30)));
        assert_eq!(worst.over(at(61_900), MAX_WINDOW), Some(ms(900)));
        assert_eq!(worst.over(at(63_000), MAX_WINDOW), Some(ms(30)));
        assert_eq!(worst.over(at(70_000), MAX_WINDOW), None);
    }

    #[test]
    fn an_old_second_makes_room_for_a_new_one() {
        let mut worst = RecentMaximum::default();
        for second in 0..1_000 {
            worst.observe(at(second * 1_000), ms(second));
            assert_eq!(worst.over(at(second * 1_000), MAX_WINDOW), Some(ms(second)));
        }
        // Fewer than were remembered, and each in its window only.
        assert_eq!(worst.over(at(1_058_500), MAX_WINDOW), Some(ms(999)));
        assert_eq!(worst.over(at(1_060_500), MAX_WINDOW), None);
    }
}
