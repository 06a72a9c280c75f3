//! Cursors: claiming records, acknowledging them, and managing the cursors themselves.

use bytes::Bytes;
use quorate_proto::v1::{
    AcknowledgeRequest, AcknowledgeResponse, Acknowledgement, ClaimRequest, ClaimResponse,
    CommitCursorRequest, CommitCursorResponse, CursorClaim, CursorCommit, CursorHold, CursorInfo,
    CursorJobs, CursorMode, CursorPlace, DeleteCursorRequest, DeleteCursorResponse,
    DescribeCursorsRequest, DescribeCursorsResponse, ErrorKind, HandedSpan, LimitKind, LogInfo,
    MissedSpan, OffsetSpan, SetCursorRequest, SetCursorResponse, cursor_place::Place,
};
use quorate_state_machine::{
    access::PrincipalName,
    command::{
        Acknowledge, AppendPart, ChangeHold, ClaimRecords, CommitCursor, CursorId, Decided,
        DeleteCursor, GroupOwner, Release, SetCursor,
    },
    cursor::{
        Ack, Ask, Claimed, Cursor, CursorName, Hold, KAFKA_PREFIX, Mode, Span, Start,
        TRANSACTION_PREFIX, is_consumer,
    },
    limits::{MAX_ACKS, MAX_CURSOR_STATE_BYTES, MAX_WORKER_BYTES, check_page_size},
    outcome::Accepted,
    read::CursorDescription,
    types::{GroupId, Incarnation, LogName, Offset},
};

use super::{
    access::Caller,
    context::{Context, Deadline},
    errors::ApiError,
    idle_claims,
    limit_edits::{self, Unset},
    read, refill,
    relay::Errand,
    topics::{self, Whole},
};
use crate::observe::metrics::Name;

/// Defaults of a claim.
const LEASE_MS: u64 = 30_000;
const MAX_RECORDS: u32 = 1000;

/// How soon an idle worker asks again while others have records, because they may give some back.
const IDLE_CHECK_MS: u64 = 1000;

/// Longest lease and longest delay: a day. To pause for longer, stop the workers.
const LONGEST_MS: u64 = 86_400_000;

fn id(
    context: &Context,
    log: &str,
    cursor: &str,
    incarnation: Option<u64>,
) -> Result<(GroupId, CursorId), ApiError> {
    let (log, group) = context.locate(log)?;
    let name = CursorName::new(cursor)?;
    Ok((group, CursorId { log, name, incarnation: incarnation.map(Incarnation) }))
}

pub(super) fn mode(mode: i32) -> Result<Mode, ApiError> {
    match CursorMode::try_from(mode) {
        Ok(CursorMode::Unspecified | CursorMode::Ordered) => Ok(Mode::Ordered),
        Ok(CursorMode::Shared) => Ok(Mode::Shared),
        Err(_) => Err(ApiError::invalid(format!(
            "the mode of a cursor has the value {mode}, which this release does not know"
        ))),
    }
}

fn start(place: Option<CursorPlace>) -> Result<Start, ApiError> {
    match place.map(|place| place.place) {
        None | Some(Some(Place::Oldest(true))) => Ok(Start::Oldest),
        Some(Some(Place::End(true))) => Ok(Start::End),
        Some(Some(Place::Offset(offset))) => Ok(Start::At(Offset(offset))),
        Some(_) => Err(ApiError::invalid("a place is an offset, `oldest: true` or `end: true`")),
    }
}

pub(super) fn at_most(what: &str, actual: u64, most: u64) -> Result<(), ApiError> {
    match actual <= most {
        true => Ok(()),
        false => Err(ApiError::invalid(format!("{what} is {actual}, and at most {most}"))),
    }
}

fn spans(what: &str, spans: Vec<OffsetSpan>) -> Result<Vec<Span>, ApiError> {
    at_most(&format!("the number of spans in `{what}`"), spans.len() as u64, MAX_ACKS as u64)?;
    let span = |span: OffsetSpan| match span.from_offset < span.to_offset {
        true => Ok(Span { from: Offset(span.from_offset), to: Offset(span.to_offset) }),
        false => Err(ApiError::invalid(format!(
            "a span in `{what}` goes from {} to {}, and is empty: `to_offset` is one more than \
             the last one",
            span.from_offset, span.to_offset
        ))),
    };
    spans.into_iter().map(span).collect()
}

