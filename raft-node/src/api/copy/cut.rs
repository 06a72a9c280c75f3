//! A cut: the difference between what a caller has and one view of a group.
//!
//! The first cut compares all logs of the group, so it is right after any restart or change of replica. Later ones
//! compare the logs that apply has touched, or all again if that is not known.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message;
use quorate_proto::copy::v1::{
    CursorState, CutEnd, ExportResponse, KnownLog, LogChange, LogState, Rows,
};
use quorate_state_machine::{
    access::{AUDIT_LOG, Logs},
    change::Touched,
    digest,
    limits::{MAX_LOGS_PER_GROUP, MAX_PAGE},
    outcome::LogDescription,
    read::{LogRange, StoredBatch},
    store::ReadView,
    topic,
    types::{GroupId, Incarnation, LogIndex, LogName, Offset},
    view::ViewError,
};

use super::{cursors, handover, ties};
use crate::{
    api::{errors::ApiError, logs, read, tables},
    raft::touched::Journal,
};

/// A response takes no more once it has this many bytes.
const RESPONSE_BYTES: usize = 1024 * 1024;

/// Bounds the batches of one change: the fields around tiny batches are larger than the batches.
const CHANGE_RECORDS: u64 = 16_384;

/// What the caller of an export has.
pub(super) struct Known {
    group: GroupId,
    patterns: Vec<Logs>,
    logs: BTreeMap<LogName, KnownState>,
    /// The caller is a link's runner.
    for_link: bool,
    journal: Journal,
    /// The view of the last cut.
    applied: Option<LogIndex>,
}

struct KnownState {
    incarnation: Incarnation,
    start: Offset,
    next: Offset,
    fingerprint: u64,
    /// It is a table whose rows have to be sent, as soon as this group has all of them.
    lacks_rows: bool,
    /// The fingerprints of its cursors; `None` if this export has not sent them.
    cursors: Option<BTreeMap<String, u64>>,
}

fn fingerprint(bytes: &[u8]) -> u64 {
    let digest = digest::of_bytes(bytes).0;
    u64::from_le_bytes(*digest.first_chunk().expect("a digest has more bytes")).max(1)
}

impl Known {
    pub(super) fn new(
        group: GroupId,
        patterns: Vec<Logs>,
        for_link: bool,
        journal: Journal,
    ) -> Self {
        Self { group, patterns, for_link, journal, logs: BTreeMap::new(), applied: None }
    }

    fn matches(&self, name: &LogName) -> bool {
        self.patterns.iter().any(|pattern| pattern.contain(name.as_str()))
            && !(self.for_link && name.as_str() == AUDIT_LOG)
            && !self.stays_here(name)
    }

    fn stays_here(&self, name: &LogName) -> bool {
        self.for_link && quorate_proto::topics::is_site_local(name.as_str())
    }

    pub(super) fn add(&mut self, logs: Vec<KnownLog>) -> Result<(), ApiError> {
        for log in logs {
            let name = LogName::new(&log.name)?;
            // A mirror of an earlier release has copies of these logs.
            if self.stays_here(&name) {
                continue;
            }
            if !self.matches(&name) {
                return Err(ApiError::invalid(format!("known log {name:?} matches no pattern")));
            }
            if self.logs.len() as u64 == MAX_LOGS_PER_GROUP {
                let error = ApiError::invalid("more logs are known than a group can have");
                return Err(error.limited_by("MAX_LOGS_PER_GROUP", MAX_LOGS_PER_GROUP));
            }
            let (incarnation, next) = (Incarnation(log.incarnation), Offset(log.next_offset));
            let state = KnownState {
                incarnation,
                start: Offset(log.start_offset),
                next,
                fingerprint: log.fingerprint,
                lacks_rows: log.lacks_rows,
                cursors: None,
            };
            self.logs.insert(name, state);
        }
        Ok(())
    }

