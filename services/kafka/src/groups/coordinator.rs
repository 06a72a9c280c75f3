//! Serving the groups of one log, from the fence until another gateway takes over or a write fails.
//!
//! A request changes its group in memory, and is answered when [`Coordinator::stored`] returns. After a failed write,
//! memory may be ahead of the log, so the coordinator closes, and the next one starts from the log.

use std::{
    ops::Range,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, SystemTime},
};

use kafka_protocol::ResponseError::NotCoordinator;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, RwLock, watch},
    time::Instant,
};

use super::{
    Answer,
    journal::{Journal, Loaded},
    names,
    observers::Committers,
    registry::{Registry, Time},
};

/// The most that sessions age between two ticks. Members can't reach a gateway that is paused, and must not expire for
/// that reason.
const MAX_STEP: Duration = Duration::from_secs(1);
/// The log is rewritten when it exceeds twice the size of its groups by this much.
pub const REWRITE_SLACK_BYTES: usize = 1 << 20;
const GATES: usize = 64;

struct Open {
    registry: Registry,
    /// The running time at the last tick, and when that was.
    ticked: (Duration, Instant),
}

pub struct Coordinator {
    journal: Journal,
    open: Mutex<Option<Open>>,
    changed: Notify,
    /// The registry's revision that is in the log. `None`: closed.
    stored: watch::Sender<Option<u64>>,
    next_commit: AtomicU64,
    gates: [RwLock<()>; GATES],
    pub committers: Committers,
}

fn time((running, at): (Duration, Instant)) -> Time {
    let unix_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
    Time { running: running + at.elapsed().min(MAX_STEP), unix_ms }
}

impl Coordinator {
    pub fn new(journal: Journal, loaded: Loaded) -> Self {
        let ticked = (Duration::ZERO, Instant::now());
        let registry = Registry::restore(loaded.groups, time(ticked));
        Self {
            next_commit: AtomicU64::new(journal.commit_epochs().start),
            journal,
            open: Mutex::new(Some(Open { registry, ticked })),
            changed: Notify::new(),
            stored: watch::Sender::new(Some(0)),
            gates: std::array::from_fn(|_| RwLock::new(())),
            committers: Committers::default(),
        }
    }

    pub fn with<T>(&self, act: impl FnOnce(&mut Registry, Time) -> Answer<T>) -> Answer<T> {
        let mut open = self.open.lock();
        let open = open.as_mut().ok_or(NotCoordinator)?;
        let before = open.registry.revision();
        let answer = act(&mut open.registry, time(open.ticked));
        if open.registry.revision() != before {
            self.changed.notify_one();
        }
        answer
    }

    pub fn tick(&self) -> Answer<()> {
        if let Some(open) = self.open.lock().as_mut() {
            open.ticked = (time(open.ticked).running, Instant::now());
        }
        self.with(|registry, time| {
            registry.tick(time);
            Ok(())
        })
    }

    /// Waits until all changes so far are in the log.
    pub async fn stored(&self) -> Answer<()> {
        let wanted = self.with(|registry, _| Ok(registry.revision()))?;
        let mut stored = self.stored.subscribe();
        let reached = stored.wait_for(|stored| stored.is_none_or(|stored| stored >= wanted)).await;
        reached.ok().and_then(|stored| *stored).map(drop).ok_or(NotCoordinator)
    }

    /// Changes whenever something was stored.
    pub fn watch_stored(&self) -> watch::Receiver<Option<u64>> {
        self.stored.subscribe()
    }

    /// Stores changes until a write fails. `log_bytes` is the size of the log so far.
    pub async fn keep_storing(&self, mut log_bytes: usize) -> quorate_client::Result<()> {
        loop {
            self.changed.notified().await;
            let Ok((revision, all, groups)) = self.with(|registry, _| {
                let all = log_bytes > 2 * registry.bytes() + REWRITE_SLACK_BYTES;
                Ok((registry.revision(), all, registry.take_unstored(all)))
            }) else {
                return Ok(());
            };
            let bytes = self.journal.store(&groups, all).await?;
            log_bytes = if all { bytes } else { log_bytes + bytes };
            self.stored.send_modify(|stored| *stored = stored.and(Some(revision)));
        }
    }

    /// Proves that no successor existed when this call began. The lease can't: gateways may briefly disagree about which
    /// of them are alive.
    pub async fn confirm(&self) -> Answer<()> {
        self.close_if_fenced().await.map_err(|_| NotCoordinator)?;
        self.with(|_, _| Ok(()))
    }

    /// An error leaves it open, so that heartbeats go on during a short outage. A long one ends the gateway's lease.
    pub async fn close_if_fenced(&self) -> quorate_client::Result<()> {
        if !self.journal.is_current().await? {
            self.close();
        }
        Ok(())
    }

    /// Answers all waiting and later requests with `NOT_COORDINATOR`.
    pub fn close(&self) {
        self.open.lock().take();
        self.stored.send_replace(None);
    }

    /// An epoch above that of every earlier commit. The cluster refuses a lower epoch, so a commit that was delayed or
    /// has timed out can't overwrite a later one.
    pub fn next_commit_epoch(&self) -> Answer<u64> {
        let epoch = self.next_commit.fetch_add(1, Ordering::Relaxed);
        if !self.commit_epochs().contains(&epoch) {
            self.close();
            return Err(NotCoordinator);
        }
        Ok(epoch)
    }

    pub fn commit_epochs(&self) -> Range<u64> {
        self.journal.commit_epochs()
    }

    /// Commits hold this lock shared, from the check of their member until their cursors have moved. Whatever must not
    /// overlap with them takes it exclusively. Several groups share one lock.
    pub fn gate(&self, group: &str) -> &RwLock<()> {
        &self.gates[names::hash(group) / names::LOGS % GATES]
    }
}
