//! What every call needs from the node, and its deadline.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    sync::{Arc, OnceLock, atomic::Ordering},
    task::{self, Poll, ready},
    time::Duration,
};

use futures::{FutureExt, future::BoxFuture};
use quorate_proto::{
    copy::v1::Salvaged,
    v1::{Effect, ErrorKind, Stamp},
};
use quorate_state_machine::{
    outcome::Outcome,
    types::{GroupId, Incarnation, LogName, LogPoint, ReadLevel},
};
use tokio_util::sync::CancellationToken;
use tonic::{Request, metadata::MetadataMap};

use super::{
    access::{Access, Authorized, Caller, Credentials, GroupRules, Needs},
    disk_space,
    drain::Drained,
    errors::{self, ApiError},
    position::Position,
    presence::Services,
    read::ArchiveReads,
    receipts::Receipts,
    relay::Relay,
    rosters::Rosters,
    storage_quota,
    submitted::{Submitted, decided},
};
use crate::{
    clock::AgreedClock,
    member::NodeId,
    observe::Metrics,
    peer::facts::PeerFacts,
    placement::Placement,
    read::origin::Origins,
    repair::Repair,
    replicas::Replicas,
    runtime,
    write::{
        admission::{Admission, DiskAdmission, Permit},
        levels::Levels,
    },
};

/// The deadline of a request whose caller sets none.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// Work ends this much before the caller's deadline, so that the typed answer arrives before the
/// caller's library times out, even if both machines are busy: a twentieth of the time, within
/// these limits.
const ANSWER_MARGIN: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(100)];

/// How long a stopping node waits for the appends that it has accepted. The effect of those without
/// an answer by then is unknown.
pub const LAST_APPENDS: Duration = Duration::from_secs(5);

/// The same for reads. It is shorter, because other nodes serve them as well.
pub const LAST_READS: Duration = Duration::from_secs(2);