    /// The caller must take all of the cut's responses, or end the export.
    pub(super) fn cut<'a>(
        &'a mut self,
        view: &'a ReadView,
        with_batches: bool,
        end: CutEnd,
    ) -> Result<Cut<'a>, ApiError> {
        let applied = LogIndex(end.log_index);
        let touched = match self.applied.replace(applied) {
            last if last == Some(applied) => Some(Vec::new()),
            last => self.journal.take(last, applied),
        };
        let (mut unseen, mut page, listed) = (BTreeMap::new(), VecDeque::new(), touched.is_some());
        if !listed {
            unseen = std::mem::take(&mut self.logs);
        }
        let mut names = BTreeSet::new();
        for touched in touched.into_iter().flatten() {
            names.extend(match touched {
                Touched::Log(name) => Some(name),
                Touched::CursorsOf(log) => view.name_of(log)?,
            });
        }
        for name in names {
            page.extend(self.wanted(view, view.log(&name)?)?);
            unseen.extend(self.logs.remove_entry(&name));
        }
        let (after, queued, rest, end) = (None, VecDeque::new(), None, Some(end));
        Ok(Cut { known: self, view, with_batches, unseen, page, after, listed, queued, rest, end })
    }

    /// The logs that are exported. A topic's pattern passes over those that are merely named like
    /// its partitions.
    fn wanted(
        &self,
        view: &ReadView,
        logs: impl IntoIterator<Item = LogDescription>,
    ) -> Result<VecDeque<LogDescription>, ViewError> {
        let mut wanted = VecDeque::new();
        for log in logs.into_iter().filter(|log| log.copying.is_none() && self.matches(&log.name)) {
            let name_suffices = self.patterns.iter().any(|pattern| match pattern {
                Logs::Topic(first) => **first == *log.name.as_str(),
                other => other.contain(log.name.as_str()),
            });
            let log = if name_suffices { log } else { view.with_attributes(log)? };
            if name_suffices || topic::is_marked(log.attributes.as_ref()) {
                wanted.push_back(log);
            }
        }
        Ok(wanted)
    }
}

/// Returns the first batches of a range in the cut's view, verified, up to a number of bytes.
type ReadBatches<'a> = &'a dyn Fn(&LogRange, usize) -> Result<Vec<StoredBatch>, ViewError>;

pub(super) struct Cut<'a> {
    /// Gets each log as it is passed.
    known: &'a mut Known,
    view: &'a ReadView,
    with_batches: bool,
    /// The caller's logs that were not passed yet.
    unseen: BTreeMap<LogName, KnownState>,
    /// The next logs of the view, the last name of that page, and whether it is the last page.
    page: VecDeque<LogDescription>,
    after: Option<LogName>,
    listed: bool,
    /// Changes of the current log, and then the rest of it.
    queued: VecDeque<LogChange>,
    rest: Option<Rest>,
    /// `None` once it is sent.
    end: Option<CutEnd>,
}

/// What is still to be sent of a log, in this order.
struct Rest {
    log: LogDescription,
    /// The rows from this offset on that are below `batches`.
    rows: Option<Offset>,
    /// The batches from this offset on.
    batches: Offset,
    /// That its table is complete.
    complete: bool,
}

fn change(name: &LogName, incarnation: Incarnation) -> LogChange {
    LogChange { name: name.to_string(), incarnation: incarnation.0, ..LogChange::default() }
}

