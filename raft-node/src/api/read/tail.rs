//! `Tail`: the records that a log has, then the new ones as they are applied.

mod waiting;

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_proto::v1::{
    self as wire, Consistency, ReadHeader, ReadResponse, TailRequest, read_from::From,
    tail_answer::Result as Answer,
};
use quorate_state_machine::{
    outcome::LogDescription,
    types::{GroupId, Incarnation, LogName, LogPoint, Offset, ReadLevel},
};
use tokio::sync::oneshot;

use self::waiting::Origin;
use super::{
    Answers, LogQuery, Packings, any,
    archive::{self, Archived, Opened},
    beginning::{Beginning, first_local},
    check_running,
    cursor::{Cursor, size_of_batches},
    filter::Filter,
    header,
    outlet::{Outlet, Space},
    quiet::{self, Quiet},
    source::{COMPLETE, Source},
    table::check_is_table,
    view_of_log,
};
use crate::{
    api::{
        access::Credentials,
        answers::{self, Allowance},
        context::{Context, Deadline},
        errors::ApiError,
        position::Position,
        relay::unmet,
    },
    raft::tail_cache::{Following, Since, TailCache},
    read::consistency::ConsistentView,
    replicas::Replica,
    runtime,
};

/// Default of `TailRequest.header_interval_ms`.
const HEADER_INTERVAL: Duration = Duration::from_secs(1);

/// Shortest time between headers, whatever the request says.
const MIN_HEADER_INTERVAL: Duration = Duration::from_millis(10);

/// A quiet tail checks this often whether its caller may still read the log.
const RULES_CHECKED: Duration = Duration::from_secs(1);

/// Serves a tail until the caller ends it.
pub(in crate::api) async fn tail(
    context: Arc<Context>,
    credentials: Credentials,
    request: TailRequest,
    deadline: Deadline,
) -> Result<Answers, ApiError> {
    let (sender, receiver) = answers::channel();
    let allowance = Allowance::of(&context, &credentials);
    let outlet = Outlet::Own(sender);
    let header = start(context, credentials, request, deadline, outlet, allowance).await?;
    Ok((Box::pin(receiver), header))
}

/// Starts the task of an authorized tail, and returns its first header.
pub(super) async fn start(
    context: Arc<Context>,
    credentials: Credentials,
    request: TailRequest,
    deadline: Deadline,
    outlet: Outlet,
    allowance: Allowance,
) -> Result<ReadHeader, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    if unmet::requested(request.consistency.as_ref()) {
        return Err(ApiError::unsupported(
            "a tail can't be forwarded, because it would occupy the leader for as long as it \
             lasts; use ON_UNMET_WAIT or ON_UNMET_REDIRECT",
        ));
    }
    let query = LogQuery {
        group,
        name: name.clone(),
        consistency: request.consistency.clone(),
        incarnation: request.incarnation,
    };
    if request.offsets_only && request.filter.is_some() {
        return Err(ApiError::invalid("a tail with `offsets_only` can't have a `filter`"));
    }
    if request.compacted && request.filter.is_some() {
        return Err(ApiError::invalid("a tail with `compacted` can't have a `filter`"));
    }
    let filter = request.filter.as_ref().map(Filter::of).transpose()?;
    let (view, log) = view_of_log(&context, query, deadline).await?;
    if filter.is_some() {
        check_is_table(&log)?;
    }
    let replica = context.replicas.get(group)?;
    let source = Source::memory(&context, &replica, &log).with_state(&view.state, &log);
    let beginning = Beginning::of_tail(&request);
    let mut skips_compacted = false;
    let Opened { view, log, from, archived } = match beginning.in_archive(&log, source)? {
        Some(start) => {
            drop(view);
            let consistency = request.consistency.clone();
            Box::pin(archive::open(&context, group, log, start, consistency, deadline)).await?
        }
        None => {
            beginning.count_missed(&context.metrics, &log);
            let header = || header(&context, group, &view.provenance, Some(&log));
            let from = beginning
                .offset(&log, source)
                .map_err(|error| error.decided_by(header()))?
                .expect(COMPLETE);
            if filter.is_none() && !request.offsets_only {
                skips_compacted = beginning.skips_compacted(&log, from, source)?.expect(COMPLETE);
            }
            Opened { view, log, from, archived: Archived::default() }
        }
    };
    // If the time is in the future, the view has no record of it, and older ones may still come.
    let not_before_ms = match request.from.as_ref().and_then(|from| from.from) {
        Some(From::TimestampMs(ms)) => ms,
        _ => 0,
    };
    let interval = match request.header_interval_ms {
        0 => HEADER_INTERVAL,
        ms => Duration::from_millis(ms).max(MIN_HEADER_INTERVAL),
    };
    let header = header(&context, group, &view.provenance, Some(&log));
    let mut consistency = request.consistency.clone();
    if let Some(consistency) = consistency.as_mut().filter(|_| !header.position_unmet) {
        // The first view includes another site's positions, which would keep all later ones linearizable.
        consistency.at_least.retain(|token| Position::decode(token, context.cluster).is_ok());
    }
    let tail = Tail {
        replica,
        context,
        credentials,
        request: Arc::new(request),
        group,
        name,
        consistency,
        interval,
        not_before_ms,
        skips_compacted: AtomicBool::new(skips_compacted),
        filter,
        outlet,
        allowance,
    };
    runtime::spawn(async move {
        let outlet = tail.outlet.clone();
        let metrics = tail.context.metrics.clone();
        metrics.tail_started();
        let ended = tail.run(view, log, from, archived).await;
        metrics.tail_ended();
        if let Err(error) = ended {
            outlet.fail(error).await;
        }
    });
    Ok(header)
}