/// When a stream has to end after the node began to stop, so that its client still learns why.
pub struct LastCall(Option<BoxFuture<'static, ()>>);

impl LastCall {
    fn after(context: &Context, timeout: Duration) -> Self {
        let stop = context.stop.clone();
        Self(Some(Box::pin(async move {
            stop.cancelled().await;
            runtime::sleep(timeout).await;
        })))
    }

    /// For a stream of appends.
    #[must_use]
    pub fn for_appends(context: &Context) -> Self {
        Self::after(context, LAST_APPENDS)
    }

    /// For any other stream.
    #[must_use]
    pub fn for_reads(context: &Context) -> Self {
        Self::after(context, LAST_READS)
    }

    /// Ready from that moment on.
    pub fn poll_over(&mut self, waker: &mut task::Context<'_>) -> Poll<()> {
        let Some(over) = &mut self.0 else { return Poll::Ready(()) };
        ready!(over.poll_unpin(waker));
        self.0 = None;
        Poll::Ready(())
    }

    /// Waits for that moment. Safe to cancel.
    pub async fn over(&mut self) {
        poll_fn(|waker| self.poll_over(waker)).await;
    }
}

/// Shared by all services of the node.
pub struct Context {
    /// Cluster id.
    pub cluster: [u8; 16],
    /// This node's id.
    pub node_id: u64,
    /// Where this node is; empty: not given.
    pub zone: String,
    /// The groups that run here.
    pub replicas: Arc<Replicas>,
    /// The bound on commands in flight.
    pub admission: Admission,
    /// The bound on answers that callers have not taken yet.
    pub answers: super::answers::Answers,
    /// Cancelled when the node begins to stop.
    pub stop: CancellationToken,
    /// The groups' format levels, and which members hold them back.
    pub levels: Arc<Levels>,
    /// What the other nodes report about themselves.
    pub peer_facts: Arc<PeerFacts>,
    /// Whether this node is drained.
    pub drained: Drained,
    /// Refuses appends while disks are nearly full.
    pub disk: DiskAdmission,
    /// Passes calls on to other nodes.
    pub relay: Arc<Relay>,
    /// The topics that this node is changing.
    pub topic_turns: super::topics::Turns,
    /// Those that may have a change to finish.
    pub unfinished_topics: super::topics::Unfinished,
    /// The copies that other leaders have counted.
    pub receipts: Receipts,
    /// The workers of the partitions that this node leads.
    pub rosters: parking_lot::Mutex<Rosters>,
    /// The gateways, archivers and mirrors that have reported to this node.
    pub services: Services,
    /// The Raft log that each group keeps for slow followers.
    pub log_retain_bytes: u64,
    pub placement: Arc<Placement>,
    /// The numbers of partitions that reads have found.
    pub partition_counts: super::read::PartitionCounts,
    /// Where expired records are read from.
    pub archive: ArchiveReads,
    /// Finds other copies of damaged data.
    pub repair: Arc<Repair>,
    /// How old the copies of other sites' logs are.
    pub origins: Origins,
    /// When the mirrors of this site were last heard from.
    pub contacts: crate::read::contacts::Contacts,
    /// The operator's minimum: every read satisfies at least this level.
    pub floor: ReadLevel,
    /// Whether a leader packs the batches that arrive plain.
    pub pack_batches: bool,
    /// Access control.
    pub access: Access,
    pub clock: Arc<AgreedClock>,
    pub metrics: Arc<Metrics>,
    /// Set if this is a stopped node that is being salvaged: what it knows about each group.
    pub salvaged: OnceLock<BTreeMap<GroupId, Salvaged>>,
}

/// Authorizes a request and unpacks it. Handlers get their requests only from here.
///
/// # Errors
/// The caller is unknown, or may not do this.
pub(super) async fn open<Q: Needs>(
    context: &Context,
    request: Request<Q>,
) -> Result<(Caller, Q, Deadline), ApiError> {
    let deadline = Deadline::of(request.metadata());
    let credentials = Credentials::of(&request);
    let request = request.into_inner();
    Ok((context.access.admit(context, &credentials, &request, deadline).await?, request, deadline))
}

/// The same for a stream of answers, which keeps the credentials to authorize the request again later.
///
/// # Errors
/// As [`open`].
pub(super) async fn open_stream<Q: Needs>(
    context: &Context,
    request: Request<Q>,
) -> Result<(Credentials, Q, Deadline), ApiError> {
    let (credentials, deadline) = (Credentials::of(&request), Deadline::of(request.metadata()));
    context.access.admit(context, &credentials, request.get_ref(), deadline).await?;
    Ok((credentials, request.into_inner(), deadline))
}

/// Implements the RPCs that have one answer, in a service that has a `context`. Each request passes
/// through [`open`]. A handler is a function of the context, the caller, the request and the deadline,
/// or a closure that takes the service instead of the context.
///
/// `async_trait` doesn't look into macros, so the methods have the signature that it would generate.
macro_rules! unary {
    ($($rpc:ident($request:ident) -> $response:ident =
        |$service:ident, $caller:pat_param, $body:ident, $deadline:ident| $answer:expr;)+) => {
        $(fn $rpc<'service: 'call, 'call>(
            &'service self,
            request: Request<wire::$request>,
        ) -> futures::future::BoxFuture<'call, Result<Response<wire::$response>, Status>>
        where
            Self: 'call,
        {
            let $service = self;
            Box::pin(async move {
                let (caller, $body, $deadline) = open(&$service.context, request).await?;
                let kept = $body.is_forwarded().then(|| (caller.clone(), $body.clone()));
                let $caller = caller;
                match ($answer.await, kept) {
                    (Err(refusal), Some((caller, request))) => {
                        let errand = crate::api::relay::Errand::new(&$service.context, &caller, $deadline);
                        crate::api::relay::writes::forward_refused(errand, refusal, request).await
                    }
                    (answer, _) => Ok(Response::new(answer?)),
                }
            })
        })+
    };
    ($($rpc:ident($request:ident) -> $response:ident = $handler:path;)+) => {
        unary! {
            $($rpc($request) -> $response = |service, caller, request, deadline| {
                $handler(&service.context, caller, request, deadline)
            };)+
        }
    };
}
pub(super) use unary;

/// Implements the RPCs that only a leader can answer, like [`unary`].
macro_rules! at_leader {
    ($($rpc:ident($request:ident) -> $response:ident = $handler:path;)+) => {
        $(fn $rpc<'service: 'call, 'call>(
            &'service self,
            request: Request<wire::$request>,
        ) -> futures::future::BoxFuture<'call, Result<Response<wire::$response>, Status>>
        where
            Self: 'call,
        {
            Box::pin(async move {
                use crate::api::relay::{Errand, writes};
                let context = &*self.context;
                let (caller, request, deadline) = open(context, request).await?;
                if let Some(to) = writes::destination(context, &caller, &request) {
                    return writes::forward(Errand::new(context, &caller, deadline), to, request).await;
                }
                Ok(Response::new($handler(context, caller, request, deadline).await?))
            })
        })+
    };
}
pub(super) use at_leader;

