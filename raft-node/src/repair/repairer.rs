//! The task that repairs one replica. It locates reported damage, replaces damaged batches, and has
//! the whole state replaced if that is not enough.

use std::{
    sync::{Arc, Weak, atomic::Ordering},
    time::Duration,
};

use quorate_state_machine::{
    keys::BATCH,
    planted,
    read::{CheckPosition, Damage, LogRange},
    store::ReadView,
    types::{Incarnation, Offset},
    view::ViewError,
};

use super::{
    Repair, RepairError, findings::Subject, loss, recovery, replacement, sources::Sources,
};
use crate::{
    backoff::Backoff,
    raft::{
        inspection::{self, PAGE_BYTES},
        log_storage::RaftLog,
        state_machine::{GroupState, OpenState, Report},
    },
    runtime::{self, Instant},
};

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The pause after a failed attempt doubles up to this.
const LONGEST_PAUSE: Duration = Duration::from_secs(30);

/// Giving up is advised once the pause has grown to this. Until then, another replica may still rescue
/// the records from a damaged file.
const ADVISE_AT: Duration = Duration::from_secs(4);

/// How far from its start a failed read is searched for the damage. No single read covers more.
const NEAR_BYTES: usize = 32 << 20;

/// With more damaged places than this, the whole state is replaced.
const MAX_PLACES: usize = 1000;

struct Repairer<L> {
    repair: Arc<Repair>,
    state: Arc<GroupState>,
    log: L,
    /// The damage that is not repaired yet, and the store that has it.
    open: Vec<Damage>,
    store: Weak<OpenState>,
    next_attempt: Instant,
    backoff: Backoff,
    /// The records for which the last attempt has found no copy.
    lost: Option<LogRange>,
    /// Whether apply was waiting in the last round.
    blocked_apply: bool,
}

impl Repair {
    /// Repairs a replica until the future is dropped. It must run before the core starts, because
    /// the entries that the core applies first may meet damage.
    pub fn repairer<L: RaftLog>(
        self: Arc<Self>,
        state: Arc<GroupState>,
        log: L,
    ) -> impl Future<Output = ()> + Send + use<L> {
        state.damage.has_repairer.store(true, Ordering::Release);
        let shared_log = log.in_segments().map(Arc::new);
        if let Some(shared) = &shared_log {
            *state.damage.log.lock() = Arc::downgrade(shared);
        }
        let mut repairer = Repairer {
            repair: self,
            store: Arc::downgrade(&state.store()),
            state,
            log,
            open: Vec::new(),
            next_attempt: runtime::now(),
            backoff: Backoff::new(CHECK_EVERY, LONGEST_PAUSE),
            lost: None,
            blocked_apply: false,
        };
        async move {
            let _shared_log = shared_log;
            loop {
                runtime::next_beat(CHECK_EVERY).await;
                repairer.round().await;
            }
        }
    }
}

impl<L: RaftLog> Repairer<L> {
    async fn round(&mut self) {
        if self.store.as_ptr() != Arc::as_ptr(&self.state.store()) {
            self.state_was_replaced("the state was replaced by a verified snapshot", Vec::new());
        }
        if let Some(path) = self.state.store().lost_file() {
            let error =
                ViewError::corrupt(path.display().to_string(), "it was deleted or replaced");
            self.add(Damage { records: None, error });
        }
        let met = self.state.store().take_damage().map(|(key, error)| report_of(&key, error));
        for report in self.state.damage.take_reports().into_iter().chain(met) {
            match self.locate(report).await {
                Ok(found) => found.into_iter().for_each(|damage| self.add(damage)),
                Err(error) if error.is_damage() => self.add(Damage { records: None, error }),
                Err(error) => tracing::warn!(%error, "can't examine reported damage"),
            }
        }
        self.note_lost_keys();
        if self.has_news() {
            self.next_attempt = runtime::now();
        }
        if self.open.is_empty() || runtime::now() < self.next_attempt {
            return;
        }
        let began = runtime::now();
        if let Err(error) = self.attempt().await {
            // Damage that is confined to batches has got its own reason and advice.
            let mut waiting = self.open.clone();
            waiting.retain(|damage| !damage.is_confined_to_batches());
            waiting.iter().for_each(|damage| self.blocked(damage, &error));
        }
        match self.recover().await {
            // The next round stores them.
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => tracing::error!(%error, "can't search the Raft log for damaged records"),
        }
        // An attempt that copies a large state before it fails must not keep the disk busy.
        self.next_attempt = runtime::now() + self.backoff.next_pause().max(began.elapsed() * 4);
    }

