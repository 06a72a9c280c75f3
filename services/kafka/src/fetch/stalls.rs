//! Logs that don't answer although the SDK's circuit breaker is closed, such as a mirror's copies without their source.
//!
//! A request that waits for one delays its other partitions, and all later requests of its connection. So requests wait
//! only briefly for a stalled log. A task waits in their place, which ends the stall even if the log answers slowly.

use std::{collections::HashMap, pin::pin, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::{
    log::{Bounds, Log, STEP_TIMEOUT, until},
    watch::LINGER,
};
use crate::refusal::Refusal;

/// A log is stalled when it hasn't answered for this long.
const STALLED_AFTER: Duration = Duration::from_secs(3);

const _: () = assert!(STALLED_AFTER.as_secs() < STEP_TIMEOUT.as_secs(), "requests notice a stall");

/// How long a request waits for a stalled log.
const BRIEF_WAIT: Duration = Duration::from_millis(250);

/// Bounds the tasks. Requests wait for further logs as usual.
const MAX_STALLS: usize = 4096;

/// Callers share no stalls, because their connections and quotas differ.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    caller: u64,
    log: Arc<str>,
}

#[derive(Default)]
pub(super) struct Stalls {
    /// When a request last asked for each stalled log. Only the log's task removes an entry.
    asked: Arc<Mutex<HashMap<Key, Instant>>>,
}

impl Stalls {
    /// Asks the cluster for the log's current bounds.
    pub async fn bounds(&self, log: &Log) -> Result<Bounds, Refusal> {
        let key = Key { caller: log.caller.id, log: log.partition.log.clone() };
        let mut bounds = pin!(log.bounds());
        if self.renew(&key) {
            return until(Instant::now() + BRIEF_WAIT, bounds).await;
        }
        if let Ok(answer) = timeout(STALLED_AFTER, &mut bounds).await {
            return answer;
        }
        self.begin(key, log.clone());
        bounds.await
    }

    /// Notes a request, and returns whether its log is stalled.
    fn renew(&self, key: &Key) -> bool {
        let mut asked = self.asked.lock();
        let Some(last) = asked.get_mut(key) else { return false };
        *last = Instant::now();
        true
    }

    fn begin(&self, key: Key, log: Log) {
        let mut asked = self.asked.lock();
        if asked.len() >= MAX_STALLS || asked.insert(key.clone(), Instant::now()).is_some() {
            return;
        }
        drop(asked);
        let asked = self.asked.clone();
        tokio::spawn(async move {
            // An error ends the stall too. The next request gets it from the cluster.
            while timeout(STEP_TIMEOUT, log.bounds()).await.is_err() {
                if asked.lock().get(&key).is_none_or(|last| last.elapsed() >= LINGER) {
                    break;
                }
            }
            asked.lock().remove(&key);
        });
    }
}