/// When a caller stops waiting.
#[derive(Clone, Copy, Debug)]
pub struct Deadline {
    timeout: Duration,
    started: runtime::Instant,
    /// The caller's timeout does not include the time on slow lines.
    allows_slow_lines: bool,
}

impl Deadline {
    /// From the `grpc-timeout` header (gRPC over HTTP/2, "Timeout"), the one that replaces it on a
    /// slow line, or the default.
    #[must_use]
    pub fn of(metadata: &MetadataMap) -> Self {
        let timeout_in = |header: &str| parse_timeout(metadata.get(header)?.to_str().ok()?);
        if let Some(timeout) = timeout_in("grpc-timeout") {
            return Self::within(timeout);
        }
        let timeout = timeout_in(quorate_proto::TIMEOUT_AFTER_ARRIVAL);
        timeout.map_or_else(Self::default_for_streams, Self::after_progress)
    }

    /// The deadline of a caller that waits this long.
    #[must_use]
    pub fn within(timeout: Duration) -> Self {
        let timeout = timeout.saturating_sub(margin(timeout));
        Self { timeout, started: runtime::now(), allows_slow_lines: false }
    }

    /// The deadline of a caller that waits this long after the last progress on a slow line.
    #[must_use]
    pub fn after_progress(timeout: Duration) -> Self {
        Self { allows_slow_lines: true, ..Self::within(timeout) }
    }

    /// The default, also for streams, whose requests have no deadline of their own.
    #[must_use]
    pub fn default_for_streams() -> Self {
        Self { timeout: DEFAULT_TIMEOUT, started: runtime::now(), allows_slow_lines: true }
    }

    /// Notes progress on a slow line.
    pub(super) fn postpone(&mut self) {
        if self.allows_slow_lines {
            self.started = runtime::now();
        }
    }

    /// Whether the caller has sent none, so that it may give up at any time.
    #[must_use]
    pub fn is_default(self) -> bool {
        self.timeout == DEFAULT_TIMEOUT
    }

    /// What is left of it.
    #[must_use]
    pub fn left(self) -> Duration {
        self.timeout.saturating_sub(self.started.elapsed())
    }

    /// Runs `work` until the deadline.
    ///
    /// # Errors
    /// The errors of `work`, or a missed deadline.
    pub async fn run<T>(
        self,
        work: impl Future<Output = Result<T, ApiError>>,
        effect_if_late: Effect,
    ) -> Result<T, ApiError> {
        match runtime::timeout(self.left(), work).await {
            Ok(result) => result,
            Err(_) => Err(ApiError::deadline(effect_if_late)),
        }
    }
}

fn margin(timeout: Duration) -> Duration {
    let [least, most] = ANSWER_MARGIN;
    (timeout / 20).clamp(least, most)
}

fn parse_timeout(value: &str) -> Option<Duration> {
    let (digits, unit) = value.split_at_checked(value.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let n: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(n * 3600),
        "M" => Duration::from_secs(n * 60),
        "S" => Duration::from_secs(n),
        "m" => Duration::from_millis(n),
        "u" => Duration::from_micros(n),
        "n" => Duration::from_nanos(n),
        _ => return None,
    })
}

impl Context {
    /// Checks a log's name and finds its group.
    ///
    /// # Errors
    /// The name breaks a rule.
    pub fn locate(&self, name: &str) -> Result<(LogName, GroupId), ApiError> {
        let name = LogName::new(name)?;
        let group = GroupId(self.replicas.layout().group_of(name.as_str()));
        Ok((name, group))
    }