struct Tail {
    replica: Arc<Replica>,
    context: Arc<Context>,
    /// The caller's, and what it asked for: rules may change while the tail lasts.
    credentials: Credentials,
    request: Arc<TailRequest>,
    group: GroupId,
    name: LogName,
    consistency: Option<Consistency>,
    interval: Duration,
    /// Earlier records are not sent. Timestamps never go back within a log.
    not_before_ms: u64,
    /// For the first header, which resets it.
    skips_compacted: AtomicBool,
    filter: Option<Filter>,
    outlet: Outlet,
    allowance: Allowance,
}

/// What one message covers.
struct Records {
    batches: Vec<wire::StoredBatch>,
    /// Where the next message begins.
    next: Offset,
    /// See [`Cursor::is_among_rows`].
    is_among_rows: bool,
}

/// What follows a part of a tail.
enum Then {
    /// Take a view: at the requested level if a header is due.
    View { header_due: bool },
    /// End: the caller is gone.
    End,
}

impl Tail {
    async fn run(
        self,
        mut view: ConsistentView,
        mut log: LogDescription,
        from: Offset,
        mut archived: Archived,
    ) -> Result<(), ApiError> {
        let incarnation = log.shown();
        let mut following = self.recent().follow(log.incarnation);
        let mut cursor = Cursor {
            next: from,
            end: log.next_offset,
            records_left: u64::MAX,
            bytes_left: u64::MAX,
            packings: match self.filter {
                // A table may have packed batches from before it became one.
                Some(_) => Packings::NONE,
                None => Packings::of(&self.request.packings),
            },
            compacted: self.request.compacted,
        };
        // The first view satisfies the requested level, so its header can be sent.
        let mut header_due = true;
        // It is older than `following`; the next view shows what was applied in between.
        let mut view_again = true;
        let mut last_header = runtime::now();
        let mut reported_start = log.start_offset;
        let mut changes = following.head().changes;
        let mut reported_end = None;
        loop {
            let is_quiet = header_due
                && reported_end == Some(log.next_offset)
                && cursor.next == log.next_offset
                && self.may_be_quiet(&view, &log);
            if header_due {
                reported_end = Some(log.next_offset);
                last_header = self.outlet.interval_start(self.interval);
                reported_start = log.start_offset;
            }
            let mut then = if is_quiet {
                Box::pin(self.stay_quiet(view, &log, following.since_head())).await?;
                last_header = self.outlet.interval_start(self.interval);
                None
            } else if cursor.next < first_local(&log, cursor.compacted)
                && !self.request.offsets_only
            {
                let part = (&mut archived, &mut cursor);
                Some(Box::pin(self.catch_up(view, &log, part, header_due, last_header)).await?)
            } else {
                self.send(view, &log, &mut cursor, header_due, last_header).await?
            };
            // A caller that keeps records in memory has to learn of a trim.
            if then.is_none() && self.outlet.is_shared() && log.start_offset != reported_start {
                then = Some(Then::View { header_due: true });
            }
            if then.is_none() && !view_again {
                then = Some(
                    self.follow(&log, &mut following, &mut cursor, changes, last_header).await?,
                );
            }
            match then {
                Some(Then::End) => return Ok(()),
                Some(Then::View { header_due: due }) => header_due = due,
                None => header_due = false,
            }
            view_again = false;
            if !self.await_credit().await? {
                return Ok(());
            }
            // Before the view is taken, so that later changes end the next wait.
            changes = following.head().changes;
            let consistency = match header_due {
                true => self.consistency.clone(),
                false => Some(any()),
            };
            let query = LogQuery {
                group: self.group,
                name: self.name.clone(),
                consistency,
                incarnation: Some(incarnation.0),
            };
            let deadline = Deadline::default_for_streams();
            (view, log) = view_of_log(&self.context, query, deadline).await?;
            cursor.end = log.next_offset;
        }
    }

