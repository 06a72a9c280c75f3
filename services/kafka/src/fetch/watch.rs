//! Where a log ends, known without asking. A task follows each log that is being fetched, with a tail that carries no
//! records. All connections of a caller share it. Callers share nothing, because their permissions differ.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
    time::Duration,
};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
use quorate_client::{Error, TailEvent};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep},
};

use super::{
    ahead::Ahead,
    log::{Bounds, Log, STEP_TIMEOUT, until},
};

/// Each tail costs about 30 KiB. The SDK spreads them over four connections, and nodes allow 1,000 streams on each.
const MAX_TAILS: usize = 2048;

/// How often a log is checked while it has no tail.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A tail's headers come every second. When they stay away, for example because there is no quorum or this process was
/// paused, requests ask the cluster themselves.
const TRUSTED_FOR: Duration = Duration::from_secs(3);

/// A watch ends when no request has used it for this long.
const LINGER: Duration = Duration::from_secs(15);

/// The caller's id, and the log's name and incarnation.
type Key = (u64, Arc<str>, u64);
type ByKey = Mutex<HashMap<Key, Arc<Watch>>>;

fn key(log: &Log) -> Key {
    (log.caller.id, log.partition.log.clone(), log.partition.incarnation)
}

pub(super) struct Watches {
    by_key: Arc<ByKey>,
    tails: Arc<Semaphore>,
}

impl Default for Watches {
    fn default() -> Self {
        Self { by_key: Arc::default(), tails: Arc::new(Semaphore::new(MAX_TAILS)) }
    }
}

impl Watches {
    pub fn get(&self, log: &Log) -> Option<Arc<Watch>> {
        let watch = self.by_key.lock().get(&key(log))?.clone();
        *watch.used.lock() = Instant::now();
        Some(watch)
    }

    /// The watch of a log whose bounds were just read.
    pub fn start(&self, log: &Log, bounds: Bounds) -> Arc<Watch> {
        let mut by_key = self.by_key.lock();
        let watch = by_key.entry(key(log)).or_insert_with(|| {
            let watch = Arc::new(Watch::new());
            let all = Arc::downgrade(&self.by_key);
            tokio::spawn(follow(log.clone(), watch.clone(), self.tails.clone(), all));
            watch
        });
        watch.confirm(bounds, Duration::ZERO);
        *watch.used.lock() = Instant::now();
        watch.clone()
    }
}

#[derive(Clone, Copy)]
struct State {
    bounds: Bounds,
    trusted_until: Instant,
    has_ended: bool,
}

pub(super) struct Watch {
    /// Waiting requests are its receivers.
    state: watch::Sender<State>,
    used: Mutex<Instant>,
    pub ahead: Ahead,
}

impl Watch {
    fn new() -> Self {
        let now = Instant::now();
        let state = State { bounds: Bounds::default(), trusted_until: now, has_ended: false };
        Self { state: watch::Sender::new(state), used: Mutex::new(now), ahead: Ahead::default() }
    }

    /// The highest bounds that were seen.
    pub fn bounds(&self) -> Bounds {
        self.state.borrow().bounds
    }

    pub fn is_trusted(&self) -> bool {
        let state = self.state.borrow();
        !state.has_ended && Instant::now() < state.trusted_until
    }

    /// Notes bounds that the log had at some time. Answers can overtake each other, so lower ones are ignored.
    pub fn observe(&self, Bounds { start, end, rows_from }: Bounds) {
        self.state.send_if_modified(|state| {
            let known = state.bounds;
            state.bounds = Bounds {
                start: known.start.max(start),
                end: known.end.max(end),
                rows_from: known.rows_from.max(rows_from),
            };
            end > known.end
        });
    }

    /// Notes bounds that were current `age` ago.
    fn confirm(&self, bounds: Bounds, age: Duration) {
        self.observe(bounds);
        let until = Instant::now() + TRUSTED_FOR.saturating_sub(age);
        self.state.send_if_modified(|state| {
            state.trusted_until = state.trusted_until.max(until);
            false
        });
    }

    /// Waits until the log has a record at `offset`, or the watch has ended.
    pub async fn reaches(&self, offset: u64) {
        let mut changes = self.state.subscribe();
        let reached = changes.wait_for(|state| state.has_ended || state.bounds.end > offset).await;
        reached.expect("the watch has the sender");
    }

    fn is_wanted(&self) -> bool {
        self.state.receiver_count() > 0 || self.used.lock().elapsed() < LINGER
    }

    /// Follows the log for as long as the watch is wanted.
    async fn tail(&self, log: &Log) -> Result<(), Error> {
        let tail = log.tail().offsets_only().timeout(STEP_TIMEOUT);
        let mut tailer = tail.resume_timeout(Some(STEP_TIMEOUT)).open().await?;
        loop {
            match tailer.next().await? {
                TailEvent::Advanced(end) => self.observe(Bounds { end, ..Bounds::default() }),
                // After a header is the best moment to end: no message is likely to cross the stream's reset.
                TailEvent::Header(_) if !self.is_wanted() => return Ok(()),
                TailEvent::Header(header) => {
                    self.confirm((&header).into(), tailer.age().unwrap_or(TRUSTED_FOR));
                }
                _ => {}
            }
        }
    }
}

/// Keeps a watch current until it is not wanted, or the log can't be read any more. Errors are left to the requests,
/// which ask the cluster themselves when the watch has ended or is not trusted.
async fn follow(log: Log, watch: Arc<Watch>, tails: Arc<Semaphore>, all: Weak<ByKey>) {
    while watch.is_wanted() {
        if let Ok(_permit) = tails.try_acquire()
            && Box::pin(watch.tail(&log)).await.is_ok()
        {
            break;
        }
        match Box::pin(until(Instant::now() + STEP_TIMEOUT, log.bounds())).await {
            Ok(bounds) => watch.confirm(bounds, Duration::ZERO),
            Err(refusal) if refusal.error == ResponseError::RequestTimedOut => {}
            Err(_) => break,
        }
        sleep(POLL_INTERVAL).await;
    }
    if let Some(all) = all.upgrade() {
        all.lock().remove(&key(&log));
    }
    watch.state.send_modify(|state| state.has_ended = true);
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bounds_never_go_back_and_only_new_records_wake_a_request() {
        let watch = Watch::new();
        watch.confirm(Bounds { start: 3, end: 7, rows_from: None }, Duration::ZERO);
        assert!(watch.reaches(6).now_or_never().is_some());
        let mut waiting = Box::pin(watch.reaches(7));
        watch.confirm(Bounds { start: 2, end: 5, rows_from: None }, Duration::ZERO);
        assert_eq!(watch.bounds(), Bounds { start: 3, end: 7, rows_from: None });
        assert!((&mut waiting).now_or_never().is_none());

        advance(LINGER).await;
        assert!(watch.is_wanted(), "a request is waiting");
        watch.observe(Bounds { start: 0, end: 8, rows_from: None });
        assert!(waiting.now_or_never().is_some());
        assert!(!watch.is_wanted());
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_recent_proof_makes_a_watch_trusted() {
        let watch = Watch::new();
        let bounds = Bounds { start: 0, end: 1, rows_from: None };
        watch.confirm(bounds, Duration::ZERO);
        assert!(watch.is_trusted());
        advance(TRUSTED_FOR).await;
        // What a paused process finds in its sockets.
        watch.observe(Bounds { start: 0, end: 2, rows_from: None });
        watch.confirm(bounds, TRUSTED_FOR);
        assert!(!watch.is_trusted());
    }
}