    /// Admits and queues a command. The caller has passed [`Self::await_writable`].
    ///
    /// # Errors
    /// The node is stopping or overloaded, or lacks the group. The command has no effect then.
    pub fn submit<A>(
        &self,
        group: GroupId,
        Authorized { command, answer, line }: Authorized<A>,
    ) -> Result<Submitted<A>, ApiError> {
        if self.stop.is_cancelled() {
            return Err(ApiError::shutting_down());
        }
        let replica = self.replicas.get(group)?;
        super::levels::check_command(replica.group(), &command)?;
        // Waiting commands would use up the admission that all groups share.
        if replica.group().state().damage.blocks_apply.load(Ordering::Acquire) {
            let why = format!(
                "group {group} waits for a repair on this node; the request had no effect. Try again"
            );
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
        let payer = self.access.payer(self, replica.group(), &command)?;
        if let Some(payer) = &payer {
            self.access.charge(self, payer, &command)?;
        }
        disk_space::check(&self.disk, replica.group(), &command)?;
        if let Some(outcome) = storage_quota::refusal(replica.group(), &command)? {
            return Ok(Submitted { group, receiver: decided(outcome), answer, line });
        }
        let tenant = payer.map_or_else(Arc::default, |payer| self.access.tenant(self, &payer));
        let admitted = self.admission.admit_for(tenant, command.plain_len());
        let permit = admitted.inspect_err(|_| self.metrics.admission_refused())?;
        Ok(Submitted { group, receiver: replica.proposer.submit(command, permit), answer, line })
    }

    /// Takes a share of the bytes that may be in flight. Batches count with their plain size.
    pub(super) fn admit(&self, bytes: usize) -> Result<Permit, ApiError> {
        Ok(self.admission.admit(bytes).inspect_err(|_| self.metrics.admission_refused())?)
    }

    /// Submits a command and waits for its outcome. If the deadline passes first, the effect is
    /// unknown, because the command stays in flight.
    ///
    /// # Errors
    /// As [`Self::submit`], the write's failure, or the state machine's refusal.
    pub async fn execute<A>(
        &self,
        group: GroupId,
        command: Authorized<A>,
        mut deadline: Deadline,
    ) -> Result<(Outcome, A), ApiError> {
        self.await_writable(group, deadline).await?;
        let rules = GroupRules::of(self, group);
        let done = self.submit(group, command)?.outcome(self, &mut deadline).await;
        done.map_err(|error| rules.review(error.in_group(group)))
    }

    /// Where a write took effect, for its answer. `incarnation` is 0 for a write to several logs.
    pub(super) fn receipt(
        &self,
        group: GroupId,
        outcome: &Outcome,
        incarnation: Incarnation,
    ) -> (bytes::Bytes, Option<Stamp>) {
        let position = self.position(group, outcome.at, incarnation);
        (position, Some(errors::stamp(group, outcome)))
    }

    /// Where a node is, as it has reported; empty: not known.
    #[must_use]
    pub fn zone_of(&self, node: NodeId) -> String {
        match node == self.node_id {
            true => self.zone.clone(),
            false => self.peer_facts.build(node).map(|build| build.zone).unwrap_or_default(),
        }
    }

    /// The position token of a point in a group's history.
    #[must_use]
    pub fn position(&self, group: GroupId, at: LogPoint, incarnation: Incarnation) -> bytes::Bytes {
        Position { cluster: self.cluster, group, at, incarnation }.encode()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_has_time_to_arrive() {
        let left = |timeout: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("grpc-timeout", timeout.parse().unwrap());
            Deadline::of(&metadata).timeout.as_millis()
        };
        let table =
            [("3m", 0), ("20m", 15), ("200m", 190), ("1S", 950), ("3S", 2_900), ("1M", 59_900)];
        for (timeout, expected) in table {
            assert_eq!(left(timeout), expected, "{timeout}");
        }
        assert_eq!(Deadline::of(&MetadataMap::new()).timeout, DEFAULT_TIMEOUT);
    }

    #[tokio::test(start_paused = true)]
    async fn progress_postpones_no_timeout_that_grpc_enforces() {
        for (header, left_ms) in
            [("grpc-timeout", 900), (quorate_proto::TIMEOUT_AFTER_ARRIVAL, 2_900)]
        {
            let mut metadata = MetadataMap::new();
            metadata.insert(header, "3S".parse().unwrap());
            let mut deadline = Deadline::of(&metadata);
            runtime::sleep(Duration::from_secs(2)).await;
            deadline.postpone();
            assert_eq!(deadline.left().as_millis(), left_ms, "{header}");
        }
    }

    #[test]
    fn grpc_timeouts() {
        assert_eq!(parse_timeout("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse_timeout("3S"), Some(Duration::from_secs(3)));
        assert_eq!(parse_timeout("99999999H"), Some(Duration::from_secs(99_999_999 * 3600)));
        for bad in ["", "S", "1", "123456789S", "-1S", "1x", "é", "1é"] {
            assert_eq!(parse_timeout(bad), None, "{bad}");
        }
    }
}
