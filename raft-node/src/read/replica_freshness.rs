//! Gathers [proofs](super::proofs) of freshness for all groups of a node while there are readers.
//!
//! Probes leave about every 50 ms while there are readers; at once when a read needs a newer proof than it has; never
//! when nobody reads. At most one probe is in flight to each peer, for all groups that it leads ([`super::prober`]).
//! Asking how far a replica lags causes probes as well ([`super::reported_lag`]).

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard, RwLock};
use quorate_state_machine::{
    planted,
    types::{GroupId, LogIndex, LogPoint, Term},
};
use tokio::sync::{Notify, watch};

use super::{
    ReadFailure, prober,
    proofs::{ProbeStart, Proof, Proofs},
    read_index::ReadIndexer,
    reported_lag::{self, ReportedLag},
};
use crate::{
    clock::{BootInstant, Clock, SuspendDetector},
    peer::client::PeerClient,
    raft::group::Group,
    runtime,
};

/// Between probes while there are readers: a bound of a few hundred milliseconds is met without a
/// wait.
const INTERVAL: Duration = Duration::from_millis(50);

/// Probes continue for this long after the last read, so that the next one soon after it finds a
/// proof.
const LINGER: Duration = Duration::from_secs(2);

/// The proofs of one replica. Cheap to clone.
#[derive(Clone)]
pub struct ReplicaFreshness {
    pub(super) shared: Arc<NodeFreshness>,
    pub(super) proofs: Arc<GroupProofs>,
}

/// What the replicas of a node and the tasks that serve them share.
pub struct NodeFreshness {
    groups: RwLock<BTreeMap<GroupId, Arc<GroupProofs>>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) client: Arc<PeerClient>,
    /// Wakes the task that sends probes.
    pub(super) probe: Notify,
    /// Wakes the task that checks the lag.
    pub(super) check_lag: Notify,
    pub(super) nonce: AtomicU64,
}

/// How long a read waits for a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProofWait {
    /// Until the caller's deadline.
    UntilDeadline,
    /// Until a probe fails, or one ends that left after the read arrived.
    OneProbe,
}

impl NodeFreshness {
    /// Starts the tasks.
    #[must_use]
    pub fn start(clock: Arc<dyn Clock>, client: Arc<PeerClient>) -> Arc<Self> {
        let shared = Arc::new(Self {
            groups: RwLock::default(),
            clock,
            client,
            probe: Notify::new(),
            check_lag: Notify::new(),
            nonce: AtomicU64::new(1),
        });
        runtime::spawn(prober::run(shared.clone()));
        runtime::spawn(reported_lag::keep_checking(shared.clone()));
        shared
    }

    /// Gathers proofs for a replica from now on. It starts with none.
    #[must_use]
    pub fn add(self: &Arc<Self>, group: Group, indexer: ReadIndexer) -> ReplicaFreshness {
        let proofs = Arc::new(GroupProofs::new(group, indexer, self.clock.clone()));
        self.groups.write().insert(proofs.group.id, proofs.clone());
        ReplicaFreshness { shared: self.clone(), proofs }
    }

    /// Sends no more probes for a replica.
    pub fn remove(&self, id: GroupId) {
        self.groups.write().remove(&id);
    }

    /// Calls `visit` for each replica, in the order of their groups.
    pub(super) fn each(&self, visit: impl FnMut(&Arc<GroupProofs>)) {
        self.groups.read().values().for_each(visit);
    }
}

impl ReplicaFreshness {
    /// Now, on the clock of the proofs.
    #[must_use]
    pub fn now(&self) -> BootInstant {
        self.shared.clock.boot()
    }

    /// Records a read of this group, which keeps its proofs fresh for a while.
    pub fn touch(&self) {
        let now = millis(self.now());
        // The first read after a quiet time wakes the task; the others cost one store.
        let before = self.proofs.last_read_ms.swap(now, Ordering::Relaxed);
        if now.saturating_sub(before) > LINGER.as_millis() as u64 / 2 {
            self.shared.probe.notify_one();
        }
    }

    /// Upper bound on the age of a state of this group that has applied up to `applied`; to be
    /// called *after* the data was read. `None`: unknown.
    #[must_use]
    pub fn age(&self, applied: LogIndex) -> Option<Duration> {
        let proofs = self.proofs.valid();
        proofs.proofs.age(self.now(), applied)
    }

    /// To be called before this node, as the leader, asks its quorum for a read index.
    #[must_use]
    pub fn begin_round(&self) -> ProbeStart {
        self.proofs.valid().proofs.begin_probe(self.now())
    }

    /// The quorum confirmed that read index: as good as the answer to a probe.
    pub fn confirm_round(&self, round: ProbeStart, at: LogPoint) {
        let group = &self.proofs;
        group.confirm(round, at.index, at.term, group.group.watch_applied().borrow().index);
        // Reads that wait for a proof may have got it; no probe will be sent for them then.
        if group.ended.receiver_count() > 0 {
            group.ended.send_replace(EndedProbe { sent: round.sent(), failure: None });
        }
    }