    /// Whether a proof for the group says as much as this tail's headers.
    fn may_be_quiet(&self, view: &ConsistentView, log: &LogDescription) -> bool {
        let grant = view.provenance.grant;
        self.request.accepts_proofs
            && self.outlet.is_shared()
            && self.interval == quiet::PROOF_INTERVAL
            && grant.level == ReadLevel::Linearizable
            && !grant.position_unmet
            && log.mirroring.copy.is_none()
            && quiet::is_possible(&self.context)
    }

    /// Sends a header, and waits without a timer for as long as the stream's proofs renew it.
    async fn stay_quiet(
        &self,
        view: ConsistentView,
        log: &LogDescription,
        since: Since,
    ) -> Result<(), ApiError> {
        let Outlet::Shared(outlet) = &self.outlet else {
            unreachable!("only a shared tail is quiet")
        };
        let mut rules_changed = pin!(self.context.access.rules_changed());
        drop(view.state);
        let space = self.reserve().await?;
        let header = Some(header(&self.context, self.group, &view.provenance, Some(log)));
        let is_filtered = self.filter.is_some() || self.request.offsets_only;
        let filtered_to = is_filtered.then_some(log.next_offset.0);
        let message = ReadResponse { header, filtered_to, ..Default::default() };
        let (_waker, woken) = oneshot::channel();
        let quiet = Quiet {
            group: self.group,
            replica: Arc::downgrade(&self.replica),
            request: self.request.clone(),
            since: since.clone(),
            _waker,
        };
        // If the caller is gone, this drops `quiet`.
        outlet.send(space, Answer::Quiet(message), Some(quiet));
        tokio::select! {
            biased;
            changed = self.replica.while_present(since.changed()) => changed?,
            _dropped = woken => {}
            () = &mut rules_changed => {}
            () = self.context.stop.cancelled() => {}
        }
        self.check_running()
    }

    fn recent(&self) -> &TailCache {
        self.replica.group().recent()
    }

    fn header_due(&self, last_header: runtime::Instant) -> bool {
        last_header.elapsed() >= self.interval
    }

    fn check_running(&self) -> Result<(), ApiError> {
        check_running(&self.context, &self.replica, &self.credentials, &*self.request)
    }

    /// The next records are before the local ones. Sends those that have come from the archive, and waits for more, but
    /// only until a header is due. Without archive reads, the tail ends with `TRIMMED`.
    async fn catch_up(
        &self,
        view: ConsistentView,
        log: &LogDescription,
        (archived, cursor): (&mut Archived, &mut Cursor),
        header_due: bool,
        last_header: runtime::Instant,
    ) -> Result<Then, ApiError> {
        drop(view.state);
        let mut space = self.reserve().await?;
        let header = header(&self.context, self.group, &view.provenance, Some(log));
        let applied = view.provenance.applied;
        let batches = archived.step(&self.context, &self.credentials, log, cursor);
        let batches = batches.map_err(|error| error.decided_by(header.clone()))?;
        space.held = self.allowance.hold(size_of_batches(&batches));
        let header = header_due.then_some(header);
        let records = Records { batches, next: cursor.next, is_among_rows: false };
        if !self.message(space, header, records, applied, log.incarnation)? {
            return Ok(Then::End);
        }
        if cursor.next < first_local(log, cursor.compacted) {
            let quiet = self.interval.saturating_sub(last_header.elapsed());
            tokio::select! {
                biased;
                fetched = archived.fetch(&self.context, log, cursor.next) => fetched?,
                () = runtime::sleep(quiet.min(RULES_CHECKED)) => {}
                () = self.outlet.closed() => return Ok(Then::End),
                () = self.context.stop.cancelled() => return Err(ApiError::shutting_down()),
            }
        }
        Ok(Then::View { header_due: self.header_due(last_header) })
    }

