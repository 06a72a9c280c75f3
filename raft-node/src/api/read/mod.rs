//! `Read`, `ReadMany`, `Tail` and `TailMany`, and what they share with the other RPCs that read.
//!
//! - `consistency`: what a request requires, and what its answer reports about its freshness.
//! - `elsewhere`: levels at a mirror, and bookmarks.
//! - `leaderless`: how long a read waits for a leader.
//! - `source`: where batches come from.
//! - `partitions`: how many partitions a header reports.
//! - `beginning`: where a read or a tail begins.
//! - `cursor`: which batches go into the next message; `packings`: in which form.
//! - `serve`, `many`, `tail`, `tail_many`: the RPCs; `outlet`: where a tail's messages go.
//! - `quiet`: one proof for the tails of a group whose logs don't change.
//! - `pieces`: divides the large requests of `many`.
//! - `table`: the RPCs that read a table's rows; `expired`: the time by which they judge them.
//! - `filter`: a tail of some keys.
//! - `archive`: records before the local start offset.
//! - `verbatim`: how their batches are sent without a copy.
mod archive;
mod beginning;
mod consistency;
mod cursor;
mod elsewhere;
mod expired;
mod filter;
mod leaderless;
mod many;
mod outlet;
mod packings;
mod partitions;
mod pieces;
mod quiet;
mod serve;
mod source;
mod table;
mod tail;
mod tail_many;
mod verbatim;

use std::{
    pin::{Pin, pin},
    time::Duration,
};

use futures::Stream;
use quorate_proto::v1::{Consistency, ErrorKind, Level, ReadHeader, ReadResponse};
use quorate_state_machine::{
    outcome::LogDescription,
    types::{GroupId, LogName, ReadLevel},
};
use tonic::Status;

pub(super) use self::pieces::in_pieces;
pub use self::{
    archive::{Archive, ArchiveReads, Batches, StoredArchive},
    partitions::PartitionCounts,
    verbatim::Verbatim,
};
pub(super) use self::{
    consistency::{header, read_level, role, wire_level},
    many::{Answers as ManyAnswers, many},
    packings::{Packings, without_records},
    serve::read,
    table::{Scan, get_within, scan},
    tail::tail,
    tail_many::{TailAnswers, tail_many},
    verbatim::Bypass,
};
use super::{
    access::{Credentials, Needs},
    context::{Context, Deadline},
    errors::{self, ApiError},
};
use crate::{
    placement::lease,
    read::consistency::{
        ConsistentView, OnUnmet, Provenance, ReadGrant, RequestedConsistency, stricter,
    },
    replicas::Replica,
    runtime,
};

/// The message size that gRPC clients accept by default, less a margin for what surrounds the
/// answers. A single batch or row may be larger, as `log.proto` states.
const MAX_ANSWER_BYTES: usize = 4 * 1024 * 1024 - 64 * 1024;

pub(super) type ResponseStream = Pin<Box<dyn Stream<Item = Result<ReadResponse, Status>> + Send>>;

/// How long a read waits to learn whether its replica has moved. That covers an election.
const CONFIRM_WITHIN: Duration = Duration::from_secs(2);

/// Refuses a read from a replica that may have been moved away without this node's knowledge.
async fn confirm_replica(
    context: &Context,
    replica: &Replica,
    requested: &RequestedConsistency,
) -> Result<(), ApiError> {
    let id = replica.group().id;
    let confirmed = lease::confirm(&context.replicas, replica, requested.arrived);
    match runtime::timeout(CONFIRM_WITHIN, confirmed).await {
        Ok(true) => Ok(()),
        Ok(false) => Err(context.replicas.absent(id).into()),
        Err(_) => Err(ApiError::of(
            ErrorKind::Unavailable,
            format!(
                "this node can't confirm that its replica of group {id} has not been moved away, \
                 because it reaches no majority. Ask another node, or accept what it has with \
                 SERVE_AND_MARK (on the command line: read --unconfirmed)"
            ),
        )),
    }
}