impl Cut<'_> {
    /// `None` after the response with the cut's end. Reads from the disk.
    pub(super) fn next_response(
        &mut self,
        read: ReadBatches<'_>,
    ) -> Result<Option<ExportResponse>, ApiError> {
        if self.end.is_none() {
            return Ok(None);
        }
        let (mut response, mut bytes) = (ExportResponse::default(), 0);
        while bytes < RESPONSE_BYTES {
            let Some(change) = self.next_change(read)? else {
                response.end = self.end.take();
                break;
            };
            bytes += change.encoded_len();
            response.changes.push(change);
        }
        Ok(Some(response))
    }

    fn next_change(&mut self, read: ReadBatches<'_>) -> Result<Option<LogChange>, ApiError> {
        loop {
            if let Some(change) = self.queued.pop_front() {
                return Ok(Some(change));
            }
            if let Some(rest) = &mut self.rest
                && let Some(change) = rest.next_change(self.view, read)?
            {
                return Ok(Some(change));
            }
            self.rest = None;
            self.fill_page()?;
            if let Some((name, known)) = self.unseen.first_key_value()
                && self.is_gone(name, known)?
                && let Some((name, known)) = self.unseen.pop_first()
            {
                return Ok(Some(LogChange { deleted: true, ..change(&name, known.incarnation) }));
            }
            let Some(log) = self.page.pop_front() else { return Ok(None) };
            self.compare(log)?;
        }
    }

    /// Whether the first of the caller's unseen logs is not in the view.
    fn is_gone(&self, name: &LogName, known: &KnownState) -> Result<bool, ApiError> {
        let Some(log) = self.page.front().filter(|log| log.name <= *name) else { return Ok(true) };
        if log.name < *name || known.incarnation == log.shown() {
            return Ok(false);
        }
        // A forced promotion renames a log. A copy without records from after that moment is still valid.
        let fork = self.view.fork(name)?.filter(|_| self.known.for_link);
        Ok(!fork.is_some_and(|fork| {
            (fork.incarnation, fork.promoted) == (known.incarnation, log.shown())
                && known.next <= fork.next_offset
                && known.start <= log.start_offset
        }))
    }

    fn fill_page(&mut self) -> Result<(), ApiError> {
        while self.page.is_empty() && !self.listed {
            let logs = self.view.list("", self.after.as_ref().map(LogName::as_str), MAX_PAGE)?;
            self.listed = logs.len() < MAX_PAGE;
            self.after = logs.last().map(|log| log.name.clone());
            self.page = self.known.wanted(self.view, logs)?;
        }
        Ok(())
    }

    /// Queues what the caller lacks of a log.
    fn compare(&mut self, log: LogDescription) -> Result<(), ApiError> {
        let log = self.view.with_attributes(log)?;
        let known = self.unseen.remove(&log.name);
        let from = known.as_ref().map_or(Offset(0), |known| known.next);
        if from > log.next_offset {
            return Err(ApiError::bad_position(&format!(
                "the caller has log {:?} up to offset {from}, but here it ends at {}. The cluster \
                 may have been started from old copies of its disks",
                log.name, log.next_offset
            )));
        }
        let exported = self.view.exported(&log)?;
        let mut cursors = Vec::new();
        for cursor in exported.cursors {
            let leases = exported.leases.get(&cursor.0).filter(|_| self.known.for_link);
            let leases = leases.map(|leases| leases.encode().into()).unwrap_or_default();
            cursors.push(CursorState { leases, ..cursors::to_wire(cursor) });
        }
        // The clock of an idle group stands still, so leases are sent again with the time of a seal.
        let is_sealed = log.mirroring.copy.is_some();
        let prints = cursors.iter().map(|cursor| {
            let seal = u64::from(is_sealed && !cursor.leases.is_empty());
            (cursor.name.clone(), fingerprint(&cursor.encode_to_vec()) ^ seal)
        });
        let prints: BTreeMap<_, _> = prints.collect();
        let mut info = logs::info(self.known.group, &log);
        (info.producers, info.local_incarnation) = (0, 0);
        let mut tied = if self.known.for_link { self.view.stored_ties(&log)? } else { Vec::new() };
        tied.retain(|tie| tie.other().is_some_and(|other| self.known.matches(other)));
        let mut state = LogState {
            info: Some(info),
            owner: exported.owner.map(|owner| owner.to_string()).unwrap_or_default(),
            trimmed_on_request: log.trimmed_on_request.0,
            next_claim: exported.next_claim,
            fingerprint: 0,
            lease_clock_ms: 0,
            ties: tied.iter().map(ties::to_wire).collect(),
        };
        let mut all = state.encode_to_vec();
        all.extend(prints.values().flat_map(|print| print.to_le_bytes()));
        state.fingerprint = fingerprint(&all);
        if self.known.for_link && !exported.leases.is_empty() {
            state.lease_clock_ms = self.view.moment().led_ms;
        }
        let (incarnation, next, fingerprint) = (log.shown(), log.next_offset, state.fingerprint);
        let lacks_rows = log.table.is_some()
            && (from < log.start_offset || known.as_ref().is_some_and(|known| known.lacks_rows));
        let is_incomplete = log.table.as_ref().is_some_and(|table| table.incomplete);
        let reset = self.with_batches && (lacks_rows || is_incomplete);
        let sends_rows = reset && !is_incomplete;
        if reset
            || known
                .as_ref()
                .is_none_or(|known| (known.fingerprint, known.next) != (fingerprint, next))
        {
            let continues =
                known.as_ref().map(|known| known.incarnation.0).filter(|old| *old != incarnation.0);
            let rows = reset.then(|| Rows { reset, ..Rows::default() });
            let first =
                LogChange { state: Some(state), continues, rows, ..change(&log.name, incarnation) };
            // An earlier export may have been interrupted after the caller skipped records.
            let was_sent = known.as_ref().is_some_and(|known| known.cursors.is_some());
            let unsent = match continues {
                Some(_) => Offset(0)..next,
                None if was_sent => from..log.start_offset,
                None => Offset(0)..log.start_offset,
            };
            self.queue(first, cursors, &prints, known.and_then(|known| known.cursors));
            self.queue_producers(&log, &unsent)?;
        }
        let state = KnownState {
            incarnation,
            start: log.start_offset,
            next,
            fingerprint,
            lacks_rows: reset && !sends_rows,
            cursors: Some(prints),
        };
        self.known.logs.insert(log.name.clone(), state);
        let (rows, batches) = (sends_rows.then_some(Offset(0)), from.max(log.start_offset));
        self.rest = self.with_batches.then_some(Rest { log, rows, batches, complete: sends_rows });
        Ok(())
    }

    /// Queues the producers of the batches at `offsets`, which a mirror may never have seen.
    fn queue_producers(
        &mut self,
        log: &LogDescription,
        offsets: &std::ops::Range<Offset>,
    ) -> Result<(), ViewError> {
        if !self.known.for_link || !self.with_batches {
            return Ok(());
        }
        for some in self.view.producers_in(log, offsets)?.chunks(handover::PRODUCERS_PER_CHANGE) {
            let producers = some.iter().map(handover::producer_to_wire).collect();
            self.queued.push_back(LogChange { producers, ..change(&log.name, log.shown()) });
        }
        Ok(())
    }

    /// Queues a log's first change with the cursors that differ from `before`, and more changes if they don't fit.
    fn queue(
        &mut self,
        mut change: LogChange,
        cursors: Vec<CursorState>,
        prints: &BTreeMap<String, u64>,
        before: Option<BTreeMap<String, u64>>,
    ) {
        change.reset_cursors = before.is_none();
        let before = before.unwrap_or_default();
        let deleted = before.keys().filter(|name| !prints.contains_key(*name));
        change.deleted_cursors = deleted.cloned().collect();
        let mut bytes = 0;
        for cursor in cursors.into_iter().filter(|c| before.get(&c.name) != prints.get(&c.name)) {
            if bytes >= RESPONSE_BYTES {
                let (name, incarnation) = (change.name.clone(), change.incarnation);
                let more = LogChange { name, incarnation, ..LogChange::default() };
                self.queued.push_back(std::mem::replace(&mut change, more));
                bytes = 0;
            }
            bytes += cursor.encoded_len();
            change.cursors.push(cursor);
        }
        self.queued.push_back(change);
    }
}