    fn damaged_records(&self) -> Vec<LogRange> {
        self.open.iter().filter_map(|damage| damage.records.clone()).collect()
    }

    fn note_lost_keys(&self) {
        let has_keys = |range: &LogRange| {
            let key = || self.state.store().view()?.key_at(range.log, range.offsets.start);
            runtime::in_place(key).is_ok_and(|key| key.is_some())
        };
        let logs = self.open.iter().filter_map(|damage| {
            let range = damage.records.as_ref()?;
            (!damage.is_confined_to_batches() || !has_keys(range)).then_some(range.log)
        });
        let logs = logs.collect();
        *self.state.damage.lost_keys.lock() = logs;
    }

    /// Searches this node for the records that an attempt has left damaged. That reads the whole Raft
    /// log, so it is done once for each damage. Returns whether it has found further batches.
    async fn recover(&self) -> Result<bool, RepairError> {
        let signals = &self.state.damage;
        let damaged = self.damaged_records();
        if damaged.is_empty() {
            signals.searched.lock().clear();
            signals.recovered.lock().clear();
        }
        if damaged.iter().all(|range| signals.searched.lock().contains(range)) {
            *signals.searched.lock() = damaged;
            return Ok(false);
        }
        let mut found = recovery::search(&self.repair, &self.state, &self.log, &damaged).await?;
        let view = self.state.store().view()?;
        // An earlier find may be the last copy, until the state has it.
        let mut recovered = signals.recovered.lock().clone();
        recovered.retain(|earlier| {
            let LogRange { log, offsets } = &earlier.records;
            let stored = runtime::in_place(|| view.row_at(*log, offsets.start));
            !matches!(stored, Ok(Some(_)))
        });
        found.batches.retain(|new| recovered.iter().all(|earlier| earlier.row.key != new.row.key));
        let has_more = !found.batches.is_empty();
        recovered.extend(found.batches);
        *signals.recovered.lock() = recovered;
        if found.is_complete {
            *signals.searched.lock() = damaged;
        }
        Ok(has_more)
    }

    /// Whether apply has begun to wait, or the lost records were trimmed or given up.
    fn has_news(&mut self) -> bool {
        let blocks_apply = self.state.damage.blocks_apply.load(Ordering::Acquire);
        let blocked_before = std::mem::replace(&mut self.blocked_apply, blocks_apply);
        let is_gone = |lost: &mut LogRange| {
            self.state.store().view().is_ok_and(|view| {
                view.still_stored(lost) == Ok(None)
                    || matches!(view.placeholders_at(lost.log, lost.offsets.start), Ok(Some(_)))
            })
        };
        let has_ended = self.lost.take_if(is_gone).is_some();
        // Receivers refuse a snapshot from before that, and other lost keys may delay the repair.
        // The snapshot has to stay if it may be the source of a recovered batch.
        if has_ended && self.state.damage.recovered.lock().is_empty() {
            self.state.damage.wants_snapshot.store(true, Ordering::Release);
        }
        has_ended || (blocks_apply && !blocked_before)
    }