/// An acknowledgement in the form that a command carries.
fn ack(context: &Context, wire: Acknowledgement) -> Result<(GroupId, CursorId, Ack), ApiError> {
    let (group, id) = id(context, &wire.log, &wire.cursor, wire.incarnation)?;
    at_most("delay_ms", wire.delay_ms, LONGEST_MS)?;
    at_most("lease_ms", wire.lease_ms.unwrap_or_default(), LONGEST_MS)?;
    let state = wire.state.as_ref().map_or(0, Bytes::len);
    at_most("the number of bytes in `state`", state as u64, MAX_CURSOR_STATE_BYTES as u64)?;
    let ack = Ack {
        claim: wire.claim,
        done: spans("done", wire.done)?,
        back: spans("back", wire.back)?,
        untried: wire.untried,
        release: wire.release,
        delay_ms: wire.delay_ms,
        lease_ms: wire.lease_ms,
        state: wire.state,
        dead_letter_log: None,
    };
    Ok((group, id, ack))
}

/// The acknowledgements of an append of at least one part to logs of `group`.
pub(super) fn acks(
    context: &Context,
    group: GroupId,
    parts: &[AppendPart],
    wire: Vec<Acknowledgement>,
) -> Result<Vec<(CursorId, Ack)>, ApiError> {
    at_most("the number of acknowledgements", wire.len() as u64, MAX_ACKS as u64)?;
    let acks = wire.into_iter().map(|wire| {
        if wire.untried_from.is_some() {
            return Err(ApiError::invalid("`untried_from` can't be combined with an append"));
        }
        if wire.untried {
            return Err(ApiError::invalid("`untried` can't be combined with an append"));
        }
        let target =
            parts.iter().find(|part| !part.is_guard() && part.log.as_str() == wire.dead_letter_log);
        if target.is_none() && !wire.dead_letter_log.is_empty() {
            return Err(ApiError::invalid("`dead_letter_log` names no part of this append"));
        }
        let (of, id, mut ack) = ack(context, wire)?;
        ack.dead_letter_log = target.map(|part| part.log.clone());
        match of == group {
            true => Ok((id, ack)),
            false => {
                Err(ApiError::cross_group((parts[0].log.as_str(), group), (id.log.as_str(), of)))
            }
        }
    });
    acks.collect()
}