    /// Sends the records of a view. `None`: all were sent.
    async fn send(
        &self,
        view: ConsistentView,
        log: &LogDescription,
        cursor: &mut Cursor,
        mut header_due: bool,
        last_header: runtime::Instant,
    ) -> Result<Option<Then>, ApiError> {
        let mut origin = Origin::View(view.state);
        while header_due || !cursor.done() {
            let (records, space) = self.step(cursor, log, &mut origin).await?.expect(COMPLETE);
            // Made after its records were read.
            let header = header_due.then(|| ReadHeader {
                skips_compacted: self.skips_compacted.swap(false, Ordering::Relaxed),
                ..header(&self.context, self.group, &view.provenance, Some(log))
            });
            header_due = false;
            let at = view.provenance.applied;
            if !self.message(space, header, records, at, log.incarnation)? {
                return Ok(Some(Then::End));
            }
            // A reader that is far from the end still gets its headers in time.
            let needs_view = self.header_due(last_header)
                || !self.outlet.has_credit()
                || matches!(origin, Origin::Dropped);
            if !cursor.done() && needs_view {
                return Ok(Some(Then::View { header_due: self.header_due(last_header) }));
            }
        }
        Ok(None)
    }

    /// Sends new records as they are applied, as long as they are in memory. An applied record is
    /// final, so it is sent at once. Only the periodic header has to satisfy the requested level.
    async fn follow(
        &self,
        log: &LogDescription,
        following: &mut Following,
        cursor: &mut Cursor,
        changes: u64,
        last_header: runtime::Instant,
    ) -> Result<Then, ApiError> {
        let next_check = || {
            runtime::sleep(self.interval.saturating_sub(last_header.elapsed()).min(RULES_CHECKED))
        };
        // These outlast a batch, so that they are not registered again for each one.
        let mut check = pin!(next_check());
        let mut rules_changed = pin!(self.context.access.rules_changed());
        let mut closed = pin!(self.outlet.closed());
        let mut stopped = pin!(self.context.stop.cancelled());
        loop {
            tokio::select! {
                biased;
                () = following.moved() => {}
                // A gateway serves the records that it has received for as long as the tail lasts.
                () = &mut rules_changed => {
                    rules_changed.set(self.context.access.rules_changed());
                    self.check_running()?;
                }
                () = &mut check => {
                    check.set(next_check());
                    self.check_running()?;
                    if self.header_due(last_header) {
                        return Ok(Then::View { header_due: true });
                    }
                }
                () = &mut closed => return Ok(Then::End),
                () = &mut stopped => return Err(ApiError::shutting_down()),
            }
            let head = following.head();
            if head.changes != changes {
                return Ok(Then::View { header_due: self.header_due(last_header) });
            }
            cursor.end = cursor.end.max(head.next);
            while !cursor.done() {
                if !self.outlet.has_credit() {
                    return Ok(Then::View { header_due: self.header_due(last_header) });
                }
                let stepped = self.step(cursor, log, &mut Origin::Memory).await?;
                let Some((records, space)) = stepped else {
                    return Ok(Then::View { header_due: self.header_due(last_header) });
                };
                // The position is the head's: a batch is here before the group's applied point
                // moves.
                let log = following.incarnation();
                if !self.message(space, None, records, head.at, log)? {
                    return Ok(Then::End);
                }
            }
            if self.header_due(last_header) {
                return Ok(Then::View { header_due: true });
            }
        }
    }

    /// Sends a message whose records are all applied at `at`. `false`: the caller is gone.
    fn message(
        &self,
        space: Space,
        header: Option<ReadHeader>,
        Records { mut batches, next, is_among_rows }: Records,
        at: LogPoint,
        log: Incarnation,
    ) -> Result<bool, ApiError> {
        batches.retain(|batch| batch.timestamp_ms >= self.not_before_ms);
        if header.is_none() && batches.is_empty() && !is_among_rows && !self.request.offsets_only {
            return Ok(!self.outlet.is_closed());
        }
        // A header has its own position.
        let (position, applied_index) = match header {
            Some(_) => Default::default(),
            None => (self.context.position(self.group, at, log), at.index.0),
        };
        let mut message = ReadResponse { header, position, applied_index, ..Default::default() };
        match &self.filter {
            // Also sent without a match, so that the caller knows how far it has got.
            Some(filter) => {
                (message.rows, message.filtered_to) = (filter.rows(&batches)?, Some(next.0))
            }
            None if self.request.offsets_only => message.filtered_to = Some(next.0),
            None => {
                message.batches = batches;
                message.filtered_to = is_among_rows.then_some(next.0);
            }
        }
        Ok(self.outlet.send(space, Ok(message)))
    }
}
