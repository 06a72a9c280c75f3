//! Keeps the log short: what three nodes can append in a minute is more than a small disk can hold.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use quorate_client::Client;
use tokio::task::JoinHandle;

/// The time between two trims. One machine appends some hundred megabytes in it.
const EVERY: Duration = Duration::from_secs(1);

/// Trims until it is dropped.
pub struct Trimmer {
    acknowledged: Arc<AtomicU64>,
    failed: Arc<AtomicU64>,
    task: JoinHandle<()>,
}

impl Trimmer {
    /// Keeps the last `keep` acknowledged records.
    #[must_use]
    pub fn start(client: Client, log: String, keep: u64) -> Self {
        let (acknowledged, failed) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let (end, failures) = (acknowledged.clone(), failed.clone());
        let task = tokio::spawn(async move {
            let mut trimmed = 0;
            loop {
                tokio::time::sleep(EVERY).await;
                let to = end.load(Ordering::Relaxed).saturating_sub(keep);
                if to <= trimmed {
                    continue;
                }
                // During an overload, a trim may fail too; the next one makes up for it.
                match client.trim_log(&log, to, None).await {
                    Ok(_) => trimmed = to,
                    Err(_) => _ = failures.fetch_add(1, Ordering::Relaxed),
                }
            }
        });
        Self { acknowledged, failed, task }
    }

    /// The end of the log, which the senders update from their answers.
    #[must_use]
    pub fn acknowledged(&self) -> Arc<AtomicU64> {
        self.acknowledged.clone()
    }

    /// How many trims failed.
    #[must_use]
    pub fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }
}

impl Drop for Trimmer {
    fn drop(&mut self) {
        self.task.abort();
    }
}