pub(super) async fn claim(
    context: &Context,
    caller: Caller,
    request: ClaimRequest,
    deadline: Deadline,
) -> Result<ClaimResponse, ApiError> {
    let (group, id) = id(context, &request.log, &request.cursor, request.incarnation)?;
    let attempt = request.attempt.as_ref().try_into().map_err(|_| {
        ApiError::invalid(format!("`attempt` must have 16 bytes, not {}", request.attempt.len()))
    })?;
    at_most("lease_ms", request.lease_ms, LONGEST_MS)?;
    let length = request.worker.len() as u64;
    at_most("the number of bytes in `worker`", length, MAX_WORKER_BYTES as u64)?;
    if request.worker.contains(char::is_control) {
        let name = &request.worker;
        return Err(ApiError::invalid(format!(
            "the worker's name {name:?} has a control character"
        )));
    }
    let create = match request.create {
        Some(new) => Some((mode(new.mode)?, start(new.start)?)),
        None => None,
    };
    let ask = Ask {
        attempt,
        worker: request.worker.into(),
        lease_ms: if request.lease_ms == 0 { LEASE_MS } else { request.lease_ms },
        max_records: if request.max_records == 0 { MAX_RECORDS } else { request.max_records },
        max_deliveries: Some(request.max_deliveries).filter(|most| *most > 0),
        compacted: request.compacted,
        create,
    };
    let log = id.log.clone();
    let command = caller.asks(ClaimRecords { id, ask });
    let idle = match is_consumer(&request.cursor) {
        true => idle_claims::answer(context, group, &command, deadline).await?,
        false => None,
    };
    let mut done = match idle {
        Some(outcome) => {
            let Ok(Accepted::Claimed(incarnation, claimed)) = outcome.result.clone() else {
                unreachable!("an accepted claim has the answer of a claim");
            };
            Ok((outcome, (incarnation, claimed)))
        }
        None => context.execute(group, command, deadline).await,
    };
    if request.cursor.starts_with(TRANSACTION_PREFIX) {
        done = refill::review(context, group, &log, done);
    }
    let counted = match &done {
        Ok((_, (_, claimed))) if claimed.claim.is_none() => "nothing",
        Ok(_) => "handed",
        Err(_) => "refused",
    };
    context.metrics.add(Name::CursorClaims, counted, 1);
    let (outcome, (incarnation, claimed)) = done?;
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    let Claimed {
        mode,
        claim,
        handed,
        holder,
        mut retry_ms,
        next,
        state,
        missed,
        partitions,
        skips_compacted,
    } = *claimed;
    let is_idle = mode == Mode::Shared && claim.is_none();
    let full = is_idle && next < outcome.next_offset;
    if is_idle && holder.is_some() {
        retry_ms = retry_ms.map(|ms| ms.min(IDLE_CHECK_MS));
    }
    let handed = handed.into_iter().map(|handed| HandedSpan {
        from_offset: handed.span.from.0,
        to_offset: Some(handed.span.to.0).filter(|to| *to < u64::MAX),
        deliveries: handed.deliveries,
    });
    Ok(ClaimResponse {
        claim,
        handed: handed.collect(),
        holder: holder.map(String::from).unwrap_or_default(),
        retry_after_ms: retry_ms,
        // A worker waits for the record at this offset, so it must not exist yet.
        next_offset: if full { outcome.next_offset.0 } else { next.0 },
        full,
        takes_untried: true,
        partitions,
        skips_compacted,
        state,
        missed: missed.map(|missed| MissedSpan {
            from_offset: missed.span.from.0,
            to_offset: missed.span.to.0,
            records: missed.records,
        }),
        incarnation: outcome.shown.unwrap_or(incarnation).0,
        position,
        stamp,
    })
}

pub(super) async fn acknowledge(
    context: &Context,
    caller: Caller,
    request: AcknowledgeRequest,
    deadline: Deadline,
) -> Result<AcknowledgeResponse, ApiError> {
    let wire = request.acknowledgement;
    let wire =
        wire.ok_or_else(|| ApiError::invalid("there is no acknowledgement in the request"))?;
    let dead_letter_log = Some(wire.dead_letter_log.as_str()).filter(|log| !log.is_empty());
    let dead_letter_log = dead_letter_log.map(LogName::new).transpose()?;
    if dead_letter_log.is_some() && wire.done.is_empty() {
        return Err(ApiError::invalid("`dead_letter_log` needs records in `done`"));
    }
    if dead_letter_log.is_some() && wire.untried {
        return Err(ApiError::invalid("`untried` can't be combined with `dead_letter_log`"));
    }
    let untried_from = wire.untried_from.map(Offset);
    let (group, id, mut ack) = ack(context, wire)?;
    ack.dead_letter_log = dead_letter_log;
    let Ack { claim, lease_ms, .. } = ack;
    if untried_from.is_some() && ack != (Ack { claim, lease_ms, release: true, ..Ack::default() }) {
        return Err(ApiError::invalid(
            "`untried_from` needs `release`, without `done`, `back`, `delay_ms` and `state`",
        ));
    }
    let command = match untried_from {
        Some(untried_from) => caller.asks(Release { id, claim, untried_from }),
        None => caller.asks(Acknowledge { id, ack }),
    };
    let done = context.execute(group, command, deadline).await;
    let counted = match &done {
        Ok(_) => "done",
        Err(error) if error.0.kind() == ErrorKind::ClaimLost => "lost",
        Err(_) => "refused",
    };
    context.metrics.add(Name::CursorAcknowledgements, counted, 1);
    let (outcome, (incarnation, cursor)) = done?;
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    Ok(AcknowledgeResponse { cursor_offset: cursor.0, position, stamp })
}

fn committed(cursor: &Cursor) -> Option<CursorCommit> {
    cursor.committed().map(|(offset, epoch)| CursorCommit { offset: offset.0, epoch })
}