/// Waits until this replica may answer as requested.
async fn grant(
    context: &Context,
    replica: &Replica,
    requested: &RequestedConsistency,
    deadline: Deadline,
) -> Result<ReadGrant, ApiError> {
    let started = runtime::now();
    // Pinned here, because each wrapper that owned this large future would hold copies of it, and every read moves them.
    let grant = pin!(replica.reader.grant(requested));
    let needs_lease = requested.level != ReadLevel::Linearizable
        && requested.on_unmet != OnUnmet::ServeAndMark
        && context.salvaged.get().is_none();
    let grant = async {
        let grant = replica.while_present(grant).await??;
        if needs_lease && !lease::is_held(&context.replicas, replica) {
            Box::pin(confirm_replica(context, replica, requested)).await?;
        }
        Ok(grant)
    };
    let grant = pin!(grant);
    let needs_leader =
        requested.level != ReadLevel::Eventual && requested.on_unmet == OnUnmet::Wait;
    let may_give_up = needs_leader && context.replicas.layout().heir() > 0;
    let grant = leaderless::wait(replica, grant, deadline, may_give_up).await.map_err(|error| {
        let error = error.in_group(replica.group().id);
        let others = [ErrorKind::Deadline, ErrorKind::NotLeader, ErrorKind::Unavailable];
        match others.contains(&error.0.kind()) && requested.level != ReadLevel::Eventual {
            true => offering(context, replica.group().id, error),
            false => error,
        }
    });
    let outcome = match &grant {
        Ok(grant) if grant.level == requested.level && !grant.position_unmet => "ok",
        Ok(_) => "marked",
        Err(error) => error.outcome_of_read(),
    };
    context.metrics.read(consistency::label(requested.level), outcome, started.elapsed());
    grant
}

/// Adds to a refusal what this replica could offer right now, and the leader to try instead.
pub(super) fn offering(context: &Context, group: GroupId, mut error: ApiError) -> ApiError {
    let Ok(replica) = context.replicas.get(group) else { return error };
    let reader = &replica.reader;
    let applied = reader.group().watch_applied().borrow().index;
    error.0.age_ms = reader.freshness().age(applied).map(errors::age_ms);
    let leader = || reader.group().leader().filter(|leader| leader.id != context.node_id);
    error.0.leader = error.0.leader.take().or_else(|| leader().map(errors::hint));
    error
}

/// A view of a group at the requested consistency.
pub(super) async fn view(
    context: &Context,
    group: GroupId,
    consistency: Option<Consistency>,
    deadline: Deadline,
) -> Result<ConsistentView, ApiError> {
    let replica = context.serving(group, deadline).await?;
    let requested = consistency::requested(context, &replica, None, consistency)?;
    let grant = grant(context, &replica, &requested, deadline).await?;
    Ok(replica.reader.view(&requested, grant)?)
}

/// Which log a request reads, and how fresh its answer has to be.
#[derive(Clone, Debug)]
pub(super) struct LogQuery {
    pub group: GroupId,
    pub name: LogName,
    /// If it names no level, the log's own applies.
    pub consistency: Option<Consistency>,
    /// Only this incarnation.
    pub incarnation: Option<u64>,
}

/// An answer from memory, or a view with the log in it.
#[expect(clippy::large_enum_variant, reason = "matched at once, never stored")]
pub(super) enum Found<T> {
    Answer(T),
    View(ConsistentView, LogDescription),
}

