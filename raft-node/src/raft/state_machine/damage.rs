//! Where a replica's parts report damage to its repairer (`repair`), and how the repairer exchanges
//! the state under a running core.
//!
//! A new state may be ahead of what the core has passed to apply. Until the core has caught up,
//! its entries are skipped, and no snapshot is built.

use std::{
    collections::BTreeSet,
    io,
    path::Path,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::storage::EntryResponder;
use parking_lot::Mutex;
use quorate_state_machine::{
    read::{Damage, LogRange, StoredRow},
    store::{Store, StoreError, StoreOptions},
    types::{Incarnation, LogIndex, LogPoint, Offset},
    view::ViewError,
};

use super::{GroupState, OpenState};
use crate::{
    log_store::GroupLog,
    member::NodeId,
    raft::{generations, types::TypeConfig},
    runtime::{self, Instant},
};

/// Further reports are dropped. The next read or scrub finds their damage again.
const MAX_REPORTS: usize = 1024;

/// How long the start of a core waits for a new state, not counting the time in which one is being
/// made. A running core waits without a limit, because its failure would end the node.
const START_TIMEOUT: Duration = Duration::from_secs(3);

/// Readers wait for the replacement of a state up to this size, and for at most this long.
const QUICK_REPAIR_BYTES: u64 = 256 << 20;
const QUICK_REPAIR: Duration = Duration::from_secs(10);

const POLL: Duration = Duration::from_millis(50);

/// Something for the repairer to deal with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    Found(Damage),
    /// A read has failed on damage near the start of this range.
    Near(LogRange),
    /// There may be damage anywhere in the state or in its snapshot.
    Anywhere,
}

impl Report {
    /// A read from this offset on has failed.
    #[must_use]
    pub fn near(log: Incarnation, offset: Offset) -> Self {
        Self::Near(LogRange { log, offsets: offset..Offset(u64::MAX) })
    }
}

/// An intact batch that this node has outside the replica's state.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub records: LogRange,
    /// The log's last cut. After another one, a mirror's copy may have other records there.
    pub cut: LogIndex,
    pub row: StoredRow,
}

/// The latest snapshot that this replica has refused as damaged.
#[derive(Clone, Debug)]
pub struct RefusedCopy {
    pub from: NodeId,
    /// The voters that the snapshot lists.
    pub voters: Vec<NodeId>,
    /// How many snapshots in a row were refused from that node.
    pub count: u32,
    pub at: Instant,
    /// What this replica had applied by then.
    pub applied: Option<LogPoint>,
}

/// The signals between a replica and its repairer.
#[derive(Default)]
pub struct DamageSignals {
    reports: Mutex<Vec<Report>>,
    /// Cleared when a snapshot passes its verification.
    pub refused_copy: Mutex<Option<RefusedCopy>>,
    /// The damaged records for which the Raft log and the snapshot were searched.
    pub searched: Mutex<Vec<LogRange>>,
    /// What those searches have found, until it is stored.
    pub recovered: Mutex<Vec<Recovered>>,
    /// The logs with batches whose keys can't be read. Apply would stop at their retention.
    pub lost_keys: Mutex<BTreeSet<Incarnation>>,
    /// The replica's Raft log, while its repairer runs.
    pub log: Mutex<Weak<GroupLog>>,
    /// A salvaged or simulated replica has no repairer.
    pub has_repairer: AtomicBool,
    /// The snapshot may share damaged files that the state has stopped using.
    pub wants_snapshot: AtomicBool,
    /// A new state is being made. Snapshots wait, so that the Raft log keeps the entries for it.
    pub is_replacing: AtomicBool,
    /// Apply has met damage, and waits for a new state.
    pub blocks_apply: AtomicBool,
    /// The replica has reached its limit of unapplied entries. `raft::backlog` sets this and the next two.
    pub is_backlogged: AtomicBool,
    /// It takes no more entries, because the group commits without it.
    pub refuses_entries: AtomicBool,
    /// The group commits only with a backlogged replica.
    pub refuses_appends: AtomicBool,
    /// The core has applied the entries that it starts with.
    pub has_started: AtomicBool,
    /// Damage has kept it from that.
    pub blocked_start: AtomicBool,
    /// Held while entries are applied, and while the state is exchanged.
    pub applying: tokio::sync::Mutex<()>,
    /// The state has entries that the core has not passed to apply yet.
    pub(super) is_ahead: AtomicBool,
}

impl DamageSignals {
    pub fn report(&self, report: Report) {
        let mut reports = self.reports.lock();
        if reports.len() < MAX_REPORTS && !reports.contains(&report) {
            reports.push(report);
        }
    }