pub(super) fn info(found: CursorDescription) -> CursorInfo {
    let CursorDescription {
        name,
        cursor,
        has_owner_lapsed,
        records,
        jobs,
        bytes,
        missed,
        oldest,
        now,
    } = found;
    let owner_if = |shown: bool| {
        cursor.owner.as_ref().filter(|_| shown).map(ToString::to_string).unwrap_or_default()
    };
    let owner = owner_if(!has_owner_lapsed);
    let lapsed_owner = owner_if(has_owner_lapsed);
    let claims = cursor.claims.iter().map(|claim| CursorClaim {
        claim: claim.number,
        worker: claim.worker.to_string(),
        lease_left_ms: claim.expires_ms.saturating_sub(now),
    });
    let mode = match cursor.mode {
        Mode::Ordered => CursorMode::Ordered,
        Mode::Shared => CursorMode::Shared,
    };
    CursorInfo {
        name: name.as_str().to_owned(),
        mode: mode.into(),
        offset: cursor.position.0,
        behind_records: records,
        jobs: Some(CursorJobs {
            ready: jobs.ready,
            running: jobs.running,
            delayed: jobs.delayed,
            full: jobs.is_full,
        }),
        behind_bytes: bytes,
        oldest_ms: oldest.map(|oldest| oldest.0),
        claims: claims.collect(),
        hold: cursor
            .hold
            .is_some()
            .then_some(CursorHold { max_bytes: cursor.hold.bytes, max_age_ms: cursor.hold.age_ms }),
        missed_records: missed,
        commit: committed(&cursor),
        dead_letters: cursor.dead_letters.as_ref().map_or(0, |(count, _)| *count),
        dead_letter_log: cursor.dead_letters.map(|(_, log)| log.to_string()).unwrap_or_default(),
        state: cursor.state,
        owner,
        lapsed_owner,
    }
}

pub(super) async fn describe(
    context: &Context,
    request: DescribeCursorsRequest,
    deadline: Deadline,
) -> Result<DescribeCursorsResponse, ApiError> {
    let (name, group) = context.locate(&request.log)?;
    let page = check_page_size(request.page_size as usize)?;
    let one = match request.cursor.as_str() {
        "" => None,
        cursor => Some(CursorName::new(cursor)?),
    };
    let after = match request.page_token.as_str() {
        "" => None,
        token => Some(CursorName::new(token)?),
    };
    let query = read::LogQuery { group, name, consistency: request.consistency, incarnation: None };
    let (view, log) = read::view_of_log(context, query, deadline).await?;
    let header = Some(read::header(context, group, &view.provenance, Some(&log)));
    let mut next_page = String::new();
    let found = match one {
        Some(one) => vec![view.state.cursor(&log, &one)?.ok_or_else(|| {
            let (log, cursor) = (log.name.as_str(), one.as_str());
            ApiError::of(ErrorKind::CursorNotFound, format!("log {log:?} has no cursor {cursor:?}"))
        })?],
        None => {
            let after = after.as_ref().map(CursorName::as_str);
            let found = view.state.cursors(&log, after, page)?;
            if found.len() == page {
                next_page = found.last().map_or("", |last| last.name.as_str()).to_owned();
            }
            found
        }
    };
    let cursors = found.into_iter().map(info).collect();
    Ok(DescribeCursorsResponse { cursors, next_page, header })
}