    async fn locate(&self, report: Report) -> Result<Vec<Damage>, ViewError> {
        match report {
            Report::Found(damage) => Ok(vec![damage]),
            Report::Near(range) => {
                let found = search(&self.state.store().view()?, Some(range), NEAR_BYTES).await;
                // The search has met the same damage, which is no reason for another search.
                drop(self.state.store().take_damage());
                found
            }
            // Known damage explains a refused snapshot.
            Report::Anywhere if !self.open.is_empty() => Ok(Vec::new()),
            Report::Anywhere => {
                let disk = runtime::in_place(|| inspection::of(&self.state))?;
                let found = search(&disk, None, usize::MAX).await?;
                self.state.damage.wants_snapshot.fetch_or(found.is_empty(), Ordering::AcqRel);
                Ok(found)
            }
        }
    }

    fn add(&mut self, mut damage: Damage) {
        if self.open.len() >= MAX_PLACES {
            damage.records = None;
        }
        if self.open.iter().any(|known| covers(known, &damage)) {
            return;
        }
        self.repair.findings.found(&self.subject(&damage), &damage.error);
        self.open.push(damage);
        self.next_attempt = runtime::now();
        self.backoff.reset();
    }

    fn subject(&self, damage: &Damage) -> Subject {
        let group = self.state.replica().group;
        damage.records.clone().map_or(Subject::State(group), |range| Subject::Batches(group, range))
    }

    fn blocked(&mut self, damage: &Damage, error: &RepairError) {
        let subject = self.subject(damage);
        tracing::error!(%error, "can't repair {subject} yet");
        let mut why = error.summary();
        if let RepairError::NoCopy(lost) = error {
            self.lost = Some(lost.clone());
            // The records of a deleted file may still come back from the snapshot.
            if self.backoff.peek() >= ADVISE_AT && self.state.store().lost_file().is_none() {
                match loss::advice(&self.state, lost) {
                    Ok(advice) => why = format!("{why}. {advice}"),
                    Err(error) => {
                        tracing::warn!(%error, "can't read the damaged log's description")
                    }
                }
            }
        }
        self.repair.findings.blocked(&subject, why);
    }

    async fn attempt(&mut self) -> Result<(), RepairError> {
        let repair = self.repair.clone();
        let mut sources = Sources::new(&repair, self.state.replica().group, None);
        sources.recovered = self.state.damage.recovered.lock().clone();
        for damage in self.open.clone().into_iter().filter(Damage::is_confined_to_batches) {
            let range = damage.records.as_ref().expect("the damage is confined to batches");
            match self.replace_batches(&mut sources, range).await {
                Ok(how) => {
                    self.state.damage.wants_snapshot.store(true, Ordering::Release);
                    repair.findings.repaired(&self.subject(&damage), &how);
                    self.open.retain(|other| *other != damage);
                }
                Err(RepairError::View(error)) if error.is_damage() => {
                    self.add(Damage { records: None, error });
                }
                Err(error) => self.blocked(&damage, &error),
            }
        }
        drop(sources);
        if self.open.iter().all(Damage::is_confined_to_batches) {
            return Ok(());
        }
        self.state.damage.is_replacing.store(true, Ordering::Release);
        let replaced = replacement::replace(&repair, &self.state, &self.log).await;
        if replaced.is_err() {
            match replacement::keep_writable(&repair, &self.state, &self.log).await {
                Ok(true) => self.store = Arc::downgrade(&self.state.store()),
                Ok(false) => {}
                Err(error) => tracing::error!(%error, "can't keep the damaged state writable"),
            }
        }
        self.state.damage.is_replacing.store(false, Ordering::Release);
        let replacement::Replaced { sources, carried } = replaced?;
        let exception = if carried.is_empty() { "" } else { ", except for batches without a copy" };
        self.state_was_replaced(
            &format!("the state was rebuilt from {sources}{exception}"),
            carried,
        );
        self.state.damage.wants_snapshot.store(true, Ordering::Release);
        Ok(())
    }

