//! Where a log ends, and its newest records, known without asking. All connections of a caller share a watch. Callers
//! share no records, because their permissions differ.

use std::{
    collections::{BTreeMap, HashMap},
    mem,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_client::Renewal;
use tokio::time::Instant;

use super::{
    ahead::Ahead,
    chunk::Chunk,
    follow::{Tails, follow},
    log::{Bounds, Log},
    news::{News, PartitionName},
    recent::Recent,
};

/// A tail's headers or proofs come every second. When they stay away, for example because there is no quorum or this process was
/// paused, requests ask the cluster themselves.
pub(super) const TRUSTED_FOR: Duration = Duration::from_secs(3);

/// A node authorizes each batch when it sends it. The batch then counts as in flight to the consumers for this long.
/// A later request has to ask the cluster whether it may still get it.
const IN_FLIGHT_FOR: Duration = Duration::from_millis(250);

/// A watch ends when no request has used it for this long.
pub(super) const LINGER: Duration = Duration::from_secs(15);

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    incarnation: u64,
    log: Arc<str>,
    audience: Audience,
}

/// Everything that decides which bytes a request gets from a log. The default is the lowest value.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Audience {
    caller: u64,
    leader_epoch: u32,
    may_lag: bool,
    takes_zstd: bool,
}

impl Key {
    fn of(log: &Log) -> Self {
        let partition = &log.partition;
        let audience = Audience {
            caller: log.caller.id,
            leader_epoch: partition.epochs.current().cast_unsigned(),
            may_lag: log.may_lag(),
            takes_zstd: log.takes_zstd,
        };
        Self { incarnation: partition.incarnation, log: partition.log.clone(), audience }
    }
}

#[derive(Default)]
pub(super) struct Watches {
    by_key: Arc<Mutex<BTreeMap<Key, Arc<Watch>>>>,
    next_id: AtomicU64,
    recent: Arc<Mutex<Recent>>,
    tails: Arc<Tails>,
}

impl Watches {
    pub fn get(&self, log: &Log) -> Option<Arc<Watch>> {
        let watch = self.by_key.lock().get(&Key::of(log))?.clone();
        watch.state.lock().used = Instant::now();
        Some(watch)
    }

    /// The watch of a log whose bounds were just read.
    pub fn start(&self, log: &Log, bounds: Bounds) -> Arc<Watch> {
        let mut by_key = self.by_key.lock();
        let watch = by_key.entry(Key::of(log)).or_insert_with(|| self.spawn(log.clone(), bounds));
        watch.confirm(bounds, Instant::now() + TRUSTED_FOR);
        watch.state.lock().used = Instant::now();
        watch.clone()
    }

    fn spawn(&self, log: Log, bounds: Bounds) -> Arc<Watch> {
        let id = self.next_id.fetch_add(1, Relaxed);
        let watch = Arc::new(Watch::new(id, bounds, self.recent.clone()));
        let followed = watch.clone();
        let tails = self.tails.clone();
        let all = Arc::downgrade(&self.by_key);
        tokio::spawn(async move {
            follow(&log, &followed, &tails).await;
            if let Some(all) = all.upgrade() {
                all.lock().remove(&Key::of(&log));
            }
            followed.end();
        });
        watch
    }

    /// Tells all watches of a log about bounds that a client is about to learn in another way.
    pub fn observe(&self, log: &str, incarnation: u64, bounds: Bounds) {
        let first = Key { incarnation, log: log.into(), audience: Audience::default() };
        for (key, watch) in self.by_key.lock().range(first..) {
            if key.incarnation != incarnation || *key.log != *log {
                break;
            }
            watch.observe(bounds);
        }
    }
}

/// What consumers have done with a log. It decides whether its tail carries records.
#[derive(Clone, Copy, Default)]
pub(super) struct Demand {
    pub bytes_from_memory: usize,
    pub has_reached_end: bool,
}

struct State {
    bounds: Bounds,
    /// The offset after the last batch that the tail has delivered.
    delivered_to: u64,
    trusted_until: Instant,
    /// Extends that time while the log doesn't change.
    renewal: Option<Renewal>,
    has_ended: bool,
    used: Instant,
    demand: Demand,
    /// By the id of their [`Subscription`].
    subscribers: HashMap<u64, (Arc<News>, PartitionName)>,
    next_subscription: u64,
}