pub(super) async fn set(
    context: &Context,
    caller: Caller,
    request: SetCursorRequest,
    deadline: Deadline,
) -> Result<SetCursorResponse, ApiError> {
    let (group, id) = id(context, &request.log, &request.cursor, request.incarnation)?;
    let asked = request.clone();
    let topic = asked.means_topic.then_some(asked.log.as_str());
    if topic.is_some() && matches!(asked.to.and_then(|to| to.place), Some(Place::Offset(_))) {
        topics::refuse_several(context, &asked.log, "each has its own offsets")?;
    }
    let whole = Whole::begin(Errand::new(context, &caller, deadline), topic, &asked).await?;
    let to = request.to.map(|to| start(Some(to))).transpose()?;
    let hold = request.hold.map(|hold| Hold { bytes: hold.max_bytes, age_ms: hold.max_age_ms });
    let mode = mode(request.mode)?;
    let (log, name) = (id.log.clone(), id.name.clone());
    let sets_limit = hold.is_some_and(|hold| hold.is_some());
    let merges = request.unset.is_some() || sets_limit && limit_edits::are_merged(context, group)?;
    let command = if merges {
        let given = hold.unwrap_or_default();
        let is_whole = request.unset.is_none();
        let unset = Unset::new(request.unset, "a hold", &[LimitKind::MaxBytes, LimitKind::MaxAge])?;
        let bytes = unset.edit(LimitKind::MaxBytes, given.bytes)?;
        let age_ms = unset.edit(LimitKind::MaxAge, given.age_ms)?;
        caller.asks(ChangeHold { id, mode, to, bytes, age_ms, is_whole })
    } else {
        caller.asks(SetCursor { id, mode, to, hold })
    };
    // Looked up first: after the change, a refusal without effect would be false.
    let replica = context.replicas.get(group)?;
    let (outcome, (incarnation, cursor)) = context.execute(group, command, deadline).await?;
    let template = asked.clone();
    let for_log = move |log: LogInfo| SetCursorRequest {
        log: log.name,
        incarnation: Some(log.incarnation),
        ..template.clone()
    };
    whole.spread(Vec::new(), for_log).await?;
    // This node has applied the change.
    let view = replica.group().view()?;
    let described = match view.log(&log)? {
        Some(log) if log.incarnation == incarnation => view.cursor(&log, &name)?,
        _ => None,
    };
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    let mut info = described.map(info).unwrap_or_default();
    (info.offset, info.commit) = (cursor.position.0, committed(&cursor));
    Ok(SetCursorResponse { cursor: Some(info), position, stamp })
}

pub(super) async fn commit(
    context: &Context,
    caller: Caller,
    request: CommitCursorRequest,
    deadline: Deadline,
) -> Result<CommitCursorResponse, ApiError> {
    let (group, id) = id(context, &request.log, &request.cursor, request.incarnation)?;
    if !request.cursor.starts_with(KAFKA_PREFIX) {
        return Err(ApiError::invalid(format!(
            "cursor {:?} can't be committed, because its name does not begin with {KAFKA_PREFIX:?}; \
             move it with SetCursor",
            request.cursor
        )));
    }
    let CursorCommit { offset, epoch } =
        request.commit.ok_or_else(|| ApiError::invalid("there is no commit in the request"))?;
    let state = request.state;
    at_most("the number of bytes in `state`", state.len() as u64, MAX_CURSOR_STATE_BYTES as u64)?;
    let decided = request.decided.map(|wire| Decided { replaces_epoch: wire.replaces_epoch });
    let log = id.log.clone();
    let owner = match request.owner.as_deref() {
        None => GroupOwner::Unknown,
        Some("") => GroupOwner::Nobody,
        Some(name) => GroupOwner::Named(PrincipalName::new(name)?),
    };
    let command = CommitCursor { id, offset: Offset(offset), epoch, state, decided, owner };
    let mut done = context.execute(group, caller.asks(command), deadline).await;
    if request.decided.is_some() {
        done = refill::review(context, group, &log, done);
    }
    let (outcome, incarnation) = done?;
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    Ok(CommitCursorResponse { position, stamp })
}

pub(super) async fn delete(
    context: &Context,
    caller: Caller,
    request: DeleteCursorRequest,
    deadline: Deadline,
) -> Result<DeleteCursorResponse, ApiError> {
    let (group, id) = id(context, &request.log, &request.cursor, request.incarnation)?;
    let topic = request.means_topic.then_some(request.log.as_str());
    let whole = Whole::begin(Errand::new(context, &caller, deadline), topic, &request).await?;
    let command = DeleteCursor { id };
    let (outcome, (incarnation, existed)) =
        context.execute(group, caller.asks(command), deadline).await?;
    let template = request.clone();
    let for_log = move |log: LogInfo| DeleteCursorRequest {
        log: log.name,
        incarnation: Some(log.incarnation),
        ..template.clone()
    };
    let others = whole.spread(Vec::new(), for_log).await?;
    let existed = existed || others.iter().any(|answer| answer.existed);
    let (position, stamp) = context.receipt(group, &outcome, incarnation);
    Ok(DeleteCursorResponse { existed, position, stamp })
}