impl Rest {
    fn next_change(
        &mut self,
        view: &ReadView,
        read: ReadBatches<'_>,
    ) -> Result<Option<LogChange>, ApiError> {
        let (log, from) = (&self.log, self.batches);
        let with = |rows| LogChange { rows: Some(rows), ..change(&log.name, log.shown()) };
        if let Some(first) = self.rows {
            let rows = view.rows_by_offset(log, (first, from), (usize::MAX, RESPONSE_BYTES))?;
            self.rows = rows.last().map(|last| Offset(last.offset.0 + 1));
            if !rows.is_empty() {
                let rows = rows.into_iter().map(tables::wire_row).collect::<Result<_, _>>()?;
                return Ok(Some(with(Rows { rows, ..Rows::default() })));
            }
        }
        if from >= log.next_offset {
            let complete = std::mem::take(&mut self.complete);
            return Ok(complete.then(|| with(Rows { complete, ..Rows::default() })));
        }
        let to = log.next_offset.min(Offset(from.0.saturating_add(CHANGE_RECORDS)));
        let batches = read(&LogRange { log: log.incarnation, offsets: from..to }, RESPONSE_BYTES)?;
        self.batches = batches.last().map(|batch| batch.next_offset()).ok_or_else(|| {
            ApiError::corrupt(format!("log {:?} lacks its records from offset {from} on", log.name))
        })?;
        let batches = batches.into_iter().map(read::whole_batch).collect();
        Ok(Some(LogChange { batches, ..change(&log.name, log.shown()) }))
    }
}