    /// Round trip of the last confirmed probe; `None` before the first.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        let us = self.proofs.round_trip_us.load(Ordering::Relaxed);
        (us > 0).then(|| Duration::from_micros(us))
    }

    /// A proof of everything acknowledged before `moment`.
    ///
    /// # Errors
    /// The [`ReadFailure`] of the probe, unless `wait` is [`ProofWait::UntilDeadline`].
    pub async fn proof(&self, moment: BootInstant, wait: ProofWait) -> Result<Proof, ReadFailure> {
        let group = &self.proofs;
        let asked = self.now();
        let mut ended = group.ended.subscribe();
        let mut first = true;
        loop {
            ended.mark_unchanged();
            if let Some(proof) = group.valid().proofs.proof_since(moment) {
                return Ok(proof);
            }
            if wait == ProofWait::OneProbe && !first {
                let ended = ended.borrow();
                match &ended.failure {
                    Some(failure) => return Err(failure.clone()),
                    // It was confirmed, and what it proved was dropped at once.
                    None if ended.sent >= asked => return Err(ReadFailure::NoQuorum),
                    // It had left before the read arrived: the next probe is newer.
                    None => {}
                }
            }
            first = false;
            group.wanted_us.fetch_max(micros(moment), Ordering::AcqRel);
            self.shared.probe.notify_one();
            if ended.changed().await.is_err() {
                return Err(ReadFailure::Stopped("the freshness task is gone".to_owned()));
            }
        }
    }
}

/// One group's proofs, and which further ones its readers need.
pub(super) struct GroupProofs {
    pub(super) group: Group,
    pub(super) indexer: ReadIndexer,
    tracked: Tracked,
    /// Time of the last read, on the boot clock; 0: never.
    last_read_ms: AtomicU64,
    /// The latest moment for which a waiting read needs a proof, on the boot clock.
    wanted_us: AtomicU64,
    /// The probe that ended last, confirmed or not.
    ended: watch::Sender<EndedProbe>,
    /// Of the last confirmed probe.
    round_trip_us: AtomicU64,
}

#[derive(Default)]
struct EndedProbe {
    /// When it left.
    sent: BootInstant,
    /// Why it proved nothing.
    failure: Option<ReadFailure>,
}

/// The proofs, and the reported lag. Both are reset if the clock may have stood still.
struct Tracked {
    clock: Arc<dyn Clock>,
    proofs: Mutex<Tracker>,
    lag: Mutex<ReportedLag>,
}

/// The proofs, with the last seen values of what invalidates them.
#[derive(Default)]
pub(super) struct Tracker {
    pub(super) proofs: Proofs,
    /// [`crate::raft::state_machine::GroupState::breaks`].
    breaks: u64,
    suspensions: SuspendDetector,
}

impl Tracked {
    fn new(clock: Arc<dyn Clock>) -> Self {
        let lag = ReportedLag::new(clock.boot());
        Self { clock, proofs: Mutex::default(), lag: Mutex::new(lag) }
    }

    /// The proofs that still hold after `breaks`, in `term`, and as far as the clocks tell.
    fn valid(&self, breaks: u64, term: Term) -> MutexGuard<'_, Tracker> {
        let mut tracker = self.proofs.lock();
        if std::mem::replace(&mut tracker.breaks, breaks) != breaks {
            tracker.proofs.drop_all();
        }
        if tracker.suspensions.check(self.clock.clock_offset()) {
            tracker.proofs.drop_all();
            self.lag().lose_track(self.clock.boot());
        }
        tracker.proofs.see_term(term);
        tracker
    }

    fn lag(&self) -> MutexGuard<'_, ReportedLag> {
        self.lag.lock()
    }
}

fn millis(at: BootInstant) -> u64 {
    at.since(BootInstant::default()).as_millis() as u64
}

/// Rounded up: a proof from a fraction of a microsecond before the moment must not satisfy it.
fn micros(at: BootInstant) -> u64 {
    at.since(BootInstant::default()).as_nanos().div_ceil(1000) as u64
}

impl GroupProofs {
    fn new(group: Group, indexer: ReadIndexer, clock: Arc<dyn Clock>) -> Self {
        Self {
            group,
            indexer,
            tracked: Tracked::new(clock),
            last_read_ms: AtomicU64::new(0),
            wanted_us: AtomicU64::new(0),
            ended: watch::Sender::new(EndedProbe::default()),
            round_trip_us: AtomicU64::new(0),
        }
    }