    /// Writes intact copies over the batches of `range`, and reads them back from the disk. Returns
    /// how the damage has ended.
    async fn replace_batches(
        &self,
        sources: &mut Sources<'_>,
        range: &LogRange,
    ) -> Result<String, RepairError> {
        let store = self.state.store();
        let view = || store.view().map_err(ViewError::from);
        let Some(mut rest) = view()?.still_stored(range)? else {
            return Ok("the records were trimmed or deleted".to_owned());
        };
        sources.own = Some(Arc::new(view()?));
        sources.used.clear();
        sources.unreadable = None;
        let mut failure = None;
        let mut stride = 1;
        while !rest.offsets.is_empty() {
            match sources.batch_rows(&rest, &view()?).await {
                Ok(_) if planted::is("repair_not_stored") => return Ok(sources.take_used()),
                Ok(rows) => {
                    let write = || rows.iter().try_for_each(|row| store.replace_batch(row));
                    runtime::in_place(write).map_err(ViewError::from)?;
                    rest.offsets.start =
                        rows.last().expect("there is at least one").next_offset()?;
                    stride = 1;
                }
                // A batch that nobody has must not keep the later ones damaged.
                Err(error) => {
                    let key = runtime::in_place(|| view()?.key_at(rest.log, rest.offsets.start))?;
                    match key.filter(|_| matches!(error, RepairError::NoCopy(_))) {
                        Some(key) => rest.offsets.start = Offset(key.last_offset.0 + 1),
                        // Its length is unknown, or each further batch may take as long to fail.
                        None => {
                            rest.offsets.start.0 += stride;
                            stride += stride.div_ceil(2);
                        }
                    }
                    failure.get_or_insert(error);
                }
            }
            tokio::task::yield_now().await;
        }
        failure.map_or(Ok(()), Err)?;
        let disk = runtime::in_place(|| inspection::of(&self.state))?;
        match search(&disk, Some(range.clone()), usize::MAX).await?.pop() {
            Some(damage) => Err(damage.error.into()),
            None => Ok(format!("the records were copied from {}", sources.take_used())),
        }
    }

    /// `carried` is the damage that the new state still has.
    fn state_was_replaced(&mut self, how: &str, carried: Vec<Damage>) {
        self.store = Arc::downgrade(&self.state.store());
        // The waiting reports are about the old files.
        self.state.damage.take_reports();
        self.state.damage.searched.lock().clear();
        let before = std::mem::take(&mut self.open);
        carried.into_iter().for_each(|damage| self.add(damage));
        for damage in before {
            if self.open.iter().all(|open| open.records != damage.records) {
                self.repair.findings.repaired(&self.subject(&damage), how);
            }
        }
    }
}

/// The damage in the first `max_bytes` of these records, or of the whole state.
pub(super) async fn search(
    view: &ReadView,
    records: Option<LogRange>,
    max_bytes: usize,
) -> Result<Vec<Damage>, ViewError> {
    let is_one_log = records.is_some();
    let mut position = records.map_or(CheckPosition::Start, CheckPosition::Batches);
    let mut found = Vec::new();
    let mut bytes = 0;
    while position != CheckPosition::Done && bytes < max_bytes && found.len() <= MAX_PLACES {
        let checked = runtime::in_place(|| view.check(&mut position, PAGE_BYTES))?;
        bytes += checked.bytes;
        found.extend(checked.damage);
        if is_one_log && !matches!(position, CheckPosition::Batches(_)) {
            break;
        }
        tokio::task::yield_now().await;
    }
    Ok(found)
}

/// Whether repairing `known` also repairs `new`.
fn covers(known: &Damage, new: &Damage) -> bool {
    match (&known.records, &new.records) {
        (Some(known), Some(new)) => {
            known.log == new.log
                && known.offsets.start <= new.offsets.start
                && new.offsets.end <= known.offsets.end
        }
        (known, new) => known == new,
    }
}

/// The report for a read that began at `key` and met damage.
fn report_of(key: &[u8], error: ViewError) -> Report {
    let number = |at: usize| Some(u64::from_be_bytes(key.get(at..at + 8)?.try_into().ok()?));
    match (key.first(), number(1), number(9)) {
        (Some(&BATCH), Some(log), Some(offset)) => Report::near(Incarnation(log), Offset(offset)),
        _ => Report::Found(Damage { records: None, error }),
    }
}
