//! Answers that must not rest on an outdated copy of the rules.
//!
//! Callers don't retry `NOT_AUTHENTICATED` or `NOT_ALLOWED`. So a node sends them only if its rules
//! include every change that was acknowledged before the call. Calls that are allowed never wait,
//! except for those that show the rules, from which administrators decide what to revoke or copy,
//! and for reads of a partition that this node doesn't have yet.

use std::{sync::Arc, time::Duration};

use quorate_proto::v1::ErrorKind;
use quorate_state_machine::types::GroupId;

use super::{Access, ApiError, Caller, Context, Credentials, Needs, Table};
use crate::{
    api::context::Deadline, read::replica_freshness::ProofWait, replicas::Replica, runtime,
};

/// The longest wait for the latest rules. After that, the caller does better at another node.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(1);

impl Access {
    /// Like [`Self::authorize`], for a new request: it is refused only by the latest rules.
    ///
    /// # Errors
    /// As [`Self::authorize`]. `UNAVAILABLE` if this node would refuse, but can't get those rules.
    pub async fn admit(
        &self,
        context: &Context,
        credentials: &Credentials,
        request: &dyn Needs,
        deadline: Deadline,
    ) -> Result<Caller, ApiError> {
        // Taken first, because the token may arrive right after the refusal.
        let revision = context.replicas.first().group().state().access_revision();
        let mut doubted = None;
        let mut caller = self.caller(context, credentials, request, &mut doubted);
        if caller.is_err() && credentials.may_have_jwt() {
            let table = self.table(context)?;
            Box::pin(self.wait_for_key(&table, credentials, deadline)).await;
            caller = self.caller(context, credentials, request, &mut doubted);
        }
        if let Some(group) = doubted {
            Box::pin(catch_up_with_logs(context, group, deadline)).await?;
            caller = self.caller(context, credentials, request, &mut None);
        }
        let refusal = match caller {
            Ok(caller) => return Ok(caller.arriving_with(credentials)),
            Err(refusal) => refusal,
        };
        let may_be_outdated = match refusal.0.kind() {
            ErrorKind::NotAllowed => true,
            ErrorKind::NotAuthenticated => {
                let table = self.table(context)?;
                table.revision != revision || self.may_be_new(&table, credentials)
            }
            _ => false,
        };
        if may_be_outdated && self.salvage.get().is_none() {
            // Boxed, so that the futures of allowed calls don't grow.
            Box::pin(self.catch_up(context, &refusal, deadline)).await?;
        }
        self.authorize(context, credentials, request)
    }

    /// Refuses calls if another local group shows that `table` has missed the start of enforcement.
    /// That group keeps getting records while this node hears nothing from group 0.
    pub(super) fn check_still_open(
        &self,
        context: &Context,
        table: &Table,
    ) -> Result<(), ApiError> {
        let is_closed = |replica: &Arc<Replica>| {
            let state = replica.group().state();
            state.access_revision() > table.revision && state.enforces_access()
        };
        if self.is_proven() || !context.replicas.running().iter().any(is_closed) {
            return Ok(());
        }
        Err(ApiError::of(
            ErrorKind::Unavailable,
            "this cluster enforces permissions, but this node does not have the rules yet: it is \
             catching up, or group 0 has no leader. Try again, or ask another node",
        ))
    }

    /// The table with every change that was acknowledged before this call.
    ///
    /// # Errors
    /// `UNAVAILABLE` if this node can't get it.
    pub(super) async fn latest_table(
        &self,
        context: &Context,
        deadline: Deadline,
    ) -> Result<Arc<Table>, ApiError> {
        if self.apply_latest(context, deadline).await {
            return self.table(context);
        }
        Err(ApiError::of(
            ErrorKind::Unavailable,
            "this node can't prove that it has the latest principals, because it is catching up or \
             group 0 has no leader. Try again, or ask another node",
        ))
    }

    /// Waits until this node has applied all changes of the rules that were acknowledged so far.
    /// False if that takes too long.
    async fn apply_latest(&self, context: &Context, deadline: Deadline) -> bool {
        let first = context.replicas.first();
        let asked = first.reader.freshness().now();
        let is_applied = apply_latest(first, CATCH_UP_WITHIN.min(deadline.left())).await;
        if is_applied {
            self.record_proof(asked);
        }
        is_applied
    }

    /// Gets the latest rules. If that fails, the error quotes `refusal`, which is the answer of the
    /// present rules.
    pub(super) async fn catch_up(
        &self,
        context: &Context,
        refusal: &ApiError,
        deadline: Deadline,
    ) -> Result<(), ApiError> {
        if self.apply_latest(context, deadline).await {
            return Ok(());
        }
        Err(ApiError::of(
            ErrorKind::Unavailable,
            format!(
                "{}. This node's rules may be outdated, because it is catching up or group 0 has \
                 no leader. If the token or permission is new, try again, or ask another node",
                refusal.0.message
            ),
        ))
    }
}

/// Waits until a replica has applied all that was acknowledged so far. False if that takes longer than `limit`.
async fn apply_latest(replica: &Replica, limit: Duration) -> bool {
    let reader = &replica.reader;
    let asked = reader.freshness().now();
    let applied = async {
        match reader.freshness().proof(asked, ProofWait::UntilDeadline).await {
            Ok(proof) => reader.group().wait_applied(proof.index).await,
            Err(_) => false,
        }
    };
    runtime::timeout(limit, applied).await.unwrap_or(false)
}

/// Gets a group's latest logs, which decide what a rule about a topic covers.
async fn catch_up_with_logs(
    context: &Context,
    group: GroupId,
    deadline: Deadline,
) -> Result<(), ApiError> {
    let replica = context.replicas.get(group)?;
    if apply_latest(&replica, CATCH_UP_WITHIN.min(deadline.left())).await {
        return Ok(());
    }
    let why = format!(
        "this node can't check whether the log is a partition, because it is catching up or \
         group {group} has no leader. Try again, or ask another node"
    );
    Err(ApiError::of(ErrorKind::Unavailable, why))
}

/// The state of a group's copy of the rules when a write is submitted. Apply authorizes the write
/// again by that copy, which a group that had no leader gets only shortly after its election.
#[derive(Clone, Copy)]
pub(in crate::api) struct GroupRules {
    are_outdated: bool,
}

impl GroupRules {
    pub(in crate::api) fn of(context: &Context, group: GroupId) -> Self {
        let latest = context.replicas.first().group().state().access_revision();
        let are_outdated = latest.0 > 0
            && context
                .replicas
                .get(group)
                .is_ok_and(|replica| replica.group().state().access_revision() < latest);
        Self { are_outdated }
    }

    /// Makes a refusal by an outdated copy retryable.
    pub(in crate::api) fn review(self, error: ApiError) -> ApiError {
        if !self.are_outdated || error.0.kind() != ErrorKind::NotAllowed {
            return error;
        }
        let why = "the log's group does not have the latest permissions yet. Try again";
        ApiError::of(ErrorKind::Unavailable, why)
    }
}