    /// The proofs that still hold.
    pub(super) fn valid(&self) -> MutexGuard<'_, Tracker> {
        self.tracked.valid(self.group.state().breaks(), self.group.term())
    }

    pub(super) fn lag(&self) -> MutexGuard<'_, ReportedLag> {
        self.tracked.lag()
    }

    fn confirm(&self, probe: ProbeStart, index: LogIndex, term: Term, applied: LogIndex) {
        let mut tracker = self.valid();
        tracker.proofs.confirm(probe, index, term);
        tracker.proofs.prune(applied);
        let visible = tracker.proofs.visible_at(applied);
        drop(tracker);
        self.lag().saw(visible);
    }

    /// When the next probe is due: `None` while nobody reads.
    pub(super) fn due(&self, now: BootInstant) -> Option<Duration> {
        let last_read = self.last_read_ms.load(Ordering::Relaxed);
        let quiet = millis(now).saturating_sub(last_read);
        let read = last_read > 0 && quiet <= LINGER.as_millis() as u64;
        let wanted = self.wanted_us.load(Ordering::Acquire);
        let tracker = self.valid();
        // Abandoned reads need no proof.
        if wanted > 0 && self.ended.receiver_count() > 0 {
            let moment = BootInstant::at(Duration::from_micros(wanted));
            if tracker.proofs.proof_since(moment).is_none() {
                return Some(Duration::ZERO);
            }
        }
        if !read {
            return None;
        }
        let newest = tracker.proofs.newest();
        Some(newest.map_or(Duration::ZERO, |sent| INTERVAL.saturating_sub(now.since(sent))))
    }

    /// Takes the answer to a probe, and wakes the reads that wait for it.
    pub(super) fn finish(
        &self,
        probe: ProbeStart,
        answer: Result<(LogIndex, Term), ReadFailure>,
        now: BootInstant,
    ) {
        let failure = match answer {
            Ok((index, term)) => {
                let applied = self.group.watch_applied().borrow().index;
                let probe = match planted::is("age_from_receive_time") {
                    true => self.valid().proofs.begin_probe(now),
                    false => probe,
                };
                self.confirm(probe, index, term, applied);
                let us = now.since(probe.sent()).as_micros().max(1) as u64;
                self.round_trip_us.store(us, Ordering::Relaxed);
                None
            }
            Err(failure) => Some(failure),
        };
        self.ended.send_replace(EndedProbe { sent: probe.sent(), failure });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::ManualClock;

    const TERM: Term = Term(3);
    const SECOND: Duration = Duration::from_secs(1);

    /// A proof that is a millisecond old, of a replica that has kept up for long.
    fn proven() -> (Arc<ManualClock>, Tracked) {
        let clock = Arc::new(ManualClock::default());
        clock.set_wall_ms(1_700_000_000_000);
        let tracked = Tracked::new(clock.clone());
        for _ in 0..20 {
            clock.advance(SECOND);
            tracked.lag().probation.record(clock.boot(), Some(Duration::ZERO));
        }
        let probe = tracked.valid(0, TERM).proofs.begin_probe(clock.boot());
        assert!(tracked.valid(0, TERM).proofs.confirm(probe, LogIndex(7), TERM));
        tracked.lag().saw(Some(probe.sent()));
        clock.advance(Duration::from_millis(1));
        (clock, tracked)
    }

    fn age(clock: &ManualClock, tracked: &Tracked) -> Option<Duration> {
        tracked.valid(0, TERM).proofs.age(clock.boot(), LogIndex(7))
    }

    fn worst(clock: &ManualClock, tracked: &Tracked) -> Option<Duration> {
        tracked.lag().probation.worst(clock.boot(), 5 * SECOND)
    }

    #[test]
    fn a_virtual_machine_that_was_suspended_claims_no_age() {
        let (clock, tracked) = proven();
        assert_eq!(age(&clock, &tracked), Some(Duration::from_millis(1)));
        assert_eq!(worst(&clock, &tracked), Some(Duration::ZERO));
        let under_way = tracked.valid(0, TERM).proofs.begin_probe(clock.boot());
        // Its clocks stood still for a minute; then its wall clock was set right.
        clock.set_wall_ms(clock.wall_ms() + 60_000);
        assert_eq!(age(&clock, &tracked), None);
        assert!(!tracked.valid(0, TERM).proofs.confirm(under_way, LogIndex(8), TERM));
        assert_eq!(tracked.lag().now(clock.boot()), None);
        assert_eq!(worst(&clock, &tracked), None, "it is on probation again");
        let next = tracked.valid(0, TERM).proofs.begin_probe(clock.boot());
        assert!(tracked.valid(0, TERM).proofs.confirm(next, LogIndex(8), TERM));
    }

    #[test]
    fn other_steps_of_the_wall_clock_end_no_proof() {
        for step_ms in [50, -50, -60_000, -1_600_000_000_000] {
            let (clock, tracked) = proven();
            age(&clock, &tracked);
            clock.set_wall_ms(clock.wall_ms().checked_add_signed(step_ms).unwrap());
            assert_eq!(age(&clock, &tracked), Some(Duration::from_millis(1)), "{step_ms}");
            assert_eq!(worst(&clock, &tracked), Some(Duration::ZERO), "{step_ms}");
        }
    }

    #[test]
    fn a_break_or_another_term_ends_every_proof() {
        let (clock, tracked) = proven();
        assert_eq!(tracked.valid(1, TERM).proofs.age(clock.boot(), LogIndex(7)), None);
        let (clock, tracked) = proven();
        assert_eq!(tracked.valid(0, Term(4)).proofs.age(clock.boot(), LogIndex(7)), None);
    }
}
