//! Finds where the Raft log has written the large batches of entries, so that apply need not copy them
//! (docs/adr/0023). Copying is always correct, and is what happens to any entry that is not found.

use std::{sync::Arc, time::Duration};

use quorate_state_machine::{
    apply::ApplyItem,
    entry::EntryView,
    store::{Logged, MIN_BULK_BYTES},
};

use super::OpenState;
use crate::{log_store::GroupLog, runtime};

/// An entry can be committed before it is on this node's disk. Apply waits this long for that write, once: while the
/// disk stays behind, a leader must acknowledge at the pace of its followers.
const LOCAL_WRITE: Duration = Duration::from_millis(50);

/// With placement, every node leads some groups and follows others. A saturated disk that had to write its own groups'
/// batches twice would stay behind, and slow down all of them.
const PLACED_LOCAL_WRITE: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Locator {
    log: GroupLog,
    /// The segment that the store was last asked to link, and whether it did.
    last: Option<(u64, bool)>,
    disk_is_behind: bool,
}

impl Locator {
    pub(super) fn new(log: GroupLog) -> Self {
        Self { log, last: None, disk_is_behind: false }
    }

    /// The store was replaced by one that has linked nothing.
    pub(super) fn reset(&mut self) {
        self.last = None;
    }

    /// The entries with large batches that are durable in a segment of `store`.
    pub(super) async fn locate(
        &mut self,
        store: &Arc<OpenState>,
        items: &[ApplyItem],
        is_placed: bool,
    ) -> Vec<Logged> {
        let within = if is_placed { PLACED_LOCAL_WRITE } else { LOCAL_WRITE };
        let mut found = Vec::new();
        for item in items {
            let Some(payload) = &item.payload else { continue };
            let is_large = payload.len() >= MIN_BULK_BYTES
                && EntryView::parse(payload).is_ok_and(|entry| entry.is_bulk());
            if !is_large {
                continue;
            }
            let point = (item.at.term.0, item.at.index.0);
            let mut logged = self.log.locate(point, payload);
            if logged.is_none() && !self.disk_is_behind && self.last.is_none_or(|last| last.1) {
                // After a timeout, the entry is not found either.
                let _late = runtime::timeout(within, self.log.durable(point.1)).await;
                logged = self.log.locate(point, payload);
            }
            self.disk_is_behind = logged.is_none();
            if let Some(logged) = logged
                && self.link(store, &logged).await
            {
                found.push(logged);
            }
        }
        found
    }

    async fn link(&mut self, store: &Arc<OpenState>, logged: &Logged) -> bool {
        let name = logged.segment.name();
        if let Some((_, linked)) = self.last.filter(|last| last.0 == name) {
            return linked;
        }
        let (store, segment) = (store.clone(), logged.segment.clone());
        let linked = runtime::blocking(move || store.link(&segment)).await.unwrap_or_else(|error| {
            if self.last.is_none_or(|last| last.1) {
                tracing::warn!(%error, "the state can't share the Raft log's files: large batches are written twice");
            }
            false
        });
        self.last = Some((name, linked));
        linked
    }
}
