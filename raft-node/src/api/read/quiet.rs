//! One proof a second for all quiet tails of a group on a stream, in place of their headers (docs/adr/0033).
//!
//! A proof is a linearizable read of the group. It covers a tail if the tail's log has not changed
//! from before the view of its last header until after that read. `jepsen/model` checks this rule.
//! Any doubt ends the quiet, and the tail's own next header then gives the answer or the error.
//!
//! The stream's task owns this state, and changes it in the order in which answers leave. So the
//! caller always agrees on which tails are quiet.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::v1::{Consistency, GroupProof, Level, TailRequest};
use quorate_state_machine::types::{GroupId, ReadLevel};
use tokio::sync::oneshot;

use super::{check_running, consistency, grant};
use crate::{
    api::{
        access::Credentials,
        context::{Context, Deadline},
        errors::{self, ApiError},
    },
    clock::BootInstant,
    raft::tail_cache::Since,
    replicas::Replica,
    runtime::{self, Task},
};

pub(super) const PROOF_INTERVAL: Duration = Duration::from_secs(1);

/// A tail that has sent all of its log. Dropping this wakes the tail.
pub(super) struct Quiet {
    pub group: GroupId,
    /// A stream that is not read keeps this for any time, and must not keep a replica that has moved away.
    pub replica: Weak<Replica>,
    pub request: Arc<TailRequest>,
    /// From before the view of its last header.
    pub since: Since,
    pub _waker: oneshot::Sender<()>,
}

pub(super) struct Proof {
    group: GroupId,
    replica: Weak<Replica>,
    /// The replica's tails were told of everything that was acknowledged before this moment.
    asked: Option<BootInstant>,
}

/// The quiet tails of one stream.
pub(super) struct QuietTails {
    context: Arc<Context>,
    credentials: Credentials,
    /// By their tags. Each of these groups has one task in `proofs`.
    by_group: BTreeMap<GroupId, BTreeMap<u64, Quiet>>,
    groups: BTreeMap<u64, GroupId>,
    proofs: FuturesUnordered<Task<Proof>>,
}

impl QuietTails {
    pub(super) fn new(context: Arc<Context>, credentials: Credentials) -> Self {
        let proofs = FuturesUnordered::new();
        Self { context, credentials, by_group: BTreeMap::new(), groups: BTreeMap::new(), proofs }
    }

    pub(super) fn add(&mut self, tag: u64, quiet: Quiet) {
        let group = quiet.group;
        if !self.by_group.contains_key(&group) {
            self.start_proof(&quiet);
        }
        self.groups.insert(tag, group);
        self.by_group.entry(group).or_default().insert(tag, quiet);
    }

    pub(super) fn remove(&mut self, tag: u64) {
        if let Some(group) = self.groups.remove(&tag) {
            self.by_group.get_mut(&group).expect("a quiet tail's group is listed").remove(&tag);
        }
    }

    /// The tails share their credentials, so any one of them shows whether those are still valid.
    /// Each checks its own permission when the rules change.
    fn start_proof(&self, any: &Quiet) {
        let context = self.context.clone();
        let credentials = self.credentials.clone();
        let group = any.group;
        let replica = any.replica.clone();
        let request = any.request.clone();
        self.proofs.push(runtime::spawn(async move {
            runtime::next_beat(PROOF_INTERVAL).await;
            let proven = match replica.upgrade() {
                Some(replica) => prove(&context, &replica, &credentials, &request).await,
                None => Ok(None),
            };
            let asked = proven.unwrap_or_else(|error| {
                tracing::debug!(?error, "quiet tails get no proof");
                None
            });
            Proof { group, replica, asked }
        }));
    }

    /// `None` if no tail is quiet, or the runtime stops. Cancel safe.
    pub(super) async fn next_proof(&mut self) -> Option<Proof> {
        self.proofs.next().await?.ok()
    }

    /// The message for a proof, which has to be the stream's next answer.
    pub(super) fn announce(&mut self, Proof { group, replica, asked }: Proof) -> GroupProof {
        let age = asked
            .zip(replica.upgrade())
            .map(|(asked, replica)| replica.reader.freshness().now().since(asked));
        let mut tails = self.by_group.remove(&group).expect("a group with a proof is listed");
        let mut ended = Vec::new();
        tails.retain(|tag, quiet| {
            let is_covered = age.is_some()
                && Weak::ptr_eq(&quiet.replica, &replica)
                && !quiet.since.has_changed();
            if !is_covered {
                self.groups.remove(tag);
                ended.push(*tag);
            }
            is_covered
        });
        if let Some(any) = tails.values().next() {
            self.start_proof(any);
            self.by_group.insert(group, tails);
        }
        GroupProof { group: group.0, age_ms: age.map(errors::age_ms), ended }
    }
}

/// Whether headers have nothing to tell about this node that a proof can't.
pub(super) fn is_possible(context: &Context) -> bool {
    context.drained.until_ms().is_none() && context.salvaged.get().is_none()
}

async fn prove(
    context: &Context,
    replica: &Replica,
    credentials: &Credentials,
    request: &TailRequest,
) -> Result<Option<BootInstant>, ApiError> {
    check_running(context, replica, credentials, request)?;
    let level = Consistency { level: Level::Linearizable.into(), ..Consistency::default() };
    let requested = consistency::requested(context, replica, None, Some(level))?;
    let grant = grant(context, replica, &requested, Deadline::within(PROOF_INTERVAL)).await?;
    let is_proven = grant.level == ReadLevel::Linearizable && is_possible(context);
    Ok(is_proven.then_some(requested.arrived))
}