    pub fn take_reports(&self) -> Vec<Report> {
        std::mem::take(&mut self.reports.lock())
    }

    /// Reports a failure of the store if it is damage. Returns whether a repair will be attempted.
    pub fn report_failure(&self, failure: &StoreError) -> bool {
        let StoreError::Damaged { why, .. } = failure else { return false };
        let error = ViewError::corrupt("the store", why);
        self.report(Report::Found(Damage { records: None, error }));
        self.has_repairer.load(Ordering::Acquire)
    }

    /// The same for a failure that may wrap one of the store.
    pub(super) fn report_wrapped(&self, error: &io::Error) -> bool {
        let failure = error.get_ref().and_then(|inner| inner.downcast_ref::<StoreError>());
        failure.is_some_and(|failure| self.report_failure(failure))
    }

    pub(super) fn postpones_snapshots(&self) -> bool {
        self.is_replacing.load(Ordering::Acquire) || self.is_ahead.load(Ordering::Acquire)
    }
}

impl GroupState {
    /// Removes the entries that a new state already has. Their callers get no outcome.
    pub(super) fn skip_applied(&self, chunk: &mut Vec<EntryResponder<TypeConfig>>) {
        if !self.damage.is_ahead.load(Ordering::Acquire) {
            return;
        }
        let applied = self.store().applied().unwrap_or_default().index.0;
        if chunk.last().is_some_and(|(entry, _)| entry.log_id.index >= applied) {
            self.damage.is_ahead.store(false, Ordering::Release);
        }
        chunk.retain(|(entry, _)| entry.log_id.index > applied);
    }

    /// If `error` is damage, waits until the store `failed` is replaced. Returns whether it was.
    pub(super) async fn await_replacement(
        &self,
        failed: &Arc<OpenState>,
        error: &io::Error,
    ) -> bool {
        let is_replaced = || !Arc::ptr_eq(failed, &self.store());
        self.damage.blocks_apply.store(true, Ordering::Release);
        let mut waited = Duration::ZERO;
        while !is_replaced() && !self.stopped.load(Ordering::Relaxed) {
            if !self.damage.report_wrapped(error) {
                break;
            }
            if waited >= START_TIMEOUT && !self.damage.has_started.load(Ordering::Acquire) {
                self.damage.blocked_start.store(true, Ordering::Release);
                break;
            }
            // The disk answers, so the node stays in service for its other groups.
            self.stall.applies.advance();
            runtime::sleep(POLL).await;
            if !self.damage.is_replacing.load(Ordering::Acquire) {
                waited += POLL;
            }
        }
        self.damage.blocks_apply.store(false, Ordering::Release);
        is_replaced()
    }

    /// Lets a reader that has met damage wait for a new state, if that can be made quickly.
    pub async fn is_replaced_within(&self, timeout: Duration) -> bool {
        let failed = self.store();
        let replaced = async {
            while Arc::ptr_eq(&failed, &self.store()) {
                runtime::sleep(POLL).await;
            }
        };
        self.damage.has_repairer.load(Ordering::Acquire)
            && failed.approximate_disk_bytes() <= QUICK_REPAIR_BYTES
            && runtime::timeout(timeout.min(QUICK_REPAIR), replaced).await.is_ok()
    }

    /// Puts the closed, durable store in `new` in the place of `old`. The caller holds
    /// [`DamageSignals::applying`]. Does nothing if a snapshot has replaced `old` meanwhile.
    ///
    /// # Errors
    /// I/O and RocksDB errors.
    pub fn exchange(
        &self,
        old: &Arc<OpenState>,
        new: &Path,
        options: &StoreOptions,
    ) -> io::Result<()> {
        let _alone = self.one_at_a_time.lock();
        if !Arc::ptr_eq(old, &self.store()) {
            return Ok(());
        }
        self.make_directories_for_state()?;
        let next = generations::adopt_state(&self.dir, new)?;
        let store = Store::open(&next, options).map_err(io::Error::other)?;
        // The damage may have kept the old state from making its child.
        self.fork_from(&store)?;
        generations::switch_to(&self.dir, &next)?;
        if store.applied() > Some(*self.applied.borrow()) {
            self.damage.is_ahead.store(true, Ordering::Release);
        }
        self.break_evidence();
        self.publish(store, next)
    }

    /// Builds a snapshot before the core starts.
    ///
    /// # Errors
    /// I/O and RocksDB errors.
    pub fn snapshot_at_start(&self) -> io::Result<()> {
        self.build_snapshot(true).map(drop)
    }
}
