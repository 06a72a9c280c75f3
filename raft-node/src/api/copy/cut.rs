//! A cut: the difference between what a caller has and one view of a group.
//!
//! The first cut compares all logs of the group, so it is right after any restart or change of replica. Later ones
//! compare the logs that apply has touched, or all again if that is not known.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message;
use quorate_proto::copy::v1::{
    CursorState, CutEnd, ExportResponse, KnownLog, LogChange, LogState, Refill, Rows,
};
use quorate_state_machine::{
    access::{AUDIT_LOG, Logs},
    change::Touched,
    cursor::CursorName,
    digest,
    limits::{MAX_LOGS_PER_GROUP, MAX_PAGE},
    lineage::MAX_ANCESTORS,
    outcome::LogDescription,
    producers::Search,
    read::LogRange,
    retention::lock,
    schedule,
    split::ties::Tie,
    store::ReadView,
    topic,
    types::{GroupId, Incarnation, LogIndex, LogName, Offset, TimestampMs},
    view::ViewError,
};

use super::{
    cursors, past,
    probe::KEY_FRAMING_BYTES,
    rest::{RESPONSE_BYTES, ReadBatches, Rest, change},
    ties,
    unreadable::Unreadable,
};
use crate::{
    api::{errors::ApiError, logs, read::Packings},
    raft::touched::Journal,
};

/// An export keeps this many bytes of its caller's keys. Further tables get all of their rows.
const MAX_KEY_BYTES: usize = 16 << 20;

/// What the caller of an export has.
pub(super) struct Known {
    group: GroupId,
    patterns: Vec<Logs>,
    excluded: Vec<Logs>,
    packings: Packings,
    logs: BTreeMap<LogName, KnownState>,
    /// The caller is a link's runner.
    for_link: bool,
    follows_forks: bool,
    /// Of the keys that the caller has sent.
    key_bytes: usize,
    journal: Journal,
    /// The view of the last cut.
    applied: Option<LogIndex>,
    /// `None`: the caller can't do without a log, so its cut fails at a lost batch.
    unreadable: Option<Unreadable>,
}

