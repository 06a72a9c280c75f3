//! A split, as one replica carries it out: it stops at the entry that divides its group, and makes the child's first
//! state from a checkpoint (docs/adr/0026).

use std::{fs, io, path::Path, sync::Arc};

use quorate_state_machine::{
    apply::ApplyItem,
    command::{Split, SplitStep},
    entry::EntryBuilder,
    planted,
    split::{Phase, Share},
    store::{ReadView, Store},
    types::{LogIndex, LogPoint},
};
use tokio::sync::watch;

use super::GroupState;
use crate::{durable::sync_dir, layout::KnownLayout, member::ReplicaId, raft::generations};

impl GroupState {
    /// The group's part of the routing keys; `None` until a split is announced, and in a child that has no state yet.
    #[must_use]
    pub fn share(&self) -> Option<Arc<Share>> {
        self.share.borrow().clone()
    }

    /// Follows [`Self::share`].
    #[must_use]
    pub fn watch_share(&self) -> watch::Receiver<Option<Arc<Share>>> {
        self.share.subscribe()
    }

    /// Whether the group's child may still lack a quorum.
    pub(super) fn is_divided(&self) -> bool {
        self.share().is_some_and(|share| share.phase == Phase::Divided)
    }

    /// Reports the group's splits to `layout`, those so far and all later ones.
    ///
    /// # Panics
    /// On the second call.
    pub fn report_splits(&self, layout: Arc<KnownLayout>) {
        self.share().inspect(|share| layout.learn(share));
        assert!(self.layout.set(layout).is_ok(), "invariant: a state belongs to one node");
        self.publish_placement(self.placement());
    }

    /// Must be called before a later entry is applied, so that whoever sees that entry also knows of the child.
    pub(super) fn publish_share(&self, share: Option<Arc<Share>>) {
        self.share.send_replace(share.clone());
        if let (Some(layout), Some(share)) = (self.layout.get(), share) {
            layout.learn(&share);
        }
    }

    /// Makes the child's directory, if the last entry applied has divided this group. Safe to repeat, also after a
    /// crash at any step. Nothing may be applied meanwhile.
    ///
    /// # Errors
    /// I/O and RocksDB errors.
    pub fn fork(&self) -> io::Result<()> {
        self.fork_from(&self.store())
    }

    pub(super) fn fork_from(&self, store: &Store) -> io::Result<()> {
        let view = store.view().map_err(io::Error::other)?;
        let Some(child) = just_divided(&view).and_then(Share::latest_child) else {
            return Ok(());
        };
        let dir = self.dir.with_file_name(ReplicaId { group: child, ..self.replica() }.dir_name());
        if !dir.try_exists()? {
            let unfinished = dir.with_extension("new");
            // Its hard links would keep files that the state deletes.
            self.fork_into(store, &unfinished)
                .inspect_err(|_| crate::disk::remove::at_once(&unfinished))?;
            fs::rename(&unfinished, &dir)?;
            crate::crash_point!("split.forked");
        }
        if !planted::is("split_without_sync") {
            sync_dir(dir.parent().expect("a group's directory is inside the data directory"))?;
        }
        Ok(())
    }

    fn fork_into(&self, store: &Store, dir: &Path) -> io::Result<()> {
        if dir.try_exists()? {
            fs::remove_dir_all(dir)?;
        }
        fs::create_dir(dir)?;
        crate::crash_point!("split.begin");
        let state = generations::first(dir);
        store.checkpoint(&state).map_err(io::Error::other)?;
        crate::crash_point!("split.checkpointed");
        let copy = Store::open(&state, &self.options).map_err(io::Error::other)?;
        adopt(&copy)?;
        copy.flush().map_err(io::Error::other)?;
        drop(copy);
        #[cfg(feature = "planted")]
        if planted::is("split_without_sync") {
            return generations::switch_without_sync(dir, &state);
        }
        sync_dir(&state)?;
        generations::switch_to(dir, &state)
    }
}

/// The group's share, if its last entry has divided it.
fn just_divided(view: &ReadView) -> Option<&Share> {
    let applied = view.applied()?.index;
    let share = view.share().filter(|share| share.phase == Phase::Divided)?;
    (share.divided_at == applied || planted::is("fork_after_division")).then_some(share)
}

/// Turns a copy of a group's state into that of its child, if its last entry has divided the group.
pub(in crate::raft) fn adopt(copy: &Store) -> io::Result<()> {
    let view = copy.view().map_err(io::Error::other)?;
    let (Some(share), Some(last)) = (just_divided(&view), view.applied()) else {
        return Ok(());
    };
    let mut entry = EntryBuilder::new();
    entry
        .push(&Split { group: share.group, modulus: share.modulus, step: SplitStep::Adopt }.into());
    let at = LogPoint { index: LogIndex(last.index.0 + 1), ..last };
    let item = ApplyItem {
        at,
        payload: Some(entry.finish(view.clock().unwrap_or_default())),
        membership: None,
    };
    let outcomes = copy.apply(&[item]).map_err(io::Error::other)?;
    assert!(
        outcomes.iter().flatten().all(|outcome| outcome.result.is_ok()),
        "a divided group has a child"
    );
    Ok(())
}
