//! Fetches the old rows of a slow apply on several threads (docs/adr/0042).
//!
//! Apply looks rows up one after another, and all logs of its group wait meanwhile. A disk answers
//! many reads at once almost as quickly as one.

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quorate_state_machine::{
    apply::ApplyItem, entry::EntryView, read::OldRowKey, store::ReadView, view::ViewError,
};

use super::OpenState;
use crate::runtime;

/// An apply that ends sooner gets no help.
const SLOW_APPLY: Duration = Duration::from_millis(20);

/// Lookups that are timed first. If most are quick, the apply is short of processor time, and more
/// threads would only take it away.
const PROBES: usize = 8;

/// A lookup in the page cache takes a tenth of this.
const SLOW_LOOKUP: Duration = Duration::from_micros(200);

const THREADS: usize = 16;

/// Waits for `apply`, which applies `items` on another thread.
pub(super) async fn during<T>(
    apply: impl Future<Output = T>,
    store: &Arc<OpenState>,
    items: &[ApplyItem],
) -> T {
    let mut apply = pin!(apply);
    if let Ok(applied) = runtime::timeout(SLOW_APPLY, &mut apply).await {
        return applied;
    }
    let has_ended = Arc::new(AtomicBool::new(false));
    runtime::spawn(fetch_all(store.clone(), items.to_vec(), has_ended.clone()));
    let applied = apply.await;
    has_ended.store(true, Ordering::Relaxed);
    applied
}

async fn fetch_all(store: Arc<OpenState>, items: Vec<ApplyItem>, has_ended: Arc<AtomicBool>) {
    let fetched = async {
        let begun = runtime::blocking(move || Fetch::begin(&store, &items, has_ended)).await?;
        let Some(fetch) = begun.map(Arc::new) else { return Ok(()) };
        let threads = (0..THREADS).map(|_| {
            let fetch = fetch.clone();
            runtime::blocking(move || fetch.run())
        });
        runtime::join_all(threads).await.into_iter().collect::<Result<(), ViewError>>()
    };
    if let Err(error) = fetched.await {
        tracing::debug!(%error, "rows were not fetched ahead; apply reads them itself");
    }
}

struct Fetch {
    view: ReadView,
    /// They are taken from the end, so that the threads never wait for the same row as apply.
    rows: Mutex<Vec<OldRowKey>>,
    has_ended: Arc<AtomicBool>,
}

impl Fetch {
    /// `None` unless the rows come from the disk.
    fn begin(
        store: &OpenState,
        items: &[ApplyItem],
        has_ended: Arc<AtomicBool>,
    ) -> Result<Option<Self>, ViewError> {
        let view = store.view()?;
        let mut rows = Vec::new();
        for payload in items.iter().filter_map(|item| item.payload.as_ref()) {
            // Apply refuses an entry that can't be parsed.
            if let Ok(entry) = EntryView::parse(payload) {
                rows.extend(view.old_row_keys(&entry)?);
            }
        }
        // Neighbours may share a block, so the probes are spread over all rows.
        let mut slow = 0;
        for row in rows.iter().rev().step_by((rows.len() / PROBES).max(1)).take(PROBES) {
            let began = Instant::now();
            view.fetch(row)?;
            slow += usize::from(began.elapsed() >= SLOW_LOOKUP);
        }
        Ok((2 * slow >= PROBES).then(|| Self { view, rows: Mutex::new(rows), has_ended }))
    }

    fn run(&self) -> Result<(), ViewError> {
        while !self.has_ended.load(Ordering::Relaxed) {
            let Some(row) = self.rows.lock().pop() else { break };
            self.view.fetch(&row)?;
        }
        Ok(())
    }
}