#[derive(Default)]
struct KnownState {
    /// Without its name. The rows that it lacks are sent as soon as this group has all of them.
    log: KnownLog,
    /// The fingerprints of its cursors; `None` if this export has not sent them.
    cursors: Option<BTreeMap<String, u64>>,
    /// A time of the group's clock at which the log had no records from `producers_until` on, or 0.
    producers_at: TimestampMs,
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
        follows_forks: bool,
        journal: Journal,
    ) -> Self {
        Self {
            group,
            patterns,
            for_link,
            follows_forks,
            key_bytes: 0,
            excluded: Vec::new(),
            packings: Packings::NONE,
            journal,
            logs: BTreeMap::new(),
            applied: None,
            unreadable: None,
        }
    }

    pub(super) fn excluding(self, excluded: Vec<Logs>) -> Self {
        Self { excluded, ..self }
    }

    pub(super) fn accepting(self, packings: Packings) -> Self {
        Self { packings, ..self }
    }

    pub(super) fn skipping_unreadable(self, skips: bool) -> Self {
        Self { unreadable: skips.then(Unreadable::new), ..self }
    }

    /// Fails once a log that was left out can continue.
    pub(super) fn check_unreadable(
        &mut self,
        view: &ReadView,
        read: ReadBatches<'_>,
    ) -> Result<(), ApiError> {
        self.unreadable.as_mut().map_or(Ok(()), |logs| logs.check(view, read))
    }

    /// Whether a log of this name can be exported, if only as the schedule of another.
    fn matches(&self, name: &LogName) -> bool {
        let has_target = |target| self.patterns.iter().any(|pattern| pattern.contain(target));
        self.has_pattern_for(name.as_str())
            || schedule::target_of(name.as_str()).is_some_and(has_target)
    }

    fn has_pattern_for(&self, name: &str) -> bool {
        let is_selected = self.patterns.iter().any(|pattern| pattern.contain(name));
        let is_local = (self.for_link && name == AUDIT_LOG) || self.stays_here(name);
        is_selected && !self.excludes(name) && !is_local
    }

    fn excludes(&self, name: &str) -> bool {
        self.excluded.iter().any(|pattern| pattern.contain(name))
    }

    fn stays_here(&self, name: &str) -> bool {
        self.for_link && quorate_proto::topics::is_site_local(name)
    }

    pub(super) fn add(&mut self, logs: Vec<KnownLog>) -> Result<(), ApiError> {
        for mut log in logs {
            let name = LogName::new(&std::mem::take(&mut log.name))?;
            // A mirror that an earlier release has filled may have copies of these logs.
            if self.stays_here(name.as_str()) {
                continue;
            }
            if !self.matches(&name) {
                return Err(ApiError::invalid(format!("known log {name:?} matches no pattern")));
            }
            if self.logs.len() as u64 == MAX_LOGS_PER_GROUP {
                let error = ApiError::invalid("more logs are known than a group can have");
                return Err(error.limited_by("MAX_LOGS_PER_GROUP", MAX_LOGS_PER_GROUP));
            }
            if log.lineage.len() > MAX_ANCESTORS {
                return Err(ApiError::invalid(format!(
                    "known log {name:?} has too many ancestors"
                )));
            }
            for key in log.keys.iter_mut().flat_map(|written| &mut written.keys) {
                self.key_bytes += key.len() + KEY_FRAMING_BYTES;
                // A slice would keep its whole message.
                *key = bytes::Bytes::copy_from_slice(key);
            }
            log.keys.take_if(|_| self.key_bytes > MAX_KEY_BYTES);
            self.logs.insert(name, KnownState { log, ..KnownState::default() });
        }
        Ok(())
    }

    /// Where the caller's copy ends once it follows `log`. `None`: it has to be replaced.
    fn common_end(
        &self,
        view: &ReadView,
        known: &KnownLog,
        log: &LogDescription,
    ) -> Result<Option<Offset>, ViewError> {
        let next = Offset(known.next_offset);
        let end = past::agreement(view, known, log)?.map(|end| end.min(next));
        // Any mirror can take a new incarnation, if its records stay as they are.
        let is_renamed =
            self.for_link && end == Some(next) && known.start_offset <= log.start_offset.0;
        Ok(end.filter(|_| self.follows_forks || is_renamed || known.incarnation == log.shown().0))
    }

    /// Fails if a log lacks records that the caller has copied from it. It precedes the first cut,
    /// so that the caller gets no change of any log then.
    pub(super) fn check(&self, view: &ReadView, read: ReadBatches<'_>) -> Result<(), ApiError> {
        for (name, KnownState { log: known, .. }) in &self.logs {
            if let Some(log) = self.wanted(view, view.log(name)?)?.pop_front()
                && self.common_end(view, known, &log)? == Some(Offset(known.next_offset))
            {
                past::check_content(read, known, &log)?;
            }
        }
        Ok(())
    }

    /// The caller must take all of the cut's responses, or end the export.
    pub(super) fn cut<'a>(
        &'a mut self,
        view: &'a ReadView,
        with_batches: bool,
        end: CutEnd,
        suspects: Vec<LogRange>,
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
        Ok(Cut {
            known: self,
            view,
            with_batches,
            unseen,
            page,
            after,
            listed,
            queued,
            rest,
            end,
            suspects,
        })
    }

    /// The logs that are exported. A schedule goes with its target.
    pub(super) fn wanted(
        &self,
        view: &ReadView,
        logs: impl IntoIterator<Item = LogDescription>,
    ) -> Result<VecDeque<LogDescription>, ViewError> {
        let mut wanted = VecDeque::new();
        for log in logs.into_iter().filter(|log| log.copying.is_none()) {
            let is_wanted = match log.schedule_target() {
                Some(target) if self.excludes(target) || self.excludes(log.name.as_str()) => false,
                Some(target) if self.selects(view, target)? => true,
                _ => self.selects(view, log.name.as_str())?,
            };
            if is_wanted {
                wanted.push_back(log);
            }
        }
        Ok(wanted)
    }

    /// A topic's pattern passes over the logs that are merely named like its partitions.
    fn selects(&self, view: &ReadView, name: &str) -> Result<bool, ViewError> {
        if !self.has_pattern_for(name) {
            return Ok(false);
        }
        let name_suffices = self.patterns.iter().any(|pattern| match pattern {
            Logs::Topic(first) => **first == *name,
            other => other.contain(name),
        });
        if name_suffices {
            return Ok(true);
        }
        let name = LogName::new(name).expect("it is a log's name, or a part of one");
        let log = view.log(&name)?.map(|log| view.with_attributes(log)).transpose()?;
        Ok(log.is_some_and(|log| topic::is_marked(log.attributes.as_ref())))
    }
}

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
    /// Damaged records, which are tried before the earlier batches of their logs are sent.
    suspects: Vec<LogRange>,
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
                response.unreadable =
                    self.known.unreadable.iter().flat_map(Unreadable::to_wire).collect();
                break;
            };
            let saved: usize = change.batches.iter().map(|batch| batch.saved_bytes()).sum();
            bytes += change.encoded_len() + saved;
            response.changes.push(change);
        }
        Ok(Some(response))
    }

    fn next_change(&mut self, read: ReadBatches<'_>) -> Result<Option<LogChange>, ApiError> {
        loop {
            if let Some(change) = self.queued.pop_front() {
                return Ok(Some(change));
            }
            if let Some(change) = self.next_of_rest(read)? {
                return Ok(Some(change));
            }
            self.rest = None;
            self.fill_page()?;
            if let Some((name, known)) = self.unseen.first_key_value()
                && self.is_gone(name, known)?
                && let Some((name, known)) = self.unseen.pop_first()
            {
                return Ok(Some(LogChange {
                    deleted: true,
                    ..change(&name, Incarnation(known.log.incarnation))
                }));
            }
            let Some(log) = self.page.pop_front() else { return Ok(None) };
            self.compare(log)?;
        }
    }

    /// `None` once the current log is complete, or left out.
    fn next_of_rest(&mut self, read: ReadBatches<'_>) -> Result<Option<LogChange>, ApiError> {
        let Some(rest) = &mut self.rest else { return Ok(None) };
        let change = rest.next_change(self.view, read, self.known.packings);
        if change.is_err()
            && let Some(logs) = &mut self.known.unreadable
            && let Some((name, record)) = rest.unreadable()
        {
            logs.add(name, record);
            return Ok(None);
        }
        change
    }

    /// Whether the first of the caller's unseen logs is not in the view.
    fn is_gone(&self, name: &LogName, known: &KnownState) -> Result<bool, ApiError> {
        let Some(log) = self.page.front().filter(|log| log.name <= *name) else { return Ok(true) };
        Ok(log.name == *name && self.known.common_end(self.view, &known.log, log)?.is_none())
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
        let mut log = self.view.with_attributes(log)?;
        log.retention = lock::without_default(log.name.as_str(), log.retention);
        // An archiver holds the records of every log with retention, which a schedule's history doesn't need.
        if log.schedule_target().is_some() {
            log.retention.take_if(|retention| *retention == schedule::default_retention());
        }
        let known = self.unseen.remove(&log.name);
        if self.known.unreadable.as_ref().is_some_and(|logs| logs.has(&log.name)) {
            return Ok(());
        }
        let common = known.as_ref().map(|known| self.known.common_end(self.view, &known.log, &log));
        let from = common.transpose()?.flatten().unwrap_or_default();
        past::check_length(&log, from)?;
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
        let pages = exported.pages.iter().map(|(name, print)| (name.to_string(), *print));
        let prints: BTreeMap<_, _> = prints.chain(pages).collect();
        let mut info = logs::info(self.known.group, &log);
        let is_partial = info.partial;
        (info.producers, info.local_incarnation) = (0, 0);
        let lineage = info.lineage.clone();
        let mut tied = if self.known.for_link { self.view.stored_ties(&log)? } else { Vec::new() };
        tied.retain(|tie| tie.other().is_some_and(|other| self.known.matches(other)));
        let mut state = LogState {
            info: Some(info),
            owner: exported.owner.map(|owner| owner.to_string()).unwrap_or_default(),
            trimmed_on_request: log.trimmed_on_request.0,
            next_claim: exported.next_claim,
            fingerprint: 0,
            lease_clock_ms: 0,
            skips: bytes::Bytes::new(),
            ties: tied.iter().map(ties::to_wire).collect(),
        };
        let mut all = state.encode_to_vec();
        all.extend(prints.values().flat_map(|print| print.to_le_bytes()));
        state.fingerprint = fingerprint(&all);
        if !self.known.for_link && !self.with_batches {
            let is_shown = |tie: &&Tie| {
                tie.other().is_some_and(|other| tie.cursor().is_some() || self.known.matches(other))
            };
            let tied = self.view.stored_ties(&log)?;
            state.ties = tied.iter().filter(is_shown).map(ties::to_wire).collect();
        }
        if self.known.for_link && !exported.leases.is_empty() {
            state.lease_clock_ms = self.view.moment().led_ms;
        }
        // A seal changes the fingerprint, so a planned switch gets the final skips of idle logs too.
        if let Some(skips) = exported.skips.filter(|_| self.known.for_link) {
            state.skips = skips.encode().into();
        }
        let (incarnation, next, fingerprint) = (log.shown(), log.next_offset, state.fingerprint);
        let continues =
            known.as_ref().map(|known| known.log.incarnation).filter(|old| *old != incarnation.0);
        let KnownState { log: mut known, cursors: sent_cursors, mut producers_at } =
            known.unwrap_or_default();
        if continues.is_some() {
            (known.producers_until, producers_at) = (0, TimestampMs(0));
        }
        let refills = self.known.for_link && self.known.follows_forks;
        let rest = self.with_batches.then(|| Rest::new(self.view, &log, &known, from, refills));
        let mut rest = rest.transpose()?.map(|rest| rest.suspecting(&self.suspects));
        let rows_from = rest.as_ref().and_then(|rest| rest.rows_from).map(|offset| offset.0);
        if rows_from.is_some()
            || rest.as_ref().is_some_and(Rest::has_earlier)
            || (known.fingerprint, known.next_offset) != (fingerprint, next.0)
        {
            let first = LogChange {
                state: Some(state),
                continues,
                cut_at: (from.0 < known.next_offset).then_some(from.0),
                rows: rows_from
                    .filter(|_| !refills)
                    .map(|_| Rows { reset: true, ..Rows::default() }),
                refill: rows_from
                    .filter(|_| refills)
                    .map(|_| Refill { rows_from, ..Refill::default() }),
                ..change(&log.name, incarnation)
            };
            // A cursor's row must not arrive before the pages of its retries.
            let mut changed = self.changed_pages(&log, &exported.pages, sent_cursors.as_ref())?;
            changed.extend(cursors);
            self.queue(first, changed, &prints, sent_cursors);
            // The mirror may never have seen these batches, or a cut has made it forget their producers.
            let forked_at = log.lineage.last().map_or(Offset(0), |last| last.next_offset);
            let end = if continues.is_some() { next } else { log.start_offset.max(forked_at) };
            let missed = from.min(Offset(known.producers_until))..end;
            // A partial copy may still be getting its own producers.
            let is_wanted = self.known.for_link && !is_partial && log.producers > 0;
            if let Some(rest) = rest.as_mut().filter(|_| is_wanted && !missed.is_empty()) {
                rest.producers = Some(Search::new(log.incarnation, missed, producers_at));
            }
        }
        if !is_partial {
            (known.producers_until, producers_at) = (next.0, self.view.clock().unwrap_or_default());
        }
        let after = KnownLog {
            incarnation: incarnation.0,
            start_offset: log.start_offset.0,
            next_offset: next.0,
            fingerprint,
            lacks_rows: rows_from.is_some() && rest.as_ref().is_some_and(|rest| !rest.complete),
            rows_copied: rows_from.unwrap_or(0),
            created_ms: log.created.0,
            lineage,
            producers_until: known.producers_until,
            ..KnownLog::default()
        };
        let after = KnownState { log: after, cursors: Some(prints), producers_at };
        self.known.logs.insert(log.name, after);
        self.rest = rest;
        Ok(())
    }

    /// The pages of retries that the caller lacks, in the form of cursors.
    fn changed_pages(
        &self,
        log: &LogDescription,
        pages: &BTreeMap<CursorName, u64>,
        sent: Option<&BTreeMap<String, u64>>,
    ) -> Result<Vec<CursorState>, ViewError> {
        let mut changed = Vec::new();
        for (name, print) in pages {
            if sent.and_then(|sent| sent.get(name.as_str())) != Some(print) {
                let (page, leases) = self.view.exported_page(log, name)?;
                let leases = leases.filter(|_| self.known.for_link);
                let leases = leases.map(|leases| leases.encode().into()).unwrap_or_default();
                changed.push(CursorState { leases, ..cursors::to_wire((name.clone(), page)) });
            }
        }
        Ok(changed)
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