impl State {
    fn trusted_until(&self) -> Instant {
        let now = Instant::now();
        let left =
            self.renewal.as_ref().and_then(|renewal| TRUSTED_FOR.checked_sub(renewal.age()?));
        left.map_or(self.trusted_until, |left| self.trusted_until.max(now + left))
    }

    fn notify(&mut self) {
        for (_, (news, partition)) in self.subscribers.drain() {
            news.add(partition);
        }
    }
}

pub(super) struct Watch {
    id: u64,
    state: Mutex<State>,
    recent: Arc<Mutex<Recent>>,
    pub ahead: Ahead,
}

/// Ends when it is dropped, or after one notification. So an abandoned session doesn't slow down appends.
pub(super) struct Subscription {
    watch: Arc<Watch>,
    id: u64,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.watch.state.lock().subscribers.remove(&self.id);
    }
}

impl Watch {
    pub fn new(id: u64, bounds: Bounds, recent: Arc<Mutex<Recent>>) -> Self {
        let now = Instant::now();
        let state = State {
            bounds,
            delivered_to: 0,
            trusted_until: now,
            renewal: None,
            has_ended: false,
            used: now,
            demand: Demand::default(),
            subscribers: HashMap::new(),
            next_subscription: 0,
        };
        Self { id, state: Mutex::new(state), recent, ahead: Ahead::default() }
    }

    /// The highest bounds that were seen.
    pub fn bounds(&self) -> Bounds {
        self.state.lock().bounds
    }

    /// Also counts as a use at the time `now`.
    pub fn trusted_until(&self, now: Instant) -> Instant {
        let mut state = self.state.lock();
        state.used = now;
        state.trusted_until()
    }

    /// Whether a request that `began` then may rely on the watch from `offset` on, without asking the cluster.
    pub fn vouches_for(&self, offset: u64, began: Instant) -> bool {
        let state = self.state.lock();
        let is_trusted = !state.has_ended && Instant::now() < state.trusted_until();
        let is_in_range = offset <= state.bounds.end;
        drop(state);
        let is_in_flight = |arrived: Instant| began < arrived + IN_FLIGHT_FOR;
        is_trusted && is_in_range && self.arrival(offset).is_none_or(is_in_flight)
    }

    /// Notes bounds that the log had at some time. Answers can overtake each other, so lower ones are ignored.
    pub fn observe(&self, Bounds { start, end, rows_from }: Bounds) {
        let mut state = self.state.lock();
        let known = state.bounds;
        state.bounds = Bounds {
            start: known.start.max(start),
            end: known.end.max(end),
            rows_from: known.rows_from.max(rows_from),
        };
        if state.bounds != known {
            state.notify();
        }
    }

    /// Notes bounds with a proven age.
    pub fn confirm(&self, bounds: Bounds, trusted_until: Instant) {
        self.observe(bounds);
        let mut state = self.state.lock();
        state.trusted_until = state.trusted_until.max(trusted_until);
    }

    /// The watch must have the bounds of the header that is renewed.
    pub fn renew_with(&self, renewal: Option<&Renewal>) {
        let mut state = self.state.lock();
        state.trusted_until = state.trusted_until();
        state.renewal = renewal.cloned();
    }

    /// Makes requests ask the cluster until the next proof.
    pub fn distrust(&self) {
        let mut state = self.state.lock();
        state.trusted_until = Instant::now();
        state.renewal = None;
        state.notify();
    }

    fn end(&self) {
        let mut state = self.state.lock();
        state.has_ended = true;
        state.notify();
    }

    /// Adds the partition to `news` when the bounds change or the watch ends. That happens at once if the log has a
    /// record at `offset`.
    pub fn subscribe(
        self: &Arc<Self>,
        offset: u64,
        news: &Arc<News>,
        partition: PartitionName,
    ) -> Option<Subscription> {
        let mut state = self.state.lock();
        if state.has_ended || state.bounds.end > offset {
            news.add(partition);
            return None;
        }
        let id = state.next_subscription;
        state.next_subscription += 1;
        state.subscribers.insert(id, (news.clone(), partition));
        Some(Subscription { watch: self.clone(), id })
    }

    /// Keeps a new batch. Requests are woken afterwards, so that they find it.
    pub fn keep(&self, offsets: Range<u64>, batch: Bytes) {
        let end = offsets.end;
        self.recent.lock().insert(self.id, offsets, batch, Instant::now());
        self.state.lock().delivered_to = end;
        self.observe(Bounds { end, ..Bounds::default() });
    }