/// Finds a log. `quick` may answer from what is in memory, if that is fresh enough; if it returns
/// `None`, or the log is not in memory, a view is taken. All errors about the log come from a view.
pub(super) async fn find<T>(
    context: &Context,
    log: LogQuery,
    deadline: Deadline,
    quick: impl Fn(&Provenance, &LogDescription) -> Option<T>,
) -> Result<Found<T>, ApiError> {
    let LogQuery { group, name, consistency, incarnation } = log;
    let replica = context.serving(group, deadline).await?;
    let reader = &replica.reader;
    let bookmark = consistency.as_ref().and_then(|consistency| consistency.bookmark);
    let mut requested = consistency::requested(context, &replica, Some(&name), consistency)?;
    // A fork changes the incarnation, so a caller that names it learns of a loss in any case.
    let may_hide_loss = requested.crosses_link && incarnation.is_none() && bookmark.is_none();
    if !requested.names_level {
        requested.level = loop {
            match consistency::own_level(replica.group(), &name) {
                Ok(level) => break requested.level_for(level),
                Err(error) => Box::pin(await_repair(&replica, error, deadline)).await?,
            }
        };
    }
    loop {
        let grant = grant(context, &replica, &requested, deadline).await;
        let grant = grant.map_err(|error| elsewhere::correct_offer(&replica, &name, error))?;
        // The log's own level may have been raised meanwhile. The state that is read decides.
        let raised = |log: &LogDescription| {
            let level = requested.level_for(log.read_level);
            (stricter(requested.level, level) != requested.level).then_some(level)
        };
        if let Some((shown, log)) = reader.cached_log(&requested, grant, &name)
            && let Some(partitions) = context.partition_counts.known(&log)
            && incarnation.is_none_or(|incarnation| incarnation == log.shown().0)
            && !may_hide_loss
            && raised(&log).is_none()
            && let Some(shown) =
                elsewhere::at_once((context, group), &requested, bookmark, (shown, &log))
            && let Some(answer) = quick(&shown, &LogDescription { partitions, ..log })
        {
            return Ok(Found::Answer(answer));
        }
        let (replica, name) = (&*replica, &name);
        let read =
            elsewhere::Granted { context, replica, name, requested: &requested, bookmark, grant };
        let (view, log) = match read.view(deadline).await {
            Ok(seen) => seen,
            Err(error) => {
                Box::pin(await_repair(replica, error, deadline)).await?;
                continue;
            }
        };
        let mut log = expected(log, name, incarnation)
            .map_err(|error| error.decided_by(header(context, group, &view.provenance, None)))?;
        log.partitions = context.partition_counts.read(&view.state, &log)?;
        if may_hide_loss {
            super::sites::check_never_forked(&view.state)?;
        }
        match raised(&log) {
            Some(level) => requested.level = level,
            None => return Ok(Found::View(view, log)),
        }
    }
}

/// Returns `error`, unless it reports damage and the state is replaced soon. Half of the time is
/// left for another replica.
async fn await_repair(
    replica: &Replica,
    error: ApiError,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let is_repaired = error.0.kind() == ErrorKind::Corrupt
        && replica.group().state().is_replaced_within(deadline.left() / 2).await;
    if is_repaired { Ok(()) } else { Err(error) }
}

/// Finds a log in a view.
pub(super) async fn view_of_log(
    context: &Context,
    log: LogQuery,
    deadline: Deadline,
) -> Result<(ConsistentView, LogDescription), ApiError> {
    match find(context, log, deadline, |_, _| None::<std::convert::Infallible>).await? {
        Found::View(view, log) => Ok((view, log)),
        Found::Answer(never) => match never {},
    }
}

fn expected(
    log: Option<LogDescription>,
    name: &LogName,
    incarnation: Option<u64>,
) -> Result<LogDescription, ApiError> {
    let log = log.ok_or_else(|| ApiError::log_not_found(name.as_str()))?;
    match incarnation {
        Some(requested) if requested != log.shown().0 => {
            Err(ApiError::log_recreated(name.as_str(), requested, log.shown().0))
        }
        _ => Ok(log),
    }
}

/// Any state that is applied here.
fn any() -> Consistency {
    Consistency { level: Level::Eventual.into(), ..Consistency::default() }
}

/// Ends a long stream when the node stops, however far it is from its end, and when the caller may no longer read
/// the log.
fn check_running(
    context: &Context,
    replica: &Replica,
    credentials: &Credentials,
    request: &dyn Needs,
) -> Result<(), ApiError> {
    if context.stop.is_cancelled() {
        return Err(ApiError::shutting_down());
    }
    replica.check_present()?;
    // A tail would get no more records here.
    if replica.group().state().stall.is_sidelined() && replica.group().leader().is_some() {
        return Err(crate::read::ReadFailure::stalled().into());
    }
    context.access.authorize(context, credentials, request).map(drop)
}

/// A stream of answers, and the header of the first one, which is also sent as metadata before it.
pub(super) type Answers = (ResponseStream, ReadHeader);