    pub fn evict(&self) {
        self.recent.lock().evict(Instant::now());
    }

    /// When the batch that begins at this offset arrived, if it is in memory.
    pub fn arrival(&self, offset: u64) -> Option<Instant> {
        self.recent.lock().arrival(self.id, offset)
    }

    /// Records from memory. The request must have asked the cluster, unless the watch [vouches](Self::vouches_for).
    ///
    /// A read can report an end that the tail hasn't reached yet. Only an `exact` request needs those records.
    pub fn kept(&self, from: u64, limit: usize, exact: bool) -> Option<Chunk> {
        let State { mut bounds, delivered_to, .. } = *self.state.lock();
        if !exact {
            bounds.end = bounds.end.min(delivered_to);
        }
        let chunk = self.recent.lock().chunk(self.id, from, limit, bounds)?;
        self.state.lock().demand.bytes_from_memory += chunk.bytes();
        Some(chunk)
    }

    pub fn note_consumer_at_end(&self) {
        self.state.lock().demand.has_reached_end = true;
    }

    /// The demand since the last call.
    pub fn take_demand(&self) -> Demand {
        mem::take(&mut self.state.lock().demand)
    }

    pub fn is_wanted(&self) -> bool {
        self.state.lock().used.elapsed() < LINGER
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    fn bounds(start: u64, end: u64) -> Bounds {
        Bounds { start, end, rows_from: None }
    }

    fn trusted(bounds: Bounds) -> Arc<Watch> {
        let watch = Watch::new(0, bounds, Arc::default());
        watch.confirm(bounds, Instant::now() + TRUSTED_FOR);
        Arc::new(watch)
    }

    #[test]
    fn bounds_never_go_back_and_only_changes_wake_a_request() {
        let watch = trusted(bounds(3, 7));
        let news = Arc::new(News::default());
        let subscribe = |offset| {
            watch.subscribe(
                offset,
                &news,
                PartitionName { topic: crate::fetch::news::TopicKey::Name("t".into()), index: 0 },
            )
        };
        assert!(subscribe(6).is_none());
        assert_eq!(news.take().len(), 1);

        let _waiting = subscribe(7);
        watch.observe(bounds(2, 5));
        assert_eq!((watch.bounds(), news.take().len()), (bounds(3, 7), 0));
        watch.observe(bounds(0, 8));
        assert_eq!(news.take().len(), 1);

        drop(subscribe(8));
        watch.observe(bounds(0, 9));
        assert!(news.take().is_empty());
        let _waiting = subscribe(9);
        watch.distrust();
        assert_eq!(news.take().len(), 1);
        let _waiting = subscribe(9);
        watch.end();
        assert_eq!(news.take().len(), 1);
        assert!(!watch.vouches_for(9, Instant::now()));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_proof_makes_a_watch_trusted() {
        let watch = trusted(bounds(0, 1));
        assert!(watch.vouches_for(1, Instant::now()) && !watch.vouches_for(2, Instant::now()));
        advance(TRUSTED_FOR).await;
        // What a paused process finds in its sockets.
        watch.keep(1..2, Bytes::from_static(b"batch"));
        watch.confirm(bounds(0, 2), Instant::now());
        assert!(!watch.vouches_for(1, Instant::now()));
        assert!(watch.is_wanted());
        advance(LINGER).await;
        assert!(!watch.is_wanted());
    }

    #[test]
    fn memory_still_answers_after_a_read_has_overtaken_the_tail() {
        let watch = trusted(bounds(0, 0));
        watch.keep(0..2, Bytes::from_static(b"batch"));
        watch.observe(bounds(0, 3));
        assert_eq!(watch.kept(0, 100, false).map(|chunk| chunk.next), Some(2));
        assert!(watch.kept(0, 100, true).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_batch_that_has_waited_needs_a_new_authorization() {
        let watch = trusted(bounds(0, 0));
        let began = Instant::now();
        watch.keep(0..2, Bytes::from_static(b"batch"));
        advance(IN_FLIGHT_FOR).await;
        assert!(watch.vouches_for(0, began), "it arrived during this request");
        assert!(!watch.vouches_for(0, Instant::now()));
        assert!(watch.kept(0, 1, false).is_some());
        watch.observe(bounds(1, 2));
        assert!(watch.kept(0, 1, false).is_none(), "its first record was deleted");
    }
}
